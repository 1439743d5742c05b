//! `kontiki recover`, with survivors that are behind, corrupt, running or foreign.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::{Site, get, put};
use crate::support::{Cluster, refused, run, told, until};

/// All files below a directory, with their contents.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), std::fs::read(path).unwrap());
        }
    }
    found
}

/// Moves the data directory of a member to `oldN`, which is then free for the recovered one.
fn set_aside(site: &Site, at: usize) -> PathBuf {
    let old = site.cluster.directory().join(format!("old{at}"));
    std::fs::rename(site.cluster.data_dir(at), &old).unwrap();
    old
}

fn corrupt(tenant_dir: &Path) {
    std::fs::write(tenant_dir.join("state.redb"), vec![0xa5; 64 << 10]).unwrap();
}

/// The line that recovers the first member.
fn recover(site: &Site, rest: &str) -> String {
    format!("recover --data-dir {} {rest}", site.cluster.data_dir(0).display())
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_tenant_gets_its_newest_copy_and_the_survivors_stay_as_they_are() {
    let mut site = Site::start(3, &[]).await;
    for tenant in ["shop", "blog", "gone"] {
        site.insists(&format!("tenant create {tenant} --port"));
        site.insists(&format!("ctl --tenant {tenant} put key old"));
    }
    let first = site.cluster.client_url(0);
    told(site.cluster.directory(), &["ctl", "--endpoints", &first, "--tenant=blog", "get", "key"]);
    let blog = site.dir("blog", 1);
    site.cluster.kill(0);

    site.insists("ctl --tenant shop put key new");
    site.insists("ctl --tenant blog put key new");
    site.insists("tenant create late");
    site.insists("ctl --tenant late put key only");
    site.insists("tenant delete gone");
    // The default tenant leaves such a value in a segment of its log, to which its checkpoint then refers.
    let large = vec![b'x'; 400_000];
    put(&site.cluster.channel(1), "large", large.clone()).await.unwrap();
    assert!(site.cluster.terminate(1).await.success());
    site.cluster.kill(2);
    corrupt(&blog);

    let survivors = [set_aside(&site, 0), site.cluster.data_dir(1)];
    let before = survivors.each_ref().map(|dir| files(dir));
    let line = recover(&site, &format!("old0 {}", survivors[1].display()));
    let report = told(site.cluster.directory(), &words(&line));
    assert!(survivors.each_ref().map(|dir| files(dir)) == before, "a survivor was changed");
    let about = |title: &str| report.lines().find(|line| line.starts_with(title)).unwrap_or_else(|| panic!("{report}"));
    assert!(about("tenant blog").contains("checkpoint from m0, log entries from m1"), "{report}");
    assert!(about("tenant late").contains("checkpoint from m1"), "{report}");
    assert!(about("skipped").contains(blog.to_str().unwrap()), "{report}");
    about("deleted tenant gone");

    site.cluster.start_member(0).await;
    assert_eq!(["shop", "blog", "late"].map(|tenant| site.get(tenant, "key")), ["new", "new", "only"]);
    assert!(get(&site.cluster.channel(0), "large").await.unwrap().unwrap() == large);
    assert_eq!(get(&site.channel("shop", 0), "key").await.unwrap().unwrap(), "new", "it has kept its port");
    site.refuses("ctl --tenant gone get key", "no tenant");
    assert_eq!(site.told("ctl member list").lines().count(), 1);
    site.told("ctl --tenant late put key afterwards");

    site.cluster.kill(0);
    assert!(told(site.cluster.directory(), &["check", site.cluster.data_dir(0).to_str().unwrap()]).contains("intact"));
    let mixed = format!("recover --data-dir mixed {} {}", site.cluster.data_dir(0).display(), survivors[1].display());
    assert!(refused(site.cluster.directory(), &words(&mixed)).contains("different cluster lineages"));
    site.cluster.start_member(0).await;
    assert_eq!(site.get("late", "key"), "afterwards");
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_directories_are_refused_and_a_failed_recovery_can_be_repeated() {
    let mut site = Site::prepare(1, &[]);
    let place = site.cluster.directory().to_owned();
    // The same flags give an earlier bootstrap the same cluster ID.
    site.cluster.start_all().await;
    site.cluster.kill(0);
    std::fs::rename(site.cluster.data_dir(0), place.join("earlier")).unwrap();
    site.cluster.add_flag(0, format!("--wal-dir={}", place.join("wal").display()));
    site.cluster.start_all().await;
    site.told("tenant create shop");
    site.told("ctl --tenant shop put key kept");
    let mut other = Cluster::start(1, &[]).await;
    let foreign = other.data_dir(0).display().to_string();

    let refuses = |line: &str, reason: &str| {
        let error = refused(&place, &words(line));
        assert!(error.contains(reason), "{line}: {error}");
    };
    refuses(&format!("recover --data-dir new {foreign}"), "is in use by process");
    other.kill(0);
    site.cluster.kill(0);
    let old = set_aside(&site, 0);
    std::fs::rename(place.join("wal"), place.join("old-wal")).unwrap();
    let before = files(&old);
    let own = "old0 --survivor-wal-dir old0=old-wal";
    refuses("recover --data-dir new old0", "add --survivor-wal-dir old0=WAL_DIR");
    refuses("recover --data-dir new old0 --survivor-wal-dir old-wal", "SURVIVOR=DIR");
    refuses(&format!("recover --data-dir new {own} nowhere"), "is not a member's data directory");
    refuses(&format!("recover --data-dir new {own} {foreign}"), "specify only members of one cluster");
    refuses(&format!("recover --data-dir new {own} earlier"), "different cluster lineages");
    refuses(&format!("recover --data-dir old0 {own}"), "must not be changed");
    refuses(&format!("recover --data-dir new/../old0/inner {own}"), "must not be changed");
    refuses(&format!("recover --data-dir new --wal-dir old-wal {own}"), "must not be changed");
    refuses(&format!("recover --data-dir earlier {own}"), "already contains a member");
    assert!(!place.join("new").exists());

    // A limit for the size of files stands in for a full disk. Its signal kills the command unless it is ignored.
    let line = recover(&site, &format!("--wal-dir wal {own}"));
    for (trap, reason) in [("trap '' XFSZ", "the disk is full"), (":", "")] {
        let script = format!("{trap}; ulimit -c 0 -f 8192; exec \"$0\" {line}");
        let mut command = Command::new("bash");
        let output = command.args(["-c", &script, crate::support::program()]).current_dir(&place).output().unwrap();
        assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(reason), "{output:?}");
        site.cluster.spawn(0);
        assert!(!site.cluster.ended(0).await.success());
    }
    assert!(site.cluster.log(0).contains("`kontiki recover` did not finish"));
    told(&place, &words(&line));
    refuses(&line, "already contains a member");
    assert!(files(&old) == before, "the survivor was changed");
    site.cluster.start_all().await;
    assert_eq!(site.get("shop", "key"), "kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_tenant_directory_is_rebuilt_and_a_lost_tenant_is_not_served_empty() {
    let mut site = Site::start(1, &["--tenant-idle-timeout=1s"]).await;
    let place = site.cluster.directory().to_owned();
    site.told("tenant create shop");
    site.told("ctl --tenant shop put key kept");
    site.told("snapshot save --tenant shop shop.db");
    site.told("tenant restore copy --snapshot shop.db");
    let shop = site.dir("shop", 0);
    let copy = site.dir("copy", 0);
    let value = b"kept";
    let has_value = |bytes: Vec<u8>| bytes.windows(value.len()).any(|window| window == value);
    until("a checkpoint", || {
        shop.join("dormant").metadata().is_ok_and(|note| note.len() > 0)
            && has_value(std::fs::read(shop.join("state.redb")).unwrap())
    });
    site.cluster.kill(0);
    corrupt(&copy);
    corrupt(&shop.with_file_name("0000000000000002"));
    let old = set_aside(&site, 0);

    // The directory's log is complete. That of the restored tenant begins after its snapshot.
    let (status, out, _) = run(&place, &words(&recover(&site, "old0 -w json")));
    let report: Value = serde_json::from_str(&out).unwrap();
    let outcomes: Vec<&Value> = report["tenants"].as_array().unwrap().iter().map(|tenant| &tenant["outcome"]).collect();
    assert_eq!(outcomes, ["complete", "complete", "lost", "complete"], "{out}");
    assert!(status.code() == Some(3) && report["finished"] == false, "{out}");
    told(&place, &words(&recover(&site, "old0 --accept-loss")));
    site.cluster.start_all().await;
    assert_eq!(site.get("shop", "key"), "kept");
    refused(&place, &site.words("ctl --tenant copy get key --command-timeout 1s"));
    site.insists("tenant delete copy");
    site.told("tenant restore copy --snapshot shop.db");
    assert_eq!(site.get("copy", "key"), "kept");
    site.cluster.kill(0);

    // Without the log, nothing is left of the directory, and the tenant's checkpoint gets a new name.
    std::fs::remove_dir_all(site.cluster.data_dir(0)).unwrap();
    std::fs::remove_dir_all(old.join("member/tenants/wal")).unwrap();
    let report = told(&place, &words(&recover(&site, "old0 --accept-loss")));
    let name = format!("recovered-{}", shop.file_name().unwrap().to_str().unwrap());
    assert!(report.contains(&name) && report.contains("INCOMPLETE"), "{report}");
    site.cluster.start_all().await;
    assert_eq!(site.get(&name, "key"), "kept");
    site.told(&format!("tenant delete {name}"));
    site.told(&format!("tenant undelete {name} --as shop"));
    assert_eq!(site.get("shop", "key"), "kept");
}
