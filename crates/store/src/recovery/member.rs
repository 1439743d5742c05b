//! Creates the data directory of the recovered member, and recovers its default tenant.
//!
//! The file `member/recovering` is written first, and the identity last. A member does not start in a directory that
//! has files but no identity. The marker tells a repeated recovery that it may delete those files.

use std::collections::BTreeSet;
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use kontiki_code_size::CollectTree;
use kontiki_engine::{Payload, decode_payload};
use kontiki_log::Entry;
use kontiki_raft::{Configuration, Incarnation, LogPosition, NodeId};
use kontiki_world::{Disk, Entropy, RealDisk, RealEntropy, time_of_day_ms};

use super::error::{RecoveryError, state_error, write_error};
use super::lineage;
use super::output::Output;
use super::report::{Group, Report};
use super::sources::{Sources, Survivor};
use super::tenants::recover_tenants;
use crate::bootstrap;
use crate::data_dir::{self, Identity, LineageFile, Paths, RECOVERING, log_identity, read_text, replace_text};
use crate::entry::GROUP;
use crate::inspect::{InspectError, StoppedMember};
use crate::start::{former_peers, logged_urls, rebuilding};

const MARKER_FORMAT: &str = "kontiki-recovering 1";

/// The directories of a stopped member.
#[derive(Clone, Debug)]
pub struct SurvivorPaths {
    /// Its data directory, or a copy of it.
    pub data_dir: PathBuf,
    /// Its write-ahead log, if that is elsewhere.
    pub wal_dir: Option<PathBuf>,
}

/// What to recover, and where.
#[derive(Clone, Debug)]
pub struct RecoveryOptions {
    /// The recovered member gets the ID, the name and the peer URLs of the first one.
    pub survivors: Vec<SurvivorPaths>,
    /// The new data directory.
    pub data_dir: PathBuf,
    /// The new write-ahead log, if that is elsewhere.
    pub wal_dir: Option<PathBuf>,
    /// Whether to complete the directory even if the report [has a loss](Report::has_loss).
    pub accepts_loss: bool,
}

/// Creates a single-member cluster with the newest copy of every tenant that any survivor has. `progress` gets the
/// number of tenants that are done. No member can start from the new directory unless the report
/// [is finished](Report::is_finished).
///
/// # Errors
/// If the survivors are running or do not belong together, or if the new directory is not empty or cannot be written.
pub fn recover(options: &RecoveryOptions, progress: &mut dyn FnMut(u64)) -> Result<Report, RecoveryError> {
    let mut survivors = Vec::new();
    let mut identities = Vec::new();
    for paths in &options.survivors {
        let (survivor, identity) = open_survivor(paths)?;
        survivors.push(survivor);
        identities.push(identity);
    }
    let first = identities.first().ok_or(RecoveryError::NoSurvivors)?;
    lineage::check(&survivors, &identities)?;

    let paths = Paths::at(options.data_dir.join("member"), options.wal_dir.clone());
    check_target(options, &paths, &survivors)?;
    // As with --force-new-cluster, the new incarnation keeps the former members out if they return.
    let identity = Identity { incarnation: Incarnation(RealEntropy.draw().max(1)), ..first.clone() };
    let output = Output {
        disk: Arc::new(RealDisk),
        member_dir: paths.member.clone(),
        cluster_id: identity.cluster_id,
        member_id: identity.member_id,
        incarnation: identity.incarnation,
        log: kontiki_log::Options::default(),
        entropy: Arc::new(RealEntropy),
        now_ms: time_of_day_ms(),
    };
    RealDisk.create_dir_all(&paths.member).map_err(write_error(&paths.member))?;
    let _lock = data_dir::lock(&RealDisk, &options.data_dir, &paths.member)?;
    // Another recovery may have finished before this one got the lock.
    check_target(options, &paths, &survivors)?;
    begin(&output, &paths)?;

    let mut written = write_data(&survivors, &identity, &output, &paths, progress);
    match &mut written {
        Ok(report) if options.accepts_loss || !report.has_loss() => {
            identity.write(&RealDisk, &paths.identity)?;
            // The marker means nothing beside an identity.
            drop(RealDisk.remove(&paths.member.join(RECOVERING)));
            report.is_finished = true;
        }
        // The space may be needed for the next attempt, which removes whatever is left.
        Ok(_) | Err(_) => drop(discard(&output, &paths).and_then(|()| discard_log(&paths.log))),
    }
    Ok(Report { members: identities.into_iter().map(|identity| identity.name).collect(), ..written? })
}

