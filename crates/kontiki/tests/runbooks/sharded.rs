//! Runs the commands in the sharded store's runbooks. The submodules run those of its task pages.

mod production;
mod tasks;

use kontiki_shards::{Space, TxnOptions};
use rustix::process::Signal;

use super::page::Section;
use super::shell::Shell;
use crate::stores::cluster::{Store, client, until_voters};
use crate::support::wait_for;

fn runbook(name: &str) -> Section {
    Section::page(&format!("sharded/runbooks/{name}.md"))
}

/// The same commands for a user who owns all files.
fn without_root(commands: &str) -> String {
    let privileges = ["sudo -u kontiki ", "sudo ", "-o kontiki -g kontiki ", "-o root -g kontiki "];
    privileges.iter().fold(commands.to_owned(), |commands, words| commands.replace(words, ""))
}

/// The flags of a store that the pages leave out.
fn flags(store: &Store) -> String {
    format!(
        "--data-dir={} --listen={} --peer-listen={} --report-interval=50ms",
        store.data_dir().display(),
        store.address,
        store.peer_address
    )
}

/// Three stores in three zones with backups, and the terminal of their operator.
async fn start(dir: &std::path::Path) -> ([Store; 3], Shell) {
    let mut stores = [(); 3].map(|()| Store::new());
    let mut shell = Shell::new(dir);
    let endpoints = stores.each_ref().map(|store| &store.address[..]).join(",");
    let destination = dir.join("backups").display().to_string();
    let to = format!("--backup-to={destination}");
    let first = stores[0].join();
    for (store, zone) in stores.iter_mut().zip(["--zone=a", "--zone=b", "--zone=c"]) {
        store.start(&[zone, &to, "--backup-changes-interval=1s", &first][..if zone == "--zone=a" { 3 } else { 4 }]);
        store.until_ready();
    }
    until_voters(&client(&stores, None), &[1, 2, 3]).await;
    shell.variables.extend([("KONTIKI_ENDPOINTS", endpoints), ("DESTINATION", destination)]);
    (stores, shell)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_zone_a_disk_and_then_a_majority_are_lost() {
    let dir = tempfile::tempdir().unwrap();
    let (mut stores, shell) = start(dir.path()).await;
    let first = Section::page("sharded/runbooks.md")
        .commands()
        .replace("10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379", "$KONTIKI_ENDPOINTS");
    shell.run("kontiki ranges put greeting hello");
    shell.until(&first, |is_healthy, said| is_healthy && said.contains("survives the loss of any one zone"));

    stores[2].end(Signal::KILL);
    let mut zone = runbook("zone-lost");
    let symptom = zone.quotes("does not survive the loss of zone");
    shell.until(&zone.commands(), |_, said| said.contains(symptom));

    let mut disk = runbook("disk-lost");
    shell.until(&disk.commands(), |is_done, said| is_done && said.contains("down"));
    let parent = stores[2].place().display().to_string();
    shell.run(&without_root(&disk.commands()).replace("/var/lib/kontiki-store", &parent));
    let configuration = format!("--zone=c --backup-to=$DESTINATION {}", flags(&stores[2]));
    let replace = disk.commands().replace(" ID", " 3").replace("--config-file /etc/kontiki/store.yaml", &configuration);
    let successor = shell.start(&replace);
    until_voters(&client(&stores, None), &[1, 2, 4]).await;
    shell.until(&disk.commands(), |is_healthy, _| is_healthy);
    let recovered = zone.quotes("survives the loss of any one zone");
    shell.until(&zone.commands(), |_, said| said.contains(recovered));

    drop(successor);
    stores[1].end(Signal::KILL);
    let mut quorum = runbook("quorum-lost");
    let symptom = quorum.quotes("Writes have stopped.");
    shell.until(&quorum.commands(), |_, said| said.contains(symptom));
    let preview = quorum.commands().replace("ID ID", "2 4");
    shell.until(&preview, |is_done, said| is_done && said.contains("Nothing was changed"));
    let recover = quorum.commands().replace("ID ID", "2 4");
    shell.until(&recover, |is_done, _| is_done);
    assert_eq!(shell.run("kontiki ranges get greeting"), "hello\n");
    shell.until(&quorum.commands(), |is_saved, _| is_saved);
    let verification = quorum.commands();
    shell.until(&verification, |is_healthy, said| !is_healthy && said.contains("only 1 serving store"));
    let to = format!("--backup-to={}", dir.path().join("backups").display());
    let _added = ["--zone=b", "--zone=c"].map(|zone| Store::ready(&[zone, &to, &stores[0].join()]));
    shell.until(&verification, |is_healthy, _| is_healthy);
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_fail_a_keyspace_is_damaged_and_then_everything_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let (stores, mut shell) = start(dir.path()).await;
    shell.run("kontiki ranges keyspace create shop; kontiki ranges put order paid --txn --keyspace shop");
    shell.until("kontiki ranges backups list --from $DESTINATION", |has_one, _| has_one);

    let mut failing = runbook("backup-failing");
    let destination = dir.path().join("backups");
    std::fs::rename(&destination, dir.path().join("away")).unwrap();
    std::fs::write(&destination, "the mount is gone").unwrap();
    shell.run("kontiki ranges put later 1 --txn");
    let symptom = failing.quotes("Cannot save changes to the change log");
    shell.until("kontiki ranges", |_, said| said.contains(symptom));
    std::fs::remove_file(&destination).unwrap();
    std::fs::rename(dir.path().join("away"), &destination).unwrap();
    shell.run(&failing.commands());
    assert!(shell.run(&failing.commands()).contains(failing.quotes("all intact")));

    let before = client(&stores, None).timestamp().await.unwrap().to_string();
    shell.run("kontiki ranges delete order --txn --keyspace shop");
    let mut deletion = runbook("accidental-deletion");
    assert!(shell.run(&deletion.commands()).contains("delete\torder"));
    shell.until(&deletion.commands().replace("TIMESTAMP", &before), |is_done, _| is_done);
    assert_eq!(shell.run("kontiki ranges get order --txn --keyspace shop-before"), "paid\n");
    shell.run(&deletion.commands().replace("TIMESTAMP", &before));
    assert_eq!(shell.run(&deletion.commands()), "paid\n");

    drop(stores);
    let new = Store::ready(&[]);
    shell.variables.push(("KONTIKI_ENDPOINTS", new.address.clone()));
    let mut restore = Section::under("sharded/restore.md", "Restore a whole cluster");
    shell.run(&restore.commands());
    shell.run(&restore.commands());
    shell.until(&restore.commands(), |is_healthy, _| is_healthy);
    assert_eq!(shell.run("kontiki ranges get later --txn"), "1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_is_down_comes_back_damaged_and_is_then_full() {
    let dir = tempfile::tempdir().unwrap();
    let (mut stores, shell) = start(dir.path()).await;
    let to = format!("--backup-to={}", dir.path().join("backups").display());
    let raw = client(&stores, None).raw(Space::Plain);
    let mut random = kontiki_world::Random::new(1);
    let value: Vec<u8> = (0..20_000).flat_map(|_| random.next_u64().to_le_bytes()).collect();
    raw.put("large", &value).await.unwrap();
    shell.run("kontiki ranges put greeting hello");
    // Only a store that has applied a write can answer for it.
    shell.run("kontiki ranges zones --prefer c");
    shell.until("kontiki ranges list -w json", |_, said| {
        let list: serde_json::Value = serde_json::from_str(said).unwrap();
        list["ranges"].as_array().unwrap().iter().all(|range| range["leader"] == 3)
    });
    raw.get("large").await.unwrap();

    stores[2].end(Signal::TERM);
    let mut down = runbook("store-down");
    down.quotes("--dead-after");
    let symptom = down.quotes("Store 3 is down");
    shell.until("kontiki ranges", |is_healthy, said| !is_healthy && said.contains(symptom));

    let tables = stores[2].data_dir().join("tables").read_dir().unwrap().map(|file| file.unwrap().path());
    let largest = tables.max_by_key(|file| file.metadata().unwrap().len()).unwrap();
    let mut bytes = std::fs::read(&largest).unwrap();
    bytes[value.len() / 2] ^= 1;
    std::fs::write(&largest, bytes).unwrap();
    stores[2].start(&["--zone=c", &to]);
    stores[2].until_ready();
    let mut corruption = runbook("data-corruption");
    let symptom = corruption.quotes("found a corrupt data block");
    wait_for(async || {
        assert!(raw.get("large").await.ok().is_none_or(|found| found.unwrap() == value));
        stores[2].log().contains(symptom).then_some(()).ok_or_else(|| stores[2].log())
    })
    .await;
    shell.until(&corruption.commands(), |is_healthy, _| is_healthy);
    shell.until(&down.commands(), |is_healthy, _| is_healthy);
    let repaired = wait_for(async || raw.get("large").await.map_err(|error| format!("{error:?}"))).await;
    assert!(repaired.unwrap() == value, "the value differs after the repair");

    let mut full = runbook("store-full");
    stores[2].end(Signal::TERM);
    stores[2].start(&["--zone=c", &to, &format!("{}=64KiB", full.quotes("--quota-bytes"))]);
    let error = full.quotes("store 3 is full");
    shell.until("kontiki ranges put more 1", |is_done, said| !is_done && said.contains(error));
    let finding = full.quotes("Store 3 is over its quota");
    shell.until("kontiki ranges", |_, said| said.contains(finding));
    shell.until("kontiki ranges get greeting", |_, said| said == "hello\n");
    shell.until(&full.commands(), |is_done, _| is_done);
    shell.until("kontiki ranges delete large", |is_done, _| is_done);
    shell.until("kontiki ranges put more 1", |is_done, _| is_done);
    shell.run("kontiki ranges keyspace create shop");
    shell.run(&full.commands());
    shell.until(&full.commands(), |is_healthy, _| is_healthy);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hot_key_is_found_by_halving_its_range() {
    let dir = tempfile::tempdir().unwrap();
    let stores = [Store::ready(&[])];
    let mut shell = Shell::new(dir.path());
    shell.variables.push(("KONTIKI_ENDPOINTS", stores[0].address.clone()));
    let raw = client(&stores, None).raw(Space::Plain);
    let load = tokio::spawn(async move {
        loop {
            drop(raw.get("hot").await);
        }
    });
    let mut page = runbook("hot-range");
    shell.run(&page.commands());
    shell.run(&page.commands().replace("KEY", "h i"));
    shell.until(&format!("{} -w json", page.commands()), |_, said| {
        let list: serde_json::Value = serde_json::from_str(said).unwrap();
        let ranges = list["ranges"].as_array().unwrap();
        let hottest = ranges.iter().max_by_key(|range| range["requests_per_second"].as_u64()).unwrap();
        hottest["start"]["hex"] == "68" && hottest["end"]["hex"] == "69"
    });
    shell.run(&page.commands());
    load.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_stuck() {
    let dir = tempfile::tempdir().unwrap();
    let stores = [Store::ready(&[])];
    let mut shell = Shell::new(dir.path());
    let client = client(&stores, None).with_lock_ttl(std::time::Duration::from_secs(600));
    shell.variables.push(("KONTIKI_ENDPOINTS", stores[0].address.clone()));
    let mut stuck = client.begin(TxnOptions { pessimistic: true, ..TxnOptions::default() }).await.unwrap();
    stuck.put("key", "stuck").await.unwrap();
    let transaction = stuck.start().to_string();
    let mut page = runbook("stuck-transaction");
    assert!(shell.run(&page.commands()).contains(&transaction));
    let refusal = shell.refused(&page.commands().replace("TRANSACTION", &transaction));
    assert!(refusal.contains(page.quotes("is still alive")) && refusal.contains(page.quotes("--force")), "{refusal}");
    shell.run(&page.commands().replace("TRANSACTION", &transaction));
    assert!(shell.run(&page.commands()).contains(page.quotes("Nothing is locked.")));
    shell.run("kontiki ranges put key free --txn");
    assert!(stuck.commit().await.is_err());
}
