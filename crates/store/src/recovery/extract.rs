//! Makes a snapshot of one tenant from the directory of a stopped member.
//!
//! A tenant's last checkpoint can be an hour old, even after a clean shutdown. So, as in a forced recovery, the whole log is
//! applied to a copy of it.

use std::path::Path;
use std::sync::Arc;

use kontiki_engine::{Committed, Payload, decode_payload};
use kontiki_log::{Entry, Identity as LogIdentity};
use kontiki_raft::{GroupId, Incarnation};
use kontiki_world::{RealDisk, RealEntropy, time_of_day_ms};

use super::error::{RecoveryError, state_error};
use super::output::Output;
use super::report::{Group, Outcome, Report};
use super::sources::{Sources, Survivor};
use crate::catalog::DIRECTORY;
use crate::inspect::{InspectError, StoppedMember};
use crate::machine::execute::execute_offline;
use crate::snapshot_file::{Hold, SnapshotHeader, SnapshotOrigin, SnapshotStream, save};

/// Extracts the tenant with this name, or with this ID in hexadecimal. The stream reads from files in the empty directory
/// `scratch`. The data directory is not changed.
///
/// # Errors
/// If the directory is in use or has no such tenant, or if any of the tenant's data is corrupt.
pub fn extract_tenant(data_dir: &Path, tenant: &str, scratch: &Path) -> Result<SnapshotStream, RecoveryError> {
    let unusable = |problem: String| RecoveryError::NotExtracted { tenant: tenant.to_owned(), problem };
    let member = StoppedMember::open(data_dir, None)?;
    let identity = member.identity()?.ok_or_else(|| InspectError::NoMember { dir: data_dir.to_owned() })?;
    let group = member.find_tenant(tenant)?.group;
    if group == GroupId(DIRECTORY) {
        return Err(unusable("this member has no tenant with that name".to_owned()));
    }
    let owner = LogIdentity { cluster_id: identity.cluster_id, member_id: identity.member_id };
    let survivors = [Survivor { dir: data_dir.to_owned(), member, owner }];
    let output = Output {
        disk: Arc::new(RealDisk),
        member_dir: scratch.to_owned(),
        cluster_id: owner.cluster_id,
        member_id: owner.member_id,
        incarnation: Incarnation(0),
        log: kontiki_log::Options::default(),
        entropy: Arc::new(RealEntropy),
        now_ms: time_of_day_ms(),
    };

    let mut report = Report::default();
    let sources = Sources::read(&survivors, group, &mut report)?;
    let state = output.state_dir(scratch)?;
    let checkpoint = sources.copy_checkpoint(group, &output, &state, &mut report)?;
    let incomplete = || {
        let advice =
            "this member has no complete copy of the tenant; use another member, or run `kontiki recover`".to_owned();
        unusable([&report.problems[..], &[advice]].concat().join("; "))
    };
    let (_, base) = checkpoint.taken.filter(|_| sources.unreadable.is_empty()).ok_or_else(incomplete)?;
    let (merge, entries) = sources.merge_and_read(group, base)?;
    let name = Group::Tenant { id: group.0, name: tenant.to_owned(), is_deleted: false };
    if checkpoint.report(name, &merge).outcome != Outcome::Complete {
        return Err(incomplete());
    }

    let mut kv = output.open_state(&state)?;
    let entries = entries.iter().map(committed).collect::<Result<_, _>>().map_err(unusable)?;
    execute_offline(&mut kv, entries).map_err(|error| unusable(error.reason))?;
    save(&mut kv).map_err(state_error(&state.current()))?;
    let source = kv.snapshot();
    let (index, term) = source.applied();
    let header = SnapshotHeader {
        cluster_id: group.0,
        member_id: owner.member_id,
        index,
        term,
        revision: source.revision(),
        taken_ms: output.now_ms,
        origin: SnapshotOrigin::Alone,
    };
    Ok(SnapshotStream::new(source, header, None, Hold::Nothing))
}

fn committed(Entry { index, term, payload }: &Entry) -> Result<Committed, String> {
    let (command, configuration) = match decode_payload(payload).map_err(|error| format!("entry {index}: {error}"))? {
        Payload::Blank => (None, None),
        Payload::Command(command) => (Some(command), None),
        Payload::Configuration(configuration) => (None, Some(Arc::new(configuration))),
    };
    Ok(Committed { index: *index, term: *term, command, configuration })
}
