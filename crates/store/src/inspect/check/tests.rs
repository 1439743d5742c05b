#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use std::path::PathBuf;

use bytes::Bytes;
use kontiki_kv::{Command, Proposer};
use kontiki_log::{BatchProblem, Damage, Entry, Identity as LogIdentity};
use kontiki_raft::{HardState, Incarnation, LogPosition, TermRun};

use super::*;
use crate::entry::encode_entry;
use crate::options::InitialMember;

/// The directory of a member that has never written anything.
fn member() -> (tempfile::TempDir, StoppedMember) {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(dir.path().join("member/wal")).unwrap();
    let member = StoppedMember::open(dir.path(), None).unwrap();
    (dir, member)
}

/// A log with entries from `first` to 20. Those from 10 on have term 3, the others term 2.
fn group(first: u64) -> Recovered {
    let run = |term, first| TermRun { term: Term(term), first: Index(first) };
    let runs = if first < 10 { vec![run(2, first), run(3, 10)] } else { vec![run(3, first)] };
    Recovered {
        hard_state: HardState { term: Term(4), voted_for: None },
        compacted: LogPosition { index: Index(first - 1), term: Term(if first > 10 { 3 } else { 2 }) },
        runs,
        last: Index(20),
        gaps: Vec::new(),
    }
}

#[test]
fn a_checkpoint_must_overlap_with_the_log_and_agree_with_it() {
    let (_dir, member) = member();
    let ahead = "the state file (index 21) is ahead of the log (index 20) because a snapshot was installed";
    let other = |index, term| {
        format!(
            "the state file contains entry {index} from term {term}, but the log has a different term for that entry"
        )
    };
    for (first, state, severity, expected) in [
        (
            5,
            (3, 2),
            Severity::Repairable,
            "entries 4 to 4 are missing from both the log and the state file, which ends at index 3".into(),
        ),
        (
            5,
            (0, 0),
            Severity::Repairable,
            "entries 1 to 4 are missing from both the log and the state file, which ends at index 0".into(),
        ),
        (5, (4, 2), Severity::Note, String::new()),
        (5, (4, 1), Severity::Note, other(4, 1)),
        (5, (9, 2), Severity::Note, String::new()),
        (5, (9, 3), Severity::Note, other(9, 3)),
        (5, (10, 3), Severity::Note, String::new()),
        (5, (10, 2), Severity::Note, other(10, 2)),
        (5, (20, 3), Severity::Note, String::new()),
        (5, (21, 3), Severity::Note, ahead.into()),
    ] {
        let mut report = CheckReport::default();
        check_fit(&member, &mut report, Some(&BTreeMap::from([(GROUP, group(first))])), Some(state)).unwrap();
        match report.findings.first() {
            None => assert_eq!(expected, "", "{state:?}"),
            Some(found) => {
                assert_eq!((found.what.as_str(), found.severity), (expected.as_str(), severity), "{state:?}")
            }
        }
        assert_eq!(report.is_whole(), severity == Severity::Note);
    }
}

#[test]
fn a_member_that_has_taken_part_must_have_a_log() {
    let (dir, member) = member();
    let (none, other) = (BTreeMap::new(), BTreeMap::from([(GroupId(GROUP.0 + 1), group(5))]));
    for lived in [false, true] {
        if lived {
            std::fs::write(dir.path().join("member/started"), "").unwrap();
        }
        for (state, missing) in [(None, lived), (Some((0, 0)), lived), (Some((1, 1)), true)] {
            for log in [&none, &other] {
                let mut report = CheckReport::default();
                check_fit(&member, &mut report, Some(log), state).unwrap();
                assert_eq!(report.findings.len(), usize::from(missing), "{state:?}");
                if let Some(finding) = report.findings.first() {
                    assert!(finding.what.ends_with("is empty, but the member has already participated in its cluster"));
                    assert_eq!((finding.severity, finding.advice), (Severity::Fatal, LOG_GONE));
                }
            }
        }
    }
    let mut report = CheckReport::default();
    check_fit(&member, &mut report, None, Some((5, 1))).unwrap();
    check_fit(&member, &mut report, Some(&BTreeMap::from([(GROUP, group(5))])), None).unwrap();
    assert!(report.findings.is_empty(), "what cannot be read was already reported");
}

