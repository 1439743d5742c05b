//! Which configuration is in force: the newest one in the log, committed or not (dissertation §4.1).

use std::sync::Arc;

use crate::configuration::{Configuration, Placed};
use crate::message::Configurations;
use crate::pack::pack_fields;
use crate::rare::{Empty, Rare};
use crate::types::Index;

/// The configuration in force, and the earlier ones that a truncation of the log can bring back.
///
/// Apart from a leader's list of peers, nothing that depends on the configuration is stored elsewhere. So a truncation
/// takes back everything at once (bugs M10, M13).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Membership {
    /// The configuration before the first one in `later`. Its index is that of its entry, or that of the last compacted
    /// entry.
    base: Placed,
    later: Rare<Later>,
}

/// The configurations in the log after `base`, oldest first. A configuration is added when its entry is appended, and
/// removed when its entry is truncated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Later {
    list: Vec<Placed>,
}

impl Empty for Later {
    fn empty() -> &'static Later {
        const { &Later { list: Vec::new() } }
    }

    fn is_empty(&self) -> bool {
        self.list.is_empty()
    }
}

impl Membership {
    /// The state after a start, from the configuration at `applied` and all configurations in the log, which begins
    /// after `compacted`. Later ones are in force although they are not applied, and earlier ones are needed when a
    /// leader sends their entries (bug M12).
    pub(crate) fn new(
        compacted: Index,
        applied: Index,
        configuration: Arc<Configuration>,
        in_log: Vec<(Index, Arc<Configuration>)>,
    ) -> Membership {
        let newest_applied = in_log.iter().rev().find(|(index, _)| *index <= applied);
        assert!(
            newest_applied.is_none_or(|(_, known)| *known == configuration),
            "the state machine at {applied} and the log have different configurations"
        );
        // Another configuration may have been in force before the first one in the log. But nothing before `applied`
        // can be truncated, so it cannot come back.
        let mut membership = Membership { base: Placed { index: compacted, configuration }, later: Rare::default() };
        for (index, configuration) in in_log {
            membership.append(index, configuration);
        }
        membership
    }

    /// The configuration in force.
    pub(crate) fn current(&self) -> &Arc<Configuration> {
        &self.newest().configuration
    }

    /// The index of the configuration in force.
    pub(crate) fn index(&self) -> Index {
        self.newest().index
    }

    fn newest(&self) -> &Placed {
        self.later.list.last().unwrap_or(&self.base)
    }

    /// The configuration that was in force at `index`. A snapshot of that index contains it.
    pub(crate) fn at(&self, index: Index) -> &Arc<Configuration> {
        let newest = self.later.list.iter().rev().find(|placed| placed.index <= index);
        &newest.unwrap_or(&self.base).configuration
    }

    /// The configurations among the entries `first ..= last`.
    pub(crate) fn between(&self, first: Index, last: Index) -> Configurations {
        let inside = self.later.list.iter().filter(|placed| (first..=last).contains(&placed.index));
        inside.map(|placed| (placed.index, Arc::clone(&placed.configuration))).collect()
    }

    /// Adds the configuration of an entry that was appended.
    pub(crate) fn append(&mut self, index: Index, configuration: Arc<Configuration>) {
        assert!(
            self.later.list.last().is_none_or(|newest| newest.index < index),
            "configurations must be in order of index"
        );
        self.later.list.push(Placed { index, configuration });
    }

    /// The entries from `first` on were removed, and with them their configurations. Returns whether there were any.
    pub(crate) fn truncate(&mut self, first: Index) -> bool {
        let kept = self.later.list.partition_point(|placed| placed.index < first);
        let changed = kept < self.later.list.len();
        if changed {
            self.later.list.truncate(kept);
        }
        changed
    }

    /// The entries up to `index` are compacted, so their configurations can no longer be truncated.
    pub(crate) fn compact(&mut self, index: Index) {
        let settled = self.later.list.partition_point(|placed| placed.index <= index);
        if settled > 0 {
            self.base = self.later.list.drain(..settled).next_back().expect("there is at least one");
        }
        self.later.relax();
    }

    /// Frees memory. `share` returns an equal configuration, which others may use as well.
    pub(crate) fn relax(&mut self, share: &mut dyn FnMut(&Arc<Configuration>) -> Arc<Configuration>) {
        self.base.configuration = share(&self.base.configuration);
        if !self.later.list.is_empty() {
            self.later.list.iter_mut().for_each(|placed| placed.configuration = share(&placed.configuration));
            self.later.list.shrink_to_fit();
        }
        self.later.relax();
    }

    /// A snapshot has replaced the log up to `index`. Its configuration is the only one left (bugs M11, M18).
    pub(crate) fn reset(&mut self, index: Index, configuration: Arc<Configuration>) {
        self.base = Placed { index, configuration };
        self.later = Rare::default();
    }
}

pack_fields!(Membership { base, later });
pack_fields!(Later { list });

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::NodeId;

    fn of(count: u64) -> Arc<Configuration> {
        Arc::new(Configuration::of((1..=count).map(NodeId)))
    }

    #[test]
    fn configurations_come_and_go_with_their_entries() {
        let mut membership = Membership::new(Index(2), Index(3), of(1), vec![(Index(4), of(2))]);
        membership.append(Index(7), of(3));
        assert_eq!((membership.current(), membership.index()), (&of(3), Index(7)));
        assert_eq!(membership.at(Index(6)), &of(2));
        assert_eq!(membership.between(Index(5), Index(7))[..], [(Index(7), of(3))]);
        assert!(membership.truncate(Index(7)));
        assert_eq!(membership.current(), &of(2)); // bug M10: the one in the log, not the base
        membership.compact(Index(5));
        assert!(!membership.truncate(Index(6)));
        assert_eq!((membership.current(), membership.index()), (&of(2), Index(4)));
        membership.reset(Index(9), of(5));
        assert_eq!((membership.at(Index(1)), membership.index()), (&of(5), Index(9)));
    }
}
