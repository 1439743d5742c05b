//! What clients can see of a member's state, in a short form. Members that have applied the same entries must have the
//! same content, however their files and their memory are arranged.

use std::fmt::Debug;

use kontiki_kv::{Alarm, Event, EventKind, Failure, KeyValue, LeaseRow, Member, RangeRequest, Reader, Standing};

use super::requests::{every, read};
use crate::trace::Fingerprint;

/// Maximum number of revisions that a watch reads for the comparison.
const REVISIONS_MAX: usize = 20;
/// It ends earlier after this many bytes.
const BYTES_MAX: usize = 50_000;

/// The content of a member's state after an entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    /// The store's revision.
    pub revision: i64,
    /// The compacted revision.
    pub compacted: i64,
    /// The leases, with the time that was granted and what is known of the remaining time.
    pub leases: Vec<(i64, LeaseRow)>,
    /// The alarms.
    pub alarms: Vec<(u64, Alarm)>,
    /// The members, with their names and addresses.
    pub members: Vec<Member>,
    /// Members that are to be added or were removed.
    pub standings: Vec<(u64, Standing)>,
    /// The names of users and roles.
    pub names: Vec<String>,
    /// A fingerprint of all keys.
    pub keys: u64,
    /// The history, if it was read.
    pub past: Option<Past>,
}

/// What clients can see of the history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Past {
    /// An older revision that can still be read.
    pub revision: i64,
    /// A fingerprint of all keys at that revision.
    pub keys: u64,
    /// A fingerprint of what a watch would receive that begins there.
    pub events: u64,
    /// A checksum of everything that commands change, with all versions of all keys.
    pub rows: u32,
}

impl Content {
    /// Reads the state of a member. `past` chooses an older revision; without it, the history is not read, which takes
    /// much longer than everything else.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn of(reader: &Reader, past: Option<u64>) -> Result<Content, Failure> {
        let users = reader.user_names().into_iter().map(|name| format!("user {name}"));
        let roles = reader.role_names().into_iter().map(|name| format!("role {name}"));
        Ok(Content {
            revision: reader.revision(),
            compacted: reader.compacted(),
            leases: reader.lease_rows(i64::MIN, usize::MAX)?,
            alarms: reader.alarms()?,
            members: reader.members()?,
            standings: reader.standings()?,
            names: users.chain(roles).collect(),
            keys: keys_at(reader, 0)?,
            past: past.map(|past| Past::of(reader, past)).transpose()?,
        })
    }

    /// The parts that differ in another content. The history is compared only if both have it.
    #[must_use]
    pub fn differences(&self, other: &Content) -> Vec<String> {
        fn part<T: PartialEq + Debug>(name: &str, one: &T, other: &T) -> Option<String> {
            (one != other).then(|| format!("{name}: {one:?} and {other:?}"))
        }
        let parts = [
            part("revision", &self.revision, &other.revision),
            part("compacted revision", &self.compacted, &other.compacted),
            part("leases", &self.leases, &other.leases),
            part("alarms", &self.alarms, &other.alarms),
            part("members", &self.members, &other.members),
            part("members to be added and removed ones", &self.standings, &other.standings),
            part("users and roles", &self.names, &other.names),
            part("keys", &self.keys, &other.keys),
            self.past.as_ref().zip(other.past.as_ref()).and_then(|(one, other)| part("history", one, other)),
        ];
        parts.into_iter().flatten().collect()
    }
}

impl Past {
    fn of(reader: &Reader, choice: u64) -> Result<Past, Failure> {
        let oldest = reader.compacted().max(1);
        let readable = u64::try_from(reader.revision() - oldest).unwrap_or(0) + 1;
        let revision = oldest + i64::try_from(choice % readable).unwrap_or(0);
        Ok(Past {
            revision,
            keys: keys_at(reader, revision)?,
            events: events_from(reader, revision)?,
            rows: reader.hash()?,
        })
    }
}

pub(super) fn keys_at(reader: &Reader, revision: i64) -> Result<u64, Failure> {
    let (found, _) = reader.range(&RangeRequest { revision, ..read(every()) })?;
    let mut sum = Fingerprint::default();
    sum.fold(found.count.cast_unsigned());
    found.kvs.iter().for_each(|kv| add(&mut sum, kv));
    Ok(sum.value())
}

fn events_from(reader: &Reader, revision: i64) -> Result<u64, Failure> {
    let page = reader.events(revision, REVISIONS_MAX, BYTES_MAX)?;
    let mut sum = Fingerprint::default();
    sum.fold(page.next_revision.cast_unsigned());
    for Event { kind, kv, prev_kv } in &page.events {
        sum.fold(u64::from(*kind == EventKind::Put));
        add(&mut sum, kv);
        prev_kv.iter().for_each(|kv| add(&mut sum, kv));
    }
    Ok(sum.value())
}

fn add(sum: &mut Fingerprint, kv: &KeyValue) {
    sum.fold_bytes(&kv.key);
    // Clients make the beginnings of values unique. All of their bytes are in the checksum of the rows.
    sum.fold_bytes(&kv.value[..kv.value.len().min(64)]);
    sum.fold(kv.value.len() as u64);
    for number in [kv.create_revision, kv.mod_revision, kv.version, kv.lease] {
        sum.fold(number.cast_unsigned());
    }
}
