//! Writes revisions of the source with their own numbers.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Applying, Stop};
use crate::apply::lease;
use crate::apply::mvcc::RevisionWriter;
use crate::apply::recorder::Recorder;
use crate::error::KvError;
use crate::request::check::NUMBER_MAX;
use crate::request::standby::{Phase, Refusal, Replay, Revision};
use crate::request::{DeleteRangeRequest, Event, KeyRange, KeyValue, PutRequest};
use crate::rows::key;

/// The time to live of a lease that is known only from its keys, until the follower has asked the source for the real
/// one. It is long, so that the keys do not expire early if the source is lost in between.
pub const UNKNOWN_TTL: i64 = 24 * 3_600 - 1;

impl Applying<'_> {
    pub(super) fn replay(&mut self, replay: &Replay) -> Result<(), Stop> {
        let floor = match self.phase_of_standby()? {
            Phase::Copying { floor } => Some(floor),
            _ => None,
        };
        if replay.after > self.state.revision {
            return Err(Refusal::Superseded.into());
        }
        if !is_well_formed(replay) {
            return Err(Refusal::Malformed.into());
        }
        for revision in &replay.revisions {
            if revision.revision <= self.state.revision {
                continue; // a retry has applied it already
            }
            // Up to the floor, earlier versions of a key may have been compacted away.
            if floor.is_none_or(|floor| revision.revision > floor) {
                self.check_continuity(revision)?;
            }
            self.create_leases(revision)?;
            if floor.is_some() {
                self.load(revision)?;
            } else {
                let events = self.write(revision)?;
                self.events.push((revision.revision, events));
            }
            assert_eq!(self.state.revision, revision.revision, "every revision has a change");
        }
        self.state.revision = self.state.revision.max(replay.until);
        if let Some(floor) = floor.filter(|floor| *floor <= self.state.revision) {
            self.hide_holes(floor);
        }
        Ok(())
    }

    /// Checks that the source made each change to the version that this store has. Nothing is written before the whole
    /// revision has passed, so a standby that has diverged keeps a state that once existed.
    fn check_continuity(&self, revision: &Revision) -> Result<(), Stop> {
        // The create revision and the version of the keys that this revision has changed so far.
        let mut changed: BTreeMap<&Bytes, Option<(i64, i64)>> = BTreeMap::new();
        for change in &revision.changes {
            let before = match changed.get(&change.key) {
                Some(before) => *before,
                None => {
                    let (newest, _) = self.state.view.newest(&key::prefix(&change.key), false)?;
                    newest.map(|version| (version.create_revision, version.version))
                }
            };
            let after = (change.version != 0).then_some((change.create_revision, change.version));
            let continues = match (before, after) {
                (before, None) => before.is_some(),
                (None, Some(after)) => after == (revision.revision, 1),
                (Some((created, version)), Some(after)) => after == (created, version + 1),
            };
            if !continues {
                return Err(Refusal::Diverged { revision: revision.revision, key: change.key.clone() }.into());
            }
            if revision.changes.len() > 1 {
                changed.insert(&change.key, after);
            }
        }
        Ok(())
    }

    fn create_leases(&mut self, revision: &Revision) -> Result<(), KvError> {
        for change in revision.changes.iter().filter(|change| change.version != 0 && change.lease != 0) {
            if lease::row(&self.state.view, change.lease)?.is_none() {
                lease::load(self.state, change.lease, UNKNOWN_TTL);
            }
        }
        Ok(())
    }

    /// Writes a revision of a snapshot.
    fn load(&mut self, revision: &Revision) -> Result<(), KvError> {
        let mut recorder = Recorder::new(false);
        let mut writer = RevisionWriter::at(self.state, &mut recorder, (revision.revision, 0));
        for change in &revision.changes {
            writer.load(change, change.version == 0)?;
        }
        writer.finish()
    }

    /// Writes a revision as a transaction would. Returns its events, unless they are too many.
    fn write(&mut self, revision: &Revision) -> Result<Option<Vec<Event>>, KvError> {
        let mut recorder = Recorder::new(false).limited(self.state.events_max);
        let mut writer = RevisionWriter::at(self.state, &mut recorder, (revision.revision, 0));
        for KeyValue { key, value, version, lease, .. } in revision.changes.iter().cloned() {
            if version == 0 {
                let range = KeyRange { key, range_end: Bytes::new() };
                writer.delete_keys(&DeleteRangeRequest { range, prev_kv: false })?;
            } else {
                writer.put_key(&PutRequest { key, value, lease, ..PutRequest::default() })?;
            }
        }
        writer.finish()?;
        for event in recorder.left_out {
            recorder.events[event].prev_kv = None;
        }
        Ok((recorder.events.len() == revision.changes.len()).then_some(recorder.events))
    }
}

/// True if the revisions ascend, and a store can have each of their changes.
fn is_well_formed(replay: &Replay) -> bool {
    let mut last = replay.after;
    for Revision { revision, changes } in &replay.revisions {
        let is_possible = |change: &KeyValue| {
            let is_put = (1..=*revision).contains(&change.create_revision) && (1..NUMBER_MAX).contains(&change.version);
            !change.key.is_empty() && (change.version == 0 || is_put)
        };
        if *revision <= last || changes.is_empty() || !changes.iter().all(is_possible) {
            return false;
        }
        last = *revision;
    }
    (last..NUMBER_MAX).contains(&replay.until)
}
