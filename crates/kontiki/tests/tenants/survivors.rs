//! What the operator is told about tenants when members fail.

use std::time::Duration;

use serde_json::Value;

use super::Site;
use crate::support::{eventually, http_get, run, told, until};

#[tokio::test(flavor = "multi_thread")]
async fn the_check_before_a_forced_recovery_shows_which_survivor_has_more_of_a_tenant() {
    let mut site = Site::start(3, &[]).await;
    site.told("tenant create shop");
    site.told("ctl --tenant shop put key old");
    told(site.cluster.directory(), &["ctl", "--endpoints", &site.cluster.client_url(2), "--tenant=shop", "get", "key"]);
    site.cluster.kill(2);
    for _ in 0..5 {
        site.insists("ctl --tenant shop put key new");
    }
    (0..2).for_each(|at| site.cluster.kill(at));

    let check = |at: usize, format: &str| {
        let dir = site.cluster.data_dir(at);
        told(site.cluster.directory(), &["check", "--before-force", dir.to_str().unwrap(), "-w", format])
    };
    let last_index = |at: usize| {
        let report: Value = serde_json::from_str(&check(at, "json")).unwrap();
        let logs = report["tenantLogs"].as_array().unwrap();
        assert!(logs.len() == 2 && logs[0]["id"].is_null() && logs[1]["name"] == "shop", "{report}");
        logs[1]["lastIndex"].as_u64().unwrap()
    };
    let ahead = last_index(1);
    assert!(ahead >= last_index(2) + 5);
    let text = check(1, "simple");
    assert!(
        text.lines().any(|line| line.contains("tenant shop") && line.contains(&format!("index {ahead},"))),
        "{text}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_that_still_lacks_a_voter_counts_for_the_health_and_for_prestop() {
    let mut site = Site::start(3, &[]).await;
    site.told("tenant create shop");
    site.told("ctl --tenant shop put key value");
    let replica = site.dir("shop", 2);
    site.insists("ctl member remove m2");
    site.cluster.kill(2);
    std::fs::remove_dir_all(site.cluster.data_dir(2)).unwrap();
    let flags = site.cluster.flags(2);
    let peer_url = flags.iter().find_map(|flag| flag.strip_prefix("--listen-peer-urls=")).unwrap();
    site.insists(&format!("ctl member add m2 --learner --peer-urls {peer_url}"));
    site.cluster.add_flag(2, "--initial-cluster-state=existing".to_owned());
    site.cluster.spawn(2);
    until("the learner has the tenant", || replica.exists());

    // A file in place of its directory keeps the tenant from catching up there, and so from promoting the learner.
    site.cluster.kill(2);
    // A learner counts as caught up for an election timeout after its last response. The writes keep the group ticking.
    for _ in 0..15 {
        site.insists("ctl --tenant shop put key later");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    std::fs::remove_dir_all(&replica).unwrap();
    std::fs::write(&replica, "").unwrap();
    site.cluster.spawn(2);
    site.insists("ctl member promote m2");

    let status = |site: &Site| run(site.cluster.directory(), &site.words("ctl status")).1;
    until("the member is a voter", || !site.insists("ctl member list").contains("true"));
    until("the status has the tenant", || {
        status(&site).contains("one more failure could make the cluster unavailable")
    });
    let prestop = tokio::time::timeout(Duration::from_secs(5), http_get(site.cluster.client_port(0), "/prestop"));
    assert!(prestop.await.is_err(), "the tenant needs this member");
    site.cluster.kill(0);
    eventually(|| {
        let shown = status(&site);
        // The tenant may have promoted m2 meanwhile, which cannot serve it.
        let verdicts = ["Writes to some tenants have stopped. Start m0.", "Some tenants have no leader."];
        if verdicts.iter().any(|verdict| shown.contains(verdict)) { Ok(()) } else { Err(shown) }
    });

    site.cluster.start_member(0).await;
    site.cluster.kill(2);
    std::fs::remove_file(&replica).unwrap();
    site.cluster.start_member(2).await;
    until("the tenant has moved", || status(&site).contains("is healthy."));
}
