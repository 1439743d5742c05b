//! Chooses which members to ask for lost data, and detects when no member can supply it.
//!
//! All members are asked in parallel, so that an unresponsive or corrupt member causes no delay. One member, the
//! source, is asked for large responses and the others for small ones, so that a large loss is not transferred several
//! times. Each member has one outstanding request at a time. Requests are repeated periodically even after a response,
//! because the member may have received more data in the meantime.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use kontiki_raft::{Configuration, Index, NodeId};
use kontiki_transport::Held;

use crate::repair::respond::RepairRequest;

/// Limit for a response from a member that is not the source.
const BYTES_OF_OTHERS: u64 = 64 << 10;

/// Number of unanswered requests after which a member counts as unresponsive.
const UNANSWERED_MAX: u32 = 3;

/// Number of request intervals that the source may take before it starts sending its snapshot.
const STATE_REQUESTS_MAX: u32 = 20;
/// Number of interrupted transfers after which another member becomes the source. A removed member that is restarted
/// repeatedly begins a transfer after each restart.
const BROKEN_TRANSFERS_MAX: u32 = 2;

/// The first data that is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    /// Entries of the log, from the first to the last.
    Entries(Index, Index),
    /// A state that contains at least this entry.
    State(Index),
}

impl Missing {
    /// The first entry to request.
    pub fn first(self) -> Index {
        match self {
            Missing::Entries(first, _) | Missing::State(first) => first,
        }
    }
}

/// What is known about one member.
#[derive(Clone, Debug, Default)]
struct Peer {
    /// Time of the last request.
    asked: Option<Duration>,
    /// Number of requests since its last response.
    unanswered: u32,
    /// Its last response.
    held: Option<Held>,
    /// The member can help if it is asked for entries from this index onward.
    ask_from: Option<Index>,
    /// The member can help only with a snapshot that covers this entry.
    state_at_least: Option<Index>,
}

impl Peer {
    /// True if its state contains the missing data.
    fn can_send_state(&self, missing: Missing) -> bool {
        self.held.as_ref().is_some_and(|held| match missing {
            Missing::State(_) => !held.stateless,
            Missing::Entries(first, _) => {
                !held.stateless && (held.compacted.index >= first || self.state_at_least.is_some())
            }
        })
    }

    /// A request for entries. If the state is missing, it asks for none, and the response only describes the member's
    /// log.
    fn request_entries(&self, missing: Missing, bytes_max: u64) -> RepairRequest {
        let (last, bytes_max) = match missing {
            Missing::Entries(_, last) => (last, bytes_max),
            Missing::State(first) => (first, 0),
        };
        // If the entries replace others, those after the gap may be replaced too.
        let last = if self.ask_from.is_some() { Index(u64::MAX) } else { last };
        let first = self.ask_from.unwrap_or_else(|| missing.first());
        RepairRequest { first, last, bytes_max, state: false }
    }

    /// A request for a snapshot with the missing data.
    fn request_state(&self, missing: Missing, bytes_max: u64) -> RepairRequest {
        let first = self.state_at_least.unwrap_or_else(|| missing.first()).max(missing.first());
        RepairRequest { first, state: true, ..self.request_entries(missing, bytes_max) }
    }

    /// Its response about this index, or about the index that it was asked for instead.
    fn about(&self, first: Index) -> Option<&Held> {
        let instead = [self.ask_from, self.state_at_least];
        self.held.as_ref().filter(|held| held.asked == first || instead.contains(&Some(held.asked)))
    }
}

/// The requests of one corrupt replica.
#[derive(Debug, Default)]
pub struct Asking {
    peers: BTreeMap<NodeId, Peer>,
    source: Option<NodeId>,
    /// Number of requests to the current source since its last useful response.
    unhelpful: u32,
    /// True if parts of the source's snapshot have arrived since the last requests. No requests are sent during a
    /// transfer.
    has_sent: bool,
    /// Number of interrupted transfers from the source.
    broken: u32,
}

impl Asking {
    /// Sets the members to ask.
    pub fn ask_members(&mut self, members: impl Iterator<Item = NodeId>) {
        let members: Vec<NodeId> = members.collect();
        self.peers.retain(|id, _| members.contains(id));
        for id in members {
            self.peers.entry(id).or_default();
        }
    }

    /// Adds a member to ask.
    pub fn ask_also(&mut self, id: NodeId) {
        self.peers.entry(id).or_default();
    }

