//! A version of a key with its encoded row, as it is kept in memory and read in the order of history.

use bytes::Bytes;

use crate::error::KvError;
use crate::rows::large_value::{SMALL_BYTES_MAX, ValuePointer};
use crate::rows::place::ChangePosition;
use crate::rows::record::{self, Content, Version};

/// The part of a row before the value, and the value.
pub(crate) type Parts<'r> = (&'r [u8], &'r [u8]);

/// A version: its place in history, and its row.
#[derive(Clone, Debug)]
pub(crate) struct StoredVersion {
    pub place: ChangePosition,
    pub row: Bytes,
    /// The value, if it is not in the row.
    shared: Option<Box<Bytes>>,
}

impl StoredVersion {
    /// A version whose row has the value, or a pointer to it.
    pub(crate) fn new(place: ChangePosition, row: Bytes) -> StoredVersion {
        StoredVersion { place, row, shared: None }
    }

    /// A version whose value is shared instead of copied into the row.
    pub(crate) fn sharing(place: ChangePosition, row: Bytes, value: &Bytes) -> StoredVersion {
        StoredVersion { place, row, shared: Some(Box::new(value.clone())) }
    }

    /// The part before the value, and the value. None if the value is in the table `values`.
    pub(crate) fn parts(&self) -> Result<Option<Parts<'_>>, KvError> {
        match (&self.shared, record::content(&self.row)?) {
            (Some(value), _) => Ok(Some((&self.row, value))),
            (None, Content::Inline(at)) => Ok(Some(self.row.split_at(at))),
            (None, Content::Separate(_)) => Ok(None),
        }
    }

    /// Bytes of the row and the value.
    pub(crate) fn len(&self) -> usize {
        self.row.len() + self.shared.as_ref().map_or(0, |value| value.len())
    }

    /// True if the value is so large that a checkpoint stores it apart from the version.
    pub(crate) fn is_large(&self) -> bool {
        self.len() > SMALL_BYTES_MAX
            && self.parts().is_ok_and(|parts| parts.is_some_and(|(_, value)| value.len() > SMALL_BYTES_MAX))
    }

    /// Decodes the row. If the value is requested, it is a slice of the row, or is read with `read` from the table
    /// `values`.
    pub(crate) fn version(
        &self,
        values: bool,
        read: impl FnOnce(ValuePointer) -> Result<Bytes, KvError>,
    ) -> Result<Version, KvError> {
        let (main, sub) = self.place;
        let mut version = record::decode(main, sub, &self.row, |content| match content {
            Content::Inline(at) if values => Ok(self.row.slice(at..)),
            Content::Separate(pointer) if values => read(pointer),
            Content::Inline(_) | Content::Separate(_) => Ok(Bytes::new()),
        })?;
        if let Some(value) = &self.shared {
            version.value_len = value.len();
            if values {
                version.value = Bytes::clone(value);
            }
        }
        Ok(version)
    }
}
