//! Restores a member together with its tenants: `kontiki backup restore --all`.
//!
//! Every member of the new cluster is restored by itself, so everything here is a function of the backups and of flags that the
//! members share. The ID of the cluster depends on the result.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_engine::FIRST_STATE;
use kontiki_kv::Reader;
use kontiki_raft::{Configuration, GroupId};
use kontiki_world::{Entropy as _, RealDisk, RealEntropy};

use super::error::RecoveryError;
use super::output::Output;
use crate::catalog::{DIRECTORY, Limits, Record, STARTED, State, successor};
use crate::data_dir::Identity;
use crate::snapshot_file::{
    OtherTenants, RecordedChange, RestoreOptions, Restored, SnapshotError, SnapshotFile, mix, restore_with,
};
use crate::tenants::Identities;
use crate::tenants::recovered::{create_directory, restore_first_state};

/// The settings of a tenant in the new cluster.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the others are the fields of `Record`")]
pub struct NewTenant {
    /// Its ID in the cluster that was backed up.
    pub former_id: u64,
    pub name: String,
    pub port: Option<u16>,
    pub admits: BTreeSet<String>,
    pub limits: Limits,
}

/// Returns the default tenant's next change for a state.
pub type ChangeSource<'s> = &'s mut dyn FnMut(&Reader) -> Result<Option<RecordedChange>, String>;
/// Returns the data of the tenant in a position.
pub type TenantSource<'s> = &'s mut dyn FnMut(usize) -> Result<SnapshotFile, SnapshotError>;

/// The tenants of the new cluster.
#[allow(missing_debug_implementations, reason = "it has a closure")]
pub struct NewTenants<'t> {
    /// Their settings.
    pub tenants: &'t [NewTenant],
    /// Which certificates belong to whom.
    pub identities: &'t Identities,
    /// When the settings were saved.
    pub saved_ms: u64,
    /// Their data.
    pub source: TenantSource<'t>,
}

/// As [`restore_and_replay`](crate::restore_and_replay), with the other tenants. The revision of each is bumped alike.
///
/// # Errors
/// As for that function, and if the source of the tenants fails.
pub fn restore_with_tenants(
    snapshot: &SnapshotFile,
    changes: ChangeSource<'_>,
    tenants: NewTenants<'_>,
    options: &RestoreOptions,
    progress: &mut dyn FnMut(u64),
) -> Result<Restored, SnapshotError> {
    let mut writer = Writer { new: tenants, bump_revision: options.bump_revision, records: Vec::new() };
    restore_with(snapshot, Some(changes), Some(&mut writer), options, progress)
}

struct Writer<'t> {
    new: NewTenants<'t>,
    bump_revision: u64,
    records: Vec<Record>,
}

fn output(member_dir: &Path, identity: &Identity) -> Output {
    Output {
        disk: Arc::new(RealDisk),
        member_dir: member_dir.to_owned(),
        cluster_id: identity.cluster_id,
        member_id: identity.member_id,
        incarnation: identity.incarnation,
        log: kontiki_log::Options::default(),
        entropy: Arc::new(RealEntropy),
        now_ms: 0,
    }
}

fn group_dir(member_dir: &Path, id: u64) -> PathBuf {
    member_dir.join("tenants").join(format!("{id:016x}"))
}

fn failed(member_dir: &Path) -> impl Fn(RecoveryError) -> SnapshotError {
    move |error| SnapshotError::Io {
        action: "restore the tenants in",
        path: member_dir.to_owned(),
        source: std::io::Error::other(error),
    }
}

/// The digest of the state that has been written for a group.
fn digest_of(output: &Output, id: u64) -> Result<u64, RecoveryError> {
    let kv = output.open_state(&output.state_dir(&group_dir(&output.member_dir, id))?)?;
    Ok(mix([id, kv.digest().1, kv.revision().cast_unsigned(), 0]))
}

impl OtherTenants for Writer<'_> {
    fn write_states(&mut self, member_dir: &Path, identity: &Identity) -> Result<u64, SnapshotError> {
        let output = output(member_dir, identity);
        let founders = Configuration::of(identity.configuration().voters);
        let mut digest = 0;
        for (position, tenant) in self.new.tenants.iter().enumerate() {
            let snapshot = (self.new.source)(position)?;
            let header = snapshot.header();
            let random = mix([identity.cluster_id, tenant.former_id, header.index, header.revision.cast_unsigned()]);
            let id = successor(tenant.former_id, random);
            let dir = group_dir(member_dir, id);
            let state = output.state_dir(&dir).map_err(failed(member_dir))?;
            let target = (Arc::clone(&output.disk), dir);
            restore_first_state(target, &state, &snapshot, founders.clone(), self.bump_revision, RealEntropy.draw())?;
            digest = mix([digest, digest_of(&output, id).map_err(failed(member_dir))?, 0, 0]);
            self.records.push(Record {
                id,
                name: tenant.name.clone(),
                created_ms: self.new.saved_ms,
                state: State::Serving,
                port: tenant.port,
                admits: tenant.admits.clone(),
                admitted_by: Vec::new(),
                limits: tenant.limits,
                founders: founders.voters.iter().map(|id| (id.0, None)).collect(),
                is_restored: true,
                epoch: 0,
            });
        }

        let dir = group_dir(member_dir, DIRECTORY);
        let state = output.state_dir(&dir).map_err(failed(member_dir))?;
        let target = (Arc::clone(&output.disk), dir.clone());
        create_directory(target, &state, founders, output.kv_options(), &self.records, self.new.identities)
            .map_err(|source| SnapshotError::Io { action: "write to", path: dir, source })?;
        Ok(mix([digest, digest_of(&output, DIRECTORY).map_err(failed(member_dir))?, 0, 0]))
    }

    fn write_log(&mut self, member_dir: &Path, identity: &Identity) -> Result<(), SnapshotError> {
        let output = output(member_dir, identity);
        let write = || {
            let mut log = output.create_log(&member_dir.join("tenants").join("wal"))?;
            for id in self.records.iter().map(|record| record.id).chain([DIRECTORY]) {
                log.add_without_entries(GroupId(id), FIRST_STATE);
            }
            log.finish()?;
            output.mark(&member_dir.join(STARTED))
        };
        write().map_err(failed(member_dir))
    }
}
