//! Clusters with the same ID in one place: from one template, started empty, copied, or put back from an older time.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::{Folder, OFTEN, apply_retention_now, files_in, has, put, state, until};
use crate::support::{Cluster, run, told};

/// With these flags, a backup expires within seconds.
const HASTY: [&str; 2] = ["--backup-interval=1s", "--backup-retention=1s"];

/// A member with the name and the peer URL of another one, so with the same IDs, but with its own ports and directory.
fn twin(of: &Cluster, extra: &[&str]) -> Cluster {
    let mut twin = Cluster::prepare(1, extra);
    of.flags(0).into_iter().filter(|flag| flag.starts_with("--initial-")).for_each(|flag| twin.add_flag(0, flag));
    twin
}

fn copy(from: &Path, to: &Path) {
    assert!(std::process::Command::new("cp").arg("-pR").args([from, to]).status().unwrap().success());
}

impl Folder {
    /// Waits for a lineage that can be restored up to a revision and is none of `others`, and returns its ID.
    async fn history_at(&self, revision: i64, others: &[&str]) -> String {
        let reaches = |history: &&Value| {
            let ranges = history["restorable"].as_array().unwrap();
            ranges.iter().any(|range| range["to_revision"] == revision) && !others.iter().any(|id| history["id"] == *id)
        };
        let found = async || Some(self.histories().iter().find(reaches)?["id"].as_str()?.to_owned());
        until("a history is saved", found).await
    }

    /// Waits until the first backup of a lineage has expired.
    async fn expires(&self, id: &str) {
        let has_expired = |history: &Value| history["id"] == id && history["backups"][0]["number"].as_u64() > Some(1);
        until("a backup expires", async || self.histories().iter().any(has_expired).then_some(())).await;
    }

    /// The latest keys of a lineage.
    async fn keys_of(&self, id: &str) -> Vec<String> {
        let mut restored = Cluster::prepare(1, &[]);
        self.restore(&restored, 0, &["--cluster", id]).unwrap();
        restored.start_all().await;
        state(&restored, 0).await.0
    }

    /// Moves the files of a lineage to where earlier versions kept them. Returns the new paths of its backups.
    fn make_old(&self, id: &str) -> Vec<PathBuf> {
        let (from, to) = (self.path.join(id), self.path.join(id.split_once('-').unwrap().0));
        let moved = ["changes", "backups"].map(|kind| {
            std::fs::create_dir_all(to.join(kind)).unwrap();
            let move_one = |file: PathBuf| {
                let new = to.join(kind).join(file.file_name().unwrap());
                std::fs::rename(file, &new).unwrap();
                new
            };
            files_in(&from.join(kind)).into_iter().map(move_one).collect::<Vec<_>>()
        });
        std::fs::remove_dir_all(from).unwrap();
        moved[1].clone()
    }
}

/// A member that has saved one backup, and then these keys.
async fn with_keys(folder: &Folder, mut cluster: Cluster, keys: &[&str], others: &[&str]) -> (Cluster, String) {
    cluster.start_all().await;
    let id = folder.history_at(1, others).await;
    for key in keys {
        put(&cluster, 0, key, "v").await;
    }
    folder.history_at(1 + keys.len() as i64, others).await;
    (cluster, id)
}

