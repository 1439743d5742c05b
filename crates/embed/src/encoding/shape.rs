//! Walks a value to find what a trial decoding alone would miss.
//!
//! - Postcard stores no names. If serde skips a field or a variant, the bytes may decode as a different value. The walk
//!   computes a fingerprint, which must be the same before and after a round trip. It is never stored.
//! - A deeply nested value may decode on the caller's stack, and then overflow the stack of every member.
//!
//! An [`Inspection`] uses the same walk to find variants that other members lack, and to recognize equal commands.

use std::any::type_name;
use std::cell::Cell;

use serde::ser::{self, Serialize, Serializer};

use crate::schema::MissingVariant;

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
    value.serialize(Walk { levels_left: depth_max, hash: 1, is_ordered: false, inspection: None })
}

/// A slower walk, whose hash covers every byte of the value, and ignores only the order in maps and sets.
struct Inspection<'a> {
    wanted: &'a [MissingVariant],
    found: Cell<Option<&'a MissingVariant>>,
    /// Set if the order of some collection's items can differ between equal values.
    has_arbitrary_order: Cell<bool>,
}

impl<'a> Inspection<'a> {
    fn run(value: &impl Serialize, wanted: &'a [MissingVariant]) -> (Inspection<'a>, Result<u64, Unfit>) {
        let inspection = Inspection { wanted, found: Cell::new(None), has_arbitrary_order: Cell::new(false) };
        let hash =
            value.serialize(Walk { levels_left: u32::MAX, hash: 1, is_ordered: true, inspection: Some(&inspection) });
        (inspection, hash)
    }
}

/// The first of these variants that occurs in a value.
pub fn find_variant<'a>(value: &impl Serialize, wanted: &'a [MissingVariant]) -> Option<&'a MissingVariant> {
    Inspection::run(value, wanted).0.found.get()
}

/// A checksum that equal values share, if their encodings can differ. Sessions store it, so it must never change.
pub fn unordered_checksum(value: &impl Serialize) -> Option<u32> {
    let (inspection, hash) = Inspection::run(value, &[]);
    hash.ok().filter(|_| inspection.has_arbitrary_order.get()).map(|hash| crc32c::crc32c(&hash.to_le_bytes()))
}

/// Whether the order of a collection's items is part of its value. Serde tells only the type of what it iterates over.
fn keeps_order<I>() -> bool {
    let outermost = type_name::<I>().split('<').next().unwrap_or_default().rsplit("::").next().unwrap_or_default();
    outermost.starts_with("BTree") || !["Set", "Map", "Heap"].iter().any(|kind| outermost.ends_with(kind))
}

