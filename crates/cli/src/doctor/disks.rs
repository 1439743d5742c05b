//! Judges the file system, the space and the speed of the directories of a member or a store.

use std::path::Path;
use std::time::Duration;

use super::Process;
use super::finding::{Finding, Found};
use super::machine::{Directory, Machine, Space, TIMEOUT, Unusable};
use super::mounts::Mount;
use super::words::{shell_path, span};
use crate::output::gotext::size;

/// The lowest limit of open files that is not reported.
pub const OPEN_FILES_MIN: u64 = 2_048;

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

/// What to do about a low limit of open files.
pub fn raise_open_files(Process { noun, .. }: Process) -> String {
    format!(
        "raise the open file limit and restart the {noun}: set LimitNOFILE=65536 in its systemd unit, or run \
         `ulimit -n 65536` in the shell that starts it"
    )
}

/// Checks a machine. `is_alone` is true if no cluster is examined with it.
pub fn check(machine: &Machine, process: Process, (is_alone, slow_sync): (bool, Duration), found: &mut Found) {
    let noun = process.noun;
    // A process that runs has its own limit.
    if let Some(limit) = machine.open_files.filter(|limit| is_alone && *limit < OPEN_FILES_MIN) {
        let what = format!("a {noun} started from this shell would have an open file limit of only {limit}");
        found.add(Finding::new("open-files-low", what, raise_open_files(process)));
    }
    if is_alone && let Some(finding) = machine.memory.and_then(|limit| super::memory::before_start(limit, process)) {
        found.add(finding);
    }
    if machine.directories.is_empty() {
        found.gap(
            "file system and free space",
            format!("run `kontiki doctor` on a {noun}'s machine with --data-dir or --config-file"),
        );
    }
    for (path, directory) in &machine.directories {
        match directory {
            Ok(directory) => self::directory(path, directory, process, slow_sync, found),
            Err(Unusable::Hangs) => {
                let what = format!("the disk that holds {} did not respond within {TIMEOUT:?}", path.display());
                let finding = Finding::new("disk-stalled", what, "check the kernel log for disk errors");
                found.add(finding.run(["dmesg --level=err,warn | tail".into()]));
            }
            Err(Unusable::Failed(why)) => found.add(Finding::new(
                "data-dir-unusable",
                format!("cannot examine {}: {why}", path.display()),
                format!(
                    "check the path and make sure that its disk is mounted. Run `kontiki doctor` as the user that \
                     runs the {noun}"
                ),
            )),
        }
    }
}

fn directory(path: &Path, directory: &Directory, process: Process, slow_sync: Duration, found: &mut Found) {
    let (shown, mut facts) = (path.display(), Vec::new());
    match &directory.mount {
        Ok(mount) => {
            facts.push(mount.kind.clone());
            found.findings.extend(file_system(path, mount, process.noun));
        }
        Err(why) => found.gap(format!("the file system of {shown}"), why),
    }
    facts.push(format!("{} free", size(directory.space.free_bytes)));
    found.findings.extend(room(path, &directory.space, process.more_room));
    match &directory.syncs {
        Ok(disk) => {
            let (median, tail, limit) = (disk.p50_ms / 1e3, disk.p99_ms / 1e3, slow_sync.as_secs_f64());
            facts.push(format!("median fsync latency {}", span(median)));
            if median > limit || disk.appends >= 100 && tail > 10.0 * limit {
                let what = format!(
                    "fsync latency in {shown} is {} (median) and {} (99th percentile)",
                    span(median),
                    span(tail)
                );
                found.add(Finding::new("slow-disk", what, process.faster_disk).run(["iostat -x 1 5".into()]));
            }
        }
        Err(why) => found.gap(format!("disk latency in {shown}"), format!("cannot write a test file: {why}")),
    }
    found.examined.push(format!("Directory {shown}: {}.", facts.join(", ")));
}

fn file_system(path: &Path, mount: &Mount, noun: &str) -> Vec<Finding> {
    let advice = &format!(
        "stop the {noun}, move the directory to a local SSD with ext4 or XFS, and restart the {noun} with the new \
         path. In a container, mount a volume"
    );
    let location = format!("{} is on {}", path.display(), mount.kind);
    let mut findings = Vec::new();
    if IN_MEMORY.contains(&&*mount.kind) {
        findings.push(Finding::new(
            "volatile-file-system",
            format!("{location}, so the data will be lost on reboot"),
            advice,
        ));
    } else if mount.kind == "overlay" {
        findings.push(Finding::new(
            "volatile-file-system",
            format!("{location}, so the data will be lost when the container is removed"),
            advice,
        ));
    } else if REMOTE.contains(&&*mount.kind) {
        let what = format!("{location}, where fsync and file locks depend on the network and on another server");
        findings.push(Finding::new("network-file-system", what, advice));
    }
    if let Some(option) = mount.options.iter().find(|option| UNSAFE.contains(&option.as_str())) {
        let what = format!("{location} mounted with {option}, so a power failure can lose acknowledged writes");
        let remount =
            mount.kind.starts_with("ext").then(|| format!("mount -o remount,barrier {}", shell_path(&mount.point)));
        findings.push(
            Finding::new(
                "unsafe-mount-option",
                what,
                "remount the file system without that option, and remove the option from /etc/fstab",
            )
            .run(remount),
        );
    }
    if mount.options.iter().any(|option| option == "ro") {
        let advice = format!(
            "remount the file system read-write; a {noun} cannot run on it otherwise. First check for disk errors, \
             which can make a file system read-only"
        );
        let finding = Finding::new("data-dir-unusable", format!("{location}, which is mounted read-only"), advice);
        findings.push(finding.run(["dmesg --level=err,warn | tail".into()]));
    }
    findings
}

fn room(path: &Path, space: &Space, advice: &str) -> Option<Finding> {
    let free = format!("has only {} free out of {}", size(space.free_bytes), size(space.bytes));
    let (id, what) = match space.free_inodes {
        _ if space.bytes == 0 => return None, // the file system has no size
        _ if space.free_bytes < FULL => ("disk-full", free),
        Some(inodes) if inodes < INODES_MIN => ("disk-space-low", format!("has only {inodes} free inodes")),
        _ if space.free_bytes < (space.bytes / 10).clamp(SHORT, PLENTY) => ("disk-space-low", free),
        _ => return None,
    };
    let finding = Finding::new(id, format!("the disk that holds {} {what}", path.display()), advice);
    Some(finding.run([format!("df -h {0}; df -i {0}; du -sh {0}", shell_path(path))]))
}

#[cfg(test)]
mod tests {
    use super::super::mounts;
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
            let ids: Vec<_> =
                file_system(Path::new("/d/m"), &mount, "member").iter().map(|finding| finding.id).collect();
            assert_eq!(ids, expected, "{system}");
        }
    }

    #[test]
    fn space_is_short_by_share_and_by_amount() {
        let id = |gigabytes: u64, free_megabytes: u64, free_inodes| {
            let space = Space { bytes: gigabytes * 1_000_000_000, free_bytes: free_megabytes * 1_000_000, free_inodes };
            room(Path::new("/d"), &space, "").map(|finding| finding.id)
        };
        assert_eq!([id(100, 11_000, None), id(4_000, 21_000, Some(5_000)), id(0, 0, None)], [None; 3]);
        assert_eq!([id(100, 9_000, None), id(2, 900, None), id(100, 50_000, Some(3))], [Some("disk-space-low"); 3]);
        assert_eq!(id(100, 10, None), Some("disk-full"));
    }
}
