#![allow(clippy::unwrap_used)]
use kontiki_api::rpc::{AlarmMember, AlarmType, Member, ResponseHeader, StatusResponse};
use kontiki_etcd_client::messages::Refusal;
use kontiki_etcd_client::trouble::Trouble;
use kontiki_etcd_health::peers::{Peer, PeerView};
use kontiki_etcd_health::status::MemberStatus;
use kontiki_health::notice::Notice;

use super::facts::{Answer, Facts};
use super::judge::judge;
use super::report::{Report, Role, Weight, json};
use super::{peers, screen};

fn member(id: u64) -> Member {
    Member {
        id,
        name: format!("m{id}"),
        peer_urls: vec![format!("http://p:{id}")],
        client_urls: vec![format!("http://c:{id}")],
        is_learner: false,
    }
}

fn answer(id: u64, change: impl Fn(&mut StatusResponse)) -> Answer {
    let mut status = StatusResponse {
        header: Some(ResponseHeader { cluster_id: 7, member_id: id, revision: 9, raft_term: 3 }),
        version: "3.7.1".into(),
        db_size: 1_000_000,
        db_size_quota: 2_000_000_000,
        leader: 1,
        raft_index: 100,
        raft_applied_index: 100,
        raft_term: 3,
        ..Default::default()
    };
    change(&mut status);
    Answer {
        endpoint: format!("http://c:{id}"),
        aliases: Vec::new(),
        relayed_for: None,
        status: Ok(MemberStatus::received(status, None)),
    }
}

fn gone(id: u64) -> Answer {
    Answer {
        endpoint: format!("http://c:{id}"),
        aliases: Vec::new(),
        relayed_for: None,
        status: Err(Trouble::away("Connection refused")),
    }
}

/// Asked without what it takes to be let in.
fn locked(id: u64) -> Answer {
    Answer {
        endpoint: format!("http://c:{id}"),
        aliases: Vec::new(),
        relayed_for: None,
        status: Err(Trouble::settings("it wants a certificate")),
    }
}

fn facts(answers: Vec<Answer>) -> Facts {
    Facts {
        members: Ok((1..=3).map(member).collect()),
        answers,
        alarms: Ok(Vec::new()),
        quorum: Ok(()),
        unheard: Vec::new(),
        broken_links: Vec::new(),
    }
}

fn well() -> Facts {
    facts((1..=3).map(|id| answer(id, |_| ())).collect())
}

fn problems(report: &Report) -> Vec<&str> {
    let problems = report.findings.iter().filter(|finding| finding.weight == Weight::Problem);
    problems.map(|finding| finding.what.as_str()).collect()
}

#[test]
fn a_cluster_that_is_well() {
    let report = judge(&well());
    assert!(report.healthy(), "{:?}", report.findings);
    assert_eq!((report.voters, report.reachable, report.quorum, report.spare), (3, 3, 2, Some(1)));
    let text = screen::draw(&report, false);
    assert_eq!(
        text,
        "Cluster 7 is healthy.\n3 of 3 voting members are responding. The leader is m1 (term 3). The cluster can \
         tolerate one member failure.\n\n* m1  0000000000000001  leader       3.7.1  1.0 MB  applied 100  \
         http://c:1\n\x20 m2  0000000000000002  follower     3.7.1  1.0 MB  applied 100  http://c:2\n\x20 m3  \
         0000000000000003  follower     3.7.1  1.0 MB  applied 100  http://c:3\n"
    );
    assert!(screen::draw(&report, true).contains("\x1b[32mhealthy\x1b[0m"));
    assert!(json(&report).to_string().starts_with("{\"healthy\":true,\"clusterID\":\"7\",\"leader\":\"1\","));
}

#[test]
fn one_member_is_gone() {
    let report = judge(&facts(vec![answer(1, |_| ()), answer(2, |_| ()), gone(3)]));
    assert_eq!(report.spare, Some(0));
    assert_eq!(problems(&report), ["m3 (3) cannot be reached at http://c:3: Connection refused"]);
    assert!(report.findings.iter().any(|finding| finding.what.contains("if one more voting member fails")));
}

