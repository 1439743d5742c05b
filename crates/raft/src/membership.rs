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
    newest: Placed,
    earlier: Rare<Earlier>,
}

/// The configurations before the newest one, oldest first. The index of the oldest of all is that of its entry, or that of
/// the last compacted entry. A configuration is added when its entry is appended, and removed when its entry is truncated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Earlier {
    list: Vec<Placed>,
}

impl Empty for Earlier {
    fn empty() -> &'static Earlier {
        const { &Earlier { list: Vec::new() } }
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
        let mut membership =
            Membership { newest: Placed { index: compacted, configuration }, earlier: Rare::default() };
        for (index, configuration) in in_log {
            membership.append(index, configuration);
        }
        membership
    }

    /// The configuration in force.
    pub(crate) fn current(&self) -> &Arc<Configuration> {
        &self.newest.configuration
    }

    /// The index of the configuration in force.
    pub(crate) fn index(&self) -> Index {
        self.newest.index
    }

    /// All configurations, oldest first.
    fn all(&self) -> impl DoubleEndedIterator<Item = &Placed> {
        self.earlier.list.iter().chain([&self.newest])
    }

    /// The configuration that was in force at `index`. A snapshot of that index contains it.
    pub(crate) fn at(&self, index: Index) -> &Arc<Configuration> {
        let oldest = self.earlier.list.first().unwrap_or(&self.newest);
        &self.all().rev().find(|placed| placed.index <= index).unwrap_or(oldest).configuration
    }

    /// The configurations among the entries `first ..= last`.
    pub(crate) fn between(&self, first: Index, last: Index) -> Configurations {
        if self.newest.index < first {
            return Configurations::default();
        }
        let inside = self.all().skip(1).filter(|placed| (first..=last).contains(&placed.index));
        inside.map(|placed| (placed.index, Arc::clone(&placed.configuration))).collect()
    }

    /// Adds the configuration of an entry that was appended.
    pub(crate) fn append(&mut self, index: Index, configuration: Arc<Configuration>) {
        assert!(self.earlier.is_empty() || self.newest.index < index, "configurations must be in order of index");
        let before = std::mem::replace(&mut self.newest, Placed { index, configuration });
        self.earlier.list.push(before);
    }

    /// The entries from `first` on were removed, and with them their configurations. Returns whether there were any.
    pub(crate) fn truncate(&mut self, first: Index) -> bool {
        let mut changed = false;
        while self.newest.index >= first
            && let Some(before) = self.earlier.list.pop()
        {
            (self.newest, changed) = (before, true);
        }
        changed
    }

    /// The entries up to `index` are compacted, so their configurations can no longer be truncated.
    pub(crate) fn compact(&mut self, index: Index) {
        let replaced = self.all().skip(1).take_while(|placed| placed.index <= index).count();
        if replaced > 0 {
            self.earlier.list.drain(..replaced);
        }
        self.earlier.relax();
    }

    /// Frees memory. `share` returns an equal configuration, which others may use as well.
    pub(crate) fn relax(&mut self, share: &mut dyn FnMut(&Arc<Configuration>) -> Arc<Configuration>) {
        if !self.earlier.is_empty() {
            self.earlier.list.iter_mut().for_each(|placed| placed.configuration = share(&placed.configuration));
            self.earlier.list.shrink_to_fit();
        }
        self.newest.configuration = share(&self.newest.configuration);
        self.earlier.relax();
    }

    /// A snapshot has replaced the log up to `index`. Its configuration is the only one left (bugs M11, M18).
    pub(crate) fn reset(&mut self, index: Index, configuration: Arc<Configuration>) {
        self.newest = Placed { index, configuration };
        self.earlier = Rare::default();
    }
}

// `PackedNode::configuration` takes the last one that was packed.
pack_fields!(Membership { earlier, newest });
pack_fields!(Earlier { list });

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
