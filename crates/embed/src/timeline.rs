//! A group's replicated time and fencing token, and what became of its recent entries
//! (docs/internals/formats/embed.md).
//!
//! Subscriptions read commands from the log. But the log also has duplicates, rejected commands and those of deposed
//! leaders, and does not show where a deadline passed. So the timeline keeps two bits for each retained entry, in
//! *pages*. Entries that simply took effect need no page.

use std::collections::VecDeque;

use bytes::{Buf, BufMut};
use kontiki_code_size::ColdSort;
use kontiki_raft::Index;

use crate::time::Timestamp;

const PAGE_ENTRIES: u64 = 512;
const ENTRIES_PER_BYTE: u64 = 4;
const PAGE_BYTES: usize = (PAGE_ENTRIES / ENTRIES_PER_BYTE) as usize;
/// Fencing tokens follow the time in microseconds. They therefore also grow where the log does not continue: after a
/// restore from an older export, and after a forced recovery.
const TOKENS_PER_MILLISECOND: u64 = 1_000;

/// The time and the fencing token of an entry. Both follow from the log alone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moment {
    pub time: Timestamp,
    pub token: u64,
}

impl Moment {
    /// The moment of the next entry. Its stamp may come from a leader whose clock is behind.
    pub fn next(self, stamp: Timestamp) -> Moment {
        let time = self.time.max(stamp);
        let token = self.token.saturating_add(1).max(time.as_millis().saturating_mul(TOKENS_PER_MILLISECOND));
        Moment { time, token }
    }
}

/// What became of an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Effect {
    /// Its command or split was not executed, or was rejected.
    pub is_skipped: bool,
    pub deadline_passed: bool,
}

impl Effect {
    pub const SKIPPED: Effect = Effect { is_skipped: true, deadline_passed: false };
}

#[derive(Debug, Default)]
pub struct Timeline {
    pub now: Moment,
    /// The effects of this entry and all earlier ones are unknown. This may differ between members.
    pub horizon: Index,
    /// No later entry is of interest to a subscriber.
    pub last_event: Index,
    /// In ascending order.
    pages: VecDeque<Page>,
    free_slots: Vec<u32>,
}

#[derive(Debug)]
struct Page {
    number: u64,
    bits: [u8; PAGE_BYTES],
    /// Determines the key under which a durable state machine stores the page.
    slot: u32,
    has_changed: bool,
}

impl Page {
    fn last(&self) -> Index {
        Index(self.number.saturating_mul(PAGE_ENTRIES).saturating_add(PAGE_ENTRIES - 1))
    }

    fn encode(&self) -> Vec<u8> {
        [&self.number.to_le_bytes()[..], &self.bits].concat()
    }
}

fn byte_of(index: Index) -> usize {
    (index.0 % PAGE_ENTRIES / ENTRIES_PER_BYTE) as usize
}

fn shift_of(index: Index) -> u64 {
    index.0 % ENTRIES_PER_BYTE * 2
}

impl Timeline {
    /// A timeline that knows nothing about the entries up to `index`.
    pub fn after(index: Index, now: Moment) -> Timeline {
        Timeline { now, horizon: index, last_event: index, ..Timeline::default() }
    }

    /// Records the effect of an entry. Entries must be noted in order.
    pub fn note(&mut self, index: Index, effect: Effect) {
        if effect != Effect::SKIPPED {
            self.last_event = index;
        }
        if effect == Effect::default() {
            return;
        }
        let number = index.0 / PAGE_ENTRIES;
        if self.pages.back().is_none_or(|page| page.number < number) {
            let slot = self.free_slots.pop().unwrap_or(self.pages.len() as u32);
            self.pages.push_back(Page { number, bits: [0; PAGE_BYTES], slot, has_changed: true });
        }
        let page = self.pages.back_mut().expect("the page was just added");
        debug_assert_eq!(page.number, number, "entries are noted in order");
        page.bits[byte_of(index)] |=
            (u8::from(effect.is_skipped) | u8::from(effect.deadline_passed) << 1) << shift_of(index);
        page.has_changed = true;
    }

    /// The effect of an applied entry after the horizon.
    #[cfg(feature = "serde")]
    pub fn effect(&self, index: Index) -> Effect {
        let Ok(position) = self.pages.binary_search_by_key(&(index.0 / PAGE_ENTRIES), |page| page.number) else {
            return Effect::default();
        };
        let bits = self.pages[position].bits[byte_of(index)] >> shift_of(index);
        Effect { is_skipped: bits & 1 != 0, deadline_passed: bits & 2 != 0 }
    }

