//! The node's part in its cluster's [feature level](kontiki_engine::level), which includes the formats of a typed application.
//!
//! The identity file holds the level. The file `formats` describes the releases of the application that have run on this
//! directory, so that an incompatible change is found before the node applies anything, even without a cluster.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kontiki_engine::level::{Application, LearnApplication, LevelOptions, LevelPolicy, LevelRecord, Levels};
use kontiki_world::{Clock, Disk};

use crate::checked::{Problem, Reader, replace};
use crate::error::{StartError, io};
use crate::identity::Identity;

pub const FORMATS_FILE: &str = "formats";

/// The formats of a typed application.
pub struct Described {
    pub description: Bytes,
    pub application: Arc<dyn Application>,
    /// The version of the commands that a description stands for.
    pub version_of: fn(&Bytes) -> Option<u16>,
    /// The [baseline](History::baseline) in what a member announces.
    pub baseline_of: fn(&Bytes) -> Option<Bytes>,
}

/// What this node knows about the versions in its cluster.
#[cfg_attr(not(feature = "serde"), allow(dead_code, reason = "only the typed API has formats"))]
pub struct Versions {
    pub levels: Levels,
    /// The description of this application. Empty for the byte-level API.
    pub own: Bytes,
    /// The descriptions of the last release with each version that has run on this directory.
    pub releases: Vec<Bytes>,
    #[cfg(feature = "serde")]
    pub restrictions: crate::restrictions::Cache,
}

/// The releases of the application that have run on a directory.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct History {
    /// The format that this node may write until its cluster has agreed on one: the earliest that it has run or
    /// learned from a peer. So the format is remembered after all members that ran it have been replaced.
    pub baseline: Bytes,
    /// The last release with each version.
    pub releases: Vec<Bytes>,
}

impl History {
    fn read(disk: &dyn Disk, path: &Path) -> Result<History, Problem> {
        let Some(mut reader) = Reader::open(disk, path)? else { return Ok(History::default()) };
        let mut history = History { baseline: reader.next_block()?.unwrap_or_default(), releases: Vec::new() };
        while let Some(release) = reader.next_block()? {
            history.releases.push(release);
        }
        Ok(history)
    }

    fn write(&self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        let mut blocks = [&self.baseline].into_iter().chain(&self.releases);
        replace(disk, path, |writer| blocks.try_for_each(|block| writer.write_block(block))).map(drop)
    }

    fn with(&self, Described { description, application, version_of, .. }: &Described) -> History {
        let is_later = !self.baseline.is_empty() && application.covers(description, &self.baseline);
        let baseline = if is_later { self.baseline.clone() } else { application.written(description) };
        let others = self.releases.iter().filter(|release| version_of(release) != version_of(description));
        History { baseline, releases: others.chain([description]).cloned().collect() }
    }

    /// What a member announces until a format is agreed on: its description, and then the baseline if that differs.
    fn announcement(&self, Described { description, application, .. }: &Described) -> Bytes {
        match self.baseline == application.written(description) {
            true => description.clone(),
            false => [&description[..], &self.baseline].concat().into(),
        }
    }

    /// Adopts a peer's baseline if it is earlier, and returns whether it was.
    fn learn(&mut self, Described { application, baseline_of, .. }: &Described, announced: &Bytes) -> bool {
        let is_earlier =
            |theirs: &Bytes| application.covers(&self.baseline, theirs) && !application.covers(theirs, &self.baseline);
        let Some(earlier) = baseline_of(announced).filter(is_earlier) else { return false };
        self.baseline = earlier;
        true
    }
}

/// Refuses an application that would misread the data in `dir`, or cannot read what its cluster has agreed on. Changes nothing.
pub fn check(disk: &dyn Disk, dir: &Path, level: &LevelRecord, described: &Described) -> Result<History, StartError> {
    let path = dir.join(FORMATS_FILE);
    let history = History::read(disk, &path).map_err(|problem| match problem {
        Problem::Io(source) => io("open", path.display())(source),
        problem => StartError::Storage(format!(
            "{} {problem}: this file describes the application's types. Make sure that you are running the release \
             that last used this data directory, then delete the file and restart",
            path.display()
        )),
    })?;
    let Described { description, application, .. } = described;
    let promised = &level.promised.application;
    let is_too_old = !promised.is_empty() && !application.covers(description, promised);
    let conflict = history.releases.iter().find_map(|release| application.conflict(description, release));
    match conflict.or_else(|| is_too_old.then(|| application.explain(description, promised))) {
        None => Ok(history),
        Some(problem) => Err(StartError::Settings(format!(
            "this release of the application cannot use the data in {}, which has not been changed: {problem}",
            dir.display()
        ))),
    }
}

/// Keeps the baseline in the file at `path` up to date with what the peers announce.
fn learner(mut history: History, described: Described, disk: Arc<dyn Disk>, path: PathBuf) -> LearnApplication {
    Box::new(move |announced| {
        if !history.learn(&described, announced) {
            return None;
        }
        if let Err(error) = history.write(&*disk, &path) {
            tracing::warn!(%error, path = %path.display(), "cannot save the earliest format of the application's commands");
        }
        Some(history.announcement(&described))
    })
}

/// What [`Versions::open`] needs besides the directory.
pub struct Opening {
    pub policy: LevelPolicy,
    pub described: Option<Described>,
    /// The result of [`check`].
    pub history: History,
    pub clock: Arc<dyn Clock>,
    pub boot: u64,
    /// False if the directory is only inspected.
    pub records_release: bool,
}

impl Versions {
    pub fn open(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        identity: &Identity,
        opening: Opening,
    ) -> Result<Versions, StartError> {
        let Opening { policy, described, history: former, clock, boot, records_release } = opening;
        let history = described.as_ref().map_or_else(|| former.clone(), |described| former.with(described));
        let formats = dir.join(FORMATS_FILE);
        if records_release && history != former {
            history.write(&**disk, &formats).map_err(io("write", formats.display()))?;
        }
        // Nothing else changes the identity once the engine runs.
        let identity_disk = Arc::clone(disk);
        let path = dir.join("identity");
        let mut saved = identity.clone();
        let save = move |level: &LevelRecord| {
            saved.level = level.clone();
            saved.write(&*identity_disk, &path).map_err(io::Error::other)
        };
        let mut options = LevelOptions::new(policy, identity.level.clone(), Box::new(save), boot);
        options.clock = Some(clock);
        let releases = history.releases.clone();
        let own = described.as_ref().map(|described| described.description.clone()).unwrap_or_default();
        if let Some(described) = described {
            let is_agreed = !identity.level.committed.application.is_empty();
            options.supported.application = if is_agreed { own.clone() } else { history.announcement(&described) };
            options.application = Some(Arc::clone(&described.application));
            options.learn = Some(learner(history, described, Arc::clone(disk), formats));
        }
        Ok(Versions::new(Levels::new(identity.member, options), own, releases))
    }

    fn new(levels: Levels, own: Bytes, releases: Vec<Bytes>) -> Versions {
        Versions {
            levels,
            own,
            releases,
            #[cfg(feature = "serde")]
            restrictions: Default::default(),
        }
    }

    #[cfg(test)]
    pub fn for_test() -> Versions {
        let options = LevelOptions::new(LevelPolicy::default(), LevelRecord::default(), Box::new(|_| Ok(())), 0);
        Versions::new(Levels::new(kontiki_raft::NodeId(1), options), Bytes::new(), Vec::new())
    }
}
