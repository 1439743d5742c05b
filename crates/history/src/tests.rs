use super::Relation::{Ancestor, Descendant, Diverged, Unknown};
use super::*;

fn at(timeline: u64, index: u64) -> Place {
    Place { index, timeline }
}

/// Timeline 7 has the commands 3 to 5, and timeline 8 the commands 7 to 9.
fn two_timelines() -> History {
    let mut history = History::default();
    for (index, begins) in [(2, None), (3, Some(7)), (5, None), (7, Some(8)), (9, None)] {
        history.record(index, begins);
    }
    history
}

#[test]
fn a_place_is_compared_with_the_end_of_its_timeline() {
    let history = two_timelines();
    let relations = [at(7, 5), at(7, 6), at(8, 9), at(8, 10), at(1, 9), at(1, 10)].map(|it| history.relation(it));
    assert_eq!(relations, [Ancestor, Diverged, Ancestor, Descendant, Diverged, Unknown]);
    assert!(history.descends_from(&[at(7, 4), at(8, 7)]) && !history.descends_from(&[at(7, 4), at(8, 10)]));
    assert_eq!(History::default().relation(at(7, 1)), Unknown);
}

#[test]
fn a_command_that_is_applied_again_changes_nothing() {
    let mut history = two_timelines();
    for (index, begins) in [(3, Some(7)), (8, None), (9, Some(1))] {
        history.record(index, begins);
    }
    assert_eq!(history, two_timelines());
}

#[test]
fn what_was_pruned_is_unknown() {
    let mut history = two_timelines();
    for timeline in 100..99 + TIMELINES_MAX as u64 {
        history.record(timeline, Some(timeline));
    }
    assert_eq!([at(7, 5), at(1, 6), at(8, 9)].map(|it| history.relation(it)), [Unknown, Diverged, Ancestor]);
    let known = History::ending_at(at(8, 9));
    assert_eq!([at(7, 8), at(1, 9), at(8, 9)].map(|it| known.relation(it)), [Unknown, Diverged, Ancestor]);
}

/// Clusters are copied at any moment, and a copy begins a timeline before its first command.
#[test]
fn a_state_descends_from_exactly_the_states_that_it_has_had() {
    let mut random = 1_u64;
    let mut below = |limit: usize| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (random >> 33) as usize % limit
    };
    let mut clusters = vec![(History::default(), Vec::new(), false)];
    for timeline in 0..400 {
        let chosen = below(clusters.len());
        let (history, had, leads) = &mut clusters[chosen];
        let is_elected = !std::mem::replace(leads, true) || below(5) == 0;
        history.record(had.len() as u64 + 1, is_elected.then_some(timeline));
        had.push(history.place().unwrap());
        if below(10) == 0 {
            let copy = (history.clone(), had.clone(), false);
            clusters.push(copy);
        }
    }
    for (history, had, _) in &clusters {
        for place in clusters.iter().flat_map(|(_, had, _)| had) {
            assert_eq!(history.relation(*place) == Ancestor, had.contains(place), "{place} in {history:?}");
        }
    }
}

#[test]
fn a_history_has_the_documented_bytes() {
    let mut history = two_timelines();
    history.prune(1);
    let bytes: Vec<u8> = [5_u64, 9, 8].into_iter().flat_map(u64::to_le_bytes).collect();
    assert_eq!(history.encode(), bytes);
    assert_eq!(History::decode(&bytes).as_ref(), Some(&history));
    assert_eq!(History::decode(&bytes[..23]), None);
    assert_eq!(History::decode(&[&bytes, &bytes[8..]].concat()), None, "the indexes must rise");
    assert_eq!(History::decode(&two_timelines().encode()), Some(two_timelines()));
}

#[test]
fn only_the_exact_name_of_a_place_is_read() {
    assert_eq!(Place::parse("00000000000000ff-12"), Some(at(255, 12)));
    for text in ["ff-12", "00000000000000ff-012", "00000000000000ff", "00000000000000ff-12.part"] {
        assert_eq!(Place::parse(text), None, "{text}");
    }
}

#[test]
fn a_place_alone_advances_like_its_history() {
    let (mut history, mut place) = (History::default(), None);
    for (index, begins) in [(2, None), (3, Some(7)), (5, None), (5, Some(1)), (4, None), (7, Some(8)), (9, None)] {
        history.record(index, begins);
        place = Place::after(place, index, begins);
        assert_eq!(place, history.place());
    }
}
