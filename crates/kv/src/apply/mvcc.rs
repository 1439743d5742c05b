//! Writes a revision: new versions of keys, their leases, and the events.

mod large_deletion;

use bytes::Bytes;

use crate::apply::recorder::Recorder;
use crate::apply::state::State;
use crate::apply::txn::Executor;
use crate::error::{Failure, KvError};
use crate::memory::memtable::InFile;
use crate::pause::pause;
use crate::read::key_scan::KeyScan;
use crate::read::moment::Moment;
use crate::read::range;
use crate::request::{
    DeleteRangeReply, DeleteRangeRequest, EventKind, KeyValue, PutRequest, RangeRequest, RangeResult, Span, span,
};
use crate::rows::key;
use crate::rows::record::{self, Version};
use crate::rows::stored::StoredVersion;
use crate::table::Table;

/// A revision that is being written. Its own reads see the changes at once, others after [`RevisionWriter::finish`].
pub(crate) struct RevisionWriter<'s> {
    state: &'s mut State,
    recorder: &'s mut Recorder,
    /// The revision of the changes.
    main: i64,
    /// The number of changes so far.
    sub: u32,
}

impl<'s> RevisionWriter<'s> {
    pub(crate) fn new(state: &'s mut State, recorder: &'s mut Recorder) -> RevisionWriter<'s> {
        let main = state.revision + 1;
        RevisionWriter { state, recorder, main, sub: 0 }
    }

    /// A writer whose next change has this place, for a history that comes from elsewhere.
    pub(crate) fn at(state: &'s mut State, recorder: &'s mut Recorder, (main, sub): (i64, u32)) -> RevisionWriter<'s> {
        RevisionWriter { state, recorder, main, sub }
    }

    /// Writes a version with the numbers that it has, and no event. True if a command would have given it the same.
    pub(crate) fn load(&mut self, kv: &KeyValue, deleted: bool) -> Result<bool, KvError> {
        let (prefix, place) = (key::prefix(&kv.key), (self.main, self.sub));
        let (previous, in_file) = self.replaced(&prefix, false)?;
        let attached = previous.as_ref().map_or(0, |previous| previous.lease);
        if deleted {
            self.write(&kv.key, &prefix, StoredVersion::new(place, record::tombstone()), in_file, (attached, 0));
            if previous.is_some() {
                self.state.fences.deleted(&kv.key, self.main);
            }
            return Ok(previous.is_some());
        }
        let stored = self.state.arena.put(place, kv.create_revision, kv.version, kv.lease, &kv.value);
        self.write(&kv.key, &prefix, stored, in_file, (attached, kv.lease));
        if previous.is_none() {
            self.state.fences.created(&kv.key);
        }
        let expected = previous.map_or((self.main, 1), |previous| (previous.create_revision, previous.version + 1));
        Ok((kv.create_revision, kv.version) == expected)
    }

    /// Makes this the store's revision, if anything changed.
    pub(crate) fn finish(self) -> Result<(), KvError> {
        if self.sub > 0 {
            self.state.revision = self.main;
        }
        self.state.fences.split_oversize(&self.state.view, self.main)
    }

    /// Writes a key. Returns the previous key and value if the request asks for them.
    pub(crate) fn put_key(&mut self, request: &PutRequest) -> Result<Option<KeyValue>, KvError> {
        let prefix = key::prefix(&request.key);
        let (previous, in_file) = self.replaced(&prefix, request.ignore_value || request.prev_kv)?;
        let (value, lease) = match &previous {
            Some(previous) => (
                if request.ignore_value { &previous.value } else { &request.value },
                if request.ignore_lease { previous.lease } else { request.lease },
            ),
            None => (&request.value, request.lease),
        };
        let (create_revision, version) =
            previous.as_ref().map_or((self.main, 1), |previous| (previous.create_revision, previous.version + 1));
        let stored = self.state.arena.put((self.main, self.sub), create_revision, version, lease, value);
        let attached = previous.as_ref().map_or(0, |previous| previous.lease);
        self.write(&request.key, &prefix, stored, in_file, (attached, lease));
        if previous.is_none() {
            self.state.fences.created(&request.key);
        }
        let kv = KeyValue {
            key: request.key.clone(),
            create_revision,
            mod_revision: self.main,
            version,
            value: value.clone(),
            lease,
        };
        let Some(previous) = previous else {
            self.recorder.event(EventKind::Put, kv, None);
            return Ok(None);
        };
        let reply = request.prev_kv.then(|| previous.key_value(request.key.clone()));
        self.record_change(EventKind::Put, &prefix, kv, &previous)?;
        Ok(reply)
    }

    /// The version that is about to be replaced or deleted, if the key exists. Its value is read only if a response or
    /// an event shows it.
    fn replaced(&self, prefix: &[u8], wanted: bool) -> Result<(Option<Version>, InFile), KvError> {
        self.state.view.newest(prefix, wanted || self.state.shows_previous)
    }

    /// Adds the event for a change that replaces this version.
    fn record_change(
        &mut self,
        kind: EventKind,
        prefix: &[u8],
        kv: KeyValue,
        replaced: &Version,
    ) -> Result<(), KvError> {
        let prev_kv = self.state_before(prefix, replaced.key_value(kv.key.clone()))?;
        if replaced.value.len() < replaced.value_len && self.recorder.shows_next() {
            self.recorder.left_out.push(self.recorder.events.len());
        }
        self.recorder.event(kind, kv, prev_kv);
        Ok(())
    }

    /// Deletes the keys of a range. Only what the events and the response show stays in memory.
    pub(crate) fn delete_keys(&mut self, request: &DeleteRangeRequest) -> Result<DeleteRangeReply, KvError> {
        let mut reply = DeleteRangeReply::default();
        match span(&request.range) {
            Span::One(one) => {
                if let (Some(version), in_file) = self.replaced(&key::prefix(one), request.prev_kv)? {
                    self.delete_into(&mut reply, request, request.range.key.clone(), &version, in_file)?;
                }
            }
            Span::Many(start, end) if end.is_some_and(|end| end <= start) => {}
            Span::Many(start, end) => {
                if let Some(reply) = self.delete_with_tombstone(request, end)? {
                    return Ok(reply);
                }
                for part in self.state.fences.occupied(start, end) {
                    // The scan has already moved past a key when that is deleted.
                    let values = self.needs_deleted_values(request);
                    let mut scan = KeyScan::new(&self.state.view, &part.from, part.to, self.main, 64, values);
                    while let Some((prefix, version)) = scan.next()? {
                        let key = Bytes::from(key::user_key(prefix));
                        self.delete_into(&mut reply, request, key, version, InFile::Unknown)?;
                        if values && !self.needs_deleted_values(request) {
                            scan.leave_out_values();
                        }
                    }
                }
            }
        }
        Ok(reply)
    }

    /// True if the response or an event would show the value of the next key that is deleted.
    fn needs_deleted_values(&self, request: &DeleteRangeRequest) -> bool {
        let for_response = request.prev_kv && !self.recorder.response.is_exceeded();
        let for_event = (request.prev_kv || self.state.shows_previous) && self.recorder.shows_next();
        for_response || for_event
    }

    fn delete_into(
        &mut self,
        reply: &mut DeleteRangeReply,
        request: &DeleteRangeRequest,
        key: Bytes,
        version: &Version,
        in_file: InFile,
    ) -> Result<(), KvError> {
        reply.deleted += 1;
        if request.prev_kv && !self.recorder.response.is_spent() {
            let previous = version.key_value(key.clone());
            if self.recorder.response.take(previous.held_bytes()) {
                reply.prev_kvs.push(previous);
            } else {
                reply.prev_kvs = Vec::new();
            }
        }
        self.delete_key(key, version, in_file)
    }

    /// Deletes a key that is attached to a lease.
    pub(crate) fn delete_attached(&mut self, key: Bytes, lease: i64) -> Result<(), KvError> {
        let (version, in_file) = self.replaced(&key::prefix(&key), false)?;
        let version = version.expect("an attached key is there: deleting it detaches it");
        assert_eq!(version.lease, lease, "a key is attached to the lease of its last put");
        self.delete_key(key, &version, in_file)
    }

    /// Deletes a key. `version` is its current version.
    fn delete_key(&mut self, key: Bytes, version: &Version, in_file: InFile) -> Result<(), KvError> {
        let prefix = key::prefix(&key);
        let deletion = StoredVersion::new((self.main, self.sub), record::tombstone());
        self.write(&key, &prefix, deletion, in_file, (version.lease, 0));
        self.state.fences.deleted(&key, self.main);
        let kv = KeyValue { key, mod_revision: self.main, ..KeyValue::default() };
        self.record_change(EventKind::Delete, &prefix, kv, version)
    }

    /// The previous state that an event shows. This is the state at the previous revision, even if the replaced version
    /// was written in this one, which is possible with two nested transactions.
    fn state_before(&self, prefix: &[u8], replaced: KeyValue) -> Result<Option<KeyValue>, KvError> {
        if replaced.mod_revision < self.main {
            return Ok(Some(replaced));
        }
        let before = self.state.view.visible(prefix, self.main - 1)?;
        Ok(before.map(|version| version.key_value(replaced.key)))
    }

    /// Writes a version, and moves the key from one lease to another. Zero means no lease.
    fn write(&mut self, key: &[u8], prefix: &[u8], version: StoredVersion, in_file: InFile, lease: (i64, i64)) {
        pause();
        let mut memtable = self.state.view.active.write();
        memtable.push(prefix, version, self.state.index, in_file);
        let (from, to) = lease;
        if from != to {
            if from != 0 {
                memtable.put(Table::LeaseKeys, key::lease_key(from, key), None);
            }
            if to != 0 {
                memtable.put(Table::LeaseKeys, key::lease_key(to, key), Some(Bytes::new()));
            }
        }
        self.sub += 1;
    }
}

impl Executor for RevisionWriter<'_> {
    fn range(&mut self, request: &RangeRequest) -> Result<(RangeResult, i64), Failure> {
        let revision = self.revision();
        if self.recorder.response.is_spent() {
            return Ok((RangeResult::default(), revision));
        }
        let moment = Moment { view: &self.state.view, revision, compacted: self.state.unreadable_below() };
        let outline = self.state.fences.outline(&request.range);
        Ok((range::range(moment, request, outline, &mut self.recorder.response)?, revision))
    }

    fn put(&mut self, request: &PutRequest) -> Result<(Option<KeyValue>, i64), Failure> {
        let previous = self.put_key(request)?;
        Ok((previous, self.main))
    }

    fn delete_range(&mut self, request: &DeleteRangeRequest) -> Result<(DeleteRangeReply, i64), Failure> {
        let reply = self.delete_keys(request)?;
        Ok((reply, self.revision()))
    }

    fn revision(&self) -> i64 {
        if self.sub > 0 { self.main } else { self.main - 1 }
    }
}