#[test]
fn each_finding_of_the_log_has_its_advice() {
    let (_dir, member) = member();
    let (file, offset, damage, error) = (PathBuf::from("x.log"), 9, Damage::NotASegment, String::from("EIO"));
    let lost = |needed| LogFinding::Lost {
        file: file.clone(),
        offset,
        group: GROUP,
        first: Index(1),
        last: Index(2),
        damage: damage.clone(),
        needed,
    };
    for (finding, severity, advice) in [
        (LogFinding::Cut { file: file.clone(), offset, problem: BatchProblem::NoMagic }, Severity::Note, NOTHING),
        (lost(false), Severity::Repairable, WATCH),
        (LogFinding::Needless { file: file.clone(), offset, damage: damage.clone() }, Severity::Repairable, WATCH),
        (lost(true), Severity::Repairable, FETCH),
        (LogFinding::Short { file: file.clone(), damage: damage.clone() }, Severity::Repairable, FETCH),
        (LogFinding::Restored { file: file.clone(), offset, damage: damage.clone() }, Severity::Repairable, START),
        (LogFinding::Ledger { file: file.clone(), offset, damage: damage.clone() }, Severity::Repairable, START),
        (
            LogFinding::Unreadable { file: file.clone(), offset, bytes: 1, error: error.clone() },
            Severity::Repairable,
            DISK,
        ),
        (LogFinding::Unrepaired { file: file.clone(), offset, error: error.clone() }, Severity::Repairable, DISK),
    ] {
        let mut report = CheckReport::default();
        let inspection = Inspection { findings: vec![finding.clone()], ..Inspection::default() };
        take_log(&member, None, inspection, &mut report);
        assert_eq!(report.findings, [Finding { severity, what: finding.to_string(), advice }]);
    }
}

#[test]
fn the_figures_are_those_of_the_log_and_its_owner_is_compared() {
    let (_dir, member) = member();
    let list = [InitialMember { name: "m0".into(), peer_urls: vec!["http://h:1".into()] }];
    let identity = Identity::founded("m0", &list, "t", Incarnation(5)).unwrap();
    let own = log_identity(&identity);
    let inspection = |found: Option<LogIdentity>| Inspection {
        identity: found,
        segments: 1,
        batches: 2,
        records: 3,
        entries: 4,
        bytes: 5,
        groups: BTreeMap::from([(GROUP, group(7))]),
        findings: Vec::new(),
    };
    let expected =
        LogFigures { segments: 1, batches: 2, records: 3, entries: 4, bytes: 5, compacted: 6, last: 20, term: 3 };
    let stranger = LogIdentity { member_id: own.member_id + 1, ..own };
    for (found, identity, fits) in [
        (Some(own), Some(&identity), true),
        (None, Some(&identity), true),
        (Some(stranger), None, true),
        (Some(stranger), Some(&identity), false),
    ] {
        let mut report = CheckReport::default();
        take_log(&member, identity, inspection(found), &mut report);
        assert_eq!((report.log, report.is_whole()), (Some(expected), fits));
        assert!(
            report.findings.iter().all(|finding| finding.severity == Severity::Fatal && finding.advice == RIGHT_DIR)
        );
    }
    let mut report = CheckReport::default();
    take_log(&member, None, Inspection::default(), &mut report);
    assert_eq!(report.log, Some(LogFigures::default()));
}

#[test]
fn entries_that_cannot_be_read_are_reported_up_to_a_limit() {
    let entry = |index, payload: &Bytes| Entry { index: Index(index), term: Term(1), payload: payload.clone() };
    let good = encode_entry(1, 1, &Proposer::Member, &Command::LeaseRevoke { id: 5 }, 0);
    let bad = Bytes::from_static(b"?");
    let seen = |group, entries: Vec<Entry>| Seen {
        segment: 3,
        offset: 4,
        sequence: 1,
        group,
        what: What::Entries {
            term: Term(1),
            first: Index(1),
            last: Index(9),
            bytes: 1,
            mended: false,
            entries: Some(entries),
        },
    };
    let mut found = Vec::new();
    look_at_entries(&seen(GroupId(GROUP.0 + 1), vec![entry(1, &bad)]), &mut Logged::new(), &mut found);
    look_at_entries(&seen(GROUP, vec![entry(1, &good)]), &mut Logged::new(), &mut found);
    assert!(found.is_empty());
    look_at_entries(&seen(GROUP, vec![entry(1, &good), entry(2, &bad)]), &mut Logged::new(), &mut found);
    assert!(found.len() == 1 && found[0].starts_with("log: entry 2 (segment 3, offset 4): "), "{found:?}");
    look_at_entries(&seen(GROUP, (3..60).map(|index| entry(index, &bad)).collect()), &mut Logged::new(), &mut found);
    assert_eq!(found.len(), 20);
}

#[test]
fn progress_is_reported_and_an_empty_directory_is_no_error() {
    let (dir, member) = member();
    drop(member);
    let mut steps = Vec::new();
    let report = check(dir.path(), None, &mut |step| steps.push(step)).unwrap();
    assert_eq!((steps.len(), report.findings.len(), report.findings[0].advice), (0, 1, REPLACE));
    assert!(
        report.findings[0].what.ends_with("member/identity: the identity file is missing"),
        "{:?}",
        report.findings
    );
    assert_eq!((report.identity, report.state), (None, None));
    std::fs::remove_dir(dir.path().join("member/wal")).unwrap();
    assert_eq!(check(dir.path(), None, &mut |_| ()).unwrap().log, None);
}
