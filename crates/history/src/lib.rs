//! Answers one question: is that state an ancestor of mine? (Decision 53.)
//!
//! Indexes, revisions and timestamps cannot answer it, because a copy of a cluster uses the same numbers for other data. So
//! each leader begins a *timeline* with a random ID, and the replicated state keeps the list of its timelines.
//!
//! This crate is internal to Kontiki: its items can change in any version.

#[cfg(test)]
mod tests;

use std::fmt;

/// A history keeps this many timelines. What it has pruned is [unknown](Relation::Unknown).
pub const TIMELINES_MAX: usize = 1_024;
const PLACE_BYTES: usize = 16;

/// Identifies a state by its last command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The position of the command in its log.
    pub index: u64,
    /// The random ID of its timeline.
    pub timeline: u64,
}

/// What a place is to the state that has a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Relation {
    /// The state was there, or is there now. Only this permits combining the two.
    Ancestor,
    /// The place is further along the state's last timeline.
    Descendant,
    /// The state has taken another path.
    Diverged,
    /// The history ends before the place, or has been pruned since.
    Unknown,
}

/// The timelines through which a state has gone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The last index of the pruned timelines, or zero.
    pruned: u64,
    /// The last place of each timeline, with rising indexes.
    ends: Vec<Place>,
}

impl History {
    /// The history of a state of which only the place is known.
    #[must_use]
    pub fn ending_at(place: Place) -> History {
        History { pruned: place.index.saturating_sub(1), ends: vec![place] }
    }

    /// The place of the state. `None` before its first timeline.
    #[must_use]
    pub fn place(&self) -> Option<Place> {
        self.ends.last().copied()
    }

    /// Records a command, which may begin a timeline. A command that has been recorded before changes nothing.
    pub fn record(&mut self, index: u64, begins: Option<u64>) {
        match (self.ends.last_mut(), begins) {
            (Some(last), _) if index <= last.index => {}
            (_, Some(timeline)) => {
                self.ends.push(Place { index, timeline });
                self.prune(TIMELINES_MAX);
            }
            (Some(last), None) => last.index = index,
            (None, None) => {} // from before the cluster had timelines
        }
    }

    /// Forgets all but the newest `count` timelines.
    pub fn prune(&mut self, count: usize) {
        assert!(count > 0, "a history keeps its place");
        let excess = self.ends.len().saturating_sub(count);
        if let Some(last) = self.ends.drain(..excess).next_back() {
            self.pruned = last.index;
        }
    }

    /// Compares a place with the state.
    pub fn relation(&self, place: Place) -> Relation {
        let Some(last) = self.place() else { return Relation::Unknown };
        match self.ends.iter().rfind(|end| end.timeline == place.timeline) {
            Some(end) if place.index <= end.index => Relation::Ancestor,
            Some(end) if *end == last => Relation::Descendant,
            Some(_) => Relation::Diverged,
            None if place.index <= self.pruned || place.index > last.index => Relation::Unknown,
            None => Relation::Diverged,
        }
    }

    /// Whether the state is known to descend from all of these places.
    #[must_use]
    pub fn descends_from(&self, places: &[Place]) -> bool {
        places.iter().all(|place| self.relation(*place) == Relation::Ancestor)
    }

    /// The last pruned index, and then the end of each timeline.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.pruned.to_le_bytes().to_vec();
        bytes.extend(self.ends.iter().flat_map(Place::encode));
        bytes
    }

    /// `None` if the bytes are malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<History> {
        let (pruned, rest) = bytes.split_first_chunk()?;
        let (ends, []) = rest.as_chunks() else { return None };
        let history = History { pruned: u64::from_le_bytes(*pruned), ends: ends.iter().map(Place::decode).collect() };
        history.ends.is_sorted_by(|earlier, later| earlier.index < later.index).then_some(history)
    }
}

impl Place {
    /// The place after a command, for a state of which only the place is kept. See [`History::record`].
    #[must_use]
    pub fn after(before: Option<Place>, index: u64, begins: Option<u64>) -> Option<Place> {
        if before.is_some_and(|before| index <= before.index) {
            return before;
        }
        let timeline = begins.or(before.map(|before| before.timeline))?;
        Some(Place { index, timeline })
    }

    /// The index and the timeline, in little-endian order.
    #[must_use]
    pub fn encode(&self) -> [u8; PLACE_BYTES] {
        (u128::from(self.timeline) << 64 | u128::from(self.index)).to_le_bytes()
    }

    /// The inverse of [`Place::encode`].
    #[must_use]
    #[allow(clippy::cast_possible_truncation, reason = "each half is one field")]
    pub fn decode(bytes: &[u8; PLACE_BYTES]) -> Place {
        let both = u128::from_le_bytes(*bytes);
        Place { index: both as u64, timeline: (both >> 64) as u64 }
    }

    /// Reads exactly the form in which a place is displayed.
    #[must_use]
    pub fn parse(text: &str) -> Option<Place> {
        let (timeline, index) = text.split_once('-')?;
        let place = Place { index: index.parse().ok()?, timeline: u64::from_str_radix(timeline, 16).ok()? };
        (place.to_string() == text).then_some(place)
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{}", self.timeline, self.index)
    }
}
