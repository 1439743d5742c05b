//! Creates a member from a snapshot. It belongs to a new cluster with other members and another ID.
//!
//! Everything is created in the directory `member.restoring`, which is renamed at the end. If the process ends before
//! that, there is no incomplete member, and no start creates an empty one in its place. All members of the new cluster
//! are restored from the same file, so they begin with the same state and at the same position in the log.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kontiki_kv::{Founded, Kv, KvError, Reader, Refounding, SnapshotSink, SnapshotSource, refound};
use kontiki_log::{Log, Options as LogOptions, Write};
use kontiki_raft::{HardState, Incarnation, Index, LogPosition, Term, Ticket};
use kontiki_world::{DirectoryLock, Disk, Entropy, OpenMode, RealDisk, RealEntropy, entropy};
use sha2::{Digest, Sha256};

use super::error::SnapshotError;
use super::file::SnapshotFile;
use super::replay::{RecordedRevisions, ReplayError, replay};
use super::target::Target;
use crate::bootstrap::encode_checkpoint;
use crate::data_dir::{Identity, LineageFile, Paths, StateDir, UNFINISHED, lock, log_identity};
use crate::entry::GROUP;
use crate::error::StartError;
use crate::options::InitialMember;

/// The length of the pieces in which a state is copied.
const PIECE_BYTES: usize = 128 << 10;

/// What a new member begins with.
pub(super) enum Contents<'f> {
    /// A snapshot file, and perhaps revisions that followed it.
    File(&'f SnapshotFile, Option<RecordedRevisions<'f>>),
    /// A state that is open.
    State(Box<SnapshotSource>),
}

/// The other tenants of a new member. The directory is the member's, while it is unfinished.
pub(crate) trait OtherTenants {
    /// Writes their states, and returns a digest of them.
    fn write_states(&mut self, member_dir: &Path, identity: &Identity) -> Result<u64, SnapshotError>;
    /// Writes their log, once the ID of the cluster is final.
    fn write_log(&mut self, member_dir: &Path, identity: &Identity) -> Result<(), SnapshotError>;
}

/// Where the files of a new member are written.
pub(super) struct Volume<'v> {
    pub disk: Arc<dyn Disk>,
    pub entropy: &'v dyn Entropy,
    pub paths: &'v Paths,
}

impl Volume<'_> {
    pub fn real(paths: &Paths) -> Volume<'_> {
        Volume { disk: Arc::new(RealDisk), entropy: &RealEntropy, paths }
    }
}

/// Options of [`restore`], named after etcdutl's flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreOptions {
    /// `--name`.
    pub name: String,
    /// `--data-dir`.
    pub data_dir: PathBuf,
    /// `--wal-dir`.
    pub wal_dir: Option<PathBuf>,
    /// `--initial-cluster`.
    pub initial_cluster: Vec<InitialMember>,
    /// `--initial-cluster-token`.
    pub initial_cluster_token: String,
    /// `--bump-revision`: how much to add to the revision. Everything before the new one is compacted. Zero leaves it
    /// as it is.
    pub bump_revision: u64,
}

/// The new member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// Its cluster.
    pub cluster_id: u64,
    /// Its ID.
    pub member_id: u64,
    /// The store's revision.
    pub revision: i64,
    /// True if the new cluster has the same ID as the one that the snapshot comes from.
    pub same_cluster: bool,
}

/// Creates a member's data directory. `progress` receives numbers of bytes.
///
/// # Errors
/// If the flags do not name the member, if a directory is not empty, or if the snapshot is damaged. Unfinished
/// files are then removed.
pub fn restore(
    snapshot: &SnapshotFile,
    options: &RestoreOptions,
    progress: &mut dyn FnMut(u64),
) -> Result<Restored, SnapshotError> {
    create(snapshot, None, None, options, progress)
}