#[test]
fn a_majority_is_gone() {
    let mut facts = facts(vec![answer(1, |status| status.leader = 0), gone(2), gone(3)]);
    facts.quorum = Err(Trouble::away("no answer within 5s"));
    let report = judge(&facts);
    assert_eq!((report.spare, report.writable), (None, Some(false)));
    let problems = problems(&report);
    assert!(problems.contains(&"the cluster has no leader"), "{problems:?}");
    let lost = "quorum is lost: 1 of 3 voting members are responding and 2 are required, so all writes fail";
    assert!(problems.contains(&lost), "{problems:?}");
    let text = screen::draw(&report, false);
    assert!(
        text.contains("Writes have stopped. Start m2 or m3.") && !text.contains("PROBLEM the cluster has no leader"),
        "{text}"
    );
}

#[test]
fn a_member_without_a_leader_is_named_and_only_the_text_has_its_runbook() {
    let report = judge(&facts(vec![answer(1, |_| ()), answer(2, |_| ()), answer(3, |status| status.leader = 0)]));
    assert_eq!(problems(&report), ["m3 is running but cannot reach the leader"]);
    let text = screen::draw(&report, false);
    assert!(text.ends_with("\n  Runbook: docs/etcd/runbooks/member-down.md\n"), "{text}");
    assert!(!json(&report).to_string().contains("docs/"));
}

/// Facts where no endpoint could be reached.
fn nothing(answer: Answer) -> Facts {
    let why = answer.status.clone().unwrap_err();
    Facts {
        members: Err(why.clone()),
        answers: vec![answer],
        alarms: Err(why.clone()),
        quorum: Err(why),
        unheard: Vec::new(),
        broken_links: Vec::new(),
    }
}

#[test]
fn nobody_answers() {
    let report = judge(&nothing(gone(1)));
    assert!(!report.healthy());
    assert_eq!((report.voters, report.spare, report.writable), (0, None, None));
    assert_eq!(problems(&report), ["http://c:1 could not be reached: Connection refused"]);
    let text = screen::draw(&report, false);
    assert!(text.starts_with("Cluster health is unknown: no endpoint could be reached.\n\nPROBLEM"), "{text}");
    assert!(text.contains("ETCDCTL_ENDPOINTS") && !text.contains("writes"), "{text}");
}

#[test]
fn what_the_command_line_lacks_says_nothing_about_the_cluster() {
    let report = judge(&nothing(locked(1)));
    assert!(!report.healthy() && !report.has_problems(), "{:?}", report.findings);
    assert!(!screen::draw(&report, false).contains("writes"));

    let report = judge(&facts(vec![answer(1, |_| ()), answer(2, |_| ()), locked(3)]));
    assert_eq!(report.spare, None, "the third may well run");
    assert!(report.findings.iter().all(|finding| finding.weight == Weight::Unknown), "{:?}", report.findings);

    let report = judge(&facts(vec![answer(1, |_| ()), locked(2), locked(3)]));
    assert_eq!((report.spare, report.writable), (None, Some(true)), "a quorum has confirmed a read");
    assert!(!report.healthy() && problems(&report).is_empty(), "{:?}", report.findings);
    let text = screen::draw(&report, false);
    assert!(
        text.contains("seems healthy, but some checks could not be run") && text.contains("is accepting writes"),
        "{text}"
    );
    assert!(json(&report).to_string().contains("\"writable\":true"));
}

#[test]
fn a_leader_that_has_lost_its_quorum_or_has_died_is_not_shown() {
    for answers in [vec![answer(1, |_| ()), gone(2), gone(3)], vec![gone(1), answer(2, |_| ()), answer(3, |_| ())]] {
        let report = judge(&Facts { quorum: Err(Trouble::away("timeout")), ..facts(answers) });
        assert_eq!(report.leader_name(), None);
        assert!(report.rows.iter().all(|row| row.role != Role::Leader));
    }
}

#[test]
fn a_cluster_that_confirms_no_read_is_not_called_healthy() {
    let report = judge(&Facts { quorum: Err(Trouble::away("timeout")), ..well() });
    assert!(screen::draw(&report, false).starts_with("Cluster 7 is not healthy. Writes have stopped."));
}

#[test]
fn a_corrupt_alarm_stops_writes_and_blames_only_a_current_member() {
    for (member_id, advises_replacement) in [(2, true), (9, false)] {
        let alarms = Ok(vec![AlarmMember { member_id, alarm: AlarmType::Corrupt as i32 }]);
        let report = judge(&Facts { alarms, ..well() });
        assert_eq!(report.writable, Some(false));
        assert_eq!(report.verdict.action.contains("replace"), advises_replacement);
    }
}

