//! Writes one file of the tenants' [settings](super::settings), and removes the expired ones.

use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::destination::PART;
use kontiki_backups::heads::Ownership;
use kontiki_backups::retention::Candidate;
use kontiki_backups::scheduler::{periods_of, retention_in_force};
use kontiki_store::tenants::{ClusterBranch, Host, State};

use super::cluster_branch::{self, Cluster};
use super::member::Member;
use super::settings::{SavedSettings, SettingsDirectory, SettingsFiles, SettingsName};
use crate::error::BackupError;

/// Given the content of a file and the settings before it, says whether the cluster descends from the directories that the file
/// names for undeleted tenants.
pub type Compare<'c> = &'c dyn Fn(&Cluster<'_>, &SavedSettings, &SavedSettings) -> Result<bool, BackupError>;

/// What this member knows to be at the destination.
pub struct Written {
    pub cluster: (u64, u64),
    /// The revision of the tenant directory that was last compared with `settings`.
    pub revision: i64,
    /// Without the deleted tenants that only the file still lists.
    pub settings: SavedSettings,
    /// When the file was found or written.
    pub at: Duration,
    /// The tenant directory's timeline at that time.
    pub timeline: Option<u64>,
    /// Its directory names no branch of the default tenant yet.
    pub awaits_default: bool,
}

/// Makes sure that a restore does not bring back a tenant that this cluster has deleted, and has therefore not compared. False if
/// the cluster has moved to another branch meanwhile.
pub fn save_deletions(cluster: &Cluster<'_>, compare: Compare<'_>) -> Result<bool, BackupError> {
    let directory = cluster.settings();
    let saved = directory.newest_readable(&directory.files()?)?.map(|(_, saved)| saved).unwrap_or_default();
    let is_served = |id: u64| cluster.host.record(id).is_some_and(|record| record.state == State::Serving);
    Ok(saved.served().all(|tenant| is_served(tenant.id))
        || save(cluster.member, cluster.host, false, compare)?.is_some())
}

/// Writes a file, unless the member has taken over, and the newest one is recent and has the current settings. `None` if the
/// cluster has moved to another branch meanwhile.
pub fn save(
    member: &dyn Member,
    host: &Arc<Host>,
    has_taken_over: bool,
    compare: Compare<'_>,
) -> Result<Option<Written>, BackupError> {
    let process = member.process();
    process.wait(host.catch_up())??;
    let Some(cluster) = Cluster::own(member, host) else { return Ok(None) };
    let ClusterBranch { lineage, number } = cluster.branch;
    let directory = cluster.settings();
    let mut files = directory.files()?;
    directory.destination.check_key(&mut files.whole.iter().rev().map(|file| directory.path(file)))?;
    let newest = directory.newest_readable(&files)?;
    if cluster.is_lost()? {
        return cluster.leave().map(|()| None);
    }
    let default = cluster.find_default()?;
    let unnamed = default.filter(|number| !files.default_branches.contains(number));
    let awaits_default = default.is_none() && files.default_branches.is_empty() && member.has_default_timelines();

    let now = process.time_of_day_ms();
    let read_catalog = || {
        let revision = *host.changes().borrow();
        let settings = cluster_branch::settings(host, lineage);
        let mut content = settings.clone();
        if let Some((_, earlier)) = &newest {
            content.remember(earlier, now);
        }
        let timeline = host.directory_timeline();
        let at = process.now();
        let written = Written { cluster: (cluster.id, lineage), revision, settings, at, timeline, awaits_default };
        (cluster_branch::own(host, lineage) == cluster.branch).then_some((written, content))
    };
    let Some((written, content)) = read_catalog() else { return Ok(None) };
    // Like a backup, the file is renewed at every interval, so it outlasts lifecycle rules and key rotations.
    let is_current = |(file, saved): &(SettingsName, SavedSettings)| {
        files.whole.last() == Some(file)
            && *saved == content
            && Duration::from_millis(file.time.abs_diff(now)) < member.schedule().interval
    };
    if has_taken_over && newest.as_ref().is_some_and(is_current) && directory.newest_timeline()? == written.timeline {
        unnamed.map_or(Ok(()), |number| cluster.name_default(number))?;
        return Ok(Some(written));
    }

    let token = process.wait(host.issue_backup_token(Host::SETTINGS_ID, number, None))??;
    // Read after the token was committed, so a file with a higher serial number never lacks an earlier change.
    let Some((written, content)) = read_catalog() else { return Ok(None) };
    if !compare(&cluster, &content, &directory.newest_scheduled(&files)?)? {
        return cluster.leave().map(|()| None);
    }
    if directory.heads().advance(&cluster.catalog())? == Ownership::Foreign {
        return Err(BackupError::OtherWriter(directory.destination.show(&directory.name.to_string())));
    }
    unnamed.map_or(Ok(()), |number| cluster.name_default(number))?;
    let file = SettingsName { token, time: process.time_of_day_ms() };
    directory.write_in(written.timeline, &file, &content)?;
    let inherited = if has_taken_over { Vec::new() } else { files.whole.clone() };
    files.whole.push(file);
    if let Err(problem) = expire(member, &directory, &files, &inherited) {
        member.failed("cannot remove expired settings of the tenants", &problem);
    }
    Ok(Some(written))
}

/// Removes the files that have expired, and what interrupted writes have left. `inherited` were there before this writer began.
fn expire(
    member: &dyn Member,
    directory: &SettingsDirectory,
    files: &SettingsFiles,
    inherited: &[SettingsName],
) -> Result<(), BackupError> {
    // If all members write, a file from the last few tokens may still be in progress.
    let newest = files.whole.last().map_or(0, |file| file.token.serial);
    for file in files.unfinished.iter().filter(|file| file.token.serial.saturating_add(16) < newest) {
        directory.destination.remove(&format!("{}{PART}", directory.path(file)))?;
    }
    let now = member.process().time_of_day_ms();
    let periods = periods_of(&directory.location(), member.by_all().then(|| member.id()));
    let has_inherited = || directory.are_manual(inherited).map(|are_manual| !are_manual);
    let rule = retention_in_force(&periods, member.schedule(), now, has_inherited)?;
    let Some(rule) = rule else { return Ok(()) };
    let describe = |file: &SettingsName| Candidate { time_ms: file.time, is_usable: true, writer: 0 };
    let mut expired = rule.expired(&files.whole, describe, now);
    // The last of them describes the beginning of the retention period.
    expired.pop();
    for file in &expired {
        if directory.is_manual(file)? == Some(false) {
            directory.destination.remove(&directory.path(file))?;
        }
    }
    Ok(())
}
