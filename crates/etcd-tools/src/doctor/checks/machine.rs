//! This machine: the settings file, and the file system, the space and the speed of a member's directories.

use std::path::Path;

use kontiki_cli::output::gotext::size;

use super::super::args::Options;
use super::super::finding::{Finding, Found};
use super::super::look::Seen;
use super::super::look::machine::{Directory, Space, TIMEOUT, Unusable};
use super::super::look::mounts::Mount;
use super::super::words::{shell, shell_path, span};
use super::case::Audience;

/// The lowest limit of open files that is not reported.
pub const OPEN_FILES_MIN: u64 = 2_048;
pub const RAISE_OPEN_FILES: &str = "raise the limit and restart the member: LimitNOFILE=65536 in its systemd unit, or \
                                    `ulimit -n 65536` in the shell that starts it";
pub const FASTER_DISK: &str = "look for other programs that use that disk, and for a limit of its operations. Every \
                               write waits for a sync, so the log needs an SSD, at best its own (--wal-dir)";

/// Free bytes below which a disk is as good as full, and below which it is short in any case.
const FULL: u64 = 64_000_000;
const SHORT: u64 = 1_000_000_000;
/// Free bytes that are enough, however large the disk is.
const PLENTY: u64 = 20_000_000_000;
const INODES_MIN: u64 = 1_000;

const IN_MEMORY: [&str; 3] = ["tmpfs", "ramfs", "devtmpfs"];
const REMOTE: [&str; 12] = [
    "nfs",
    "nfs4",
    "cifs",
    "smb3",
    "9p",
    "ceph",
    "glusterfs",
    "lustre",
    "fuse.glusterfs",
    "fuse.sshfs",
    "fuse.s3fs",
    "fuse.gcsfuse",
];
/// Options with which a sync returns before the data is safe.
const UNSAFE: [&str; 5] = ["nobarrier", "barrier=0", "volatile", "fsync=volatile", "fsync_mode=nobarrier"];

/// Checks the machine.
pub fn check(seen: &Seen, options: &Options, audience: Audience, found: &mut Found) {
    if let (Some(Err(problem)), Some(path)) = (&seen.config, &options.config_file) {
        // The error can quote any part of the file.
        let what = if audience == Audience::Operator { problem } else { "the settings file has an error" };
        let finding = Finding::new("config-invalid", what, "correct the file. A member does not start with it");
        found.add(finding.run([format!("kontiki server --check-config --config-file={}", shell(path))]));
    }
    // A running member has its own limit, which it reports.
    if let Some(limit) = seen.machine.open_files.filter(|limit| options.machine_only && *limit < OPEN_FILES_MIN) {
        let what = format!("a member that is started from this shell may open only {limit} files and connections");
        found.add(Finding::new("open-files-low", what, RAISE_OPEN_FILES));
    }
    if seen.machine.directories.is_empty() {
        found.gap(
            "file system and free space",
            "run the doctor on a member's machine, with --data-dir or --config-file",
        );
    }
    for (path, directory) in &seen.machine.directories {
        match directory {
            Ok(directory) => self::directory(path, directory, options, found),
            Err(Unusable::Hangs) => {
                let what = format!("the disk of {} has not responded within {TIMEOUT:?}", path.display());
                let finding = Finding::new("disk-stalled", what, "look for errors of the disk");
                found.add(finding.run(["dmesg --level=err,warn | tail".into()]));
            }
            Err(Unusable::Failed(why)) => found.add(Finding::new(
                "data-dir-unusable",
                format!("{} cannot be examined: {why}", path.display()),
                "check the path, and that its disk is mounted. Run the doctor as the user of the member",
            )),
        }
    }
}

fn directory(path: &Path, directory: &Directory, options: &Options, found: &mut Found) {
    let (shown, mut facts) = (path.display(), Vec::new());
    match &directory.mount {
        Ok(mount) => {
            facts.push(mount.kind.clone());
            found.findings.extend(file_system(path, mount));
        }
        Err(why) => found.gap(format!("the file system of {shown}"), why),
    }
    facts.push(format!("{} free", size(directory.space.free_bytes)));
    found.findings.extend(room(path, &directory.space));
    match &directory.syncs {
        Ok(disk) => {
            let (median, tail, limit) = (disk.p50_ms / 1e3, disk.p99_ms / 1e3, options.slow_sync.as_secs_f64());
            facts.push(format!("a sync takes {}", span(median)));
            if median > limit || disk.appends >= 100 && tail > 10.0 * limit {
                let what = format!("a sync in {shown} takes {}, and one in a hundred {}", span(median), span(tail));
                found.add(Finding::new("slow-disk", what, FASTER_DISK).run(["iostat -x 1 5".into()]));
            }
        }
        Err(why) => found.gap(format!("the speed of {shown}"), format!("no file can be written there: {why}")),
    }
    found.examined.push(format!("Directory {shown}: {}.", facts.join(", ")));
}

