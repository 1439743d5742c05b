//! What the threads that make a member's backups share.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use kontiki_backups::Host;
use kontiki_backups::heads::{Ownership, Writer};
use kontiki_backups::scheduler::Schedule;
use kontiki_history::Place;
use kontiki_store::Store;
use kontiki_sync::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::bug::{self, planted};
use crate::error::BackupError;
use crate::names::Timeline;
use crate::notes::Journal;
use crate::progress::Progress;
use crate::repository::legacy::claim_files::Claim;
use crate::repository::{Repository, Standing};
use crate::segment::{Draft, Encoded, Record};
use crate::tail::Tail;

/// How often the threads look for work.
pub const TICK: Duration = Duration::from_millis(100);
/// The memory for the newest changes of the default tenant.
const TAIL_BYTES: usize = 32 << 20;

/// Where and when a member makes backups.
#[derive(Clone, Debug)]
pub struct BackupSettings {
    pub schedule: Schedule,
    /// True if the member also makes backups while it does not lead.
    pub by_all: bool,
}

/// The state of a member's backups.
pub struct BackupState {
    /// The member.
    pub store: Store,
    /// Its process.
    pub host: Host,
    pub schedule: Schedule,
    /// True if the member also makes backups while it does not lead.
    pub by_all: bool,
    /// When it began to look after backups.
    pub started_ms: u64,
    /// What it has in memory of the change log.
    pub log: Arc<ChangeLog>,
    /// The tenant whose store this is, unless it is the default tenant.
    pub tenant: Option<Arc<kontiki_store::tenants::Record>>,
    /// For a tenant, says whether its directory still belongs to this cluster.
    pub cluster_check: Option<ClusterCheck>,
    /// For the default tenant, waits until the other tenants permit a file in a directory.
    pub tenants_check: Option<TenantsCheck>,
    /// True when the member stops.
    pub stopping: watch::Sender<bool>,
    /// Only that of the default tenant is read.
    pub progress: Progress,
}

/// See [`BackupState::cluster_check`].
pub type ClusterCheck = Box<dyn Fn() -> Result<bool, BackupError> + Send + Sync>;
/// See [`BackupState::tenants_check`].
pub type TenantsCheck = Box<dyn Fn(&BackupState, &Repository) -> Result<(), BackupError> + Send + Sync>;

/// The part of a change log that is in memory. It does not refer to its store, so it does not keep a tenant open.
pub struct ChangeLog {
    /// The newest changes.
    pub tail: Tail,
    /// The newest changes of users, roles and leases.
    pub journal: Journal,
    /// Where this member adds its files.
    pub chosen: Mutex<Option<Chosen>>,
    /// The last revision that the files of the chosen timeline should reach.
    pub saved: AtomicI64,
    /// True if the claim should be checked at once.
    pub doubts_claim: AtomicBool,
}

impl ChangeLog {
    /// The limits are those of the [`Tail`] and the [`Journal`].
    pub fn new(host: &Host, tail_bytes_max: usize, note_bytes_max: usize) -> ChangeLog {
        ChangeLog {
            tail: Tail::new(host, tail_bytes_max),
            journal: Journal::new(host, note_bytes_max),
            chosen: Mutex::default(),
            saved: AtomicI64::default(),
            doubts_claim: AtomicBool::default(),
        }
    }
}

/// An unbroken time in which this member is responsible for the backups: its term as the leader, or zero for always.
pub type Duty = u64;

/// Where a member adds its files.
#[derive(Clone)]
pub struct Chosen {
    /// The duty in which it was chosen.
    pub duty: Duty,
    /// The directory.
    pub repository: Repository,
    /// The claim to it. There is none if the writer has timelines, or if the directory has no lineage.
    pub claim: Option<Claim>,
    /// The timeline.
    pub timeline: Timeline,
}

impl BackupState {
    pub fn new(host: Host, settings: &BackupSettings, store: &Store) -> BackupState {
        BackupState {
            store: store.clone(),
            schedule: settings.schedule.clone(),
            by_all: settings.by_all,
            started_ms: host.time_of_day_ms(),
            log: Arc::new(ChangeLog::new(&host, TAIL_BYTES, usize::MAX)),
            tenant: None,
            cluster_check: None,
            tenants_check: None,
            stopping: watch::Sender::default(),
            progress: Progress::default(),
            host,
        }
    }

    /// A random number for a name.
    pub fn random(&self) -> u32 {
        self.host.entropy.draw() as u32
    }

    /// The members whose backups this one must not remove. If all make backups, each has its own retention.
    pub fn other_writers(&self) -> Vec<u64> {
        let own = self.store.status().member_id;
        self.store.members().into_iter().map(|member| member.id).filter(|id| self.by_all && *id != own).collect()
    }

    /// The ID of the cluster's lineage. None for a moment after a start, and while it has members of an earlier
    /// version.
    pub fn lineage(&self) -> Option<u64> {
        self.store.history().map(|lineage| lineage.get())
    }

    /// The current duty, if this member has one.
    pub fn duty(&self) -> Option<Duty> {
        BackupState::duty_in(&self.store, self.by_all)
    }

    /// The same for any store.
    pub fn duty_in(store: &Store, by_all: bool) -> Option<Duty> {
        let leadership = *store.leadership().borrow();
        let duty = if by_all { Some(0) } else { leadership.is_leader.then_some(leadership.term) };
        duty.filter(|_| *store.caught_up().borrow())
    }

