//! Finds the file system of a directory in Linux's table of mounts.

use std::path::{Path, PathBuf};

use kontiki_world::platform;
use serde::Serialize;

/// A mounted file system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Mount {
    pub point: PathBuf,
    /// `ext4`, `tmpfs` and so on.
    pub kind: String,
    /// The names of its options. Their values can be credentials, and are kept only if they matter for durability.
    pub options: Vec<String>,
}

/// The file system of an absolute path without links.
pub fn of(path: &Path) -> Result<Mount, String> {
    let table = platform::current().mount_table().map_err(|error| error.to_string())?;
    find(&table, path).ok_or_else(|| "the kernel's mount table has no entry for this directory".to_owned())
}

/// Of several mounts at the same point, the last one is visible.
pub fn find(table: &str, path: &Path) -> Option<Mount> {
    let above = table.lines().filter_map(read).filter(|mount| path.starts_with(&mount.point));
    above.max_by_key(|mount| mount.point.as_os_str().len())
}

/// Reads a line as proc_pid_mountinfo(5) describes it.
fn read(line: &str) -> Option<Mount> {
    let (mount, system) = line.split_once(" - ")?;
    let (mut mount, mut system) = (mount.split(' '), system.split(' '));
    let (point, own, kind, shared) = (mount.nth(4)?, mount.next()?, system.next()?, system.nth(1)?);
    let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    let point = escapes.iter().fold(point.to_owned(), |point, (escape, letter)| point.replace(escape, letter));
    let options = own.split(',').chain(shared.split(',')).map(|option| match option.split_once('=') {
        Some(("barrier" | "data" | "fsync" | "fsync_mode", _)) | None => option.to_owned(),
        Some((name, _)) => name.to_owned(),
    });
    Some(Mount { point: point.into(), kind: kind.to_owned(), options: options.collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_and_latest_mount_counts() {
        let table = "1 0 8:1 / / rw shared:1 - ext4 /dev/a rw,barrier=0\nnonsense\n\
                     2 1 0:2 / /my\\040data rw - xfs /dev/b rw\n3 2 0:3 / /my\\040data ro - cifs //h/s rw,password=x\n";
        let mount = |path| find(table, Path::new(path)).map(|mount| (mount.kind, mount.options.join(",")));
        assert_eq!(mount("/my data/m0"), Some(("cifs".into(), "ro,rw,password".into())));
        assert_eq!(mount("/my data2"), Some(("ext4".into(), "rw,rw,barrier=0".into())));
    }
}
