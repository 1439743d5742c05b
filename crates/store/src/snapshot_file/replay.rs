//! Applies the changes that a cluster made after a snapshot to the state of that snapshot.
//!
//! Each revision becomes one transaction with the same puts and deletions in the same order. The state machine then
//! computes the revisions and versions itself, and they are compared with the recorded ones. So changes that do not
//! belong to the snapshot are noticed. Changes of users, roles and leases come between the revisions, as commands.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_kv::{
    AuthCommand, Command, DeleteRangeRequest, Event, EventKind, KeyRange, Kv, KvError, Outcome, PutRequest, Reader,
    RequestOp, TxnRequest,
};

/// The state is saved when this many bytes of changes are in memory.
const MEMORY_BYTES: usize = 32 << 20;

/// What happened in one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordedRevision {
    /// The revision.
    pub revision: i64,
    /// Its puts and deletions, in order. Previous values are not needed.
    pub events: Vec<Event>,
    /// The leases of the puts: each ID with its time to live in seconds, if that is known.
    pub leases: Vec<(i64, Option<i64>)>,
    /// The revision up to which the cluster had compacted its history, or zero.
    pub compacted: i64,
}

/// Something that happened after a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecordedChange {
    /// A revision.
    Revision(RecordedRevision),
    /// A change of users or roles.
    Auth(AuthCommand),
    /// All users and roles, as the commands that create them. They replace the earlier ones.
    Accounts(Vec<AuthCommand>),
    /// A lease with this ID was granted with this time to live, or has ended. The deletion of its keys is a revision of
    /// its own, which comes first.
    Lease(i64, Option<i64>),
    /// All leases, each ID with its time to live. They replace the earlier ones.
    Leases(BTreeMap<i64, i64>),
}

/// Is given the state so far, and returns the next change, or none at the end. An error is a text for people.
pub(super) type RecordedRevisions<'r> = &'r mut dyn FnMut(&Reader) -> Result<Option<RecordedChange>, String>;

/// The time to live of a lease that had already ended when its key was recorded, in seconds.
const UNKNOWN_TTL: i64 = 60;

/// Why the changes could not be applied.
pub(super) enum ReplayError {
    Kv(KvError),
    Changes(String),
}

impl From<KvError> for ReplayError {
    fn from(error: KvError) -> ReplayError {
        ReplayError::Kv(error)
    }
}

/// Applies all changes and saves the state. Returns the digest of the result.
pub(super) fn replay(kv: &mut Kv, next: RecordedRevisions<'_>) -> Result<u64, ReplayError> {
    let reader = kv.reader();
    let mut alarms = reader.alarms()?;
    while let Some(change) = next(&reader).map_err(ReplayError::Changes)? {
        // An alarm would refuse the writes that the cluster has accepted.
        for (member, alarm) in alarms.drain(..) {
            apply(kv, &Command::Alarm { raise: false, member, alarm })?;
        }
        // The change log of a standby begins with its promotion.
        kv.forget_standby();
        match change {
            RecordedChange::Revision(recorded) => apply_revision(kv, &recorded)?,
            RecordedChange::Auth(command) => change_accounts(kv, command)?,
            RecordedChange::Accounts(commands) => replace_accounts(kv, commands)?,
            RecordedChange::Lease(id, ttl) => set_lease(kv, id, ttl)?,
            RecordedChange::Leases(leases) => {
                for (id, _) in reader.leases()?.into_iter().filter(|(id, _)| !leases.contains_key(id)) {
                    set_lease(kv, id, None)?;
                }
                leases.into_iter().try_for_each(|(id, ttl)| set_lease(kv, id, Some(ttl)))?;
            }
        }
        if kv.memory_bytes() > MEMORY_BYTES {
            save(kv)?;
        }
    }
    save(kv)?;
    Ok(kv.digest().1)
}

