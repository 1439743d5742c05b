//! Runs the commands in the sharded store's runbooks. The submodules run those of its task pages.

mod production;
mod tasks;

use kontiki_shards::{Space, TxnOptions};
use kontiki_tls::Connector;
use rustix::process::Signal;

use super::init_files;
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

/// A terminal with the administrator's profile, and the configuration of `kontiki init` for every store of a drill.
fn init(dir: &std::path::Path) -> Shell {
    let mut shell = Shell::new(dir);
    let destination = dir.join("backups").display().to_string();
    std::fs::create_dir(&destination).unwrap();
    init_files::init(&mut shell, "sharded", 1, &destination);
    shell.variables.push(("DESTINATION", destination));
    let file = std::fs::read_to_string(init_files::member_directory(&shell, 0).join("store.yaml")).unwrap();
    let settings = "data-dir:\nlisten:\nadvertise:\npeer-listen:\npeer-advertise:\nbackup-changes-interval: 1s";
    std::fs::write(shell.home.join("common.yaml"), init_files::with_settings(&file, settings)).unwrap();
    shell
}

/// The flag for that configuration.
fn configuration(shell: &Shell) -> String {
    format!("--config-file={}", shell.home.join("common.yaml").display())
}

fn administrator(shell: &Shell) -> Option<Connector> {
    Some(Connector::for_command_line(init_files::administrator(shell)).unwrap())
}

fn connect(shell: &Shell, stores: &[Store]) {
    let endpoints: Vec<String> = stores.iter().map(|store| format!("https://{}", store.address)).collect();
    init_files::change_profile(shell, &format!("endpoints: {}", endpoints.join(",")));
}

/// Three stores in three zones, and the terminal of their operator.
async fn start(dir: &std::path::Path) -> ([Store; 3], Shell) {
    let mut stores = [(); 3].map(|()| Store::new());
    let shell = init(dir);
    let first = stores[0].join();
    for (store, zone) in stores.iter_mut().zip(["--zone=a", "--zone=b", "--zone=c"]) {
        store.start(&[zone, &configuration(&shell), &first][..if zone == "--zone=a" { 2 } else { 3 }]);
        store.until_ready();
    }
    connect(&shell, &stores);
    until_voters(&client(&stores, administrator(&shell)), &[1, 2, 3]).await;
    (stores, shell)
}