    /// The last choice.
    pub fn chosen(&self) -> MutexGuard<'_, Option<Chosen>> {
        self.log.chosen.lock()
    }

    /// The last choice, if it was made in this duty and for this lineage.
    pub fn current(&self) -> Option<Chosen> {
        let chosen = self.chosen().clone()?;
        let lineage = chosen.repository.name.branch.map(|branch| branch.lineage);
        (self.duty() == Some(chosen.duty) && self.lineage() == lineage).then_some(chosen)
    }

    /// Waits until the member has everything that the cluster has committed.
    pub fn catch_up(&self) -> Result<(), BackupError> {
        Ok(self.host.wait(self.store.read_barrier())??)
    }

    /// Looks if the member may still write to its directory.
    pub fn standing(&self, chosen: &Chosen) -> Result<Standing, BackupError> {
        let repository = &chosen.repository;
        let claimed = chosen.claim.map(|claim| claim.standing(repository)).transpose()?;
        // Clusters without a lineage share their directory.
        if repository.name.branch.is_none() || claimed.is_some_and(|it| it != Standing::Held) {
            return Ok(claimed.unwrap_or(Standing::Held));
        }
        Ok(match repository.heads().ownership(self)? {
            Ownership::Own => Standing::Held,
            // Without a claim, the member has written a head, which has been removed.
            Ownership::Unrecorded if claimed.is_some() => Standing::Held,
            Ownership::Unrecorded | Ownership::Foreign => Standing::Replaced,
        })
    }

    /// Records in a directory that a file with the member's state follows. Call this after reading the file's content from the
    /// store. False if the directory has files of another history; the member then chooses again.
    pub fn may_add_to(&self, repository: &Repository) -> Result<bool, BackupError> {
        self.tenants_check.as_ref().map_or(Ok(()), |check| check(self, repository))?;
        // Clusters without a lineage share their directory.
        let is_own = repository.name.branch.is_none() || repository.heads().advance(self)? != Ownership::Foreign;
        // After the head, so that a copy that takes over the cluster's settings later than this check finds that head.
        if is_own && self.cluster_check.as_ref().map_or(Ok(true), |check| check())? {
            return Ok(true);
        }
        self.chosen().take_if(|chosen| chosen.repository.name == repository.name);
        Ok(false)
    }

    /// The random numbers of the members' data directories, beginning with this member's.
    pub fn incarnations(&self) -> Result<Vec<u64>, BackupError> {
        self.host.wait(self.store.incarnations())?.ok_or(BackupError::NotTakingPart)
    }

    /// A timeline that no other cluster has.
    pub fn new_timeline(&self) -> Result<Timeline, BackupError> {
        let founder = match &self.tenant {
            Some(tenant) => tenant.id,
            None => self.incarnations()?[0],
        };
        Ok(Timeline { founder, random: self.random() })
    }

    /// Revisions that the member still has, for at most one segment. None if the first one is compacted.
    pub fn past_records(&self, first: i64, last: i64, time: u64) -> Result<Option<Vec<Encoded>>, BackupError> {
        let reader = self.store.reader();
        let drafts = Draft::of_history(&reader, first, last).inspect_err(|error| self.store.read_failed(error))?;
        Ok(drafts.map(|drafts| drafts.into_iter().map(|draft| draft.finish(&reader, time, true)).collect()))
    }

    /// The fingerprint of a revision, unless it is compacted.
    pub fn fingerprint(&self, revision: i64) -> Result<Option<String>, BackupError> {
        if revision == 1 {
            return Ok(Some(Record::default().fingerprint())); // every cluster begins with it, and it has no changes
        }
        let drafts = Draft::of_history(&self.store.reader(), revision, revision);
        Ok(drafts.inspect_err(|error| self.store.read_failed(error))?.map(|drafts| drafts[0].fingerprint()))
    }

    /// True when the member stops.
    pub fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Waits for some time. Returns false, and at once, when the member stops.
    pub fn pause(&self, time: Duration) -> bool {
        let mut stopping = self.stopping.subscribe();
        let stopped = async { drop(stopping.wait_for(|is_stopping| *is_stopping).await) };
        self.host.wait(self.host.within(time, stopped)) == Ok(None)
    }

    /// Logs and counts a failure, unless the stop of the member caused it.
    pub fn failed(&self, what: &str, problem: &dyn std::fmt::Display) {
        if !self.is_stopping() {
            self.store.backups().failures.fetch_add(1, Relaxed);
            let tenant = self.tenant.as_ref().map(|tenant| tenant.name.as_str());
            tracing::warn!(tenant, error = %problem, "{what}");
        }
    }
}

impl Writer for BackupState {
    type Error = BackupError;

    fn descends_from(&self, places: &[Place]) -> Result<bool, BackupError> {
        // Without a quorum, a member can still save its last changes.
        if self.store.timelines().descends_from(places) || planted(bug::HEADS_NOT_CHECKED) {
            return Ok(true);
        }
        self.catch_up()?;
        Ok(self.store.timelines().descends_from(places))
    }

    fn place(&self) -> Result<Option<Place>, BackupError> {
        Ok(self.store.timelines().place())
    }

    fn nonce(&self) -> u64 {
        self.host.entropy.draw()
    }

    fn id(&self) -> Option<NonZeroU64> {
        NonZeroU64::new(self.store.status().member_id)
    }
}
