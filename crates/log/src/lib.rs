//! The write-ahead log that all Raft groups of a process share.
//!
//! A [`Log`] is a directory of segments. Groups stage their changes ([`Log::save`], [`Log::compact`], [`Log::reset`])
//! in the batch that is being filled. [`Log::start_write`] turns this batch into a [`WriteJob`] for the thread that may
//! wait for the disk: one write and one sync for all groups. Meanwhile the next batch fills; only one write is in
//! flight at a time. [`Log::finish_write`] then returns the tickets that are durable.
//!
//! ```text
//!   save, compact, reset            start_write            run                 finish_write
//!  ────────────────────▶ filling ───────────────▶ job ────────────▶ done ─────────────────────▶ tickets
//!        (engine)         batch n+1              batch n   (log thread)             (engine)
//!
//!  00000000000000000006.log    removed (or kept as a spare) when no group needs an entry in it
//!  00000000000000000007.log    │header│batch│batch│batch│      zeros or old bytes
//!  00000000000000000007.ledger │header│row  │row  │row  │      copies of the headers, written when a batch is durable
//!  00000000000000000008.log    │header│heads of all groups, batch│batch│batch torn by a crash
//!  00000000000000000008.ledger │header│row                       │row  │
//! ```
//!
//! After a crash the log holds every batch whose sync had returned, and perhaps the one that was in flight, complete or
//! torn. [`Log::open`] cuts off a torn batch, which nobody was told about, but never anything that was durable. Entries
//! whose payloads are lost become *gaps* ([`Recovered::gaps`]): the log still knows their group, index and term, and
//! [`Log::mend`] fills them with copies from other members. Opening fails only if the log cannot know what is lost.
//! `docs/internals/formats/log.md` describes every byte and every case.
//!
//! Besides writes there are two kinds of work for other threads: a [`ScrubJob`] reads durable data again to find damage
//! early, and a [`ReserveJob`] keeps space for one more segment. [`inspect()`] reads a log without opening it.
//!
//! The log is deterministic: it has no threads and no clock, and its only random number is the salt of a new segment.
//!
//! ```
//! # fn main() -> Result<(), kontiki_log::LogError> {
//! use std::{path::Path, sync::Arc};
//! use kontiki_log::{Entry, Identity, Log, Options, Write};
//! use kontiki_raft::{GroupId, HardState, Index, Term, Ticket};
//! use kontiki_world::SimDisk;
//!
//! let (disk, dir) = (Arc::new(SimDisk::new(1)), Path::new("/log"));
//! let identity = Identity { cluster_id: 7, member_id: 1 };
//! let (mut log, groups) = Log::open(disk.clone(), dir, identity, Options::default())?;
//! assert!(groups.is_empty());
//!
//! log.save(Write {
//!     group: GroupId(1),
//!     ticket: Ticket(1),
//!     hard_state: Some(HardState { term: Term(1), voted_for: None }),
//!     entries: vec![Entry { index: Index(1), term: Term(1), payload: "x=1".into() }],
//! });
//! if let Some(job) = log.start_write() {
//!     let done = job.run()?; // on a thread that may wait for the disk
//!     assert_eq!(log.finish_write(done), [(GroupId(1), Ticket(1))]);
//! }
//! drop(log);
//!
//! let (log, groups) = Log::open(disk, dir, identity, Options::default())?;
//! assert_eq!(groups[&GroupId(1)].last, Index(1));
//! assert_eq!(log.entries(GroupId(1), Index(1), Index(1), u64::MAX)?[0].payload, "x=1");
//! # Ok(())
//! # }
//! ```

mod bug;
mod contents;
mod error;
mod finding;
mod format;
mod gaps;
mod group;
mod inspect;
mod log;
mod open;
mod read;
mod segments;
mod types;
mod write;

#[doc(hidden)]
pub use contents::{Contents, remove_log};
pub use error::{BatchProblem, Damage, LogError, Misfit, Proof};
pub use finding::Finding;
pub use format::names::segment_name;
pub use gaps::Gap;
pub use inspect::{Inspection, Seen, What, inspect};
pub use log::Log;
pub use read::scrub::{ScrubDone, ScrubJob};
pub use types::{BatchPlace, ENTRY_OVERHEAD, Entry, Identity, Options, Recovered, Write};
pub use write::job::{WriteDone, WriteJob};
pub use write::reserve::{ReserveDone, ReserveJob, Space};
pub use write::staged::StagedAlone;

#[cfg(test)]
mod tests;

/// Runs the examples in the README as tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
