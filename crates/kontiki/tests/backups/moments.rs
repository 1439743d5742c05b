//! Restores to moments between backups.

use kontiki_api::rpc::alarm_request::AlarmAction;
use kontiki_api::rpc::lease_client::LeaseClient;
use kontiki_api::rpc::maintenance_client::MaintenanceClient;
use kontiki_api::rpc::request_op::Request;
use kontiki_api::rpc::{
    AlarmRequest, AlarmType, CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseTimeToLiveRequest,
    PutRequest, RequestOp, TxnRequest,
};

use super::{Folder, OFTEN, ctl, has, put, state, until};
use crate::support::{Cluster, run};

fn delete(from: &str, to: &str) -> DeleteRangeRequest {
    DeleteRangeRequest { key: from.to_owned().into(), range_end: to.to_owned().into(), prev_kv: false }
}

async fn compact(cluster: &Cluster, revision: i64) {
    cluster.kv(0).compact(CompactionRequest { revision, physical: false }).await.unwrap();
}

#[tokio::test]
async fn the_moment_before_an_accidental_deletion_is_restored_on_every_member() {
    let folder = Folder::new();
    let mut old = Cluster::start(1, &[&folder.flag(), OFTEN]).await;
    folder.reaches(1).await;
    for key in ["app/a", "app/b", "app/a", "old"] {
        put(&old, 0, key, "1").await;
    }
    LeaseClient::new(old.channel(0)).lease_grant(LeaseGrantRequest { id: 7, ttl: 900 }).await.unwrap();
    let leased = PutRequest { key: "app/leased".into(), lease: 7, ..PutRequest::default() };
    let success = [Request::RequestPut(leased), Request::RequestDeleteRange(delete("old", ""))];
    let success = success.map(|request| RequestOp { request: Some(request) }).to_vec();
    old.kv(0).txn(TxnRequest { success, ..TxnRequest::default() }).await.unwrap();
    let before = state(&old, 0).await;
    let time = folder.reaches(before.1).await["to_time"].as_str().unwrap().to_owned();
    old.kv(0).delete_range(delete("app/", "app0")).await.unwrap();
    let last = put(&old, 0, "later", "1").await;
    compact(&old, last).await;
    folder.reaches(last).await;
    old.kill(0);

    let mut new = Cluster::prepare(3, &[]);
    let told = folder.restore(&new, 0, &["--time", &time]).unwrap();
    has(&told, &format!("The keys are as of revision {}, which was committed at {time}", before.1));
    has(&told, "Users, roles and leases are restored to the same point in time");
    let same: Vec<&str> = told.lines().last().unwrap().split_once("use: ").unwrap().1.split(' ').collect();
    folder.restore(&new, 1, &same).unwrap();
    folder.restore(&new, 2, &["--revision", &before.1.to_string()]).unwrap();
    let (status, out, _) = run(new.directory(), &["check", new.data_dir(0).to_str().unwrap()]);
    assert!(status.success(), "{out}");
    new.start_all().await;
    let hash = new.hash_kv(0, before.1).await.unwrap().hash;
    for index in 0..3 {
        assert_eq!(state(&new, index).await, before);
        assert_eq!(new.hash_kv(index, before.1).await.unwrap().hash, hash);
        assert!(!new.log(index).contains("--initial-cluster"), "{}", new.log(index));
    }
    let ask = async || {
        LeaseClient::new(new.channel(0)).lease_time_to_live(LeaseTimeToLiveRequest { id: 7, keys: true }).await.ok()
    };
    let lease = until("the lease is known", ask).await.into_inner();
    assert_eq!((lease.granted_ttl, lease.keys.len()), (900, 1));
    assert_eq!(put(&new, 1, "next", "1").await, before.1 + 1);

    // A member with another state belongs to another cluster, so it cannot join by mistake.
    let id = |told: &str| told.split_once("new cluster ").unwrap().1.split(' ').next().unwrap().to_owned();
    let other = folder.restore(&Cluster::prepare(1, &[]), 0, &[]).unwrap();
    has(&other, &format!("revision {last},"));
    new.kill(0);
    std::fs::remove_dir_all(new.data_dir(0)).unwrap();
    assert_ne!(id(&folder.restore(&new, 0, &[]).unwrap()), id(&told));
}

