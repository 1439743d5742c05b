//! Tests of real directories: what a first start finds there, permissions, and files that others look for.
#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::sync::Arc;

use kontiki_kv::ValueLog;
use kontiki_log::segment_name;
use kontiki_raft::Incarnation;
use kontiki_world::{DirectoryLock, Disk, OpenMode, RealDisk, SimDisk};
use redb::StorageBackend;

use super::*;
use crate::error::StartError;
use crate::options::{InitialMember, Options};
use crate::tests::cluster::options;

fn make(path: &Path) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, "x").unwrap();
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

#[test]
fn a_directory_is_prepared_for_its_owner_alone() {
    let dir = tempfile::tempdir().unwrap();
    for wal_dir in [None, Some(dir.path().join("logs"))] {
        let data_dir = dir.path().join(format!("data-{}", wal_dir.is_some()));
        let member = data_dir.join("member");
        make(&member.join(".keep"));
        set_mode(&data_dir, 0o755);
        set_mode(&member, 0o755);
        set_mode(&member.join(".keep"), 0o644);
        prepare_directory(&data_dir, wal_dir.as_deref()).unwrap();
        assert!(wal_dir.unwrap_or_else(|| member.join("wal")).is_dir());
        for (path, expected) in [(&data_dir, 0o700), (&member, 0o700), (&member.join(".keep"), 0o600)] {
            assert_eq!(format!("{:o}", mode(path)), format!("{expected:o}"), "{}", path.display());
        }
    }
}

#[test]
fn a_directory_that_cannot_be_used_is_refused_before_anything_changes() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    make(&at("etcd/member/snap/db"));
    let error = prepare_directory(&at("etcd"), None).unwrap_err().to_string();
    assert!(error.contains("contains etcd data") && !at("etcd/member/wal").exists(), "{error}");
    fs::create_dir_all(at("half").join(UNFINISHED)).unwrap();
    let error = prepare_directory(&at("half"), None).unwrap_err().to_string();
    assert!(error.contains("did not finish") && !at("half/member").exists(), "{error}");
    make(&at("file"));
    let error = prepare_directory(&at("file"), None).unwrap_err();
    assert!(matches!(error, StartError::Unsafe(_) | StartError::Io { .. }), "{error}");
    make(&at("blocked/member/.keep"));
    make(&at("other"));
    let error = prepare_directory(&at("blocked"), Some(&at("other"))).unwrap_err();
    assert!(error.to_string().contains("other"), "{error}");
}

#[test]
fn files_for_etcd_and_its_scripts_are_made_or_left_out() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data");
    let options = Options { data_dir: data_dir.clone(), ..options(1, 1) };
    make_familiar(&options); // the log's directory is missing, which is no reason to fail
    fs::create_dir_all(data_dir.join("member/wal")).unwrap();
    make_familiar(&options);
    assert!(data_dir.join("member/snap").is_dir());
    let names: Vec<_> =
        fs::read_dir(data_dir.join("member/wal")).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(names, ["this-is-the-data-of-kontiki-not-of-etcd.wal"]);
    assert_eq!(etcds_file(&Paths::of(&options)), None, "that file is no sign of etcd");
}

/// What a first start says about these files below the data directory, with the log at `wal`.
fn found(files: &[&str], wal: Option<&str>) -> String {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data");
    files.iter().for_each(|file| make(&dir.path().join(file)));
    let paths = Paths::at(data_dir.join("member"), wal.map(|wal| dir.path().join(wal)));
    let text = check(&data_dir, &paths).map_or_else(|error| error.to_string(), |()| "new".to_owned());
    text.replace(&format!("{}/", dir.path().display()), "")
}

