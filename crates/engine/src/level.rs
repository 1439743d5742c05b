//! The feature level, which makes sure that a cluster uses only what all of its members understand (decision 52).
//!
//! Each member *supports* the levels up to that of its release. The level of a cluster rises in three steps:
//!
//! 1. A member *offers* the highest level that all members support, unless the operator holds the level.
//! 2. When all members offer a level, a member *promises* it. The promise is durable, and from then on the member's data
//!    directory refuses a binary that does not support the level.
//! 3. When all members have promised a level, it is *committed*, and its features may be used.
//!
//! A member sends a peer no data until the peer has shown that it supports what the member has
//! promised, and that it has promised what is committed. So a new member must adopt the level before it receives data, and
//! an old binary receives none. A release without levels never answers, and therefore counts as level 0.
//!
//! An application can attach the format of its own commands to the level, which then rises in the same way. The
//! answers can also carry the members' wall clocks.

pub(crate) mod gate;
pub(crate) mod link;
pub(crate) mod message;
mod order;
mod status;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use kontiki_raft::NodeId;
use kontiki_sync::{Mutex, MutexGuard};
pub use kontiki_transport::{SUPPORTED_LEVEL, releases_supporting};
use kontiki_world::Clock;

use self::gate::Gate;
pub use self::order::{Application, Level, LevelRecord};
pub use self::status::{LevelStatus, LevelTooLow, MemberLevel, Support};

/// How often [`Levels::require`] checks the level while it waits.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Replaces a member's record, atomically and durably. The place of the record must stop releases without levels.
pub type SaveRecord = Box<dyn FnMut(&LevelRecord) -> io::Result<()> + Send>;

/// Is shown a peer's [`Level::application`], and returns a new one for this process if it has learned something from it.
pub type LearnApplication = Box<dyn FnMut(&Bytes) -> Option<Bytes> + Send>;

/// How far a member lets the level rise. By default, that is as far as this release supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelPolicy {
    /// The highest level that the process supports. Only simulations change it. With 0, the process behaves like a release
    /// without levels.
    pub supported: u32,
    /// True if the operator holds the level, so that it does not rise.
    pub is_held: bool,
}

impl Default for LevelPolicy {
    fn default() -> LevelPolicy {
        LevelPolicy { supported: SUPPORTED_LEVEL, is_held: false }
    }
}

/// What a member needs to take part in its cluster's feature level.
#[non_exhaustive]
pub struct LevelOptions {
    /// The highest level that this process supports.
    pub supported: Level,
    /// True if the operator holds the level, so that it does not rise.
    pub is_held: bool,
    /// Compares the [`Level::application`] parts. Without it, they are ignored.
    pub application: Option<Arc<dyn Application>>,
    /// Called for each new description of a member, until the cluster has committed a format.
    pub learn: Option<LearnApplication>,
    /// The clock whose time of day this member tells its peers. It must also be the engine's clock.
    pub clock: Option<Arc<dyn Clock>>,
    /// The record that was saved last.
    pub record: LevelRecord,
    /// Saves the record.
    pub save: SaveRecord,
    /// A number that differs between the starts of this member.
    pub boot: u64,
}

impl LevelOptions {
    /// Options for a member without an application.
    #[must_use]
    pub fn new(policy: LevelPolicy, record: LevelRecord, save: SaveRecord, boot: u64) -> LevelOptions {
        let LevelPolicy { supported, is_held } = policy;
        LevelOptions {
            supported: Level::number(supported),
            is_held,
            application: None,
            learn: None,
            clock: None,
            record,
            save,
            boot,
        }
    }
}

impl fmt::Debug for LevelOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LevelOptions").field("record", &self.record).finish_non_exhaustive()
    }
}

/// A member's view of its cluster's feature level. [`Engine::use_levels`](crate::Engine::use_levels) keeps it current.
/// Clones refer to the same view.
#[derive(Clone)]
pub struct Levels(Arc<Shared>);

struct Shared {
    gate: Mutex<Gate>,
    generation: AtomicU64,
}

impl Levels {
    /// Creates the view of member `id`. The caller must have checked that the process supports the level in the record.
    #[must_use]
    pub fn new(id: NodeId, options: LevelOptions) -> Levels {
        Levels(Arc::new(Shared { gate: Mutex::new(Gate::new(id, options)), generation: AtomicU64::new(0) }))
    }

    pub(crate) fn gate(&self) -> MutexGuard<'_, Gate> {
        self.0.gate.lock()
    }

    /// A number that changes whenever this view may have. Reading it takes no lock, so it can guard a cache.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.0.generation.load(Acquire)
    }

    pub(crate) fn advance_generation(&self) {
        self.0.generation.fetch_add(1, Release);
    }

    /// What the other members' wall clocks show at `now`, in milliseconds since 1970, according to their last answers.
    #[must_use]
    pub fn peer_clocks(&self, now: Duration) -> Vec<u64> {
        self.gate().peer_clocks(now)
    }

    /// Asks all members for new answers.
    pub fn refresh(&self) {
        self.gate().refresh();
    }

    /// The levels that this member has promised, and knows to be committed.
    #[must_use]
    pub fn record(&self) -> LevelRecord {
        self.gate().record().clone()
    }

    /// The level of the cluster and of each member.
    #[must_use]
    pub fn status(&self) -> LevelStatus {
        self.gate().status()
    }

    /// Whether a level is committed.
    #[must_use]
    pub fn is_committed(&self, level: u32) -> bool {
        self.gate().record().committed.number >= level
    }

    /// Checks that a level is committed.
    ///
    /// # Errors
    /// If it is not. The error names the members that keep the level from rising.
    pub fn check(&self, level: u32) -> Result<(), LevelTooLow> {
        let gate = self.gate();
        if gate.record().committed.number >= level {
            return Ok(());
        }
        Err(LevelTooLow { needed: level, status: gate.status() })
    }

    /// Like [`Levels::check`], but waits up to `timeout` while the level may be about to rise, as it is in a new cluster.
    ///
    /// # Errors
    /// If the level is not committed.
    pub async fn require(&self, level: u32, clock: &dyn Clock, timeout: Duration) -> Result<(), LevelTooLow> {
        let deadline = clock.now() + timeout;
        loop {
            match self.check(level) {
                Err(error) if !error.needs_operator() && clock.now() < deadline => {}
                result => return result,
            }
            clock.sleep_until(clock.now() + POLL_INTERVAL).await;
        }
    }
}

impl fmt::Debug for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Levels").finish_non_exhaustive()
    }
}
