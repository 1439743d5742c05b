//! Each part of a snapshot file with values that it must not have, and each effect of restoring one.

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::snapshot_file::error::HeaderProblem;

fn without_digest(path: &Path) -> Result<SnapshotFile, SnapshotError> {
    SnapshotFile::open(path, false, &mut |_| ())
}

/// Changes the header of a file and gives it the right checksum.
fn with_header(whole: &[u8], change: impl FnOnce(&mut [u8])) -> Vec<u8> {
    let mut changed = whole.to_vec();
    change(&mut changed[..HEADER_BYTES - 4]);
    let sum = crc32c::crc32c(&changed[..HEADER_BYTES - 4]);
    changed[HEADER_BYTES - 4..HEADER_BYTES].copy_from_slice(&sum.to_be_bytes());
    changed
}

#[test]
fn a_header_survives_and_each_of_its_parts_is_checked() {
    for origin in [SnapshotOrigin::Confirmed, SnapshotOrigin::Alone, SnapshotOrigin::Checkpoint] {
        let header = SnapshotHeader { origin, ..HEADER };
        assert_eq!(SnapshotHeader::decode(&header.encode(None)), Ok(header));
    }
    let encoded = HEADER.encode(None);
    let decode = |bytes: Vec<u8>| SnapshotHeader::decode(&bytes.try_into().unwrap()).unwrap_err();
    assert_eq!(decode(with_header(&encoded, |bytes| bytes[72] = 3)), HeaderProblem::Damaged, "an unknown origin");
    for (format, word) in [(0, "from an older version"), (2, "from a newer version")] {
        let problem = decode(with_header(&encoded, |bytes| bytes[19] = format));
        assert_eq!(problem, HeaderProblem::Format { found: format.into() });
        assert!(problem.to_string().contains(word), "{problem}");
    }
    let mut damaged = encoded.to_vec();
    damaged[30] ^= 1;
    assert_eq!(decode(damaged), HeaderProblem::Damaged);
}

#[test]
fn pieces_must_end_within_the_file() {
    let folder = Folder::new();
    let whole = file_of(&blobs(3, 5));
    let end = whole.len() - DIGEST_BYTES;
    let room = u32::try_from(end - HEADER_BYTES - 4).unwrap();
    for (length, expected) in [
        (room + 1, "is corrupt at offset 128: a chunk extends past the end of the file"),
        (u32::MAX, "is corrupt at offset 128: a chunk extends past the end of the file"),
        (room, "the end-of-snapshot marker is missing"),
        (room - 3, "the end-of-snapshot marker is missing"),
    ] {
        let mut changed = whole.clone();
        changed[HEADER_BYTES..HEADER_BYTES + 4].copy_from_slice(&length.to_be_bytes());
        let file = without_digest(&folder.file(&changed)).unwrap();
        let mut seen = Vec::new();
        let error = file.pieces(&mut |at, piece| {
            seen.push((at, piece.len()));
            Ok(())
        });
        assert!(error.as_ref().unwrap_err().to_string().contains(expected), "{length}: {error:?}");
        let expected = if length > room { Vec::new() } else { vec![(128, length as usize)] };
        assert_eq!(seen, expected);
    }
}

#[test]
fn the_last_piece_may_reach_to_the_end_of_the_content() {
    let folder = Folder::new();
    let mut whole = file_of(&blobs(3, 5));
    let end = whole.len() - DIGEST_BYTES;
    let length = u32::try_from(end - HEADER_BYTES - 8).unwrap(); // the end of the pieces takes the last four bytes
    whole[HEADER_BYTES..HEADER_BYTES + 4].copy_from_slice(&length.to_be_bytes());
    whole[end - 4..end].fill(0);
    without_digest(&folder.file(&whole)).unwrap().pieces(&mut |_, _| Ok(())).unwrap();
}

#[test]
fn a_header_of_another_state_is_noticed() {
    let folder = Folder::new();
    let whole = file_of(&blobs(3, 5));
    for at in [47, 55, 63] {
        let path = folder.file(&with_header(&whole, |bytes| bytes[at] ^= 1)); // index, term and revision
        let error = without_digest(&path).unwrap().summary(&mut |_| ()).unwrap_err().to_string();
        assert!(error.contains("at offset 0: the header does not match"), "{error}");
    }
    let file = without_digest(&folder.file(&with_header(&whole, |bytes| bytes[47] ^= 1))).unwrap();
    let error = restore(&file, &folder.options("m0"), &mut |_| ()).unwrap_err().to_string();
    assert!(error.contains("the header does not match") && !folder.at("m0/member").exists(), "{error}");
}