#[test]
fn members_that_must_have_confirmed_the_read_are_not_called_down() {
    let mut facts = facts(vec![answer(1, |_| ()), gone(2), gone(3)]);
    peers::merge(&mut facts, &PeerView::default());
    let report = judge(&facts);
    assert!(!report.healthy() && !report.has_problems(), "{:?}", report.findings);
}

#[test]
fn the_problems_of_a_member_that_only_its_peers_reach_are_reported() {
    let stalled = answer(3, |status| status.errors = vec![Notice::DiskHangs.to_string()]);
    let members = [(3, Peer::Running(Box::new(stalled.status.unwrap().to_etcd())))].into();
    let mut facts = facts(vec![answer(1, |_| ()), answer(2, |_| ()), gone(3)]);
    peers::merge(&mut facts, &PeerView { members, ..PeerView::default() });
    assert_eq!(judge(&facts).verdict.action, "Check the disk of m3.");
}

#[test]
fn the_peers_tell_that_a_member_with_an_unresolvable_name_is_down() {
    let unresolved = Answer { status: Err(Trouble::name("no such host")), ..gone(3) };
    let mut facts = facts(vec![answer(1, |_| ()), answer(2, |_| ()), unresolved]);
    let members = [(3, Peer::Unreachable("connection refused".into()))].into();
    peers::merge(&mut facts, &PeerView { members, ..PeerView::default() });
    assert_eq!(judge(&facts).verdict.action, "Start m3.");
}

#[test]
fn a_proxy_lists_itself() {
    let mut facts = facts(vec![answer(1, |_| ())]);
    facts.members = Ok(vec![Member { name: "proxy".into(), client_urls: vec!["p:1".into()], ..Default::default() }]);
    let report = judge(&facts);
    assert!(report.healthy(), "{:?}", report.findings);
    assert!(
        screen::draw(&report, false)
            .contains("is healthy.\nThe leader is 1 (term 3). The cluster is accepting writes.\n")
    );
}

#[test]
fn a_login_is_missing() {
    let mut facts = well();
    facts.alarms = Err(Trouble::refused("etcdserver: user name is empty", Refusal::UserEmpty));
    let report = judge(&facts);
    assert!(problems(&report).is_empty() && !report.healthy());
    assert!(report.findings[0].advice.contains("ETCDCTL_USER"), "{:?}", report.findings);
}

#[test]
fn a_member_with_a_diverged_tenant_directory_is_not_said_to_serve_tenants() {
    let error = "kontiki: tenants: cannot read the tenant directory: the local replica has diverged";
    let diverged = answer(3, |status| status.errors = vec![error.into()]);
    let report = judge(&facts(vec![answer(1, |_| ()), answer(2, |_| ()), diverged]));
    assert!(report.findings[0].what.starts_with("m3 cannot serve any tenant except the default one"));
    assert!(report.findings[0].advice.contains("split-brain.md"));
}

#[test]
fn lag_errors_versions_and_space() {
    let answers = vec![
        answer(1, |status| {
            status.raft_index = 5_000;
            status.raft_applied_index = 5_000;
        }),
        answer(2, |status| {
            status.version = "3.6.0".into();
            status.raft_applied_index = 5_000;
            status.errors = vec!["disk: write failed".into()];
        }),
        answer(3, |status| status.db_size = 1_900_000_000),
    ];
    let report = judge(&facts(answers));
    let problems = problems(&report);
    assert_eq!(problems, ["m3 is 4900 log entries behind the leader", "m2 reports: disk: write failed"]);
    let notes: Vec<&str> = report.findings[2..].iter().map(|finding| finding.what.as_str()).collect();
    assert_eq!(
        notes,
        ["members run different versions: 3.6.0, 3.7.1", "m3 has used 95% of its quota (1.9 GB of 2 GB)"]
    );
}

#[test]
fn alarms_clusters_and_new_members() {
    let mut facts = well();
    facts.alarms = Ok(vec![AlarmMember { member_id: 2, alarm: AlarmType::Nospace as i32 }]);
    facts.answers[2] = answer(3, |status| status.header.as_mut().unwrap().cluster_id = 8);
    let fresh = Member { id: 4, peer_urls: vec!["http://p:4".into()], is_learner: true, ..Default::default() };
    facts.members.as_mut().unwrap().push(fresh);
    let report = judge(&facts);
    let problems = problems(&report);
    assert!(problems.iter().any(|text| text.starts_with("NOSPACE alarm on m2")), "{problems:?}");
    assert!(problems.contains(&"the endpoints belong to different clusters: 7, 8"), "{problems:?}");
    assert!(problems.iter().any(|text| text.starts_with("member 4 was added but has never started")), "{problems:?}");
    assert_eq!(report.voters, 3, "a learner has no vote");
    assert_eq!(
        (report.reachable, report.rows[2].role),
        (2, Role::Unreachable),
        "the other cluster's member 3 is not ours"
    );
}

