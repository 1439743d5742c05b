//! `backup list`: the backups at a destination, and the moments that can be restored.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use clap::Args;
use kontiki_backups::time::{now, show};
use kontiki_cli::Failure;
use kontiki_cli::output::Form;
use kontiki_cli::output::print_text;
use kontiki_cli::output::table::Table;
use kontiki_etcd_recovery::lineages::Lineage;
use kontiki_etcd_recovery::names::BackupName;
use kontiki_etcd_recovery::plan::{Chain, ranges};
use kontiki_etcd_recovery::repository::Backup;
use serde_json::{Value, json};

use super::source::{Source, mention_other_tenants};

/// The flags of `backup list`.
#[derive(Args, Debug)]
pub struct ListArgs {
    #[command(flatten)]
    source: Source,
    /// Output format
    #[arg(short, long, default_value = "simple", value_name = "FORMAT")]
    write_out: Form,
}

/// Prints the list.
pub fn run(args: &ListArgs) -> Result<(), Failure> {
    let location = args.source.location()?;
    let mut found = args.source.survey(&location)?;
    // The exact length of an encrypted backup needs its header. In a bucket that would be a download, and may be archived.
    for Lineage { repository, backups, .. } in &mut found {
        if repository.destination.local("").is_some() {
            backups.good.iter_mut().for_each(|backup| *backup = repository.measure(backup).unwrap_or(*backup));
        }
    }
    mention_other_tenants(&location);
    print_text(&match args.write_out {
        Form::Json => format!("{}\n", json!({ "clusters": found.iter().map(cluster_json).collect::<Vec<_>>() })),
        Form::Simple if found.is_empty() => format!("There are no backups in {}\n", location.address),
        Form::Simple => found.iter().map(text).collect::<Vec<_>>().join("\n"),
    })
}

fn unfinished(found: &Lineage) -> usize {
    found.backups.unfinished.iter().map(|(name, _)| name).collect::<BTreeSet<_>>().len()
}

/// The ranges, each with its last moment.
fn restorable(found: &Lineage) -> Vec<(Chain, u64)> {
    let whole: Vec<Backup> = found.backups.good.iter().copied().filter(|backup| !backup.is_cut()).collect();
    let with_end = |range: Chain| {
        let until = range.until_with(&whole);
        (range, until)
    };
    ranges(&whole, &found.segments).into_iter().map(with_end).collect()
}

fn text(found: &Lineage) -> String {
    let row = |Backup { name, bytes, .. }: &Backup| {
        let by = if name.timeline.is_some() { format!("member {:x}", name.member) } else { "backup now".to_owned() };
        vec![name.number.to_string(), show(name.time), name.revision.to_string(), bytes.to_string(), by]
    };
    let rows = found.backups.good.iter().map(row).collect();
    let table = Table::new(&["backup", "time", "revision", "bytes", "made by"], rows).draw();
    let mut text = format!("Cluster {:x}\nLineage: --cluster {}\n{table}", found.repository.name.cluster, found.id);
    let ranges = restorable(found);
    for (range, until) in &ranges {
        let BackupName { revision: first, time, timeline, .. } = range.base.name;
        // The last line must not look like the latest state if it is a manual backup from the middle of a range.
        let is_inside = |(other, until): &(Chain, u64)| other.base.name.time < time && time < *until;
        if timeline.is_none() && ranges.iter().any(is_inside) {
            continue;
        }
        let since = show(time);
        let _ = match range.last() {
            last if last == first && *until == time => writeln!(text, "Restorable: revision {first}, as of {since}"),
            last if last == first => writeln!(text, "Restorable: revision {first}, from {since} to {}", show(*until)),
            last => writeln!(text, "Restorable: revisions {first} to {last}, from {since} to {}", show(*until)),
        };
        if let Some(beyond) = range.beyond {
            let _ =
                writeln!(text, "Gap: the change log is missing revisions {} to {}", range.last() + 1, beyond.first - 1);
        }
    }
    for backup in &found.backups.good {
        let number = backup.name.number;
        if backup.is_cut() {
            let _ = writeln!(
                text,
                "Corrupt: backup {number} is incomplete. Run `kontiki backup verify --all` to check the other backups"
            );
        } else if backup.name.time > now() + 60_000 {
            let _ = writeln!(
                text,
                "Backup {number} has a timestamp in the future: check the clocks, and restore with --revision \
                 instead of --time"
            );
        }
    }
    if let count @ 1.. = unfinished(found) {
        let _ = writeln!(text, "Backups in progress or interrupted: {count}");
    }
    text
}

/// A backup as JSON.
pub fn backup_json(Backup { name, bytes, .. }: &Backup) -> Value {
    json!({
        "number": name.number,
        "name": name.to_string(),
        "time": show(name.time),
        "revision": name.revision,
        "bytes": bytes,
        "scheduled": name.timeline.is_some(),
    })
}

fn cluster_json(found: &Lineage) -> Value {
    let range = |(range, until): &(Chain, u64)| {
        json!({
            "from_revision": range.base.name.revision,
            "from_time": show(range.base.name.time),
            "to_revision": range.last(),
            "to_time": show(*until),
            "gap_follows": range.beyond.is_some(),
        })
    };
    json!({
        "cluster": format!("{:x}", found.repository.name.cluster),
        "id": found.id,
        "history": found.repository.name.branch.map(|branch| format!("{:016x}", branch.lineage)),
        "folder": found.repository.name.to_string(),
        "backups": found.backups.good.iter().map(backup_json).collect::<Vec<_>>(),
        "restorable": restorable(found).iter().map(range).collect::<Vec<_>>(),
        "unfinished": unfinished(found),
    })
}
