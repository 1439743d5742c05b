//! Turns the [claims](super::claims) of the surviving replicas into steps.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_code_size::{ColdSort, CollectTree};

use super::claims::{self, Claim, Group, Part, Quorum};
use super::{Forced, IDS_SKIPPED, Patience, Plan, Step, Survey, VERSIONS_SKIPPED};
use crate::api::{Descriptor, RangeId, Span, StoreId};
use crate::bug::{self, planted};

/// A range of the recovered cluster.
struct Successor<'s> {
    id: RangeId,
    span: Span,
    next: Option<RangeId>,
    origin: Origin<'s>,
}

enum Origin<'s> {
    /// A surviving range continues.
    Kept(Group<'s>),
    /// The keys are copied from a replica that cannot continue.
    Salvaged(Claim<'s>),
    Empty,
}

/// What the survivors know together.
struct Knowledge<'s> {
    surveys: &'s [Survey],
    /// The ranges that any copy of placement describes, without repetitions.
    table: Vec<&'s Descriptor>,
    /// Higher than any range has had, even at the lost stores.
    version: u64,
    /// One more than the highest ID of a range.
    used_ids: u64,
    first_new_id: u64,
    /// The ranges that this recovery has forced.
    forced: BTreeMap<RangeId, Forced>,
}

