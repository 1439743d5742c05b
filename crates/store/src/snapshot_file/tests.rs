#![allow(clippy::unwrap_used)]

use std::path::{Path, PathBuf};

use kontiki_kv::{Command, Kv, Options as KvOptions, PutRequest, RangeRequest};
use kontiki_raft::{Configuration, NodeId};
use sha2::{Digest, Sha256};

use super::header::HEADER_BYTES;
use super::*;
use crate::data_dir::Paths;
use crate::options::InitialMember;

mod limits;

const HEADER: SnapshotHeader = SnapshotHeader {
    cluster_id: 0xc1,
    member_id: 0x3e,
    index: 40,
    term: 2,
    revision: 41,
    taken_ms: 1_700_000_000_000,
    origin: SnapshotOrigin::Confirmed,
};

/// The blobs of a small state.
fn blobs(keys: u64, value: usize) -> Vec<SnapshotBlob> {
    let mut kv = Kv::open(redb::backends::InMemoryBackend::new(), KvOptions::default()).unwrap();
    for index in 1..=40 {
        let key = format!("key/{}", index % keys).into();
        let put = PutRequest { key, value: vec![7; value].into(), ..PutRequest::default() };
        kv.batch().apply(index, 2, &Command::Put(put)).unwrap();
    }
    let done = kv.begin_checkpoint("members".into()).unwrap().run().unwrap();
    drop(kv.finish_checkpoint(done));
    let mut stream = SnapshotStream::new(kv.snapshot(), HEADER, None, Hold::Nothing);
    std::iter::from_fn(|| stream.next_blob().unwrap()).collect()
}

fn file_of(blobs: &[SnapshotBlob]) -> Vec<u8> {
    blobs.iter().flat_map(|blob| blob.bytes.to_vec()).collect()
}

struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Folder {
        Folder(tempfile::tempdir().unwrap())
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn file(&self, bytes: &[u8]) -> PathBuf {
        let path = self.at("snapshot.db");
        std::fs::write(&path, bytes).unwrap();
        path
    }

    fn options(&self, name: &str) -> RestoreOptions {
        let member = |name: &str, port: u16| InitialMember {
            name: name.into(),
            peer_urls: vec![format!("http://127.0.0.1:{port}")],
        };
        RestoreOptions {
            name: name.into(),
            data_dir: self.at(name),
            wal_dir: None,
            initial_cluster: vec![member("m0", 1), member("m1", 2)],
            initial_cluster_token: "new".into(),
            bump_revision: 0,
        }
    }
}

fn open(path: &Path) -> Result<SnapshotFile, SnapshotError> {
    SnapshotFile::open(path, true, &mut |_| ())
}

#[test]
fn a_file_is_as_etcd_s_clients_want_it() {
    for (keys, value) in [(1, 0), (40, 10), (7, 50_000)] {
        let blobs = blobs(keys, value);
        let whole = file_of(&blobs);
        assert_eq!(whole.len() % SECTOR, DIGEST_BYTES, "etcd's clients look for this remainder");
        let (content, digest) = whole.split_at(whole.len() - DIGEST_BYTES);
        assert_eq!(Sha256::digest(content).as_slice(), digest);
        let (last, others) = blobs.split_last().unwrap();
        assert_eq!((&last.bytes[..], last.remaining), (digest, 0), "the digest is a message of its own");
        assert!(others.iter().all(|blob| blob.bytes.len() <= 1 << 20));
        assert!(others.windows(2).all(|pair| pair[0].remaining >= pair[1].remaining));
        assert!(others.split_last().unwrap().1.iter().all(|blob| blob.remaining > 0));
        assert_eq!(others.last().unwrap().remaining, 0);
    }
}