#[tokio::test]
async fn a_start_with_an_empty_disk_neither_hides_nor_removes_the_backups_before_it() {
    let folder = Folder::new();
    let cluster = Cluster::prepare(1, &[&folder.flag(), OFTEN]);
    let (mut cluster, full) = with_keys(&folder, cluster, &["a", "b", "a"], &[]).await;
    folder.now(&cluster, &[]);
    let keys = state(&cluster, 0).await.0;
    cluster.kill(0);
    let files = folder.files("backups");
    std::fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    HASTY.iter().for_each(|flag| cluster.add_flag(0, (*flag).to_owned()));
    cluster.start_all().await;
    let empty = folder.history_at(1, &[&full]).await;
    folder.now(&cluster, &["--keep=1"]);
    folder.expires(&empty).await;
    cluster.kill(0);
    assert!(files.iter().all(|file| file.exists()));

    for choice in [&[][..], &["--cluster", full.split_once('-').unwrap().0], &["--revision=4"]] {
        let question = folder.restore(&Cluster::prepare(1, &[]), 0, choice).unwrap_err();
        has(
            question.split_once(&full).unwrap().1.lines().nth(1).unwrap(),
            "revisions 1 to 4, keys at the last revision: 2",
        );
        has(
            question.split_once(&empty).unwrap().1.lines().nth(1).unwrap(),
            "revisions 1 to 1, keys at the last revision: 0",
        );
    }
    assert_eq!(folder.keys_of(&full).await, keys);

    // Only the later lineage covers this time, and the destination has a directory for another tenant.
    let later = folder.histories().into_iter().find(|history| history["id"] == empty.as_str()).unwrap();
    let time = later["restorable"][0]["from_time"].as_str().unwrap();
    std::fs::create_dir_all(folder.path.join("tenants/shop")).unwrap();
    let from = folder.path.to_str().unwrap();
    let words = ["backup", "restore", "--from", from, "--cluster", full.as_str(), "--time", time, "--data-dir=late"];
    let (status, out, error) = run(folder.directory.path(), &words);
    assert!(status.success(), "{error}");
    has(&out, "WARNING: the restored lineage ends at");
    has(&out, &format!("--cluster {empty}"));
    has(&error, "only the default tenant");
    for command in ["list", "verify"] {
        let (_, _, error) = run(folder.directory.path(), &["backup", command, "--from", from, "--cluster", &full]);
        has(&error, "only the default tenant");
    }

    let own = Folder { directory: tempfile::tempdir().unwrap(), path: folder.path.join(&full) };
    has(&own.command("restore", &[]).unwrap(), "at revision 4 ");
}

#[tokio::test]
async fn a_directory_that_is_put_back_begins_a_branch() {
    let folder = Folder::new();
    let cluster = Cluster::prepare(1, &[&folder.flag(), OFTEN]);
    let (mut cluster, first) = with_keys(&folder, cluster, &["common"], &[]).await;
    cluster.kill(0);
    let aside = cluster.directory().join("aside");
    copy(&cluster.data_dir(0), &aside);
    cluster.start_all().await;
    folder.history_at(put(&cluster, 0, "first", "v").await, &[]).await;
    let first_keys = state(&cluster, 0).await.0;
    cluster.kill(0);

    // It overtakes the saved revisions and compacts them before it looks at the place again, so nothing can be compared.
    std::fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    std::fs::rename(aside, cluster.data_dir(0)).unwrap();
    cluster.add_flag(0, "--backup-to=".to_owned());
    cluster.start_all().await;
    put(&cluster, 0, "second", "1").await;
    let revision = put(&cluster, 0, "second", "2").await;
    told(cluster.directory(), &["ctl", "--endpoints", &cluster.client_url(0), "compaction", &revision.to_string()]);
    cluster.kill(0);
    cluster.add_flag(0, folder.flag());
    cluster.start_all().await;
    let second = folder.history_at(revision, &[&first]).await;
    assert_eq!(second, format!("{first}-2"));
    has(&cluster.log(0), "copied or rolled back");

    cluster.kill(0);
    cluster.start_all().await;
    assert_eq!(folder.history_at(put(&cluster, 0, "second", "3").await, &[]).await, second);
    has(&folder.now(&cluster, &[]), &second);
    has(&folder.command("restore", &[]).unwrap_err(), "several");
    assert_eq!(folder.keys_of(&first).await, first_keys);
    assert_eq!(folder.keys_of(&second).await, state(&cluster, 0).await.0);
}

#[tokio::test]
async fn a_copy_that_runs_beside_its_original_moves_to_another_directory() {
    let folder = Folder::new();
    let cluster = Cluster::prepare(1, &[&folder.flag(), OFTEN]);
    let (mut original, first) = with_keys(&folder, cluster, &["common"], &[]).await;
    original.kill(0);
    let mut clone = twin(&original, &[&folder.flag(), OFTEN]);
    copy(&original.data_dir(0), &clone.data_dir(0));
    original.start_all().await;
    clone.start_all().await;
    let second = folder.history_at(2, &[&first]).await;
    put(&original, 0, "whose", "original").await;
    put(&clone, 0, "whose", "clone").await;
    folder.history_at(3, &[&first]).await;
    folder.history_at(3, &[&second]).await;
    let mut saved = [folder.keys_of(&first).await, folder.keys_of(&second).await];
    saved.sort();
    assert_eq!(saved, [state(&clone, 0).await.0, state(&original, 0).await.0]);
    assert_eq!(folder.histories().len(), 2);
}

