//! Deletes very many keys with a range tombstone, without visiting them.

use super::RevisionWriter;
use crate::error::KvError;
use crate::memory::range_tombstone::RangeTombstone;
use crate::read::deleted_keys::DeletedKeys;
use crate::request::{DeleteRangeReply, DeleteRangeRequest, KeyValue};
use crate::rows::key;

impl RevisionWriter<'_> {
    /// Deletes the request's range, which ends before the key `end`. None if the keys must be deleted one by one.
    pub(super) fn delete_with_tombstone(
        &mut self,
        request: &DeleteRangeRequest,
        end: Option<&[u8]>,
    ) -> Result<Option<DeleteRangeReply>, KvError> {
        let Some(keys_min) = self.state.range_tombstone_keys_min else { return Ok(None) };
        let census = self.state.fences.census(&self.state.view, &request.range, self.main, keys_min)?;
        let Some(census) = census else { return Ok(None) };
        let deleted = census.keys();
        let Ok(next_sub) = u32::try_from(i64::from(self.sub) + deleted) else { return Ok(None) };
        let tombstone = RangeTombstone {
            from: key::prefix(&request.range.key).into(),
            to: end.map(|end| key::prefix(end).into()),
            first: (self.main, self.sub),
            count: next_sub - self.sub,
        };
        if self.has_changed_within(&tombstone) {
            return Ok(None);
        }
        let prev_kvs = if request.prev_kv { self.deleted_values(&tombstone)? } else { Vec::new() };

        self.state.fences.clear(&request.range.key, census, self.main);
        self.state.view.active.write().push_range_tombstone(tombstone.clone());
        self.recorder.range_tombstone(tombstone);
        self.sub = next_sub;
        Ok(Some(DeleteRangeReply { deleted, prev_kvs }))
    }

    /// True if this revision has changed keys in the range, so that they are not those of the previous revision.
    fn has_changed_within(&self, range: &RangeTombstone) -> bool {
        let memtable = self.state.view.active.read();
        let has_version = memtable.since((self.main, 0)).any(|version| range.covers(memtable.prefix(version)));
        let earlier = &self.recorder.range_tombstones;
        has_version || earlier.iter().any(|earlier| earlier.overlaps(&range.from, range.to.as_deref()))
    }

    /// The deleted keys and values for the response. Nothing if the response has no room for all of them.
    fn deleted_values(&mut self, tombstone: &RangeTombstone) -> Result<Vec<KeyValue>, KvError> {
        let response = &mut self.recorder.response;
        if !response.fits((tombstone.count as usize).saturating_mul(size_of::<KeyValue>())) {
            return Ok(Vec::new());
        }
        let mut values = Vec::new();
        let mut keys = DeletedKeys::new(&self.state.view, tombstone, true);
        while let Some(deleted) = keys.next()? {
            let previous = deleted.previous.key_value(key::user_key(deleted.prefix).into());
            if !response.take(previous.held_bytes()) {
                return Ok(Vec::new());
            }
            values.push(previous);
        }
        Ok(values)
    }
}