#[test]
fn the_reason_is_found_at_an_endpoint_in_another_spelling() {
    let report = judge(&facts(vec![
        answer(1, |_| ()),
        answer(2, |_| ()),
        Answer { endpoint: "c:3".into(), aliases: vec!["http://c:3".into()], ..gone(3) },
    ]));
    assert!(report.findings[0].what.ends_with("Connection refused"), "{:?}", report.findings);
}

#[test]
fn two_members_that_were_both_forced_to_go_on_alone_are_a_problem() {
    let answers = vec![answer(1, |_| ()), answer(2, |status| status.leader = 2)];
    let report = judge(&Facts { members: Ok(vec![member(1)]), ..facts(answers) });
    assert!(problems(&report)[0].starts_with("split brain: members 1 and 2 each lead"), "{:?}", report.findings);
}

#[test]
fn the_store_and_its_readers_have_the_same_mark_for_two_histories() {
    assert_eq!(kontiki_etcd_client::messages::HISTORY_CONFLICT, kontiki_store::HISTORY_CONFLICT);
}

#[test]
fn a_member_over_its_quota_takes_no_write_even_without_the_alarm() {
    let report = judge(&facts((1..=3).map(|id| answer(id, |status| status.db_size = 2_100_000_000)).collect()));
    assert_eq!((report.verdict.state, report.writable), (kontiki_health::State::Down, Some(false)));
}

#[test]
fn with_full_disks_no_line_says_that_writes_are_accepted() {
    let full = |status: &mut StatusResponse| status.errors = vec!["kontiki: a disk of this member is full".into()];
    let text = screen::draw(&judge(&facts(vec![answer(1, |_| ()), answer(2, full), answer(3, full)])), false);
    assert!(text.contains("Free up disk space on m2 and m3") && !text.contains("is accepting writes"), "{text}");
}

/// Members 1 and 2 report tenants with these voters. Member 3 is new, and has none of their data yet.
fn with_tenant_voters(voters: &[u64]) -> Facts {
    let error = Notice::TenantsMoving { groups: 5, voters: voters.to_vec() }.to_string();
    let reporting = |id| answer(id, |status| status.errors.push(error.clone()));
    facts(vec![reporting(1), reporting(2), answer(3, |_| ())])
}

#[test]
fn the_cluster_tolerates_only_as_many_failures_as_its_most_vulnerable_tenant() {
    // Member 9 has been removed.
    for voters in [&[1, 2][..], &[1, 2, 9]] {
        let mut facts = with_tenant_voters(voters);
        let report = judge(&facts);
        assert_eq!((report.verdict.state.word(), report.spare), ("degraded", Some(0)));
        assert_eq!(problems(&report).len(), 1, "one finding for both members");

        facts.answers[1] = gone(2);
        let report = judge(&facts);
        assert_eq!(report.verdict.consequence, "Writes to some tenants have stopped.");
        assert!(report.verdict.action.starts_with("Start m2."), "{}", report.verdict.action);
        assert_eq!((report.verdict.state.word(), report.writable), ("down", Some(false)));
    }
}

#[test]
fn tenants_are_down_only_if_no_member_sees_their_leader() {
    let missing = |id, name| answer(id, |status| status.errors.push(Notice::leaderless(&[name].into()).to_string()));
    let mut facts = facts((1..=3).map(|id| missing(id, "shop")).collect());
    assert_eq!(judge(&facts).verdict.state.word(), "down");
    facts.answers[0] = missing(1, "bank");
    assert_eq!(judge(&facts).verdict.state.word(), "degraded");
    facts.answers[0] = answer(1, |_| ());
    assert_eq!(judge(&facts).verdict.state.word(), "degraded");
    let unserved = Notice::TenantsUnserved("cannot serve 1 of the tenants".to_owned());
    facts.answers[0] = answer(1, |status| status.errors.push(unserved.to_string()));
    assert_eq!(judge(&facts).verdict.state.word(), "down");
}