#[test]
fn what_was_saved_is_read_back() {
    let folder = Folder::new();
    let path = folder.file(&file_of(&blobs(7, 100)));
    let mut bytes = 0;
    let file = SnapshotFile::open(&path, true, &mut |read| bytes += read).unwrap();
    assert_eq!(*file.header(), HEADER);
    assert_eq!(bytes, file.bytes() - 32);
    let summary = file.summary(&mut |_| ()).unwrap();
    assert_eq!((summary.versions, summary.header, summary.bytes), (40, HEADER, file.bytes()));
}

#[test]
fn an_arriving_snapshot_has_the_pieces_of_its_file_and_fails_unless_it_is_intact() {
    let arriving = |mut bytes: &[u8]| {
        let mut pieces = Vec::new();
        let mut keep = |offset, piece| {
            pieces.push((offset, piece));
            Ok(())
        };
        read_arriving_snapshot(&mut bytes, Path::new("sent"), &mut keep).map(|header| (header, pieces))
    };
    let whole = file_of(&blobs(3, 5));
    let (header, mut pieces) = arriving(&whole).unwrap();
    assert_eq!(header, HEADER);
    let file = SnapshotFile::in_memory(whole.clone().into(), Path::new("kept")).unwrap();
    let mut compare = |offset, piece| {
        assert_eq!(pieces.remove(0), (offset, piece));
        Ok(())
    };
    file.pieces(&mut compare).unwrap();
    assert!(pieces.is_empty());

    for at in 0..whole.len() {
        assert!(matches!(arriving(&whole[..at]), Err(SnapshotError::Length { .. })), "cut at {at}");
        let mut damaged = whole.clone();
        damaged[at] ^= 1 << (at % 8);
        assert!(arriving(&damaged).is_err(), "byte {at}");
    }
    assert!(matches!(arriving(&[&whole[..], &[0]].concat()), Err(SnapshotError::Length { .. })));
    let impossible_length = [&whole[..HEADER_BYTES], &u32::MAX.to_be_bytes()].concat();
    assert!(matches!(arriving(&impossible_length), Err(SnapshotError::Content { .. })));
}

#[test]
fn any_byte_that_is_not_what_was_saved_is_noticed() {
    let folder = Folder::new();
    let whole = file_of(&blobs(3, 5));
    assert!(whole.len() < 8_192, "{} bytes are not a small file", whole.len());
    let path = folder.at("snapshot.db");
    for at in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[at] ^= 1 << (at % 8);
        std::fs::write(&path, &damaged).unwrap();
        let error = open(&path).unwrap_err();
        let expected = match at {
            0..16 => matches!(error, SnapshotError::Header { problem: error::HeaderProblem::Foreign, .. }),
            _ => matches!(error, SnapshotError::Digest { .. }) && error.to_string().contains("expected sha256 ["),
        };
        assert!(expected, "byte {at}: {error}");
        assert!(error.to_string().contains("snapshot.db"), "{error}");
        // Without the digest, each part still has its own checksum. Bytes without one do not matter.
        if let Ok(file) = SnapshotFile::open(&path, false, &mut |_| ())
            && let Ok(summary) = file.summary(&mut |_| ())
        {
            assert_eq!((summary.header, summary.versions), (HEADER, 40), "byte {at}");
        }
    }
}

#[test]
fn a_file_cut_short_or_made_longer_is_refused() {
    let folder = Folder::new();
    let whole = file_of(&blobs(3, 5));
    for length in 0..whole.len() {
        let error = open(&folder.file(&whole[..length])).unwrap_err();
        let by_name =
            matches!(error, SnapshotError::Header { .. } | SnapshotError::Length { .. } | SnapshotError::Digest { .. });
        assert!(by_name, "{length}: {error}");
    }
    let longer = [&whole[..], &[0; 512]].concat();
    assert!(matches!(open(&folder.file(&longer)).unwrap_err(), SnapshotError::Digest { .. }));
}

