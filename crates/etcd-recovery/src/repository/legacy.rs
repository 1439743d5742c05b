//! The files that a cluster wrote before it knew its lineage. They stay in the directory that is named after the
//! cluster's ID alone, which other clusters may share, and the directory of the lineage has a list of them.

pub mod claim_files;

use std::collections::{BTreeMap, BTreeSet};

use kontiki_code_size::CollectTree;
use serde::{Deserialize, Serialize};

use crate::names::{BackupName, SegmentName, Timeline};

/// The name of the list.
pub const INHERITED: &str = "inherited.json";
const FORMAT: u32 = 1;

/// The files that lead to a lineage's state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inherited {
    /// The backups.
    pub backups: BTreeSet<BackupName>,
    /// The timelines of the segments, each with its last revision in that directory.
    pub changes: BTreeMap<Timeline, i64>,
    /// The timelines that a member of this cluster began. Only their files may be removed; the others merely fit.
    pub proven: BTreeSet<Timeline>,
}

#[derive(Serialize, Deserialize)]
struct Json {
    format: u32,
    backups: Vec<String>,
    changes: BTreeMap<String, i64>,
    proven: Vec<String>,
}

impl Inherited {
    /// True if a segment is among them.
    pub fn has_segment(&self, name: &SegmentName) -> bool {
        self.changes.get(&name.timeline).is_some_and(|last| name.last <= *last)
    }

    /// These files and those of `other`.
    pub fn with(&self, other: &Inherited) -> Inherited {
        let mut both = self.clone();
        both.backups.extend(&other.backups);
        both.proven.extend(&other.proven);
        for (timeline, last) in &other.changes {
            let known = both.changes.entry(*timeline).or_default();
            *known = (*known).max(*last);
        }
        both
    }

    /// The content of the list.
    pub fn encode(&self) -> Vec<u8> {
        let json = Json {
            format: FORMAT,
            backups: self.backups.iter().map(ToString::to_string).collect(),
            changes: self.changes.iter().map(|(timeline, last)| (timeline.to_string(), *last)).collect_map(),
            proven: self.proven.iter().map(ToString::to_string).collect(),
        };
        serde_json::to_vec_pretty(&json).expect("strings and numbers can always be written")
    }

    /// None if the list is damaged or of another format.
    pub fn decode(bytes: &[u8]) -> Option<Inherited> {
        let json = serde_json::from_slice::<Json>(bytes).ok().filter(|json| json.format == FORMAT)?;
        let change = |(timeline, last): (&String, &i64)| Some((Timeline::read(timeline)?, *last));
        Some(Inherited {
            backups: json.backups.iter().map(|name| BackupName::read(name)).collect::<Option<_>>()?,
            changes: json.changes.iter().map(change).collect::<Option<_>>()?,
            proven: json.proven.iter().map(|name| Timeline::read(name)).collect::<Option<_>>()?,
        })
    }
}
