//! Why following or a cutover has failed.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use kontiki_kv::standby::{Record, Refusal};

use super::remote::CallError;

/// One of the two stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Source,
    Standby,
}

impl std::fmt::Display for Side {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if *self == Side::Source { "the source (--from)" } else { "the standby (--to)" })
    }
}

/// Why the operator's command for switching the clients has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HookError {
    #[error("cannot start a shell: {0}")]
    NotStarted(io::ErrorKind),
    #[error("{0}")]
    Exited(ExitStatus),
    #[error("the command did not finish within {0:?}")]
    TimedOut(Duration),
}

const START_OVER: &str = "The standby's data has been left as it is. To start over, replace the standby with an empty \
                          cluster or tenant. If it is an etcd cluster, seed it with `kontiki export`";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StandbyError {
    #[error("a request to {0} failed: {1}")]
    Call(Side, CallError),
    #[error("the standby rejected a change: {0}")]
    Refused(Refusal),
    #[error(
        "neither cluster supports standby replication: --to must be a Kontiki cluster or tenant of this version. To \
         fail back to etcd, --from must be Kontiki instead"
    )]
    NoKontiki,
    #[error(
        "the source and the standby have the same cluster ID ({0:x}): check --from and --to. If they are different \
         clusters, bootstrap the standby with another --initial-cluster-token"
    )]
    SameCluster(u64),
    #[error(
        "the source (--from) is itself a standby: follow its source instead, or check the order of --from and --to"
    )]
    SourceIsStandby,
    #[error(
        "the source (--from) is itself a standby, or used to be one: set --from to the Kontiki cluster that replaced \
         it. If this etcd cluster is the primary again, run `etcdctl role delete {0}`"
    )]
    EtcdIsStandby(String),
    #[error(
        "the source (--from) has been fenced by the cutover of another standby. If that standby was promoted, use it \
         as the source. Otherwise, run `kontiki standby abort` for it"
    )]
    ForeignFence,
    #[error(
        "another standby has taken over keys with this prefix, or is doing so. If its cutover was interrupted, run \
         `kontiki standby abort` for it. If that standby is permanently lost, or the prefix has been given to a new \
         customer, delete the source's role {0}"
    )]
    PrefixClaimed(String),
    #[error(
        "the target (--to) already has keys, history, leases, users or roles. A standby must start as a new cluster \
         or tenant, because it takes all of these from its source"
    )]
    NotEmpty,
    #[error(
        "the target (--to) is an etcd cluster. Replicating to it requires lifting its fence, so it would also accept \
         writes from clients. Make sure that no client can reach it, and then pass --isolated-etcd"
    )]
    EtcdNotIsolated,
    #[error("the source (--from) is an empty Kontiki store, and the target (--to) is etcd: swap --from and --to")]
    Swapped,
    #[error("the target etcd (--to) still has clients ({0}): disconnect them first")]
    EtcdHasClients(String),
    #[error("--prefix cannot be used when the standby is an etcd cluster, because etcd cannot skip revisions")]
    PrefixForEtcd,
    #[error("the standby was set up to replicate {0}, which differs from --prefix: pass the same prefix as before")]
    OtherPrefix(String),
    #[error("the standby follows another cluster ({0}), and {1}: check --from and --to")]
    OtherSource(String, &'static str),
    #[error("replication was originally set up with another cluster ({0}): check --from and --to")]
    OtherPeer(String),
    #[error(
        "a cutover is in progress: finish it with `kontiki standby promote`, or undo it with `kontiki standby abort`"
    )]
    CutoverInProgress,
    #[error(
        "the target (--to) is not a standby of the source: check the order of --from and --to, or run `kontiki standby \
         follow`. After a cutover, the former source stays fenced until that command has turned it into a standby, \
         which takes a few seconds with --keep-way-back"
    )]
    NotStandby,
    #[error(
        "the standby is at revision {standby}, but the source is only at revision {source_revision}. The source has \
         been restored from a backup or has lost data, or the standby has accepted other writes. {START_OVER}"
    )]
    SourceBehind { source_revision: i64, standby: i64 },
    #[error("the standby differs from its source at revision {revision}: {difference}. {START_OVER}")]
    Diverged { revision: i64, difference: String },
    #[error(
        "the source no longer has the history after revision {0}, so the target cannot catch up. If the target is \
         Kontiki, replace it with an empty cluster or tenant. If it is etcd, seed it again with `kontiki export` and \
         `etcdutl snapshot restore`"
    )]
    HistoryGone(i64),
    #[error(
        "etcd has rejected revision {0}: {1}. If the transaction is too large, raise etcd's --max-txn-ops or \
         --max-request-bytes"
    )]
    EtcdRejects(i64, String),
    #[error(
        "leases have expired on the fenced etcd cluster, so lifting the fence would delete their keys. Restart etcd to \
         renew the leases, and run this command again right away"
    )]
    EtcdLeasesExpired,
    #[error(
        "lease {0:x} was granted again on the source with a longer TTL, but etcd cannot change the TTL of a lease that \
         has keys. Wait until the lease expires, or seed etcd again with `kontiki export`"
    )]
    EtcdLeaseTooShort(i64),
    #[error(
        "the source is fenced, so it no longer receives writes. If another standby has been promoted, follow that one. \
         Otherwise, run `kontiki standby abort`"
    )]
    SourceIsFenced,
    #[error(
        "all permissions for the prefix have been revoked on the source, so a cutover may have fenced it. If another \
         standby has been promoted, this standby is stale. Otherwise, grant the permissions again on the source, or \
         delete the roles that had them"
    )]
    PrefixIsFenced,
    #[error("the standby needs room for {0} more bytes to resynchronize: raise its quota, or free disk space")]
    NoRoom(u64),
    #[error("the standby is still copying a snapshot: wait until `kontiki standby status` shows that it is following")]
    Copying,
    #[error(
        "the source has compacted revisions that the standby needs: run `kontiki standby follow` until it catches up"
    )]
    TooFarBehind,
    #[error("{0} has a {1} alarm: fix its cause and disarm it first")]
    Alarm(Side, &'static str),
    #[error("{0}. To cut over regardless, stop the clients yourself, and pass --ignore-clients")]
    CannotSeeClients(&'static str),
    #[error(
        "the request for etcd's /metrics timed out at {}, so clients that are still connected there cannot be \
         detected. If that member is down, leave it out of --from. To cut over regardless, stop the clients yourself, \
         and pass --ignore-clients",
        .0.join(", ")
    )]
    MetricsStalled(Vec<String>),
    #[error("timed out while {0}")]
    Timeout(String),
    #[error("the source's users or roles were changed during the cutover: run the command again")]
    AccountsChanged,
    #[error("the source's fence was removed during the cutover, for example with `etcdctl alarm disarm`")]
    FenceLifted,
    #[error("cannot confirm that the source is still fenced and has no newer writes: {0}")]
    FenceUnconfirmed(Box<StandbyError>),
    #[error(
        "etcd has only {0} bytes left below its quota. In etcd 3.4 and 3.5, a rejected write can then raise a NOSPACE \
         alarm, which allows delete requests to bypass the write fence. Compact and defragment etcd, or raise its \
         --quota-backend-bytes. To cut over regardless, stop the clients yourself, and pass --ignore-clients"
    )]
    EtcdNearlyFull(u64),
    #[error(
        "the etcd cluster was promoted with --force, so it is no longer a standby. To fence its former source, run \
         `kontiki standby promote` without --force"
    )]
    EtcdHasTakenOver,
    #[error(
        "this etcd cluster is not marked as a standby, so either it has already been promoted, or it has received no \
         changes since the cutover to Kontiki. To use its old data anyway, stop all Kontiki members, and run `etcdctl \
         alarm disarm`"
    )]
    EtcdNeverFollowed,
    #[error(
        "the former source has not been fenced since the forced promotion. To fence it, run `kontiki standby promote` \
         without --force. If the former source is permanently lost, run `kontiki standby detach`"
    )]
    Contested,
    #[error(
        "the source has compacted revisions that the standby lacks, and no longer has most of the standby's {0} keys, \
         so the source may have been rebuilt. The standby's data has been left as it is. If those keys were deleted on \
         purpose, restart `kontiki standby follow` with --assume-same-source"
    )]
    SourceUnconfirmed(usize),
    #[error(
        "the prefix cannot be fenced on the source: either authentication is disabled there, or the source's \
         permissions for the prefix do not match the standby's. Stop the prefix's clients from connecting to the \
         source, and then run `kontiki standby detach`"
    )]
    PrefixStaysOpen,
    #[error("the standby has been promoted as an independent copy, so it no longer has a source")]
    IndependentCopy,
    #[error("the --switch command failed: {0}")]
    Switch(HookError),
    #[error(
        "the standby has been promoted, and may have accepted writes, so the cutover cannot be undone. To go back, \
         make the former source a standby with `kontiki standby follow`, and promote it"
    )]
    AlreadyPromoted,
    #[error(
        "the source has responded within the last few seconds ({0}), so a forced promotion would leave two clusters \
         that accept writes. Promote without --force. To get a copy for tests, add --independent-copy"
    )]
    SourceIsAlive(String),
    #[error("{0} requires an etcd cluster as the source (--from) and a Kontiki store as the standby (--to)")]
    NotFromEtcd(&'static str),
    #[error("the proxy cannot switch to a Kontiki store (--to) that was set up by an import or with --prefix")]
    NotWholeStore,
}

