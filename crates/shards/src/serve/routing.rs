//! Finds the replica that serves a request, or tells the client where to go. What passes within a moment is waited for: an
//! election, a new range, the end of a merge.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::api::{Descriptor, Error, KEY_BYTES_MAX, RangeId, Span, StoreId, Target};
use crate::record::Record;
use crate::replica::{Replica, State};
use crate::serve::core::Core;
use crate::storage::RangeRows;

/// An error names at most so many ranges.
const SUCCESSORS_MAX: usize = 32;

/// The replica that serves a request, in the term and with the bounds that it had at the beginning.
///
/// Term and version only grow. So if [`RequestContext::check`] finds them unchanged, they were the same all the time.
pub struct RequestContext {
    pub replica: Arc<Replica>,
    pub term: u64,
    pub version: u64,
    pub span: Span,
    pub leads: bool,
    pub deadline: Duration,
}

impl RequestContext {
    /// The context of a replica that has a state and knows its leader.
    pub fn of(replica: &Arc<Replica>, state: &State, own: StoreId, deadline: Duration) -> Option<RequestContext> {
        let (bounds, leads) = (&state.record.as_ref()?.bounds, state.led_by(own).is_some());
        let (version, span) = (bounds.epoch.version, bounds.span.clone());
        let serves = leads || state.leader.is_some_and(|leader| leader != own) && !state.is_gone;
        serves.then(|| RequestContext {
            replica: Arc::clone(replica),
            term: state.term,
            version,
            span,
            leads,
            deadline,
        })
    }

    /// The record, if nothing that matters has changed since the request began.
    pub fn check<'s>(&self, state: &'s State) -> Result<&'s Record, Error> {
        let is_same = state.term == self.term && state.leader.is_some() && !state.is_gone;
        let Some(record) = state.record.as_ref().filter(|_| is_same) else {
            return Err(Error::NotLeader { range: self.replica.id, leader: state.leader });
        };
        let is_current = record.bounds.epoch.version == self.version && !record.bounds.frozen;
        if is_current { Ok(record) } else { Err(Error::EpochNotMatch { current: Vec::new() }) }
    }

    /// Refuses a key of another range. `bound` is the key in the form of bounds.
    pub fn check_key(&self, key: &Bytes, bound: &[u8]) -> Result<(), Error> {
        if key.len() > KEY_BYTES_MAX {
            return Err(Error::Invalid(format!(
                "a key is {} bytes, which exceeds the limit of {KEY_BYTES_MAX} bytes",
                key.len()
            )));
        }
        if self.span.contains(bound) {
            return Ok(());
        }
        let range = self.check(&self.replica.state())?.descriptor(self.replica.id);
        Err(Error::KeyNotInRange { key: key.clone(), range: Box::new(range) })
    }
}

/// What a look at a replica has shown.
enum Found {
    Here(RequestContext),
    Elsewhere(StoreId),
    /// The client has older bounds.
    Reshaped,
    /// The range is being merged. It has these keys.
    Frozen(Span),
    Gone,
}

impl Core {
    /// The replica for a request. Unless `may_follow` is true, it leads.
    pub async fn context(&self, target: Target, may_follow: bool, deadline: Duration) -> Result<RequestContext, Error> {
        let (own, range) = (self.id(), target.range);
        if let Some(asked) = target.store.filter(|asked| *asked != own) {
            return Err(Error::StoreNotMatch { asked, actual: own });
        }
        let replica =
            self.replica(range).filter(|_| range != RangeId::PLACEMENT).ok_or(Error::RangeNotFound { range })?;
        let look = || {
            let state = replica.state();
            let Some(bounds) = state.record.as_ref().map(|record| &record.bounds).filter(|_| !state.is_gone) else {
                return Some(state.leader.filter(|leader| *leader != own).map_or(Found::Gone, Found::Elsewhere));
            };
            if bounds.frozen {
                return Some(Found::Frozen(bounds.span.clone()));
            }
            let context = RequestContext::of(&replica, &state, own, deadline)?;
            match state.leader {
                Some(leader) if !context.leads && (!may_follow || context.version < target.version) => {
                    Some(Found::Elsewhere(leader))
                }
                _ if context.version != target.version => Some(Found::Reshaped),
                _ => Some(Found::Here(context)),
            }
        };
        let wait_until = deadline.min(self.now() + self.settings.election_timeout());
        match self.wait_for(&replica.changed, wait_until, look).await {
            Some(Found::Here(context)) => Ok(context),
            Some(Found::Elsewhere(leader)) => Err(Error::NotLeader { range, leader: Some(leader) }),
            Some(Found::Reshaped) => Err(Error::EpochNotMatch { current: self.successors(&replica, target.version) }),
            Some(Found::Frozen(span)) => Err(self.after_merge(range, &span, wait_until).await),
            Some(Found::Gone) => Err(Error::RangeNotFound { range }),
            None => Err(Error::NotLeader { range, leader: None }),
        }
    }

    /// A range, and those after it that may have been split off since a version.
    fn successors(&self, replica: &Arc<Replica>, since: u64) -> Vec<Descriptor> {
        let (mut found, mut next) = (Vec::new(), Some(Arc::clone(replica)));
        while let Some(replica) = next.take().filter(|_| found.len() < SUCCESSORS_MAX) {
            let state = replica.state();
            let is_new =
                |record: &&Record| found.is_empty() || record.bounds.epoch.version > since && !record.bounds.frozen;
            let Some(record) = state.record.as_ref().filter(is_new) else { break };
            found.push(record.descriptor(replica.id));
            next = record.bounds.next.and_then(|id| self.replica(id));
        }
        found
    }

    /// Waits until another range has the keys of a frozen one.
    async fn after_merge(&self, range: RangeId, span: &Span, until: Duration) -> Error {
        let look = || {
            let table = self.table();
            let owners = table.ranges.within(span).take(SUCCESSORS_MAX).map(|owner| owner.descriptor.clone());
            table.ranges.get(range).is_none().then(|| owners.collect::<Vec<_>>())
        };
        let current = self.wait_for(&self.table_changed, until, look).await.unwrap_or_default();
        // Without a successor, clients forget the range and ask placement after a pause.
        if current.is_empty() { Error::RangeNotFound { range } } else { Error::EpochNotMatch { current } }
    }

    /// The context of a range that this store leads, for work in the background.
    pub fn own_context(&self, replica: &Arc<Replica>) -> Option<RequestContext> {
        let state = replica.state();
        RequestContext::of(replica, &state, self.id(), self.deadline())
            .filter(|context| context.leads && context.check(&state).is_ok())
    }

    /// The rows and the record of a range as they are now.
    pub fn rows<T>(
        &self,
        context: &RequestContext,
        of_record: impl FnOnce(&Record) -> T,
    ) -> Result<(RangeRows, T), Error> {
        let state = context.replica.state();
        let record = context.check(&state)?;
        Ok((record.rows(self.storage.view_of_locked_range()), of_record(record)))
    }
}
