//! Runs the pages on moving a data directory and on cloning a cluster.

use rustix::process::Signal;

use super::{administrator, start, without_root};
use crate::runbooks::page::Section;
use crate::runbooks::shell::Shell;
use crate::stores::cluster::{Store, client, status, until_voters};
use crate::support::AGE_KEY;

#[tokio::test(flavor = "multi_thread")]
async fn a_store_keeps_its_id_and_its_data_in_a_moved_directory() {
    let dir = tempfile::tempdir().unwrap();
    let (mut stores, shell) = start(dir.path()).await;
    let configuration = format!(
        "data-dir: {}\nlisten: {}\npeer-listen: {}\nzone: c\n{}",
        stores[2].data_dir().display(),
        stores[2].address,
        stores[2].peer_address,
        shell.run("cat common.yaml")
    );
    std::fs::write(shell.home.join("store.yaml"), configuration).unwrap();
    shell.run("kontiki ranges put greeting hello");

    let home = shell.home.display().to_string();
    let old_parent = stores[2].place().display().to_string();
    let mut page = Section::page("sharded/move-data-directory.md");
    let mut next_step = || {
        without_root(&page.commands())
            .replace("/var/lib/kontiki-store", &old_parent)
            .replace("/mnt/ssd", &format!("{home}/ssd"))
            .replace("/etc/kontiki", &home)
    };
    shell.until(&next_step(), |is_healthy, _| is_healthy);
    stores[2].end(Signal::TERM);
    shell.run(&next_step());
    let checked = shell.run(&next_step());
    assert!(checked.contains("store 3 of cluster") && checked.contains("ssd/kontiki/data is intact"), "{checked}");
    shell.run(&next_step());
    let moved = shell.start("kontiki store --config-file store.yaml --report-interval=50ms");
    moved.line_with("ready to serve client requests");
    shell.until(&next_step(), |is_healthy, said| is_healthy && said.contains("3 of 3 stores up"));
    shell.run(&next_step());
    assert!(!stores[2].data_dir().exists());
    until_voters(&client(&stores, administrator(&shell)), &[1, 2, 3]).await;

    // Without the first store, there is a quorum only if the moved store takes part.
    stores[0].end(Signal::TERM);
    shell.until("kontiki ranges put later 1", |is_done, _| is_done);
    assert_eq!(shell.run("kontiki ranges get greeting"), "hello\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_neither_joins_the_original_nor_writes_to_its_backups() {
    let dir = tempfile::tempdir().unwrap();
    let mut shell = Shell::new(dir.path());
    let destination = dir.path().join("backups").display().to_string();
    let key = shell.home.join("backup.key").display().to_string();
    std::fs::write(&key, AGE_KEY).unwrap();
    let original = [Store::ready(&[&format!("--backup-to={destination}"), &format!("--backup-age-key-file={key}")])];
    // The operator's terminal is set up for the original, so the page's first step is needed.
    shell.variables.extend([
        ("KONTIKI_ENDPOINTS", original[0].address.clone()),
        ("KONTIKI_STORE_JOIN", original[0].address.clone()),
        ("KONTIKI_STORE_BACKUP_TO", destination.clone()),
        ("KONTIKI_STORE_BACKUP_AGE_KEY_FILE", key),
    ]);
    shell.run("kontiki ranges keyspace create shop; kontiki ranges put greeting hello --txn --keyspace shop");
    shell.until("kontiki ranges backups now", |is_saved, _| is_saved);

    let addresses = Store::new();
    let mut page = Section::page("sharded/clone-cluster.md");
    let ready = page.quotes("ready to serve client requests");
    let clear = page.commands();
    let mut next_step = || {
        let commands = page
            .commands()
            .replace("--peer-listen 127.0.0.1:3380", &format!("--peer-listen={}", addresses.peer_address))
            .replace(" 127.0.0.1:3379", &format!("={}", addresses.address))
            .replace("/var/backups/kontiki", &destination);
        format!("{clear}\n{commands}")
    };
    let clone = shell.start(&next_step());
    clone.line_with(ready);
    shell.run(&next_step());
    let report = shell.until(&next_step(), |is_done, said| is_done && said.ends_with("hello\n"));

    let cluster = status(&client(&original, None)).await;
    assert!(!report.contains(&cluster.cluster.to_string()), "{report}");
    assert_eq!(cluster.stores.len(), 1);
    shell.run(&format!("kontiki ranges --endpoints {} put greeting changed --txn --keyspace shop", addresses.address));
    assert_eq!(shell.run("kontiki ranges get greeting --txn --keyspace shop"), "hello\n");
    // A clone that had the original's destination would write to it now.
    shell.refused(&format!("kontiki ranges --endpoints {} backups now", addresses.address));
    let entries = std::fs::read_dir(&destination).unwrap();
    let names: Vec<String> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    assert_eq!(names, [format!("ranges-{}", cluster.cluster)]);
}
