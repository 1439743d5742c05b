//! Applies the changes that a cluster made after a snapshot to the state of that snapshot.
//!
//! Each revision becomes one transaction with the same puts and deletions in the same order. The state machine then
//! computes the revisions and versions itself, and they are compared with the recorded ones. So changes that do not
//! belong to the snapshot are noticed.

use bytes::Bytes;
use kontiki_kv::{
    Command, DeleteRangeRequest, Event, EventKind, KeyRange, Kv, KvError, Outcome, PutRequest, RequestOp, TxnRequest,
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

/// The revisions after a snapshot, in order. An error is a text for people.
pub type RecordedRevisions<'r> = &'r mut dyn Iterator<Item = Result<RecordedRevision, String>>;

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

/// Applies all revisions and saves the state. Returns the digest of the result.
pub(super) fn replay(mut kv: Kv, revisions: RecordedRevisions<'_>) -> Result<u64, ReplayError> {
    let base = kv.revision();
    for recorded in revisions {
        let recorded = recorded.map_err(ReplayError::Changes)?;
        if kv.revision() == base {
            // An alarm would refuse the writes that the cluster has accepted.
            for (member, alarm) in kv.reader().alarms()? {
                apply(&mut kv, &Command::Alarm { raise: false, member, alarm })?;
            }
        }
        apply_revision(&mut kv, &recorded)?;
        if kv.memory_bytes() > MEMORY_BYTES {
            save(&mut kv)?;
        }
    }
    save(&mut kv)?;
    Ok(kv.digest().1)
}

fn apply_revision(kv: &mut Kv, recorded: &RecordedRevision) -> Result<(), ReplayError> {
    let unfit = |what: &str| {
        ReplayError::Changes(format!("revision {} does not belong to this snapshot: {what}", recorded.revision))
    };
    if recorded.revision != kv.revision() + 1 {
        return Err(unfit(&format!("revision {} must come next", kv.revision() + 1)));
    }
    for &(id, ttl) in &recorded.leases {
        let reader = kv.reader();
        // An ID can be used again, with another time to live, after its first lease has ended.
        if ttl.is_some() && reader.lease(id)?.is_some_and(|old| Some(old) != ttl) && reader.lease_keys(id)?.is_empty() {
            apply(kv, &Command::LeaseRevoke { id })?;
        }
        if reader.lease(id)?.is_none() {
            apply(kv, &Command::LeaseGrant { id, ttl: ttl.unwrap_or(UNKNOWN_TTL) })?;
        }
    }
    let success = recorded.events.iter().map(operation).collect();
    let outcome = apply(kv, &Command::Txn(TxnRequest { success, ..TxnRequest::default() }))?;
    if let Err(refusal) = &outcome.result {
        return Err(unfit(&refusal.to_string()));
    }
    let made = outcome.events.iter().map(|event| (event.kind, &event.kv));
    if outcome.revision != recorded.revision || !made.eq(recorded.events.iter().map(|event| (event.kind, &event.kv))) {
        return Err(unfit("its keys get other versions than in the cluster"));
    }
    // Without its compactions, the state could outgrow the quota that the cluster kept.
    if recorded.compacted > kv.compacted().max(0) && recorded.compacted <= kv.revision() {
        apply(kv, &Command::Compact { revision: recorded.compacted })?;
    }
    Ok(())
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

fn save(kv: &mut Kv) -> Result<(), KvError> {
    if let Some(checkpoint) = kv.begin_checkpoint(kv.opaque()) {
        let done = checkpoint.run()?;
        drop(kv.finish_checkpoint(done));
    }
    Ok(())
}