#[test]
fn progress_adds_up_to_the_content() {
    let folder = Folder::new();
    let path = folder.file(&file_of(&blobs(7, 50_000)));
    let (mut checked, mut pieces, mut read) = (Vec::new(), 0, 0);
    let file = SnapshotFile::open(&path, true, &mut |bytes| checked.push(bytes)).unwrap();
    assert!(checked.len() > 1 && checked[0] == 1 << 20, "{checked:?}");
    assert_eq!(checked.iter().sum::<u64>(), file.bytes() - 32);
    file.pieces(&mut |_, piece| {
        pieces += piece.len() as u64;
        Ok(())
    })
    .unwrap();
    file.summary(&mut |bytes| read += bytes).unwrap();
    assert_eq!((read, file.path()), (pieces, path.as_path()));
    let mut restored = 0;
    restore(&file, &folder.options("m0"), &mut |bytes| restored += bytes).unwrap();
    assert_eq!(restored, pieces);
}

#[test]
fn the_estimate_of_the_length_is_close_from_the_beginning() {
    let mut kv = Kv::open(redb::backends::InMemoryBackend::new(), KvOptions::default()).unwrap();
    for index in 1..=40 {
        let put = PutRequest { key: format!("{index}").into(), value: vec![7; 50_000].into(), ..PutRequest::default() };
        kv.batch().apply(index, 2, &Command::Put(put)).unwrap();
    }
    let done = kv.begin_checkpoint("members".into()).unwrap().run().unwrap();
    drop(kv.finish_checkpoint(done));
    let mut stream = SnapshotStream::new(kv.snapshot(), HEADER, None, Hold::Nothing);
    let (first, mut bytes) = (stream.estimated_bytes(), 0);
    while let Some(blob) = stream.next_blob().unwrap() {
        bytes += blob.bytes.len() as u64;
        assert!(bytes <= 128 << 10 || blob.bytes.len() <= 128 << 10);
    }
    assert!(first.abs_diff(bytes) < bytes / 50, "{first} and {bytes}");
    assert!(stream.estimated_bytes().abs_diff(bytes) <= 32);
    assert!(stream.next_blob().unwrap().is_none());
}

#[test]
fn a_restored_member_is_private_and_may_have_its_log_elsewhere() {
    let folder = Folder::new();
    let file = open(&folder.file(&file_of(&blobs(3, 5)))).unwrap();
    let wal = folder.at("wal");
    let options = RestoreOptions { wal_dir: Some(wal.clone()), bump_revision: 1_000, ..folder.options("m0") };
    let restored = restore(&file, &options, &mut |_| ()).unwrap();
    assert_eq!(restored.revision, 1_041);
    let kv = state_of(&folder.at("m0"));
    assert_eq!((kv.revision(), kv.compacted()), (1_041, 1_041));
    assert!(!folder.at("m0/member/wal").exists() && std::fs::read_dir(&wal).unwrap().count() > 0);
    for dir in [folder.at("m0"), folder.at("m0/member"), folder.at("m0/member/state"), wal.clone()] {
        assert_eq!(std::fs::metadata(&dir).unwrap().permissions().mode() & 0o077, 0, "{}", dir.display());
    }
    let identity = crate::data_dir::Identity::read(&kontiki_world::RealDisk, &folder.at("m0/member/identity")).unwrap();
    assert!(identity.as_ref().unwrap().incarnation.0 > 1, "a random number");
    let log = kontiki_log::inspect(std::sync::Arc::new(kontiki_world::RealDisk), &wal, &mut |_| ()).unwrap();
    assert_eq!(log.identity, identity.as_ref().map(crate::data_dir::log_identity));
    let group = &log.groups[&crate::GROUP];
    assert_eq!(
        (group.last.0, group.compacted.index.0, group.compacted.term.0, group.hard_state.term.0),
        (40, 40, 2, 2)
    );
}

#[test]
fn the_same_cluster_is_recognized() {
    let folder = Folder::new();
    let whole = file_of(&blobs(3, 5));
    let file = open(&folder.file(&whole)).unwrap();
    let first = restore(&file, &folder.options("m0"), &mut |_| ()).unwrap();
    let own = with_header(&whole, |bytes| bytes[24..32].copy_from_slice(&first.cluster_id.to_be_bytes()));
    let file = without_digest(&folder.file(&own)).unwrap();
    assert!(restore(&file, &folder.options("m1"), &mut |_| ()).unwrap().same_cluster);
}

#[test]
fn a_data_directory_that_cannot_be_read_is_no_new_one() {
    let folder = Folder::new();
    let file = open(&folder.file(&file_of(&blobs(3, 5)))).unwrap();
    std::fs::write(folder.at("m0"), "a file").unwrap();
    let error = restore(&file, &folder.options("m0"), &mut |_| ()).unwrap_err();
    assert!(matches!(error, SnapshotError::Io { action: "read", .. }), "{error}");
    std::os::unix::fs::symlink("/nowhere", folder.at("link")).unwrap();
    let options = RestoreOptions { wal_dir: Some(folder.at("link")), ..folder.options("m1") };
    let error = restore(&file, &options, &mut |_| ()).unwrap_err();
    assert!(matches!(error, SnapshotError::WalDirExists { .. }), "{error}");
}
