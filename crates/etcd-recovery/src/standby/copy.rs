//! Copies a snapshot of the source into a standby: at the beginning, and whenever the source has compacted revisions that
//! the standby lacks.
//!
//! A copy only moves forward. It adds the versions after the standby's revision, so an interrupted copy continues with
//! another snapshot, and a standby that has fallen behind receives only what has changed.

use std::time::Duration;

use kontiki_code_size::CollectTree;
use kontiki_kv::KeyValue;
use kontiki_kv::standby::{Action, Phase, Replay, Revision};

use super::changes::bytes_of;
use super::error::StandbyError;
use super::gap::lost_deletions;
use super::history::{self, Continuity};
use super::pair::{Pair, State};
use super::remote::{CallError, Remote, Snapshot};
use super::reports::Progress;
use super::{mirror, scope};

/// How long a batch is tried again before the snapshot is given up.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);
/// While the standby lacks room, no snapshot is downloaded for this long. Then the source may have shrunk.
const ROOM_RECHECK: Duration = Duration::from_secs(300);
const SAY_EVERY: Duration = Duration::from_secs(10);

pub(super) async fn copy<R: Remote>(
    pair: &Pair<R>,
    progress: &Progress,
    assumes_same_source: bool,
) -> Result<(), StandbyError> {
    let State { record, revision } = pair.state().await?;
    let prefix = &record.prefix;
    let head = pair.source_revision_from(revision).await?;
    let (lacking, since) = progress.lacking_room.get();
    if pair.clock.now() < since + ROOM_RECHECK {
        check_room(pair, lacking).await?;
    }
    // The mark must not be newer than the users and roles that it stands for.
    let mark = mirror::accounts_mark(pair).await?;
    pair.say(format!("copying a snapshot of the source, which is at revision {head}"));
    let mut snapshot = pair.source.snapshot().await.map_err(StandbyError::at_source)?;
    let is_same_source = history::advance(pair, record.epoch).await? == Continuity::Recorded || assumes_same_source;
    let contents = snapshot.contents().clone();
    let floor = contents.compacted.max(0);

    let is_compacted_past = revision > 1 && revision < floor;
    let deletions = if is_compacted_past {
        lost_deletions(pair, &mut snapshot, prefix, (revision, floor), is_same_source).await?
    } else {
        Vec::new()
    };
    if record.phase == Phase::Following {
        // A copy that cannot finish would replace a usable state with an unusable one.
        let bytes = bytes_after(&mut snapshot, prefix, revision).await.map_err(StandbyError::at_source)?;
        let room = check_room(pair, bytes).await;
        progress.lacking_room.set((if room.is_err() { bytes } else { 0 }, pair.clock.now()));
        if room.is_err() && is_compacted_past {
            // The source has discarded this history too, and it may be what fills the standby.
            pair.apply(record.epoch, Action::Compact { revision }).await?;
        }
        room?;
    }
    // A new epoch keeps out any other follower, whose snapshot may have different holes.
    let epoch = pair.new_epoch();
    pair.apply(record.epoch, Action::BeginCopy { floor, next_epoch: epoch }).await?;
    if pair.persist(PATIENCE, async || pair.state().await).await?.revision != revision {
        return Err(kontiki_kv::standby::Refusal::Superseded.into());
    }
    // The users come first, so that the keys are never without their protection.
    let (wanted, mark) = mirror::accounts_for_standby(pair, prefix, contents.accounts, mark).await?;
    let accounts = Action::Accounts { accounts: Some(wanted), mark };
    pair.persist(PATIENCE, async || pair.apply(epoch, accounts.clone()).await).await?;

    let mut writer = Writer::new(pair, progress, epoch, revision, head);
    let mut current = Revision { revision: revision + 1, changes: deletions };
    let mut last = contents.revision.max(floor);
    loop {
        let versions = snapshot.next_versions().await.map_err(StandbyError::at_source)?;
        let Some(newest) = versions.last() else { break };
        last = last.max(newest.mod_revision);
        for version in versions.into_iter().filter(|it| it.mod_revision > revision && scope::includes(prefix, it)) {
            if version.mod_revision != current.revision {
                let next = Revision { revision: version.mod_revision, changes: Vec::new() };
                writer.add(std::mem::replace(&mut current, next)).await?;
            }
            current.changes.push(version);
        }
    }
    if last < head {
        let problem = format!("the snapshot ends at revision {last}, although the source has reached revision {head}");
        return Err(StandbyError::at_source(CallError::Unavailable(problem)));
    }
    writer.add(current).await?;
    writer.flush(last).await?;

    let leases = contents.leases.into_iter().collect_map();
    pair.persist(PATIENCE, async || mirror::set_leases(pair, epoch, prefix, &leases).await).await?;
    pair.apply(epoch, Action::FinishCopy).await?;
    pair.say(format!("the copy is complete at revision {last}"));
    Ok(())
}

async fn check_room<R: Remote>(pair: &Pair<R>, bytes: u64) -> Result<(), StandbyError> {
    let room = pair.status().await?.room_bytes;
    if room < bytes { Err(StandbyError::NoRoom(bytes - room)) } else { Ok(()) }
}

/// An estimate of the space that the versions after a revision take.
async fn bytes_after(snapshot: &mut impl Snapshot, prefix: &[u8], revision: i64) -> Result<u64, CallError> {
    let mut bytes = 0;
    loop {
        let versions = snapshot.next_versions().await?;
        if versions.is_empty() {
            snapshot.rewind();
            return Ok(bytes);
        }
        let new = versions.iter().filter(|it| it.mod_revision > revision && scope::includes(prefix, it));
        bytes += new.map(|it| (size_of::<KeyValue>() + it.key.len() + it.value.len()) as u64).sum::<u64>();
    }
}

/// Sends revisions in batches.
struct Writer<'w, R> {
    pair: &'w Pair<R>,
    progress: &'w Progress,
    epoch: u64,
    /// The source's revision, for messages.
    head: i64,
    batch: Replay,
    bytes: usize,
    said: Duration,
}

impl<'w, R: Remote> Writer<'w, R> {
    fn new(pair: &'w Pair<R>, progress: &'w Progress, epoch: u64, after: i64, head: i64) -> Self {
        let batch = Replay { after, revisions: Vec::new(), until: after };
        Writer { pair, progress, epoch, head, batch, bytes: 0, said: pair.clock.now() }
    }

    async fn add(&mut self, revision: Revision) -> Result<(), StandbyError> {
        if revision.changes.is_empty() {
            return Ok(());
        }
        let bytes = bytes_of(&revision);
        if self.bytes > 0 && self.bytes + bytes > self.pair.batch_bytes() {
            self.flush(self.batch.until).await?;
        }
        self.bytes += bytes;
        self.batch.until = revision.revision;
        self.batch.revisions.push(revision);
        Ok(())
    }

    async fn flush(&mut self, until: i64) -> Result<(), StandbyError> {
        let next = Replay { after: until, revisions: Vec::new(), until };
        let batch = Replay { until, ..std::mem::replace(&mut self.batch, next) };
        let pair = self.pair;
        pair.persist(PATIENCE, async || pair.apply(self.epoch, Action::Replay(batch.clone())).await).await?;
        self.bytes = 0;
        self.progress.copied(until);
        if pair.clock.now() >= self.said + SAY_EVERY {
            self.said = pair.clock.now();
            pair.say(format!("copied up to revision {until} of {}", self.head.max(until)));
        }
        Ok(())
    }
}