#[test]
fn what_was_left_is_named_by_its_owner_in_this_order() {
    let etcd = |file: &str, away: &str| {
        format!(
            "data directory data contains etcd data ({file}). Nothing was changed. To migrate the data in place, stop \
             etcd, run `kontiki import --data-dir data` (add etcd's --wal-dir, if it uses one) and start this member \
             again. To copy from a running etcd instead, use `kontiki import --from`. If you no longer need the data, \
             move {away} away and start this member again"
        )
    };
    let member = |file: &str| {
        format!(
            "data directory data contains member data ({file}), but the identity file data/member/identity is missing. \
             Restore the identity file from a backup of the directory. Without that file, this member cannot start \
             from this directory: remove the member from its cluster, move the directory away and add the member \
             again, or restore a snapshot"
        )
    };
    let unknown = |file: &str| {
        format!(
            "data directory data contains unrecognized files ({file}), possibly from another program or another \
             version of Kontiki. Use a different --data-dir, or move data/member away if you do not need its contents"
        )
    };
    let log = "data directory data is not initialized, but logs already contains a member's write-ahead log \
        (logs/00000000000000000001.log): set --data-dir to that member's data directory, or use an empty --wal-dir \
        to start a new member";
    let inside = "--data-dir data is the `member` subdirectory of a data directory (found data/state/state.redb). Use \
        its parent directory instead: --data-dir=";
    for (files, wal, expected) in [
        (
            &["data/member/x", "data/member/state/s", "data/member/snap/db"][..],
            None,
            etcd("data/member/snap/db", "data/member"),
        ),
        (&["data/member/x", "data/member/state/s"], None, member("data/member/state/s")),
        (&["data/member/x", "data/member/y"], None, unknown("data/member/x")),
        (&["data/member/wal/0.ledger"], None, member("data/member/wal/0.ledger")),
        (&["data/member/wal/1.spare"], None, member("data/member/wal/1.spare")),
        (&["data/member/wal/1a.log"], None, unknown("data/member/wal/1a.log")),
        (&["data/member/wal/a/b/c"], None, unknown("data/member/wal/a/b/c")),
        (&["data/member/a/b/c/d/e/f"], None, unknown("data/member/a/b/c/d/e")),
        (&["data/member/LOCK", "data/member/identity.new", "data/member/.x/y", "data/notes"], None, "new".into()),
        (&["logs/0.wal"], Some("logs"), etcd("logs/0.wal", "logs")),
        (&["logs/00000000000000000001.log"], Some("logs"), log.into()),
        (&["logs/1a.log", "logs/notes.txt", "logs/a/b"], Some("logs"), "new".into()),
        (&["data/member/wal/0.wal"], Some("logs"), "new".into()),
    ] {
        assert_eq!(found(files, wal), expected, "{files:?}");
    }
    assert!(found(&["data/state/state.redb"], None).starts_with(inside));
    assert!(found(&["data/snap/db"], None).contains("found data/snap/db"));
}

#[test]
fn only_a_directory_without_an_identity_can_be_etcds() {
    let dir = tempfile::tempdir().unwrap();
    let paths = Paths::at(dir.path().join("member"), None);
    assert_eq!(etcds_file(&paths), None);
    make(&paths.member.join("snap/db"));
    assert_eq!(etcds_file(&paths), Some(paths.member.join("snap/db")));
    make(&paths.log.join("0.wal"));
    make(&paths.identity);
    assert_eq!(etcds_file(&paths), None);
    check(dir.path(), &paths).unwrap(); // it only warns
}

#[test]
fn a_link_to_nowhere_is_no_directory_and_a_file_counts() {
    let dir = tempfile::tempdir().unwrap();
    let paths = Paths::at(dir.path().join("member"), None);
    fs::create_dir(&paths.member).unwrap();
    symlink("/nowhere/at/all", paths.member.join("left")).unwrap();
    let error = check(dir.path(), &paths).unwrap_err().to_string();
    assert!(error.contains("member/left"), "{error}");
}

#[test]
fn a_lock_names_its_holder() {
    let dir = tempfile::tempdir().unwrap();
    let first = lock(&RealDisk, dir.path(), dir.path()).unwrap();
    let refused = lock(&RealDisk, dir.path(), dir.path()).unwrap_err().to_string();
    assert!(refused.contains(&format!("by process {}", std::process::id())), "{refused}");
    let waits = std::thread::scope(|scope| {
        let second = scope.spawn(|| lock(&RealDisk, dir.path(), dir.path()).map(drop));
        drop(first); // this process itself holds it, so the second start waits a little
        second.join().unwrap()
    });
    assert!(waits.is_ok(), "{waits:?}");
    let missing = lock(&RealDisk, dir.path(), &dir.path().join("nothing")).unwrap_err();
    assert!(matches!(missing, StartError::Io { action: "lock", .. }), "{missing}");
}

