//! Serves the requests of a standby's follower, and keeps clients from changing a standby.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use kontiki_history::Place;
use kontiki_kv::standby::{Fence, Refusal, Request as StandbyRequest, Response, StandbyCommand, Status};
use kontiki_kv::{Alarm, Command, Failure, Found, KeyValue, OperationError, RangeRequest};
use tokio::sync::oneshot;

use super::{PENDING_BYTES_MAX, PendingBytes, REPLICATED_BYTES_MAX, Store};
use crate::entry::encode_standby_entry;
use crate::error::StoreError;
use crate::mailbox::Request;
use crate::standby::{Mode, Summary};

const PAGE_KEYS: usize = 8_192;
const PAGE_BYTES: usize = 1 << 20;
const PAGE_LEASES: usize = 32_768;
/// A request may exceed `--max-request-bytes` by this much, so that the largest value fits together with its metadata.
const SPARE_BYTES: usize = 256 << 10;

#[doc(hidden)]
impl Store {
    /// What this member does for clients, as far as it has applied the log.
    #[must_use]
    pub fn mode(&self) -> Mode {
        let link = &self.0.link;
        if link.is_restricted.load(Relaxed) { *link.mode.borrow() } else { Mode::Primary }
    }

    /// True if the store has a source, and has not been promoted.
    #[must_use]
    pub fn is_standby(&self) -> bool {
        matches!(self.mode(), Mode::Copying | Mode::Standby | Mode::TakingOver)
    }

    /// True if clearing the CORRUPT alarm of this member would revive a store that its standby has replaced.
    #[must_use]
    pub fn is_sealed_against(&self, member: u64) -> bool {
        Fence::read(member).is_some_and(|fence| fence.is_sealed_among(&self.reader().cutover_fences()))
    }

    /// The store's replication, if it has or has had one.
    #[must_use]
    pub fn standby_summary(&self) -> Option<Summary> {
        let now_ms = self.0.environment.clock.time_of_day_ms();
        self.reader().standby().map(|record| Summary::of(&record, now_ms))
    }

    /// Checks that clients may see the data.
    ///
    /// # Errors
    /// If the store is copying a snapshot, or has been replaced by its standby.
    pub fn check_readable(&self) -> Result<(), StoreError> {
        self.mode().check_reads()
    }

    /// Returns the error of [`Store::check_readable`] as soon as the store has been replaced by its standby.
    pub async fn until_replaced(&self) -> StoreError {
        let mut mode = self.0.link.mode.subscribe();
        drop(mode.wait_for(|mode| *mode == Mode::Replaced).await); // this handle keeps the sender alive
        Mode::Replaced.check_reads().expect_err("a replaced store serves no reads")
    }

    /// Checks that clients may write. A client that was switched to a standby just before its promotion waits for that.
    pub(super) async fn until_writable(&self) -> Result<(), StoreError> {
        // This member may not have applied the promotion yet.
        self.read_barrier().await?;
        let mut mode = self.0.link.mode.subscribe();
        let decided = async { drop(mode.wait_for(|mode| *mode != Mode::TakingOver).await) };
        self.0.within(self.0.request_timeout, decided).await;
        self.mode().check_writes()
    }

    /// Serves a request of a follower. The caller must have checked that it comes from a user with the role root.
    ///
    /// # Errors
    /// If no leader responds in time, if the store is full, or if the state cannot be read.
    pub async fn serve_standby(&self, request: StandbyRequest) -> Result<Response, StoreError> {
        self.check_agreement()?;
        if let StandbyRequest::Apply(command) = request {
            return self.propose_standby(command).await.map(Response::Apply);
        }
        if let StandbyRequest::Unseal { member } = request {
            if Fence::read(member).is_none() {
                return Ok(Response::Apply(Err(Refusal::Malformed)));
            }
            self.propose(Command::Alarm { raise: false, member, alarm: Alarm::Corrupt }).await?;
            return Ok(Response::Apply(Ok(())));
        }
        self.read_barrier().await?;
        self.read_for_standby(request).map_err(|failure| {
            if let Failure::Storage(error) = &failure {
                self.read_failed(error);
            }
            failure.into()
        })
    }

