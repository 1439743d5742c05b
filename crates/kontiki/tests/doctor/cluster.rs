//! Members that are healthy, paused, killed or missing, and a quota that runs out.

use rustix::process::{Resource, getrlimit};

use super::{SLOWNESS, ctl, endpoints, finds, hammer, paste, program, put, until};
use crate::support::{Cluster, free_ports};

#[tokio::test]
async fn a_healthy_cluster_has_no_findings_and_is_not_changed() {
    let cluster = Cluster::start(3, &[]).await;
    let one = format!("--endpoints={}", cluster.client_url(0));
    ctl(&one, &["put", "a", "b"]).await;
    let hash = cluster.hash_kv(0, 0).await.unwrap();
    let mut arguments = vec![one.as_str(), SLOWNESS];
    if getrlimit(Resource::Nofile).maximum.is_some_and(|limit| limit < 2_048) {
        arguments.push("--ignore=open-files-low");
    }
    // A check that could not be made would find nothing, too.
    let gaps = |report: &super::Report| report.0["notChecked"].as_array().unwrap().len();
    let report = until(&arguments, |report| report.ids().is_empty() && gaps(report) == 2).await;
    assert!(report.did_not_check("--backup-to") && report.did_not_check("--data-dir"), "{report:?}");
    assert_eq!(report.0["members"].as_array().unwrap().len(), 3);
    let after = cluster.hash_kv(0, 0).await.unwrap();
    assert_eq!((after.hash, after.hash_revision), (hash.hash, hash.hash_revision));
}

#[tokio::test]
async fn members_that_hang_or_are_dead() {
    let mut cluster = Cluster::start(3, &[]).await;
    let all = endpoints(&cluster);
    let arguments = [all.as_str(), "--command-timeout=1s"];
    cluster.pause(0);
    let report = finds(&arguments, &[("member-down", "m0"), ("quorum-at-risk", "")]).await;
    assert!(report.commands("member-down").is_empty(), "a hung member is not to be replaced: {report:?}");

    cluster.kill(1);
    let report = finds(&arguments, &[("no-quorum", "1 of 3"), ("member-down", "m0"), ("member-down", "m1")]).await;
    assert_eq!(report.ids()[0], "no-quorum");
    assert!(report.commands("member-down").is_empty(), "no member can be removed now");
}

#[tokio::test]
async fn nobody_is_there() {
    let nowhere = format!("--endpoints=127.0.0.1:{}", free_ports(1)[0]);
    let (code, out, _) = program(&["doctor", &nowhere]).await;
    assert!(code == 1 && out.contains("1. CRITICAL unreachable") && out.contains("Not checked:"), "{out}");
}

#[tokio::test]
async fn a_learner_and_then_an_even_number_of_voters() {
    let mut cluster = Cluster::prepare(2, &[]);
    let flag = |index, name: &str| {
        cluster.flags(index).iter().find_map(|flag| flag.strip_prefix(name).map(str::to_owned)).unwrap()
    };
    let peers = [0, 1].map(|index| flag(index, "--listen-peer-urls="));
    cluster.add_flag(0, format!("--initial-cluster=m0={}", peers[0]));
    cluster.add_flag(1, "--initial-cluster-state=existing".to_owned());
    cluster.start_member(0).await;
    let first = format!("--endpoints={}", cluster.client_url(0));
    ctl(&first, &["member", "add", "m1", "--learner", "--peer-urls", &peers[1]]).await;
    finds(&[&first], &[("member-never-started", &peers[1])]).await;

    cluster.spawn(1);
    let report = finds(&[&first], &[("learner", "m1")]).await;
    // A learner is promoted only when it has caught up.
    paste(&format!("until {}; do sleep 1; done", report.commands("learner")[0])).await;
    finds(&[&first], &[("even-voters", "2 voting members")]).await;
}

#[tokio::test]
async fn history_fills_the_quota_and_the_commands_mend_it() {
    let cluster = Cluster::start(1, &["--quota-backend-bytes=4000000"]).await;
    let all = endpoints(&cluster);
    let writers = hammer(&cluster, "counter", "1");
    let deadline = tokio::time::Instant::now() + crate::support::PATIENCE;
    while cluster.status(0).await.is_none_or(|status| status.header.unwrap().revision < 1_000) {
        assert!(tokio::time::Instant::now() < deadline, "the writes do not arrive");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    drop(writers);
    while !cluster.kv(0).put(put("counter", vec![7; 50_000])).await.is_err_and(|why| why.message().contains("space")) {
        assert!(tokio::time::Instant::now() < deadline, "the quota is not reached");
    }
    let wanted = [("alarm-nospace", "m0"), ("quota-nearly-full", "4.0 MB"), ("history-not-compacted", "never")];
    let report = finds(&[&all], &wanted).await;
    for line in report.commands("alarm-nospace") {
        paste(line).await;
    }
    until(&[&all], |report| {
        !report.did_not_check("metrics") && wanted.iter().all(|(id, _)| !report.ids().contains(id))
    })
    .await;
    ctl(&all, &["put", "counter", "0"]).await;
}
