//! Writes and deletes checkpoints. The first job of a bucket also does what other groups have asked for in the meantime,
//! so the more are waiting, the more share a sync.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kontiki_engine::MachineError;
use kontiki_raft::GroupId;
use kontiki_sync::Mutex;
use kontiki_world::data_dir::give_name;
use kontiki_world::{Disk, is_full};

use crate::batch::Failure;
use crate::checked::{Writer, image};
use crate::machine::Snapshot;
use crate::states::head::Head;
use crate::states::{BUCKETS, States, Unusable, bundle, disk_failure};

/// A checkpoint with more bytes has a file of its own.
pub const SMALL_BYTES: usize = 8 << 10;

/// A change that was asked for.
#[derive(Default)]
pub struct Request {
    /// True if the state was replaced since. The lock is held while the group's file changes, so that an old state cannot
    /// replace a newer one.
    abandoned: Mutex<bool>,
    /// Length of the checkpoint, once the change is durable. `None` if the disk is full, so that nothing has changed.
    done: OnceLock<Option<u64>>,
    /// The state machine's error, if it could not write its snapshot. Nothing has changed then either.
    failure: Mutex<Option<Failure>>,
}

impl Request {
    pub fn take_failure(&self) -> Option<Failure> {
        self.failure.lock().take()
    }

    pub fn abandon(&self) {
        *self.abandoned.lock() = true;
    }
}

struct Change {
    group: GroupId,
    /// `None` deletes the checkpoint.
    content: Option<(Head, Snapshot)>,
    request: Arc<Request>,
}

/// The changes that wait, by bucket.
#[derive(Default)]
pub(super) struct Queue(Mutex<BTreeMap<u64, Vec<Change>>>);

/// Where a checkpoint has gone.
enum Written {
    File(u64),
    Image(Bytes),
    Nowhere,
}

impl States {
    /// Asks for a new checkpoint, or for none. [`States::complete`] must follow.
    pub fn request(&self, group: GroupId, content: Option<(Head, Snapshot)>) -> Arc<Request> {
        let request = Arc::new(Request::default());
        let change = Change { group, content, request: Arc::clone(&request) };
        self.queue.0.lock().entry(group.0 % BUCKETS).or_default().push(change);
        request
    }

    /// Makes a change durable, and returns the length of the checkpoint, or `None` if the disk is full. Only one thread at a
    /// time may call this.
    pub fn complete(&self, group: GroupId, request: &Request) -> Result<Option<u64>, MachineError> {
        if request.done.get().is_none() {
            let changes = self.queue.0.lock().remove(&(group.0 % BUCKETS));
            self.carry_out(changes.unwrap_or_default())?;
        }
        let failed = || disk_failure(group, &self.dir, &io::Error::other("an earlier checkpoint failed"));
        request.done.get().copied().ok_or_else(failed)
    }

    /// Deletes everything of a group. `request` must have asked for no checkpoint. What a full disk keeps in a bundle is
    /// deleted at the next start.
    pub fn complete_removal(&self, group: GroupId, request: &Request) -> Result<(), MachineError> {
        self.complete(group, request)?;
        self.remove_file(group, &self.received_path(group))
    }

    fn carry_out(&self, changes: Vec<Change>) -> Result<(), MachineError> {
        let mut bundled = Vec::new();
        for Change { group, content, request } in changes {
            match content.map(|(head, snapshot)| self.write(group, &head, snapshot, &request)).transpose()? {
                Some(Written::File(bytes)) => _ = request.done.set(Some(bytes)),
                Some(Written::Nowhere) => _ = request.done.set(None),
                Some(Written::Image(image)) => bundled.push((group, Some(image), request)),
                None => bundled.push((group, None, request)),
            }
        }
        let Some(&(first, ..)) = bundled.first() else { return Ok(()) };
        assert!(bundled.iter().all(|(group, ..)| group.0 % BUCKETS == first.0 % BUCKETS), "a bundle has one bucket");
        let path = self.bundle_path(first);
        // Going on without it would lose the states of all its groups, so this is no damage of a single one.
        let unreadable =
            |problem| MachineError { damaged: false, ..Unusable { path: path.clone(), problem }.of(first) };
        let mut images = bundle::read(&*self.disk, &path).map_err(unreadable)?;
        for (group, image, _) in &bundled {
            match image {
                Some(image) => images.insert(*group, image.clone()),
                None => images.remove(group),
            };
        }
        match bundle::write(&*self.disk, &path, &images) {
            Err(error) if is_full(&error) => {
                bundled.iter().for_each(|(.., request)| _ = request.done.set(None));
                return Ok(());
            }
            written => written.map_err(|error| disk_failure(first, &path, &error))?,
        }
        // A group's own file goes only now that the bundle is durable, so a crash never leaves it without a checkpoint.
        for (group, image, request) in bundled {
            let abandoned = request.abandoned.lock();
            if !*abandoned {
                self.remove_file(group, &self.path(group))?;
            }
            _ = request.done.set(Some(image.map_or(0, |image| image.len() as u64)));
        }
        Ok(())
    }

