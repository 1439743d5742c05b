//! Finds the memory limit that control groups (cgroups) impose on this process.
//!
//! The limit can be on the process's own cgroup, as with systemd's `MemoryMax=`, or on any ancestor, such as a slice or a
//! Kubernetes pod. The lowest limit applies.

use std::path::{Component, Path, PathBuf};

/// cgroup v1 reports "no limit" as a number just below 2^63, which depends on the page size.
const UNLIMITED_FROM: u64 = 1 << 62;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Version {
    V1,
    V2,
}

/// A mounted cgroup hierarchy that can have the memory controller.
struct Hierarchy {
    version: Version,
    /// The cgroup that appears at the mount point. A container often sees only its own subtree.
    root: PathBuf,
    mount_point: PathBuf,
}

impl Hierarchy {
    /// Parses a line as `proc_pid_mountinfo(5)` describes it.
    fn parse(line: &str) -> Option<Hierarchy> {
        let (mount, file_system) = line.split_once(" - ")?;
        let version = match file_system.split(' ').next()? {
            "cgroup2" => Version::V2,
            "cgroup" if lists_memory(file_system.split(' ').nth(2)?) => Version::V1,
            _ => return None,
        };
        let mut fields = mount.split(' ').skip(3);
        Some(Hierarchy { version, root: unescape(fields.next()?), mount_point: unescape(fields.next()?) })
    }

    /// The directory of this process's cgroup, or None if the mount shows a different subtree.
    fn own_directory(&self, memberships: &str) -> Option<PathBuf> {
        let cgroup = memberships.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let is_ours = match self.version {
                Version::V1 => lists_memory(controllers),
                Version::V2 => controllers.is_empty(),
            };
            is_ours.then_some(path)
        })?;
        let relative = Path::new(cgroup).strip_prefix(&self.root).ok()?;
        // The path has ".." if the process is outside the root of its cgroup namespace.
        let is_inside = relative.components().all(|part| part != Component::ParentDir);
        is_inside.then(|| self.mount_point.join(relative))
    }
}

fn lists_memory(controllers: &str) -> bool {
    controllers.split(',').any(|controller| controller == "memory")
}

fn unescape(path: &str) -> PathBuf {
    path.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\").into()
}

pub(super) fn memory_limit() -> Option<u64> {
    lowest_limit(&|path| String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned())
}

/// `read` returns the text of a file, which is empty if the file is missing.
fn lowest_limit(read: &dyn Fn(&Path) -> String) -> Option<u64> {
    let memberships = read(Path::new("/proc/self/cgroup"));
    let mounts = read(Path::new("/proc/self/mountinfo"));
    let mut limits = Vec::new();
    for hierarchy in mounts.lines().filter_map(Hierarchy::parse) {
        let Some(own) = hierarchy.own_directory(&memberships) else { continue };
        let file = match hierarchy.version {
            Version::V1 => "memory.limit_in_bytes",
            Version::V2 => "memory.max",
        };
        for directory in own.ancestors().take_while(|directory| directory.starts_with(&hierarchy.mount_point)) {
            limits.push(read(&directory.join(file)));
        }
        if hierarchy.version == Version::V1 {
            // This includes the ancestors that a container cannot see. cgroup v2 has no equivalent.
            let statistics = read(&own.join("memory.stat"));
            let inherited = statistics.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
            limits.extend(inherited.map(str::to_owned));
        }
    }
    if limits.is_empty() {
        // Some sandboxes report a cgroup that matches no mount, but still show the container's limit at the usual path.
        for path in ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"] {
            limits.push(read(Path::new(path)));
        }
    }
    // cgroup v2 reports "no limit" as "max", which does not parse.
    let numbers = limits.iter().filter_map(|limit| limit.trim().parse::<u64>().ok());
    numbers.filter(|bytes| (1..UNLIMITED_FROM).contains(bytes)).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "1 0 8:1 / / rw - ext4 /dev/a rw\n2 1 0:2 / /cg rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
    const HYBRID: &str = "2 1 0:2 / /cg/unified rw - cgroup2 cgroup2 rw\n3 1 0:3 / /cg/cpu rw - cgroup cgroup rw,cpu\n\
                          4 1 0:4 / /cg/memory rw - cgroup cgroup rw,memory\n";
    const V1_UNLIMITED: &str = "9223372036854771712\n";

    fn limit(mounts: &str, memberships: &str, files: &[(&str, &str)]) -> Option<u64> {
        let files = [files, &[("/proc/self/mountinfo", mounts), ("/proc/self/cgroup", memberships)]].concat();
        lowest_limit(&|path| files.iter().find(|file| Path::new(file.0) == path).map_or("", |file| file.1).to_owned())
    }

    #[test]
    fn the_lowest_limit_of_a_service_and_its_slices_applies() {
        let nested = |slice, service| {
            let files = [("/cg/a/memory.max", slice), ("/cg/a/b:c/memory.max", service), ("/cg/z/memory.max", "1")];
            limit(V2, "0::/a/b:c\n", &files)
        };
        assert_eq!(nested("max\n", "500\n"), Some(500));
        assert_eq!(nested("300\n", "500\n"), Some(300));
        assert_eq!(nested("300\n", "max\n"), Some(300));
        assert_eq!(nested("max\n", "max\n"), None);
    }

    #[test]
    fn version_1_uses_the_cgroup_of_the_memory_controller() {
        let nested = |parent| {
            let files = [
                ("/cg/memory/a/memory.limit_in_bytes", parent),
                ("/cg/memory/a/b/memory.limit_in_bytes", V1_UNLIMITED),
            ];
            limit(HYBRID, "5:cpu:/z\n4:memory:/a/b\n0::/\n", &files)
        };
        assert_eq!(nested("700\n"), Some(700));
        assert_eq!(nested(V1_UNLIMITED), None);
    }

    #[test]
    fn a_container_finds_its_limit_at_the_mount_point() {
        assert_eq!(limit(V2, "0::/\n", &[("/cg/memory.max", "500\n"), ("/memory.max", "1")]), Some(500));

        let subtree = "4 1 0:4 /pod\\134x2d1/app /cg ro - cgroup cgroup rw,cpu,memory\n";
        let membership = "4:cpu,memory:/pod\\x2d1/app\n";
        let own = ("/cg/memory.limit_in_bytes", "500\n");
        let of_pod = ("/cg/memory.stat", "rss 1\nhierarchical_memory_limit 400\n");
        assert_eq!(limit(subtree, membership, &[own]), Some(500));
        assert_eq!(limit(subtree, membership, &[own, of_pod]), Some(400));

        assert_eq!(limit("", "", &[("/sys/fs/cgroup/memory.max", "500\n")]), Some(500));
    }

    #[test]
    fn unrelated_cgroups_and_malformed_files_set_no_limit() {
        assert_eq!(limit(V2, "0::/../other\n", &[("/cg/memory.max", "500\n")]), None);
        assert_eq!(limit(V2, "0::/\n", &[("/cg/memory.max", "-1\n")]), None);
        assert_eq!(limit("1 - cgroup\n - cgroup2", "nonsense", &[]), None);
    }
}