    /// Frees the pages that have no entry after `index`.
    pub fn prune(&mut self, index: Index) {
        while let Some(page) = self.pages.front().filter(|page| page.last() <= index) {
            self.horizon = self.horizon.max(page.last());
            self.free_slots.push(page.slot);
            self.pages.pop_front();
        }
    }

    /// Appends everything but the pages, for a durable state machine. A free slot keeps its stale page.
    pub fn encode_head(&self, out: &mut impl BufMut) {
        self.encode_head_for(self.pages.len() + self.free_slots.len(), out);
    }

    fn encode_head_for(&self, slots: usize, out: &mut impl BufMut) {
        for number in [self.now.time.as_millis(), self.now.token, self.horizon.0, self.last_event.0, slots as u64] {
            out.put_u64_le(number);
        }
    }

    /// The pages that have changed since the last call, with their slots. Only the newest pages change.
    pub fn take_changes(&mut self) -> impl Iterator<Item = (u32, Vec<u8>)> {
        self.pages.iter_mut().rev().take_while(|page| page.has_changed).map(|page| {
            page.has_changed = false;
            (page.slot, page.encode())
        })
    }

    /// Reads a head, and the page of each slot. `None` if anything is malformed.
    pub fn decode_head<'p>(head: &mut &[u8], mut page_in: impl FnMut(u32) -> Option<&'p [u8]>) -> Option<Timeline> {
        let mut next = || head.try_get_u64_le().ok();
        let now = Moment { time: Timestamp::from_millis(next()?), token: next()? };
        let mut timeline = Timeline { now, horizon: Index(next()?), last_event: Index(next()?), ..Timeline::default() };
        for slot in 0..u32::try_from(next()?).ok()? {
            let mut bytes = page_in(slot)?;
            let number = bytes.try_get_u64_le().ok()?;
            timeline.pages.push_back(Page { number, bits: bytes.try_into().ok()?, slot, has_changed: true });
        }
        timeline.pages.make_contiguous().cold_sort_by_key(|page| page.number);
        timeline.prune(timeline.horizon);
        Some(timeline)
    }

    /// The head and all pages, for a snapshot.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode_head_for(self.pages.len(), &mut out);
        self.pages.iter().for_each(|page| out.extend(page.encode()));
        out
    }

    pub fn decode(bytes: &[u8]) -> Option<Timeline> {
        let (mut head, pages) = bytes.split_at_checked(size_of::<[u64; 5]>())?;
        let mut pages = pages.chunks(size_of::<u64>() + PAGE_BYTES);
        Timeline::decode_head(&mut head, |_| pages.next())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn time_never_falls_and_tokens_always_grow() {
        let first = Moment::default().next(Timestamp::from_millis(50));
        assert_eq!(first.next(Timestamp::from_millis(10)), Moment { token: 50_001, ..first });
    }

    #[test]
    fn effects_survive_records_snapshots_and_pruning() {
        let mut random = kontiki_world::Random::new(1);
        let mut timeline = Timeline::default();
        let mut stored = BTreeMap::new();
        let mut expected = vec![Effect::default()];
        for index in (1..20_000).map(Index) {
            expected.push(Effect { is_skipped: random.one_in(300), deadline_passed: random.one_in(500) });
            timeline.note(index, expected[index.0 as usize]);
            stored.extend(timeline.take_changes());
            if !random.one_in(200) {
                continue;
            }
            timeline.prune(Index(index.0.saturating_sub(2_000)));
            if random.one_in(5) {
                timeline = Timeline::decode(&timeline.encode()).unwrap();
                stored = timeline.take_changes().collect();
            }
            let mut head = Vec::new();
            timeline.encode_head(&mut head);
            timeline = Timeline::decode_head(&mut &head[..], |slot| stored.get(&slot).map(Vec::as_slice)).unwrap();
            assert!(timeline.horizon.0 <= index.0.saturating_sub(2_000) && stored.len() <= 8);
            for known in timeline.horizon.0 + 1..=index.0 {
                assert_eq!(timeline.effect(Index(known)), expected[known as usize], "entry {known}");
            }
        }
    }
}
