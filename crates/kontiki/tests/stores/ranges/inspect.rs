//! `doctor`, `check` and `dump` for stores, and their settings files.

use rustix::process::Signal;
use serde_json::Value;

use super::super::cluster::Store;
use super::{Operated, commit};
use crate::support::{kontiki, refused, run, told};

#[tokio::test(flavor = "multi_thread")]
async fn check_and_dump_read_a_stopped_store_and_find_what_is_damaged() {
    let mut cluster = Operated::start(1, &[]).await;
    cluster.terminal.text("put raw first").await;
    commit(&cluster.client, &[("account", "line\nbreak")]).await;
    let store = &mut cluster.stores[0];
    let (place, dir) = (&store.place().to_owned(), store.data_dir());
    assert!(refused(place, &["check", "data"]).contains("is in use by process"));
    store.end(Signal::TERM);

    assert!(told(place, &["check", "data"]).ends_with("data is intact\n"));
    let dump = told(place, &["dump", "data"]);
    for line in [
        "\nraw key=\"raw\" value=\"first\"\n",
        "\nput key=\"account\" value=\"line\\x0abreak\" start=",
        "is=\"write\"",
        "\nrange id=",
    ] {
        assert!(dump.contains(line), "no {line:?} in {dump}");
    }
    let keys = told(place, &["dump", "data", "--keys", "--prefix=acc", "-w", "json"]);
    let kinds: Vec<Value> =
        keys.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["kind"].clone()).collect();
    assert_eq!(kinds, ["range", "put"]);

    assert!(refused(place, &["dump", "data", "--group=99"]).contains("no data for that range"));

    // Every table gets a wrong bit, one after the other.
    for file in dir.join("tables").read_dir().unwrap().map(|file| file.unwrap().path()) {
        let whole = std::fs::read(&file).unwrap();
        std::fs::write(&file, [&whole[..3], &[whole[3] ^ 1], &whole[4..]].concat()).unwrap();
        let (status, out, _) = run(place, &["check", "data"]);
        assert!(status.code() == Some(1) && out.contains("data is corrupt: "), "{}: {out}", file.display());
        std::fs::write(&file, whole).unwrap();
    }
    std::fs::remove_dir_all(dir.join("log")).unwrap();
    let (status, out, _) = run(place, &["check", "data"]);
    assert!(status.code() == Some(1) && out.contains("fatal") && out.contains("--replace"), "{out}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_doctor_examines_a_sharded_cluster_by_its_address_or_its_settings_file() {
    let mut cluster = Operated::start(3, &[]).await;
    let (place, address) = (&cluster.stores[0].place().to_owned(), cluster.stores[0].address.clone());
    let ids = |flag: &str| {
        let ignored = "--ignore=volatile-file-system,slow-disk,disk-space-low,unsafe-mount-option,network-file-system";
        let (status, out, err) = run(place, &["doctor", flag, ignored, "--command-timeout=20s", "-w", "json"]);
        let found: Value = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{out}{err}"));
        let ids: Vec<String> =
            found["findings"].as_array().unwrap().iter().map(|it| it["id"].as_str().unwrap().to_owned()).collect();
        assert_eq!((status.success(), found["members"].as_array().unwrap().len()), (ids.is_empty(), 3), "{out}");
        ids
    };
    assert_eq!(ids(&format!("--endpoints={address}")), [""; 0]);
    std::fs::write(place.join("store.yaml"), format!("listen: {address}\ndata-dir: data\nreplace: 7\n")).unwrap();
    assert_eq!(ids("--config-file=store.yaml"), ["config-invalid"]);
    [2, 3].into_iter().for_each(|store| cluster.kill(store));
    assert_eq!(ids(&format!("--endpoints={address}"))[0], "writes-fail");
}

#[test]
fn a_flag_counts_before_its_variable_and_that_before_a_file_as_people_save_it() {
    let mut store = Store::new();
    let (place, file) = (&store.place().to_owned(), store.place().join("store.yaml"));
    let text = "\u{feff}# saved on Windows\r\nzone: file\r\nRack : \"file\"\r\nhost: file\r\ngc_keep: 1d \r\nno-console: yes\r\nzones: typo\r\n";
    std::fs::write(&file, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
    let mut command = kontiki();
    command
        .envs([("KONTIKI_STORE_ZONE", "variable"), ("KONTIKI_STORE_RACK", "variable")])
        .env("KONTIKI_STORE_CONFIG_FILE", &file);
    store.start_as(command, &["--zone=flag"]);
    store.until_ready();
    assert!(
        store.log().contains("did you mean") && store.log().contains("is overridden by flag --zone"),
        "{}",
        store.log()
    );
    let endpoints = format!("--endpoints={}", store.address);
    crate::support::until("each label comes from its source", || {
        let shown: Value = serde_json::from_str(&told(place, &["ranges", "stores", &endpoints, "-w", "json"])).unwrap();
        shown["stores"][0]["labels"] == serde_json::json!({ "zone": "flag", "rack": "variable", "host": "file" })
    });

    std::fs::write(&file, "zone: a\ngc-keep: soon\n").unwrap();
    assert!(
        refused(place, &["store", "--config-file=store.yaml", "--check-config"])
            .contains("store.yaml, line 2: gc-keep")
    );
    for key in ["backup-age-keyfile", "trusted-ca"] {
        std::fs::write(&file, format!("{key}: file\n")).unwrap();
        assert!(
            refused(place, &["store", "--config-file=store.yaml", "--check-config"]).contains("did you mean"),
            "{key}"
        );
    }
    for command in ["store", "server"] {
        let words = [command, "--check-config", "--data-dir=d", "--backup-to=b", "--backup-age-key-file="];
        assert!(refused(place, &words).contains("the value is empty"), "{command}");
    }
    let shipped = concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging/deb/store.yaml");
    let (status, out, err) = run(place, &["store", "--check-config", "--config-file", shipped]);
    assert!(status.success() && err.is_empty(), "{out}{err}");
}