fn file_system(path: &Path, mount: &Mount) -> Vec<Finding> {
    const MOVE: &str = "stop the member, move the directory to a local SSD with ext4 or XFS, and start it there. In a \
                        container, mount a volume";
    let on = format!("{} is on {}", path.display(), mount.kind);
    let mut findings = Vec::new();
    if IN_MEMORY.contains(&&*mount.kind) {
        findings.push(Finding::new("volatile-file-system", format!("{on}: the data is lost at a reboot"), MOVE));
    } else if mount.kind == "overlay" {
        findings.push(Finding::new("volatile-file-system", format!("{on}: the data is lost with the container"), MOVE));
    } else if REMOTE.contains(&&*mount.kind) {
        let what = format!("{on}, where syncs and locks depend on the network and on another server");
        findings.push(Finding::new("network-file-system", what, MOVE));
    }
    if let Some(option) = mount.options.iter().find(|option| UNSAFE.contains(&option.as_str())) {
        let what = format!("{on} with the option {option}: a power failure can lose acknowledged writes");
        let remount =
            mount.kind.starts_with("ext").then(|| format!("mount -o remount,barrier {}", shell_path(&mount.point)));
        findings.push(
            Finding::new("unsafe-mount-option", what, "mount it without the option, also in /etc/fstab").run(remount),
        );
    }
    if mount.options.iter().any(|option| option == "ro") {
        let advice = "a member cannot run there. A file system also becomes read-only after errors of its disk";
        let finding = Finding::new("data-dir-unusable", format!("{on}, which is mounted read-only"), advice);
        findings.push(finding.run(["dmesg --level=err,warn | tail".into()]));
    }
    findings
}

fn room(path: &Path, space: &Space) -> Option<Finding> {
    let free = format!("has {} of {} free", size(space.free_bytes), size(space.bytes));
    let (id, what) = match space.free_inodes {
        _ if space.bytes == 0 => return None, // the file system has no size
        _ if space.free_bytes < FULL => ("disk-full", free),
        Some(inodes) if inodes < INODES_MIN => ("disk-space-low", format!("has room for only {inodes} more files")),
        _ if space.free_bytes < (space.bytes / 10).clamp(SHORT, PLENTY) => ("disk-space-low", free),
        _ => return None,
    };
    let advice = "make room or enlarge the disk, but delete nothing in the data directory. Defragmentation and \
                  snapshots need room for a second copy of the data";
    let finding = Finding::new(id, format!("the disk of {} {what}", path.display()), advice);
    Some(finding.run([format!("df -h {0}; df -i {0}; du -sh {0}", shell_path(path))]))
}

#[cfg(test)]
mod tests {
    use super::super::super::look::mounts;
    use super::*;

    #[test]
    fn file_systems_that_only_root_can_mount() {
        for (system, expected) in [
            ("ext4 /dev/a rw,data=ordered,errors=remount-ro", &[][..]),
            ("xfs /dev/a rw,noatime", &[]),
            ("ext4 /dev/a rw,nobarrier", &["unsafe-mount-option"]),
            ("ext4 /dev/a ro,barrier=0", &["unsafe-mount-option", "data-dir-unusable"]),
            ("nfs4 h:/x rw,vers=4.2", &["network-file-system"]),
            ("overlay overlay rw,lowerdir=/l,fsync=volatile", &["volatile-file-system", "unsafe-mount-option"]),
        ] {
            let mount = mounts::find(&format!("1 0 8:1 / /d rw - {system}"), Path::new("/d/m")).unwrap();
            let ids: Vec<_> = file_system(Path::new("/d/m"), &mount).iter().map(|finding| finding.id).collect();
            assert_eq!(ids, expected, "{system}");
        }
    }

    #[test]
    fn space_is_short_by_share_and_by_amount() {
        let id = |gigabytes: u64, free_megabytes: u64, free_inodes| {
            let space = Space { bytes: gigabytes * 1_000_000_000, free_bytes: free_megabytes * 1_000_000, free_inodes };
            room(Path::new("/d"), &space).map(|finding| finding.id)
        };
        assert_eq!([id(100, 11_000, None), id(4_000, 21_000, Some(5_000)), id(0, 0, None)], [None; 3]);
        assert_eq!([id(100, 9_000, None), id(2, 900, None), id(100, 50_000, Some(3))], [Some("disk-space-low"); 3]);
        assert_eq!(id(100, 10, None), Some("disk-full"));
    }
}
