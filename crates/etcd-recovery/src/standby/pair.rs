//! A source and its standby, and the calls that do not depend on what is being done with them.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_kv::standby::{Action, Record, Request, Response, Role, StandbyCommand, Status};
use kontiki_kv::{KeyRange, KeyValue};
use kontiki_world::{Clock, Entropy, before};

use super::error::{Side, StandbyError};
use super::remote::{CallError, Head, Remote};

/// The pause before a call is repeated.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The beginning of the role that marks an etcd from its forced promotion until its former source has been sealed.
pub(super) const SUCCESSOR_PREFIX: &str = "kontiki-successor-of-";
/// What a request has in addition to a part of a large command.
const ENVELOPE_BYTES: usize = 64;

/// Something that the operator should see while a command runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    Step(String),
    Warning(String),
}

/// A source and its standby.
pub struct Pair<R> {
    pub source: R,
    pub standby: R,
    /// The part of the store that has the record.
    pub role: Role,
    /// True if the standby is only the target of an import.
    pub is_import: bool,
    pub(super) clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    notify: Box<dyn Fn(Notice)>,
    /// The largest request that the store with the record accepts.
    request_bytes_max: Cell<usize>,
    /// An etcd standby that is at a later revision has had another writer. Zero while that is not known.
    pub(super) etcd_revision_max: Cell<i64>,
}

/// The replication at one moment.
pub(super) struct State {
    pub record: Record,
    /// The standby's revision.
    pub revision: i64,
}

/// The status of a Kontiki store.
pub async fn status_of(store: &impl Remote) -> Result<Status, CallError> {
    match store.standby(&Request::Status).await? {
        Response::Status(status) => Ok(*status),
        _ => Err(unexpected()),
    }
}

pub(super) fn unexpected() -> CallError {
    CallError::Rejected("the server's response does not match the request".to_owned())
}

/// The leases of a Kontiki store, each with its time to live.
pub(super) async fn leases_of(store: &impl Remote) -> Result<BTreeMap<i64, i64>, CallError> {
    let mut all = BTreeMap::new();
    let mut next = Some(i64::MIN);
    while let Some(from) = next {
        let Response::Leases { leases, more } = store.standby(&Request::Leases { from }).await? else {
            return Err(unexpected());
        };
        next = leases.last().filter(|_| more).and_then(|(id, _)| id.checked_add(1));
        all.extend(leases);
    }
    Ok(all)
}

/// The first keys of a range in a Kontiki store, and whether there are more.
pub(super) async fn page_of(
    store: &impl Remote,
    range: &KeyRange,
    revision: i64,
    keys_only: bool,
) -> Result<(Vec<KeyValue>, bool), CallError> {
    match store.standby(&Request::Page { range: range.clone(), revision, keys_only }).await? {
        Response::Page { kvs, more } if !(more && kvs.is_empty()) => Ok((kvs, more)),
        _ => Err(unexpected()),
    }
}

/// Checks that the flags name the cluster that the record is about.
pub(super) async fn check_peer<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(), StandbyError> {
    let peer = match pair.role {
        Role::Standby => pair.source_head().await?,
        Role::SourceOfEtcd => pair.standby.head().await.map_err(StandbyError::at_standby)?,
    };
    if peer.cluster_id != record.peer.cluster_id {
        return Err(StandbyError::OtherPeer(record.peer.endpoints.escape_debug().to_string()));
    }
    Ok(())
}

impl<R: Remote> Pair<R> {
    /// Finds out which of the stores has the record. The source is asked only if the standby is an etcd.
    pub async fn connect(
        source: R,
        standby: R,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
        notify: Box<dyn Fn(Notice)>,
    ) -> Result<Pair<R>, StandbyError> {
        let is_successor = |roles: Vec<String>| roles.iter().any(|role| role.starts_with(SUCCESSOR_PREFIX));
        let (role, limit) = match status_of(&standby).await {
            Err(CallError::Unsupported) => match status_of(&source).await {
                Err(CallError::Unsupported) => return Err(StandbyError::NoKontiki),
                // A follower must be able to wait for a source that it has yet to seal.
                Err(CallError::Unavailable(_)) if standby.role_names().await.is_ok_and(is_successor) => {
                    (Role::SourceOfEtcd, u64::MAX)
                }
                status => (Role::SourceOfEtcd, status.map_err(StandbyError::at_source)?.request_bytes_max),
            },
            status => (Role::Standby, status.map_err(StandbyError::at_standby)?.request_bytes_max),
        };
        let request_bytes_max = Cell::new(usize::try_from(limit).unwrap_or(usize::MAX));
        let etcd_revision_max = Cell::default();
        Ok(Pair {
            source,
            standby,
            role,
            is_import: false,
            clock,
            entropy,
            notify,
            request_bytes_max,
            etcd_revision_max,
        })
    }

