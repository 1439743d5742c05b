//! Saves the tenants' [settings](super::settings) whenever they change. The leader of the tenant directory does this,
//! and opens no tenant for it.

use std::time::Duration;

use kontiki_backups::destination::PART;
use kontiki_backups::retention::Candidate;
use kontiki_backups::scheduler::Backoff;
use kontiki_store::tenants::Host;

use super::member::Member;
use super::settings::{SavedSettings, SettingsDirectory, SettingsFiles, SettingsName};
use crate::error::BackupError;
use crate::names::{Branch, RepositoryName};

const ROUND: Duration = Duration::from_millis(500);
/// Each file lists all tenants. In a large cluster, changes are therefore collected for this long per listed tenant.
const PAUSE_PER_TENANT: Duration = Duration::from_millis(2);
/// The longest pause after a file or a failure.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Bounds the search for a readable file from which deleted tenants are carried over.
const FILES_READ_MAX: usize = 3;

/// What this member knows to be at the destination.
struct Written {
    cluster: (u64, u64),
    /// The revision of the tenant directory that was last compared with `settings`.
    revision: i64,
    /// Without the deleted tenants that only the file still lists.
    settings: SavedSettings,
    /// When the file was found or written.
    at: Duration,
}

/// Works until the member stops, and then saves the last changes.
pub fn run(member: &dyn Member) {
    let process = member.process();
    let mut written = None;
    let mut backoff = Backoff::default();
    let mut is_running = true;
    while is_running {
        let tenants = written.as_ref().map_or(0, |written: &Written| written.settings.tenants.len());
        let pause = PAUSE_PER_TENANT.saturating_mul(u32::try_from(tenants).unwrap_or(u32::MAX));
        is_running = member.pause(pause.clamp(ROUND, PAUSE_MAX));
        let Some((host, cluster)) = member.tenants().zip(member.cluster()) else { continue };
        if !is_responsible(member, &host) {
            written = None;
            host.note_backup(Host::SETTINGS_ID, None);
            continue;
        }
        if backoff.is_waiting(process.now()) || is_saved(member, &host, cluster, written.as_mut()) {
            continue;
        }
        written = None;
        match save(member, &host, cluster) {
            Ok(saved) => {
                written = Some(saved);
                host.note_backup(Host::SETTINGS_ID, None);
                backoff = Backoff::default();
            }
            Err(_) if !is_responsible(member, &host) => {} // the next leader takes over
            Err(problem) => {
                member.failed("cannot back up the settings of the tenants; retrying", &problem);
                host.note_backup(Host::SETTINGS_ID, Some(problem.to_string()));
                backoff.fail(process.now(), PAUSE_MAX);
            }
        }
    }
}

fn is_responsible(member: &dyn Member, host: &Host) -> bool {
    member.by_all() || host.directory_replica().leader == Some(member.id())
}

/// Whether the destination needs no look.
fn is_saved(member: &dyn Member, host: &Host, cluster: (u64, u64), written: Option<&mut Written>) -> bool {
    let Some(written) = written else { return false };
    let trusted_for = member.schedule().interval.min(super::PRESENCE_CHECK);
    if written.cluster != cluster || member.process().now().saturating_sub(written.at) >= trusted_for {
        return false;
    }
    // Most changes of the tenant directory are new backup tokens, which are not settings.
    let revision = *host.changes().borrow();
    std::mem::replace(&mut written.revision, revision) == revision || SavedSettings::of(host) == written.settings
}

