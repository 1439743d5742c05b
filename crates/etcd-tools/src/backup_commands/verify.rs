//! `backup verify`: reads backups and the changes after them, and checks them.

use clap::Args;
use kontiki_cli::Failure;
use kontiki_cli::output::print_text;
use kontiki_etcd_member::backup::plan::ranges;
use kontiki_etcd_member::backup::shelf::Backup;
use kontiki_etcd_member::backup::{save, segment};

use super::source::{Found, Source};

/// The flags of `backup verify`.
#[derive(Args, Debug)]
pub struct VerifyArgs {
    #[command(flatten)]
    source: Source,
    /// The number or name of the backup to check, with the changes after it [default: what the latest state needs]
    #[arg(long, value_name = "BACKUP")]
    backup: Option<String>,
    /// Check all backups and changes, also those of tenants
    #[arg(long, conflicts_with = "backup")]
    all: bool,
}

/// Checks the files, and prints a line for each backup and each problem.
pub fn run(args: &VerifyArgs) -> Result<(), Failure> {
    let (mut problems, location) = (0, args.source.location()?);
    let mut histories = args.source.with_backups(&location, args.backup.as_deref())?;
    if args.all {
        for place in args.source.tenants(&location)? {
            histories.extend(super::source::histories(&place, None).map_err(Failure::error)?);
        }
    } else {
        args.source.mention_tenants(&location)?;
    }
    for found in histories {
        let mut backups = found.named(args.backup.as_deref());
        if !args.all && args.backup.is_none() {
            // Changes follow only scheduled backups, so the newest of them is needed, too.
            let scheduled = backups.iter().rfind(|backup| backup.name.timeline.is_some()).copied();
            let newest = backups.last().copied();
            backups.retain(|backup| [scheduled, newest].contains(&Some(*backup)));
        }
        problems += check(&found, &backups)?;
    }
    match problems {
        0 => Ok(()),
        _ => Err(Failure::error(format!("problems found: {problems}. Make a new backup with `kontiki backup now`"))),
    }
}

fn check(found: &Found, backups: &[Backup]) -> Result<usize, Failure> {
    let mut problems = 0;
    let mut report = |outcome: Result<String, String>| {
        problems += usize::from(outcome.is_err());
        print_text(&outcome.map_or_else(|problem| format!("FAILED: {problem}\n"), |what| format!("ok: {what}\n")))
    };
    let damage = |name| segment::read(&found.shelf, name).err();
    // A running member soon replaces its newest notes, so they are read before the large files.
    let ranges = ranges(backups, &found.segments);
    let damaged_notes: Vec<Vec<String>> =
        ranges.iter().map(|range| range.notes.iter().filter_map(damage).collect()).collect();
    for backup in backups {
        report(save::verify(&found.shelf, backup).map(|()| save::shown(&found.shelf, &backup.name)))?;
    }
    for (range, damaged_notes) in ranges.iter().zip(damaged_notes) {
        let damaged: Vec<String> = range.segments.iter().filter_map(damage).chain(damaged_notes).collect();
        if damaged.is_empty() && !range.segments.is_empty() {
            report(Ok(format!("the changes of revisions {} to {}", range.base.name.revision + 1, range.last())))?;
        }
        damaged.into_iter().try_for_each(|problem| report(Err(problem)))?;
        if let Some(beyond) = range.beyond {
            report(Err(format!("the changes of revisions {} to {} are missing", range.last() + 1, beyond.first - 1)))?;
        }
    }
    Ok(problems)
}