impl StandbyError {
    /// True if the same step may succeed soon, without anybody's help.
    pub fn is_transient(&self) -> bool {
        matches!(self, StandbyError::Call(_, CallError::Unavailable(_)) | StandbyError::Refused(Refusal::Denied))
    }

    /// True if a follower should go on trying, because time or an operator can remove the cause.
    pub fn may_pass(&self) -> bool {
        match self {
            StandbyError::Call(..) | StandbyError::EtcdRejects(..) | StandbyError::EtcdLeasesExpired => true,
            StandbyError::SourceIsFenced | StandbyError::PrefixIsFenced | StandbyError::NoRoom(_) => true,
            StandbyError::SourceUnconfirmed(_) => true,
            StandbyError::Refused(refusal) => *refusal != Refusal::Malformed,
            _ => false,
        }
    }

    /// The revision and the description of a difference between the two sides.
    pub(super) fn difference(&self) -> Option<(i64, String)> {
        match self {
            StandbyError::Diverged { revision, difference } => Some((*revision, difference.clone())),
            StandbyError::SourceBehind { source_revision, standby } => {
                Some((*standby, format!("the source was only at revision {source_revision}")))
            }
            _ => None,
        }
    }

    /// Fails if the record has a difference.
    pub(super) fn check_record(record: &Record) -> Result<(), StandbyError> {
        let Some(comparison) = record.difference() else { return Ok(()) };
        let difference = comparison.difference.as_deref().unwrap_or_default().replace(char::is_control, " ");
        Err(StandbyError::Diverged { revision: comparison.revision, difference })
    }

