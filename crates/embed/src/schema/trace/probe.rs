//! The deserializer with which a type is [traced](super).

use std::any::type_name;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde::de::value::{StrDeserializer, U32Deserializer};
use serde::de::{self, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};

/// A sample of a type that always contains itself would never end.
const SAMPLE_DEPTH_MAX: u32 = 32;

/// Tells types apart within one process: the type of the visitor, and serde's name.
pub type Identity = (&'static str, &'static str);

pub enum Shape {
    Primitive(&'static str),
    Bytes,
    Option,
    Sequence,
    Map,
    Tuple(usize),
    Struct(&'static [&'static str]),
    Enum(&'static str, &'static [&'static str]),
}

pub struct Found {
    pub identity: Option<Identity>,
    pub shape: Shape,
}

#[derive(Default)]
pub struct Notes {
    /// What is at the end of the path.
    pub found: Option<Found>,
    /// Equal for the names of one field or variant, if the last step of the path chooses one.
    pub identifier: Option<u64>,
}

/// Ends a run.
#[derive(Debug, thiserror::Error)]
#[error("deserialization was stopped on purpose while tracing the type's schema")]
pub struct Stop;

impl de::Error for Stop {
    fn custom<T: std::fmt::Display>(_message: T) -> Stop {
        Stop
    }
}

/// Follows a path, or produces a sample value if it has none.
pub struct Probe<'p> {
    path: Option<&'p [usize]>,
    depth: u32,
    notes: &'p mut Notes,
}

impl<'p> Probe<'p> {
    pub fn following(path: &'p [usize], notes: &'p mut Notes) -> Probe<'p> {
        Probe { path: Some(path), depth: 0, notes }
    }

    /// Notes the shape and stops if the path ends here. Otherwise takes the next step.
    fn enter(self, identity: Option<Identity>, shape: Shape) -> Result<Parts<'p>, Stop> {
        let names = match shape {
            Shape::Struct(names) | Shape::Enum(_, names) => names,
            _ => &[],
        };
        let (step, path) = match self.path {
            Some([]) => {
                self.notes.found = Some(Found { identity, shape });
                return Err(Stop);
            }
            Some([step, rest @ ..]) => (Some(*step), Some(rest)),
            None if self.depth < SAMPLE_DEPTH_MAX => (None, None),
            None => return Err(Stop),
        };
        let length = if let Shape::Tuple(length) = shape { length } else { names.len() };
        Ok(Parts {
            step,
            names,
            position: 0,
            length,
            inner: Probe { path, depth: self.depth + u32::from(path.is_none()), notes: self.notes },
        })
    }

    fn reborrow(&mut self, is_on_path: bool) -> Probe<'_> {
        Probe { path: self.path.filter(|_| is_on_path), depth: self.depth, notes: self.notes }
    }

    fn structure<'de, V: Visitor<'de>>(
        self,
        identity: Option<Identity>,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let parts = self.enter(identity, Shape::Struct(fields))?;
        // By its name, a field can be reached without samples of the earlier ones.
        if parts.step.is_some() { visitor.visit_map(parts) } else { visitor.visit_seq(parts) }
    }
}

/// The inside of a value.
struct Parts<'p> {
    /// The part that is on the path. `None` in a sample.
    step: Option<usize>,
    names: &'static [&'static str],
    position: usize,
    /// The number of parts in a sample.
    length: usize,
    inner: Probe<'p>,
}

impl Parts<'_> {
    fn identifier<'de, S: DeserializeSeed<'de>>(&mut self, step: usize, seed: S) -> Result<S::Value, Stop> {
        let identifier = seed.deserialize(StrDeserializer::new(self.names.get(step).ok_or(Stop)?))?;
        // A derived identifier is a small enum with one variant for each part. A larger one may be a string.
        if self.inner.path == Some(&[]) && size_of_val(&identifier) <= size_of::<u16>() {
            let mut hasher = DefaultHasher::new();
            std::mem::discriminant(&identifier).hash(&mut hasher);
            self.inner.notes.identifier = Some(hasher.finish());
        }
        Ok(identifier)
    }
}

fn identity<V>(name: &'static str) -> Option<Identity> {
    Some((type_name::<V>(), name))
}

