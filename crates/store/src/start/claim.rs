//! Gives a data directory its identity, and makes sure that a member that has taken part in its cluster does not start
//! without its log.
//!
//! The identity is written at the first start, when it is not known yet if the peers accept it. As long as nothing else
//! is durable, a start with corrected flags replaces it. Once the log contains something, the empty file
//! `member/started` is created. From then on the member does not start without its log, because it could vote twice.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::{Payload, decode_payload};
use kontiki_log::{Contents, Log};
use kontiki_raft::{Incarnation, Index, SnapshotMeta};
use kontiki_world::{DirectoryLock, Disk, Entropy, OpenMode};

use super::join::Joined;
use crate::data_dir::{
    FOREIGN_STATE, FOREIGN_STATE_ADVICE, Identity, Paths, is_foreign_state, refuse_unfinished, unused,
};
use crate::entry::GROUP;
use crate::error::{StartError, StoreError};
use crate::options::Options;
use crate::store::Store;

/// How often to check if the log contains something.
const MARK_AGAIN: Duration = Duration::from_millis(100);

/// Creates the identity for a first start.
pub(crate) fn first(
    disk: &Arc<dyn Disk>,
    options: &Options,
    joined: Option<&Joined>,
    entropy: &dyn Entropy,
) -> Result<Identity, StartError> {
    refuse_unfinished(&**disk, &options.data_dir)?;
    let incarnation = options.tuning.incarnation.unwrap_or_else(|| Incarnation(entropy.draw().max(1)));
    match joined {
        Some(joined) => Ok(joined.clone().identity(options, incarnation)),
        None if options.new_cluster => Identity::of(options, incarnation),
        None => Err(StartError::Configuration(format!(
            "data directory {} is not initialized, and this member has not obtained its member ID from the cluster \
             that it is joining",
            options.data_dir.display()
        ))),
    }
}

/// Reads the identity of the directory, or creates it.
pub(crate) fn identify(
    disk: &Arc<dyn Disk>,
    options: &Options,
    paths: &Paths,
    lock: &Arc<DirectoryLock>,
    joined: Option<&Joined>,
    entropy: &dyn Entropy,
    supported_level: u32,
) -> Result<Identity, StartError> {
    if let Some(found) = Identity::read_supporting(&**disk, &paths.identity, supported_level)? {
        let dispensable = match joined {
            // The cluster has removed the former ID and never uses it again, so its votes cannot be cast a second time.
            Some(joined) if joined.replaces(&found) => Some(Contents::Votes),
            Some(joined) => joined.differs_from(&found).then_some(Contents::Nothing),
            None => (options.new_cluster && !found.is_made_by(options)).then_some(Contents::Nothing),
        };
        if !dispensable.is_some_and(|dispensable| unused::has_at_most(disk, paths, lock, dispensable)) {
            return Ok(found);
        }
        let identity = first(disk, options, joined, entropy)?;
        tracing::warn!(
            dir = %options.data_dir.display(),
            former_cluster = format_args!("{:x}", found.cluster_id),
            former_name = found.name,
            "this member was previously started with different flags but never joined a cluster; assigning a new \
             identity to the data directory"
        );
        unused::remove(&**disk, paths)?;
        identity.write(&**disk, &paths.identity)?;
        return Ok(identity);
    }
    let identity = first(disk, options, joined, entropy)?;
    identity.write(&**disk, &paths.identity)?;
    Ok(identity)
}

/// Stores a new name, so that a later start without `--name` uses it. An error does no harm, because the cluster knows
/// the name as well.
pub(crate) fn rename(disk: &Arc<dyn Disk>, paths: &Paths, identity: &Identity) {
    if let Err(error) = identity.write(&**disk, &paths.identity) {
        tracing::warn!(%error, "could not save this member's new name");
    }
}

/// Checks that a member that has taken part in its cluster has its log. Returns the marker if it does not exist yet.
pub(crate) fn check_log(
    disk: &Arc<dyn Disk>,
    paths: &Paths,
    log_is_empty: bool,
    lock: &Arc<DirectoryLock>,
) -> Result<Option<StartedMarker>, StartError> {
    let io = |source| StartError::Io { action: "access", path: paths.started.clone(), source };
    let marked = disk.exists(&paths.started).map_err(io)?;
    let marker = StartedMarker { disk: disk.clone(), paths: paths.clone(), _lock: lock.clone() };
    match (marked, log_is_empty) {
        (true, true) => Err(StartError::LogMissing { dir: paths.member.clone(), log: paths.log.clone() }),
        (true, false) => Ok(None),
        (false, true) => Ok(Some(marker)),
        (false, false) => {
            let io = |source| StartError::Io { action: "create", path: paths.started.clone(), source };
            marker.make().map_err(io)?;
            Ok(None)
        }
    }
}

