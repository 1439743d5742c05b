//! The checkpoints of all groups of a node (docs/internals/formats/embed.md).
//!
//! A large checkpoint has a file of its own. Small ones share a [`bundle`], because 100,000 files would need as many
//! syncs. A group can have one in both places; the newer one counts. [`save`] writes them.

pub mod bundle;
pub mod head;
pub mod save;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kontiki_engine::MachineError;
use kontiki_raft::{GroupId, Index};
use kontiki_world::{Disk, remedy};

use crate::checked::{Problem, Reader};
use crate::error::{StartError, io};
use crate::leftovers;
use crate::states::head::{Content, Head};

/// The groups are spread over this many bundles and directories.
const BUCKETS: u64 = 256;

/// The directory of the checkpoints.
pub struct States {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
    queue: save::Queue,
}

/// What is on disk of a group.
#[derive(Default)]
pub struct Stored {
    pub has_file: bool,
    bundled: Option<Bytes>,
}

/// A checkpoint of which the head is read. The state follows.
pub struct Checkpoint {
    pub head: Head,
    pub reader: Reader,
    pub path: PathBuf,
}

/// A file that cannot be used.
pub struct Unusable {
    pub path: PathBuf,
    pub problem: Problem,
}

impl Unusable {
    pub fn of(&self, group: GroupId) -> MachineError {
        let Unusable { path, problem } = self;
        MachineError { group: group.0, reason: format!("{} {problem}", path.display()), damaged: problem.is_damage() }
    }
}

/// An error of the disk. It stops the node.
pub fn disk_failure(group: GroupId, path: &Path, error: &io::Error) -> MachineError {
    let reason = format!("cannot write {}: {error}; {}", path.display(), remedy(error));
    MachineError { group: group.0, reason, damaged: false }
}

impl Checkpoint {
    pub fn begin(reader: Result<Reader, Problem>, group: GroupId, path: PathBuf) -> Result<Checkpoint, Unusable> {
        match reader.and_then(|mut reader| Ok((Head::read(&mut reader, group)?, reader))) {
            Ok((head, reader)) => Ok(Checkpoint { head, reader, path }),
            Err(problem) => Err(Unusable { path, problem }),
        }
    }
}

impl States {
    pub fn new(disk: Arc<dyn Disk>, dir: PathBuf) -> States {
        States { disk, dir, queue: save::Queue::default() }
    }

    /// The file of a group with a large state.
    pub fn path(&self, group: GroupId) -> PathBuf {
        self.dir.join(format!("{:02x}/{:x}", group.0 % BUCKETS, group.0))
    }

    /// The file of a snapshot that is not installed yet.
    pub fn received_path(&self, group: GroupId) -> PathBuf {
        self.path(group).with_extension("received.new")
    }

    pub fn bundle_path(&self, group: GroupId) -> PathBuf {
        self.dir.join(format!("{:02x}.bundle", group.0 % BUCKETS))
    }

