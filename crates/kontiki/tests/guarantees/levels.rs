//! What both stores tell about their feature level, and what they refuse while it is held.

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::etcd::ETCD;
use super::sharded::Sharded;
use crate::support::eventually;

const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Waits until the JSON output of a command has these values.
#[track_caller]
fn expect(cluster: &Cluster, tool: &str, words: &[&str], expected: &[(&str, Value)]) {
    eventually(|| {
        let text = cluster.tool(tool, &[words, &["-w", "json"]].concat())?;
        let report: Value = serde_json::from_str(&text).map_err(|_| text.clone())?;
        if expected.iter().all(|(path, value)| report.pointer(path) == Some(value)) { Ok(()) } else { Err(text) }
    });
}

fn release_hold(cluster: &mut Cluster) {
    cluster.members[0].holds_level = false;
    cluster.restart(0);
}

#[test]
fn the_etcd_store_shows_its_level_and_refuses_features_above_it() {
    let mut cluster = Cluster::with_held_level(&ETCD);
    let held = [("/featureLevel", json!(0)), ("/featureLevelHeld", json!(true)), ("/rollbackPossible", json!(true))];
    expect(&cluster, "ctl", &["status"], &held);
    expect(&cluster, "ctl", &["status"], &[("/members/2/release", json!(RELEASE))]);
    let refusal = cluster.tool("tenant", &["create", "shop"]).unwrap_err();
    assert!(refusal.contains("restart m0 without --hold-feature-level"), "{refusal}");
    cluster.tool("ctl", &["downgrade", "validate", "0.1.3"]).unwrap();

    release_hold(&mut cluster);
    expect(&cluster, "ctl", &["status"], &[("/featureLevel", json!(1)), ("/rollbackPossible", json!(false))]);
    let refusal = cluster.tool("ctl", &["downgrade", "validate", "0.1.3"]).unwrap_err();
    assert!(refusal.contains("requires 0.1.4 or later"), "{refusal}");
    cluster.until_level_is_committed();
    cluster.kill(2);
    cluster.until_serves(0);
    eventually(|| cluster.tool("tenant", &["create", "shop"]).or_else(|_| cluster.tool("tenant", &["show", "shop"])));
}

#[test]
fn the_sharded_store_shows_its_level_and_refuses_features_above_it() {
    let mut cluster = Cluster::with_held_level(&Sharded);
    let level = |level: u32, is_held: bool| {
        [
            ("/feature_level/level", json!(level)),
            ("/feature_level/held", json!(is_held)),
            ("/feature_level/rollback_possible", json!(is_held)),
            ("/feature_level/stores/2/release", json!(RELEASE)),
        ]
    };
    expect(&cluster, "ranges", &[], &level(0, true));
    cluster.tool("ranges", &["keyspace", "create", "shop"]).unwrap();
    let refusal = cluster.tool("ranges", &["keyspace", "delete", "shop"]).unwrap_err();
    assert!(refusal.contains("without --hold-feature-level"), "{refusal}");

    release_hold(&mut cluster);
    expect(&cluster, "ranges", &[], &level(1, false));
    cluster.until_level_is_committed();
    cluster.kill(2);
    cluster.until_serves(0);
    cluster.tool("ranges", &["keyspace", "delete", "shop"]).unwrap();
}

/// The member cannot join at this level, and must still get the list of members, by which it detects the split brain.
#[test]
#[ignore = "needs the builds of clients/upgrade"]
fn an_old_member_that_is_forced_to_continue_alone_detects_an_upgraded_cluster() {
    let release = crate::released::releases_since("0.1.3")[0].commit;
    let mut cluster = Cluster::of_release(&ETCD, release);
    cluster.stop(0);
    let (data, copy) = (cluster.members[0].path("data"), cluster.members[0].path("copy"));
    assert!(std::process::Command::new("cp").args(["-a", &data, &copy]).status().unwrap().success());
    cluster.members.iter_mut().for_each(|member| member.release = None);
    cluster.start(0);
    cluster.restart(1);
    cluster.restart(2);
    cluster.until_level_is_committed();

    cluster.lose_disk(0);
    std::fs::rename(copy, data).unwrap();
    cluster.members[0].release = Some(release);
    let before = cluster.output(0).len();
    cluster.driver.recover(&mut cluster);
    crate::support::until("it detects the split brain", || cluster.output(0)[before..].contains("split brain"));
}

/// These stores never promise the level that the survivor commits, and must still learn that they have been removed.
#[test]
#[ignore = "needs the builds of clients/upgrade"]
fn after_an_upgrade_old_stores_can_neither_return_from_a_recovery_nor_join() {
    let mut cluster = Cluster::of_release(&Sharded, crate::released::releases_since("0.1.3")[0].commit);
    cluster.members[0].release = None;
    cluster.restart(0);
    cluster.until_whole();
    cluster.all().for_each(|at| cluster.kill(at));
    cluster.driver.recover(&mut cluster);
    crate::support::until("the level has risen", || cluster.has_raised_level(0));
    for at in [1, 2] {
        let before = cluster.output(at).len();
        cluster.start(at);
        crate::support::until("it learns of its removal", || cluster.output(at)[before..].contains("was removed"));
        cluster.forget(at);
    }
    std::fs::remove_dir_all(cluster.members[1].path("data")).unwrap();
    let refusal = cluster.refused_start(1);
    assert!(refusal.contains("the cluster is at feature level 1"), "{refusal}");
}