/// The same with one store, which has an audit log.
fn start_one(dir: &std::path::Path) -> ([Store; 1], Shell) {
    let shell = init(dir);
    let audit = format!("--audit-log-file={}", shell.home.join("audit.log").display());
    let stores = [Store::ready(&[&configuration(&shell), &audit])];
    connect(&shell, &stores);
    (stores, shell)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_zone_a_disk_and_then_a_majority_are_lost() {
    let dir = tempfile::tempdir().unwrap();
    let (mut stores, shell) = start(dir.path()).await;
    let first = Section::page("sharded/runbooks.md").commands();
    shell.run("kontiki ranges put greeting hello");
    shell.until(&first, |is_healthy, said| is_healthy && said.contains("survives the loss of any one zone"));

    stores[2].end(Signal::KILL);
    let mut zone = runbook("zone-lost");
    let symptom = zone.quotes("does not survive the loss of zone");
    shell.until(&zone.commands(), |_, said| said.contains(symptom));

    let secured = configuration(&shell);
    let mut disk = runbook("disk-lost");
    shell.until(&disk.commands(), |is_done, said| is_done && said.contains("down"));
    let parent = stores[2].place().display().to_string();
    shell.run(&without_root(&disk.commands()).replace("/var/lib/kontiki-store", &parent));
    let configuration = format!("--zone=c {secured} {}", flags(&stores[2]));
    let replace = disk
        .commands()
        .replace("ADDRESS", &stores[0].address)
        .replace(" ID", " 3")
        .replace("--config-file /etc/kontiki/store.yaml", &configuration);
    let successor = shell.start(&replace);
    until_voters(&client(&stores, administrator(&shell)), &[1, 2, 4]).await;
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
    let _added = ["--zone=b", "--zone=c"].map(|zone| Store::ready(&[zone, &secured, &stores[0].join()]));
    shell.until(&verification, |is_healthy, _| is_healthy);
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_fail_a_keyspace_is_damaged_and_then_everything_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let (stores, shell) = start(dir.path()).await;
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

    let before = client(&stores, administrator(&shell)).timestamp().await.unwrap().to_string();
    shell.run("kontiki ranges delete order --txn --keyspace shop");
    let mut deletion = runbook("accidental-deletion");
    assert!(shell.run(&deletion.commands()).contains("delete\torder"));
    shell.until(&deletion.commands().replace("TIMESTAMP", &before), |is_done, _| is_done);
    assert_eq!(shell.run("kontiki ranges get order --txn --keyspace shop-before"), "paid\n");
    shell.run(&deletion.commands().replace("TIMESTAMP", &before));
    assert_eq!(shell.run(&deletion.commands()), "paid\n");

    // If the change log ended during that restore, the new cluster would rightly report it as unfinished.
    let repaired = client(&stores, administrator(&shell)).timestamp().await.unwrap().0;
    shell.until("kontiki ranges backups list --from $DESTINATION -w json", |_, said| {
        let list: serde_json::Value = serde_json::from_str(said).unwrap_or_default();
        let last = list["clusters"][0]["restorable"].as_array().and_then(|windows| windows.last());
        last.and_then(|window| window["to"]["timestamp"].as_str()?.parse().ok()) > Some(repaired)
    });
    drop(stores);
    let new = [Store::ready(&[&configuration(&shell)])];
    connect(&shell, &new);
    shell.until("kontiki backup now", |is_saved, _| is_saved);
    let mut restore = Section::under("sharded/restore.md", "Restore a whole cluster");
    shell.run(&restore.commands());
    shell.run(&restore.commands());
    shell.until(&restore.commands(), |is_healthy, _| is_healthy);
    assert_eq!(shell.run("kontiki ranges get later --txn"), "1\n");

    // The destination now has two clusters. For a time in its own life, the new one means its own backups.
    shell.run("kontiki ranges put order shipped --txn --keyspace shop");
    shell.until("kontiki backup now", |is_saved, _| is_saved);
    wait_for(async || {
        let time = client(&new, administrator(&shell)).timestamp().await.unwrap();
        let restore = format!("kontiki backup restore --keyspace shop --into again --time {time}");
        // The change log begins a moment after the restore.
        let (is_done, said) = shell.start(&restore).end();
        if is_done { Ok(()) } else { Err(said) }
    })
    .await;
    assert_eq!(shell.run("kontiki ranges get order --txn --keyspace again"), "shipped\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_is_down_comes_back_damaged_and_is_then_full() {
    let dir = tempfile::tempdir().unwrap();
    let (mut stores, shell) = start(dir.path()).await;
    let secured = configuration(&shell);
    let raw = client(&stores, administrator(&shell)).raw(Space::Plain);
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
    stores[2].start(&["--zone=c", &secured]);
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
    stores[2].start(&["--zone=c", &secured, &format!("{}=64KiB", full.quotes("--quota-bytes"))]);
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
async fn a_hot_key_is_found_and_split_off() {
    let dir = tempfile::tempdir().unwrap();
    let (stores, shell) = start_one(dir.path());
    let raw = client(&stores, administrator(&shell)).raw(Space::Plain);
    let load = tokio::spawn(async move {
        loop {
            drop(raw.get("hot").await);
        }
    });
    let mut page = runbook("hot-range");
    shell.until(&page.commands(), |_, said| said.contains(" hot "));
    shell.run(&page.commands().replace("KEY", "h i"));
    shell.until(&format!("{} -w json", page.quotes("kontiki ranges list")), |_, said| {
        let list: serde_json::Value = serde_json::from_str(said).unwrap();
        let ranges = list["ranges"].as_array().unwrap();
        let hottest = ranges.iter().max_by_key(|range| range["requests_per_second"].as_u64()).unwrap();
        hottest["start"]["hex"] == "68" && hottest["end"]["hex"] == "69"
    });
    load.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_stuck() {
    let dir = tempfile::tempdir().unwrap();
    let (stores, shell) = start_one(dir.path());
    let client = client(&stores, administrator(&shell)).with_lock_ttl(std::time::Duration::from_secs(600));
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
    let find = format!("grep {transaction} audit.log");
    shell.until(&find, |_, found| found.contains(r#""op":"rollback","key":"key""#) && found.contains(r#""admin""#));
}
