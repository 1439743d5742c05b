//! The records of a durable state machine (docs/internals/formats/embed.md). The first is the *mark*: whose state this is, and how
//! far it is. The others are the slots of the sessions and the pages of the timeline.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, BytesMut};
use kontiki_code_size::CollectTree;
use kontiki_engine::{decode_configuration, encode_configuration};
use kontiki_raft::{GroupId, Incarnation, Index, LogPosition, NodeId, SnapshotMeta, Term};

use crate::batch::{Failure, Record};
use crate::sessions::Sessions;
use crate::timeline::Timeline;

const VERSION: u8 = 1;
const VERSION_WITH_TIMELINE: u8 = 2;
/// The key of the first page. The keys of all sessions are lower.
const FIRST_PAGE: u32 = 1 << 24;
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
}

impl Mark {
    /// The records that have changed since the last call.
    pub fn records(&self, sessions: &mut Sessions, timeline: Option<&mut Timeline>) -> Vec<Record> {
        let Mark { owner: Owner { group, member, incarnation }, meta: SnapshotMeta { position, configuration } } = self;
        let mut mark = BytesMut::new();
        mark.put_u8(if timeline.is_some() { VERSION_WITH_TIMELINE } else { VERSION });
        for number in [group.0, member.0, incarnation.0, position.term.0, position.index.0, sessions.slots() as u64] {
            mark.put_u64_le(number);
        }
        if let Some(timeline) = &timeline {
            timeline.encode_head(&mut mark);
        }
        encode_configuration(configuration, &mut mark);
        let slots = sessions.take_changes().map(|(slot, value)| Record { key: slot as u32 + 1, value });
        let pages = timeline.into_iter().flat_map(Timeline::take_changes);
        let pages = pages.map(|(slot, value)| Record { key: FIRST_PAGE + slot, value });
        [Record { key: 0, value: mark.into() }].into_iter().chain(slots).chain(pages).collect()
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
        let timeline = match *version {
            VERSION => None,
            VERSION_WITH_TIMELINE => Some(Timeline::decode_head(&mut mark, page_in)?),
            _ => return None,
        };
        let configuration = decode_configuration(mark)?.into();
        Some(Recorded { mark: Mark { owner, meta: SnapshotMeta { position, configuration } }, sessions, timeline })
    }
}
