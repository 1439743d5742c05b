//! Draws disk faults for the operations that the other families seldom hit.
//!
//! Nearly all operations of a disk append to the log, so a fault in "the next write" tests little else. These faults aim at
//! directories, at the files of the state, and at recovery. They have their own stream of random numbers.

use std::time::Duration;

use super::Plan;
use super::draw::Dice;
use super::faults::QUIET;
use crate::random::{purpose, stream};
use crate::script::{Action, DiskFault, Script, Strike, StrikeKind, Target};

/// Files besides the segments of the log: those of the etcd store, and those that any product renames when they are complete.
pub(super) const ANY_STATE: &[&str] = &["*.redb", "*.new", "*.ledger"];
/// The same for the sharded store.
#[cfg(feature = "etcd")]
pub(super) const TABLES: &[&str] = &["*.table", "state*", "*.ledger"];
/// The pattern for operations on directories.
const DIRECTORIES: &str = "*/";

/// Adds faults to the script of most plans. `files` are patterns for the files of the state.
pub(super) fn add_faults(plan: &mut Plan, files: &'static [&'static str]) {
    let mut random = stream(plan.seed, purpose::STORAGE_FAULTS, 0);
    let mut dice = Dice(&mut random);
    if !dice.percent(70) {
        return;
    }
    // A short run must have a few, and a long one must not consist of restarts.
    let gap_ms = plan.duration.as_millis() as u64 / dice.between(3, 12);
    let mut script = std::mem::take(&mut plan.script);
    let mut author = Author { plan, script: &mut script, dice, files, at: QUIET };
    loop {
        author.at += Duration::from_millis(author.dice.between(0, 2 * gap_ms));
        if author.at >= plan.duration {
            break;
        }
        author.write();
    }
    script.sort();
    plan.script = script;
}

struct Author<'a> {
    plan: &'a Plan,
    script: &'a mut Script,
    dice: Dice<'a>,
    files: &'static [&'static str],
    at: Duration,
}

impl Author<'_> {
    fn write(&mut self) {
        let member = self.dice.between(1, self.plan.founders);
        let files = self.dice.pick(self.files).unwrap_or("*");
        match self.dice.between(0, 9) {
            0..=2 => self.strike(member, StrikeKind::SyncError, DIRECTORIES, 8),
            3 => self.strike(member, StrikeKind::WriteError, DIRECTORIES, 8),
            4 => {
                let kind = self.write_or_sync_error();
                self.strike(member, kind, files, 8);
            }
            5 | 6 => self.fill_disk(member),
            7 => {
                let kind = self.write_or_sync_error();
                self.fail_in_recovery(member, kind, files);
            }
            _ => {
                // Members treat data that they cannot read as lost, so the others must have copies.
                let Some(member) = self.dice.pick(&self.plan.damageable) else { return };
                if self.dice.percent(70) {
                    self.fail_in_recovery(member, StrikeKind::ReadError, files);
                } else {
                    self.strike(member, StrikeKind::ReadError, files, 8);
                }
            }
        }
    }

    fn write_or_sync_error(&mut self) -> StrikeKind {
        if self.dice.percent(50) { StrikeKind::WriteError } else { StrikeKind::SyncError }
    }

    /// Fails one of the next `within` matching operations. Reads often fail several times in a row, because members retry them.
    fn strike(&mut self, member: u64, kind: StrikeKind, files: &str, within: u64) {
        let after = self.dice.any_size(1, within) - 1;
        let times = if kind == StrikeKind::ReadError { self.dice.between(1, 4) } else { 1 };
        let strike = Strike { kind, after, times, files: files.to_owned() };
        self.script.add(self.at, Action::Disk(Target::Member(member), DiskFault::Strike(strike)));
    }

    /// Restarts a member, and fails one of the first operations of the new process.
    fn fail_in_recovery(&mut self, member: u64, kind: StrikeKind, files: &str) {
        let target = Target::Member(member);
        let end = if self.dice.percent(50) { Action::Kill(target) } else { Action::Crash(target) };
        self.script.add(self.at, end);
        let files = self.dice.pick(&["*", "*", DIRECTORIES, files]).unwrap_or(files);
        let within = if kind == StrikeKind::ReadError { 128 } else { 16 };
        self.strike(member, kind, files, within);
        self.script.add(self.at, Action::Start(target));
    }

    /// Leaves so little space that the next checkpoint does not fit, while the current segment of the log still takes entries.
    fn fill_disk(&mut self, member: u64) {
        let target = Target::Member(member);
        let left = self.dice.any_size(1, 4 << 10) - 1;
        self.script.add(self.at, Action::Disk(target, DiskFault::Full(left)));
        self.script.add(self.at + self.dice.millis(2_000, 10_000), Action::Disk(target, DiskFault::Free));
    }
}