macro_rules! primitives {
    ($($method:ident: $name:literal, $visit:ident($sample:expr);)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
            self.enter(Some(("", $name)), Shape::Primitive($name))?;
            visitor.$visit($sample)
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Stop;

    primitives! {
        deserialize_bool: "bool", visit_bool(false);
        deserialize_i8: "i8", visit_i8(1);
        deserialize_i16: "i16", visit_i16(1);
        deserialize_i32: "i32", visit_i32(1);
        deserialize_i64: "i64", visit_i64(1);
        deserialize_i128: "i128", visit_i128(1);
        deserialize_u8: "u8", visit_u8(1);
        deserialize_u16: "u16", visit_u16(1);
        deserialize_u32: "u32", visit_u32(1);
        deserialize_u64: "u64", visit_u64(1);
        deserialize_u128: "u128", visit_u128(1);
        deserialize_f32: "f32", visit_f32(1.0);
        deserialize_f64: "f64", visit_f64(1.0);
        deserialize_char: "char", visit_char('1');
        deserialize_str: "String", visit_str("1");
        deserialize_string: "String", visit_str("1");
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.enter(None, Shape::Bytes)?;
        visitor.visit_bytes(&[1; 16]) // the length of a UUID
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        let parts = self.enter(identity::<V>("option"), Shape::Option)?;
        if parts.step.is_some() { visitor.visit_some(parts.inner) } else { visitor.visit_none() }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.enter(Some(("", "()")), Shape::Tuple(0))?;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _name: &'static str, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_newtype_struct(self.enter(identity::<V>(name), Shape::Tuple(1))?.inner)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_seq(self.enter(identity::<V>("sequence"), Shape::Sequence)?)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_seq(self.enter(None, Shape::Tuple(length))?)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        visitor.visit_seq(self.enter(identity::<V>(name), Shape::Tuple(length))?)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_map(Entries(self.enter(identity::<V>("map"), Shape::Map)?))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.structure(identity::<V>(name), fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        visitor.visit_enum(self.enter(identity::<V>(name), Shape::Enum(name, variants))?)
    }

    /// Postcard cannot decode such a type either.
    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, Stop> {
        Err(Stop)
    }

    serde::forward_to_deserialize_any! { identifier ignored_any }

    /// Types must choose the same representation as for postcard.
    fn is_human_readable(&self) -> bool {
        false
    }
}

impl<'de> SeqAccess<'de> for Parts<'_> {
    type Error = Stop;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Stop> {
        let position = self.position;
        if position >= self.step.map_or(self.length, |step| step + 1) {
            return Ok(None);
        }
        self.position += 1;
        seed.deserialize(self.inner.reborrow(self.step == Some(position))).map(Some)
    }
}

/// The field of a struct that is on the path.
impl<'de> MapAccess<'de> for Parts<'_> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Stop> {
        let step = self.step.take().ok_or(Stop)?;
        self.identifier(step, seed).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Stop> {
        seed.deserialize(self.inner.reborrow(true))
    }
}

/// A map, in which step 0 leads to the key and step 1 to the value. A sample is empty.
struct Entries<'p>(Parts<'p>);

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Stop> {
        let Some(step) = self.0.step.take() else { return Ok(None) };
        seed.deserialize(self.0.inner.reborrow(step == 0)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Stop> {
        seed.deserialize(self.0.inner.reborrow(true))
    }

    /// Most maps ask for both at once, so the value can be reached without a sample of the key.
    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: V,
    ) -> Result<Option<(K::Value, V::Value)>, Stop> {
        match self.0.step {
            None => Ok(None),
            Some(0) => self.next_key_seed(key).and(Err(Stop)),
            Some(_) => self.next_value_seed(value).and(Err(Stop)),
        }
    }
}

impl<'de, 'p> EnumAccess<'de> for Parts<'p> {
    type Error = Stop;
    type Variant = Probe<'p>;

    fn variant_seed<S: DeserializeSeed<'de>>(mut self, seed: S) -> Result<(S::Value, Probe<'p>), Stop> {
        let identifier = match self.step {
            Some(step) => self.identifier(step, seed)?,
            None => seed.deserialize(U32Deserializer::new(0))?,
        };
        Ok((identifier, self.inner))
    }
}

impl<'de> VariantAccess<'de> for Probe<'_> {
    type Error = Stop;

    fn unit_variant(self) -> Result<(), Stop> {
        self.enter(Some(("", "()")), Shape::Tuple(0)).map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Stop> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_tuple(length, visitor)
    }

    /// The visitors of an enum's variants all have the same name, so they cannot identify a variant.
    fn struct_variant<V: Visitor<'de>>(self, fields: &'static [&'static str], visitor: V) -> Result<V::Value, Stop> {
        self.structure(None, fields, visitor)
    }
}
