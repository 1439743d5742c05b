//! Reads enums in JSON requests, by name or by number. Unknown values are not an error, as in etcd's gateway: an
//! unknown number is passed on to the code that handles the request, and an unknown name counts as 0.

use std::fmt;
use std::marker::PhantomData;

use serde::de::value::StrDeserializer;
use serde::de::{Deserialize, Deserializer, Error, Visitor};

/// The number of an enum value.
pub(crate) struct Number<E>(pub(crate) i32, PhantomData<E>);

impl<'de, E: Deserialize<'de> + Into<i32>> Deserialize<'de> for Number<E> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Number<E>, D::Error> {
        deserializer.deserialize_any(Written(PhantomData))
    }
}

struct Written<E>(PhantomData<E>);

impl<'de, E: Deserialize<'de> + Into<i32>> Visitor<'de> for Written<E> {
    type Value = Number<E>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an enum name or number")
    }

    fn visit_i64<X: Error>(self, number: i64) -> Result<Number<E>, X> {
        let number = i32::try_from(number).map_err(|_| X::custom(format!("{number} is not a 32-bit integer")))?;
        Ok(Number(number, PhantomData))
    }

    fn visit_u64<X: Error>(self, number: u64) -> Result<Number<E>, X> {
        self.visit_i64(i64::try_from(number).unwrap_or(i64::MAX))
    }

    fn visit_str<X: Error>(self, name: &str) -> Result<Number<E>, X> {
        let known = E::deserialize(StrDeserializer::<X>::new(name));
        Ok(Number(known.map_or(0, Into::into), PhantomData))
    }
}