#[tokio::test]
async fn a_copy_with_a_short_retention_expires_nothing_in_the_directory_that_it_takes_over() {
    copy_with_a_short_retention(|_| ()).await;
}

#[tokio::test]
async fn a_copy_with_a_short_retention_expires_nothing_that_an_earlier_release_has_written() {
    copy_with_a_short_retention(|directory| {
        ["retention", "heads"].iter().for_each(|records| std::fs::remove_dir_all(directory.join(records)).unwrap());
    })
    .await;
}

/// `prepare` gets the original's directory before the copy starts.
async fn copy_with_a_short_retention(prepare: impl Fn(&Path)) {
    let folder = Folder::new();
    let (mut original, first) =
        with_keys(&folder, Cluster::prepare(1, &[&folder.flag(), OFTEN]), &["common"], &[]).await;
    let directory = folder.path.join(&first);
    until("the retention is recorded", async || directory.join("retention").exists().then_some(())).await;
    original.kill(0);
    prepare(&directory);
    let files = [files_in(&directory.join("backups")), files_in(&directory.join("changes"))].concat();

    // Nothing tells this copy from a restart.
    let mut clone = twin(&original, &[&folder.flag(), OFTEN, HASTY[0], HASTY[1]]);
    copy(&original.data_dir(0), &clone.data_dir(0));
    clone.start_all().await;
    put(&clone, 0, "whose", "clone").await;
    until("it has made many backups", async || folder.numbers().contains(&5).then_some(())).await;
    clone.kill(0);
    assert!(files.iter().all(|file| file.exists()));

    original.start_all().await;
    let second = folder.history_at(2, &[&first]).await;
    assert_eq!(folder.keys_of(&second).await, state(&original, 0).await.0);
}

#[tokio::test]
async fn a_change_log_that_continues_another_history_is_neither_verified_nor_restored() {
    let (folder, other) = (Folder::new(), Folder::new());
    let (mut cluster, id) = with_keys(&folder, Cluster::prepare(1, &[&folder.flag(), OFTEN]), &["common"], &[]).await;
    cluster.kill(0);
    let mut clone = twin(&cluster, &[&other.flag(), OFTEN]);
    copy(&cluster.data_dir(0), &clone.data_dir(0));
    copy(&folder.path.join(&id), &other.path);
    for (cluster, folder, key) in [(&mut cluster, &folder, "a"), (&mut clone, &other, "b")] {
        cluster.start_all().await;
        folder.reaches(put(cluster, 0, key, "v").await).await;
    }
    other.reaches(put(&clone, 0, "c", "v").await).await;
    cluster.kill(0);
    clone.kill(0);

    // A machine that was cloned with its memory would have written this file here.
    let foreign = other.files("changes").into_iter().rfind(|file| file.extension().unwrap() == "changes").unwrap();
    copy(&foreign, &folder.path.join(&id).join("changes"));
    for command in ["verify", "restore"] {
        has(&folder.command(command, &[]).unwrap_err(), "after revision 3 come from a diverged copy");
    }
    has(&folder.command("restore", &["--revision=3"]).unwrap(), "at revision 3 ");
}

#[tokio::test]
async fn a_copy_is_reported_and_its_manual_backups_expire_none_of_the_original() {
    let folder = Folder::new();
    let flags = [&folder.flag(), OFTEN, "--backup-interval=1s"];
    let (mut original, first) = with_keys(&folder, Cluster::prepare(1, &flags), &["common"], &[]).await;
    original.kill(0);
    let mut clone = twin(&original, &[]);
    copy(&original.data_dir(0), &clone.data_dir(0));
    original.start_all().await;
    clone.start_all().await;
    put(&original, 0, "whose", "original").await;
    has(&folder.now(&original, &[]), &format!("{first}/"));

    let status = ["ctl", "status", "--endpoints", &original.client_url(0)];
    let is_reported = async || {
        // Its revision is ahead of all backups.
        for _ in 0..2 {
            put(&clone, 0, "whose", "clone").await;
        }
        has(&folder.now(&clone, &["--keep=1"]), &format!("{first}-2/"));
        run(original.directory(), &status).1.contains("another copy of this cluster writes backups").then_some(())
    };
    until("the original reports the copy", is_reported).await;
    let report = run(original.directory(), &status).1;
    assert!(!report.contains("overdue by") && !report.contains("can write"), "{report}");
}

