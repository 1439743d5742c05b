//! Walks a value to find what a trial decoding alone would miss.
//!
//! - Postcard stores no names. If serde skips a field or a variant, the bytes may decode as a different value. The walk
//!   computes a fingerprint, which must be the same before and after a round trip. It is never stored.
//! - A deeply nested value may decode on the caller's stack, and then overflow the stack of every member.

use serde::ser::{self, Serialize, Serializer};

#[derive(Debug, thiserror::Error)]
pub enum Unfit {
    #[error("the field `{0}` is skipped")]
    SkippedField(&'static str),
    #[error("the value is nested too deeply")]
    TooDeep,
    #[error("{0}")]
    Other(String),
}

impl ser::Error for Unfit {
    fn custom<T: std::fmt::Display>(message: T) -> Unfit {
        Unfit::Other(message.to_string())
    }
}

pub fn fingerprint(value: &impl Serialize, depth_max: u32) -> Result<u64, Unfit> {
    value.serialize(Walk { levels_left: depth_max, hash: 1 })
}

#[inline]
fn mix(hash: u64, part: u64) -> u64 {
    (hash.rotate_left(23) ^ part).wrapping_mul(0x9E37_79B9_7F4A_7C15).wrapping_add(1)
}

/// The walk through one value, with the hash of its parts so far.
#[derive(Clone, Copy)]
struct Walk {
    levels_left: u32,
    hash: u64,
}

impl Walk {
    #[inline]
    fn descend<T: Serialize + ?Sized>(self, part: &T) -> Result<u64, Unfit> {
        if self.levels_left == 0 {
            return Err(Unfit::TooDeep);
        }
        part.serialize(Walk { levels_left: self.levels_left - 1, hash: 1 })
    }

    #[inline]
    fn with(self, part: u64) -> Walk {
        Walk { hash: mix(self.hash, part), ..self }
    }
}

macro_rules! numbers {
    ($($method:ident($number:ty);)*) => {$(
        #[inline]
        fn $method(self, number: $number) -> Result<u64, Unfit> {
            Ok(self.with(number as u64).hash)
        }
    )*};
}

impl Serializer for Walk {
    type Ok = u64;
    type Error = Unfit;
    type SerializeSeq = Walk;
    type SerializeTuple = Walk;
    type SerializeTupleStruct = Walk;
    type SerializeTupleVariant = Walk;
    type SerializeMap = Walk;
    type SerializeStruct = Walk;
    type SerializeStructVariant = Walk;

    numbers! {
        serialize_bool(bool);
        serialize_i8(i8);
        serialize_i16(i16);
        serialize_i32(i32);
        serialize_i64(i64);
        serialize_i128(i128);
        serialize_u8(u8);
        serialize_u16(u16);
        serialize_u32(u32);
        serialize_u64(u64);
        serialize_u128(u128);
        serialize_f32(f32);
        serialize_f64(f64);
        serialize_char(char);
    }

    /// The contents cannot change unless something around them does, so the length is enough.
    fn serialize_str(self, text: &str) -> Result<u64, Unfit> {
        Ok(self.with(text.len() as u64).hash)
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<u64, Unfit> {
        Ok(self.with(bytes.len() as u64).hash)
    }

    fn serialize_none(self) -> Result<u64, Unfit> {
        Ok(self.hash)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, inner: &T) -> Result<u64, Unfit> {
        Ok(self.with(self.descend(inner)?).hash)
    }

    fn serialize_unit(self) -> Result<u64, Unfit> {
        Ok(self.hash)
    }

    fn serialize_unit_struct(self, _name: &'static str) -> Result<u64, Unfit> {
        Ok(self.hash)
    }

    fn serialize_unit_variant(
        self,
        _name: &'static str,
        variant: u32,
        _variant_name: &'static str,
    ) -> Result<u64, Unfit> {
        Ok(self.with(variant.into()).hash)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _name: &'static str, inner: &T) -> Result<u64, Unfit> {
        self.descend(inner)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _name: &'static str,
        variant: u32,
        _variant_name: &'static str,
        inner: &T,
    ) -> Result<u64, Unfit> {
        Ok(self.with(variant.into()).with(self.descend(inner)?).hash)
    }

    fn serialize_seq(self, _length: Option<usize>) -> Result<Walk, Unfit> {
        Ok(self)
    }

    fn serialize_tuple(self, _length: usize) -> Result<Walk, Unfit> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _name: &'static str, _length: usize) -> Result<Walk, Unfit> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        _name: &'static str,
        variant: u32,
        _variant_name: &'static str,
        _length: usize,
    ) -> Result<Walk, Unfit> {
        Ok(self.with(variant.into()))
    }

    fn serialize_map(self, _length: Option<usize>) -> Result<Walk, Unfit> {
        Ok(self)
    }

    fn serialize_struct(self, _name: &'static str, _length: usize) -> Result<Walk, Unfit> {
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        _name: &'static str,
        variant: u32,
        _variant_name: &'static str,
        _length: usize,
    ) -> Result<Walk, Unfit> {
        Ok(self.with(variant.into()))
    }

    /// Types must choose the same representation as for postcard.
    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! unnamed_parts {
    ($parts:ident, $combine:path, $($method:ident),*) => {
        impl ser::$parts for Walk {
            type Ok = u64;
            type Error = Unfit;

            $(fn $method<T: Serialize + ?Sized>(&mut self, part: &T) -> Result<(), Unfit> {
                self.hash = $combine(self.hash, self.descend(part)?);
                Ok(())
            })*

            fn end(self) -> Result<u64, Unfit> {
                Ok(self.hash)
            }
        }
    };
}

macro_rules! named_parts {
    ($parts:ident) => {
        impl ser::$parts for Walk {
            type Ok = u64;
            type Error = Unfit;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, _name: &'static str, part: &T) -> Result<(), Unfit> {
                *self = self.with(self.descend(part)?);
                Ok(())
            }

            fn skip_field(&mut self, name: &'static str) -> Result<(), Unfit> {
                Err(Unfit::SkippedField(name))
            }

            fn end(self) -> Result<u64, Unfit> {
                Ok(self.hash)
            }
        }
    };
}

// Hash sets and hash maps come back in another order, so their parts are summed.
unnamed_parts!(SerializeSeq, u64::wrapping_add, serialize_element);
unnamed_parts!(SerializeMap, u64::wrapping_add, serialize_key, serialize_value);
unnamed_parts!(SerializeTuple, mix, serialize_element);
unnamed_parts!(SerializeTupleStruct, mix, serialize_field);
unnamed_parts!(SerializeTupleVariant, mix, serialize_field);
named_parts!(SerializeStruct);
named_parts!(SerializeStructVariant);
