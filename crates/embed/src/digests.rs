//! Finds a state machine that is not deterministic. Each member keeps the digests of its last commands, and sends them to the leader,
//! which compares them with its own. Only a [divergence](crate::divergences) is stored.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use bytes::{Buf, BufMut};
use kontiki_raft::{Index, NodeId};

/// A member that is further behind the leader than so many commands is not compared.
const KEPT_MAX: usize = 65_536;
/// Time between two comparisons.
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// Two members had different digests after the same command, so the state machine is not deterministic. Both keep
/// running, because the library cannot tell which is correct. Fix the state machine, and replace the member whose state
/// is wrong. A node reports the divergence across restarts, until you call
/// [`Group::dismiss_divergence`](crate::typed::Group::dismiss_divergence). On the leader that detected it, removing the
/// other member also ends the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Divergence {
    /// The index of the first command after which the digests differ.
    pub index: Index,
    /// The member whose digest differs from this member's.
    pub member: NodeId,
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "this member's state diverged from the state of {} at log index {}: make the state machine deterministic, \
             and replace the member whose state is wrong",
            self.member, self.index.0
        )
    }
}

/// The leader's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Comparison {
    /// It has looked at the digests up to here. It has not executed later commands yet.
    pub until: Index,
    pub difference: Option<Index>,
}

#[derive(Default)]
pub struct Digests {
    recent: VecDeque<(Index, u64)>,
    /// The leader has seen those up to here.
    compared: Index,
    next_question: Duration,
}

impl Digests {
    pub fn add(&mut self, digests: Vec<(Index, u64)>) {
        // After damage, commands are executed again.
        if digests.first().zip(self.recent.back()).is_some_and(|(new, old)| new.0 <= old.0) {
            *self = Digests::default();
        }
        self.recent.drain(..(self.recent.len() + digests.len()).saturating_sub(KEPT_MAX).min(self.recent.len()));
        self.recent.extend(digests);
    }

    pub fn are_compared(&self) -> bool {
        self.recent.back().is_none_or(|(index, _)| *index <= self.compared)
    }

    /// The digests for the leader, if it is time to ask.
    pub fn question(&mut self, now: Duration) -> Option<Vec<u8>> {
        if self.are_compared() || now < self.next_question {
            return None;
        }
        self.next_question = now + ASK_AGAIN;
        let mut out = Vec::new();
        for (index, digest) in self.recent.range(self.recent.partition_point(|(index, _)| *index <= self.compared)..) {
            out.put_u64_le(index.0);
            out.put_u64_le(*digest);
        }
        Some(out)
    }

    /// Compares the digests of another member with these, which reach up to `applied`.
    pub fn compare(&self, mut question: &[u8], applied: Index) -> Comparison {
        let theirs =
            std::iter::from_fn(|| Some((Index(question.try_get_u64_le().ok()?), question.try_get_u64_le().ok()?)));
        let mut comparison = Comparison { until: Index(0), difference: None };
        for (index, digest) in theirs.take_while(|(index, _)| *index <= applied) {
            let own = self.recent.binary_search_by_key(&index, |(index, _)| *index).ok();
            if comparison.difference.is_none() && own.is_some_and(|place| self.recent[place].1 != digest) {
                comparison.difference = Some(index);
            }
            comparison.until = index;
        }
        comparison
    }

    pub fn answered(&mut self, comparison: Comparison) {
        self.compared = self.compared.max(comparison.until);
    }
}
