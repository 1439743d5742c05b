//! Two of three members return on old copies of their data, and get so far ahead that they send the third one a snapshot.

use std::process::Command;
use std::time::{Duration, Instant};

use super::Site;
use crate::support::{run, told, until};

/// `scope` has the flag that selects the tenant, if any. `directory` is what the two members put back.
async fn the_third_member_keeps_its_data(scope: &str, directory: &str) {
    let mut site = Site::start(3, &["--snapshot-catchup-entries=1"]).await;
    site.insists("tenant create shop");
    site.insists(&format!("ctl {scope}put key common"));
    let data = |site: &Site, at: usize| site.cluster.data_dir(at).join(directory);
    let aside = |site: &Site, at: usize| site.cluster.directory().join(format!("aside{at}"));
    for at in [0, 1] {
        assert!(site.cluster.terminate(at).await.success());
        assert!(Command::new("cp").arg("-a").args([data(&site, at), aside(&site, at)]).status().unwrap().success());
        site.cluster.start_member(at).await;
    }
    site.insists(&format!("ctl {scope}put key acknowledged"));
    let third = site.cluster.client_url(2);
    told(site.cluster.directory(), &format!("ctl --endpoints {third} {scope}get key").split(' ').collect::<Vec<_>>());
    for at in [2, 0, 1] {
        assert!(site.cluster.terminate(at).await.success());
    }

    for at in [0, 1] {
        std::fs::remove_dir_all(data(&site, at)).unwrap();
        std::fs::rename(aside(&site, at), data(&site, at)).unwrap();
    }
    for at in [0, 1] {
        site.cluster.spawn(at);
    }
    // A snapshot makes a checkpoint, after which the log is cut once the third member counts as down.
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(5) {
        for _ in 0..10 {
            site.insists(&format!("ctl {scope}put key later"));
        }
    }
    for at in [0, 1] {
        let save = format!("snapshot save {scope}saved{at}.db --endpoints {}", site.cluster.client_url(at));
        until("a snapshot is saved", || run(site.cluster.directory(), &Vec::from_iter(save.split(' '))).0.success());
    }

    site.cluster.spawn(2);
    until("the third member records the fork", || data(&site, 2).join("forks").exists());
    assert!(site.cluster.log(2).contains("discarded a snapshot that lacks"), "{}", site.cluster.log(2));
    assert_eq!(site.insists(&format!("ctl {scope}get key --print-value-only")).trim(), "later");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_the_default_tenant_does_not_replace_acknowledged_writes() {
    the_third_member_keeps_its_data("", "member").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_a_named_tenant_does_not_replace_acknowledged_writes() {
    the_third_member_keeps_its_data("--tenant shop ", "member/tenants").await;
}
