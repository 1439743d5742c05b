//! Carries out `docs/sharded/runbooks.md` and `docs/sharded/production.md`.

use kontiki_shards::{Space, TxnOptions};
use rustix::process::Signal;

use super::page::{SHARDED, Section};
use super::shell::Shell;
use crate::stores::cluster::{Store, client, until_voters};
use crate::support::wait_for;

fn section(title: &'static str) -> Section {
    Section::among(SHARDED, title)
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
    let (mut stores, mut shell) = ([(); 3].map(|()| Store::new()), Shell::new(dir));
    let (endpoints, place) =
        (stores.each_ref().map(|store| &store.address[..]).join(","), dir.join("place").display().to_string());
    let (to, first) = (format!("--backup-to={place}"), stores[0].join());
    for (store, zone) in stores.iter_mut().zip(["--zone=a", "--zone=b", "--zone=c"]) {
        store.start(&[zone, &to, "--backup-changes-interval=1s", &first][..if zone == "--zone=a" { 3 } else { 4 }]);
        store.until_ready();
    }
    until_voters(&client(&stores, None), &[1, 2, 3]).await;
    shell.variables.extend([("KONTIKI_ENDPOINTS", endpoints), ("PLACE", place)]);
    (stores, shell)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_zone_a_disk_and_then_a_majority_are_lost() {
    let dir = tempfile::tempdir().unwrap();
    let (mut stores, shell) = start(dir.path()).await;
    let first = section("Runbooks for the sharded store")
        .commands()
        .replace("10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379", "$KONTIKI_ENDPOINTS");
    shell.run("kontiki ranges put greeting hello");
    shell.until(&first, |is_healthy, said| is_healthy && said.contains("survives the loss of any one zone"));

    stores[2].end(Signal::KILL);
    let mut zone = section("A zone is lost");
    let signs = zone.quotes("does not survive the loss of zone");
    shell.until(&zone.commands(), |_, said| said.contains(signs));

    std::fs::remove_dir_all(stores[2].data_dir()).unwrap();
    let replace = section("A disk is lost or damaged")
        .commands()
        .replace('…', &format!("--zone=c --backup-to=$PLACE {}", flags(&stores[2])))
        .replace(" ID", " 3");
    let successor = shell.start(&replace);
    until_voters(&client(&stores, None), &[1, 2, 4]).await;
    shell.until(&first, |is_healthy, _| is_healthy);

    drop(successor);
    stores[1].end(Signal::KILL);
    let mut majority = section("A majority is lost");
    let recover = majority.commands().replace("ID ID", "2 4");
    shell.until(&format!("{recover} {}", majority.quotes("--accept-loss")), |is_done, _| is_done);
    assert_eq!(shell.run("kontiki ranges get greeting"), "hello\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_fail_a_keyspace_is_damaged_and_then_everything_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let (stores, mut shell) = start(dir.path()).await;
    shell.run("kontiki ranges keyspace create shop; kontiki ranges put order paid --txn --keyspace shop");
    shell.until("kontiki ranges backups list --from $PLACE", |has_one, _| has_one);

    let (mut failing, place) = (section("Backups fail"), dir.path().join("place"));
    std::fs::rename(&place, dir.path().join("away")).unwrap();
    std::fs::write(&place, "the mount is gone").unwrap();
    shell.run("kontiki ranges put later 1 --txn");
    shell.until("kontiki ranges", |_, said| said.contains(failing.quotes("The changes cannot be saved")));
    std::fs::remove_file(&place).unwrap();
    std::fs::rename(dir.path().join("away"), &place).unwrap();
    assert!(shell.run(&failing.commands()).contains("all intact"));

    let before = client(&stores, None).timestamp().await.unwrap();
    shell.run("kontiki ranges delete order --txn --keyspace shop");
    let mut mistake = section("Keys were changed by mistake");
    assert!(shell.run(&mistake.commands()).contains("delete\torder"));
    shell.until(&mistake.commands().replace("TIMESTAMP", &before.to_string()), |is_done, _| is_done);
    assert_eq!(shell.run("kontiki ranges get order --txn --keyspace shop-before"), "paid\n");

    drop(stores);
    let new = Store::ready(&[]);
    shell.variables.push(("KONTIKI_ENDPOINTS", new.address.clone()));
    shell.run(&section("Restore a backup").commands());
    assert_eq!(shell.run("kontiki ranges get later --txn"), "1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_is_down_comes_back_damaged_and_is_then_full() {
    let dir = tempfile::tempdir().unwrap();
    let (mut stores, shell) = start(dir.path()).await;
    let (to, raw) =
        (format!("--backup-to={}", dir.path().join("place").display()), client(&stores, None).raw(Space::Plain));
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
    section("A store is down").quotes("--dead-after");
    shell.until("kontiki ranges", |is_healthy, said| !is_healthy && said.contains("Store 3 is down"));

    let tables = stores[2].data_dir().join("tables").read_dir().unwrap().map(|file| file.unwrap().path());
    let largest = tables.max_by_key(|file| file.metadata().unwrap().len()).unwrap();
    let mut bytes = std::fs::read(&largest).unwrap();
    bytes[value.len() / 2] ^= 1;
    std::fs::write(&largest, bytes).unwrap();
    stores[2].start(&["--zone=c", &to]);
    stores[2].until_ready();
    let signs = section("Data is damaged").quotes("rows are damaged");
    wait_for(async || {
        assert!(raw.get("large").await.ok().is_none_or(|found| found.unwrap() == value));
        stores[2].log().contains(signs).then_some(()).ok_or_else(|| stores[2].log())
    })
    .await;
    shell.until("kontiki ranges", |is_healthy, _| is_healthy);

    let full = section("A store is full");
    stores[2].end(Signal::TERM);
    stores[2].start(&["--zone=c", &to, &format!("{}=64KiB", full.quotes("--quota-bytes"))]);
    shell.until("kontiki ranges put more 1", |is_done, said| !is_done && said.contains("store 3 is full"));
    shell.until("kontiki ranges", |_, said| said.contains("quota"));
    shell.until("kontiki ranges get greeting", |_, said| said == "hello\n");
    shell.until(full.quotes("kontiki ranges gc --keep 10m"), |is_done, _| is_done);
    shell.until("kontiki ranges delete large", |is_done, _| is_done);
    shell.until("kontiki ranges put more 1", |is_done, _| is_done);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hot_key_is_found_by_halving_its_range() {
    let (dir, stores) = (tempfile::tempdir().unwrap(), [Store::ready(&[])]);
    let (mut shell, page) = (Shell::new(dir.path()), section("One range is hot"));
    shell.variables.push(("KONTIKI_ENDPOINTS", stores[0].address.clone()));
    let raw = client(&stores, None).raw(Space::Plain);
    let load = tokio::spawn(async move {
        loop {
            drop(raw.get("hot").await);
        }
    });
    shell.run(&format!("kontiki ranges balance off; {} h i", page.quotes("kontiki ranges split")));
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
    let (dir, stores) = (tempfile::tempdir().unwrap(), [Store::ready(&[])]);
    let (mut shell, client) =
        (Shell::new(dir.path()), client(&stores, None).with_lock_ttl(std::time::Duration::from_secs(600)));
    shell.variables.push(("KONTIKI_ENDPOINTS", stores[0].address.clone()));
    let mut stuck = client.begin(TxnOptions { pessimistic: true, ..TxnOptions::default() }).await.unwrap();
    stuck.put("key", "stuck").await.unwrap();
    let mut page = section("A stuck transaction");
    let commands = page.commands().replace("TRANSACTION", &stuck.start().to_string());
    assert!(shell.refused(&commands).contains(page.quotes("--force")));
    shell.run(&format!("{} --force; kontiki ranges put key free --txn", commands.trim_end()));
    assert!(stuck.commit().await.is_err());
}

/// `.ci/release runbooks` runs it.
#[test]
#[ignore = "needs openssl, age, and the addresses of Linux's loopback"]
fn a_new_operator_gets_from_the_package_to_production() {
    let dir = tempfile::tempdir().unwrap();
    let (shell, ports) = (Shell::new(dir.path()), crate::support::free_ports(2));
    let home = shell.home.display().to_string();
    let here = |text: String| {
        let text = text
            .replace("10.0.0.", "127.0.0.")
            .replace(":2379", &format!(":{}", ports[0]))
            .replace(":2380", &format!(":{}", ports[1]));
        text.replace("/etc/kontiki", &home).replace("/var/backups", &home).replace("sudo ", "")
    };
    shell.run(&here(section("2. Make the certificates and a key for backups").commands()));
    let mut settings = section("3. Write the settings");
    let (file, check) =
        (settings.commands().replace("\n    ", "\n").trim_start().to_owned(), here(settings.commands()));
    let mut stores = Vec::new();
    // The commands below use the file of the last machine.
    for (number, zone) in [(3, "c"), (2, "b"), (1, "a")] {
        let own = file
            .replace("listen: 10.0.0.1", &format!("listen: 10.0.0.{number}"))
            .replace("zone: a", &format!("zone: {zone}"));
        let own = own
            .replace("/store.", &format!("/store{number}."))
            .replace("/var/lib/kontiki-store/data", &format!("data{number}"));
        std::fs::write(shell.home.join("store.yaml"), here(own)).unwrap();
        assert_eq!(shell.run(&check.replace("-u kontiki ", "")), "The settings are valid.\n");
        shell.run(&format!("cp store.yaml {number}.yaml"));
        stores.push(shell.start(&format!("kontiki store --config-file {number}.yaml")));
    }
    let started = here(section("4. Start the stores").commands()).replace("systemctl enable --now kontiki-store", "");
    shell.until(&started, |is_healthy, said| is_healthy && said.contains("survives the loss of any one zone"));
    let mut rights = section("5. Give out the rights");
    shell.run(&here(rights.commands()));
    shell.until(&here(rights.commands()), |_, said| said.ends_with("hello\n"));
    let shop =
        here("kontiki ranges --endpoints 10.0.0.2:2379 --cacert ca.crt --cert shop.crt --key shop.key".to_owned());
    assert!(shell.refused(&format!("{shop} put k v")).contains("permission denied"));
    let mut refused = section("A client is refused");
    refused.quotes("permission denied");
    shell.run(&format!(
        "export KONTIKI_CONFIG_FILE=store.yaml\n{}",
        refused.commands().replace("NAME", "shop").replace("KEYSPACE", "DEFAULT")
    ));
    let last = shell.run(
        &here(section("7. Check everything").commands())
            .replace("kontiki doctor", "kontiki doctor --ignore volatile-file-system,slow-disk,disk-space-low"),
    );
    assert!(last.contains("all intact") && last.contains("Nothing was found"), "{last}");
    let opened = shell.run("for file in kontiki/ranges-*/backups/*; do age --decrypt --identity backup.key $file >plain; head -c 14 plain; done");
    assert!(opened.starts_with("kontiki-blocks"), "{opened}");
}
