use std::collections::BTreeSet;

use super::*;
use crate::api::Epoch;

fn replica(id: u64, keys: [&'static str; 2], version: u64, next: u64, voters: &[u64], last: u64) -> Survivor {
    let voters: Vec<_> = voters.iter().copied().map(StoreId).collect();
    let (span, epoch) = (Span::new(keys[0], keys[1]), Epoch { version, members: 1 });
    let descriptor = Descriptor { id: RangeId(id), span, epoch, voters: voters.clone(), ..Descriptor::default() };
    Survivor { descriptor, next: (next > 0).then_some(RangeId(next)), last: (1, last), voters: [voters, Vec::new()] }
}

fn stages(stores: &[&[Survivor]]) -> [Vec<(StoreId, Step)>; 3] {
    let survey = |(id, replicas): (u64, &&[Survivor])| Survey {
        store: StoreId(id),
        replicas: replicas.to_vec(),
        next_id: 100,
        ..Survey::default()
    };
    plan(&(1..).zip(stores).map(survey).collect::<Vec<_>>(), &BTreeSet::from([7, 8, 9].map(StoreId))).stages
}

#[test]
fn only_a_range_without_a_majority_goes_on_alone_and_at_its_newest_replica() {
    let (kept, five) = (replica(2, ["", "m"], 2, 3, &[1, 2, 7], 5), [1, 2, 7, 8, 9]);
    let found = stages(&[
        &[kept.clone(), replica(3, ["m", ""], 2, 0, &five, 5)],
        &[kept, replica(3, ["m", ""], 2, 0, &five, 6)],
    ]);
    assert_eq!(found, [vec![(StoreId(2), Step::GoOnAlone { range: RangeId(3), last: 6 })], vec![], vec![]]);
}

#[test]
fn the_former_voters_of_a_forced_range_cannot_regain_their_quorum() {
    let first_stage = |former_voters: &[u64]| {
        let forced = Survey {
            store: StoreId(1),
            replicas: vec![replica(2, ["", ""], 1, 0, &[1], 6)],
            forced: vec![(RangeId(2), Forced { version: 1, last: 5 })],
            ..Survey::default()
        };
        let replicas = vec![replica(2, ["", ""], 1, 0, former_voters, 5)];
        let former_voter = Survey { store: StoreId(2), replicas, ..Survey::default() };
        let without_replica = Survey { store: StoreId(3), ..Survey::default() };
        let [steps, ..] = plan(&[forced, former_voter, without_replica], &BTreeSet::from([StoreId(7)])).stages;
        steps
    };
    // Store 1 was a learner, and store 3 would vote for store 2 as soon as it has created its replica.
    assert_eq!(first_stage(&[2, 3, 7]), [(StoreId(2), Step::Discard(RangeId(2)))]);
    assert_eq!(first_stage(&[1, 2, 7]), []);
}

#[test]
fn a_rival_stays_until_the_forced_replica_has_applied_its_log() {
    let mut learner = replica(2, ["", ""], 1, 0, &[2, 3, 7], 6);
    learner.voters[0] = vec![StoreId(1)];
    let forced = vec![(RangeId(2), Forced { version: 1, last: 5 })];
    let forced = Survey { store: StoreId(1), replicas: vec![learner], forced, ..Survey::default() };
    let replicas = vec![replica(2, ["", ""], 1, 0, &[2, 3, 7], 4)];
    let rival = Survey { store: StoreId(2), replicas, ..Survey::default() };
    assert_eq!(plan(&[forced, rival], &BTreeSet::from([StoreId(7)])).stages[0], []);
}

#[test]
fn a_voter_is_forced_rather_than_a_learner_with_the_same_log() {
    let copy = replica(2, ["", ""], 1, 0, &[2, 3, 7], 5);
    let found = stages(&[std::slice::from_ref(&copy), std::slice::from_ref(&copy), &[]]);
    assert_eq!(found[0], [(StoreId(2), Step::GoOnAlone { range: RangeId(2), last: 5 })]);
}

#[test]
fn a_replica_that_has_missed_splits_gives_way_and_a_gap_becomes_a_range() {
    let found = stages(&[&[replica(2, ["", "p"], 1, 0, &[1], 5)], &[replica(3, ["g", "p"], 3, 4, &[2], 5)]]);
    let new = RangeId(100 + IDS_SKIPPED + 2);
    let expected = [
        (
            StoreId(1),
            Step::Fit { range: RangeId(2), end: "g".into(), next: Some(RangeId(3)), version: 4 + VERSIONS_SKIPPED },
        ),
        (StoreId(2), Step::Fit { range: RangeId(3), end: "p".into(), next: Some(new), version: 4 + VERSIONS_SKIPPED }),
        (StoreId(1), Step::Create { range: new, span: Span::new("p", ""), next: None, version: 4 + VERSIONS_SKIPPED }),
    ];
    assert_eq!(found[1], expected);
}

#[test]
fn a_range_that_was_merged_away_stays_down() {
    let found = stages(&[&[replica(2, ["", ""], 3, 0, &[1], 5)], &[replica(3, ["m", ""], 2, 0, &[2, 7, 8], 5)]]);
    assert!(found.iter().all(Vec::is_empty), "{found:?}");
}

fn frozen(mut replica: Survivor) -> Survivor {
    replica.descriptor.frozen = true;
    replica
}

fn new_range(place: u64) -> RangeId {
    RangeId(100 + IDS_SKIPPED + place)
}

#[test]
fn keys_that_only_an_outdated_replica_of_a_range_has_are_salvaged() {
    let found = stages(&[&[replica(2, ["", ""], 1, 0, &[1, 7, 8], 5)], &[replica(2, ["", "g"], 2, 3, &[2], 9)]]);
    let (range, source) = (new_range(1), RangeId(2));
    let expected = [
        (StoreId(2), Step::Fit { range: source, end: "g".into(), next: Some(range), version: 3 + VERSIONS_SKIPPED }),
        (
            StoreId(1),
            Step::Salvage { range, span: Span::new("g", ""), next: None, version: 3 + VERSIONS_SKIPPED, source },
        ),
    ];
    assert_eq!(found, [vec![], expected.to_vec(), vec![]]);
}

#[test]
fn a_range_keeps_its_end_until_the_keys_beyond_a_newer_range_are_salvaged() {
    let found = stages(&[&[replica(2, ["", ""], 1, 0, &[1], 5)], &[replica(3, ["g", "p"], 3, 4, &[2], 5)]]);
    let (range, source) = (new_range(2), RangeId(2));
    let expected = [
        (
            StoreId(2),
            Step::Fit { range: RangeId(3), end: "p".into(), next: Some(range), version: 4 + VERSIONS_SKIPPED },
        ),
        (
            StoreId(1),
            Step::Salvage { range, span: Span::new("p", ""), next: None, version: 4 + VERSIONS_SKIPPED, source },
        ),
    ];
    assert_eq!(found[1], expected);
}

#[test]
fn a_frozen_replica_from_before_a_merge_and_a_split_is_never_merged_again() {
    let stale = frozen(replica(3, ["b", ""], 2, 0, &[1, 7, 8], 5));
    let healthy = replica(4, ["g", ""], 4, 0, &[2, 3, 7], 5);
    let found = stages(&[&[stale], std::slice::from_ref(&healthy), std::slice::from_ref(&healthy)]);
    let (range, source, next) = (new_range(1), RangeId(3), Some(RangeId(4)));
    let expected = [
        (
            StoreId(1),
            Step::Create {
                range: new_range(0),
                span: Span::new("", "b"),
                next: Some(range),
                version: 5 + VERSIONS_SKIPPED,
            },
        ),
        (StoreId(1), Step::Salvage { range, span: Span::new("b", "g"), next, version: 5 + VERSIONS_SKIPPED, source }),
    ];
    assert_eq!(found, [vec![], expected.to_vec(), vec![]]);
}

#[test]
fn a_frozen_replica_is_salvaged_only_when_no_range_can_absorb_it() {
    let stale = frozen(replica(3, ["b", ""], 2, 0, &[1, 7, 8], 5));
    let healthy = replica(4, ["g", ""], 4, 0, &[2], 5);
    let found = stages(&[&[replica(2, ["", "b"], 2, 3, &[1], 5), stale], &[healthy]]);
    let fit = Step::Fit { range: RangeId(2), end: "b".into(), next: Some(new_range(1)), version: 5 + VERSIONS_SKIPPED };
    assert_eq!(found[1], [(StoreId(1), fit)]);
}

#[test]
fn a_frozen_range_with_its_quorum_is_outdated_if_the_range_before_it_has_lost_entries() {
    let merging = frozen(replica(3, ["m", ""], 2, 0, &[1, 2, 7], 5));
    let outdated_after = |previous: &[Survivor]| {
        let survey = |store, replicas| Survey { store: StoreId(store), replicas, ..Survey::default() };
        let surveys =
            [survey(1, [previous, std::slice::from_ref(&merging)].concat()), survey(2, vec![merging.clone()])];
        plan(&surveys, &BTreeSet::from([7, 8].map(StoreId))).outdated
    };
    assert_eq!(outdated_after(&[replica(2, ["", "m"], 2, 3, &[1], 5)]), []);
    let expected = [(StoreId(1), merging.descriptor.clone())];
    assert_eq!(outdated_after(&[replica(2, ["", "m"], 2, 3, &[1, 7, 8], 5)]), expected);
    assert_eq!(outdated_after(&[]), expected);
    // It was absorbed, and then a range that is lost was split off at the same key.
    assert_eq!(outdated_after(&[replica(2, ["", "m"], 4, 4, &[1], 9)]), expected);
}

#[test]
fn a_forced_range_that_turns_out_to_be_frozen_is_salvaged_if_placement_knows_a_newer_one() {
    let newer = replica(4, ["m", ""], 4, 0, &[7, 8, 9], 5).descriptor;
    let survey = Survey {
        store: StoreId(1),
        replicas: vec![replica(2, ["", "m"], 2, 3, &[1], 5), frozen(replica(3, ["m", ""], 2, 0, &[1], 7))],
        table: vec![RangeInfo { descriptor: newer, ..RangeInfo::default() }],
        next_id: 100,
        forced: vec![(RangeId(3), Forced { version: 2, last: 5 })],
        ..Survey::default()
    };
    let fit = Step::Fit { range: RangeId(2), end: "m".into(), next: Some(new_range(1)), version: 5 + VERSIONS_SKIPPED };
    assert_eq!(plan(&[survey], &BTreeSet::from([7, 8, 9].map(StoreId))).stages[1], [(StoreId(1), fit)]);
}

#[test]
fn a_range_with_its_quorum_keeps_its_keys_against_a_forced_one_with_a_higher_version() {
    let healthy = replica(4, ["g", ""], 4, 0, &[2, 3, 7], 5);
    let found = stages(&[
        &[replica(2, ["", ""], 9, 0, &[1], 5)],
        std::slice::from_ref(&healthy),
        std::slice::from_ref(&healthy),
    ]);
    let fit = Step::Fit { range: RangeId(2), end: "g".into(), next: Some(RangeId(4)), version: 10 + VERSIONS_SKIPPED };
    assert!(found[1].contains(&(StoreId(1), fit)), "{found:?}");
}

#[test]
fn a_forced_range_whose_keys_all_belong_to_another_is_discarded() {
    let found = stages(&[&[replica(2, ["", ""], 3, 0, &[1], 5)], &[replica(3, ["m", ""], 2, 0, &[2], 5)]]);
    assert_eq!(found[1], [(StoreId(2), Step::Discard(RangeId(3)))]);
}

#[test]
fn a_stale_replica_whose_voters_have_survived_takes_no_keys_from_the_range_that_absorbed_it() {
    let found = stages(&[&[replica(3, ["m", ""], 2, 0, &[1, 2, 7], 5)], &[replica(2, ["", ""], 3, 0, &[2], 9)]]);
    assert!(found.iter().all(Vec::is_empty), "{found:?}");
}

#[test]
fn the_last_replica_of_a_range_is_forced_although_the_voters_that_it_knows_have_survived() {
    let found = stages(&[&[replica(2, ["", ""], 1, 0, &[1, 2, 3], 5)], &[], &[]]);
    assert_eq!(found[0], [(StoreId(1), Step::GoOnAlone { range: RangeId(2), last: 5 })]);
}

#[test]
fn a_range_is_not_forced_while_a_voter_has_yet_to_apply_its_split() {
    let voters = [1, 2, 7];
    let found = stages(&[
        &[replica(2, ["", "m"], 2, 3, &voters, 9), replica(3, ["m", ""], 2, 0, &voters, 5)],
        &[replica(2, ["", ""], 1, 0, &voters, 8)],
    ]);
    assert_eq!(found[0], [(StoreId(2), Step::Wake(RangeId(2)))]);
}

#[test]
fn placement_hears_of_the_ranges_that_a_recovery_has_created_before_it_is_forced() {
    let placement = replica(RangeId::PLACEMENT.0, ["", ""], 0, 0, &[1, 7, 8], 5);
    let created = new_range(0).0;
    let found = stages(&[&[placement], &[replica(created, ["", ""], 4, 0, &[2], 5)]]);
    assert_eq!(found[1], [(StoreId(1), Step::Note { timestamp: Timestamp::ZERO, id: created + 1 })]);
    assert_eq!(found[2], [(StoreId(1), Step::GoOnAlone { range: RangeId::PLACEMENT, last: 5 })]);
}

/// The first stage for a range at the stores 1, 2 and 7, of which only the first has an intact replica.
fn first_stage_with(second: Survey, patience: Patience) -> Vec<(StoreId, Step)> {
    let first =
        Survey { store: StoreId(1), replicas: vec![replica(2, ["", ""], 1, 0, &[1, 2, 7], 5)], ..Survey::default() };
    let [stage, ..] =
        plan_with(&[first, Survey { store: StoreId(2), ..second }], &BTreeSet::from([StoreId(7)]), patience).stages;
    stage
}

#[test]
fn a_range_that_needs_a_corrupt_or_missing_replica_is_forced_only_after_a_wait() {
    let descriptor = replica(2, ["", ""], 1, 0, &[1, 2, 7], 5).descriptor;
    let awaits_snapshot = Survey { table: vec![RangeInfo { descriptor, ..RangeInfo::default() }], ..Survey::default() };
    let awaits_repair = Survey { corrupt: vec![RangeId(2)], ..Survey::default() };
    for second in [awaits_snapshot, awaits_repair] {
        assert_eq!(first_stage_with(second.clone(), Patience::Waits), [(StoreId(1), Step::Wake(RangeId(2)))]);
        let force = Step::GoOnAlone { range: RangeId(2), last: 5 };
        assert_eq!(first_stage_with(second, Patience::Exhausted), [(StoreId(1), force)]);
    }
}

#[test]
fn a_forced_range_skips_the_versions_that_clients_may_have_cached() {
    let replicas = vec![replica(2, ["", ""], 4, 0, &[1], 5)];
    let survey = Survey {
        store: StoreId(1),
        replicas,
        forced: vec![(RangeId(2), Forced { version: 4, last: 4 })],
        ..Survey::default()
    };
    let fit = Step::Fit { range: RangeId(2), end: "".into(), next: None, version: 5 + VERSIONS_SKIPPED };
    assert_eq!(plan(std::slice::from_ref(&survey), &BTreeSet::new()).stages[1], [(StoreId(1), fit)]);

    let fitted = Survey { replicas: vec![replica(2, ["", ""], 5 + VERSIONS_SKIPPED, 0, &[1], 6)], ..survey };
    assert_eq!(plan(&[fitted], &BTreeSet::new()).stages[1], []);
}

#[test]
fn a_returned_store_loses_only_its_replicas_of_ranges_that_were_forced() {
    let rivals = |own: Survivor, returned: Survivor| {
        let forced = vec![(RangeId(2), Forced { version: 1, last: 5 })];
        let other = replica(3, ["m", ""], 1, 0, &[1, 7, 8], 5);
        let survivor = Survey { store: StoreId(1), replicas: vec![own, other.clone()], forced, ..Survey::default() };
        let returned = Survey { store: StoreId(7), replicas: vec![returned, other], ..Survey::default() };
        let mut surveys = [survivor, returned];
        let rivals = take_rivals(&mut surveys, &BTreeSet::from([StoreId(7)]))?;
        assert_eq!(surveys[1].replicas.len() + rivals.len(), 2);
        Ok(rivals.into_iter().map(|(_, range)| range.0).collect::<Vec<_>>())
    };
    let range = |end, version, voters: &[u64]| replica(2, ["", end], version, 3, voters, 6);
    let (alone, former, fitted) = (range("m", 1, &[1]), range("m", 1, &[1, 7, 8]), 2 + VERSIONS_SKIPPED);
    assert_eq!(rivals(alone.clone(), former.clone()), Ok(vec![2]));
    assert_eq!(rivals(range("m", fitted, &[1, 2]), former.clone()), Ok(vec![2]));
    assert_eq!(rivals(former.clone(), former), Ok(vec![]), "the order was never carried out");
    assert_eq!(rivals(range("m", fitted, &[1, 7]), range("m", fitted, &[1, 7])), Ok(vec![]), "it has joined since");
    assert_eq!(rivals(alone.clone(), range("p", 2, &[1, 7, 8])), Err(StoreId(7)), "it has absorbed more keys");
    assert_eq!(rivals(alone, replica(4, ["g", "m"], 2, 3, &[1, 7, 8], 6)), Err(StoreId(7)), "it was split off");
    let placement = |voters: &[u64]| replica(RangeId::PLACEMENT.0, ["", ""], 1, 0, voters, 6);
    assert_eq!(rivals(placement(&[1]), placement(&[1, 7, 8])), Err(StoreId(7)));
    assert_eq!(rivals(placement(&[1, 2, 3]), placement(&[1, 7, 8])), Err(StoreId(7)), "it has grown since");
    let created = replica(9, ["", "m"], 2 + VERSIONS_SKIPPED, 3, &[1], 1);
    assert_eq!(rivals(created, replica(5, ["", "g"], 4, 6, &[7, 8, 9], 6)), Err(StoreId(7)), "it has split unseen");
    assert_eq!(rivals(placement(&[1, 7, 8]), placement(&[1, 7, 8])), Ok(vec![]));
}