#[tokio::test]
async fn a_cluster_inherits_its_own_backups_of_an_earlier_version_and_no_others() {
    let folder = Folder::new();
    let cluster = Cluster::prepare(1, &[&folder.flag(), OFTEN]);
    let other = twin(&cluster, &[&folder.flag(), OFTEN]);
    let (mut other, other_id) = with_keys(&folder, other, &["x", "y", "z"], &[]).await;
    let other_keys = state(&other, 0).await.0;
    other.kill(0);
    let (mut cluster, id) = with_keys(&folder, cluster, &["a"], &[&other_id]).await;
    folder.now(&cluster, &[]);
    cluster.kill(0);
    let (own, foreign) = (folder.make_old(&id), folder.make_old(&other_id));
    let question = folder.command("restore", &[]).unwrap_err();
    let old_id = folder.history_at(4, &[]).await;
    [&old_id, "keys at the last revision: 3", "keys at the last revision: 1"]
        .iter()
        .for_each(|part| has(&question, part));

    // The changes go on without a gap, from the old folder into the new one.
    cluster.start_all().await;
    assert_eq!(folder.history_at(put(&cluster, 0, "b", "v").await, &[]).await, id);
    let from_first = ["--cluster", &id, "--backup=1", "--revision=3", "--data-dir=from-first"];
    has(
        &until("the changes are saved", async || folder.command("restore", &from_first).ok()).await,
        "Revisions replayed from the change log: 2.",
    );
    cluster.kill(0);
    HASTY.iter().for_each(|flag| cluster.add_flag(0, (*flag).to_owned()));
    cluster.start_all().await;
    apply_retention_now(&folder.path.join(&id).join("retention")).await;
    until("the old backup expires", async || (!own[0].exists()).then_some(())).await;
    cluster.kill(0);
    assert!(foreign.iter().chain(&own[2..]).all(|file| file.exists()), "nothing shows whose a manual backup is");
    assert_eq!(folder.histories().len(), 2);
    assert_eq!(folder.keys_of(&old_id).await, other_keys);
}

#[tokio::test]
async fn what_an_earlier_version_saves_after_the_upgrade_has_begun_is_not_hidden() {
    let folder = Folder::new();
    let cluster = Cluster::prepare(1, &[&folder.flag(), OFTEN]);
    let (mut cluster, id) = with_keys(&folder, cluster, &["a"], &[]).await;
    cluster.kill(0);
    let old = folder.make_old(&id)[0].parent().unwrap().with_file_name("changes");
    cluster.start_all().await;
    let revision = put(&cluster, 0, "b", "v").await;
    until("the history has its folder", async || folder.path.join(&id).join("changes").exists().then_some(())).await;
    assert_eq!(folder.history_at(revision, &[]).await, id);
    until("it has a backup", async || (folder.numbers().len() == 2).then_some(())).await;
    let before = files_in(&folder.path.join(&id).join("changes"));
    folder.history_at(put(&cluster, 0, "c", "v").await, &[]).await;
    cluster.kill(0);

    // A leader of the earlier version would have saved the same changes in the old folder.
    for file in files_in(&folder.path.join(&id).join("changes")) {
        std::fs::copy(&file, old.join(file.file_name().unwrap())).unwrap();
        if !before.contains(&file) {
            std::fs::remove_file(file).unwrap();
        }
    }
    has(&folder.command("restore", &[]).unwrap_err(), "revisions 1 to 4, keys at the last revision: 3");
    cluster.start_all().await;
    until("it is inherited", async || (folder.histories().len() == 1).then_some(())).await;
    has(&folder.command("restore", &[]).unwrap(), "at revision 4 ");
}
