//! `backup verify`: reads backups and the changes after them, and checks them.

use std::collections::BTreeSet;
use std::sync::Arc;

use clap::Args;
use kontiki_backups::destination::Destination;
use kontiki_backups::time;
use kontiki_backups::verification::Verification;
use kontiki_cli::Failure;
use kontiki_cli::output::print_text;
use kontiki_etcd_recovery::lineages::Lineage;
use kontiki_etcd_recovery::names::{Branch, RepositoryName};
use kontiki_etcd_recovery::plan::ranges;
use kontiki_etcd_recovery::repository::Backup;
use kontiki_etcd_recovery::segment::Record;
use kontiki_etcd_recovery::tenants::branch_name;
use kontiki_etcd_recovery::tenants::omissions::{Omissions, Receiver, not_restorable};
use kontiki_etcd_recovery::tenants::restore::{RestoreError, SavedCluster};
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
    if args.all {
        let destination = location.open(&location.address)?;
        let mut settings = SettingsDirectory::all(&destination).map_err(Failure::caused_by)?;
        let mut tenants = Vec::new();
        for destination in tenant_destinations(&location)? {
            tenants.extend(kontiki_etcd_recovery::lineages::lineages(&destination, None).map_err(Failure::caused_by)?);
        }
        if args.source.selects_cluster() {
            let named = retain_settings_of(&lineages, &mut settings).map_err(Failure::caused_by)?;
            if settings.is_empty() && !tenants.is_empty() {
                eprintln!(
                    "Note: no tenant settings were found for this cluster. To verify all tenants, omit --cluster"
                );
            }
            tenants.retain(|tenant| named.contains(&tenant.repository.name));
        }
        problems += check_tenants_are_listed(&location, &lineages, &tenants)?;
        lineages.extend(tenants);
        problems += check_settings(&destination, &settings)?;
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
        _ => Err(Failure::error(format!(
            "problems found: {problems}. If files are corrupt or missing, take a new backup with `kontiki backup now \
             --all`"
        ))),
    }
}

/// Leaves only the settings that belong to these branches of the default tenant. Returns the directories of their tenants.
fn retain_settings_of(
    defaults: &[Lineage],
    directories: &mut Vec<SettingsDirectory>,
) -> Result<BTreeSet<RepositoryName>, BackupError> {
    let mut named = BTreeSet::new();
    for directory in std::mem::take(directories) {
        let files = directory.files()?;
        // Release 0.1.3 does not record the default tenant's branches.
        let is_named = |branch: &Branch| {
            directory.name.branch.is_some_and(|own| own.lineage == branch.lineage)
                && (files.default_branches.is_empty() || files.default_branches.contains(&branch.number))
        };
        if !defaults.iter().any(|found| found.repository.name.branch.as_ref().is_some_and(is_named)) {
            continue;
        }
        for file in &files.whole {
            match directory.read(file) {
                Ok(settings) => named.extend(settings.served().map(|tenant| branch_name(tenant.id, tenant.branch))),
                // The next read might succeed, and nothing would then show that tenants were left out.
                Err(BackupError::Destination(error)) if !error.is_not_found() => return Err(error.into()),
                Err(_) => {} // it has expired, or is reported with the other settings
            }
        }
        directories.push(directory);
    }
    Ok(named)
}

/// Reads the saved settings of tenants, and checks that each tenant in the newest ones has a backup. Returns the number of problems.
fn check_settings(destination: &Arc<dyn Destination>, directories: &[SettingsDirectory]) -> Result<usize, Failure> {
    let mut problems = 0;
    for directory in directories {
        let files = directory.files().map_err(Failure::caused_by)?.whole;
        for file in &files {
            match directory.read(file) {
                Ok(settings) if files.last() == Some(file) => {
                    print_text(&format!("ok: {}\n", directory.show(file)))?;
                    for (name, problem) in not_restorable(destination, &settings, time::now()) {
                        problems += 1;
                        let problem = match problem {
                            RestoreError::NotBackedUp { .. } => "it has no complete backup".to_owned(),
                            problem => problem.to_string(),
                        };
                        let problem =
                            BackupError::TenantWithoutBackup { name, settings: directory.show(file), problem };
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

/// Looks for tenants that a restore of a whole cluster would not find in any settings. Returns the number of problems.
fn check_tenants_are_listed(location: &Location, defaults: &[Lineage], tenants: &[Lineage]) -> Result<usize, Failure> {
    let destination = location.open(&location.address)?;
    let mut problems = Vec::new();
    // The address can also be the directory of one lineage, which has no tenants.
    for found in defaults.iter().filter(|found| found.repository.destination.show("") == destination.show("")) {
        problems.extend(unlisted_tenants(&destination, found)?);
    }
    // The default tenant's backups may be older than the first tenant. Releases without heads may have no settings.
    if problems.is_empty() && SettingsDirectory::all(&destination).map_err(Failure::caused_by)?.is_empty() {
        for Lineage { repository, .. } in tenants {
            if repository.heads().last_writer().map_err(Failure::caused_by)?.is_some() {
                problems.push(format!("there is no settings backup for the tenant in {}", repository.show()));
            }
        }
    }
    problems.iter().try_for_each(|problem| print_text(&format!("FAILED: {problem}\n")))?;
    Ok(problems.len())
}

/// The reasons why a restore of this branch of the default tenant would lack other tenants.
fn unlisted_tenants(destination: &Arc<dyn Destination>, found: &Lineage) -> Result<Vec<String>, Failure> {
    let Lineage { repository, backups, .. } = found;
    let Some((branch, newest)) = repository.name.branch.zip(backups.good.last()) else { return Ok(Vec::new()) };
    if !save::omits_tenants(repository, &newest.name) {
        return Ok(Vec::new());
    }
    let clusters = match SavedCluster::choose(destination, Some(&format!("{:x}", branch.lineage)), None, None) {
        Ok(cluster) => vec![cluster],
        Err(RestoreError::SeveralClusters(clusters)) => clusters,
        Err(RestoreError::NoSettings { .. }) => Vec::new(),
        // The files of each directory are checked with the other settings.
        Err(RestoreError::Backup(BackupError::CorruptSettings { .. })) => return Ok(Vec::new()),
        Err(problem) => return Ok(vec![problem.to_string()]),
    };
    // A copy that has only taken a manual backup of its default tenant must not fail the original's verification.
    let mut has_settings = !clusters.is_empty() && backups.oldest_scheduled_ms().is_none();
    for cluster in &clusters {
        let named = cluster.default_branches(destination).map_err(Failure::caused_by)?;
        has_settings |= named.is_empty() || named.contains(&branch.number);
    }
    if !has_settings {
        return Ok(vec![format!("cluster {} has tenants, but no backup of their settings", repository.name)]);
    }
    let [cluster] = &clusters[..] else { return Ok(Vec::new()) };
    let omissions =
        Omissions::find(destination, Some(cluster), None, &Receiver::default()).map_err(Failure::caused_by)?;
    let problem = |name| format!("the tenant {name} was backed up after the settings of {} were saved", cluster.name);
    Ok(omissions.unlisted.keys().map(problem).collect())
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
        let mut intact = 0;
        let mut last: Option<Record> = None;
        for name in &range.segments {
            let Some(mut records) = verification.file(segment::read(repository, name)) else { continue };
            match last.take().filter(|last| !last.is_continued_by(&records)) {
                Some(last) => verification.problems.push(BackupError::BrokenLink(last.revision)),
                None => intact += 1,
            }
            last = records.pop();
        }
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
