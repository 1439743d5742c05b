//! Writes a backup: first the snapshot, and after it was read back and verified, the receipt that makes it count.

use std::io::BufReader;
use std::path::Path;

use bytes::Bytes;
use kontiki_backups::destination::write_generated;
use kontiki_store::tenants::BackupToken;
use kontiki_store::{SnapshotHeader, SnapshotOrigin, VerifiedSnapshot, verify_snapshot};
use serde_json::{Value, json};

use crate::error::BackupError;
use crate::names::{BackupName, Timeline};
use crate::repository::{Backup, RECEIPT, Repository, SNAPSHOT};

/// The format of a receipt, in `docs/internals/formats/backups.md`.
const FORMAT: u64 = 1;

/// Returns the next bytes of a snapshot, and none at its end.
pub type Source<'s> = &'s mut dyn FnMut() -> Result<Option<Bytes>, BackupError>;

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
    /// For release 0.1.3, this identifies the cluster that takes a scheduled backup of a tenant.
    pub token: Option<BackupToken>,
    /// The cluster is known to record its history.
    pub is_recorded: bool,
}

/// Saves a snapshot. If that fails, its files are removed.
pub fn save(repository: &Repository, snapshot: &Snapshot, source: Source<'_>) -> Result<Backup, BackupError> {
    let Snapshot { header, timeline, .. } = *snapshot;
    if header.origin == SnapshotOrigin::Alone {
        return Err(BackupError::NoLeader);
    }
    let number = repository.backups()?.next_number();
    if snapshot.is_recorded {
        repository.recorded().begin_at(number.into())?;
    }
    let name =
        BackupName { number, time: header.taken_ms, revision: header.revision, member: header.member_id, timeline };
    let saved = write(repository, name, snapshot, source);
    if saved.is_err() {
        let _ = remove(repository, &name); // what stays is removed later as unfinished
    }
    saved
}

fn write(
    repository: &Repository,
    name: BackupName,
    snapshot: &Snapshot,
    source: Source<'_>,
) -> Result<Backup, BackupError> {
    let bytes =
        write_generated(&*repository.destination, &repository.backup_path(&name, SNAPSHOT), snapshot.estimate, source)?;
    let backup = Backup { name, bytes, is_measured: true };
    let verified = read_back(repository, &backup)?;
    if verified.header != snapshot.header {
        return Err(BackupError::Altered { path: shown(repository, &name) });
    }
    let mut receipt = receipt(&verified);
    if let Some(fingerprint) = &snapshot.last_change {
        receipt["last_change"] = fingerprint.as_str().into();
    }
    if verified.omits_tenants {
        receipt["omits_tenants"] = true.into();
    }
    if let Some(token) = snapshot.token {
        receipt["token"] = json!(token);
    }
    repository.destination.write(&repository.backup_path(&name, RECEIPT), format!("{receipt}\n").as_bytes())?;
    Ok(backup)
}

/// The parts of a snapshot, until the member stops.
pub(crate) fn blobs<'a>(
    stream: &'a mut kontiki_store::SnapshotStream,
    is_stopping: &'a dyn Fn() -> bool,
) -> impl FnMut() -> Result<Option<Bytes>, BackupError> + 'a {
    move || match stream.next_blob() {
        _ if is_stopping() => Err(kontiki_backups::Interrupted::Stopped.into()),
        Ok(blob) => Ok(blob.map(|blob| blob.bytes)),
        Err(error) => Err(BackupError::UnreadableSnapshot(error)),
    }
}

/// Removes a backup. The receipt goes first, so that what an interruption leaves does not count.
pub fn remove(repository: &Repository, name: &BackupName) -> Result<(), BackupError> {
    for extension in [RECEIPT, SNAPSHOT] {
        repository.destination.remove(&repository.backup_path(name, extension))?;
    }
    Ok(())
}

/// Reads a backup, and checks that it is whole and still the one that was written.
pub fn verify(repository: &Repository, backup: &Backup) -> Result<(), BackupError> {
    let path = repository.backup_path(&backup.name, RECEIPT);
    let written: Value = serde_json::from_slice(&repository.destination.read_all(&path)?).unwrap_or_default();
    if let Some(format) = written["format"].as_u64().filter(|format| *format > FORMAT) {
        return Err(BackupError::LaterFormat { path: repository.destination.show(&path), format });
    }
    let found = receipt(&read_back(repository, backup)?);
    if ["bytes", "sha256"].iter().any(|field| written[field] != found[field]) {
        return Err(BackupError::OtherThanReceipt {
            path: shown(repository, &backup.name),
            receipt: repository.destination.show(&path),
        });
    }
    Ok(())
}

/// The fingerprint of a backup's last revision, if its receipt has one.
pub fn last_change(repository: &Repository, name: &BackupName) -> Option<String> {
    Some(noted(repository, name, "last_change")?.as_str()?.to_owned())
}

/// Whether a backup's receipt says that its cluster had other tenants. Releases before 0.1.4 do not record that.
pub fn omits_tenants(repository: &Repository, name: &BackupName) -> bool {
    noted(repository, name, "omits_tenants") == Some(true.into())
}

/// The number of keys in a backup. Earlier versions did not put it into the receipt.
pub fn keys(repository: &Repository, backup: &Backup) -> Result<u64, BackupError> {
    let keys = noted(repository, &backup.name, "keys").and_then(|keys| keys.as_u64());
    keys.map_or_else(|| read_back(repository, backup).map(|verified| verified.keys), Ok)
}

fn noted(repository: &Repository, name: &BackupName, field: &str) -> Option<Value> {
    let receipt = repository.destination.read_all(&repository.backup_path(name, RECEIPT)).ok()?;
    serde_json::from_slice::<Value>(&receipt).ok()?.get(field).cloned()
}

/// Checks that a snapshot is the one that its name describes.
pub fn check_header(repository: &Repository, name: &BackupName, header: &SnapshotHeader) -> Result<(), BackupError> {
    if (header.cluster_id, header.revision, header.taken_ms) != (repository.name.cluster, name.revision, name.time) {
        return Err(BackupError::Misnamed { path: shown(repository, name) });
    }
    Ok(())
}

fn read_back(repository: &Repository, backup: &Backup) -> Result<VerifiedSnapshot, BackupError> {
    let bytes = repository.measure(backup)?.bytes;
    let mut file = BufReader::new(repository.destination.read(&repository.backup_path(&backup.name, SNAPSHOT))?);
    let verified = verify_snapshot(&mut file, bytes, Path::new(&shown(repository, &backup.name)))?;
    check_header(repository, &backup.name, &verified.header).map(|()| verified)
}

/// The full path of a backup's snapshot, for people.
pub fn shown(repository: &Repository, name: &BackupName) -> String {
    repository.destination.show(&repository.backup_path(name, SNAPSHOT))
}

fn receipt(verified: &VerifiedSnapshot) -> Value {
    let digest: String = verified.digest.iter().map(|byte| format!("{byte:02x}")).collect();
    json!({ "format": FORMAT, "bytes": verified.bytes, "sha256": digest, "keys": verified.keys })
}