/// Opens a survivor. No member can start in its directory until the result is dropped.
fn open_survivor(paths: &SurvivorPaths) -> Result<(Survivor, Identity), RecoveryError> {
    let dir = paths.data_dir.clone();
    let member = StoppedMember::open(&dir, paths.wal_dir.as_deref())?;
    let identity = member.identity()?.ok_or_else(|| RecoveryError::NoIdentity(dir.clone()))?;
    let io = |source| InspectError::Io { action: "read", path: member.paths.log.clone(), source };
    let has_log = match paths.wal_dir {
        Some(_) => member.paths.log.try_exists().map_err(io)?,
        None => !log_files(&member.paths.log).map_err(io)?.is_empty(),
    };
    if !has_log {
        return Err(RecoveryError::LogMissing { dir });
    }
    Ok((Survivor { dir, member, owner: log_identity(&identity) }, identity))
}

/// Refuses a new directory that has data, unless an unfinished recovery has left it there.
fn check_target(options: &RecoveryOptions, paths: &Paths, survivors: &[Survivor]) -> Result<(), RecoveryError> {
    for survivor in survivors {
        for theirs in [&survivor.dir, &survivor.member.paths.log] {
            for ours in [&paths.member, &paths.log] {
                let new = resolve(ours).map_err(write_error(ours))?;
                let old = resolve(theirs).map_err(write_error(ours))?;
                if new.starts_with(&old) || old.starts_with(&new) {
                    return Err(RecoveryError::Overlap { new: ours.clone(), survivor: theirs.clone() });
                }
            }
        }
    }
    if paths.identity.symlink_metadata().is_ok() {
        return Err(RecoveryError::Exists(options.data_dir.clone()));
    }
    // The marker is renamed into place, so an interruption can leave it under its temporary name.
    let marker = paths.member.join(RECOVERING);
    if !marker.exists() && !marker.with_extension("new").exists() {
        data_dir::check(&options.data_dir, paths)?;
    }
    Ok(())
}

/// The absolute form of a path without symbolic links or `..`. No part of it has to exist.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    let mut resolved = PathBuf::new();
    for component in std::path::absolute(path)?.components() {
        if component == Component::ParentDir {
            resolved.pop();
            continue;
        }
        resolved.push(component);
        resolved = resolved.canonicalize().unwrap_or(resolved);
    }
    Ok(resolved)
}

/// Removes what an earlier attempt has left, and writes the marker.
fn begin(output: &Output, paths: &Paths) -> Result<(), RecoveryError> {
    let marker = paths.member.join(RECOVERING);
    let log = resolve(&paths.log).map_err(write_error(&paths.log))?;
    let body = format!("{MARKER_FORMAT}\nlog {}", log.display());
    // A log outside the data directory is ours only if the earlier attempt has named the same one.
    let earlier = read_text(&RealDisk, &marker).ok().flatten().unwrap_or_default();
    if earlier.starts_with(&format!("{body}\n")) {
        discard_log(&paths.log).map_err(write_error(&paths.log))?;
    }
    discard(output, paths).map_err(write_error(&paths.member))?;
    if !log_files(&paths.log).map_err(write_error(&paths.log))?.is_empty() {
        return Err(RecoveryError::LogExists(paths.log.clone()));
    }
    replace_text(&RealDisk, &marker, &body).map_err(write_error(&marker))
}

/// Removes the data in the directory `member`. The marker stays, so that no member starts there with empty data.
fn discard(output: &Output, paths: &Paths) -> io::Result<()> {
    ["state", "wal", "tenants"].iter().try_for_each(|name| output.clear(&paths.member.join(name)))
}

fn discard_log(dir: &Path) -> io::Result<()> {
    log_files(dir)?.iter().try_for_each(|name| RealDisk.remove(&dir.join(name)))
}

