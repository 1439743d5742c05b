//! `backups list` and `backups verify`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use kontiki_backups::time::show;
use kontiki_cli::Failure;
use kontiki_cli::output::gotext::size;
use kontiki_cli::output::table::Table;
use kontiki_cli::progress::Progress;
use kontiki_shards::backup::Contents;
use kontiki_tikv::operator::findings::count;
use kontiki_txn::Timestamp;
use serde_json::{Value, json};

use super::source::{Found, unreadable};
use crate::ranges::answer::Answer;
use crate::ranges::cluster::printable;
use crate::regular::shelf::{Backup, Shelf, blocking, chain, reach};

/// It reads only the names of files, and so needs no key.
pub async fn list(all: Vec<Found>) -> Result<Answer, Failure> {
    let (mut text, mut clusters) = (String::new(), Vec::new());
    for found in all {
        let mut added: BTreeMap<Timestamp, u64> = BTreeMap::new();
        for (backup, _, bytes) in found.shelf.with(Shelf::layers).await.map_err(unreadable)?.into_values() {
            *added.entry(backup).or_default() += bytes;
        }
        let (added_by, by) = (
            |backup: &Backup| added.get(&backup.at).copied().unwrap_or(0),
            |it: &Backup| if it.is_scheduled { "schedule" } else { "backups now" },
        );
        let row = |it: &Backup| vec![it.at.to_string(), show(it.at.physical()), size(added_by(it)), by(it).to_owned()];
        let table = Table::new(&["backup", "time", "added", "made by"], found.backups.iter().map(row).collect()).draw();
        let (cluster, folder, bytes) =
            (found.shelf.cluster, found.shelf.place.show(&found.shelf.folder()), added.values().sum());
        let _ = write!(text, "Cluster {cluster} in {}, with {} of rows:\n{table}", printable(&folder), size(bytes));
        let _ = writeln!(text, "It can be restored {}.\n", found.times());
        let moment = |at: Timestamp| json!({ "timestamp": at.to_string(), "time": show(at.physical()) });
        let backup = |it: &Backup| json!({ "backup": it.at.to_string(), "time": show(it.at.physical()), "bytes": added_by(it), "scheduled": it.is_scheduled });
        clusters.push(json!({
            "cluster": cluster.to_string(),
            "folder": folder,
            "bytes": bytes,
            "backups": found.backups.iter().map(backup).collect::<Value>(),
            "restorable": found.restorable().into_iter().map(|(from, to)| json!({ "from": moment(from), "to": moment(to) })).collect::<Value>(),
        }));
    }
    Ok(Answer::new(text.trim_end(), json!({ "clusters": clusters })))
}

pub async fn verify(all: Vec<Found>, reads_all: bool) -> Result<Answer, Failure> {
    let (mut text, mut clusters, mut is_intact) = (String::new(), Vec::new(), true);
    for found in all {
        let (cluster, times) = (found.shelf.cluster, found.times());
        let (files, problems) = blocking(move || Ok(read(&found, reads_all))).await.map_err(unreadable)?;
        problems.iter().for_each(|problem| _ = writeln!(text, "PROBLEM {}", printable(problem)));
        let verdict =
            if problems.is_empty() { "all intact".to_owned() } else { count(problems.len() as u64, "problem") };
        let _ = writeln!(text, "Cluster {cluster}: {} read, {verdict}.", count(files, "file"));
        if problems.is_empty() {
            // No file shows that later ones are gone, but whoever reads the time can see it.
            let _ = writeln!(text, "It can be restored {times}.");
        }
        is_intact &= problems.is_empty();
        clusters.push(json!({ "cluster": cluster.to_string(), "files": files, "problems": problems }));
    }
    let advice = "The lines above say why. If a key is missing, give it. If a file is damaged or gone, run `kontiki ranges backups now --full`, \
 because later backups share the files of earlier ones. That protects the times after it: the problem is shown with --all \
 until the backups before it expire. If the cluster is lost, `kontiki ranges backups restore` says what can still be restored.";
    let failure =
        (!is_intact).then(|| Failure::error("not everything can be restored").advising(Some(advice.to_owned())));
    Ok(Answer::new(text, json!({ "intact": is_intact, "clusters": clusters })).failing(failure))
}

/// Returns the number of files, and what is wrong.
fn read(Found { shelf, backups, segments }: &Found, reads_all: bool) -> (u64, Vec<String>) {
    let backups = &backups[if reads_all { 0 } else { backups.len() - 1 }..];
    let (progress, mut files, mut problems) = (Progress::of_steps("Files read:"), 0, Vec::new());
    let mut note = |result: Result<(), String>| {
        files += 1;
        progress.reach(files);
        problems.extend(result.err());
    };
    let mut seen = BTreeSet::new();
    for backup in backups {
        let manifest = shelf.manifest(backup);
        let layers = manifest.iter().flat_map(|manifest| manifest.layers());
        layers
            .filter(|it| seen.insert((it.backup, it.range)))
            .for_each(|layer| note(shelf.read_layer(layer, Contents::check)));
        note(manifest.map(drop));
    }
    let needed: BTreeSet<_> = backups.iter().flat_map(|backup| chain(segments, backup.at)).collect();
    needed.iter().for_each(|segment| note(shelf.read_segment(segment, |_| true)));
    // Changes that go on later show that some are missing, and not just turned off.
    for end in backups.iter().map(|backup| reach(segments, backup)).collect::<BTreeSet<_>>() {
        let is_recorded =
            segments.iter().any(|segment| segment.until == end) || backups.last().is_some_and(|last| last.at == end);
        if let Some(next) = segments.iter().find(|segment| segment.after > end).filter(|_| is_recorded) {
            problems.push(format!(
                "the changes from {} to {} are missing",
                show(end.physical()),
                show(next.after.physical())
            ));
        }
    }
    (files, problems)
}