    fn read_for_standby(&self, request: StandbyRequest) -> Result<Response, Failure> {
        let reader = self.reader();
        Ok(match request {
            StandbyRequest::Status => Response::Status(Box::new(Status {
                // The record is read first. A revision that is newer than its phase can only make a command fail.
                record: reader.standby().as_deref().cloned(),
                cluster_id: self.0.identity.cluster_id,
                revision: reader.revision(),
                compacted: reader.compacted(),
                is_empty: reader.is_empty()?,
                now_ms: self.0.environment.clock.time_of_day_ms(),
                room_bytes: if self.0.link.counters.low_space.load(Relaxed) { 0 } else { self.room_bytes() },
                request_bytes_max: (self.0.request_bytes_max + SPARE_BYTES).min(REPLICATED_BYTES_MAX - SPARE_BYTES)
                    as u64,
            })),
            StandbyRequest::Page { range, revision, keys_only } => {
                let mut pages = reader.pages(RangeRequest { range, revision, keys_only, ..RangeRequest::default() })?;
                let mut kvs = Vec::new();
                let more = pages.page(PAGE_KEYS, PAGE_BYTES, |found| kvs.push(key_value(found)))?;
                Response::Page { kvs, more }
            }
            StandbyRequest::Leases { from } => {
                let rows = reader.lease_rows(from, PAGE_LEASES)?;
                let more = rows.len() == PAGE_LEASES;
                Response::Leases { leases: rows.into_iter().map(|(id, row)| (id, row.ttl)).collect(), more }
            }
            StandbyRequest::Lease { id } => Response::Lease(reader.lease(id)?),
            StandbyRequest::Accounts => Response::Accounts(reader.accounts()),
            StandbyRequest::SourcePlace => Response::Place(reader.source_place()?),
            StandbyRequest::PlaceAfter(known) => {
                let history = self.timelines();
                let descends = known.is_none_or(|known| history.descends_from(&[Place::decode(&known)]));
                Response::Place(history.place().filter(|_| descends).map(|place| place.encode()))
            }
            StandbyRequest::Apply(_) | StandbyRequest::Unseal { .. } => {
                unreachable!("a command is proposed, and not read")
            }
        })
    }

    async fn propose_standby(&self, command: StandbyCommand) -> Result<Result<(), Refusal>, StoreError> {
        let parts = &*self.0;
        // No alarm is raised, so replication continues automatically when there is room again.
        let cost = command.cost();
        if cost > 0 && (parts.link.counters.low_space.load(Relaxed) || self.exceeds_quota(cost)) {
            return Err(OperationError::NoSpace.into());
        }
        let token = parts.link.token();
        let payload = encode_standby_entry(self.epoch(), parts.identity.member_id, token, &self.1, &command);
        drop(command);
        if !parts.can_replicate(payload.len()) {
            return Err(StoreError::RequestTooLarge);
        }
        let waiting = PendingBytes::begin(&parts.link.pending_bytes, payload.len() as u64);
        if waiting.total > PENDING_BYTES_MAX {
            return Err(StoreError::TooManyRequests);
        }
        let (sender, answer) = oneshot::channel();
        parts.link.expect_call(token, self.waiter(sender));
        if !parts.inbox.post(Request::Propose(payload)) {
            return Err(StoreError::Stopped);
        }
        // A waiter is dropped after the request timeout, and when the store stops.
        match answer.await.ok().flatten().and_then(|bytes| Response::decode(&bytes)) {
            Some(Response::Apply(result)) => Ok(result),
            Some(_) | None => Err(StoreError::Timeout),
        }
    }
}

fn key_value(found: Found<'_>) -> KeyValue {
    let Found { key, create_revision, mod_revision, version, lease, value, .. } = found;
    KeyValue { key: Bytes::copy_from_slice(key), create_revision, mod_revision, version, value: value.clone(), lease }
}
