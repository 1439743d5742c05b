//! The names and the listing of heads.

use std::fmt;
use std::num::NonZeroU64;

use kontiki_code_size::ColdSort;
use kontiki_history::Place;

use crate::destination::{Destination, DestinationError, PART};

/// Where files cannot be deleted, heads pile up. Beyond this many, they go into subdirectories with this many sequence numbers
/// each, so that a listing stays short.
pub(super) const GROUP_SIZE: u64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub sequence: u64,
    pub writer: Option<NonZeroU64>,
    /// Two writers never use the same name, because they would disturb each other's upload.
    pub nonce: u64,
    pub place: Place,
}

impl Head {
    fn parse(name: &str) -> Option<Head> {
        let mut parts = name.splitn(4, '-');
        let head = Head {
            sequence: parts.next()?.parse().ok()?,
            writer: NonZeroU64::new(u64::from_str_radix(parts.next()?, 16).ok()?),
            nonce: u64::from_str_radix(parts.next()?, 16).ok()?,
            place: Place::parse(parts.next()?)?,
        };
        (head.to_string() == name).then_some(head)
    }
}

impl fmt::Display for Head {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let writer = self.writer.map_or(0, NonZeroU64::get);
        write!(f, "{:012}-{writer:x}-{:016x}-{}", self.sequence, self.nonce, self.place)
    }
}

/// The newest heads at the time of one listing, and some older ones.
#[derive(Default)]
pub(super) struct Listed {
    pub heads: Vec<Head>,
    /// The paths of these and of unfinished ones, with their sequence numbers.
    pub paths: Vec<(u64, String)>,
    is_grouped: bool,
}

impl Listed {
    pub fn read(destination: &dyn Destination, root: &str) -> Result<Listed, DestinationError> {
        let mut listed = Listed::default();
        let subdirectories = listed.add(destination, root)?;
        let mut groups: Vec<u64> = subdirectories.iter().filter_map(|name| name.parse().ok()).collect();
        groups.cold_sort();
        listed.is_grouped = !groups.is_empty() || listed.paths.len() as u64 >= GROUP_SIZE;
        // One more sequence number than the newest heads have, because those heads have just been superseded.
        while let Some(group) =
            groups.pop().filter(|group| *group >= listed.oldest_kept().saturating_sub(1) / GROUP_SIZE)
        {
            listed.add(destination, &format!("{root}{group}/"))?;
        }
        Ok(listed)
    }

    /// Adds the heads in a directory, and returns its subdirectories.
    fn add(&mut self, destination: &dyn Destination, directory: &str) -> Result<Vec<String>, DestinationError> {
        let listing = destination.list(directory)?;
        for (name, _) in listing.files {
            let Some(head) = Head::parse(name.strip_suffix(PART).unwrap_or(&name)) else { continue };
            self.heads.extend((!name.ends_with(PART)).then_some(head));
            self.paths.push((head.sequence, format!("{directory}{name}")));
        }
        Ok(listing.directories)
    }

    pub fn path_for(&self, root: &str, head: &Head) -> String {
        if self.is_grouped { format!("{root}{}/{head}", head.sequence / GROUP_SIZE) } else { format!("{root}{head}") }
    }

    /// Zero if there is no head.
    pub fn sequence(&self) -> u64 {
        self.heads.iter().map(|head| head.sequence).max().unwrap_or(0)
    }

    pub fn oldest_kept(&self) -> u64 {
        self.sequence().saturating_sub(1)
    }

    /// The places that a writer must descend from: those with the two highest numbers. Several writers can use one number, and
    /// a head with the next number may be from a writer that had not seen them all, and then gave up.
    pub fn newest(&self) -> Vec<Place> {
        let oldest = self.oldest_kept();
        self.heads.iter().filter(|head| head.sequence >= oldest).map(|head| head.place).collect()
    }

    /// Whether a head with the highest number is as far as this place and all newest ones. They must be of one history.
    pub fn reaches(&self, place: Place) -> bool {
        let highest = self.sequence();
        let last = self.heads.iter().filter(|head| head.sequence == highest).map(|head| head.place).max();
        last >= self.newest().into_iter().chain([place]).max()
    }
}