fn identity() -> Identity {
    let member = |name: &str| InitialMember {
        name: name.into(),
        peer_urls: vec![format!("http://{}:1", name.replace(' ', "-"))],
    };
    Identity::founded("m 1", &[member("m0"), member("m 1")], "a token", Incarnation(7)).unwrap()
}

#[test]
fn an_identity_is_read_back_as_it_was_written() {
    let (disk, dir, path) = (SimDisk::new(1), Path::new("/member"), Path::new("/member/identity"));
    disk.create_dir_all(dir).unwrap();
    assert_eq!(Identity::read(&disk, path).unwrap(), None);
    for joined in [false, true] {
        let written = Identity { joined, ..identity() };
        written.write(&disk, path).unwrap();
        disk.crash();
        assert_eq!(Identity::read(&disk, path).unwrap(), Some(written.clone()));
        assert_eq!(written.configuration().voters.len(), if joined { 0 } else { 2 });
        assert_eq!(disk.list(dir).unwrap(), ["identity"]);
    }
    let file = disk.open(path, OpenMode::Existing).unwrap();
    for (bytes, expected) in
        [(&b"\xff"[..], "not valid text"), (b"kontiki-identity 2\n", "is corrupt"), (b"x", "is not a Kontiki")]
    {
        file.set_len(0).unwrap();
        file.write_all_at(bytes, 0).unwrap();
        let error = Identity::read(&disk, path).unwrap_err().to_string();
        assert!(error.starts_with("/member/identity: ") && error.contains(expected), "{error}");
    }
}

/// The IDs are those of etcd for the same flags.
#[test]
fn ids_follow_from_urls_and_token_in_any_order() {
    let urls = |texts: [&str; 2]| texts.map(str::to_owned);
    let id = member_id(&urls(["http://a:1", "http://b:1"]), "t");
    assert_eq!(id, member_id(&urls(["http://b:1", "http://a:1"]), "t"));
    assert_ne!(id, member_id(&urls(["http://a:1", "http://b:1"]), "u"));
    assert_eq!(
        member_id(&["http://10.0.0.1:2380".to_owned()], "etcd-cluster"),
        sha("http://10.0.0.1:2380etcd-cluster")
    );
    assert_eq!(added_id(&["http://a:1".to_owned()], "t", 5), sha("http://a:1t5"));
    let member = |name: &str, url: &str| InitialMember { name: name.into(), peer_urls: vec![url.into()] };
    let twice = Identity::founded("a", &[member("a", "http://a:1"), member("b", "http://a:1")], "t", Incarnation(1));
    let twice = twice.unwrap_err().to_string();
    assert!(twice.starts_with("--initial-cluster assigns the same peer URLs to members a and b"), "{twice}");
}

fn sha(text: &str) -> u64 {
    use sha1::Digest;
    u64::from_be_bytes(sha1::Sha1::digest(text)[..8].try_into().unwrap())
}

#[test]
fn the_newest_address_of_a_member_comes_first_and_each_once() {
    let mut identity = identity();
    let (own, first) = (identity.member_id, "http://m-1:1".to_owned());
    let urls = |name: &str| vec![format!("http://{name}:1")];
    identity.logged_urls = vec![(own, urls("old")), (9, urls("others")), (own, urls("new")), (own, urls("old"))];
    assert_eq!(identity.urls_of(own), ["http://old:1".to_owned(), "http://new:1".to_owned(), first]);
    assert_eq!(identity.urls_of(9), urls("others"));
    assert!(identity.urls_of(5).is_empty());
}

