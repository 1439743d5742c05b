#![allow(clippy::unwrap_used)]
use std::os::unix::fs::{chown, symlink};

use super::*;

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn mode(path: &Path) -> u32 {
    fs::symlink_metadata(path).unwrap().mode() & MODE
}

fn all(dir: &Path) -> Result<Reviewed, Unsafe> {
    review(&[Place { dir, with_files: true }])
}

fn matters(reviewed: &Reviewed) -> Vec<Matter> {
    reviewed.concerns.iter().map(|concern| concern.matter).collect()
}

/// A directory with one file.
fn with_file(of_dir: u32, of_file: u32) -> (tempfile::TempDir, PathBuf, PathBuf) {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path().join("data");
    let file = dir.join("file");
    fs::create_dir(&dir).unwrap();
    fs::write(&file, "x").unwrap();
    set_mode(&file, of_file);
    set_mode(&dir, of_dir);
    (temporary, dir, file)
}

#[test]
fn what_others_can_read_is_closed_and_reported() {
    let missing = tempfile::tempdir().unwrap().path().join("missing");
    assert_eq!(all(&missing).unwrap(), Reviewed::default(), "what is not there yet is fine");
    let (_temporary, dir, file) = with_file(0o755, 0o640);
    let reviewed = all(&dir).unwrap();
    assert_eq!(reviewed.tightened[0], Tightened { path: dir.clone(), before: 0o755, after: 0o700 });
    assert_eq!(reviewed.tightened[1], Tightened { path: file.clone(), before: 0o640, after: 0o600 });
    assert_eq!((reviewed.concerns.len(), mode(&file)), (0, 0o600));
    assert_eq!(all(&dir).unwrap(), Reviewed::default());
}

/// Kubernetes sets these modes on a volume with `fsGroup` at every mount.
#[test]
fn a_group_that_may_write_keeps_that_right_and_is_reported_once() {
    let (_temporary, dir, file) = with_file(0o2775, 0o660);
    fs::write(dir.join("other"), "x").unwrap();
    set_mode(&dir.join("other"), 0o660);
    for _ in 0..2 {
        let reviewed = all(&dir).unwrap();
        let group = fs::metadata(&dir).unwrap().gid();
        assert_eq!(matters(&reviewed), [Matter::GroupWrites { group }]);
        let concern = &reviewed.concerns[0];
        assert_eq!((&concern.path, concern.more), (&dir, 2));
        let text = concern.to_string();
        assert!(text.contains("and 2 more of the paths under it") && text.contains("chmod -R g-w"), "{text}");
        assert_eq!((mode(&dir), mode(&file)), (0o2770, 0o660), "users outside the group lose what they could read");
    }
}

#[test]
fn nobody_else_can_write_afterwards() {
    for (of_dir, of_file) in [(0o777, 0o600), (0o755, 0o602), (0o777, 0o666), (0o2777, 0o777)] {
        let (_temporary, dir, file) = with_file(of_dir, of_file);
        let reviewed = all(&dir).unwrap();
        assert_eq!(matters(&reviewed), [Matter::WasWritable]);
        assert_eq!(make_private(&[Place { dir: &dir, with_files: true }]).unwrap(), [], "nothing is left to do");
        assert_eq!((mode(&dir) & 0o777, mode(&file) & 0o077), (0o700, 0), "{of_dir:o} {of_file:o}");
    }
}

#[test]
fn a_directory_that_all_users_share_is_left_as_it_is() {
    let (_temporary, dir, _) = with_file(0o1777, 0o600);
    let reviewed = review(&[Place { dir: &dir, with_files: false }]).unwrap();
    assert_eq!((matters(&reviewed), mode(&dir)), (vec![Matter::SharedByAll], 0o1777));
}

#[test]
fn nothing_is_changed_where_something_is_refused() {
    let (_temporary, dir, _) = with_file(0o755, 0o600);
    symlink("/etc/hostname", dir.join("identity")).unwrap();
    assert!(matches!(all(&dir).unwrap_err(), Unsafe::Link { path } if path.ends_with("identity")));
    assert_eq!(mode(&dir), 0o755);
    fs::remove_file(dir.join("identity")).unwrap();
    symlink("nowhere", dir.join("dangling")).unwrap();
    assert!(matches!(all(&dir).unwrap_err(), Unsafe::Link { .. }));
    assert!(review(&[Place { dir: &dir, with_files: false }]).is_ok(), "the directory alone");
}