    pub(super) fn is_compacted(&self) -> bool {
        matches!(self, StandbyError::Call(_, CallError::Compacted))
    }

    /// A cutover cannot resynchronize.
    pub(super) fn in_cutover(self) -> StandbyError {
        if self.is_compacted() { StandbyError::TooFarBehind } else { self }
    }

    pub(super) fn at_source(error: CallError) -> StandbyError {
        StandbyError::Call(Side::Source, error)
    }

    pub(super) fn unanswered() -> StandbyError {
        StandbyError::at_source(CallError::Unavailable("it does not respond".to_owned()))
    }

    pub(super) fn at_standby(error: CallError) -> StandbyError {
        StandbyError::Call(Side::Standby, error)
    }
}

impl From<Refusal> for StandbyError {
    fn from(refusal: Refusal) -> StandbyError {
        match &refusal {
            Refusal::Diverged { revision, key } => StandbyError::Diverged {
                revision: *revision,
                difference: format!(
                    "the source changed key {} based on a version that the standby does not have",
                    shown(key)
                ),
            },
            Refusal::NotEmpty => StandbyError::NotEmpty,
            Refusal::Superseded | Refusal::Malformed | Refusal::Denied | Refusal::Corrupt => {
                StandbyError::Refused(refusal)
            }
        }
    }
}

/// A key in a message.
pub(super) fn shown(key: &[u8]) -> String {
    const BYTES_MAX: usize = 200;
    let ellipsis = if key.len() > BYTES_MAX { "…" } else { "" };
    format!("\"{}{ellipsis}\"", key[..key.len().min(BYTES_MAX)].escape_ascii())
}