/// The files of a log are named by their numbers. A separate directory for the log may contain other files too.
fn log_files(dir: &Path) -> io::Result<Vec<String>> {
    if !dir.try_exists()? {
        return Ok(Vec::new());
    }
    let is_numbered = |name: &String| {
        name.split_once('.').is_some_and(|(number, _)| number.len() == 20 && number.parse::<u64>().is_ok())
    };
    Ok(RealDisk.list(dir)?.into_iter().filter(is_numbered).collect())
}

/// Writes everything but the identity.
fn write_data(
    survivors: &[Survivor],
    identity: &Identity,
    output: &Output,
    paths: &Paths,
    progress: &mut dyn FnMut(u64),
) -> Result<Report, RecoveryError> {
    let mut origin = 0;
    for Survivor { member, .. } in survivors {
        let io = |source| InspectError::Io { action: "read", path: member.paths.history.clone(), source };
        origin = LineageFile::read(&*member.disk, &member.paths).map_err(io)?.origin.max(origin);
    }

    let mut report = Report::default();
    let sources = Sources::read(survivors, GROUP, &mut report)?;
    let state = output.state_dir(&paths.state)?;
    let checkpoint = sources.copy_checkpoint(GROUP, output, &state, &mut report)?;
    let base = checkpoint.taken.map_or(LogPosition::START, |(_, position)| position);
    let (merge, entries) = sources.merge_and_read(GROUP, base)?;
    // The log alone is enough if it begins with the first entry, unless the cluster began with a restored state.
    if checkpoint.taken.is_none() && (entries.is_empty() || origin != 0) {
        return Err(RecoveryError::NoDefaultTenant);
    }
    let mut configuration = identity.configuration();
    let mut peers: Vec<(u64, Vec<String>)> =
        identity.members.iter().map(|member| (member.id, member.peer_urls.clone())).collect();
    if checkpoint.taken.is_some() {
        let kv = output.open_state(&state)?;
        configuration = bootstrap::decode_checkpoint(&kv.opaque()).ok_or(RecoveryError::NoDefaultTenant)?.0;
        let members = kv.reader().members().map_err(state_error(&state.current()))?;
        peers.extend(members.into_iter().map(|member| (member.id, member.peer_urls)));
    }
    let configuration = last_configuration(&entries).unwrap_or(configuration);
    // The cluster never accepts the ID of a removed member again.
    if !configuration.is_member(NodeId(identity.member_id)) {
        return Err(RecoveryError::NotAMember(survivors[0].dir.clone()));
    }
    report.groups.push(checkpoint.report(Group::Default, &merge));

    let tenants = recover_tenants(survivors, output, progress)?;
    // The member opens its tenants only after this entry, which corruption may have cut off. A second one is ignored.
    let has_tenants = !tenants.groups.is_empty();
    let commands = Vec::from_iter(has_tenants.then(|| bootstrap::encode_entry(0, 0, &output.alone())));
    report.groups.extend(tenants.groups);
    report.problems.extend(tenants.problems);
    report.has_unreadable_log |= tenants.has_unreadable_log;

    let mut log = output.create_log(&paths.log)?;
    log.add_forced(GROUP, &merge, entries, commands)?;
    peers.extend(logged_urls::logged_urls(&log.finish()?));

    let others = peers.into_iter().filter(|(id, _)| *id != identity.member_id);
    let urls: BTreeSet<String> = others.flat_map(|(_, urls)| urls).collect_set();
    former_peers::write(&RealDisk, paths, &urls).map_err(write_error(&paths.former_peers))?;
    LineageFile { origin, name: None }.write(&RealDisk, paths).map_err(write_error(&paths.history))?;
    rebuilding::record(&RealDisk, paths, configuration.voters.len()).map_err(write_error(&paths.under_replicated))?;
    output.mark(&paths.started)?;
    output.mark(&paths.forced)?;
    Ok(report)
}

fn last_configuration(entries: &[Entry]) -> Option<Configuration> {
    entries.iter().rev().find_map(|entry| match decode_payload(&entry.payload) {
        Ok(Payload::Configuration(configuration)) => Some(configuration),
        Ok(Payload::Blank | Payload::Command(_)) | Err(_) => None,
    })
}
