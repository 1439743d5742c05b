//! This machine: the settings file, and the directories of a member.

use kontiki_cli::doctor::finding::{Finding, Found};
use kontiki_cli::doctor::words::shell;
use kontiki_cli::doctor::{Process, disks};

use super::super::args::Options;
use super::super::look::Seen;
use super::case::Audience;

pub const MEMBER: Process = Process {
    noun: "member",
    faster_disk: "check whether other processes are using the disk, and whether its IOPS are limited. Every write \
                  waits for an fsync, so the write-ahead log needs an SSD, ideally a dedicated one (--wal-dir)",
    more_room: "free up space or enlarge the disk, but do not delete anything in the data directory. \
                Defragmentation and snapshots need space for a second copy of the data",
    renew: "issue a new certificate, and replace the certificate and key files. Members use the new files for new \
            connections without a restart. If you replace the CA, restart any members that run etcd",
};

/// Checks the machine.
pub fn check(seen: &Seen, options: &Options, audience: Audience, found: &mut Found) {
    if let (Some(Err(problem)), Some(path)) = (&seen.config, &options.config_file) {
        // The error can quote any part of the file.
        let what = if audience == Audience::Operator { problem } else { "the configuration file is invalid" };
        let finding =
            Finding::new("config-invalid", what, "fix the configuration file. A member cannot start with this file");
        found.add(finding.run([format!("kontiki server --check-config --config-file={}", shell(path))]));
    }
    disks::check(&seen.machine, MEMBER, (options.machine_only, options.slow_sync), found);
}
