//! A standby during the operations of the feature matrix.

use rustix::process::Signal;

use super::replication::{Replication, Store, assert_contains, attempt, fails, succeeds};
use crate::support::{Cluster, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn following_survives_lost_leaders_a_replaced_member_and_a_killed_follower() {
    let (mut first, mut second) = (Cluster::start(3, &[]).await, Cluster::start(3, &[]).await);
    let replication = Replication::new(&Store::of(&first), &Store::of(&second));
    let Replication { source, standby, .. } = &replication;
    let mut follower = replication.follow("");
    let _spare = replication.start_follower("");
    for cluster in [&mut first, &mut second] {
        let leader = cluster.wait_leader().await;
        cluster.kill(leader);
        source.shows("put /a 1", "OK");
        replication.wait_until_equal();
        cluster.start_member(leader).await;
    }
    follower.end(Signal::KILL);

    second.kill(2);
    std::fs::remove_dir_all(second.data_dir(2)).unwrap();
    standby.shows("member remove m2", "removed");
    let peer_url = second.flags(2).into_iter().find(|flag| flag.starts_with("--initial-advertise-peer-urls=")).unwrap();
    standby.shows(&format!("member add m2 {}", peer_url.replace("initial-advertise-", "")), "added");
    second.add_flag(2, "--initial-cluster-state=existing".to_owned());
    second.start_member(2).await;
    source.ctl("put /a 2");
    let new_member = Store { endpoints: second.client_url(2), ..standby.clone() };
    Replication::new(source, &new_member).wait_until_equal();
    assert_contains(&new_member.refuses("put /a 3"), "read-only standby");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_is_still_one_after_a_forced_recovery() {
    let (first, mut second) = (Cluster::start(1, &[]).await, Cluster::start(3, &[]).await);
    let source = Store::of(&first);
    let standby = Store { endpoints: second.client_url(0), ..Store::of(&second) };
    let replication = Replication::new(&source, &standby);
    source.ctl("put /a 1");
    replication.follow("").end(Signal::TERM);
    (0..3).for_each(|index| second.kill(index));
    source.ctl("put /a 2");

    let survivor = second.directory().join("survivor");
    std::fs::rename(second.data_dir(0), &survivor).unwrap();
    succeeds(&[
        "recover".into(),
        format!("--data-dir={}", second.data_dir(0).display()),
        survivor.display().to_string(),
    ]);
    second.start_member(0).await;
    assert_contains(&standby.refuses("put /a 3"), "read-only standby");
    let _follower = replication.follow("");
    replication.wait_until_equal();
    replication.promote("");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_a_standby_restores_as_one_and_the_change_log_begins_at_the_promotion() {
    let backups = tempfile::tempdir().unwrap();
    let folder = backups.path().display().to_string();
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[&format!("--backup-to={folder}")]).await);
    let (source, standby) = (Store::of(&first), Store::of(&second));
    let replication = Replication::new(&source, &standby);
    source.ctl("put /a 1");
    let _follower = replication.follow("");
    let restore = async |flags: &str| {
        let mut restored = Cluster::prepare(1, &[]);
        let mut command: Vec<String> = flags.split(' ').map(str::to_owned).collect();
        let is_needed = |flag: &String| ["--name=", "--data-dir=", "--initial-"].iter().any(|it| flag.starts_with(it));
        command.extend(restored.flags(0).into_iter().filter(is_needed));
        eventually(|| attempt(&command));
        restored.start_all().await;
        restored
    };

    let first_backup = restore(&format!("backup restore --from={folder} --revision=2")).await;
    assert_eq!(Store::of(&first_backup).contents(""), source.contents(""));

    let saved = tempfile::tempdir().unwrap();
    let file = saved.path().join("standby.db").display().to_string();
    succeeds(&standby.command(&format!("snapshot save {file}")));
    source.ctl("put /a 2");
    let copy = restore(&format!("snapshot restore {file}")).await;
    let other = Replication::new(&source, &Store::of(&copy));
    assert_contains(&other.standby.refuses("put /a 3"), "read-only standby");
    let _other_follower = other.follow("");
    other.wait_until_equal();

    replication.promote("");
    assert_contains(&fails(&other.command("standby promote")), "fenced by the cutover of another standby");
    standby.ctl("put /a 3");
    let list = ["backup", "list", "-w", "json", "--from", &folder].map(str::to_owned);
    eventually(|| attempt(&list).and_then(|out| if out.contains("\"to_revision\":4") { Ok(()) } else { Err(out) }));
    let restored = restore(&format!("backup restore --from={folder} --revision=4")).await;
    assert_eq!(Store::of(&restored).ctl("put /a 4 --prev-kv"), "OK\n/a\n3\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_standby_reports_it_and_continues_once_it_has_room() {
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let (source, home) = (Store::of(&first), Store::of(&second));
    let replication = Replication::new(&source, &home.new_tenant("small", "--quota=1MiB"));
    let _follower = replication.follow("");
    for number in 0..20 {
        source.ctl(&format!("put /{number} {}", "v".repeat(100_000)));
    }
    let status = replication.command("standby status");
    eventually(|| attempt(&status).err().filter(|out| out.contains("space exceeded")).ok_or("it is not full".into()));
    for line in ["standby promote --check", "standby promote"] {
        assert_contains(&fails(&replication.command(line)), "space exceeded");
    }
    source.ctl("put /a still-writable");
    // The standby keeps serving its consistent state, instead of beginning a copy that cannot finish.
    source.ctl("compact 22");
    eventually(|| attempt(&status).err().filter(|out| out.contains("needs room")).ok_or("it has not tried".into()));
    assert_contains(&replication.standby.ctl("get /0 --keys-only"), "/0");

    succeeds(&home.command("tenant set small --quota=64MiB"));
    replication.wait_until_equal();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_is_full_of_history_drops_it_to_resynchronize() {
    let (first, second) = (Cluster::start(1, &[]).await, Cluster::start(1, &[]).await);
    let source = Store::of(&first);
    let replication = Replication::new(&source, &Store::of(&second).new_tenant("small", "--quota=2MiB"));
    let write_versions = |keys: &[&str]| {
        for key in keys {
            source.ctl(&format!("put {key} {}", "v".repeat(100_000)));
        }
    };
    write_versions(&["/old"; 16]);
    replication.follow("").end(Signal::TERM);
    write_versions(&["/1", "/2", "/3", "/4", "/5", "/6", "/7"]);
    source.ctl("compact 24");

    let _follower = replication.start_follower("");
    replication.wait_until_equal();
    assert_contains(&std::fs::read_to_string(replication.log()).unwrap(), "needs room");
}