    /// Writes a large checkpoint to its file, or returns a small one.
    fn write(
        &self,
        group: GroupId,
        head: &Head,
        snapshot: Snapshot,
        request: &Request,
    ) -> Result<Written, MachineError> {
        let (path, head) = (self.path(group), head.encode(group));
        let new = path.with_extension("new");
        let failed = |error: io::Error| match is_full(&error) {
            true => {
                drop(self.disk.remove(&new)); // gives its space back, if it was begun at all
                Ok(Written::Nowhere)
            }
            false => Err(disk_failure(group, &path, &error)),
        };
        let mut out = Spill { disk: &*self.disk, path: &new, head: &head, small: Vec::new(), large: None };
        let written = snapshot.write(&mut out);
        let mut large = match out.large.transpose() {
            Ok(large) => large,
            Err(error) => return failed(error),
        };
        if let Some(error) = large.as_mut().and_then(Writer::take_failure) {
            return failed(error);
        }
        // This concerns only one group, so the other checkpoints of the bucket are still written.
        if let Err(error) = written {
            *request.failure.lock() = Some(error);
            drop(self.disk.remove(&new));
            return Ok(Written::Nowhere);
        }
        let Some(writer) = large else { return Ok(Written::Image(image(&[&head, &out.small]))) };
        let bytes = match writer.finish() {
            Ok(bytes) => bytes,
            Err(error) => return failed(error),
        };
        let _held = [&path, &new].map(|path| self.disk.hold_large(path));
        let abandoned = request.abandoned.lock();
        let named = if *abandoned { self.disk.remove(&new) } else { give_name(&*self.disk, &new, &path) };
        named.map(|()| Written::File(bytes)).or_else(failed)
    }
}

/// Writes a complete checkpoint that does not belong into this directory: an export, or a snapshot for another member.
pub fn write_whole(mut writer: Writer, group: GroupId, head: &Head, snapshot: Snapshot) -> Result<(), Failure> {
    writer.write_block(&head.encode(group))?;
    let written = snapshot.write(&mut writer);
    writer.take_failure().map_or(written, |error| Err(error.into()))?;
    writer.finish()?;
    Ok(())
}

/// Keeps a state in memory while it is small, and begins a file when it turns out to be large.
struct Spill<'a> {
    disk: &'a dyn Disk,
    path: &'a Path,
    head: &'a [u8],
    small: Vec<u8>,
    /// An error is kept here, because a state machine may hide it.
    large: Option<io::Result<Writer>>,
}

impl Spill<'_> {
    fn begin_file(&self) -> io::Result<Writer> {
        self.disk.create_dir_all(self.path.parent().unwrap_or(self.path))?;
        let mut writer = Writer::create(self.disk, self.path)?;
        writer.write_block(self.head)?;
        writer.write_all(&self.small)?;
        Ok(writer)
    }
}

impl Write for Spill<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.large.is_none() && self.head.len() + self.small.len() + bytes.len() > SMALL_BYTES {
            self.large = Some(self.begin_file());
        }
        match &mut self.large {
            None => self.small.write(bytes),
            Some(Ok(writer)) => writer.write(bytes),
            Some(Err(error)) => Err(error.kind().into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
