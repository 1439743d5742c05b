//! Snapshots, backups and damaged files of tenants.

use std::io::Write;
use std::os::unix::fs::FileExt;

use super::{Site, get, put};
use crate::support::{refused, run, told, until, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_becomes_a_tenant_with_its_history() {
    let site = Site::start(3, &[]).await;
    site.told("ctl put key first");
    site.told("ctl put key second");
    let endpoint = format!("--endpoints={}", site.cluster.client_url(0));
    let save = |words: &[&str]| told(site.cluster.directory(), &[&["snapshot", "save", &endpoint], words].concat());
    save(&["default.db"]);
    site.told("tenant restore copy --snapshot default.db");
    assert_eq!(site.get("copy", "key --rev 2"), "first");
    site.refuses("tenant restore copy --snapshot default.db", "--replace");

    site.told("tenant set copy --port --watches 7");
    let channel = site.channel("copy", 2);
    save(&["--tenant=copy", "copy.db"]);
    put(&channel, "key", "third").await.unwrap();
    let mut cut = std::fs::read(site.cluster.directory().join("copy.db")).unwrap();
    cut.truncate(cut.len() - 9);
    std::fs::write(site.cluster.directory().join("cut.db"), cut).unwrap();
    site.refuses("tenant restore copy --replace --snapshot cut.db", "");
    assert_eq!(site.get("copy", "key"), "third", "a restore that fails changes nothing");

    site.told("tenant restore copy --replace --snapshot copy.db --bump-revision 1000");
    assert_eq!(site.json("tenant show copy")["limits"]["watches"], 7);
    let value = wait_for(async || get(&channel, "key").await.map_err(|error| error.to_string())).await;
    assert_eq!(value.unwrap(), "second", "it is served at the same port");
    assert_eq!(
        put(&channel, "key", "fourth").await.unwrap(),
        1_005,
        "the bump counts from the revision that clients have seen"
    );
    site.told("tenant undelete copy --as former");
    assert_eq!(site.get("former", "key"), "third");

    // Undoing the restore keeps what the tenant was allowed.
    site.told("tenant create events --admit copy");
    for command in ["delete copy", "delete former"] {
        site.told(&format!("tenant {command}"));
    }
    let admitted = || site.json("tenant show events")["admits"].to_string();
    assert_eq!(admitted(), "[]");
    site.told("tenant undelete former --as copy");
    assert_eq!(admitted(), r#"["copy"]"#);

    site.told(&format!("ctl --tenant copy put large {}", "x".repeat(100_000)));
    save(&["--tenant=copy", "large.db"]);
    let (status, out, error) =
        run(site.cluster.directory(), &site.words("tenant restore tight --snapshot large.db --quota 64KiB"));
    assert!(
        status.success() && out.contains("64 KiB") && error.contains("rejects writes above its quota"),
        "{out}{error}"
    );
    let with_path = format!("{endpoint}/tenants/copy/etcd");
    assert!(refused(site.cluster.directory(), &["ctl", &with_path, "del", "key"]).contains("--tenant"));

    // A tenant can also become a cluster of its own.
    told(site.cluster.directory(), &["snapshot", "restore", "copy.db", "--data-dir=alone"]);
    assert!(told(site.cluster.directory(), &["dump", "alone"]).contains("key"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_that_is_restored_while_a_member_is_down_survives_the_loss_of_another() {
    let mut site = Site::start(3, &[]).await;
    site.told("tenant create other");
    site.told("ctl put key value");
    let endpoint = format!("--endpoints={}", site.cluster.client_url(0));
    told(site.cluster.directory(), &["snapshot", "save", &endpoint, "default.db"]);
    site.cluster.kill(2);
    site.insists("tenant restore copy --replace --snapshot default.db --allow-other-tenant");
    site.cluster.kill(1);
    site.cluster.start_member(2).await;
    assert_eq!(site.get("copy", "key"), "value");
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduled_backups_restore_one_tenant() {
    let place = tempfile::tempdir().unwrap();
    let place = place.path().display();
    let site = Site::start(3, &[&format!("--backup-to={place}"), "--backup-interval=1s"]).await;
    for name in ["shop", "bank"] {
        site.told(&format!("tenant create {name}"));
        site.told(&format!("ctl --tenant {name} put key {name}"));
    }
    let mut number = 0;
    until("a backup has the key", || {
        number += 1;
        site.insists(&format!("tenant restore try{number} --from {place} --of shop"));
        site.get(&format!("try{number}"), "key") == "shop"
    });
    site.told("tenant delete shop --keep 0s");
    site.told(&format!("tenant restore shop --from {place}"));
    assert_eq!([site.get("shop", "key"), site.get("bank", "key")], ["shop", "bank"]);
    site.refuses(&format!("tenant restore other --from {place}"), "--of");

    // Verification fails until the restored tenants have backups of their own.
    until("all tenants can be restored", || {
        let (status, verified, _) =
            run(site.cluster.directory(), &["backup", "verify", "--all", &format!("--from={place}")]);
        status.success() && verified.contains("tenants/bank/")
    });
    std::fs::write(format!("{place}/tenants/blocked"), "").unwrap();
    site.told("tenant create blocked");
    let findings = || run(site.cluster.directory(), &site.words("doctor --scan-time=0")).1;
    until("the doctor names the tenant", || findings().contains("cannot be backed up: blocked"));
    let failing = (0..3).map(|at| site.metric(at, r#"kontiki_tenant_backup_failing{tenant="blocked"}"#));
    assert!(futures_util::future::join_all(failing).await.contains(&Some(1.0)));
    let saved =
        run(site.cluster.directory(), &["snapshot", "save", "--endpoints", &site.cluster.client_url(0), "default.db"]);
    assert!(saved.2.contains("only the default tenant"), "{saved:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_does_not_take_the_backup_of_a_former_owner_of_the_name() {
    let site = Site::start(1, &[]).await;
    site.told("tenant create shop");
    site.told("ctl --tenant shop put owner first");
    site.told("backup now --tenant shop --to place");
    for _ in 0..2 {
        site.told("tenant restore shop --from place --replace");
    }
    site.told("ctl --tenant shop put since restore");
    site.told("backup now --tenant shop --to place");
    site.told("tenant restore shop --from place --replace");
    assert_eq!(site.get("shop", "since"), "restore", "of its own backups, the newest one is meant");
    let other = Site::start(1, &[]).await;
    other.told(&format!("tenant restore shop --from {}", site.cluster.directory().join("place").display()));
    assert_eq!(other.get("shop", "since"), "restore", "also in another cluster");

    site.refuses("tenant delete shop --keep 0s", "--which");
    site.told("tenant delete shop --which deleted --keep 0s");
    until("the former ones are removed", || site.told("tenant list").lines().count() == 1);
    assert_eq!(site.get("shop", "since"), "restore");

    site.told("backup now --tenant shop --to cut");
    let newest = site.json("backup now --tenant shop --to cut")["file"].as_str().unwrap().to_owned();
    let file = std::fs::File::options().write(true).open(site.cluster.directory().join(newest)).unwrap();
    file.set_len(file.metadata().unwrap().len() - 40).unwrap();
    site.refuses("tenant restore shop --from cut --replace", "To restore an earlier backup");
    site.told("tenant delete shop");
    site.told("tenant create shop");
    for choice in ["", " --backup 1"] {
        site.refuses(&format!("tenant restore shop --from place --replace{choice}"), "ANOTHER tenant");
    }
    assert_eq!(site.get("shop", "owner"), "");
    let error = refused(site.cluster.directory(), &site.words("tenant restore shop --from place --replace"));
    site.told(&format!(
        "tenant restore shop --from place --replace {}",
        error.lines().map(str::trim).find(|line| line.starts_with("--backup")).unwrap()
    ));
    assert_eq!(site.get("shop", "owner"), "first");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_tenant_is_repaired_or_stops_alone() {
    for members in [3, 1] {
        let mut site = Site::start(members, &[]).await;
        for name in ["hurt", "sound"] {
            site.told(&format!("tenant create {name} --port"));
            site.told(&format!("ctl --tenant {name} put key {name}"));
        }
        // A restored tenant has its keys in no log.
        let endpoint = format!("--endpoints={}", site.cluster.client_url(0));
        told(site.cluster.directory(), &["snapshot", "save", &endpoint, "--tenant=hurt", "hurt.db"]);
        site.told("tenant restore hurt --replace --snapshot hurt.db");
        let (dir, hurt, sound) = (site.dir("hurt", 0), site.channel("hurt", 0), site.channel("sound", 0));
        assert!(site.cluster.terminate(0).await.success());
        let data_dir = site.cluster.data_dir(0).display().to_string();
        let inspect = |words: &[&str]| run(site.cluster.directory(), &[words, &[&data_dir]].concat());
        let (status, out, _) = inspect(&["check"]);
        assert!(status.success() && out.contains("the other tenants (3) were checked"), "{out}");
        let id = dir.file_name().unwrap().to_str().unwrap();
        assert!(inspect(&["dump", "--keys", "--tenant", id]).1.starts_with(r#"key key="key" value="hurt""#));
        let (_, out, error) = inspect(&["dump", "--tenant=sound"]);
        assert!(out.contains(r#"value="sound""#) && !out.contains("hurt"), "{out}{error}");
        assert!(inspect(&["dump", "--tenant=none"]).2.contains("has no tenant"));
        let file = std::fs::File::options().write(true).open(dir.join("state.redb")).unwrap();
        file.write_all_at(&[0x55; 16_384], 0).unwrap();
        let (status, out, _) = inspect(&["check"]);
        assert!(status.code() == Some(1) && out.contains("corrupt: tenant hurt: "), "{out}");
        site.cluster.start_member(0).await;

        let read = async |channel| get(channel, "key").await.map_err(|error| error.to_string());
        if members == 3 {
            assert_eq!(wait_for(async || read(&hurt).await).await.unwrap(), "hurt");
        } else {
            // Only a read that reaches the tenant finds the damage. The first may fail because its port is not open yet.
            wait_for(async || {
                assert!(read(&hurt).await.is_err());
                let list = site.told("tenant list");
                if list.contains("not served") { Ok(()) } else { Err(list) }
            })
            .await;
            assert_eq!(site.metric(0, "kontiki_tenants_troubled").await, Some(1.0));
            until("the status has it", || {
                run(site.cluster.directory(), &site.words("ctl status")).1.contains("m0 cannot serve 1 of the tenants")
            });
            site.told("tenant restore hurt --replace --snapshot hurt.db");
            assert_eq!(site.get("hurt", "key"), "hurt");
        }
        assert_eq!(wait_for(async || read(&sound).await).await.unwrap(), "sound");
        site.told("ctl put key default");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_is_interrupted_leaves_no_file() {
    let mut site = Site::start(1, &[]).await;
    site.told("tenant create other");
    let (all, port) = (site.cluster.data_dir(0).join("member/tenants"), site.cluster.client_port(0));
    let has_upload = || {
        std::fs::read_dir(&all).unwrap().any(|file| file.unwrap().path().extension().is_some_and(|it| it == "upload"))
    };
    for is_member_killed in [false, true] {
        let mut client = std::net::TcpStream::connect(("127.0.0.1", port)).unwrap();
        client
            .write_all(b"PUT /tenants/new/snapshot HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000\r\n\r\nhalf")
            .unwrap();
        until("the upload has begun", has_upload);
        if is_member_killed {
            site.cluster.kill(0);
            site.cluster.start_member(0).await;
        }
        drop(client);
        until("the upload is removed", || !has_upload());
    }
    site.insists("tenant create new");
}

/// It would not hear that a tenant is deleted, or admits another one no longer.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_the_directory_serves_no_tenant_but_the_default_one() {
    let mut site = Site::start(1, &[]).await;
    site.told("tenant create shop");
    site.told("ctl --tenant shop put key value");
    assert!(site.cluster.terminate(0).await.success());
    let directory = site.cluster.data_dir(0).join("member/tenants/0000000000000002/state.redb");
    std::fs::File::options().write(true).open(directory).unwrap().write_all_at(&[0x55; 16_384], 0).unwrap();
    site.cluster.start_member(0).await;
    site.insists("ctl put key value");
    site.refuses("ctl --tenant shop get key", "");
    until("the status says why", || {
        run(site.cluster.directory(), &site.words("ctl status")).1.contains("the tenant directory")
    });
}