#[test]
fn a_link_to_a_directory_is_followed() {
    let (temporary, dir, file) = with_file(0o755, 0o644);
    let (first, second) = (temporary.path().join("first"), temporary.path().join("second"));
    symlink("data", &second).unwrap();
    symlink(&second, &first).unwrap();
    assert_eq!(all(&first).unwrap().tightened.len(), 2);
    assert_eq!((mode(&dir), mode(&file)), (0o700, 0o600));
    // A link to one directory of a member within another one.
    symlink(&dir, temporary.path().join("wal")).unwrap();
    let places = [temporary.path().to_owned(), temporary.path().join("wal")];
    review(&places.each_ref().map(|dir| Place { dir, with_files: true })).unwrap();
}

#[test]
fn a_link_to_a_disk_that_is_not_mounted_is_refused() {
    let temporary = tempfile::tempdir().unwrap();
    let link = temporary.path().join("link");
    symlink("/nowhere/etcd", &link).unwrap();
    let text = all(&link).unwrap_err().to_string();
    assert!(text.contains("/nowhere/etcd, which does not exist") && text.contains("mount"), "{text}");
    let around = temporary.path().join("around");
    symlink(&around, &around).unwrap();
    assert!(all(&around).unwrap_err().to_string().contains("forms a loop"));
}

#[test]
fn a_home_directory_that_no_shell_has_put_in_is_refused() {
    let text = all(Path::new("~/etcd")).unwrap_err().to_string();
    assert!(text.contains("~/etcd") && text.contains("$HOME"), "{text}");
}

#[test]
fn a_file_in_the_directory_s_place_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    assert!(matches!(all(file.path()).unwrap_err(), Unsafe::Kind { expected: "directory", .. }));
}

#[test]
fn whose_files_are_used() {
    let user = |id| User { id, groups: vec![id, 2000] };
    let squashed = || Some(65_534);
    let none = || None;
    // Owner, group, mode.
    assert_eq!(user(1000).standing(1000, 1000, 0o600, none), Standing::Ours);
    assert_eq!(user(1000).standing(0, 2000, 0o2775, none), Standing::Ours, "the root of a volume");
    assert_eq!(user(1000).standing(1001, 2000, 0o660, none), Standing::Shared, "a restored volume with fsGroup");
    assert_eq!(user(1000).standing(1001, 2000, 0o640, none), Standing::Foreign);
    assert_eq!(user(1000).standing(1001, 3000, 0o660, none), Standing::Foreign);
    assert_eq!(user(1000).standing(65_534, 65_534, 0o600, squashed), Standing::Ours, "NFS that maps all users");
    assert_eq!(user(0).standing(65_534, 65_534, 0o600, squashed), Standing::Ours, "NFS with root squash");
    assert_eq!(user(0).standing(1000, 1000, 0o700, squashed), Standing::Shared, "a bind mount of a user's directory");
}

#[test]
fn the_superuser_uses_another_user_s_directory_and_says_so() {
    let (_temporary, dir, file) = with_file(0o755, 0o600);
    if chown(&dir, Some(12_345), None).is_err() {
        return eprintln!("skipped: only root can change the owner of a file");
    }
    chown(&file, Some(12_345), None).unwrap();
    let reviewed = all(&dir).unwrap();
    assert_eq!(matters(&reviewed), [Matter::Owner { owner: 12_345, own: 0 }]);
    let text = reviewed.concerns[0].to_string();
    assert!(text.contains("user 12345 owns") && text.contains("chown -R 0"), "{text}");
    assert_eq!((mode(&dir), fs::read_dir(&dir).unwrap().count()), (0o700, 1), "no trace of the test file is left");
    // A link of such a user may lead to a directory of the same user, and to no other.
    let (link, other) = (dir.with_extension("link"), dir.with_extension("other"));
    fs::create_dir(&other).unwrap();
    for (target, fine) in [(&dir, true), (&other, false)] {
        symlink(target, &link).unwrap();
        std::os::unix::fs::lchown(&link, Some(12_345), None).unwrap();
        assert_eq!(all(&link).is_ok(), fine);
        fs::remove_file(&link).unwrap();
    }
}
