//! Looks into the stores during a run: checks what must always hold of their replicas, and notes how ranges change.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_shards::{Descriptor, Error, RangeId, Row, Span, StoreId};

use super::checks::layout::Replicas;
use super::site::Site;

/// What was seen of the ranges so far.
#[derive(Default)]
pub struct Watch {
    /// The newest descriptor of each range.
    ranges: BTreeMap<RangeId, Descriptor>,
    /// The keys of each version of a range.
    spans: BTreeMap<(RangeId, u64), Span>,
    /// The leader of each term of a range.
    leaders: BTreeMap<(RangeId, u64), StoreId>,
    /// The replicas that were taken away from a store.
    left: BTreeSet<(RangeId, StoreId)>,
    /// The number of stores that were lost for good.
    lost: usize,
}

impl Watch {
    pub fn look(&mut self, site: &Site, stores: &Replicas) {
        // A forced recovery may use terms and versions again that only the lost stores knew.
        let lost = site.stores.lock().lost.len();
        if std::mem::replace(&mut self.lost, lost) != lost {
            self.leaders.clear();
            self.spans.clear();
        }
        for (store, replicas) in stores {
            look_at_disk(site, *store);
            for replica in replicas {
                let (range, term) = (&replica.descriptor, replica.term);
                let span = self.spans.entry((range.id, range.epoch.version)).or_insert_with(|| range.span.clone());
                if *span != range.span {
                    site.fail(
                        "each key has one range",
                        format!("store {store} has {range:?}, and another had {span:?}"),
                    );
                }
                match replica.leads.then(|| self.leaders.insert((range.id, term), *store)) {
                    Some(None) => site.journal.say("range", format!("store {store} leads {} in term {term}", range.id)),
                    Some(Some(other)) if other != *store && !(lost > 0 && has_removed(stores, other, range.id)) => {
                        let what = format!("the stores {other} and {store} lead range {} in term {term}", range.id);
                        site.fail("Election Safety", what);
                    }
                    Some(Some(_)) | None => {}
                }
                self.note(site, range);
            }
        }
    }

    fn note(&mut self, site: &Site, range: &Descriptor) {
        let age = |range: &Descriptor| (range.epoch, range.frozen);
        if self.ranges.get(&range.id).is_some_and(|known| age(known) >= age(range)) {
            return;
        }
        site.journal.say("range", format!("{range:?}"));
        let Some(before) = self.ranges.insert(range.id, range.clone()) else { return };
        if before.span.end != range.span.end {
            let shrinks = !range.span.end.is_empty() && before.span.ends_after(&range.span.end);
            site.reach(if shrinks { "shards: split" } else { "shards: merge" });
        }
        for store in before.voters.iter().filter(|store| !range.voters.contains(store)) {
            let is_dead = site.stores.lock().dead == Some(*store);
            site.reach(if is_dead { "shards: replica of a dead store replaced" } else { "shards: move" });
            self.left.insert((range.id, *store));
        }
        for store in &range.voters {
            if self.left.remove(&(range.id, *store)) {
                site.reach("shards: replica returned");
            }
        }
    }
}

/// Whether a running store has no replica of the range. The term of a leader whose range was merged away just as the other stores
/// were lost is then known to no survivor, and an outdated replica that is forced may use it again.
fn has_removed(stores: &Replicas, store: StoreId, range: RangeId) -> bool {
    stores.iter().any(|(id, replicas)| *id == store && replicas.iter().all(|replica| replica.descriptor.id != range))
}

/// Stores repair damage and differences by themselves, which would hide a bug that causes them.
fn look_at_disk(site: &Site, store: StoreId) {
    let Some(disk) = site.stores.get(store).map(|store| store.disk()) else { return };
    if disk.damaged_blocks > 0 && site.habits.victim != Some(store) {
        site.fail("a crash damages no table", format!("store {store} has found damage, but its disk has done no harm"));
    }
    if disk.mismatches > 0 {
        site.fail("equal states", format!("the digest of a replica on store {store} differs from that of another one"));
    }
    let marks = [
        (disk.compaction_bytes > 0, "shards: tables merged"),
        (disk.is_full, "shards: disk full"),
        (disk.damaged_blocks > 0, "shards: table damaged"),
        (disk.damaged_blocks > 0 && disk.repairs > 0, "shards: range fetched"),
        (disk.comparisons > 0, "shards: digests compared"),
    ];
    marks.into_iter().filter(|(is_so, _)| *is_so).for_each(|(_, mark)| site.reach(mark));
}

/// Replicas that have applied the same entries must have the same rows. Returns an error if some cannot be read.
pub fn compare_rows(site: &Site, stores: &Replicas) -> Result<(), String> {
    let mut alike: BTreeMap<(RangeId, u64), Vec<StoreId>> = BTreeMap::new();
    for (store, replicas) in stores {
        replicas
            .iter()
            .for_each(|replica| alike.entry((replica.descriptor.id, replica.applied)).or_default().push(*store));
    }
    let mut outcome = Ok(());
    for ((range, applied), holders) in alike.into_iter().filter(|(_, holders)| holders.len() > 1) {
        let mut first: Option<(StoreId, Vec<Row>)> = None;
        for store in holders {
            match (rows(site, store, range), &first) {
                (Err(error), _) => outcome = Err(format!("store {store} cannot read range {range}: {error}")),
                (Ok(rows), None) => first = Some((store, rows)),
                (Ok(rows), Some((_, theirs))) if rows == *theirs => site.reach("shards: rows compared"),
                (Ok(rows), Some((other, theirs))) => {
                    let what = format!(
                        "in range {range} after entry {applied}, only store {store} has {:?}, and only store {other} has {:?}",
                        only(&rows, theirs),
                        only(theirs, &rows)
                    );
                    site.fail("equal states", what);
                }
            }
        }
    }
    outcome
}

fn rows(site: &Site, store: StoreId, range: RangeId) -> Result<Vec<Row>, Error> {
    site.stores.get(store).ok_or(Error::RangeNotFound { range })?.rows(range)
}

/// The first few rows that the others do not have.
fn only<'r>(rows: &'r [Row], others: &[Row]) -> Vec<&'r Row> {
    rows.iter().filter(|row| !others.contains(row)).take(3).collect()
}
