//! `backups list` and `backups verify`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use kontiki_backups::time::show;
use kontiki_backups::verification::Verification;
use kontiki_cli::Failure;
use kontiki_cli::output::gotext::size;
use kontiki_cli::output::table::Table;
use kontiki_shards_recovery::repository::{Backup, LayerFile, Repository};
use kontiki_shards_recovery::restore::{Catalog, Window};
use kontiki_shards_recovery::{BackupError, verify};
use kontiki_tikv::operator::findings::count;
use kontiki_txn::Timestamp;
use serde_json::{Value, json};

use super::source::last_writer;
use crate::ranges::answer::Answer;
use crate::ranges::cluster::{printable, restore_failed};
use crate::ranges::progress::ProgressLine;

fn title(Repository { cluster, branch, .. }: &Repository) -> String {
    if *branch == 1 { format!("Cluster {cluster}") } else { format!("Branch {branch} of cluster {cluster}") }
}

/// It reads only the names of files, and so needs no key.
pub async fn list(all: Vec<Catalog>) -> Result<Answer, Failure> {
    let (mut text, mut clusters) = (String::new(), Vec::new());
    for found in &all {
        let mut added: BTreeMap<Timestamp, u64> = BTreeMap::new();
        for LayerFile { backup, bytes, .. } in
            found.repository.with(Repository::layers).await.map_err(restore_failed)?.into_values()
        {
            *added.entry(backup).or_default() += bytes;
        }
        let (added_by, by) = (
            |backup: &Backup| added.get(&backup.at).copied().unwrap_or(0),
            |it: &Backup| if it.is_scheduled { "schedule" } else { "backups now" },
        );
        let row = |it: &Backup| vec![it.at.to_string(), show(it.at.physical()), size(added_by(it)), by(it).to_owned()];
        let table = Table::new(&["backup", "time", "added", "made by"], found.backups.iter().map(row).collect()).draw();
        let cluster = found.repository.cluster;
        let directory = found.repository.destination.show(&found.repository.directory());
        let bytes = added.values().sum();
        let _ = write!(
            text,
            "{} in {}, with {} of data:\n{table}",
            title(&found.repository),
            printable(&directory),
            size(bytes)
        );
        for start in &found.log.timelines {
            let start = show(start.physical());
            let _ = writeln!(
                text,
                "A new timeline started at {start}, beginning a separate series of backups. A restore to a point on \
                 the new timeline might not include all writes from the previous timeline."
            );
        }
        let writer = last_writer(&found.repository).await;
        let has_siblings = all.iter().filter(|other| other.repository.cluster == cluster).count() > 1;
        if let Some(store) = writer.filter(|_| has_siblings) {
            let _ = writeln!(text, "Store {store} was the last to write to branch {}.", found.repository.branch);
        }
        let _ = writeln!(text, "The data can be restored {}.\n", Window::describe_all(&found.windows()));
        let moment = |at: Timestamp| json!({ "timestamp": at.to_string(), "time": show(at.physical()) });
        let backup = |it: &Backup| json!({ "backup": it.at.to_string(), "time": show(it.at.physical()), "bytes": added_by(it), "scheduled": it.is_scheduled });
        clusters.push(json!({
            "cluster": cluster.to_string(),
            "branch": found.repository.branch,
            "last_writer": writer,
            "folder": directory,
            "bytes": bytes,
            "backups": found.backups.iter().map(backup).collect::<Value>(),
            "timelines": found.log.timelines.iter().copied().map(moment).collect::<Value>(),
            "restorable": found.windows().into_iter().map(|Window { from, until: to }| json!({ "from": moment(from), "to": moment(to) })).collect::<Value>(),
        }));
    }
    Ok(Answer::new(text.trim_end(), json!({ "clusters": clusters })))
}

pub async fn verify(all: Vec<Catalog>, reads_all: bool) -> Result<Answer, Failure> {
    let (mut text, mut clusters, mut is_intact) = (String::new(), Vec::new(), true);
    for found in all {
        let Repository { cluster, branch, .. } = found.repository;
        let title = title(&found.repository);
        let times = Window::describe_all(&found.windows());
        if let Some(backup) = if reads_all { found.backups.first() } else { found.backups.last() } {
            super::source::warn_of_ambiguity(&found.repository, backup.at.0).await;
        }
        let host = found.repository.host.clone();
        let read = move || Ok::<_, BackupError>(verify::verify(&found, reads_all, &ProgressLine::default()));
        let Verification { files, problems } = host.unblock(read).await.map_err(restore_failed)?;
        let problems: Vec<String> = problems.iter().map(ToString::to_string).collect();
        problems.iter().for_each(|problem| _ = writeln!(text, "PROBLEM {}", printable(problem)));
        let summary =
            if problems.is_empty() { "all intact".to_owned() } else { count(problems.len() as u64, "problem") };
        let _ = writeln!(text, "{title}: {} read, {summary}.", count(files, "file"));
        if problems.is_empty() {
            // No file shows that later ones are gone, but whoever reads the time can see it.
            let _ = writeln!(text, "The data can be restored {times}.");
        }
        is_intact &= problems.is_empty();
        clusters
            .push(json!({ "cluster": cluster.to_string(), "branch": branch, "files": files, "problems": problems }));
    }
    let advice = "The problems are listed above. If an encryption key is missing, pass it with --age-key-file. If a \
                  file is corrupt or missing, run `kontiki ranges backups now --full`, because incremental backups \
                  depend on the files of earlier backups. The new full backup does not depend on those files, but \
                  verifying with --all will keep reporting the problem until the older backups expire. If the cluster \
                  is lost, `kontiki ranges backups restore` reports what can still be restored.";
    let failure = (!is_intact)
        .then(|| Failure::error("verification failed: some data cannot be restored").advising(Some(advice.to_owned())));
    Ok(Answer::new(text, json!({ "intact": is_intact, "clusters": clusters })).failing(failure))
}