#[test]
fn files_of_chance_are_read_without_harm() {
    let folder = Folder::new();
    let whole = file_of(&blobs(3, 5));
    // The digest is skipped, so the parts must protect themselves, and no length in them may be trusted.
    let read = |bytes: &[u8]| {
        let summary = SnapshotFile::open(&folder.file(bytes), false, &mut |_| ())?.summary(&mut |_| ());
        summary.map(|summary| (summary.header, summary.hash, summary.versions))
    };
    let (intact, mut refused) = (read(&whole).unwrap(), 0);
    let mut random = kontiki_world::Random::new(7);
    for _ in 0..500 {
        let mut bytes = whole.clone();
        for _ in 0..1 + random.below(8) {
            let at = HEADER_BYTES + random.below((bytes.len() - HEADER_BYTES) as u64) as usize;
            bytes[at] = random.below(256) as u8;
        }
        let cut = bytes.len() - SECTOR * random.below(3) as usize;
        match read(&bytes[..cut]) {
            Ok(found) => assert_eq!(found, intact, "only the padding and the digest may be damaged"),
            Err(_) => refused += 1,
        }
    }
    assert!(refused > 0, "no damage was detected");
}

#[test]
fn foreign_files_are_told_by_what_they_are() {
    let folder = Folder::new();
    let mut bolt = vec![0; 20_480 + 32];
    bolt[16..20].copy_from_slice(&0xED0C_DAED_u32.to_le_bytes());
    let error = open(&folder.file(&bolt)).unwrap_err().to_string();
    assert!(error.contains("bbolt") && error.contains("etcdutl"), "{error}");
    let error = open(&folder.file(b"{}")).unwrap_err().to_string();
    assert!(error.contains("not a Kontiki snapshot"), "{error}");
    let error = open(&folder.file(b"")).unwrap_err().to_string();
    assert!(error.contains("the file is empty"), "{error}");
    let mut newer = file_of(&blobs(3, 5));
    newer[19] = 9;
    let sum = crc32c::crc32c(&newer[..124]);
    newer[124..128].copy_from_slice(&sum.to_be_bytes());
    let error = open(&folder.file(&newer)).unwrap_err().to_string();
    assert!(error.contains("format 9") && error.contains("newer"), "{error}");
    let error = open(&folder.at("nothing")).unwrap_err().to_string();
    assert!(error.contains("cannot open") && error.contains("nothing"), "{error}");
}

#[test]
fn a_restored_member_has_the_keys_and_another_cluster() {
    let folder = Folder::new();
    let file = open(&folder.file(&file_of(&blobs(7, 100)))).unwrap();
    let mut seen = Vec::new();
    for name in ["m0", "m1"] {
        let restored = restore(&file, &folder.options(name), &mut |_| ()).unwrap();
        assert_eq!((restored.revision, restored.same_cluster), (41, false));
        seen.push(restored);
        let member = folder.at(name).join("member");
        assert!(member.join("started").exists() && !folder.at(name).join("member.restoring").exists());
        let identity = std::fs::read_to_string(member.join("identity")).unwrap();
        assert!(identity.contains("token new") && identity.contains(&format!("name {name}")), "{identity}");
        let stream = offline_snapshot(&folder.at(name)).unwrap();
        assert_eq!(stream.header().cluster_id, restored.cluster_id);
        assert_eq!((stream.header().index, stream.header().term), (40, 2));
        assert_eq!(stream.header().origin, SnapshotOrigin::Checkpoint);
    }
    assert_eq!(seen[0].cluster_id, seen[1].cluster_id);
    assert_ne!(seen[0].member_id, seen[1].member_id);
    let kv = state_of(&folder.at("m0"));
    let get = RangeRequest {
        range: kontiki_kv::KeyRange { key: "key/3".into(), range_end: Default::default() },
        ..RangeRequest::default()
    };
    assert_eq!(kv.reader().range(&get).unwrap().0.kvs[0].value.len(), 100);
    let configuration = kontiki_engine::decode_configuration(&kv.opaque()).unwrap();
    assert_eq!(configuration, Configuration::of(seen.iter().map(|restored| NodeId(restored.member_id))));
}