    /// A member has become reachable, so it is asked immediately.
    pub fn connected(&mut self, id: NodeId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.asked = None;
        }
    }

    /// The requests to send now.
    pub fn requests(
        &mut self,
        now: Duration,
        retry: Duration,
        bytes_max: u64,
        missing: Missing,
    ) -> Vec<(NodeId, RepairRequest)> {
        let wants_state = self.choose_source(missing);
        let mut requests = Vec::new();
        for (id, peer) in &mut self.peers {
            if peer.asked.is_some_and(|asked| now.saturating_sub(asked) < retry) {
                continue;
            }
            peer.asked = Some(now);
            peer.unanswered += 1;
            let is_source = Some(*id) == self.source;
            self.unhelpful += u32::from(is_source);
            let request = match missing {
                _ if is_source && wants_state => peer.request_state(missing, bytes_max),
                Missing::Entries(..) if !is_source => peer.request_entries(missing, bytes_max.min(BYTES_OF_OTHERS)),
                _ => peer.request_entries(missing, bytes_max),
            };
            requests.push((*id, request));
        }
        requests
    }

    /// Chooses another source if the current one is gone or does not help, or if another member has the only copy.
    /// Returns true if the source must send a snapshot.
    fn choose_source(&mut self, missing: Missing) -> bool {
        self.broken += u32::from(std::mem::take(&mut self.has_sent));
        if self.broken >= BROKEN_TRANSFERS_MAX {
            self.unhelpful = STATE_REQUESTS_MAX;
        }
        let state_source = self.state_source(missing);
        let wants_state = matches!(missing, Missing::State(_)) || state_source.is_some();
        let unhelpful_max = if wants_state { STATE_REQUESTS_MAX } else { UNANSWERED_MAX };
        let gone = self.source.is_none_or(|source| !self.peers.contains_key(&source));
        if gone || self.unhelpful >= unhelpful_max || state_source.is_some_and(|other| Some(other) != self.source) {
            self.source = state_source.or_else(|| self.next_source(missing));
            (self.unhelpful, self.broken) = (0, 0);
            if let Some(peer) = self.source.and_then(|source| self.peers.get_mut(&source)) {
                peer.asked = None;
            }
        }
        wants_state
    }

    /// A member that has the entries only in its state. `None` until all members that may have them in their logs have
    /// responded.
    fn state_source(&self, missing: Missing) -> Option<NodeId> {
        let Missing::Entries(first, _) = missing else { return None };
        let heard = self.peers.values().all(|peer| peer.unanswered > UNANSWERED_MAX || peer.about(first).is_some());
        if !heard {
            return None;
        }
        let gives = |id: &NodeId| self.peers.get(id).is_some_and(|peer| peer.can_send_state(missing));
        let present = self.source.filter(|source| self.unhelpful < STATE_REQUESTS_MAX && gives(source));
        let other = || self.peers.keys().copied().find(|id| Some(*id) != self.source && gives(id));
        present.or_else(other).or_else(|| self.source.filter(gives))
    }

    /// The next member in turn, preferably one that may have the data.
    fn next_source(&self, missing: Missing) -> Option<NodeId> {
        let fit = |peer: &Peer| match (missing, &peer.held) {
            (_, None) => true,
            (Missing::State(_), Some(held)) => !held.stateless,
            (Missing::Entries(first, _), Some(held)) => held.last >= first,
        };
        let behind = self.peers.iter().filter(|(id, _)| Some(**id) > self.source);
        let in_turn: Vec<_> = behind.chain(&self.peers).collect();
        in_turn.iter().find(|(_, peer)| fit(peer)).or(in_turn.first()).map(|(id, _)| **id)
    }

    /// A member has responded.
    pub fn answered(
        &mut self,
        from: NodeId,
        held: Held,
        helped: bool,
        ask_from: Option<Index>,
        state_at_least: Option<Index>,
    ) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        peer.unanswered = 0;
        peer.held = Some(held);
        let elsewhere = ask_from.is_some() && peer.ask_from != ask_from;
        peer.ask_from = ask_from;
        peer.state_at_least = state_at_least;
        let carries = self.source == Some(from);
        if (helped && carries) || elsewhere {
            peer.asked = None; // it may have more
        }
        if carries && helped {
            self.unhelpful = 0;
        }
    }

    /// A part of the source's state has arrived.
    pub fn state_arrives(&mut self, from: NodeId) {
        if self.source == Some(from) {
            (self.unhelpful, self.has_sent) = (0, true);
        }
    }

    /// True if no member can help: every other voter has responded that it lacks the data, and the voters that are
    /// intact at this index are too few to decide without this replica. An unresponsive member may still have the data.
    pub fn is_hopeless(&self, own: NodeId, members: &Configuration, missing: Missing) -> bool {
        let first = missing.first();
        let damaged = |id: NodeId| match self.peers.get(&id).and_then(|peer| peer.about(first)) {
            None => false,
            Some(held) if matches!(missing, Missing::State(_)) => held.stateless,
            Some(held) => {
                held.gap.is_some_and(|(from, to)| from <= first && first <= to)
                    || (held.compacted.index >= first && held.stateless)
            }
        };
        let heard = |id: NodeId| self.peers.get(&id).is_some_and(|peer| peer.about(first).is_some());
        let mut others = members.members().into_iter().filter(|id| *id != own);
        let silent = |id: NodeId| {
            let votes = members.voters.contains(&id) || members.outgoing.contains(&id);
            let waits = self.peers.get(&id).is_none_or(|peer| peer.unanswered <= UNANSWERED_MAX);
            !heard(id) && (votes || waits)
        };
        if members.voters.is_empty()
            || others.any(silent)
            || self.peers.values().any(|peer| peer.can_send_state(missing))
        {
            return false;
        }
        let fit = |half: &[NodeId]| half.iter().filter(|id| **id != own && !damaged(**id)).count();
        let decides = |half: &[NodeId]| half.is_empty() || 2 * fit(half) > half.len();
        !(decides(&members.voters) && decides(&members.outgoing))
    }

    /// Describes the responses of all members.
    pub fn said(&self, missing: Missing) -> String {
        let first = missing.first();
        // A peer with a state can replace a lost state, whatever its log holds at that index.
        let needs_state = matches!(missing, Missing::State(_));
        let mut said = String::new();
        for (id, peer) in &self.peers {
            let separator = if said.is_empty() { "" } else { ", " };
            let _ = write!(said, "{separator}{id} ");
            let _ = match &peer.held {
                Some(held) if peer.unanswered <= UNANSWERED_MAX => match held.gap {
                    _ if held.compacted.index >= first && held.stateless => write!(said, "has lost its state"),
                    _ if held.compacted.index >= first && !needs_state => {
                        write!(said, "has already compacted entry {first}")
                    }
                    Some((from, to)) if from <= first => write!(said, "has lost entries {from} to {to}"),
                    _ if held.last < first => write!(said, "has entries only up to {}", held.last),
                    _ if held.stateless => write!(said, "has lost its state"),
                    _ if needs_state => write!(said, "has an intact state but has not sent a snapshot yet"),
                    _ => write!(said, "has a different entry at index {first}"),
                },
                _ => write!(said, "is not responding"),
            };
        }
        if said.is_empty() { "there are no other replicas".to_owned() } else { said }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_raft::{LogPosition, Term};

    use super::*;

    const ENTRY: Missing = Missing::Entries(Index(5), Index(7));
    const RETRY: Duration = Duration::from_millis(200);

    fn asking(peers: u64) -> (Asking, Configuration) {
        let members = Configuration::of((1..=peers + 1).map(NodeId));
        let mut asking = Asking::default();
        asking.ask_members((2..=peers + 1).map(NodeId));
        (asking, members)
    }

    fn held(last: u64, gap: Option<(u64, u64)>) -> Held {
        let gap = gap.map(|(first, last)| (Index(first), Index(last)));
        Held { asked: Index(5), last: Index(last), gap, ..Held::default() }
    }

    #[test]
    fn a_source_whose_transfers_break_off_is_replaced() {
        let (mut asking, _) = asking(2);
        let sources = [1, 5, 9].map(|second| {
            let requests = asking.requests(Duration::from_secs(second), RETRY, 1 << 20, Missing::State(Index(5)));
            let (source, _) = *requests.iter().find(|(_, request)| request.state).expect("one is asked for its state");
            asking.state_arrives(source);
            source.0
        });
        assert_eq!(sources, [2, 2, 3]);
    }

    #[test]
    fn all_are_asked_at_once_and_one_of_them_for_much() {
        let (mut asking, _) = asking(2);
        let now = Duration::from_secs(1);
        let requests = asking.requests(now, RETRY, 1 << 20, ENTRY);
        let wanted: Vec<_> = requests.iter().map(|(id, request)| (id.0, request.first.0, request.bytes_max)).collect();
        assert_eq!(wanted, [(2, 5, 1 << 20), (3, 5, BYTES_OF_OTHERS)]);
        assert!(asking.requests(now, RETRY, 1 << 20, ENTRY).is_empty(), "one request at a time");
        asking.answered(NodeId(2), held(9, None), true, None, None);
        let requests = asking.requests(now, RETRY, 1 << 20, ENTRY);
        assert_eq!(requests.len(), 1, "whoever helps is asked for more at once");
        let mut carriers = BTreeMap::new();
        for round in 1..20 {
            for (id, request) in asking.requests(now + RETRY * round, RETRY, 1 << 20, ENTRY) {
                *carriers.entry(id.0).or_insert(0) += u32::from(request.bytes_max > BYTES_OF_OTHERS);
            }
        }
        assert!(carriers[&2] > 0 && carriers[&3] > 0, "who does not answer does not stay the source: {carriers:?}");
    }

    #[test]
    fn a_state_is_asked_of_one_only_when_nobody_has_the_entry() {
        let (mut asking, members) = asking(2);
        let now = Duration::from_secs(1);
        asking.requests(now, RETRY, 1 << 20, ENTRY);
        let compacted = Held { compacted: LogPosition { term: Term(1), index: Index(8) }, ..held(9, None) };
        asking.answered(NodeId(3), compacted, false, None, None);
        let requests = asking.requests(now + RETRY, RETRY, 1 << 20, ENTRY);
        assert!(requests.iter().all(|(_, request)| !request.state), "the other one may still have it");
        assert!(!asking.is_hopeless(NodeId(1), &members, ENTRY));
        asking.answered(NodeId(2), held(4, None), false, None, None);
        let requests = asking.requests(now + 2 * RETRY, RETRY, 1 << 20, ENTRY);
        let states: Vec<_> = requests.iter().filter(|(_, request)| request.state).map(|(id, _)| id.0).collect();
        assert_eq!(states, [3]);
        assert!(!asking.is_hopeless(NodeId(1), &members, ENTRY), "it can come as a state");
    }

    #[test]
    fn it_is_hopeless_when_all_have_spoken_and_too_few_are_whole() {
        let hopeless = |answers: &[Held]| {
            let (mut asking, members) = asking(2);
            asking.requests(RETRY, RETRY, 1 << 20, ENTRY);
            for (id, held) in (2..).map(NodeId).zip(answers) {
                asking.answered(id, held.clone(), false, None, None);
            }
            asking.is_hopeless(NodeId(1), &members, ENTRY)
        };
        assert!(hopeless(&[held(9, Some((5, 5))), held(9, Some((4, 6)))]));
        assert!(hopeless(&[held(9, Some((5, 5))), held(4, None)]), "the only whole one cannot decide alone");
        assert!(!hopeless(&[held(4, None), held(4, None)]), "two whole ones decide what stands there");
        assert!(!hopeless(&[held(9, Some((5, 5)))]), "a silent one may have it");
    }

    /// Its log begins behind this index.
    fn compacted(index: u64, stateless: bool) -> Held {
        Held { compacted: LogPosition { term: Term(1), index: Index(index) }, stateless, ..held(9, None) }
    }

    /// The first entry is missing here, and all others except one are whole. Without that one they are half of all.
    #[test]
    fn corruption_counts_only_at_the_place_in_question() {
        let whole = |first: Held| {
            let (mut asking, members) = asking(3);
            asking.answered(NodeId(2), first, false, None, None);
            [3, 4].iter().for_each(|id| asking.answered(NodeId(*id), held(4, None), false, None, None));
            !asking.is_hopeless(NodeId(1), &members, ENTRY)
        };
        for (gap, expected) in [((3, 4), true), ((4, 5), false), ((5, 5), false), ((5, 6), false), ((6, 7), true)] {
            assert_eq!(whole(held(9, Some(gap))), expected, "{gap:?}");
        }
        assert!(whole(compacted(5, false)), "its state has the entry");
        assert!(!whole(compacted(5, true)));
        assert!(whole(compacted(4, true)));
        let about_another = Held { asked: Index(6), ..held(9, Some((5, 5))) };
        assert!(whole(about_another), "it has not said anything about this one");
    }

    #[test]
    fn a_lost_state_is_hopeless_only_if_nobody_has_one() {
        for (stateless, hopeless) in [([true, true], true), ([true, false], false), ([false, true], false)] {
            let (mut asking, members) = asking(2);
            for (id, stateless) in [2, 3].into_iter().zip(stateless) {
                asking.answered(NodeId(id), Held { stateless, ..held(9, None) }, false, None, None);
            }
            assert_eq!(asking.is_hopeless(NodeId(1), &members, Missing::State(Index(5))), hopeless);
        }
    }

    #[test]
    fn a_learner_is_not_awaited_for_ever_and_both_halves_must_decide() {
        let (mut asking, _) = asking(4);
        let ids = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        let learning = Configuration { voters: ids(&[1, 2, 3]), learners: ids(&[4]), ..Configuration::default() };
        let joint = |one: &[u64], other: &[u64]| Configuration {
            voters: ids(one),
            outgoing: ids(other),
            ..Configuration::default()
        };
        for round in 1..=UNANSWERED_MAX + 1 {
            asking.requests(RETRY * round, RETRY, 1 << 20, ENTRY);
            [2, 3].iter().for_each(|id| asking.answered(NodeId(*id), held(9, Some((5, 5))), false, None, None));
            assert_eq!(
                asking.is_hopeless(NodeId(1), &learning, ENTRY),
                round > UNANSWERED_MAX,
                "after {round} requests"
            );
        }
        for members in [joint(&[1, 2, 3], &[1, 4, 5]), joint(&[1, 4, 5], &[1, 2, 3])] {
            assert!(!asking.is_hopeless(NodeId(1), &members, ENTRY), "voters may still have it");
        }
        [4, 5].iter().for_each(|id| asking.answered(NodeId(*id), held(4, None), false, None, None));
        for (members, hopeless) in [
            (joint(&[1, 2, 3], &[1, 4, 5]), true),
            (joint(&[1, 4, 5], &[1, 2, 3]), true),
            (joint(&[1, 4, 5], &[4, 5]), false),
            (joint(&[1, 4, 5], &[]), false),
        ] {
            assert_eq!(asking.is_hopeless(NodeId(1), &members, ENTRY), hopeless, "{members:?}");
        }
    }

    /// Who gets the large request in each round, if nobody responds from now on.
    fn carriers(asking: &mut Asking, missing: Missing, rounds: u32) -> Vec<u64> {
        let mut carriers = Vec::new();
        for round in 1..=rounds {
            let requests = asking.requests(RETRY * round, RETRY, 1 << 20, missing);
            assert_eq!(requests.len(), asking.peers.len(), "all are asked again");
            let carries = |request: &RepairRequest| request.state || request.bytes_max > BYTES_OF_OTHERS;
            carriers.extend(requests.iter().filter(|(_, request)| carries(request)).map(|(id, _)| id.0));
        }
        carriers
    }

    #[test]
    fn the_source_changes_when_its_time_is_over() {
        let begun = |members, missing| {
            let (mut asking, _) = asking(members);
            asking.requests(Duration::ZERO, RETRY, 1 << 20, missing);
            asking
        };
        assert_eq!(carriers(&mut begun(2, ENTRY), ENTRY, 8), [2, 2, 3, 3, 3, 2, 2, 2]);
        for (last, next) in [(4, 4), (5, 3)] {
            let mut asking = begun(3, ENTRY);
            asking.answered(NodeId(3), held(last, None), false, None, None);
            assert_eq!(carriers(&mut asking, ENTRY, 3), [2, 2, next], "{last} is the last entry of 3");
        }
        let state = Missing::State(Index(5));
        for (stateless, next) in [(true, 4), (false, 3)] {
            let mut asking = begun(3, state);
            asking.answered(NodeId(3), Held { stateless, ..held(9, None) }, false, None, None);
            let carriers = carriers(&mut asking, state, STATE_REQUESTS_MAX);
            assert_eq!(carriers, [vec![2; STATE_REQUESTS_MAX as usize - 1], vec![next]].concat());
        }
        for (from, stays) in [(2, true), (3, false)] {
            let mut asking = begun(2, state);
            carriers(&mut asking, state, STATE_REQUESTS_MAX - 1);
            asking.state_arrives(NodeId(from));
            let requests = asking.requests(RETRY * STATE_REQUESTS_MAX, RETRY, 1 << 20, state);
            assert_eq!(requests.iter().any(|(id, request)| *id == NodeId(2) && request.state), stays);
        }
    }

    #[test]
    fn what_is_asked_depends_on_what_was_said() {
        let now = Duration::from_secs(1);
        let request =
            |first, last, bytes_max, state| RepairRequest { first: Index(first), last: Index(last), bytes_max, state };
        let (mut asked, _) = asking(2);
        let requests = asked.requests(now, RETRY, 1 << 20, Missing::State(Index(5)));
        assert_eq!(requests, [(NodeId(2), request(5, 5, 0, true)), (NodeId(3), request(5, 5, 0, false))]);

        let (mut asked, _) = asking(2);
        let requests = asked.requests(now, RETRY, 1_000, ENTRY);
        assert_eq!(requests, [2, 3].map(|id| (NodeId(id), request(5, 7, 1_000, false))));
        asked.answered(NodeId(3), held(9, None), false, Some(Index(4)), None);
        let requests = asked.requests(now, RETRY, 1_000, ENTRY);
        assert_eq!(requests, [(NodeId(3), request(4, u64::MAX, 1_000, false))], "at once, and from another entry on");
        asked.answered(NodeId(3), held(9, None), false, Some(Index(4)), None);
        let early = now + RETRY - Duration::from_nanos(1);
        assert_eq!(asked.requests(early, RETRY, 1_000, ENTRY), [], "it said so before");
        asked.connected(NodeId(2));
        asked.ask_also(NodeId(4));
        let requests = asked.requests(now, RETRY, 1_000, ENTRY);
        assert_eq!(requests, [2, 4].map(|id| (NodeId(id), request(5, 7, 1_000, false))));

        for (contains, first) in [(7, 7), (3, 5)] {
            let (mut asked, _) = asking(2);
            asked.requests(now, RETRY, 1_000, ENTRY);
            asked.answered(NodeId(2), held(4, None), false, None, None);
            asked.answered(NodeId(3), held(9, None), false, None, Some(Index(contains)));
            let requests = asked.requests(now, RETRY, 1_000, ENTRY);
            assert_eq!(requests, [(NodeId(3), request(first, 7, 1_000, true))], "only its state can help");
        }
    }

    #[test]
    fn a_healthy_peer_is_not_blamed_for_a_lost_state() {
        let (mut asked, _) = asking(3);
        let missing = Missing::State(Index(5));
        asked.requests(RETRY, RETRY, 1 << 20, missing);
        asked.answered(NodeId(2), held(9, None), false, None, None);
        asked.answered(NodeId(3), compacted(5, false), false, None, None);
        asked.answered(NodeId(4), compacted(5, true), false, None, None);
        let healthy = "has an intact state but has not sent a snapshot yet";
        assert_eq!(asked.said(missing), format!("n2 {healthy}, n3 {healthy}, n4 has lost its state"));
    }

    #[test]
    fn the_report_repeats_what_each_member_has_said() {
        let (mut asked, _) = asking(9);
        asked.requests(RETRY, RETRY, 1 << 20, ENTRY);
        let without_state = |held: Held| Held { stateless: true, ..held };
        let answers = [
            (compacted(5, true), "has lost its state"),
            (compacted(5, false), "has already compacted entry 5"),
            (held(9, Some((5, 7))), "has lost entries 5 to 7"),
            (held(9, Some((6, 7))), "has a different entry at index 5"),
            (held(4, None), "has entries only up to 4"),
            (without_state(held(5, None)), "has lost its state"),
            (held(5, None), "has a different entry at index 5"),
            (compacted(4, false), "has a different entry at index 5"),
        ];
        for (id, (held, _)) in (2..).map(NodeId).zip(&answers) {
            asked.answered(id, held.clone(), false, None, None);
        }
        let texts = answers.iter().map(|(_, text)| *text).chain(["is not responding"]);
        let expected: Vec<String> = (2..).zip(texts).map(|(id, text)| format!("n{id} {text}")).collect();
        assert_eq!(asked.said(ENTRY), expected.join(", "));
        for round in 1..=UNANSWERED_MAX + 1 {
            asked.requests(RETRY * (round + 1), RETRY, 1 << 20, ENTRY);
            let silent = asked.said(ENTRY).matches("is not responding").count();
            assert_eq!(silent, if round > UNANSWERED_MAX { 9 } else { 1 }, "after {round} more requests");
        }
        assert_eq!(Asking::default().said(ENTRY), "there are no other replicas");
    }
}