    /// Finds the checkpoints of all groups, at the start of a node.
    pub fn list(&self) -> Result<BTreeMap<GroupId, Stored>, StartError> {
        let mut found = BTreeMap::<GroupId, Stored>::new();
        self.disk.create_dir_all(&self.dir).map_err(io("create", self.dir.display()))?;
        // A process that was killed may not have synced its last rename, and the log is about to be compacted up to what is found.
        let sync = |dir: &Path| self.disk.sync_dir(dir).map_err(io("sync", dir.display()));
        sync(&self.dir)?;
        for bucket in 0..BUCKETS {
            let images = self.read_or_give_up(&self.bundle_path(GroupId(bucket)))?;
            for (group, image) in images.into_iter().filter(|(group, _)| group.0 % BUCKETS == bucket) {
                found.entry(group).or_default().bundled = Some(image);
            }
            let dir = self.dir.join(format!("{bucket:02x}"));
            let names = match self.disk.list(&dir) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                listed => listed.map_err(io("list", dir.display()))?,
            };
            leftovers::remove_unfinished(&*self.disk, &dir, &names);
            sync(&dir)?;
            for group in names.iter().filter_map(|name| u64::from_str_radix(name, 16).ok()) {
                found.entry(GroupId(group)).or_default().has_file = true;
            }
        }
        Ok(found)
    }

    /// A bundle that cannot be read could never be written again, so it is put aside. The engine notices which states are
    /// missing, and fetches them from other members.
    fn read_or_give_up(&self, path: &Path) -> Result<bundle::Images, StartError> {
        match bundle::read(&*self.disk, path) {
            Ok(images) => Ok(images),
            Err(Problem::Io(error)) => Err(io("open", path.display())(error)),
            Err(problem) => {
                let aside = path.with_extension("damaged");
                tracing::warn!(
                    path = %path.display(),
                    %problem,
                    aside = %aside.display(),
                    "a checkpoint file is corrupt and the checkpoints in it are lost; moving the file aside"
                );
                self.disk.rename(path, &aside).map(|()| BTreeMap::new()).map_err(io("rename", path.display()))
            }
        }
    }

    /// Removes a group's own file if the bundle has a newer checkpoint, and the log, which is compacted up to `compacted`,
    /// cannot continue from the file. An earlier copy of the data directory leaves such a file. A durable state machine
    /// would otherwise give up its data to load it.
    pub fn remove_superseded(&self, group: GroupId, stored: &mut Stored, compacted: Index) -> Result<(), MachineError> {
        let index = |found: Found| Some(found?.ok()?.head.meta.position.index);
        if stored.has_file
            && let Some(bundled) = index(self.open_bundled(group, Ok(stored.bundled.clone())))
            && let Some(own) = index(self.open_file(group))
            && own < compacted
            && own <= bundled
        {
            self.remove_file(group, &self.path(group))?;
            stored.has_file = false;
        }
        Ok(())
    }

    /// Opens the newest checkpoint that [`States::list`] has found.
    pub fn open_stored(&self, group: GroupId, stored: Stored) -> Result<Option<Checkpoint>, Unusable> {
        newer(stored.has_file.then(|| self.open_file(group)).flatten(), self.open_bundled(group, Ok(stored.bundled)))
    }

    /// Opens every checkpoint that [`States::list`] has found.
    pub fn open_each(&self, group: GroupId, stored: Stored) -> impl Iterator<Item = Result<Checkpoint, Unusable>> {
        let file = stored.has_file.then(|| self.open_file(group)).flatten();
        file.into_iter().chain(self.open_bundled(group, Ok(stored.bundled)))
    }

    /// Opens the newest checkpoint of a group. It must be at least as new as `expected`.
    pub fn open(&self, group: GroupId, expected: Index) -> Result<Checkpoint, Unusable> {
        // The file comes first: it is removed only after the bundle has a newer checkpoint.
        let file = self.open_file(group);
        let image = bundle::read(&*self.disk, &self.bundle_path(group)).map(|mut images| images.remove(&group));
        let found = newer(file, self.open_bundled(group, image))?;
        let missing = || Unusable { path: self.bundle_path(group), problem: Problem::Damaged(0) };
        found.filter(|found| found.head.meta.position.index >= expected).ok_or_else(missing)
    }

    fn open_file(&self, group: GroupId) -> Found {
        let path = self.path(group);
        Some(Checkpoint::begin(Reader::open(&*self.disk, &path).transpose()?, group, path))
    }

    fn open_bundled(&self, group: GroupId, image: Result<Option<Bytes>, Problem>) -> Found {
        Some(Checkpoint::begin(image.transpose()?.and_then(Reader::of_image), group, self.bundle_path(group)))
    }

    /// Removes a file durably, if it exists.
    pub fn remove_file(&self, group: GroupId, path: &Path) -> Result<(), MachineError> {
        let _held = self.disk.hold_large(path);
        let removed = match self.disk.remove(path) {
            Ok(()) => self.disk.sync_dir(path.parent().unwrap_or(path)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        };
        removed.map_err(|error| disk_failure(group, path, &error))
    }
}

/// What one of the two places has.
type Found = Option<Result<Checkpoint, Unusable>>;

/// If one is damaged, the other one is used. The engine notices if that is too old.
///
/// A state counts before the note of a durable state machine, whatever their positions. Either it is a snapshot that has come later, and
/// may be half loaded; or the note was about to replace it, and the log has not been cut yet.
fn newer(one: Found, other: Found) -> Result<Option<Checkpoint>, Unusable> {
    let rank = |found: &Result<Checkpoint, Unusable>| match found {
        Ok(Checkpoint { head, .. }) => (false, Some((head.content != Content::Nothing, head.meta.position.index))),
        Err(unusable) => (!unusable.problem.is_damage(), None),
    };
    one.into_iter().chain(other).max_by_key(rank).transpose()
}
