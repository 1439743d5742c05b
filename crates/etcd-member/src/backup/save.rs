//! Writes a backup: first the snapshot, and after it was read back and verified, the receipt that makes it count.

use std::io::{self, BufReader, Read};
use std::path::Path;

use bytes::{Buf, Bytes};
use kontiki_store::{SnapshotHeader, SnapshotOrigin, VerifiedSnapshot, verify_snapshot};
use serde_json::{Value, json};

use super::names::{BackupName, Timeline};
use super::shelf::{Backup, RECEIPT, SNAPSHOT, Shelf};

/// The format of a receipt, in `docs/internals/formats/backups.md`.
const FORMAT: u64 = 1;

/// Returns the next bytes of a snapshot, and none at its end.
pub type Source<'s> = &'s mut dyn FnMut() -> Result<Option<Bytes>, String>;

/// What is known about a snapshot before it is read.
pub struct Snapshot {
    /// Its header.
    pub header: SnapshotHeader,
    /// Roughly its length.
    pub estimate: u64,
    /// None for `backup now`.
    pub timeline: Option<Timeline>,
    /// The fingerprint of its last revision, if that is known.
    pub last_change: Option<String>,
}

/// Saves a snapshot. If that fails, its files are removed.
pub fn save(shelf: &Shelf, snapshot: &Snapshot, source: Source<'_>) -> Result<Backup, String> {
    let Snapshot { header, timeline, .. } = *snapshot;
    if header.origin == SnapshotOrigin::Alone {
        return Err("the cluster has no leader, so this member's data may be old. To save it nevertheless, use \
                    `kontiki snapshot save`"
            .to_owned());
    }
    let number = shelf.backups()?.next_number();
    let name =
        BackupName { number, time: header.taken_ms, revision: header.revision, member: header.member_id, timeline };
    let saved = write(shelf, name, snapshot, source);
    if saved.is_err() {
        let _ = remove(shelf, &name); // what stays is removed later as unfinished
    }
    saved
}

fn write(shelf: &Shelf, name: BackupName, snapshot: &Snapshot, source: Source<'_>) -> Result<Backup, String> {
    let mut blobs = Blobs { source, blob: Bytes::new(), bytes: 0 };
    shelf.place.write_stream(&shelf.backup_path(&name, SNAPSHOT), &mut blobs, snapshot.estimate)?;
    let backup = Backup { name, bytes: blobs.bytes };
    let verified = read_back(shelf, &backup)?;
    if verified.header != snapshot.header {
        return Err(format!("{} is not the snapshot that was written", shown(shelf, &name)));
    }
    let mut receipt = receipt(&verified);
    if let Some(fingerprint) = &snapshot.last_change {
        receipt["last_change"] = fingerprint.as_str().into();
    }
    shelf.place.write(&shelf.backup_path(&name, RECEIPT), format!("{receipt}\n").as_bytes())?;
    Ok(backup)
}

/// Removes a backup. The receipt goes first, so that what an interruption leaves does not count.
pub fn remove(shelf: &Shelf, name: &BackupName) -> Result<(), String> {
    [RECEIPT, SNAPSHOT].iter().try_for_each(|extension| shelf.place.remove(&shelf.backup_path(name, extension)))
}

/// Reads a backup, and checks that it is whole and still the one that was written.
pub fn verify(shelf: &Shelf, backup: &Backup) -> Result<(), String> {
    let path = shelf.backup_path(&backup.name, RECEIPT);
    let written: Value = serde_json::from_slice(&shelf.place.read_all(&path)?).unwrap_or_default();
    if let Some(format) = written["format"].as_u64().filter(|format| *format > FORMAT) {
        return Err(format!("{} has format {format}: use a newer version of Kontiki", shelf.place.show(&path)));
    }
    let found = receipt(&read_back(shelf, backup)?);
    if ["bytes", "sha256"].iter().any(|field| written[field] != found[field]) {
        return Err(format!("{} does not match {}", shown(shelf, &backup.name), shelf.place.show(&path)));
    }
    Ok(())
}

/// The fingerprint of a backup's last revision, if its receipt has one.
pub fn last_change(shelf: &Shelf, name: &BackupName) -> Option<String> {
    Some(noted(shelf, name, "last_change")?.as_str()?.to_owned())
}

/// The number of keys in a backup. Earlier versions did not put it into the receipt.
pub fn keys(shelf: &Shelf, backup: &Backup) -> Result<u64, String> {
    let keys = noted(shelf, &backup.name, "keys").and_then(|keys| keys.as_u64());
    keys.map_or_else(|| read_back(shelf, backup).map(|verified| verified.keys), Ok)
}

fn noted(shelf: &Shelf, name: &BackupName, field: &str) -> Option<Value> {
    let receipt = shelf.place.read_all(&shelf.backup_path(name, RECEIPT)).ok()?;
    serde_json::from_slice::<Value>(&receipt).ok()?.get(field).cloned()
}

/// Checks that a snapshot is the one that its name describes.
pub fn check_header(shelf: &Shelf, name: &BackupName, header: &SnapshotHeader) -> Result<(), String> {
    if (header.cluster_id, header.revision, header.taken_ms) != (shelf.name.cluster, name.revision, name.time) {
        return Err(format!("{} contains another snapshot than its name says", shown(shelf, name)));
    }
    Ok(())
}

fn read_back(shelf: &Shelf, backup: &Backup) -> Result<VerifiedSnapshot, String> {
    let mut file = BufReader::new(shelf.place.read(&shelf.backup_path(&backup.name, SNAPSHOT))?);
    let verified = verify_snapshot(&mut file, backup.bytes, Path::new(&shown(shelf, &backup.name)));
    let verified = verified.map_err(|error| error.to_string())?;
    check_header(shelf, &backup.name, &verified.header).map(|()| verified)
}

/// The full path of a backup's snapshot, for people.
pub fn shown(shelf: &Shelf, name: &BackupName) -> String {
    shelf.place.show(&shelf.backup_path(name, SNAPSHOT))
}

fn receipt(verified: &VerifiedSnapshot) -> Value {
    let digest: String = verified.digest.iter().map(|byte| format!("{byte:02x}")).collect();
    json!({ "format": FORMAT, "bytes": verified.bytes, "sha256": digest, "keys": verified.keys })
}

/// A source as a file.
struct Blobs<'s> {
    source: Source<'s>,
    blob: Bytes,
    bytes: u64,
}

impl Read for Blobs<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.blob.is_empty() {
            let Some(blob) = (self.source)().map_err(io::Error::other)? else { return Ok(0) };
            self.bytes += blob.len() as u64;
            self.blob = blob;
        }
        let length = self.blob.len().min(buffer.len());
        self.blob.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
