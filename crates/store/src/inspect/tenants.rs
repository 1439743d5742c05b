//! The tenants in the directory of a stopped member. Each is read like a member of its own, whose log has further groups.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use kontiki_code_size::{ColdSort, CollectTree};
use kontiki_engine::{Payload, decode_payload, is_tombstone};
use kontiki_kv::{Command, RequestOp};
use kontiki_log::{What, inspect};
use kontiki_raft::GroupId;

use super::{InspectError, StoppedMember};
use crate::catalog::{Catalog, DIRECTORY, Key, Record, STARTED, State};
use crate::data_dir::Paths;
use crate::entry::Proposal;
use crate::error::StartError;

/// How far the Raft log of a tenant goes in a stopped member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TenantLog {
    /// The tenant's ID. `None` for the tenant directory, which lists the tenants.
    pub id: Option<u64>,
    /// The tenant's name, if the member knows it.
    pub name: Option<String>,
    /// The index of the last entry.
    pub last: u64,
    /// The term of that entry.
    pub term: u64,
}

/// The end of each tenant's log in a data directory: first the tenant directory's, then the others by name.
///
/// # Errors
/// If the directory is not a data directory or is in use, or if the tenants' log cannot be read.
pub fn tenant_logs(dir: &Path) -> Result<Vec<TenantLog>, InspectError> {
    let member = StoppedMember::open(dir, None)?;
    let path = member.tenant(DIRECTORY).paths.log;
    let exists = member.disk.exists(&path);
    if !exists.map_err(|source| InspectError::Io { action: "access", path: path.clone(), source })? {
        return Ok(Vec::new());
    }
    let names = member.tenant_names();
    let mut logs = Vec::new();
    for (id, group) in inspect(Arc::clone(&member.disk), &path, &mut |_| ())?.groups {
        if !is_tombstone(&group.hard_state) {
            logs.push(TenantLog {
                id: Some(id.0).filter(|id| *id != DIRECTORY),
                name: names.get(&id.0).cloned(),
                last: group.last.0,
                term: group.runs.last().map_or(group.compacted.term, |run| run.term).0,
            });
        }
    }
    logs.cold_sort_by(|one, other| (&one.name, one.id).cmp(&(&other.name, other.id)));
    Ok(logs)
}

impl StoppedMember {
    /// The files of a tenant. The result does not hold the lock of the member.
    pub(crate) fn tenant(&self, id: u64) -> StoppedMember {
        let (all, started) = (self.paths.member.join("tenants"), self.paths.member.join(STARTED));
        let paths =
            Paths { state: all.join(format!("{id:016x}")), log: all.join("wal"), started, ..self.paths.clone() };
        StoppedMember { disk: Arc::clone(&self.disk), paths, group: GroupId(id), _lock: None }
    }

    /// The directory of tenants, as far as it can be read. It is good only for names: transactions in the log count as if they
    /// had succeeded, and what they delete stays.
    fn catalog(&self) -> Catalog {
        let (mut catalog, directory) = (Catalog::default(), self.tenant(DIRECTORY));
        let mut put =
            |key: &[u8], value: &[u8]| Key::read(key).into_iter().for_each(|key| catalog.set(key, Some(value), 0));
        let state = directory.state().ok().flatten();
        for row in state.iter().filter_map(|state| state.keys().ok()).flatten().map_while(Result::ok) {
            put(&row.key, &row.value);
        }
        let mut entries = BTreeMap::new();
        drop(inspect(Arc::clone(&self.disk), &directory.paths.log, &mut |seen| {
            if let What::Entries { entries: Some(found), .. } = seen.what
                && seen.group == directory.group
            {
                entries.extend(found.into_iter().map(|entry| (entry.index.0, entry.payload)));
            }
        }));
        for payload in entries.split_off(&state.map_or(0, |state| state.applied().0 + 1)).values() {
            let Ok(Payload::Command(bytes)) = decode_payload(payload) else { continue };
            let Ok(Proposal { command: Command::Txn(txn), .. }) = Proposal::read(bytes) else { continue };
            for operation in &txn.success {
                if let RequestOp::Put(request) = operation {
                    put(&request.key, &request.value);
                }
            }
        }
        catalog
    }

    /// The names of the tenants, by their IDs.
    pub(crate) fn tenant_names(&self) -> BTreeMap<u64, String> {
        self.catalog().records.into_iter().map(|(id, (record, _))| (id, record.name.clone())).collect_map()
    }

    /// The tenant with this name, or with this ID in hexadecimal.
    pub(crate) fn find_tenant(&self, name: &str) -> Result<StoppedMember, InspectError> {
        let catalog = self.catalog();
        let is_named = |record: &&Record| record.name == name && record.state == State::Serving;
        let named: Vec<&Record> = catalog.records.values().map(|(record, _)| &**record).filter(is_named).collect();
        let id = match named[..] {
            [] => u64::from_str_radix(name, 16).ok(),
            [only] => Some(only.id),
            // The log has changes of which some have failed, and this member cannot tell which.
            [one, other, ..] => {
                return Err(InspectError::Identity(StartError::Configuration(format!(
                    "the name {name:?} may belong to the tenant {:x} or {:x}: specify its ID",
                    one.id, other.id
                ))));
            }
        };
        let found =
            id.map(|id| self.tenant(id)).filter(|tenant| self.disk.exists(&tenant.paths.state).unwrap_or(false));
        found.ok_or_else(|| {
            InspectError::Identity(StartError::Configuration(format!(
                "this member has no tenant {name:?}. For a deleted tenant, specify its ID, which is the name of its \
                 subdirectory in {}",
                self.paths.member.join("tenants").display()
            )))
        })
    }
}