fn apply_revision(kv: &mut Kv, recorded: &RecordedRevision) -> Result<(), ReplayError> {
    let unfit = |what: &str| {
        ReplayError::Changes(format!("revision {} cannot be applied to this snapshot: {what}", recorded.revision))
    };
    if recorded.revision != kv.revision() + 1 {
        return Err(unfit(&format!("the next revision must be {}", kv.revision() + 1)));
    }
    for &(id, ttl) in &recorded.leases {
        if ttl.is_some() || kv.reader().lease(id)?.is_none() {
            set_lease(kv, id, Some(ttl.unwrap_or(UNKNOWN_TTL)))?;
        }
    }
    let success = recorded.events.iter().map(operation).collect();
    let outcome = apply(kv, &Command::Txn(TxnRequest { success, ..TxnRequest::default() }))?;
    if let Err(refusal) = &outcome.result {
        return Err(unfit(&refusal.to_string()));
    }
    let made = outcome.events.iter().map(|event| (event.kind, &event.kv));
    if outcome.revision != recorded.revision || !made.eq(recorded.events.iter().map(|event| (event.kind, &event.kv))) {
        return Err(unfit("replaying it produces key versions that differ from the recorded ones"));
    }
    // Without its compactions, the state could outgrow the quota that the cluster kept.
    if recorded.compacted > kv.compacted().max(0) && recorded.compacted <= kv.revision() {
        apply(kv, &Command::Compact { revision: recorded.compacted })?;
    }
    Ok(())
}

/// Makes a lease exist with this time to live, or end. One that has keys stays, because its end would be a revision.
fn set_lease(kv: &mut Kv, id: i64, ttl: Option<i64>) -> Result<(), KvError> {
    let reader = kv.reader();
    // An ID can be used again, with another time to live, after its first lease has ended.
    if reader.lease(id)?.is_some_and(|old| Some(old) != ttl) && reader.lease_keys(id)?.is_empty() {
        apply(kv, &Command::LeaseRevoke { id })?;
    }
    if let Some(ttl) = ttl
        && reader.lease(id)?.is_none()
    {
        apply(kv, &Command::LeaseGrant { id, ttl })?;
    }
    Ok(())
}

fn change_accounts(kv: &mut Kv, command: AuthCommand) -> Result<(), ReplayError> {
    // Accounts that were imported from etcd can have a grant that no command makes, such as a role that does not exist.
    // Without it, nobody may do more than before. Any other refusal could leave the keys open.
    let is_grant = matches!(command, AuthCommand::UserGrantRole { .. } | AuthCommand::RoleGrantPermission { .. });
    let kind = command.kind();
    match apply(kv, &Command::Auth(command))?.result {
        Err(refusal) if !is_grant => Err(ReplayError::Changes(format!(
            "the `{kind}` operation in the change log cannot be applied to this snapshot: {refusal}"
        ))),
        Ok(_) | Err(_) => Ok(()),
    }
}

fn replace_accounts(kv: &mut Kv, commands: Vec<AuthCommand>) -> Result<(), ReplayError> {
    let before = kv.reader().accounts();
    if before.commands() == commands {
        return Ok(());
    }
    let users = before.users.into_iter().map(|(name, ..)| AuthCommand::UserDelete { name });
    let roles = before.roles.into_iter().map(|(name, _)| AuthCommand::RoleDelete { name });
    let mut all = [AuthCommand::Disable].into_iter().chain(users).chain(roles).chain(commands);
    all.try_for_each(|command| change_accounts(kv, command))
}

fn operation(event: &Event) -> RequestOp {
    let key = event.kv.key.clone();
    match event.kind {
        EventKind::Put => RequestOp::Put(PutRequest {
            key,
            value: event.kv.value.clone(),
            lease: event.kv.lease,
            ..PutRequest::default()
        }),
        EventKind::Delete => RequestOp::DeleteRange(DeleteRangeRequest {
            range: KeyRange { key, range_end: Bytes::new() },
            prev_kv: false,
        }),
    }
}

fn apply(kv: &mut Kv, command: &Command) -> Result<Outcome, KvError> {
    let (index, term) = kv.applied();
    let mut batch = kv.batch();
    batch.show_previous(false);
    batch.apply(index + 1, term, command)
}

pub(crate) fn save(kv: &mut Kv) -> Result<(), KvError> {
    if let Some(checkpoint) = kv.begin_checkpoint(kv.opaque()) {
        let done = checkpoint.run()?;
        drop(kv.finish_checkpoint(done));
    }
    Ok(())
}
