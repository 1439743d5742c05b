//! Walks a value to find what a trial decoding can miss.
//!
//! - Without field names, the bytes after a skipped field take its place, and may decode as a different value.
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

pub fn check(value: &impl Serialize, depth_max: u32) -> Result<(), Unfit> {
    value.serialize(Walk { levels_left: depth_max })
}

#[derive(Clone, Copy)]
struct Walk {
    levels_left: u32,
}

impl Walk {
    #[inline]
    fn descend<T: Serialize + ?Sized>(self, part: &T) -> Result<(), Unfit> {
        if self.levels_left == 0 {
            return Err(Unfit::TooDeep);
        }
        part.serialize(Walk { levels_left: self.levels_left - 1 })
    }
}

macro_rules! leaves {
    ($($method:ident($($argument:ty),*);)*) => {$(
        fn $method(self, $(_: $argument),*) -> Result<(), Unfit> {
            Ok(())
        }
    )*};
}

macro_rules! wrappers {
    ($($method:ident($($argument:ty),*);)*) => {$(
        fn $method<T: Serialize + ?Sized>(self, $(_: $argument,)* inner: &T) -> Result<(), Unfit> {
            self.descend(inner)
        }
    )*};
}

macro_rules! containers {
    ($($method:ident($($argument:ty),*) -> $parts:ident;)*) => {$(
        type $parts = Walk;

        fn $method(self, $(_: $argument),*) -> Result<Walk, Unfit> {
            Ok(self)
        }
    )*};
}

impl Serializer for Walk {
    type Ok = ();
    type Error = Unfit;

    leaves! {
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
        serialize_str(&str);
        serialize_bytes(&[u8]);
        serialize_none();
        serialize_unit();
        serialize_unit_struct(&'static str);
        serialize_unit_variant(&'static str, u32, &'static str);
    }

    wrappers! {
        serialize_some();
        serialize_newtype_struct(&'static str);
        serialize_newtype_variant(&'static str, u32, &'static str);
    }

    containers! {
        serialize_seq(Option<usize>) -> SerializeSeq;
        serialize_tuple(usize) -> SerializeTuple;
        serialize_tuple_struct(&'static str, usize) -> SerializeTupleStruct;
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> SerializeTupleVariant;
        serialize_map(Option<usize>) -> SerializeMap;
        serialize_struct(&'static str, usize) -> SerializeStruct;
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> SerializeStructVariant;
    }

    /// Types must choose the same representation as for postcard.
    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! unnamed_parts {
    ($parts:ident: $($method:ident),*) => {
        impl ser::$parts for Walk {
            type Ok = ();
            type Error = Unfit;

            $(fn $method<T: Serialize + ?Sized>(&mut self, part: &T) -> Result<(), Unfit> {
                self.descend(part)
            })*

            leaves! { end(); }
        }
    };
}

macro_rules! named_parts {
    ($parts:ident) => {
        impl ser::$parts for Walk {
            type Ok = ();
            type Error = Unfit;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, _name: &'static str, part: &T) -> Result<(), Unfit> {
                self.descend(part)
            }

            fn skip_field(&mut self, name: &'static str) -> Result<(), Unfit> {
                Err(Unfit::SkippedField(name))
            }

            leaves! { end(); }
        }
    };
}

unnamed_parts!(SerializeSeq: serialize_element);
unnamed_parts!(SerializeTuple: serialize_element);
unnamed_parts!(SerializeTupleStruct: serialize_field);
unnamed_parts!(SerializeTupleVariant: serialize_field);
unnamed_parts!(SerializeMap: serialize_key, serialize_value);
named_parts!(SerializeStruct);
named_parts!(SerializeStructVariant);
