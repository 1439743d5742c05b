use std::time::Duration;

use crate::Condition::{self, Abandoned, CutOff, DiskHangs, Hidden, Hung, Silent, Unchecked, Works};
use crate::{Group, Member, Observation, Product, State, Trouble, judge};

fn one_group(conditions: &[Condition], is_confirmed: Option<bool>) -> Observation {
    let member =
        |(number, condition): (usize, &Condition)| Member { name: format!("m{number}"), condition: *condition };
    Observation {
        members: (1..).zip(conditions).map(member).collect(),
        groups: vec![Group {
            voters: (0..conditions.len()).collect(),
            removed_voters: 0,
            is_vital: true,
            is_confirmed,
        }],
        recovery: "follow the runbook".to_owned(),
        ..Observation::default()
    }
}

#[test]
fn the_consequence_comes_first_and_then_one_action() {
    let cases: [(&[Condition], _, _, _); 12] = [
        (
            &[Works, Works, Works],
            true,
            State::Healthy,
            "Accepting writes. The cluster can tolerate one member failure.",
        ),
        (
            &[Works, Works, Silent],
            true,
            State::Degraded,
            "Writes work, but one more failure could make the cluster unavailable. Start m3.",
        ),
        (&[Works, Works, CutOff], true, State::Degraded, "unavailable. Check the network between m3 and the rest of"),
        (&[Works, Works, DiskHangs], true, State::Degraded, "unavailable. Check the disk of m3."),
        (&[Works, Works, Abandoned], true, State::Degraded, "unavailable. Add a replacement for m3"),
        (&[Works, Hidden, Hidden], true, State::Degraded, "Writes work. Find out why clients cannot reach m2 and m3"),
        (&[Works, Works, Unchecked], true, State::Unknown, "Find out why m3 could not be queried."),
        (&[CutOff, Silent, Silent], false, State::Down, "Writes have stopped. Start m2 or m3."),
        (&[CutOff, Silent, Silent, Silent, Silent], false, State::Down, "Start 2 of m2, m3, m4 and m5."),
        (&[CutOff, CutOff, Silent], false, State::Down, "Writes have stopped. Check the network between m1 and m2."),
        (&[Works, DiskHangs, Silent], true, State::Down, "Writes have stopped. Check the disk of m2."),
        (&[Silent, Silent, Unchecked], false, State::Unknown, "No member is responding"),
    ];
    for (conditions, is_confirmed, state, words) in cases {
        let health = judge(&one_group(conditions, Some(is_confirmed)));
        assert!(health.state == state && health.to_string().contains(words), "{conditions:?}: {health:?}");
    }
}

#[test]
fn a_sharded_cluster_has_stores_and_no_members() {
    let cases: [&[Condition]; 5] =
        [&[Works], &[Works; 3], &[Works, Works, Works, Works, Silent], &[Works, Works, Unchecked], &[Silent; 3]];
    for conditions in cases {
        let text = judge(&Observation { product: Product::Sharded, ..one_group(conditions, Some(true)) }).to_string();
        assert!(text.contains("store") && !text.contains("member"), "{text}");
    }
}

#[test]
fn a_process_that_runs_is_never_to_be_started() {
    for (conditions, is_confirmed, action) in [
        ([Works, Works, Hung], true, "Resume or restart m3, which is running but not responding."),
        ([CutOff, Hung, Hung], false, "Resume or restart m2 and m3, which are running but not responding."),
        ([CutOff, Silent, Hung], false, "Resume or restart m3, which is running but not responding."),
        ([CutOff, Hidden, Silent], false, "Check the network between m1 and m2."),
    ] {
        assert_eq!(judge(&one_group(&conditions, Some(is_confirmed))).action, action);
    }
}

#[test]
fn a_known_problem_comes_before_members_that_only_their_peers_reach() {
    let overdue =
        Trouble { stops_writes: false, what: "A backup is overdue.".to_owned(), action: "Fix it.".to_owned() };
    let seen = Observation { troubles: vec![overdue], ..one_group(&[Works, Hidden, Hidden], Some(true)) };
    assert_eq!(judge(&seen).action, "Fix it.");
}

