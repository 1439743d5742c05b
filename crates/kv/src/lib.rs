//! etcd's state machine: a multi-version key-value store with transactions and leases.
//!
//! It is deterministic: the same commands give the same state and the same responses on every member, whatever the
//! member's disk and checkpoints do meanwhile. Nothing here reads a clock, starts a thread or draws a random number.
//!
//! - [`Kv`] is for the thread that applies the log: [`Kv::batch`] applies commands, [`Kv::begin_checkpoint`] makes the
//!   result durable, and [`Kv::snapshot`] reads the whole state, to send it to another member.
//! - [`Reader`] reads from any thread.
//! - [`check`](check()) and similar functions find errors in a request before it is proposed.
//!
//! Only checkpoints are durable here. After a crash, the store opens at its last checkpoint, and the entries of the log
//! after it must be applied again.
//!
//! ```
//! use bytes::Bytes;
//! use kontiki_kv::{Command, KeyRange, Kv, Options, PutRequest, RangeRequest};
//!
//! let mut kv = Kv::open(redb::backends::InMemoryBackend::new(), Options::default())?;
//! let put = PutRequest { key: "greeting".into(), value: "hello".into(), ..PutRequest::default() };
//! let outcome = kv.batch().apply(1, 1, &Command::Put(put))?;
//! assert_eq!(outcome.revision, 2); // a fresh store is at revision 1
//!
//! let range = KeyRange { key: "greeting".into(), range_end: Bytes::new() };
//! let (found, revision) = kv.reader().range(&RangeRequest { range, ..RangeRequest::default() })?;
//! assert_eq!((&found.kvs[0].value[..], revision), (&b"hello"[..], 2));
//!
//! if let Some(checkpoint) = kv.begin_checkpoint(Bytes::from("configuration")) {
//!     let done = checkpoint.run()?; // on another thread, in a real process
//!     assert_eq!(done.applied(), (1, 1)); // the log is not needed up to here
//!     drop(kv.finish_checkpoint(done));
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # The directories
//!
//! A directory uses only those below it in this table.
//!
//! | directory | what it does | read first |
//! |---|---|---|
//! | (top) | [`Kv`] and [`Reader`], the two ways into the crate; [`Loader`] and `standby` for states of other stores | `kv.rs` |
//! | `whole` | snapshots, checksums and checks of the whole state | `snapshot.rs` |
//! | `apply` | what each command does | `entry.rs` |
//! | `read` | ranges, counts and history | `view.rs` |
//! | `file` | the state file and its checkpoints | `checkpoint.rs` |
//! | `memory` | what was written since the last checkpoint | `memtable.rs` |
//! | `rows` | how rows look in bytes | `key.rs` |
//! | `request` | requests and commands as plain data | `operations.rs` |
//!
//! To follow a put, read `State::apply` in `apply/entry.rs`, then `RevisionWriter::put_key` in `apply/mvcc.rs` and
//! `Memtable::push` in `memory/memtable.rs`. To follow a get, begin with [`Reader::range`]. `read/view.rs` explains how
//! memory and file together are one state, and `read/versions.rs` how a version of a key is found. Every byte of the
//! state file is described in `docs/internals/formats/state.md`.

mod apply;
mod error;
mod file;
mod journal;
mod kv;
mod memory;
mod pause;
pub mod planted;
mod read;
mod reader;
mod request;
mod rows;
#[doc(hidden)]
pub mod standby;
mod table;
#[cfg(test)]
mod tests;
mod transfer;
mod whole;
mod wire;

pub use apply::auth::{Access, Grants, Need, Proposer, ROOT, Role, Subject, Token, User, needs_of};
pub use apply::journal::JournalEntry;
pub use apply::lease::LeaseRow;
pub use apply::membership::Standing;
pub use apply::recorder::{ANSWER_BYTES_MAX, PREVIOUS_BYTES_MAX};
pub use error::{Failure, KvError, OperationError};
pub use file::checkpoint::{Checkpoint, CheckpointDone, Retired};
pub use file::sealed::seal_blocks;
pub use file::value_log::{KeptSegments, LogPart, ValueLog};
pub use journal::JournalStart;
pub use kontiki_checksummed_file::{BlockDamage, DamageKind};
pub use kv::{Batch, Kv, Options};
#[doc(hidden)]
pub use pause::with_pauses;
pub use read::events::{EVENT_OVERHEAD_BYTES, EventPage};
pub use reader::Reader;
pub use reader::pages::{Found, RangePages};
pub use reader::prefetch::Prefetch;
pub use request::check::{
    LEASE_TTL_MAX, check, check_delete_range, check_lease_ttl, check_put, check_range, cost, is_read_only,
};
pub use request::codec::DecodeError;
pub use request::{
    Accounts, Alarm, AuthCommand, AuthReply, Command, Compare, CompareResult, CompareTarget, DeleteRangeReply,
    DeleteRangeRequest, Event, EventKind, FeatureLevel, KeyRange, KeyValue, Member, MemberCommand, Outcome,
    PasswordHash, Permission, PermissionKind, PutRequest, RangeRequest, RangeResult, Reply, RequestOp, ResponseOp,
    SortOrder, SortTarget, TokenDigest, TxnReply, TxnRequest,
};
pub use table::Table;
pub use transfer::{LoadError, Loader, Written};
pub use whole::hash::HashKv;
pub use whole::inspect::{Inspection, StateReport, check as check_state};
pub use whole::refound::{Founded, Refounding, refound, rewind};
pub use whole::rewrite::Rewrite;
pub use whole::scrub::{Scrub, Scrubbed};
pub use whole::shrink::{Shrink, Shrunk};
pub use whole::snapshot::{SnapshotSink, SnapshotSource};
pub use whole::tally::{SnapshotTally, Tally};

/// Compiles the example of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
