//! Keeps all files in a backup directory within one history (decision 53).
//!
//! A *head* is a small file whose name has a sequence number and a [`Place`]. Before a writer adds a file, it checks that it
//! descends from the newest heads, writes a head with its own place, and lists the heads again. Of two writers that have
//! diverged, at least one then sees the other's head, and moves to another directory. So a restore can combine any files in a
//! directory, and retention only removes files of its own past.
//!
//! This needs no conditional write, only a listing that shows every finished write.

mod files;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::Duration;

use kontiki_history::Place;

use self::files::{Head, Listed};
use crate::destination::{Destination, DestinationError};

const DIRECTORY: &str = "heads/";
/// Writers of the same cluster can overtake each other, and then try again.
const ATTEMPTS: usize = 16;
/// A writer may prune its places after this many heads.
const PRUNING_INTERVAL: u64 = 32;

/// The state of a cluster that writes backups.
pub trait Writer {
    type Error: From<DestinationError>;

    /// Whether the state is known to descend from all of these places. The answer must be from after they were listed.
    fn descends_from(&self, places: &[Place]) -> Result<bool, Self::Error>;
    /// A place that covers the file to be written, and all places that were confirmed. `None` if the state has no history.
    fn place(&self) -> Result<Option<Place>, Self::Error>;
    /// A random number for a name.
    fn nonce(&self) -> u64;

    /// Called now and then, so that a writer that stores each place can delete old ones. The directory needs the `newest`.
    fn prune(&self, _newest: &[Place]) {}

    /// The ID of the member or store that writes, for people. `None` for a command.
    fn id(&self) -> Option<NonZeroU64> {
        None
    }
}

/// Whose files a directory has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Ownership {
    /// They are all from the writer's past.
    Own,
    /// Some are from a history that the writer does not share, or no longer remembers.
    Foreign,
    /// There is no head: the directory is empty, or its files are from a release without heads.
    Unrecorded,
}

/// The heads of one directory.
pub struct Heads<'d> {
    destination: &'d dyn Destination,
    path: String,
}

impl<'d> Heads<'d> {
    pub fn of(destination: &'d dyn Destination, directory: &str) -> Heads<'d> {
        Heads { destination, path: format!("{directory}/{DIRECTORY}") }
    }

    fn list(&self) -> Result<Listed, DestinationError> {
        Listed::read(self.destination, &self.path)
    }

    /// Lists the heads. `None` if the writer does not descend from the newest ones.
    fn list_own<W: Writer>(&self, writer: &W) -> Result<Option<Listed>, W::Error> {
        let listed = self.list()?;
        let is_own = listed.heads.is_empty() || writer.descends_from(&listed.newest())?;
        Ok(is_own.then_some(listed))
    }

    /// Whether the directory has any heads.
    pub fn exist(&self) -> Result<bool, DestinationError> {
        Ok(!self.list()?.heads.is_empty())
    }

    /// The member or store that has written here last, unless the newest heads are from commands.
    pub fn last_writer(&self) -> Result<Option<NonZeroU64>, DestinationError> {
        let signed = self.list()?.heads.into_iter().filter(|head| head.writer.is_some());
        Ok(signed.max_by_key(|head| head.sequence).and_then(|head| head.writer))
    }

    /// Finds out whether a writer may continue the directory. This writes nothing.
    pub fn ownership<W: Writer>(&self, writer: &W) -> Result<Ownership, W::Error> {
        Ok(match self.list_own(writer)? {
            None => Ownership::Foreign,
            Some(listed) if listed.heads.is_empty() => Ownership::Unrecorded,
            Some(_) => Ownership::Own,
        })
    }

    /// Records that a file with the writer's present state follows. After [`Ownership::Foreign`], it must not be written.
    pub fn advance<W: Writer>(&self, writer: &W) -> Result<Ownership, W::Error> {
        let mut needed: Option<Place> = None;
        for _ in 0..ATTEMPTS {
            let Some(listed) = self.list_own(writer)? else { return Ok(Ownership::Foreign) };
            if needed.is_some_and(|needed| listed.reaches(needed)) {
                self.remove_old(&listed, writer);
                return Ok(Ownership::Own);
            }
            let Some(place) = writer.place()? else {
                return Ok(if listed.heads.is_empty() { Ownership::Unrecorded } else { Ownership::Foreign });
            };
            if listed.reaches(place) {
                return Ok(Ownership::Own);
            }
            needed.get_or_insert(place);
            let head = Head {
                sequence: listed.sequence().saturating_add(1),
                writer: writer.id(),
                nonce: writer.nonce(),
                place,
            };
            self.destination.write(&listed.path_for(&self.path, &head), b"\n")?;
        }
        let problem =
            std::io::Error::other("the files that were written do not appear in the listing, or others replace them");
        Err(DestinationError::failed("update", self.destination.show(&self.path), problem).into())
    }

    fn remove_old(&self, listed: &Listed, writer: &impl Writer) {
        let kept = listed.oldest_kept();
        let mut old = listed.paths.iter().filter(|(sequence, _)| *sequence < kept);
        // A head that stays does no harm, and some destinations forbid deletion.
        drop(old.try_for_each(|(_, path)| self.destination.remove(path)));
        if listed.sequence().is_multiple_of(PRUNING_INTERVAL) {
            writer.prune(&listed.newest());
        }
    }
}

/// Notices writes to the directories of other branches.
#[derive(Debug, Default)]
pub struct OtherWriters {
    /// The end of each directory, and when it was last seen to grow.
    seen: BTreeMap<String, (End, Option<Duration>)>,
}

/// The last sequence number of a directory's heads, and the name of its last backup file. An idle etcd store adds backups, but
/// no heads.
#[derive(Clone, Debug, PartialEq, Eq)]
struct End(u64, Option<String>);

impl End {
    fn of(destination: &dyn Destination, directory: &str) -> Result<End, DestinationError> {
        let backups = destination.list(&format!("{directory}/backups/"))?.files;
        let sequence = Heads::of(destination, directory).list()?.sequence();
        Ok(End(sequence, backups.into_iter().map(|(name, _)| name).max()))
    }

    fn is_after(&self, earlier: &End) -> bool {
        self.0 > earlier.0 || self.1 > earlier.1
    }
}

impl OtherWriters {
    /// A writer counts for this long after its last file.
    const ACTIVE_FOR: Duration = Duration::from_secs(15 * 60);

    /// Looks at the directories of the cluster's other branches, and returns one that has grown recently. One that cannot be
    /// listed, as when it belongs to another user, must not keep the cluster from making its own backups.
    pub fn find(&mut self, destination: &dyn Destination, directories: &[String], now: Duration) -> Option<String> {
        self.seen.retain(|directory, _| directories.contains(directory));
        for directory in directories {
            let end = End::of(destination, directory);
            let end = end.inspect_err(|error| tracing::warn!(%error, "cannot check another branch of the backups"));
            let Ok(end) = end else { continue };
            let seen = self.seen.entry(directory.clone()).or_insert_with(|| (end.clone(), None));
            if end.is_after(&seen.0) {
                *seen = (end, Some(now));
            }
        }
        let is_recent = |grown: Duration| now.saturating_sub(grown) < OtherWriters::ACTIVE_FOR;
        let active = self.seen.iter().find(|(_, (_, grown))| grown.is_some_and(is_recent));
        active.map(|(directory, _)| destination.show(directory))
    }
}
