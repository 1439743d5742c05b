//! The sharded store's data directories, backup files and encrypted backups, as releases since 0.1.2 wrote them.

use super::fixture::{FROM_BACKUPS, Fixture};
use crate::stores::cluster::Store;
use crate::support::{http_get, wait_for};

/// Starts the stores on their recorded data directories.
fn started(fixture: &Fixture) -> [Store; 3] {
    let mut stores = [(); 3].map(|()| Store::new());
    let addresses = stores.each_ref().map(|store| store.address.clone());
    let join = format!("--join={}", addresses.join(","));
    // Some of the recorded metrics exist only with scheduled backups.
    let backup_to = format!("--backup-to={}", stores[0].place().join("backups").display());
    for (index, store) in stores.iter_mut().enumerate() {
        std::fs::rename(fixture.data_dir(index), store.data_dir()).unwrap();
        store.start(&[&join, &backup_to, &format!("--zone=z{index}")]);
    }
    stores.iter_mut().for_each(Store::until_ready);
    stores
}

/// Runs a restore command against a new cluster of one store.
fn restored(fixture: &Fixture, command: &str) -> Store {
    let store = Store::ready(&[]);
    fixture.run(&format!("{command} --endpoints={}", store.address));
    store
}

#[tokio::test(flavor = "multi_thread")]
async fn released_stores_keep_their_keys_keyspaces_ranges_and_metrics() {
    for fixture in Fixture::all("sharded") {
        let stores = started(&fixture);
        let endpoint = &stores[0].address;
        fixture.assert_matches("latest", endpoint);
        fixture.assert_matches("layout", endpoint);

        let port = endpoint.rsplit_once(':').unwrap().1.parse().unwrap();
        let released = fixture.recorded("metrics").as_array().unwrap();
        wait_for(async || {
            let text = http_get(port, "/metrics").await.map_err(|error| error.to_string())?;
            let mut names_and_kinds = released.iter().map(|metric| metric.as_str().unwrap());
            match names_and_kinds.find(|metric| !text.contains(&format!("# TYPE {metric}\n"))) {
                Some(lost) => Err(format!("the released metric {lost} is missing")),
                None => Ok(()),
            }
        })
        .await;

        let key = format!("--keyspace=shop --txn --endpoints={endpoint} k");
        fixture.retry(&format!("ranges put {key} new"));
        assert_eq!(fixture.retry(&format!("ranges get {key}")), "new\n");
    }
}

#[test]
fn released_backup_files_are_restored() {
    for fixture in Fixture::all("sharded") {
        let store = restored(&fixture, "ranges restore backup.file");
        fixture.assert_matches("latest", &store.address);
    }
}

#[test]
fn released_encrypted_backups_restore_a_point_in_time() {
    for fixture in Fixture::all("sharded") {
        let warnings = fixture.warnings(&format!("ranges backups verify --all {FROM_BACKUPS}"));
        assert!(warnings.contains("cannot confirm that these files all come from the same copy"), "{warnings}");
        let timestamp = fixture.recorded("earlier timestamp").as_str().unwrap();
        let earlier = restored(&fixture, &format!("ranges backups restore {FROM_BACKUPS} --time={timestamp}"));
        fixture.assert_matches("earlier", &earlier.address);
        let latest = restored(&fixture, &format!("ranges backups restore {FROM_BACKUPS}"));
        fixture.assert_matches("latest", &latest.address);
    }
}

#[test]
fn a_keyspace_that_a_release_has_deleted_is_recovered() {
    for fixture in Fixture::since("0.1.3", "sharded") {
        let stores = started(&fixture);
        fixture.retry(&format!("ranges keyspace undelete gone --endpoints={}", stores[0].address));
        fixture.assert_matches("undeleted", &stores[0].address);
    }
}