/// Writes a file, unless the newest one is recent and has the current settings.
fn save(member: &dyn Member, host: &Host, (cluster, lineage): (u64, u64)) -> Result<Written, BackupError> {
    let process = member.process();
    let schedule = member.schedule();
    let directory_of = |number| {
        SettingsDirectory::new(
            &schedule.destination,
            RepositoryName { cluster, branch: Some(Branch { lineage, number }) },
        )
    };
    process.wait(host.catch_up())??;
    let mut branch = host.backup_tokens(Host::SETTINGS_ID).branch;
    let directory = directory_of(branch);
    let mut files = directory.files()?;
    directory.destination.check_key(&mut files.whole.iter().rev().map(|file| directory.path(file)))?;
    let newest = newest_readable(&directory, &files)?;
    // After this, the member knows the token of every listed file that this cluster has written.
    process.wait(host.catch_up())??;
    let tokens = host.backup_tokens(Host::SETTINGS_ID);
    let is_taken = files.whole.last().is_some_and(|file| tokens.is_foreign(file.token));

    let now = process.time_of_day_ms();
    let read_catalog = || {
        let revision = *host.changes().borrow();
        let settings = SavedSettings::of(host);
        let mut content = settings.clone();
        // The tenants that only a copy of the cluster has were never deleted here.
        if let Some((_, earlier)) = newest.as_ref().filter(|_| !is_taken) {
            content.remember(earlier, now);
        }
        (Written { cluster: (cluster, lineage), revision, settings, at: process.now() }, content)
    };
    let (written, content) = read_catalog();
    // Like a backup, the file is renewed at every interval, so it outlasts lifecycle rules and key rotations.
    let is_current = |(file, saved): &(SettingsName, SavedSettings)| {
        files.whole.last() == Some(file)
            && *saved == content
            && Duration::from_millis(file.time.abs_diff(now)) < schedule.interval
    };
    if !is_taken && tokens.branch == branch && newest.as_ref().is_some_and(is_current) {
        return Ok(written);
    }

    if is_taken {
        let all = SettingsDirectory::all(&schedule.destination)?;
        let is_own = |name: &RepositoryName| name.branch.is_some_and(|branch| branch.lineage == lineage);
        let names: Vec<RepositoryName> = all.iter().map(|directory| directory.name).filter(is_own).collect();
        branch = Branch::after(lineage, &names).number;
        tracing::warn!(
            "the newest settings of the tenants were saved by a copy of this cluster; continuing in a new directory"
        );
    }
    let token = process.wait(host.issue_backup_token(Host::SETTINGS_ID, branch))??;
    // Read after the token was committed, so a file with a higher serial number never lacks an earlier change.
    let (written, content) = read_catalog();
    let chosen = directory_of(host.backup_tokens(Host::SETTINGS_ID).branch);
    let file = SettingsName { token, time: process.time_of_day_ms() };
    chosen.write(&file, &content)?;
    if chosen.name == directory.name {
        files.whole.push(file);
        if let Err(problem) = expire(member, &directory, &files) {
            member.failed("cannot remove expired settings of the tenants", &problem);
        }
    }
    Ok(written)
}

/// A file that no later attempt could read either must not stop the backups.
fn newest_readable(
    directory: &SettingsDirectory,
    files: &SettingsFiles,
) -> Result<Option<(SettingsName, SavedSettings)>, BackupError> {
    for file in files.whole.iter().rev().take(FILES_READ_MAX) {
        match directory.read(file) {
            Ok(settings) => return Ok(Some((*file, settings))),
            Err(BackupError::Destination(error)) if !error.is_archived() && !error.is_undecryptable() => {
                return Err(error.into());
            }
            Err(error) => tracing::warn!(%error, "cannot read saved settings of the tenants; saving them again"),
        }
    }
    Ok(None)
}

/// Removes the files that have expired, and what interrupted writes have left.
fn expire(member: &dyn Member, directory: &SettingsDirectory, files: &SettingsFiles) -> Result<(), BackupError> {
    // If all members write, a file from the last few tokens may still be in progress.
    let newest = files.whole.last().map_or(0, |file| file.token.serial);
    for file in files.unfinished.iter().filter(|file| file.token.serial.saturating_add(16) < newest) {
        directory.destination.remove(&format!("{}{PART}", directory.path(file)))?;
    }
    let Some(rule) = member.schedule().retention else { return Ok(()) };
    let describe = |file: &SettingsName| Candidate { time_ms: file.time, is_usable: true, writer: 0 };
    let mut expired = rule.expired(&files.whole, describe, member.process().time_of_day_ms());
    // The last of them describes the beginning of the retention period.
    expired.pop();
    Ok(expired.iter().try_for_each(|file| directory.destination.remove(&directory.path(file)))?)
}
