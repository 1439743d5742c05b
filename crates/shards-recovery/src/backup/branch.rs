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
/// Each directory needs two places. Others are from attempts that have failed, or from directories that are no longer used.
const PLACES_MAX: usize = 2_000;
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

    fn delete_places(&self, superseded: &[Place], newest: &[Place]) -> Result<(), BackupError> {
        let mut known = self.settings(Span::with_prefix(PLACES.as_bytes()))?;
        known.cold_sort_by_key(|setting| setting.created);
        for (age, setting) in known.iter().rev().enumerate() {
            let is_among = |places: &[Place]| place_of(setting).is_some_and(|place| places.contains(&place));
            if (age >= PLACES_MAX || is_among(superseded)) && !is_among(newest) {
                self.call(Placement::DeleteSettings(Span::only(&setting.key)))?;
            }
        }
        Ok(())
    }

    /// Commits a new random ID, and returns its key.
    fn commit_place(&self) -> Result<Bytes, BackupError> {
        let mut attempts = 1;
        loop {
            let key = Bytes::from(format!("{PLACES}{:016x}", self.nonce()));
            let request = Request::Placement(Placement::PutSetting(key.clone(), Bytes::new()));
            match self.repository.host.wait(self.client.call(request))? {
                Ok(_) => return Ok(key),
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
        let known: Vec<Place> =
            self.settings(Span::with_prefix(PLACES.as_bytes()))?.iter().filter_map(place_of).collect();
        Ok(places.iter().all(|place| known.contains(place)))
    }

    fn place(&self) -> Result<Option<Place>, BackupError> {
        let key = self.commit_place()?;
        let place = self.settings(Span::only(&key))?.first().and_then(place_of);
        place.map(Some).ok_or(BackupError::UnexpectedResponse)
    }

    fn nonce(&self) -> u64 {
        self.repository.host.entropy.draw()
    }

    fn forget(&self, superseded: &[Place], newest: &[Place]) {
        if let Err(problem) = self.delete_places(superseded, newest) {
            tracing::debug!(%problem, "cannot delete old records of backup files");
        }
    }

    fn id(&self) -> Option<NonZeroU64> {
        let Author::Store(store) = self.author else { return None };
        NonZeroU64::new(store.0)
    }
}