    /// The store with the record.
    pub(super) fn keeper(&self) -> (&R, Side) {
        match self.role {
            Role::Standby => (&self.standby, Side::Standby),
            Role::SourceOfEtcd => (&self.source, Side::Source),
        }
    }

    /// The status of the store with the record.
    pub async fn status(&self) -> Result<Status, StandbyError> {
        let (keeper, side) = self.keeper();
        let status = status_of(keeper).await.map_err(|error| StandbyError::Call(side, error))?;
        self.request_bytes_max.set(usize::try_from(status.request_bytes_max).unwrap_or(usize::MAX));
        Ok(status)
    }

    /// The record, if it describes a replication in this direction.
    pub(super) async fn record(&self) -> Result<Record, StandbyError> {
        self.status().await?.record.filter(|record| record.role == self.role).ok_or(StandbyError::NotStandby)
    }

    pub(super) async fn state(&self) -> Result<State, StandbyError> {
        let status = self.status().await?;
        let record = status.record.filter(|record| record.role == self.role).ok_or(StandbyError::NotStandby)?;
        let revision = match self.role {
            Role::Standby => status.revision,
            Role::SourceOfEtcd => self.standby.head().await.map_err(StandbyError::at_standby)?.revision,
        };
        Ok(State { record, revision })
    }

    /// The source's status, or none if it is an etcd.
    pub(super) async fn source_status(&self) -> Result<Option<Status>, StandbyError> {
        match status_of(&self.source).await {
            Ok(status) => Ok(Some(status)),
            Err(CallError::Unsupported) => Ok(None),
            Err(error) => Err(StandbyError::at_source(error)),
        }
    }

    /// This also works after a Kontiki source has stopped serving reads.
    pub(super) async fn source_head(&self) -> Result<Head, StandbyError> {
        match self.source_status().await? {
            Some(status) => Ok(Head { cluster_id: status.cluster_id, revision: status.revision }),
            None => self.source.head().await.map_err(StandbyError::at_source),
        }
    }

    /// The source's revision. The standby's must have been read before, so that it cannot be higher.
    pub(super) async fn source_revision_from(&self, standby: i64) -> Result<i64, StandbyError> {
        let source_revision = self.source_head().await?.revision;
        if source_revision < standby {
            return Err(StandbyError::SourceBehind { source_revision, standby });
        }
        Ok(source_revision)
    }

    /// Applies a command at the store with the record, in parts if it is large.
    pub(super) async fn apply(&self, epoch: u64, action: Action) -> Result<(), StandbyError> {
        let command = StandbyCommand { epoch, action };
        let encoded = command.encode();
        let part_bytes = self.request_bytes_max.get().saturating_sub(ENVELOPE_BYTES).max(1);
        if encoded.len() <= part_bytes {
            return self.send(command).await;
        }
        drop(command);
        for action in Action::staging(&encoded, part_bytes) {
            self.send(StandbyCommand { epoch, action }).await?;
        }
        Ok(())
    }

    async fn send(&self, command: StandbyCommand) -> Result<(), StandbyError> {
        let (keeper, side) = self.keeper();
        match keeper.standby(&Request::Apply(command)).await {
            Ok(Response::Apply(result)) => Ok(result?),
            Ok(_) => Err(StandbyError::Call(side, unexpected())),
            Err(error) => Err(StandbyError::Call(side, error)),
        }
    }

    /// The size of a batch of revisions that fits into one request.
    pub(super) fn batch_bytes(&self) -> usize {
        (self.request_bytes_max.get() / 2).min(1 << 20)
    }

    pub(super) fn new_epoch(&self) -> u64 {
        self.entropy.draw().max(1)
    }

    pub(super) async fn sleep(&self, time: Duration) {
        self.clock.sleep_until(self.clock.now() + time).await;
    }

    pub(super) async fn within<F: Future>(&self, time: Duration, future: F) -> Option<F::Output> {
        before(&*self.clock, self.clock.now().saturating_add(time), future).await
    }

    /// Repeats a step after transient errors, until `patience` has passed. The step must be safe to repeat.
    pub(super) async fn persist<T>(
        &self,
        patience: Duration,
        mut step: impl AsyncFnMut() -> Result<T, StandbyError>,
    ) -> Result<T, StandbyError> {
        let deadline = self.clock.now().saturating_add(patience);
        loop {
            match step().await {
                Err(error) if error.is_transient() && self.clock.now() < deadline => self.sleep(RETRY_PAUSE).await,
                result => return result,
            }
        }
    }

    pub(super) fn say(&self, step: impl Into<String>) {
        (self.notify)(Notice::Step(step.into()));
    }

    pub(super) fn warn(&self, warning: impl Into<String>) {
        (self.notify)(Notice::Warning(warning.into()));
    }
}
