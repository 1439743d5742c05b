//! Coverage marks: rare and important situations, with the number of times that runs reached them.
//!
//! A run tests only the situations that it reaches. If no run reaches a mark, the faults or their frequencies have to
//! be changed. Most marks are found in observations ([`Marks::observe`]). The others are counted with [`Marks::reach`]
//! by the code that knows about them.

mod names;
mod watch;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::observation::{Checker, Observation, Violation};

pub use names::{
    ALL, ASLEEP, BACKUPS, FOLLOW_UP, LEVELS, NOT_REQUIRED, RECOVERY, RESTORES, SHARDS, STANDBY, TENANT_RESTORES,
    TENANTS,
};

/// The marks that a large number of runs must reach together, as in CI.
pub fn required() -> impl Iterator<Item = &'static str> {
    let of_other_profiles =
        [ASLEEP, BACKUPS, FOLLOW_UP, LEVELS, RECOVERY, RESTORES, SHARDS, STANDBY, TENANT_RESTORES, TENANTS];
    let is_of_store = move |name: &&str| of_other_profiles.iter().all(|prefix| !name.starts_with(prefix));
    let of_store = ALL.iter().map(|(name, _)| *name).filter(is_of_store);
    of_store.filter(|name| NOT_REQUIRED.iter().all(|(other, _)| other != name))
}

/// The marks that a number of runs with many groups must reach together.
pub fn required_of_groups() -> impl Iterator<Item = &'static str> {
    ALL.iter().map(|(name, _)| *name).filter(|name| name.starts_with(ASLEEP))
}

/// The marks that a number of runs of a sharded cluster must reach together.
pub fn required_of_shards() -> impl Iterator<Item = &'static str> {
    ALL.iter().map(|(name, _)| *name).filter(|name| name.starts_with(SHARDS) || name.starts_with(FOLLOW_UP))
}

/// The marks that a number of runs with backups must reach together, if the profile's own marks have this prefix.
pub fn required_with_backups(prefix: &'static str) -> impl Iterator<Item = &'static str> {
    ALL.iter().map(|(name, _)| *name).filter(move |name| name.starts_with(prefix) || name.starts_with(BACKUPS))
}

/// The marks that a number of runs of the profile `follow-ups` must reach together.
pub fn required_of_follow_ups() -> impl Iterator<Item = &'static str> {
    ALL.iter().map(|(name, _)| *name).filter(|name| name.starts_with(FOLLOW_UP) || *name == "read at deposed leader")
}

/// The marks that a number of runs with tenants must reach together.
pub fn required_of_tenants() -> impl Iterator<Item = &'static str> {
    ALL.iter().map(|(name, _)| *name).filter(|name| name.starts_with(TENANTS) || name.starts_with(FOLLOW_UP))
}

/// The marks that a number of runs of the profile `standby` must reach together.
pub fn required_of_standby() -> impl Iterator<Item = &'static str> {
    ALL.iter().map(|(name, _)| *name).filter(|name| name.starts_with(STANDBY))
}

/// The marks that a number of runs of the profile `levels` must reach together.
pub fn required_of_levels() -> impl Iterator<Item = &'static str> {
    ALL.iter().map(|(name, _)| *name).filter(|name| name.starts_with(LEVELS))
}

/// How often each mark was reached.
#[derive(Debug, Default)]
pub struct Marks {
    reached: BTreeMap<&'static str, u64>,
    seen: watch::Seen,
}

impl Marks {
    /// Counts a mark.
    ///
    /// # Panics
    /// If [`ALL`] does not contain it.
    pub fn reach(&mut self, name: &'static str) {
        if let Some(count) = self.reached.get_mut(name) {
            *count += 1;
            return;
        }
        assert!(ALL.iter().any(|(known, _)| *known == name), "no mark has the name {name:?}");
        self.reached.insert(name, 1);
    }

    /// How often each mark was reached, without those that were not.
    #[must_use]
    pub fn reached(&self) -> &BTreeMap<&'static str, u64> {
        &self.reached
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Marks) {
        for (name, count) in &other.reached {
            *self.reached.entry(name).or_default() += count;
        }
    }

    /// The marks that were not reached.
    pub fn unreached(&self) -> impl Iterator<Item = &'static str> + '_ {
        ALL.iter().map(|(name, _)| *name).filter(|name| !self.reached.contains_key(name))
    }

    /// A readable table of all marks with their counts.
    #[must_use]
    pub fn report(&self) -> String {
        let mut report = format!("{} of {} marks reached\n", self.reached.len(), ALL.len());
        for (name, meaning) in ALL {
            if let Some(count) = self.reached.get(name) {
                let _ = writeln!(report, "{count:>10}  {name}: {meaning}");
            }
        }
        for (name, meaning) in ALL {
            if !self.reached.contains_key(name) {
                let _ = writeln!(report, "     never  {name}: {meaning}");
            }
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_told_apart() {
        assert_eq!(ALL.iter().map(|(name, _)| name).collect::<BTreeSet<_>>().len(), ALL.len());
        let not_required = NOT_REQUIRED.iter().map(|(name, _)| name).collect::<BTreeSet<_>>().len();
        let of_others = required_of_groups().chain(required_of_shards()).chain(required_of_tenants());
        let with_backups = [RECOVERY, RESTORES, TENANT_RESTORES].into_iter().flat_map(required_with_backups);
        let of_any: BTreeSet<&str> = required()
            .chain(of_others)
            .chain(with_backups)
            .chain(required_of_standby())
            .chain(required_of_levels())
            .collect();
        assert_eq!(of_any.len() + not_required, ALL.len(), "whatever is not required is a mark");
    }

    #[test]
    fn marks_are_counted_and_reported() {
        let mut marks = Marks::default();
        marks.reach("disk full");
        let mut other = Marks::default();
        other.reach("disk full");
        other.reach("torn tail");
        marks.add(&other);
        assert_eq!(marks.reached()["disk full"], 2);
        assert_eq!(marks.unreached().count(), ALL.len() - 2);
        let report = marks.report();
        assert!(report.contains("         2  disk full: "), "{report}");
        assert!(report.contains("     never  conflict truncated: "), "{report}");
    }

    #[test]
    #[should_panic(expected = "no mark has the name")]
    fn a_name_that_does_not_exist_is_refused() {
        Marks::default().reach("no such thing");
    }
}

/// The marks of a run, shared by the cluster and the caller.
#[derive(Clone, Debug, Default)]
pub struct SharedMarks(Arc<Mutex<Marks>>);

impl SharedMarks {
    /// The marks.
    pub fn lock(&self) -> MutexGuard<'_, Marks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Checker for SharedMarks {
    fn property(&self) -> &'static str {
        "marks"
    }

    fn observe(&mut self, at: Duration, what: &Observation<'_>) -> Result<(), Violation> {
        self.lock().observe(at, what);
        Ok(())
    }
}
