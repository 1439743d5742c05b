//! The etcd store's data directories, snapshots and encrypted backups, as releases since 0.1.2 wrote them.

use std::path::{Path, PathBuf};

use super::fixture::{FROM_BACKUPS, Fixture};
use crate::support::{Cluster, eventually, run, until};

const ROOT: &str = "--user=root:rootpw";

/// Starts the members on their recorded data directories.
async fn started(fixture: &Fixture, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::prepare(3, flags);
    for index in 0..cluster.size() {
        std::fs::rename(fixture.data_dir(index), cluster.data_dir(index)).unwrap();
    }
    cluster.start_all().await;
    cluster
}

/// Runs a restore command for a single new member, and starts that member.
async fn restored(fixture: &Fixture, command: &str) -> Cluster {
    let mut cluster = Cluster::prepare(1, &[]);
    let shared = ["--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls"];
    let mut flags = cluster.flags(0);
    flags.retain(|flag| shared.iter().any(|name| flag.starts_with(name)));
    fixture.run(&format!("{command} {}", flags.join(" ")));
    cluster.start_all().await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn released_members_keep_their_keys_users_leases_and_tenants() {
    for fixture in Fixture::all("etcd") {
        let mut cluster = started(&fixture, &[]).await;
        // Each member answers from its own state.
        for endpoint in cluster.endpoints() {
            for queries in ["default tenant", "shop", "other tenants"] {
                fixture.assert_matches(queries, &endpoint);
            }
        }
        let endpoint = cluster.client_url(0);
        fixture.retry(&format!("tenant undelete gone {ROOT} --endpoints={endpoint}"));
        fixture.assert_matches("undeleted", &endpoint);

        // New data is stored beside the old, and survives a crash with it. The recorded queries begin after this key.
        fixture.retry(&format!("ctl --tenant=shop put 0 new --endpoints={endpoint}"));
        (0..cluster.size()).for_each(|index| cluster.kill(index));
        cluster.start_all().await;
        fixture.assert_matches("shop", &endpoint);
        assert_eq!(fixture.retry(&format!("ctl --tenant=shop get 0 --endpoints={endpoint}")), "0\nnew\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn released_snapshots_are_restored() {
    for fixture in Fixture::all("etcd") {
        let cluster = restored(&fixture, "snapshot restore snapshot.db").await;
        fixture.assert_matches("default tenant", &cluster.client_url(0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn released_encrypted_backups_restore_a_point_in_time_and_a_tenant() {
    for fixture in Fixture::all("etcd") {
        fixture.run(&format!("backup verify --all {FROM_BACKUPS}"));
        let warnings = fixture.warnings(&format!("backup restore {FROM_BACKUPS} --data-dir=unrecorded"));
        assert!(warnings.contains("cannot confirm that these files all come from the same copy"), "{warnings}");
        let revision = fixture.recorded("earlier revision");
        let earlier = restored(&fixture, &format!("backup restore {FROM_BACKUPS} --revision={revision}")).await;
        fixture.assert_matches("earlier", &earlier.client_url(0));

        let latest = restored(&fixture, &format!("backup restore {FROM_BACKUPS}")).await;
        let endpoint = latest.client_url(0);
        fixture.assert_matches("default tenant", &endpoint);
        fixture.run(&format!("tenant restore shop {FROM_BACKUPS} {ROOT} --endpoints={endpoint}"));
        fixture.assert_matches("shop", &endpoint);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_standby_catches_up_and_is_promoted() {
    for fixture in Fixture::since("0.1.3", "etcd") {
        let cluster = started(&fixture, &[]).await;
        for endpoint in cluster.endpoints() {
            fixture.assert_matches("standby", &endpoint);
        }
        let endpoint = cluster.client_url(0);
        fixture.retry(&format!("ctl --tenant=shop put 0 new --endpoints={endpoint}"));
        fixture.run(&format!("standby promote --from={endpoint} --from-tenant=shop --to={endpoint} --tenant=standby"));
        let put = format!("ctl --tenant=standby put 0 newer --prev-kv --endpoints={endpoint}");
        assert_eq!(fixture.run(&put), "OK\n0\nnew\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn released_backups_restore_all_tenants_with_their_settings_and_change_logs() {
    for fixture in Fixture::since("0.1.3", "etcd") {
        let cluster = restored(&fixture, &format!("backup restore {FROM_BACKUPS}")).await;
        let endpoint = cluster.client_url(0);
        let warnings = fixture.warnings(&format!("tenant restore --all {FROM_BACKUPS} {ROOT} --endpoints={endpoint}"));
        let (_, later) = warnings.split_once("restoring locked together with the other tenants").expect(&warnings);
        assert!(later.contains("files of shop, standby may also come from different copies"), "{warnings}");
        let warnings = fixture.warnings(&format!("backup restore --all {FROM_BACKUPS} --without-ports --data-dir=all"));
        assert!(warnings.contains("default, locked, shop, standby together with the other tenants"), "{warnings}");
        fixture.assert_matches("shop", &endpoint);
        fixture.assert_matches("shop's settings", &endpoint);
    }
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    std::fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
}

/// Below feature level 1, only a token shows that a copy has written to the directory of a dormant tenant.
#[tokio::test(flavor = "multi_thread")]
async fn a_copys_token_in_one_tenants_directory_moves_the_whole_cluster_to_a_new_branch() {
    let fixture = Fixture::since("0.1.3", "etcd").next().unwrap();
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path();
    let to = format!("--backup-to={}", destination.display());
    let mut cluster = started(&fixture, &["--hold-feature-level", &to, "--backup-changes-interval=1s"]).await;
    fixture.retry(&format!("ctl --tenant=shop put 0 new --endpoints={}", cluster.client_url(0)));
    let claim = || {
        let mut claims =
            entries(&destination.join("tenants/shop")).into_iter().flat_map(|it| entries(&it.join("claims")));
        claims.find(|claim| claim.extension().is_none())
    };
    let branches = || entries(&destination.join("tenant-settings")).len();
    until("the tenant and the settings are saved", || claim().is_some() && branches() > 0);
    (0..cluster.size()).for_each(|index| cluster.kill(index));
    assert_eq!(branches(), 1);

    let own = claim().unwrap();
    let (serial, _nonce) = own.to_str().unwrap().rsplit_once('-').unwrap();
    std::fs::copy(&own, format!("{serial}-12345678")).unwrap();
    cluster.start_all().await;
    until("the settings have moved", || branches() == 2);
}

/// The first head of a directory must not vouch for the files that were there before.
#[tokio::test(flavor = "multi_thread")]
async fn a_restore_warns_until_it_starts_from_backups_of_feature_level_1() {
    let fixture = Fixture::since("0.1.3", "etcd").next().unwrap();
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path();
    let to = format!("--backup-to={}", destination.display());
    let mut cluster = started(&fixture, &["--hold-feature-level", &to, "--backup-changes-interval=1s"]).await;
    let put = format!("ctl --tenant=shop put 0 new --endpoints={}", cluster.client_url(0));
    let has =
        |name: &str| entries(&destination.join("tenants/shop")).iter().any(|it| !entries(&it.join(name)).is_empty());
    until("the tenant has a change log", || !fixture.retry(&put).is_empty() && has("changes"));
    let restart = async |cluster: &mut Cluster, flag: &str| {
        for index in 0..cluster.size() {
            cluster.kill(index);
            let flags = cluster.flags(index).into_iter().filter(|flag| flag != "--hold-feature-level");
            cluster.set_flags(index, flags.chain([flag.to_owned()]).collect());
        }
        cluster.start_all().await;
    };
    let warns_of_shop = || {
        let scratch = tempfile::tempdir().unwrap();
        let from = format!("--from={}", destination.display());
        eventually(|| {
            let (status, _, warnings) = run(scratch.path(), &["backup", "restore", "--all", "--without-ports", &from]);
            let is_named = |line: &str| line.contains("together with the other tenants") && line.contains("shop");
            if status.success() { Ok(warnings.lines().any(is_named)) } else { Err(warnings) }
        })
    };

    // This also waits until every tenant has a full backup.
    assert!(warns_of_shop());
    restart(&mut cluster, "--backup-interval=1h").await;
    until("the tenant has a head", || !fixture.retry(&put).is_empty() && has("heads"));
    // The first backup of level 1 may already be marked. Without that mark, only the heads could end the warning.
    (0..cluster.size()).for_each(|index| cluster.pause(index));
    for directory in entries(&destination.join("tenants/shop")) {
        entries(&directory.join("recorded")).into_iter().for_each(|mark| std::fs::remove_file(mark).unwrap());
    }
    assert!(warns_of_shop());
    restart(&mut cluster, "--backup-interval=1s").await;
    until("the warning has ended", || !fixture.retry(&put).is_empty() && !warns_of_shop());
}
