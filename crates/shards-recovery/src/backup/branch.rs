//! Finds the directory that has this cluster's own past, and records each file there before it is written. This blocks.
//!
//! A timestamp cannot identify a state, because a copy of the cluster reaches the same timestamps. So for each file, the writer
//! commits a random ID in placement, which is the [place](Place) of its [head](kontiki_backups::heads). A cluster descends from
//! exactly the places that its placement has. That also tells apart machines that were cloned while they ran.
//!
//! Every transaction up to the file's timestamp must have been decided before that. A copy that is taken later has the ID, and
//! must not be able to decide one of them differently.

use std::num::NonZeroU64;

use bytes::Bytes;
use kontiki_backups::heads::{Ownership, Writer};
use kontiki_code_size::ColdSort;
use kontiki_history::Place;
use kontiki_shards::{Client, Error, Placement, Request, Response, Setting, Span, StoreId};

use crate::error::BackupError;
use crate::repository::Repository;

const PLACES: &str = "/kontiki/backups/places/";
/// A directory needs only its last two places. The others let the cluster continue a recent copy of the directory.
const PLACES_PER_DIRECTORY: usize = 1_000;
/// Removes the places of directories that are no longer used.
const PLACES_MAX: usize = 5_000;
/// A leader change interrupts a write to placement, so it is attempted this often.
const WRITE_ATTEMPTS: u32 = 4;

/// Who writes a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Author {
    Store(StoreId),
    #[default]
    Command,
}

/// A cluster, as the writer of a directory.
pub struct Branches<'c> {
    /// Any branch of the cluster.
    pub repository: &'c Repository,
    pub client: &'c Client,
    pub author: Author,
}

fn key_of(id: u64) -> Bytes {
    Bytes::from(format!("{PLACES}{id:016x}"))
}

/// The index of a place is the revision that has created its setting.
fn place_of(setting: &Setting) -> Option<Place> {
    let name = str::from_utf8(&setting.key).ok()?.rsplit('/').next()?;
    Some(Place { index: setting.created, timeline: u64::from_str_radix(name, 16).ok()? })
}

impl Branches<'_> {
    fn call(&self, request: Placement) -> Result<Response, BackupError> {
        Ok(self.repository.host.wait(self.client.call(Request::Placement(request)))??)
    }

    fn settings(&self, span: Span) -> Result<Vec<Setting>, BackupError> {
        match self.call(Placement::Settings(span))? {
            Response::Settings(_, settings) => Ok(settings),
            _ => Err(BackupError::UnexpectedResponse),
        }
    }

    /// The directory that the cluster may continue, if there is one. It is usually still the same.
    pub fn find_own(&self) -> Result<Option<Repository>, BackupError> {
        if self.repository.heads().ownership(self)? == Ownership::Own {
            return Ok(Some(self.repository.clone()));
        }
        let mut unrecorded = Some(self.repository.with_branch(1));
        for branch in self.repository.branches()?.into_iter().rev() {
            let candidate = self.repository.with_branch(branch);
            match candidate.heads().ownership(self)? {
                Ownership::Own => return Ok(Some(candidate)),
                Ownership::Foreign if branch == 1 => unrecorded = None,
                // Earlier releases write only to the first directory.
                Ownership::Foreign | Ownership::Unrecorded => {}
            }
        }
        Ok(unrecorded)
    }

    /// The directory for the next files.
    pub fn select(&self) -> Result<Repository, BackupError> {
        if let Some(own) = self.find_own()? {
            return Ok(own);
        }
        let new = self.unused()?;
        tracing::warn!(
            directory = new.destination.show(&new.directory()),
            "the existing backups are from a copy of this cluster, or from before a forced recovery or a rollback of its \
             disks; keeping them and starting a new branch"
        );
        Ok(new)
    }

    /// A directory without files of another cluster.
    pub fn unused(&self) -> Result<Repository, BackupError> {
        let last = self.repository.with_branch(self.repository.branches()?.pop().unwrap_or(1));
        // Another writer of this cluster may have just created it.
        let is_empty = last.backups()?.is_empty() && last.heads().ownership(self)? != Ownership::Foreign;
        Ok(if is_empty { last } else { last.with_branch(last.branch.saturating_add(1)) })
    }

    /// Records that a file follows in this very directory.
    pub fn announce(&self) -> Result<(), BackupError> {
        if self.repository.heads().advance(self)? == Ownership::Foreign {
            return Err(BackupError::OtherWriter(self.repository.destination.show(&self.repository.directory())));
        }
        Ok(())
    }

    /// The value of the places that are committed for this directory.
    fn tag(&self) -> Bytes {
        let address = self.repository.destination.show(&self.repository.directory());
        Bytes::from(format!("{:08x}", crc32c::crc32c(address.as_bytes())))
    }

    fn delete_old_places(&self, newest: &[Place]) -> Result<(), BackupError> {
        let mut known = self.settings(Span::with_prefix(PLACES.as_bytes()))?;
        known.cold_sort_by_key(|setting| setting.created);
        let (tag, mut kept, mut kept_here) = (self.tag(), 0, 0);
        for setting in known.iter().rev() {
            let is_here = setting.value == tag;
            let is_old = kept >= PLACES_MAX || is_here && kept_here >= PLACES_PER_DIRECTORY;
            if is_old && place_of(setting).is_none_or(|place| !newest.contains(&place)) {
                self.call(Placement::DeleteSettings(Span::only(&setting.key)))?;
            } else {
                kept += 1;
                kept_here += usize::from(is_here);
            }
        }
        Ok(())
    }

    /// The place with this random ID, if the cluster has committed it.
    fn find_place(&self, id: u64) -> Result<Option<Place>, BackupError> {
        Ok(self.settings(Span::only(&key_of(id)))?.first().and_then(place_of))
    }

    /// Commits a new random ID, and returns it.
    fn commit_place(&self) -> Result<u64, BackupError> {
        let mut attempts = 1;
        loop {
            let id = self.nonce();
            let request = Request::Placement(Placement::PutSetting(key_of(id), self.tag()));
            match self.repository.host.wait(self.client.call(request))? {
                Ok(_) => return Ok(id),
                Err(Error::Unknown(_) | Error::Unavailable(_) | Error::Busy) if attempts < WRITE_ATTEMPTS => {
                    attempts += 1
                }
                Err(cause @ (Error::Unknown(_) | Error::Unavailable(_) | Error::Busy)) => return Err(cause.into()),
                Err(refusal) => return Err(BackupError::NotRecorded(refusal)),
            }
        }
    }
}

impl Writer for Branches<'_> {
    type Error = BackupError;

    fn descends_from(&self, places: &[Place]) -> Result<bool, BackupError> {
        for place in places {
            if self.find_place(place.timeline)? != Some(*place) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn place(&self) -> Result<Option<Place>, BackupError> {
        self.find_place(self.commit_place()?)?.map(Some).ok_or(BackupError::UnexpectedResponse)
    }

    fn nonce(&self) -> u64 {
        self.repository.host.entropy.draw()
    }

    fn prune(&self, newest: &[Place]) {
        if let Err(problem) = self.delete_old_places(newest) {
            tracing::debug!(%problem, "cannot delete old records of backup files");
        }
    }

    fn id(&self) -> Option<NonZeroU64> {
        let Author::Store(store) = self.author else { return None };
        NonZeroU64::new(store.0)
    }
}