#[tokio::test]
async fn a_wiped_disk_is_restored_with_everything_up_to_a_clean_stop() {
    let folder = Folder::new();
    let mut cluster = Cluster::start(1, &[&folder.flag(), "--backup-changes-interval=1h"]).await;
    folder.reaches(1).await;
    put(&cluster, 0, "a", "1").await;
    // What a killed member has not saved, it finds in its history after its start.
    cluster.kill(0);
    cluster.start_all().await;
    folder.reaches(2).await;
    put(&cluster, 0, "a", "2").await;
    let before = state(&cluster, 0).await;
    assert!(cluster.terminate(0).await.success());
    if cluster.log(0).contains("stopping without waiting for the backup") {
        cluster.start_all().await; // the disk was too slow for the stop
        folder.reaches(before.1).await;
        cluster.kill(0);
    }
    assert_eq!(folder.numbers(), [1]);

    std::fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    has(
        &folder.restore(&cluster, 0, &["--bump-revision=1000", "--mark-compacted"]).unwrap(),
        "The change log ends here",
    );
    cluster.start_all().await;
    assert_eq!(state(&cluster, 0).await, (before.0, before.1 + 1000));
    let refusal =
        async || folder.command("restore", &["--revision=999999"]).err().filter(|error| error.contains("several"));
    has(&until("the new cluster has backups of its own", refusal).await, "--cluster ");
}

#[tokio::test]
async fn gaps_and_damage_are_reported() {
    let folder = Folder::new();
    let mut cluster = Cluster::start(1, &[&folder.flag(), OFTEN]).await;
    for revision in 1..4 {
        folder.reaches(revision).await;
        put(&cluster, 0, "k", "v").await;
    }
    folder.reaches(4).await;
    has(&folder.command("verify", &[]).unwrap(), "ok: change log for revisions 2 to 4");

    // The cluster runs without backups for a while, and compacts.
    cluster.kill(0);
    cluster.add_flag(0, "--backup-to=".to_owned());
    cluster.start_all().await;
    put(&cluster, 0, "k", "v").await;
    compact(&cluster, put(&cluster, 0, "k", "v").await).await;
    cluster.kill(0);
    cluster.add_flag(0, folder.flag());
    cluster.start_all().await;
    assert_eq!(folder.reaches(6).await["from_revision"], 6);
    has(&cluster.log(0), "there is a gap in the change log");
    cluster.kill(0);
    let restore = |words: &[&str]| folder.command("restore", &[&["--data-dir=new"], words].concat()).unwrap_err();
    has(&restore(&["--revision=5"]), "use --revision 4");
    has(&restore(&["--revision=7"]), "the latest backed-up revision is 6");
    has(&restore(&["--time=2001-01-01 10:00 +01:00"]), "earlier than the oldest usable backup");
    has(&restore(&["--time=2999-01-01"]), "in the future");
    has(&restore(&["--time=soon"]), "10m ago");

    let flip = |path: &std::path::Path| {
        let mut bytes = std::fs::read(path).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(path, bytes).unwrap();
    };
    let segments = folder.files("changes");
    let segment = segments.iter().filter(|file| file.extension().unwrap() == "changes").nth(1).unwrap();
    flip(segment);
    has(&folder.command("verify", &["--all"]).unwrap_err(), "checksum mismatch");
    has(&restore(&["--revision=4"]), "before the unreadable file, use --revision 2");
    assert!(!folder.directory.path().join("new/member").exists());
    std::fs::remove_file(segment).unwrap();
    has(&folder.command("list", &[]).unwrap(), "Gap: the change log is missing revisions 3 to 3");
    has(&restore(&["--revision=4"]), "there is a gap");

    folder.command("verify", &[]).unwrap();
    flip(&folder.files("backups")[2]);
    has(&folder.command("verify", &[]).unwrap_err(), "FAILED");
    has(&restore(&[]), "start from an earlier backup");
    has(&folder.command("restore", &["--data-dir=new", "--backup=1"]).unwrap(), "at revision 1 ");
}

