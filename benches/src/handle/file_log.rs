//! openraft's log on real files, by the crate `raft-log`.

use std::fmt::Debug;
use std::io::{self, Read, Write};
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::type_config::alias::{LogIdOf, PayloadOf, VoteOf};
use openraft::{EntryPayload, LogId, LogIdOptionExt, Membership, OptionalSend, Vote};
use raft_log::api::raft_log_writer::RaftLogWriter;
use raft_log::codeq::{Decode, Encode};
use raft_log::{Callback, Config, RaftLog};
use tokio::sync::oneshot;

use super::openraft::{Command, Entry, Types};

/// One member's log. A thread of `raft-log` writes and syncs it, and reads come from its cache.
#[derive(Clone)]
pub struct FileLog(Arc<Mutex<RaftLog<Records>>>);

impl FileLog {
    /// Begins a log in a new directory. Before each fsync, it collects further appends for `batch_wait`.
    pub fn create(directory: &Path, batch_wait: Duration) -> FileLog {
        std::fs::create_dir(directory).expect("a member's directory can be created");
        let mut config = Config::new(directory.display());
        config.wal.flush_batch_wait = Some(batch_wait);
        FileLog(Arc::new(Mutex::new(RaftLog::open(Arc::new(config)).expect("an empty log can be opened"))))
    }

    fn lock(&self) -> MutexGuard<'_, RaftLog<Records>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until all changes are on disk.
    async fn sync(&self) -> io::Result<()> {
        let (done, synced) = oneshot::channel();
        self.lock().flush(true, Some(Synced::Other(done)))?;
        synced.await.map_err(io::Error::other).flatten()
    }
}

impl RaftLogReader<Types> for FileLog {
    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        let vote = self.lock().log_state().vote().copied();
        Ok(vote.map(|((term, node_id), committed)| Vote { leader_id: LeaderId { term, node_id }, committed }))
    }

    async fn try_get_log_entries<B: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: B,
    ) -> io::Result<Vec<Entry>> {
        let first = match range.start_bound() {
            Bound::Included(first) => *first,
            Bound::Excluded(before) => before + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last + 1,
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let entry = |(id, Payload(payload))| Entry { log_id: log_id(&id), payload };
        self.lock().read(first, end).map(|read| read.map(entry)).collect()
    }
}

impl RaftLogStorage<Types> for FileLog {
    type LogReader = FileLog;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let log = self.lock();
        let state = log.log_state();
        Ok(LogState { last_purged_log_id: state.purged().map(log_id), last_log_id: state.last().map(log_id) })
    }

    async fn get_log_reader(&mut self) -> FileLog {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.lock().save_vote(((vote.leader_id.term, vote.leader_id.node_id), vote.committed))?;
        self.sync().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut log = self.lock();
        log.append(entries.into_iter().map(|entry| (stored_id(entry.log_id), Payload(entry.payload))))?;
        log.flush(true, Some(Synced::Entries(callback)))
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.lock().truncate(last.next_index())?;
        self.sync().await
    }

    /// Nothing is promised to others by this, so it goes to disk with the next append.
    async fn purge(&mut self, up_to: LogIdOf<Types>) -> io::Result<()> {
        self.lock().purge(stored_id(up_to)).map(drop)
    }
}

/// Who waits for a sync.
enum Synced {
    Entries(IOFlushed<Types>),
    Other(oneshot::Sender<io::Result<()>>),
}

impl Callback for Synced {
    fn send(self, result: io::Result<()>) {
        match self {
            Synced::Entries(callback) => callback.io_completed(result),
            Synced::Other(done) => drop(done.send(result)),
        }
    }
}

/// What the files hold. `raft-log` can encode pairs, and these have the same order as openraft's types.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Records;

/// Term and leader, and the index.
type StoredId = ((u64, u64), u64);

impl raft_log::Types for Records {
    type LogId = StoredId;
    type LogPayload = Payload;
    type Vote = ((u64, u64), bool);
    type Callback = Synced;
    type UserData = ();

    fn log_index((_, index): &StoredId) -> u64 {
        *index
    }

    fn payload_size(payload: &Payload) -> u64 {
        if let EntryPayload::Normal(Command(command)) = &payload.0 { command.len() as u64 } else { 0 }
    }
}

fn stored_id(id: LogIdOf<Types>) -> StoredId {
    ((id.leader_id.term, id.leader_id.node_id), id.index)
}

fn log_id(&((term, node_id), index): &StoredId) -> LogIdOf<Types> {
    LogId::new(LeaderId { term, node_id }, index)
}

/// On disk: the kind, a length, and bytes. The members never change here, so a byte for each voter describes them.
#[derive(Clone, Debug)]
struct Payload(PayloadOf<Types>);

impl Encode for Payload {
    fn encode<W: Write>(&self, mut to: W) -> io::Result<usize> {
        let (kind, bytes): (u8, &[u8]) = match &self.0 {
            EntryPayload::Blank => (0, &[]),
            EntryPayload::Normal(Command(command)) => (1, command),
            EntryPayload::Membership(members) => (2, &members.voter_ids().map(|id| id as u8).collect::<Vec<_>>()),
        };
        let head = (kind, bytes.len() as u32).encode(&mut to)?;
        to.write_all(bytes)?;
        Ok(head + bytes.len())
    }
}

impl Decode for Payload {
    fn decode<R: Read>(from: R) -> io::Result<Payload> {
        Ok(Payload(match <(u8, Vec<u8>)>::decode(from)? {
            (0, _) => EntryPayload::Blank,
            (1, command) => EntryPayload::Normal(Command(command.into())),
            (2, ids) => EntryPayload::Membership(Membership::new_with_defaults(
                vec![ids.into_iter().map(u64::from).collect()],
                [],
            )),
            (kind, _) => return Err(io::Error::other(format!("an entry has the unknown kind {kind}"))),
        }))
    }
}
