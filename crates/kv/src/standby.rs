//! A store as the standby of another: its commands, and the requests with which a follower sends them.
//!
//! This module is internal to the program `kontiki`: its items can change in any version.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::apply::auth::Proposer;
pub use crate::apply::standby::{Candidate, StandbyOutcome, TEXT_BYTES_MAX, UNKNOWN_TTL};
use crate::apply::state::{SOURCE_PLACE_ROW, STANDBY_ROW};
use crate::error::KvError;
use crate::kv::{Batch, Kv};
use crate::reader::Reader;
pub use crate::request::standby::{
    Action, Comparison, EncodedPlace, Fence, Peer, Phase, Record, Refusal, Replay, Report, Revision, Role,
    StandbyCommand, Takeover,
};
use crate::request::standby::{decode, encode};
use crate::request::{Accounts, KeyRange, KeyValue};
use crate::table::Table;

/// What a follower asks of a store. All reads are linearizable, and work while clients are refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are those of a range request")]
pub enum Request {
    /// Reads the [`Status`].
    Status,
    /// Replicates and applies a command.
    Apply(StandbyCommand),
    /// Reads the first keys of a range, up to a fixed number of bytes. Revision zero is the current one.
    Page { range: KeyRange, revision: i64, keys_only: bool },
    /// Reads some leases, from this ID on.
    Leases { from: i64 },
    /// Reads the time to live that a lease was granted.
    Lease { id: i64 },
    /// Reads the users, with the hashes of their passwords, and the roles.
    Accounts,
    /// Lifts the fence whose alarm has this member ID, even if the store is sealed. The response is that of `Apply`.
    Unseal { member: u64 },
    /// Reads the place of its source that a standby has recorded.
    SourcePlace,
    /// Reads the store's own place, unless it is not known to descend from this one.
    PlaceAfter(Option<EncodedPlace>),
}

/// The response to the [`Request`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "see the requests")]
pub enum Response {
    Status(Box<Status>),
    Apply(Result<(), Refusal>),
    Page { kvs: Vec<KeyValue>, more: bool },
    Leases { leases: Vec<(i64, i64)>, more: bool },
    Lease(Option<i64>),
    Accounts(Accounts),
    Place(Option<EncodedPlace>),
}

/// A store, as a follower needs to know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The ID of the cluster or the tenant.
    pub cluster_id: u64,
    /// The store's revision.
    pub revision: i64,
    /// The compacted revision, or −1.
    pub compacted: i64,
    /// True if it has never had a key, and has no leases, users or roles.
    pub is_empty: bool,
    /// Its replication, if it has or has had one.
    pub record: Option<Record>,
    /// The member's time, in milliseconds since 1970.
    pub now_ms: u64,
    /// The bytes that the store can still take before it reaches its quota.
    pub room_bytes: u64,
    /// The size of the largest request that the member accepts.
    pub request_bytes_max: u64,
}

impl Request {
    /// The request as it is sent.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// None if the bytes are not a request of this version.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Request> {
        decode(bytes)
    }
}

impl Response {
    /// The response as it is sent.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// None if the bytes are not a response of this version.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Response> {
        decode(bytes)
    }
}

impl Action {
    /// The actions that carry out an encoded command in parts of this size.
    pub fn staging(encoded: &Bytes, part_bytes: usize) -> impl Iterator<Item = Action> {
        let parts = (0..encoded.len()).step_by(part_bytes).map(move |start| Action::Stage {
            offset: start as u64,
            bytes: encoded.slice(start..encoded.len().min(start + part_bytes)),
        });
        parts.chain([Action::ApplyStaged { checksum: crc32c::crc32c(encoded) }])
    }
}

#[doc(hidden)]
impl Batch<'_> {
    /// As [`Batch::apply_as`], for the command of a standby. `encoded` is the command as the log has it.
    ///
    /// # Errors
    /// As [`Batch::apply`].
    pub fn apply_standby(
        &mut self,
        (index, term): (u64, u64),
        proposer: &Proposer,
        encoded: &[u8],
        command: &StandbyCommand,
    ) -> Result<StandbyOutcome, KvError> {
        self.state.apply_standby((index, term), proposer, encoded, command)
    }
}

#[doc(hidden)]
impl Kv {
    /// Removes the record from a state that no cluster is using, so that the state accepts commands again.
    pub fn forget_standby(&mut self) {
        let mut state = self.state.write();
        if state.standby.take().is_some() {
            state.write_row(Table::Cluster, STANDBY_ROW, None);
            state.write_row(Table::Cluster, SOURCE_PLACE_ROW, None);
        }
    }
}

#[doc(hidden)]
impl Reader {
    /// The record of this store's replication, if it has or has had one.
    #[must_use]
    pub fn standby(&self) -> Option<Arc<Record>> {
        self.state.read().standby.clone()
    }

    /// See [`Request::SourcePlace`].
    ///
    /// # Errors
    /// If the state file cannot be read.
    pub fn source_place(&self) -> Result<Option<EncodedPlace>, KvError> {
        self.state.read().source_place()
    }

    /// The fences that cutovers have raised on this store.
    #[must_use]
    pub fn cutover_fences(&self) -> Vec<Fence> {
        self.state.read().fences()
    }

    /// See [`Status::is_empty`].
    ///
    /// # Errors
    /// If the state file cannot be read.
    pub fn is_empty(&self) -> Result<bool, KvError> {
        self.state.read().is_empty()
    }
}
