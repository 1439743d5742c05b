//! `backup verify`: reads backups and the changes after them, and checks them.

use clap::Args;
use kontiki_backups::verification::Verification;
use kontiki_cli::Failure;
use kontiki_cli::output::print_text;
use kontiki_etcd_recovery::lineages::Lineage;
use kontiki_etcd_recovery::plan::ranges;
use kontiki_etcd_recovery::repository::Backup;
use kontiki_etcd_recovery::tenants::omissions::without_backups;
use kontiki_etcd_recovery::tenants::settings::SettingsDirectory;
use kontiki_etcd_recovery::{BackupError, save, segment};

use super::location::Location;
use super::source::{Source, mention_other_tenants, tenant_destinations};

/// The flags of `backup verify`.
#[derive(Args, Debug)]
pub struct VerifyArgs {
    #[command(flatten)]
    source: Source,
    /// Number or name of the backup to verify, together with the change log that follows it [default: everything needed
    /// to restore the latest state]
    #[arg(long, value_name = "BACKUP")]
    backup: Option<String>,
    /// Verify all backups and the entire change log, including the backups and saved settings of tenants
    #[arg(long, conflicts_with = "backup")]
    all: bool,
}

/// Checks the files, and prints a line for each backup and each problem.
pub fn run(args: &VerifyArgs) -> Result<(), Failure> {
    let (mut problems, location) = (0, args.source.location()?);
    let mut lineages = args.source.with_backups(&location, args.backup.as_deref())?;
    if args.all && !args.source.selects_cluster() {
        for destination in tenant_destinations(&location)? {
            lineages.extend(kontiki_etcd_recovery::lineages::lineages(&destination, None).map_err(Failure::caused_by)?);
        }
        problems += check_settings(&location)?;
    } else {
        mention_other_tenants(&location);
    }
    for found in lineages {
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
        _ => Err(Failure::error(format!("problems found: {problems}. Take a new backup with `kontiki backup now`"))),
    }
}

/// Reads the saved settings of tenants, and checks that each tenant in the newest ones has a backup. Returns the number of problems.
fn check_settings(location: &Location) -> Result<usize, Failure> {
    let destination = location.open(&location.address)?;
    let mut problems = 0;
    for directory in SettingsDirectory::all(&destination).map_err(Failure::caused_by)? {
        let files = directory.files().map_err(Failure::caused_by)?.whole;
        for file in &files {
            match directory.read(file) {
                Ok(settings) if files.last() == Some(file) => {
                    print_text(&format!("ok: {}\n", directory.show(file)))?;
                    for name in without_backups(&destination, &settings).map_err(Failure::caused_by)? {
                        problems += 1;
                        let problem = BackupError::TenantWithoutBackup { name, settings: directory.show(file) };
                        print_text(&format!("FAILED: {problem}\n"))?;
                    }
                }
                Ok(_) => {}
                // It has expired since it was listed.
                Err(BackupError::Destination(error)) if error.is_not_found() => {}
                Err(problem) => {
                    problems += 1;
                    print_text(&format!("FAILED: {problem}\n"))?;
                }
            }
        }
    }
    Ok(problems)
}

fn check(found: &Lineage, backups: &[Backup]) -> Result<usize, Failure> {
    let repository = &found.repository;
    let mut verification = Verification::default();
    let ranges = ranges(backups, &found.segments);
    // A running member soon replaces its newest notes, so they are read before the large files.
    for notes in ranges.iter().filter_map(|range| range.notes) {
        verification.file(segment::read(repository, &notes));
    }
    for backup in backups {
        if verification.file(save::verify(repository, backup)).is_some() {
            print_text(&format!("ok: {}\n", save::shown(repository, &backup.name)))?;
        }
    }
    for range in &ranges {
        let intact =
            range.segments.iter().filter_map(|name| verification.file(segment::read(repository, name))).count();
        if intact > 0 && intact == range.segments.len() {
            print_text(&format!(
                "ok: change log for revisions {} to {}\n",
                range.base.name.revision + 1,
                range.last()
            ))?;
        }
        if let Some(beyond) = range.beyond {
            verification.problems.push(BackupError::MissingChanges { first: range.last() + 1, last: beyond.first - 1 });
        }
    }
    for problem in &verification.problems {
        print_text(&format!("FAILED: {problem}\n"))?;
    }
    Ok(verification.problems.len())
}
