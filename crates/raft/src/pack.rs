//! Writes the values of a replica as short numbers, and reads them back. The bytes never leave the process.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::configuration::{Configuration, Placed};
use crate::rare::{Empty, Optional, Rare};
use crate::types::{Incarnation, Index, LogPosition, NodeId, ReadId, Term, TermRun, TermRuns, Ticket};

/// Values that are being packed. Configurations are kept as they are, because many groups share them.
pub(crate) struct Packer {
    pub(crate) bytes: Vec<u8>,
    pub(crate) configurations: Vec<Arc<Configuration>>,
}

/// What a [`Packer`] has written, and is not read yet.
pub(crate) struct Unpacker<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) configurations: &'a [Arc<Configuration>],
}

/// A value that can be packed. `unpack` returns an equal one.
pub(crate) trait Pack {
    fn pack(&self, out: &mut Packer);
    fn unpack(from: &mut Unpacker<'_>) -> Self;
}

/// Packs a struct field by field. It does not compile if a field is missing.
macro_rules! pack_fields {
    ($name:ident { $($field:tt),+ }) => {
        impl $crate::pack::Pack for $name {
            fn pack(&self, out: &mut $crate::pack::Packer) {
                $($crate::pack::Pack::pack(&self.$field, out);)+
            }

            fn unpack(from: &mut $crate::pack::Unpacker<'_>) -> Self {
                Self { $($field: $crate::pack::Pack::unpack(from)),+ }
            }
        }
    };
}
pub(crate) use pack_fields;

pack_fields!(Incarnation { 0 });
pack_fields!(Index { 0 });
pack_fields!(NodeId { 0 });
pack_fields!(ReadId { 0 });
pack_fields!(Term { 0 });
pack_fields!(Ticket { 0 });
pack_fields!(LogPosition { term, index });
pack_fields!(TermRun { term, first });
pack_fields!(Placed { index, configuration });

/// Seven bits in each byte, the lowest first. The eighth says that more follow.
impl Pack for u64 {
    #[inline]
    fn pack(&self, out: &mut Packer) {
        let mut rest = *self;
        while rest >= 0x80 {
            out.bytes.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.bytes.push(rest as u8);
    }

    #[inline]
    fn unpack(from: &mut Unpacker<'_>) -> u64 {
        let (mut number, mut shift) = (0, 0);
        loop {
            let byte = *from.bytes.split_off_first().expect("what was packed is complete");
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return number;
            }
            shift += 7;
        }
    }
}

impl Pack for u32 {
    fn pack(&self, out: &mut Packer) {
        u64::from(*self).pack(out);
    }

    fn unpack(from: &mut Unpacker<'_>) -> u32 {
        u64::unpack(from) as u32
    }
}

impl Pack for bool {
    fn pack(&self, out: &mut Packer) {
        u64::from(*self).pack(out);
    }

    fn unpack(from: &mut Unpacker<'_>) -> bool {
        u64::unpack(from) != 0
    }
}

impl Pack for Optional {
    fn pack(&self, out: &mut Packer) {
        self.get().pack(out);
    }

    fn unpack(from: &mut Unpacker<'_>) -> Optional {
        Optional::new(Pack::unpack(from))
    }
}

impl Pack for Arc<Configuration> {
    fn pack(&self, out: &mut Packer) {
        out.configurations.push(Arc::clone(self));
    }

    fn unpack(from: &mut Unpacker<'_>) -> Arc<Configuration> {
        Arc::clone(from.configurations.split_off_first().expect("what was packed is complete"))
    }
}

impl Pack for TermRuns {
    fn pack(&self, out: &mut Packer) {
        pack_all(self.iter(), out);
    }

    fn unpack(from: &mut Unpacker<'_>) -> TermRuns {
        let mut runs = TermRuns::None;
        (0..u64::unpack(from)).for_each(|_| runs.push(TermRun::unpack(from)));
        runs
    }
}

impl<A: Pack, B: Pack> Pack for (A, B) {
    fn pack(&self, out: &mut Packer) {
        self.0.pack(out);
        self.1.pack(out);
    }

    fn unpack(from: &mut Unpacker<'_>) -> (A, B) {
        (A::unpack(from), B::unpack(from))
    }
}

impl<T: Pack> Pack for Option<T> {
    fn pack(&self, out: &mut Packer) {
        pack_all(self.iter(), out);
    }

    fn unpack(from: &mut Unpacker<'_>) -> Option<T> {
        bool::unpack(from).then(|| T::unpack(from))
    }
}

impl<T: Pack> Pack for Vec<T> {
    fn pack(&self, out: &mut Packer) {
        pack_all(self.iter(), out);
    }

    fn unpack(from: &mut Unpacker<'_>) -> Vec<T> {
        (0..u64::unpack(from)).map(|_| T::unpack(from)).collect()
    }
}

impl<T: Pack> Pack for VecDeque<T> {
    fn pack(&self, out: &mut Packer) {
        pack_all(self.iter(), out);
    }

    fn unpack(from: &mut Unpacker<'_>) -> VecDeque<T> {
        Vec::unpack(from).into()
    }
}

impl<T: Pack + Empty> Pack for Rare<T> {
    fn pack(&self, out: &mut Packer) {
        (**self).pack(out);
    }

    fn unpack(from: &mut Unpacker<'_>) -> Rare<T> {
        let (value, mut rare) = (T::unpack(from), Rare::default());
        if !value.is_empty() {
            *rare = value;
        }
        rare
    }
}

fn pack_all<'a, T: Pack + 'a>(values: impl ExactSizeIterator<Item = &'a T>, out: &mut Packer) {
    (values.len() as u64).pack(out);
    values.for_each(|value| value.pack(out));
}