/// Refuses a restored state beside a log of an earlier cluster, whose entries would be applied to it.
///
/// A leader records the members' disks before it takes a command. So a state with keys and without disks comes from a
/// restore. Its own log begins right after it, or leads to it without a configuration on the way.
pub(crate) fn check_state(paths: &Paths, state: &SnapshotMeta, revision: i64, log: &Log) -> Result<(), StartError> {
    let has_disks = state.configuration.attributes.iter().any(|(_, attributes)| attributes.incarnation.is_some());
    let (first, at) = (log.first(GROUP), state.position);
    // A log that begins later is for the engine to judge: the state may only be too old. So is a damaged one.
    if has_disks || revision <= 1 || log.last(GROUP) == Index(0) || first > at.index {
        return Ok(());
    }
    let Ok(entries) = log.entries(GROUP, first, at.index, u64::MAX) else { return Ok(()) };
    let has_configuration =
        entries.iter().any(|entry| matches!(decode_payload(&entry.payload), Ok(Payload::Configuration(_))));
    let leads_there =
        at.index <= log.last(GROUP) && entries.last().is_none_or(|last| last.index < at.index || last.term == at.term);
    if leads_there && !has_configuration {
        return Ok(());
    }
    Err(StartError::Configuration(format!(
        "the state file in {} comes from a restore, but the write-ahead log in {} belongs to an earlier cluster. \
         Nothing was changed. Move the state file and the log elsewhere and repeat the restore, with --wal-dir if the \
         log has its own directory. Do not copy individual files",
        paths.state.display(),
        paths.log.display()
    )))
}

/// Refuses a state that was copied from another lineage.
pub(crate) fn check_owner(
    paths: &Paths,
    identity: &Identity,
    state: &SnapshotMeta,
    log: &Log,
) -> Result<(), StartError> {
    let configuration_at = |index| match decode_payload(&log.entries(GROUP, index, index, 0).ok()?.pop()?.payload) {
        Ok(Payload::Configuration(configuration)) => Some((index, configuration)),
        Ok(Payload::Blank | Payload::Command(_)) | Err(_) => None,
    };
    let logged = || (log.first(GROUP).0..=log.last(GROUP).0).map(Index).filter_map(configuration_at).collect();
    if !is_foreign_state(identity, (state.position.index, &state.configuration), logged) {
        return Ok(());
    }
    let path = paths.state.join("state.redb");
    Err(StartError::Configuration(format!("{}: {FOREIGN_STATE}: {FOREIGN_STATE_ADVICE}", path.display())))
}

/// The file `member/started`, before it is created.
#[derive(Debug)]
pub(crate) struct StartedMarker {
    disk: Arc<dyn Disk>,
    paths: Paths,
    /// Nobody else can use the directory before that.
    _lock: Arc<DirectoryLock>,
}

impl StartedMarker {
    fn make(&self) -> io::Result<()> {
        self.disk.open(&self.paths.started, OpenMode::ExistingOrNew)?;
        self.disk.sync_dir(&self.paths.member)
    }

    /// Creates the file once the log contains something. After a crash before that moment, the member may begin again;
    /// after it, it has its log.
    pub(crate) async fn make_in_time(self, store: Store) {
        loop {
            let led = store.read_barrier().await;
            let written = store.0.timings.log_write.snapshot().counts.iter().any(|count| *count > 0);
            match led {
                Ok(()) if written => break,
                Err(StoreError::Stopped) => return,
                _ => store.0.sleep(MARK_AGAIN).await,
            }
        }
        (store.0.environment.aside)(Box::new(move || {
            if let Err(error) = self.make() {
                let path = self.paths.started.display();
                tracing::warn!(
                    %path,
                    %error,
                    "could not create the marker file that is used to detect a lost write-ahead log; will retry at the \
                     next startup"
                );
            }
        }));
    }
}
