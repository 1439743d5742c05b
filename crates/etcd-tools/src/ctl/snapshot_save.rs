//! Writes a snapshot to a file. It has a temporary name until it is complete. A pipe is written directly.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use kontiki_cli::Failure;
use kontiki_cli::file_kinds::{is_live_data, is_ranges_backup, start};
use kontiki_cli::pipes::open_stream;
use kontiki_store::{HistoryId, SnapshotHeader};
use kontiki_world::data_dir::directory_of;
use kontiki_world::steady::Steady;
use sha2::{Digest, Sha256};

/// Length of the hash at the end.
const DIGEST_BYTES: usize = 32;
/// The length without the hash is a multiple of this.
const SECTOR: u64 = 512;

/// Revisions grow with the log. If they have grown by this much more, a restore has raised them.
const BUMP_MIN: u64 = 100_000;

/// The file with its temporary name. Dropping it before it is complete removes it.
pub struct Saving {
    file: File,
    path: PathBuf,
    /// The path that is written. For a stream, it is the same as `path`.
    part: PathBuf,
    digest: Sha256,
    bytes: u64,
    /// The last bytes that have arrived. At the end, they are the hash of all bytes before them.
    last: Vec<u8>,
    whole: bool,
}

impl Saving {
    /// Creates the file.
    pub fn begin(path: &Path) -> Result<Saving, Failure> {
        let saving = |file, part| Saving {
            file,
            path: path.to_owned(),
            part,
            digest: Sha256::new(),
            bytes: 0,
            last: Vec::new(),
            whole: false,
        };
        if let Some(stream) = open_stream(path).map_err(|error| failed("write", path, &error))? {
            return Ok(saving(stream, path.to_owned()));
        }
        kontiki_cli::file_kinds::check_replaceable(path)?;
        if is_ranges_backup(path) || is_live_data(path) {
            let path = path.display();
            return Err(Failure::error(format!(
                "refusing to overwrite {path}: it is a backup of a sharded store or part of a data directory. Choose \
                 another file name"
            )));
        }
        let mut part = path.as_os_str().to_owned();
        part.push(".part");
        let part = PathBuf::from(part);
        let mut options = OpenOptions::new();
        options.write(true).create_new(true).mode(0o600);
        let file = match fs::remove_file(&part) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => options.open(&part), // the file of an earlier attempt has been removed
        };
        let file = file.map_err(|error| failed("create", &part, &error))?;
        Ok(saving(file, part))
    }

    /// True if the snapshot goes to a pipe or to standard output.
    pub fn is_stream(&self) -> bool {
        self.part == self.path
    }

    /// Adds bytes that have arrived.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        Steady(&self.file).write_all(bytes).map_err(|error| failed("write", &self.part, &error))?;
        self.bytes += bytes.len() as u64;
        self.last.extend_from_slice(bytes);
        let before = self.last.len().saturating_sub(DIGEST_BYTES);
        self.digest.update(&self.last[..before]);
        self.last.drain(..before);
        Ok(())
    }

    /// Checks that the snapshot is complete, syncs the file, and gives it its final name.
    pub fn finish(mut self) -> Result<(), Failure> {
        let digest: [u8; DIGEST_BYTES] = self.digest.clone().finalize().into();
        if self.bytes % SECTOR != DIGEST_BYTES as u64 || self.last != digest {
            return Err(Failure::error(format!(
                "the snapshot is incomplete: the {} bytes received do not end with a valid integrity hash. Nothing \
                 was saved; try again",
                self.bytes
            )));
        }
        if self.is_stream() {
            return Ok(());
        }
        self.file.sync_all().map_err(|error| failed("sync", &self.part, &error))?;
        self.keep_other_lineage()?;
        fs::rename(&self.part, &self.path).map_err(|error| failed("rename", &self.part, &error))?;
        self.whole = true;
        let parent = directory_of(&self.path);
        let synced = File::open(parent).and_then(|parent| parent.sync_all());
        synced.map_err(|error| failed("sync", parent, &error))
    }

    /// Renames the former file unless the new one continues it. The cluster may have lost data, and that file may be the only
    /// way to get it back. A refusal would stop the backups of a cluster that was restored on purpose.
    fn keep_other_lineage(&self) -> Result<(), Failure> {
        let Some((former, new)) = snapshot_header(&self.path).zip(snapshot_header(&self.part)) else { return Ok(()) };
        let revisions = u64::try_from(new.revision.saturating_sub(former.revision)).ok();
        let grown = revisions.zip(new.index.checked_sub(former.index));
        let continues = grown.is_some_and(|(revisions, entries)| revisions <= entries.saturating_add(BUMP_MIN));
        // A cluster that is founded again with the same flags has the same ID, and soon passes the former revision.
        let other_history = snapshot_lineage(&self.path).filter(|id| snapshot_lineage(&self.part) != Some(*id));
        if continues && former.cluster_id == new.cluster_id && other_history.is_none() {
            return Ok(());
        }
        let mut kept = self.path.clone().into_os_string();
        // If several clusters take turns at one name, the files must not pile up.
        kept.push(match other_history {
            Some(history) => format!(".history-{history}"),
            None if former.cluster_id == new.cluster_id => format!(".revision-{}", former.revision),
            None => format!(".cluster-{:x}", former.cluster_id),
        });
        fs::rename(&self.path, &kept).map_err(|error| failed("rename", &self.path, &error))?;
        eprintln!(
            "Warning: this snapshot (cluster {:x}, revision {}) does not appear to be a later state of the cluster in \
             the existing file (cluster {:x}, revision {}), so the existing file was kept as {}",
            new.cluster_id,
            new.revision,
            former.cluster_id,
            former.revision,
            kept.display()
        );
        Ok(())
    }
}

impl Drop for Saving {
    fn drop(&mut self) {
        if !self.whole && !self.is_stream() {
            let _ = fs::remove_file(&self.part); // if it cannot be removed now, the next attempt removes it
        }
    }
}

fn failed(action: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::io(format!("cannot {action} {}: {error}", path.display()))
}

/// The header of a file that is a snapshot of the etcd store.
fn snapshot_header(path: &Path) -> Option<SnapshotHeader> {
    SnapshotHeader::at_start_of(&start(path)?)
}

/// The history of such a snapshot, if it names one.
fn snapshot_lineage(path: &Path) -> Option<HistoryId> {
    SnapshotHeader::history_at_start_of(&start(path)?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn whole() -> Vec<u8> {
        let content = vec![5; 1024];
        [&content[..], &Sha256::digest(&content)].concat()
    }

    fn save(path: &Path, pieces: &[&[u8]]) -> Result<(), Failure> {
        let mut saving = Saving::begin(path)?;
        pieces.iter().try_for_each(|piece| saving.write(piece))?;
        saving.finish()
    }

    #[test]
    fn what_arrives_whole_is_saved_however_it_is_cut() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("s.db");
        let whole = whole();
        for step in [1, 31, 32, 33, 500, whole.len()] {
            save(&path, &whole.chunks(step).collect::<Vec<_>>()).unwrap();
            assert_eq!(fs::read(&path).unwrap(), whole);
        }
    }

    #[test]
    fn what_does_not_leaves_the_former_file_and_nothing_else() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("s.db");
        fs::write(&path, "former").unwrap();
        let mut flipped = whole();
        flipped[100] ^= 1;
        for wrong in [&whole()[..1000], &[], &flipped] {
            let error = save(&path, &[wrong]).unwrap_err().to_string();
            assert!(error.contains("is incomplete"), "{error}");
            assert_eq!(fs::read(&path).unwrap(), b"former");
            assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        }
    }
}