impl<'s> Knowledge<'s> {
    fn of(surveys: &'s [Survey]) -> Knowledge<'s> {
        let mut table: Vec<&Descriptor> =
            surveys.iter().flat_map(|survey| &survey.table).map(|range| &range.descriptor).collect();
        table.cold_sort_by_key(|range| (range.id, range.epoch, range.frozen));
        table.dedup();
        let replicas = surveys.iter().flat_map(|survey| &survey.replicas).map(|replica| &replica.descriptor);
        let described = || replicas.clone().chain(table.iter().copied());
        let version = described().map(|range| range.epoch.version).max().unwrap_or(0) + 1 + VERSIONS_SKIPPED;
        let used_ids = described().map(|range| range.id.0 + 1).max().unwrap_or(0);
        let next_id = surveys.iter().map(|survey| survey.next_id).max().unwrap_or(0);
        // If a range was forced at several stores, the highest version counts.
        let mut forced: Vec<(RangeId, Forced)> = surveys.iter().flat_map(|survey| survey.forced.clone()).collect();
        forced.cold_sort_by_key(|(_, forced)| forced.version);
        let forced = forced.into_iter().collect_map();
        Knowledge { surveys, table, version, used_ids, first_new_id: next_id.max(used_ids) + IDS_SKIPPED, forced }
    }

    /// True if the range was forced, and has not yet skipped the versions that it may have had at the lost stores.
    fn may_repeat_versions(&self, own: &Descriptor) -> bool {
        self.forced.get(&own.id).is_some_and(|forced| !forced.is_fitted_at(own.epoch.version))
    }

    /// True if the range has a quorum without the help of this recovery.
    fn has_kept_quorum(&self, group: &Group<'_>) -> bool {
        group.has_quorum() && !self.forced.contains_key(&group.descriptor().id)
    }

    /// True if placement would reject the reports of a range with these keys, and have its replicas removed.
    fn outranks(&self, own: &Descriptor, span: &Span) -> bool {
        self.table.iter().any(|known| match known.id == own.id {
            true => (known.epoch, known.frozen) > (own.epoch, own.frozen),
            false => known.epoch.version >= own.epoch.version && known.span.intersect(span).is_some(),
        })
    }
}

/// The steps for the stores of `surveys`, if those in `lost` never return.
#[must_use]
pub fn plan(surveys: &[Survey], lost: &BTreeSet<StoreId>) -> Plan {
    plan_with(surveys, lost, Patience::Exhausted)
}

/// The same for a caller that can wait for ranges to regain their quorum.
#[must_use]
pub fn plan_with(surveys: &[Survey], lost: &BTreeSet<StoreId>, patience: Patience) -> Plan {
    let knowledge = Knowledge::of(surveys);
    let mut groups = claims::groups(surveys, lost, patience);
    let placement = groups.remove(&RangeId::PLACEMENT);
    let successors = successors(claims::divide(surveys, &groups), &knowledge);

    let mut forcing = Vec::new();
    let mut is_settled = placement.is_none_or(|placement| placement.quorum != Quorum::Expected);
    for successor in &successors {
        let Origin::Kept(group) = &successor.origin else { continue };
        // A frozen range never changes again, so its log cannot bring anything to light.
        let is_current = group.newest.is_applied || group.descriptor().frozen;
        match group.quorum {
            Quorum::Lost => forcing.push(force(group)),
            Quorum::AfterSplit(store, parent) => forcing.push((store, Step::Wake(parent))),
            Quorum::Expected => forcing.push((group.newest.store, Step::Wake(successor.id))),
            Quorum::Present if !is_current => forcing.push((group.newest.store, Step::Wake(successor.id))),
            Quorum::Present => {}
        }
        is_settled &= is_current && group.has_applied_quorum;
    }
    // A forced range serves nothing until it is fitted, so nothing is forced while that would have to wait.
    let is_expected = |successor: &Successor<'_>| matches!(&successor.origin, Origin::Kept(group) if group.quorum == Quorum::Expected);
    if successors.iter().any(is_expected) {
        forcing.retain(|(_, step)| matches!(step, Step::Wake(_)));
    }
    let are_bounds_final = is_settled && forcing.is_empty();
    let sources = salvage_sources(&successors);
    forcing.extend(discarding_rivals(&groups, &sources, &knowledge, lost, are_bounds_final));
    let mut fitting = fitting(&successors, &sources, &knowledge);
    fitting.extend(discarding(&successors, &groups));
    let mut last = Vec::new();
    match placement {
        Some(placement) if !placement.has_quorum() => {
            fitting.extend(noting(&knowledge, placement.newest.store));
            last.push(force(&placement));
        }
        Some(placement) if surveys.iter().all(|survey| survey.next_id < knowledge.used_ids) => {
            last.push((placement.newest.store, Step::SkipIds(knowledge.used_ids)));
        }
        Some(_) | None => {}
    }
    Plan { stages: [forcing, fitting, last], is_settled, outdated: outdated(&successors, &knowledge) }
}

/// See [`Plan::outdated`].
fn outdated(successors: &[Successor<'_>], knowledge: &Knowledge<'_>) -> Vec<(StoreId, Descriptor)> {
    let mut outdated = Vec::new();
    let mut follows_loss = false;
    for successor in successors {
        match &successor.origin {
            Origin::Kept(group) if knowledge.has_kept_quorum(group) => {
                // The lost entries may have absorbed several frozen ranges in a row.
                follows_loss &= group.descriptor().frozen;
                if follows_loss {
                    outdated.push((group.newest.store, group.descriptor().clone()));
                }
                // The range that this one expects at its end has had the following keys since, and is lost.
                follows_loss |= group.furthest.next != successor.next;
            }
            Origin::Kept(_) | Origin::Salvaged(_) | Origin::Empty => follows_loss = true,
        }
    }
    outdated
}

fn force(group: &Group<'_>) -> (StoreId, Step) {
    let replica = group.newest.replica;
    (group.newest.store, Step::GoOnAlone { range: replica.descriptor.id, last: replica.last.1 })
}

/// Decides for each part whether its range can continue. That can depend on the range after it, so this works backwards.
fn successors<'s>(parts: Vec<Part<'s>>, knowledge: &Knowledge<'s>) -> Vec<Successor<'s>> {
    let mut successors: Vec<Successor<'s>> = Vec::new();
    for (place, Part { span, claim }) in parts.into_iter().enumerate().rev() {
        let next = successors.last().map(|next| next.id);
        let can_continue = |group: &Group<'_>| {
            let own = group.descriptor();
            // A frozen range takes no command, and its merge would bring all its former keys into the range before it.
            let fits = own.span == span
                && group.furthest.next == next
                && (knowledge.has_kept_quorum(group) || !knowledge.outranks(own, &span));
            // A range never changes its start.
            own.span.start == span.start && (!own.frozen || fits || planted(bug::FROZEN_REPLICA_KEEPS_BOUNDS))
        };
        let new_id = RangeId(knowledge.first_new_id + place as u64);
        let (id, origin) = match claim.map(|claim| (claim, claim.group.filter(can_continue))) {
            Some((_, Some(group))) => (group.descriptor().id, Origin::Kept(group)),
            Some((claim, None)) => (new_id, Origin::Salvaged(claim)),
            None => (new_id, Origin::Empty),
        };
        successors.push(Successor { id, span, next, origin });
    }
    successors.reverse();
    successors
}

/// The replicas from which keys are yet to be copied.
fn salvage_sources(successors: &[Successor<'_>]) -> BTreeSet<(StoreId, RangeId)> {
    let source = |successor: &Successor<'_>| match &successor.origin {
        Origin::Salvaged(claim) => Some((claim.store, claim.descriptor.id)),
        Origin::Kept(_) | Origin::Empty => None,
    };
    successors.iter().filter_map(source).collect_set()
}

/// Removes the other replicas of a forced range if they could still elect a leader.
///
/// A range can lack a quorum although enough of its voters survive, because their replicas are missing or corrupt. Such a store
/// gets a working replica later, votes for one that knows nothing of the recovery, and the range has a split brain.
///
/// Unless `are_bounds_final`, a log may still bring a split to light, and make a replica with more keys their only source.
fn discarding_rivals(
    groups: &BTreeMap<RangeId, Group<'_>>,
    sources: &BTreeSet<(StoreId, RangeId)>,
    knowledge: &Knowledge<'_>,
    lost: &BTreeSet<StoreId>,
    are_bounds_final: bool,
) -> Vec<(StoreId, Step)> {
    let mut steps = Vec::new();
    for survey in knowledge.surveys {
        for rival in &survey.replicas {
            let range = rival.descriptor.id;
            let Some(group) = groups.get(&range).filter(|_| knowledge.forced.contains_key(&range)) else { continue };
            let forced = group.newest;
            // Once the forced configuration is applied, it is durable, and so are all splits before it.
            if forced.store == survey.store || forced.replica.descriptor.voters != [forced.store] {
                continue;
            }
            let could_elect = claims::is_quorum(rival, |store| store != forced.store && !lost.contains(&store));
            let has_more_keys = !forced.replica.descriptor.span.covers(&rival.descriptor.span);
            let may_be_needed = sources.contains(&(survey.store, range)) || has_more_keys && !are_bounds_final;
            if could_elect && !may_be_needed {
                steps.push((survey.store, Step::Discard(range)));
            }
        }
    }
    steps
}

/// The steps that give the successors their bounds. Some must wait for others, and appear in a later plan.
fn fitting(
    successors: &[Successor<'_>],
    sources: &BTreeSet<(StoreId, RangeId)>,
    knowledge: &Knowledge<'_>,
) -> Vec<(StoreId, Step)> {
    let mut frozen_sources = BTreeSet::new();
    for successor in successors {
        if let Origin::Salvaged(claim) = &successor.origin {
            frozen_sources.extend(claim.descriptor.frozen.then_some(claim.descriptor.id));
        }
    }
    // If a range could still absorb a frozen source, its keys would end up in two ranges.
    let may_absorb_source = successors.iter().any(|successor| match &successor.origin {
        Origin::Kept(group) => {
            group.has_quorum() && group.furthest.next.is_some_and(|next| frozen_sources.contains(&next))
        }
        Origin::Salvaged(_) | Origin::Empty => false,
    });
    let waits = |source: &Descriptor| source.frozen && may_absorb_source;

    let version = knowledge.version;
    let mut steps = Vec::new();
    for (place, Successor { id, span, next, origin }) in successors.iter().enumerate() {
        let range = *id;
        let span = span.clone();
        let next = *next;
        match origin {
            Origin::Kept(group) => {
                let own = group.descriptor();
                let differs = own.span != span || group.furthest.next != next || knowledge.outranks(own, &span);
                // Fitting discards the rows beyond the new end, so those that are needed must be copied first.
                let is_source = sources.contains(&(group.newest.store, range));
                if (differs || knowledge.may_repeat_versions(own)) && !own.frozen && !is_source {
                    steps.push((group.newest.store, Step::Fit { range, end: span.end, next, version }));
                }
            }
            Origin::Salvaged(claim) if waits(claim.descriptor) => {}
            Origin::Salvaged(claim) => {
                steps.push((claim.store, Step::Salvage { range, span, next, version, source: claim.descriptor.id }));
            }
            Origin::Empty => {
                let survey = knowledge.surveys.get(place % knowledge.surveys.len().max(1));
                steps.extend(survey.map(|survey| (survey.store, Step::Create { range, span, next, version })));
            }
        }
    }
    steps
}

/// A range that was forced before a newer one came to light would go on serving clients that still know it.
fn discarding(successors: &[Successor<'_>], groups: &BTreeMap<RangeId, Group<'_>>) -> Vec<(StoreId, Step)> {
    let in_use = successors.iter().map(|successor| match &successor.origin {
        Origin::Salvaged(claim) => claim.descriptor.id,
        Origin::Kept(_) | Origin::Empty => successor.id,
    });
    let in_use: BTreeSet<RangeId> = in_use.collect_set();
    let serves_alone =
        |group: &Group<'_>| group.newest.replica.voters[0] == [group.newest.store] && !group.descriptor().frozen;
    let superseded = groups.iter().filter(|(id, group)| !in_use.contains(id) && serves_alone(group));
    superseded.map(|(id, group)| (group.newest.store, Step::Discard(*id))).collect()
}

/// Tells the store at which placement will be forced about the timestamps and IDs that are in use. Afterwards it would be too late:
/// placement serves at once, and a split could get the ID of a range that this recovery has created.
fn noting(knowledge: &Knowledge<'_>, store: StoreId) -> Option<(StoreId, Step)> {
    let timestamp = knowledge.surveys.iter().map(|survey| survey.newest_timestamp).max()?;
    let id = knowledge.used_ids;
    let own = knowledge.surveys.iter().find(|survey| survey.store == store)?;
    let is_news = own.newest_timestamp < timestamp || own.noted_id.max(own.next_id) < id;
    is_news.then_some((store, Step::Note { timestamp, id }))
}