#[tokio::test]
async fn a_cluster_that_went_back_in_time_does_not_continue_its_former_changes() {
    let folder = Folder::new();
    let mut cluster = Cluster::start(1, &[&folder.flag(), OFTEN]).await;
    folder.reaches(1).await;
    folder.reaches(put(&cluster, 0, "former", "1").await).await;
    cluster.kill(0);
    // A backup is an ordinary snapshot. Restored like this, the cluster has its former ID.
    std::fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    let (file, flags) = (folder.files("backups").remove(0), super::member_flags(&cluster, 0));
    let words = ["snapshot", "restore", file.to_str().unwrap()].into_iter().chain(flags.iter().map(String::as_str));
    has(&run(cluster.directory(), &words.collect::<Vec<_>>()).1, "has the same ID");
    cluster.start_all().await;
    put(&cluster, 0, "new", "1").await;
    let revision = put(&cluster, 0, "new", "2").await;
    let has_it = |history: &serde_json::Value| history["restorable"][0]["to_revision"] == revision;
    let new = until("the changes are saved", async || folder.histories().into_iter().find(has_it)).await;
    assert_eq!(folder.histories().len(), 2);

    let mut restored = Cluster::prepare(1, &[]);
    folder.restore(&restored, 0, &["--cluster", new["id"].as_str().unwrap()]).unwrap();
    restored.start_all().await;
    assert_eq!(state(&restored, 0).await, state(&cluster, 0).await);
}

#[tokio::test]
async fn users_and_an_alarm_in_the_backup_do_not_keep_its_changes_out() {
    let folder = Folder::new();
    let mut old = Cluster::start(1, &["--bcrypt-cost=4"]).await;
    let ctl = |cluster: &Cluster, line: &str| ctl(cluster, line).unwrap();
    let member_id = old.status(0).await.unwrap().header.unwrap().member_id;
    let (action, alarm) = (AlarmAction::Activate.into(), AlarmType::Nospace.into());
    MaintenanceClient::new(old.channel(0)).alarm(AlarmRequest { action, member_id, alarm }).await.unwrap();
    for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
        ctl(&old, line);
    }
    old.kill(0);
    [folder.flag(), OFTEN.to_owned()].into_iter().for_each(|flag| old.add_flag(0, flag));
    old.spawn(0);
    folder.reaches(1).await;
    for line in ["alarm disarm", "user add late:pw", "put k v"] {
        ctl(&old, &format!("--user=root:pw {line}"));
    }
    folder.reaches(2).await;

    let mut new = Cluster::prepare(1, &[]);
    folder.restore(&new, 0, &[]).unwrap();
    new.start_all().await;
    assert_eq!(ctl(&new, "--user=root:pw get k"), "k\nv\n");
    assert_eq!(ctl(&new, "--user=root:pw user list"), "late\nroot\n");
}

#[tokio::test]
async fn a_crash_between_a_backup_and_the_next_file_of_changes_leaves_no_gap() {
    let folder = Folder::new();
    let mut cluster =
        Cluster::start(1, &[&folder.flag(), "--backup-interval=1s", "--backup-changes-interval=1h"]).await;
    folder.reaches(1).await;
    for value in 2..=4 {
        ctl(&cluster, &format!("put key {value}")).unwrap();
    }
    folder.reaches(4).await;
    cluster.kill(0);
    cluster.add_flag(0, OFTEN.to_owned());
    cluster.add_flag(0, "--backup-interval=1h".to_owned());
    cluster.spawn(0);
    until("it takes a write", async || ctl(&cluster, "put key 5").ok()).await;
    folder.reaches(5).await;
    let list = folder.command("list", &[]).unwrap();
    assert!(list.contains("revisions 1 to ") && !list.contains("Gap"), "{list}");
    folder.command("verify", &["--all"]).unwrap();
    for revision in 2..=5 {
        let flags = [&format!("--revision={revision}")[..], &format!("--data-dir=at{revision}")];
        has(&folder.command("restore", &flags).unwrap(), &format!("revision {revision}"));
    }
}
