//! Runs of the production store with its clients.

use std::time::Duration;

use kontiki_raft::NodeId;
use kontiki_sim::etcd::{Answer, EtcdSubject, History, Mix, Request, checks, standby};
use kontiki_sim::{Cluster, Plan, Profile, Subject, Violation};

fn run(plan: Plan, mix: Mix) -> Result<Cluster<EtcdSubject>, Violation> {
    let end = plan.duration;
    let mut cluster = Cluster::new(plan, EtcdSubject::new(mix), Vec::new())?;
    cluster.run_until(end)?;
    Ok(cluster)
}

/// Ends all faults and all work, and makes all checks.
fn finish(cluster: &mut Cluster<EtcdSubject>) -> Result<(), Violation> {
    cluster.heal_all()?;
    cluster.run_for(Duration::from_secs(10))?;
    cluster.subject_mut().finish_work();
    let all = members(cluster);
    assert!(cluster.converge(&all, Duration::from_secs(120))?, "{:#?}", cluster.describe());
    let probe = cluster.subject().probe(&all, Duration::from_secs(10)).unwrap();
    cluster.run_for(Duration::from_secs(10))?;
    probe.verdict(cluster.now(), &all)?;
    cluster.converge(&all, Duration::from_secs(60))?;
    cluster.check(&all)
}

/// The members of the group, as the leader sees them.
fn members(cluster: &Cluster<EtcdSubject>) -> Vec<NodeId> {
    let group = cluster.subject().groups()[0];
    let leader = cluster.leader(group).and_then(|leader| cluster.engine(leader));
    leader.and_then(|engine| engine.membership(group)).map(|members| members.members()).unwrap_or_default()
}

fn history(cluster: &Cluster<EtcdSubject>) -> History {
    cluster.subject().recorder().history().clone()
}

#[test]
fn in_a_calm_cluster_every_client_gets_on() {
    let mut cluster = run(Plan::calm(1, 3), Mix::calm(1)).unwrap();
    finish(&mut cluster).unwrap();
    let history = history(&cluster);
    let calls = |wanted: &dyn Fn(&Request) -> bool| history.calls.iter().filter(|call| wanted(&call.request)).count();
    assert!(calls(&|request| matches!(request, Request::Range { .. })) > 100);
    assert!(calls(&|request| matches!(request, Request::TxnRead(_))) > 5);
    assert!(calls(&|request| matches!(request, Request::Write(_))) > 100);
    assert!(calls(&|request| matches!(request, Request::KeepAlive(_))) > 5);
    for call in history.calls.iter().filter(|call| call.invoked > Duration::from_secs(5)) {
        assert!(!matches!(call.answer, Answer::NotDone(_)), "{call:?}");
        // A client that leaves while it holds a lock gives up a renewal.
        let gave_up = matches!(&call.answer, Answer::Unknown(why) if why == "the client went away");
        assert!(gave_up || !matches!(call.answer, Answer::Unknown(_)), "{call:?}");
    }
    assert!(history.watches.iter().any(|session| session.told.len() > 10));
    checks::all(&history, &limits()).unwrap();
}

#[test]
fn the_same_seed_gives_the_same_history() {
    let plan = || Plan { duration: Duration::from_secs(20), ..Plan::draw(3, Profile::Default) };
    let (one, other) = (run(plan(), Mix::drawn(3)).unwrap(), run(plan(), Mix::drawn(3)).unwrap());
    assert_eq!(history(&one), history(&other));
    assert_eq!(one.trace().fingerprint(), other.trace().fingerprint());
}

fn limits() -> checks::Limits {
    checks::Limits { election_timeout: Duration::from_secs(1), ..checks::Limits::default() }
}

#[test]
fn a_cutover_without_a_fence_is_noticed() {
    let violation = standby::run_without_fence(1).unwrap_err();
    let expected = [
        "at most one side accepts writes",
        "a promotion loses no acknowledged write",
        "both sides have the same keys at a revision",
        "a standby expires no lease",
    ];
    assert!(expected.contains(&violation.property), "{violation:?}");
}
