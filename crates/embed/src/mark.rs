//! The records of a durable state machine (docs/internals/formats/embed.md). The first is the *mark*: whose state this is, and how
//! far it is. The others are the slots of the sessions, the pages of the timeline, and the history.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, BytesMut};
use kontiki_code_size::CollectTree;
use kontiki_engine::{decode_configuration, encode_configuration};
use kontiki_history::History;
use kontiki_raft::{GroupId, Incarnation, Index, LogPosition, NodeId, SnapshotMeta, Term};

use crate::ancestry::Ancestry;
use crate::batch::{Failure, Record};
use crate::sessions::Sessions;
use crate::timeline::Timeline;

const VERSION: u8 = 1;
const VERSION_WITH_TIMELINE: u8 = 2;
/// Added to either version if there is a history.
const WITH_HISTORY: u8 = 2;
/// The key of the first page. The keys of all sessions are lower.
const FIRST_PAGE: u32 = 1 << 24;
/// The key of the history. The keys of all pages are lower.
const HISTORY: u32 = 1 << 30;
const MALFORMED: &str = "the state machine returned malformed records: store and return the keys and values of the \
                         records unchanged. If a newer version of the application wrote the records, run that version";

/// The replica to which a state belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    pub group: GroupId,
    pub member: NodeId,
    pub incarnation: Incarnation,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    pub owner: Owner,
    /// The last entry that the state contains, and the members there.
    pub meta: SnapshotMeta,
}

/// Everything that the records contain.
pub struct Recorded {
    pub mark: Mark,
    pub sessions: Sessions,
    pub timeline: Option<Timeline>,
    pub ancestry: Ancestry,
}

impl Mark {
    /// The records that have changed since the last call.
    pub fn records(
        &self,
        sessions: &mut Sessions,
        timeline: Option<&mut Timeline>,
        ancestry: &mut Ancestry,
    ) -> Vec<Record> {
        let Mark { owner: Owner { group, member, incarnation }, meta: SnapshotMeta { position, configuration } } = self;
        let mut mark = BytesMut::new();
        let place = ancestry.history.place();
        let version = if timeline.is_some() { VERSION_WITH_TIMELINE } else { VERSION };
        mark.put_u8(if place.is_some() { version + WITH_HISTORY } else { version });
        for number in [group.0, member.0, incarnation.0, position.term.0, position.index.0, sessions.slots() as u64] {
            mark.put_u64_le(number);
        }
        if let Some(timeline) = &timeline {
            timeline.encode_head(&mut mark);
        }
        let mut history = None;
        if let Some(place) = place {
            mark.put_u64_le(place.index);
            if !std::mem::replace(&mut ancestry.is_stored, true) {
                history = Some(Record { key: HISTORY, value: ancestry.history.encode() });
            }
        }
        encode_configuration(configuration, &mut mark);
        let slots = sessions.take_changes().map(|(slot, value)| Record { key: slot as u32 + 1, value });
        let pages = timeline.into_iter().flat_map(Timeline::take_changes);
        let pages = pages.map(|(slot, value)| Record { key: FIRST_PAGE + slot, value });
        [Record { key: 0, value: mark.into() }].into_iter().chain(slots).chain(pages).chain(history).collect()
    }

    /// Reads what a state machine has stored. `None` if it is new.
    pub fn read(records: Vec<Record>) -> Result<Option<Recorded>, Failure> {
        if records.is_empty() {
            return Ok(None);
        }
        let records = records.into_iter().map(|record| (record.key, record.value)).collect_map();
        Ok(Some(Mark::decode(&records).ok_or(MALFORMED)?))
    }

    fn decode(records: &BTreeMap<u32, Vec<u8>>) -> Option<Recorded> {
        let (version, mut mark) = records.get(&0)?.split_first()?;
        let mut next = || mark.try_get_u64_le().ok();
        let owner = Owner { group: GroupId(next()?), member: NodeId(next()?), incarnation: Incarnation(next()?) };
        let position = LogPosition { term: Term(next()?), index: Index(next()?) };
        // There may be more slots, which have come in the snapshot of another member.
        let mut sessions = Sessions::default();
        (1..=u32::try_from(next()?).ok()?).try_for_each(|key| sessions.push_slot(records.get(&key)?))?;
        drop(sessions.take_changes());
        let page_in = |slot: u32| records.get(&FIRST_PAGE.checked_add(slot)?).map(Vec::as_slice);
        let has_history = *version > VERSION_WITH_TIMELINE;
        let timeline = match if has_history { version - WITH_HISTORY } else { *version } {
            VERSION => None,
            VERSION_WITH_TIMELINE => Some(Timeline::decode_head(&mut mark, page_in)?),
            _ => return None,
        };
        let mut ancestry = Ancestry::default();
        if has_history {
            let mut history = History::decode(records.get(&HISTORY)?)?;
            history.record(mark.try_get_u64_le().ok()?, None);
            ancestry = Ancestry { history, is_stored: true };
        }
        let meta = SnapshotMeta { position, configuration: decode_configuration(mark)?.into() };
        Some(Recorded { mark: Mark { owner, meta }, sessions, timeline, ancestry })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use kontiki_raft::Configuration;

    use super::*;

    #[test]
    fn the_history_is_stored_once_for_each_timeline_and_read_back_with_its_last_command() {
        let owner = Owner { group: GroupId(1), member: NodeId(1), incarnation: Incarnation(1) };
        let meta = SnapshotMeta { position: LogPosition::START, configuration: Configuration::of([NodeId(1)]).into() };
        for mut timeline in [None, Some(Timeline::default())] {
            let mark = Mark { owner, meta: meta.clone() };
            let (mut ancestry, mut stored) = (Ancestry::default(), BTreeMap::new());
            for (index, begins) in [(2, None), (3, Some(7)), (4, None), (6, Some(8)), (9, None)] {
                ancestry.record(Index(index), begins);
                let records = mark.records(&mut Sessions::default(), timeline.as_mut(), &mut ancestry);
                assert_eq!(records.iter().any(|record| record.key == HISTORY), begins.is_some());
                stored.extend(records.into_iter().map(|record| (record.key, record.value)));
                let read = Mark::decode(&stored).unwrap();
                assert_eq!((&read.ancestry.history, read.timeline.is_some()), (&ancestry.history, timeline.is_some()));
            }
        }
    }
}