/// As [`restore`], and then applies revisions that followed the snapshot. The ID of the new cluster also depends on the
/// resulting state, so members that were restored to different states refuse each other.
///
/// # Errors
/// As [`restore`], and if the revisions cannot be read or do not belong to the snapshot.
pub fn restore_and_replay(
    snapshot: &SnapshotFile,
    changes: RecordedRevisions<'_>,
    options: &RestoreOptions,
    progress: &mut dyn FnMut(u64),
) -> Result<Restored, SnapshotError> {
    create(snapshot, Some(changes), None, options, progress)
}

pub(crate) fn create(
    snapshot: &SnapshotFile,
    changes: Option<RecordedRevisions<'_>>,
    tenants: Option<&mut dyn OtherTenants>,
    options: &RestoreOptions,
    progress: &mut dyn FnMut(u64),
) -> Result<Restored, SnapshotError> {
    let changes = changes.map(|changes| -> RecordedRevisions<'_> { changes }); // for a shorter lifetime
    let restored = found(Contents::File(snapshot, changes), tenants, options, progress)?;
    Ok(Restored { same_cluster: restored.cluster_id == snapshot.header().cluster_id, ..restored })
}

/// As [`restore`], from a state instead of a file.
///
/// # Errors
/// As for [`restore`].
pub fn restore_state(
    state: SnapshotSource,
    options: &RestoreOptions,
    progress: &mut dyn FnMut(u64),
) -> Result<Restored, SnapshotError> {
    found(Contents::State(Box::new(state)), None, options, progress)
}

fn found(
    contents: Contents<'_>,
    tenants: Option<&mut dyn OtherTenants>,
    options: &RestoreOptions,
    progress: &mut dyn FnMut(u64),
) -> Result<Restored, SnapshotError> {
    let incarnation = Incarnation(entropy().max(1));
    let name = &options.name;
    let token = &options.initial_cluster_token;
    let mut identity = Identity::founded(name, &options.initial_cluster, token, incarnation)?;
    let target = Target::prepare(&options.data_dir, options.wal_dir.as_deref())?;
    let unfinished = options.data_dir.join(UNFINISHED);
    let made = build(contents, tenants, options, &mut identity, &unfinished, progress);
    let revision = match made {
        Ok(revision) => revision,
        Err(error) => {
            target.clean_up();
            return Err(error);
        }
    };
    Ok(Restored { cluster_id: identity.cluster_id, member_id: identity.member_id, revision, same_cluster: false })
}

fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SnapshotError + use<> {
    let path = path.to_owned();
    move |source| SnapshotError::Io { action, path, source }
}

fn build(
    contents: Contents<'_>,
    mut tenants: Option<&mut dyn OtherTenants>,
    options: &RestoreOptions,
    identity: &mut Identity,
    unfinished: &Path,
    progress: &mut dyn FnMut(u64),
) -> Result<i64, SnapshotError> {
    let paths = Paths::at(unfinished.to_owned(), options.wal_dir.clone());
    for dir in [&paths.member, &paths.log] {
        RealDisk.create_dir_all(dir).map_err(io("create", dir))?;
    }
    paths.make_private(&options.data_dir)?;
    let configuration = identity.configuration();
    if let Some(tenants) = &mut tenants {
        // Members whose tenants differ must refuse each other.
        let digest = tenants.write_states(&paths.member, identity)?;
        identity.cluster_id = mix([identity.cluster_id, digest, 0, 0]);
    }
    let metadata = encode_checkpoint(&configuration, tenants.is_some().then_some(&configuration));
    let volume = Volume::real(&paths);
    let (revision, lock) = write_member(contents, identity, metadata, options.bump_revision, &volume, progress)?;
    if let Some(tenants) = tenants {
        tenants.write_log(&paths.member, identity)?;
    }
    write_origin(&volume, &lock)?;
    let member = options.data_dir.join("member");
    RealDisk.rename(&paths.member, &member).map_err(io("rename", &paths.member))?;
    RealDisk.sync_dir(&options.data_dir).map_err(io("sync", &options.data_dir))?;
    Ok(revision)
}

/// As [`restore_and_replay`], for the simulator. Its disks cannot rename a directory, so the member is written in its final place.
/// `number` gives a member's ID by its name.
///
/// # Errors
/// As [`restore_and_replay`], but unfinished files stay.
#[doc(hidden)]
pub fn restore_in_place(
    disk: Arc<dyn Disk>,
    entropy: &dyn Entropy,
    number: fn(&str) -> u64,
    snapshot: &SnapshotFile,
    changes: RecordedRevisions<'_>,
    options: &RestoreOptions,
) -> Result<(), SnapshotError> {
    let incarnation = Incarnation(entropy.draw().max(1));
    let (name, token) = (&options.name, &options.initial_cluster_token);
    let mut identity = Identity::numbered(name, &options.initial_cluster, token, incarnation, |it| number(&it.name))?;
    let metadata = encode_checkpoint(&identity.configuration(), None);
    let paths = Paths::at(options.data_dir.join("member"), options.wal_dir.clone());
    let volume = Volume { disk, entropy, paths: &paths };
    let contents = Contents::File(snapshot, Some(&mut |state: &Reader| changes(state)));
    let (_, lock) = write_member(contents, &mut identity, metadata, options.bump_revision, &volume, &mut |_| ())?;
    write_origin(&volume, &lock)
}

/// Records with which state the new member begins. The cluster's ID does not show that, so members that were restored from
/// different states would otherwise take each other for equal.
fn write_origin(volume: &Volume<'_>, lock: &Arc<DirectoryLock>) -> Result<(), SnapshotError> {
    let Volume { disk, paths, .. } = volume;
    let state = StateDir::open(disk.clone(), &paths.state, lock.clone()).map_err(io("open", &paths.state))?;
    let file = state.open_current().map_err(io("open", &state.current()))?;
    let kv = Kv::open(file, kontiki_kv::Options::default());
    let kv = kv.map_err(|source| SnapshotError::Kv { path: state.current(), source })?;
    let ((index, term), (_, digest)) = (kv.applied(), kv.digest());
    let origin = mix([index, term, digest, kv.revision().cast_unsigned()]).max(1);
    LineageFile { origin, name: None }.write(&**disk, paths).map_err(io("write", &paths.history))
}

/// A number that depends on all of these.
pub(crate) fn mix(numbers: [u64; 4]) -> u64 {
    let hash = Sha256::digest(numbers.map(u64::to_be_bytes).as_flattened());
    hash.iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Writes all files of a member, durably. `metadata` is that of its first checkpoint. Returns its revision, and the lock of its directory.
pub(super) fn write_member(
    mut contents: Contents<'_>,
    identity: &mut Identity,
    metadata: Bytes,
    bump_revision: u64,
    volume: &Volume<'_>,
    progress: &mut dyn FnMut(u64),
) -> Result<(i64, Arc<DirectoryLock>), SnapshotError> {
    let disk = Arc::clone(&volume.disk);
    let paths = volume.paths;
    for dir in [&paths.member, &paths.log] {
        disk.create_dir_all(dir).map_err(io("create", dir))?;
    }
    let lock = Arc::new(lock(&*disk, paths.member.parent().unwrap_or(&paths.member), &paths.member)?);
    // The revision is raised last, because changes continue the revisions of the snapshot.
    let has_changes = matches!(contents, Contents::File(_, Some(_)));
    let mut refounding = Refounding { opaque: metadata, bump_revision: if has_changes { 0 } else { bump_revision } };
    let state = StateDir::open(disk.clone(), &paths.state, lock.clone()).map_err(io("create", &paths.state))?;
    state.close(); // a full disk is an error here, because nothing would wait for space
    let mut founded = write_state(&mut contents, &refounding, &state, volume.entropy.draw(), progress)?;
    if let Contents::File(snapshot, Some(changes)) = contents {
        let digest = apply_changes(snapshot, changes, &state)?;
        refounding.bump_revision = bump_revision;
        let file = state.open_current().map_err(io("open", &state.current()))?;
        founded = refound(file, &refounding).map_err(|source| SnapshotError::Kv { path: state.current(), source })?;
        identity.cluster_id = mix([identity.cluster_id, digest, founded.applied.0, founded.revision.cast_unsigned()]);
    }
    let Founded { applied: (index, term), revision } = founded;
    write_log(volume, identity, LogPosition { term: Term(term), index: Index(index) })?;
    disk.open(&paths.started, OpenMode::New).map_err(io("create", &paths.started))?;
    identity.write(&*disk, &paths.identity)?;
    Ok((revision, lock))
}

/// Applies revisions to the state of a snapshot. Returns the digest of the result.
fn apply_changes(
    snapshot: &SnapshotFile,
    changes: RecordedRevisions<'_>,
    state: &StateDir,
) -> Result<u64, SnapshotError> {
    let failed = |source| SnapshotError::Kv { path: state.current(), source };
    let file = state.open_current().map_err(io("open", &state.current()))?;
    let mut kv = Kv::open(file, kontiki_kv::Options::default()).map_err(failed)?;
    replay(&mut kv, changes).map_err(|error| match error {
        ReplayError::Kv(source) => failed(source),
        ReplayError::Changes(what) => io("replay the change log on top of", snapshot.path())(io::Error::other(what)),
    })
}

/// Makes the content of a snapshot the current state of a directory, with another configuration.
pub(crate) fn unpack(
    snapshot: &SnapshotFile,
    refounding: &Refounding,
    state: &StateDir,
    salt: u64,
) -> Result<Founded, SnapshotError> {
    write_state(&mut Contents::File(snapshot, None), refounding, state, salt, &mut |_| ())
}

fn write_state(
    contents: &mut Contents<'_>,
    refounding: &Refounding,
    state: &StateDir,
    salt: u64,
    progress: &mut dyn FnMut(u64),
) -> Result<Founded, SnapshotError> {
    let current = state.current();
    let dir = kontiki_world::data_dir::directory_of(&current);
    let kv = |source| SnapshotError::Kv { path: state.current(), source };
    let file = state.create_incoming().map_err(io("create a file in", dir))?;
    let mut sink = SnapshotSink::create(file, salt).map_err(kv)?;
    match contents {
        Contents::File(snapshot, _) => {
            let mut last = 0;
            let unfit = |offset, error| match error {
                KvError::Snapshot { .. } => snapshot.damaged(offset, error),
                error => kv(error),
            };
            snapshot.pieces(&mut |offset, piece| {
                last = offset;
                progress(piece.len() as u64);
                sink.write(&piece).map_err(|error| unfit(offset, error))
            })?;
            snapshot.note_metadata(&sink.finish_with_opaque().map_err(|error| unfit(last, error))?);
        }
        Contents::State(source) => {
            while let Some(piece) = source.next_rows(PIECE_BYTES).map_err(kv)? {
                progress(piece.len() as u64);
                sink.write(&piece).map_err(kv)?;
            }
            sink.finish().map_err(kv)?;
        }
    }
    let file = state.install_incoming().map_err(io("install the state file in", dir))?;
    let founded = refound(file, refounding).map_err(kv)?;
    match contents {
        Contents::File(snapshot, _) if founded.applied != (snapshot.header().index, snapshot.header().term) => {
            Err(snapshot.damaged(0, "the header does not match the snapshot's contents"))
        }
        Contents::File(..) | Contents::State(_) => Ok(founded),
    }
}

/// Creates a log that begins after the snapshot, as after one from a leader.
fn write_log(volume: &Volume<'_>, identity: &Identity, position: LogPosition) -> Result<(), SnapshotError> {
    let options = LogOptions { salt: Some(volume.entropy.draw()), ..LogOptions::default() };
    let opened = Log::open(volume.disk.clone(), &volume.paths.log, log_identity(identity), options);
    let (mut log, _) = opened.map_err(StartError::from)?;
    let hard_state = Some(HardState { term: position.term, voted_for: None });
    log.save(Write { group: GROUP, ticket: Ticket(1), hard_state, entries: Vec::new() });
    log.reset(GROUP, position);
    while let Some(job) = log.start_write() {
        log.finish_write(job.run().map_err(StartError::from)?);
    }
    Ok(())
}
