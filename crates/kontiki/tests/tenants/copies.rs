//! A copy of a cluster's data directory that keeps the original's backup destination.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::Site;
use crate::support::{refused, run, until};

/// The value of the key in the backup that a restore chooses, unless it refuses to choose.
fn restored_value(site: &Site, destination: &str) -> Option<String> {
    let restore = format!("tenant restore trial --replace --keep 0s --from {destination} --of shop");
    run(site.cluster.directory(), &site.words(&restore)).0.success().then(|| site.get("trial", "key"))
}

/// The snapshots and receipts of the tenant, in all its directories.
fn files(destination: &Path) -> Vec<PathBuf> {
    let entries = |path: &Path| std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let directories = entries(&destination.join("tenants/shop"));
    directories.flat_map(|directory| entries(&directory.join("backups"))).collect()
}

/// Whether a complete backup of the tenant has this value.
fn has_backup_with(destination: &Path, value: &str) -> bool {
    let has_value = |bytes: Vec<u8>| bytes.windows(value.len()).any(|window| window == value.as_bytes());
    let is_complete = |file: &&PathBuf| file.with_extension("ok").exists();
    files(destination).iter().filter(is_complete).any(|file| std::fs::read(file).is_ok_and(has_value))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_neither_expires_nor_replaces_the_backups_of_the_originals_tenants() {
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path().to_str().unwrap();
    let backup_to = format!("--backup-to={destination}");
    let flags = [backup_to.as_str(), "--backup-interval=1s", "--backup-retention=1s"];
    let mut original = Site::start(1, &flags).await;
    original.told("tenant create shop");
    original.told("ctl --tenant shop put key common");
    until("a backup has the key", || restored_value(&original, destination).as_deref() == Some("common"));
    assert!(original.cluster.terminate(0).await.success());

    let mut copy = Site::prepare(1, &flags);
    let data_dirs = [original.cluster.data_dir(0), copy.cluster.data_dir(0)];
    assert!(Command::new("cp").arg("-pR").args(data_dirs).status().unwrap().success());
    copy.cluster.add_flag(0, "--force-new-cluster".to_owned());
    copy.cluster.start_all().await;
    original.cluster.start_all().await;
    // A restore also refuses to choose while the other cluster's backup has a higher revision.
    for _ in 0..10 {
        original.insists("ctl --tenant shop put key production");
    }

    // The original's tenant stays idle, while the copy writes more backups than the retention policy keeps.
    for round in 0..4 {
        let value = format!("test{round}");
        copy.insists(&format!("ctl --tenant shop put key {value}"));
        until("the copy has a backup of its own", || has_backup_with(directory.path(), &value));
        let restored = restored_value(&original, destination);
        assert!(!restored.as_ref().is_some_and(|value| value.starts_with("test")), "{restored:?}");
    }
    until("the original has its own", || restored_value(&original, destination).as_deref() == Some("production"));

    // A manual backup goes to the branch of the cluster that it was taken from.
    let branch_of = |site: &Site| {
        let saved = site.json(&format!("backup now --tenant shop --to {destination}"));
        saved["file"].as_str().unwrap().split_once("/backups/").unwrap().0.to_owned()
    };
    assert_ne!(branch_of(&original), branch_of(&copy));
    assert_eq!(restored_value(&original, destination).unwrap(), "production");

    let new = Site::start(1, &[]).await;
    let error = refused(new.cluster.directory(), &new.words(&format!("tenant restore shop --from {destination}")));
    assert_eq!(error.matches("--backup ").count(), 2, "a new cluster cannot know which one is meant: {error}");
}