#[test]
fn segments_are_kept_under_a_second_name() {
    let (disk, state, log) = (SimDisk::new(1), Path::new("/state"), Path::new("/log"));
    for dir in [state, log] {
        disk.create_dir_all(dir).unwrap();
    }
    let kept = KeptFiles::new(Arc::new(disk.clone()), state, log);
    for number in 0..40_u64 {
        let file = disk.open(&log.join(segment_name(number)), OpenMode::New).unwrap();
        file.write_all_at(&number.to_le_bytes(), 0).unwrap();
        file.sync_data().unwrap();
        kept.keep(number).unwrap();
        disk.remove(&log.join(segment_name(number))).unwrap();
    }
    disk.open(&state.join("state.redb"), OpenMode::New).unwrap();
    kept.sync().unwrap();
    disk.crash();
    let kept = KeptFiles::new(Arc::new(disk.clone()), state, log);
    assert!(kept.kept().unwrap().into_iter().eq(0..40));
    let read = |number: u64| {
        let mut bytes = [0; 8];
        kept.read(number, 0, &mut bytes).map(|()| u64::from_le_bytes(bytes))
    };
    for number in (0..40).chain((0..40).rev()) {
        assert_eq!(read(number).unwrap(), number);
    }
    kept.release(39).unwrap();
    assert!(read(39).is_err() && kept.release(39).is_err());
    assert_eq!(kept.kept().unwrap().len(), 39);
}

fn state_dir() -> (SimDisk, StateDir) {
    let (disk, dir) = (SimDisk::new(1), Path::new("/state"));
    (disk.clone(), StateDir::open(Arc::new(disk), dir, Arc::new(DirectoryLock::unshared(dir))).unwrap())
}

#[test]
fn unfinished_files_are_removed_at_the_next_start_or_when_they_are_given_up() {
    let (disk, dir) = state_dir();
    let names = || disk.list(Path::new("/state")).unwrap();
    drop(dir.open_current().unwrap());
    drop((dir.create_incoming().unwrap(), dir.create_smaller().unwrap()));
    drop((dir.create_incoming().unwrap(), dir.create_smaller().unwrap())); // they replace the former ones
    assert_eq!(names(), ["incoming.redb", "smaller.redb", "state.redb"]);
    dir.open_current().unwrap();
    assert_eq!(names(), ["state.redb"]);
    drop((dir.create_incoming().unwrap(), dir.create_smaller().unwrap()));
    dir.discard_incoming();
    assert_eq!(names(), ["smaller.redb", "state.redb"]);
    dir.discard_smaller();
    dir.discard_smaller();
    assert_eq!(names(), ["state.redb"]);
}

#[test]
fn a_new_file_takes_the_place_of_the_old_one_durably() {
    let (disk, dir) = state_dir();
    dir.open_current().unwrap().set_len(1).unwrap();
    for (length, installs) in [(2, false), (3, true)] {
        let file = if installs { dir.create_incoming().unwrap() } else { dir.create_smaller().unwrap() };
        file.set_len(length).unwrap();
        file.sync_data().unwrap();
        let installed = if installs { dir.install_incoming() } else { dir.install_smaller() }.unwrap();
        assert_eq!(installed.len().unwrap(), length);
        disk.crash();
        assert_eq!(dir.open_current().unwrap().len().unwrap(), length);
        assert_eq!(disk.list(Path::new("/state")).unwrap(), ["state.redb"]);
    }
}

#[test]
fn held_writes_are_counted() {
    let (_, dir) = state_dir();
    for (held, full) in [(true, true), (true, true), (false, true), (false, false), (false, false), (true, true)] {
        dir.hold(held);
        assert_eq!(dir.full(), full);
    }
}

#[test]
fn a_received_state_is_synced_in_larger_parts() {
    let (disk, dir) = state_dir();
    let block = vec![7; 1 << 20];
    for (file, blocks) in [(dir.create_incoming().unwrap(), 16), (dir.create_smaller().unwrap(), 2)] {
        let before = disk.syncs();
        for place in 0..blocks - 1 {
            file.write(place << 20, &block).unwrap();
        }
        assert_eq!(disk.syncs(), before, "{blocks} MiB");
        file.write((blocks - 1) << 20, &block).unwrap();
        assert_eq!(disk.syncs(), before + 1, "{blocks} MiB");
    }
}
