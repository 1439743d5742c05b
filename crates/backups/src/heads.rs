//! Keeps all files in a backup directory within one history (decision 53).
//!
//! A *head* is a small file whose name has a sequence number and a [`Place`]. Before a writer adds a file, it checks that it
//! descends from the newest heads, writes a head with its own place, and lists the heads again. Of two writers that have
//! diverged, at least one then sees the other's head, and moves to another directory. So a restore can combine any files in a
//! directory, and retention only removes files of its own past.
//!
//! This needs no conditional write, only a listing that shows every finished write.

mod files;
mod other_writers;
#[cfg(test)]
mod tests;

use std::num::NonZeroU64;

use kontiki_history::Place;

use self::files::{Head, Listed};
pub use self::other_writers::{OtherWriters, SecondWriter};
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

    /// Whoever descends from these places owns the directory. There are as few as possible, for a caller that knows only the
    /// end of its history.
    pub fn last_places(&self) -> Result<Vec<Place>, DestinationError> {
        let listed = self.list()?;
        let highest = listed.sequence();
        let with_number = |number: u64| listed.heads.iter().filter(move |head| head.sequence == number);
        // If only one head has the number before, the writers of the highest number have descended from it.
        if with_number(listed.oldest_kept()).count() > 1 {
            return Ok(listed.newest());
        }
        Ok(with_number(highest).map(|head| head.place).collect())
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
            std::io::Error::other("newly written files are missing from the listing, or keep being superseded");
        Err(DestinationError::failed("update", self.destination.show(&self.path), problem).into())
    }

    /// Adds a head from which nobody descends, so that every writer moves to another directory.
    pub fn seal(&self, writer: &impl Writer) -> Result<(), DestinationError> {
        let listed = self.list()?;
        let head = Head {
            sequence: listed.sequence().saturating_add(1),
            writer: None,
            nonce: writer.nonce(),
            place: Place { index: 0, timeline: writer.nonce() },
        };
        self.destination.write(&listed.path_for(&self.path, &head), b"\n")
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
