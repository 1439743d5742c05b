//! The groups that are awake, in the order in which they receive ticks.
//!
//! A group wakes and quiesces with every write, so both transitions only change a flag in a small table. A quiesced
//! group leaves its queue when its turn comes.

use std::collections::VecDeque;

use crate::table::GroupSlot;

/// Maximum number of groups per queue that receive a tick at the same time. If more groups are awake, they take turns,
/// so their timeouts are longer under high load.
const TICKING_MAX: usize = 2_000;
/// If more groups are awake, those that have just woken for a request wait for their first tick.
const PROMPT_MAX: usize = 64;

#[derive(Clone, Copy, Debug, Default)]
struct Flags {
    awake: bool,
    queued: bool,
    /// The number of ticks that the group may still skip.
    spared: u8,
}

/// The groups that need ticks.
#[derive(Debug, Default)]
pub(crate) struct Round {
    /// For each row of the table of groups.
    flags: Vec<Flags>,
    /// Groups that are campaigning. They do not wait behind the others, because only a tick can end an election whose
    /// messages were lost.
    candidates: VecDeque<GroupSlot>,
    others: VecDeque<GroupSlot>,
    awake: usize,
}

impl Round {
    /// Number of groups that are awake.
    pub fn awake(&self) -> usize {
        self.awake
    }

    pub fn is_awake(&self, place: GroupSlot) -> bool {
        self.flags.get(place.row()).is_some_and(|flags| flags.awake)
    }

    /// A group needs ticks.
    pub fn wake(&mut self, place: GroupSlot, is_candidate: bool) {
        if self.flags.len() <= place.row() {
            self.flags.resize(place.row() + 1, Flags::default());
        }
        let before = std::mem::replace(&mut self.flags[place.row()], Flags { awake: true, queued: true, spared: 0 });
        if !before.queued {
            let is_preferred = is_candidate && self.candidates.len() < TICKING_MAX;
            if is_preferred { &mut self.candidates } else { &mut self.others }.push_back(place);
        }
        self.awake += usize::from(!before.awake);
    }

    /// A group has a request in progress. Usually it quiesces again before any timer matters, so while many groups
    /// are awake, it skips its first ticks. A group that stays awake skips no further ones.
    pub fn wake_for_request(&mut self, place: GroupSlot, spared_ticks: u32) {
        if !self.flags.get(place.row()).is_some_and(|flags| flags.awake && flags.queued) {
            self.wake(place, false);
            self.flags[place.row()].spared = u8::try_from(spared_ticks).unwrap_or(u8::MAX);
        }
    }

    /// A group needs no more ticks.
    pub fn rest(&mut self, place: GroupSlot) {
        if let Some(flags) = self.flags.get_mut(place.row()) {
            self.awake -= usize::from(std::mem::take(&mut flags.awake));
        }
    }

    /// Removes a group, so that another group can reuse its row.
    pub fn remove(&mut self, place: GroupSlot) {
        self.rest(place);
        if self.flags.get_mut(place.row()).is_some_and(|flags| std::mem::take(&mut flags.queued)) {
            self.candidates.retain(|queued| *queued != place);
            self.others.retain(|queued| *queued != place);
        }
    }

    /// Takes the groups out of the queues that get the next tick. [`Round::wake`] queues them again.
    pub fn take_due(&mut self) -> Vec<GroupSlot> {
        let mut due = Vec::new();
        for queue in [&mut self.candidates, &mut self.others] {
            let end = due.len() + TICKING_MAX;
            let mut spared = Vec::new();
            while due.len() < end
                && let Some(place) = queue.pop_front()
            {
                let flags = &mut self.flags[place.row()];
                if flags.awake && flags.spared > 0 && self.awake > PROMPT_MAX {
                    flags.spared -= 1;
                    spared.push(place);
                    continue;
                }
                flags.queued = false;
                due.extend(flags.awake.then_some(place));
            }
            queue.extend(spared);
            if queue.is_empty() {
                queue.shrink_to(TICKING_MAX);
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use kontiki_raft::GroupId;

    use super::*;
    use crate::table::Table;

    fn places(count: usize) -> Vec<GroupSlot> {
        let mut table = Table::default();
        (0..count as u64).map(|id| table.insert(GroupId(id), ())).collect()
    }

    #[test]
    fn a_group_gets_one_tick_however_often_it_wakes() {
        let (mut round, places) = (Round::default(), places(3));
        round.wake(places[2], false);
        round.wake(places[2], false);
        round.rest(places[2]);
        assert!(!round.is_awake(places[2]));
        round.wake(places[2], false);
        round.wake(places[0], false);
        round.rest(places[0]);
        round.rest(places[0]);
        round.wake(places[1], true);
        assert_eq!((round.awake(), round.take_due()), (2, vec![places[1], places[2]]), "the candidate comes first");
        assert!(round.is_awake(places[2]) && round.take_due().is_empty());
    }

    #[test]
    fn among_many_groups_a_request_delays_only_the_first_ticks() {
        let mut round = Round::default();
        let places = places(PROMPT_MAX + 1);
        let mut tick = |requested: &[GroupSlot]| {
            requested.iter().for_each(|place| round.wake_for_request(*place, 2));
            let due = round.take_due();
            due.iter().for_each(|place| round.wake(*place, false));
            due.len()
        };
        assert_eq!(tick(&places[..1]), 1);
        assert_eq!([(); 4].map(|()| tick(&places)), [1, 1, places.len(), places.len()]);
    }

    #[test]
    fn a_removed_group_leaves_nothing_to_the_next_one_in_its_row() {
        let (mut round, mut table) = (Round::default(), Table::default());
        let old = table.insert(GroupId(1), ());
        round.wake(old, false);
        round.remove(old);
        table.remove(GroupId(1));
        let new = table.insert(GroupId(2), ());
        round.wake(new, false);
        assert_eq!((round.awake(), round.take_due()), (1, vec![new]));
    }

    #[test]
    fn many_groups_take_turns_but_candidates_get_every_tick() {
        let (mut round, places) = (Round::default(), places(TICKING_MAX + 2));
        let wake = |round: &mut Round, all: &[GroupSlot]| all.iter().for_each(|at| round.wake(*at, *at == places[0]));
        wake(&mut round, &places);
        let first = round.take_due();
        assert_eq!(first, places[..=TICKING_MAX]);
        wake(&mut round, &first);
        assert_eq!(round.take_due()[..3], [places[0], places[TICKING_MAX + 1], places[1]]);
    }
}