fn state_of(data_dir: &Path) -> Kv {
    let paths = Paths::at(data_dir.join("member"), None);
    let lock = std::sync::Arc::new(crate::data_dir::lock(&kontiki_world::RealDisk, data_dir, &paths.member).unwrap());
    let disk = std::sync::Arc::new(kontiki_world::RealDisk);
    let state = crate::data_dir::StateDir::open(disk, &paths.state, lock).unwrap();
    Kv::open(state.open_current().unwrap(), KvOptions::default()).unwrap()
}

#[test]
fn a_restored_file_is_not_read_again_to_look_for_tenants() {
    let folder = Folder::new();
    let path = folder.file(&file_of(&blobs(10, 10)));
    let restored = open(&path).unwrap();
    let unread = open(&path).unwrap();
    restore(&restored, &folder.options("m0"), &mut |_| ()).unwrap();
    std::fs::write(&path, "").unwrap();
    assert!(!restored.omits_tenants().unwrap());
    assert!(unread.omits_tenants().is_err());
}

#[test]
fn nothing_that_exists_is_restored_over() {
    let folder = Folder::new();
    let file = open(&folder.file(&file_of(&blobs(3, 5)))).unwrap();
    let options = folder.options("m0");
    std::fs::create_dir(&options.data_dir).unwrap();
    restore(&file, &options, &mut |_| ()).unwrap(); // an empty directory is none
    let error = restore(&file, &options, &mut |_| ()).unwrap_err();
    assert!(matches!(error, SnapshotError::NotEmpty { .. }), "{error}");
    let options = RestoreOptions { wal_dir: Some(options.data_dir), ..folder.options("m1") };
    let error = restore(&file, &options, &mut |_| ()).unwrap_err();
    assert!(matches!(error, SnapshotError::WalDirExists { .. }), "{error}");
    let error = restore(&file, &folder.options("m7"), &mut |_| ()).unwrap_err();
    assert!(error.to_string().contains("--name is \"m7\""), "{error}");
    assert!(!folder.at("m7").exists(), "nothing is made for flags that do not fit");
}

#[test]
fn a_restore_that_fails_leaves_no_member() {
    let folder = Folder::new();
    let mut whole = file_of(&blobs(3, 5));
    whole[200] ^= 1;
    let file = SnapshotFile::open(&folder.file(&whole), false, &mut |_| ()).unwrap();
    let options = RestoreOptions { wal_dir: Some(folder.at("wal")), ..folder.options("m0") };
    let error = restore(&file, &options, &mut |_| ()).unwrap_err();
    assert!(matches!(error, SnapshotError::Content { .. }), "{error}");
    assert!(
        !folder.at("m0/member").exists() && !folder.at("m0/member.restoring").exists() && !folder.at("wal").exists()
    );
}

#[test]
fn a_stopped_member_is_saved_unless_it_has_no_checkpoint_or_runs() {
    let folder = Folder::new();
    let error = offline_snapshot(&folder.at("nothing")).unwrap_err().to_string();
    assert!(error.contains("is not a member's data directory"), "{error}");
    let file = open(&folder.file(&file_of(&blobs(3, 5)))).unwrap();
    restore(&file, &folder.options("m0"), &mut |_| ()).unwrap();
    let held = offline_snapshot(&folder.at("m0")).unwrap();
    let locked = kontiki_world::DirectoryLock::acquire(&folder.at("m0/member"));
    assert_eq!(locked.unwrap_err().kind(), std::io::ErrorKind::WouldBlock, "the member cannot start meanwhile");
    drop(held);
    let running = kontiki_world::DirectoryLock::acquire(&folder.at("m0/member")).unwrap();
    let error = offline_snapshot(&folder.at("m0")).unwrap_err().to_string();
    assert!(error.contains("in use by process"), "{error}");
    drop(running);
    std::fs::remove_file(folder.at("m0/member/state/state.redb")).unwrap();
    assert!(matches!(offline_snapshot(&folder.at("m0")).unwrap_err(), SnapshotError::NoCheckpoint { .. }));
}