/// Spreads every bit over the whole hash. Without this, the sums of different items would often be equal.
fn scramble(hash: u64) -> u64 {
    let hash = (hash ^ hash >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let hash = (hash ^ hash >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
    hash ^ hash >> 31
}

#[inline]
fn mix(hash: u64, part: u64) -> u64 {
    (hash.rotate_left(23) ^ part).wrapping_mul(0x9E37_79B9_7F4A_7C15).wrapping_add(1)
}

/// The walk through one value, with the hash of its parts so far.
#[derive(Clone, Copy)]
struct Walk<'i, 'a> {
    levels_left: u32,
    hash: u64,
    /// False in a collection whose items may come back in another order.
    is_ordered: bool,
    inspection: Option<&'i Inspection<'a>>,
}

impl Walk<'_, '_> {
    #[inline]
    fn descend<T: Serialize + ?Sized>(self, part: &T) -> Result<u64, Unfit> {
        if self.levels_left == 0 {
            return Err(Unfit::TooDeep);
        }
        part.serialize(Walk { levels_left: self.levels_left - 1, hash: 1, ..self })
    }

    #[inline]
    fn with(self, part: u64) -> Self {
        Walk { hash: mix(self.hash, part), ..self }
    }

    /// The contents cannot change in a round trip unless something around them does, so there the length is enough.
    #[inline]
    fn with_bytes(self, bytes: &[u8]) -> Self {
        let contents = self.inspection.map_or(0, |_| crc32c::crc32c(bytes));
        self.with(u64::from(contents) << 32 | bytes.len() as u64)
    }

    #[inline]
    fn with_variant(self, enum_name: &str, index: u32, name: &str) -> Self {
        if let Some(Inspection { wanted, found, .. }) = self.inspection {
            // A type can have another name for serializing than for deserializing.
            let is_meant = |it: &&MissingVariant| {
                it.index == index && (it.enum_name == enum_name || it.names.iter().any(|known| known == name))
            };
            found.set(found.get().or_else(|| wanted.iter().find(is_meant)));
        }
        self.with(index.into())
    }

    /// Begins a collection. A round trip may reorder any collection, so only an inspection relies on the order.
    #[inline]
    fn collection(self, keeps_order: impl FnOnce() -> bool) -> Self {
        let Some(inspection) = self.inspection else { return Walk { is_ordered: false, ..self } };
        let is_ordered = keeps_order();
        inspection.has_arbitrary_order.set(inspection.has_arbitrary_order.get() || !is_ordered);
        Walk { is_ordered, ..self }
    }

    #[inline]
    fn add_item(&mut self, item: u64) {
        self.hash = if self.is_ordered { mix(self.hash, item) } else { self.hash.wrapping_add(scramble(item)) };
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

impl<'i, 'a> Serializer for Walk<'i, 'a> {
    type Ok = u64;
    type Error = Unfit;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Entries<'i, 'a>;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    numbers! {
        serialize_bool(bool);
        serialize_i8(i8);
        serialize_i16(i16);
        serialize_i32(i32);
        serialize_i64(i64);
        serialize_u8(u8);
        serialize_u16(u16);
        serialize_u32(u32);
        serialize_u64(u64);
        serialize_char(char);
    }

    fn serialize_i128(self, number: i128) -> Result<u64, Unfit> {
        self.serialize_u128(number.cast_unsigned())
    }

    fn serialize_u128(self, number: u128) -> Result<u64, Unfit> {
        Ok(self.with(number as u64).with((number >> 64) as u64).hash)
    }

    fn serialize_f32(self, number: f32) -> Result<u64, Unfit> {
        Ok(self.with(number.to_bits().into()).hash)
    }

    fn serialize_f64(self, number: f64) -> Result<u64, Unfit> {
        Ok(self.with(number.to_bits()).hash)
    }

    fn serialize_str(self, text: &str) -> Result<u64, Unfit> {
        Ok(self.with_bytes(text.as_bytes()).hash)
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<u64, Unfit> {
        Ok(self.with_bytes(bytes).hash)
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
        name: &'static str,
        variant: u32,
        variant_name: &'static str,
    ) -> Result<u64, Unfit> {
        Ok(self.with_variant(name, variant, variant_name).hash)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _name: &'static str, inner: &T) -> Result<u64, Unfit> {
        self.descend(inner)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        variant: u32,
        variant_name: &'static str,
        inner: &T,
    ) -> Result<u64, Unfit> {
        Ok(self.with_variant(name, variant, variant_name).with(self.descend(inner)?).hash)
    }

    fn serialize_seq(self, _length: Option<usize>) -> Result<Self, Unfit> {
        Ok(self.collection(|| true))
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<u64, Unfit> {
        let mut walk = self.collection(keeps_order::<I>);
        for item in items {
            walk.add_item(walk.descend(&item)?);
        }
        Ok(walk.hash)
    }

    fn serialize_tuple(self, _length: usize) -> Result<Self, Unfit> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _name: &'static str, _length: usize) -> Result<Self, Unfit> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        name: &'static str,
        variant: u32,
        variant_name: &'static str,
        _length: usize,
    ) -> Result<Self, Unfit> {
        Ok(self.with_variant(name, variant, variant_name))
    }

    fn serialize_map(self, _length: Option<usize>) -> Result<Entries<'i, 'a>, Unfit> {
        Ok(Entries { walk: self.collection(|| false), key: 0 })
    }

    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(self, entries: I) -> Result<u64, Unfit> {
        let mut walk = self.collection(|| type_name::<I>().starts_with("&alloc::collections::btree"));
        for (key, value) in entries {
            walk.add_item(mix(walk.descend(&key)?, walk.descend(&value)?));
        }
        Ok(walk.hash)
    }

    fn serialize_struct(self, _name: &'static str, _length: usize) -> Result<Self, Unfit> {
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        name: &'static str,
        variant: u32,
        variant_name: &'static str,
        _length: usize,
    ) -> Result<Self, Unfit> {
        Ok(self.with_variant(name, variant, variant_name))
    }

    /// Types must choose the same representation as for postcard.
    fn is_human_readable(&self) -> bool {
        false
    }
}

impl ser::SerializeSeq for Walk<'_, '_> {
    type Ok = u64;
    type Error = Unfit;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, item: &T) -> Result<(), Unfit> {
        self.add_item(self.descend(item)?);
        Ok(())
    }

    fn end(self) -> Result<u64, Unfit> {
        Ok(self.hash)
    }
}

/// The walk through a map, with the hash of the last key.
struct Entries<'i, 'a> {
    walk: Walk<'i, 'a>,
    key: u64,
}

impl ser::SerializeMap for Entries<'_, '_> {
    type Ok = u64;
    type Error = Unfit;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Unfit> {
        self.key = self.walk.descend(key)?;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Unfit> {
        self.walk.add_item(mix(self.key, self.walk.descend(value)?));
        Ok(())
    }

    fn end(self) -> Result<u64, Unfit> {
        Ok(self.walk.hash)
    }
}

macro_rules! unnamed_parts {
    ($parts:ident, $method:ident) => {
        impl ser::$parts for Walk<'_, '_> {
            type Ok = u64;
            type Error = Unfit;

            fn $method<T: Serialize + ?Sized>(&mut self, part: &T) -> Result<(), Unfit> {
                *self = self.with(self.descend(part)?);
                Ok(())
            }

            fn end(self) -> Result<u64, Unfit> {
                Ok(self.hash)
            }
        }
    };
}

macro_rules! named_parts {
    ($parts:ident) => {
        impl ser::$parts for Walk<'_, '_> {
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

unnamed_parts!(SerializeTuple, serialize_element);
unnamed_parts!(SerializeTupleStruct, serialize_field);
unnamed_parts!(SerializeTupleVariant, serialize_field);
named_parts!(SerializeStruct);
named_parts!(SerializeStructVariant);
