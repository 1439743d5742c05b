//! This machine: the settings file, and the directories of a member.

use kontiki_cli::doctor::finding::{Finding, Found};
use kontiki_cli::doctor::words::shell;
use kontiki_cli::doctor::{Process, disks};

use super::super::args::Options;
use super::super::look::Seen;
use super::case::Audience;

pub const MEMBER: Process = Process {
    noun: "member",
    faster_disk: "look for other programs that use that disk, and for a limit of its operations. Every write waits for a sync, so \
                  the log needs an SSD, at best its own (--wal-dir)",
    more_room: "make room or enlarge the disk, but delete nothing in the data directory. Defragmentation and snapshots need room \
                for a second copy of the data",
    renew: "issue a new certificate, and replace the files of certificate and key. Members use them for new connections without \
            a restart. If an authority is replaced, restart members of etcd",
};

/// Checks the machine.
pub fn check(seen: &Seen, options: &Options, audience: Audience, found: &mut Found) {
    if let (Some(Err(problem)), Some(path)) = (&seen.config, &options.config_file) {
        // The error can quote any part of the file.
        let what = if audience == Audience::Operator { problem } else { "the settings file has an error" };
        let finding = Finding::new("config-invalid", what, "correct the file. A member does not start with it");
        found.add(finding.run([format!("kontiki server --check-config --config-file={}", shell(path))]));
    }
    disks::check(&seen.machine, MEMBER, (options.machine_only, options.slow_sync), found);
}
