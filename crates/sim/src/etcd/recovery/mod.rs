//! Disaster recovery of the etcd store, with all its features at once.
//!
//! The members run the production code for scheduled backups, the change log and retention, against an
//! object store with faults. Meanwhile clients write, delete ranges, compact, exceed the quota, and use
//! leases and users. An operator replaces members, forces a new cluster, and runs the production code for restores, both as
//! a drill and to replace the cluster. Disks are rolled back or cloned, and lost members return. The properties:
//!
//! - A restore yields a state that the cluster had at the reported time, with its users and leases, or it fails.
//! - A forced recovery keeps everything that its survivor had.
//! - What is acknowledged after a restore or a recovery is not lost by a later one.
//! - A copy of the cluster leaves the later backups of its original alone, and only copies begin branches.
//! - When the faults have ended, the backups catch up by themselves.

mod clients;
mod operator;
mod restore;
mod subject;
mod truth;

use self::operator::Operator;
pub(crate) use self::restore::download;
use self::subject::Members;
use crate::backups::Backups;
use crate::cluster::Cluster;
use crate::marks::SharedMarks;
use crate::observation::Violation;
use crate::order::Report;
use crate::random::{purpose, stream};
use crate::swarm::Plan;
use crate::trace::Line;

/// The name of the profile.
pub const PROFILE: &str = "etcd-recovery";
/// What it does.
pub const ABOUT: &str = "backups, point-in-time restores and forced recovery of the etcd store, under faults";

/// Makes a run.
pub(crate) fn run(plan: Plan, on_line: Option<&mut dyn FnMut(&Line)>) -> (Report, Result<(), Violation>) {
    let mut report = Report { members: plan.founders, ..Report::default() };
    let marks = SharedMarks::default();
    let mut random = stream(plan.seed, purpose::CLIENTS, 1);
    let backups = Backups::draw(&mut random, &marks);
    let members = Members::new(&plan, backups.clone(), &mut random);
    // A restore and a forced recovery begin another log, so the checkers of Raft's properties do not run.
    let outcome = Cluster::new(plan, members, Vec::new()).and_then(|mut cluster| {
        cluster.tell_marks(marks.clone());
        let outcome = Operator::new(&mut cluster, backups, marks.clone(), random).work();
        on_line.into_iter().for_each(|on_line| cluster.take_lines().iter().for_each(on_line));
        report.note(&cluster, cluster.subject().truth.lock().requests);
        cluster.drop_tasks();
        outcome
    });
    report.note_marks(&marks);
    (report, outcome)
}