#[test]
fn an_old_observation_is_not_the_present() {
    let old = Observation { age: Duration::from_secs(60), ..one_group(&[Works; 3], Some(true)) };
    assert_eq!(judge(&old).state, State::Unknown);
}

#[test]
fn a_group_that_not_all_writes_need_stops_only_its_keys() {
    let mut seen = one_group(&[Works, Works, Works, Silent, Silent], Some(true));
    let range =
        |voters: [usize; 3]| Group { voters: voters.into(), removed_voters: 0, is_vital: false, is_confirmed: None };
    seen.groups.extend([range([0, 1, 2]), range([0, 3, 4])]);
    assert!(judge(&seen).to_string().starts_with("Writes to some tenants have stopped. Start m4 or m5."));
    seen.product = crate::Product::Sharded;
    assert!(judge(&seen).to_string().starts_with("Writes to some keys have stopped. Start m4 or m5."));
}

#[test]
fn a_missing_majority_comes_before_other_troubles_and_these_before_a_missing_member() {
    let full = Trouble { stops_writes: true, what: "It is full.".to_owned(), action: "Delete.".to_owned() };
    let with = |conditions, is_confirmed| {
        judge(&Observation { troubles: vec![full.clone()], ..one_group(conditions, is_confirmed) })
    };
    assert!(with(&[CutOff, Silent, Silent], Some(false)).action.starts_with("Start"));
    assert_eq!(with(&[Works, Works, Silent], Some(true)).to_string(), "Writes are being rejected. It is full. Delete.");
}

/// In this model, members that run and are connected confirm reads, and those with a working disk also take writes.
#[test]
fn for_all_faults_of_five_members_the_verdict_is_true_and_its_advice_heals() {
    const FAULTS: [Condition; 4] = [Works, CutOff, DiskHangs, Silent];
    for case in 0..4_usize.pow(5) {
        let mut truth: Vec<Condition> = (0..5).map(|place| FAULTS[case >> (2 * place) & 3]).collect();
        for round in 0.. {
            let count = |faults: &[Condition]| truth.iter().filter(|fault| faults.contains(fault)).count();
            let (has_leader, spare) = (count(&[Works, DiskHangs]) >= 3, count(&[Works]).checked_sub(3));
            let shown: Vec<_> =
                truth.iter().map(|fault| if *fault == Works && !has_leader { CutOff } else { *fault }).collect();
            let health = judge(&one_group(&shown, Some(has_leader)));
            let expected = match spare {
                _ if count(&[Silent]) == 5 => State::Unknown,
                None => State::Down,
                Some(2) => State::Healthy,
                Some(_) => State::Degraded,
            };
            assert_eq!((health.state, health.spare), (expected, spare), "{truth:?}: {health}");
            if matches!(expected, State::Healthy | State::Unknown) {
                break;
            }
            let mended = [("Start", Silent), ("Check the disk", DiskHangs), ("Check the network", CutOff)];
            let mended = mended.into_iter().find(|(words, _)| health.action.starts_with(words)).map(|(_, fault)| fault);
            for (number, fault) in (1..).zip(&mut truth) {
                if Some(*fault) == mended
                    && (health.action.contains(&format!("m{number}")) || health.action.contains("more"))
                {
                    *fault = Works;
                }
            }
            assert!(round < 4, "case {case} does not heal: {truth:?}: {health}");
        }
    }
}

#[test]
fn a_broken_link_counts_if_a_failure_would_leave_nobody_to_lead() {
    let with = |members: usize, links: &[(usize, usize)]| {
        judge(&Observation { broken_links: links.to_vec(), ..one_group(&vec![Works; members], Some(true)) })
    };
    assert_eq!(
        with(3, &[(2, 0)]).to_string(),
        "Writes work, but one more failure could make the cluster unavailable. Check the network between m1 and m3."
    );
    assert_eq!((with(5, &[(0, 1)]).state, with(5, &[(0, 1)]).spare), (State::Degraded, Some(2)));
    assert_eq!(with(5, &[(0, 1), (0, 2)]).spare, Some(1));
}
