//! Who a data directory belongs to, and who founded its groups.
//!
//! This is written before a group takes part in its first election. So a later start with other peers cannot change the
//! first members of a group, which must be the same on every member for ever.

use std::path::Path;

use bytes::{Buf, BufMut};
use kontiki_engine::level::LevelRecord;
use kontiki_raft::{GroupId, Incarnation, NodeId};
use kontiki_world::Disk;

use crate::checked::{Problem, Reader, replace};
use crate::error::{StartError, io};

#[cfg(test)]
mod tests;

/// The owner of a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: u64,
    pub member: NodeId,
    /// A random number that stands for this directory. If the directory is lost, the others notice it by another
    /// number.
    pub incarnation: Incarnation,
    bootstraps: Vec<Bootstrap>,
    /// Follows the other fields once a level is promised. Releases without levels then refuse the file.
    pub level: LevelRecord,
}

/// Groups that were bootstrapped with the same initial members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Bootstrap {
    /// Empty if this member joined later.
    members: Vec<NodeId>,
    /// Ranges of groups: the first and the last one of each.
    groups: Vec<(u64, u64)>,
}

impl Identity {
    pub fn new(cluster: u64, member: NodeId, incarnation: Incarnation) -> Identity {
        Identity { cluster, member, incarnation, bootstraps: Vec::new(), level: LevelRecord::default() }
    }

    /// Reads the identity. `None` if the directory is new.
    pub fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Identity>, StartError> {
        let unusable = |what: &dyn std::fmt::Display| {
            StartError::Storage(format!(
                "{} {what}: this file identifies the member that owns the data; restore the file from a backup, or \
                 keep the directory and, if the other members have a quorum, replace this member with a new one",
                path.display()
            ))
        };
        let whole = |mut reader: Reader| {
            let block = reader.next_block()?;
            reader.finish().map(|()| block.unwrap_or_default())
        };
        match Reader::open(disk, path).and_then(|reader| reader.map(whole).transpose()) {
            Ok(None) => Ok(None),
            Ok(Some(block)) => match Identity::decode(&block) {
                Some(identity) => Ok(Some(identity)),
                None => Err(unusable(&"has an unknown format version")),
            },
            Err(Problem::Io(source)) => Err(io("open", path.display())(source)),
            Err(problem) => Err(unusable(&problem)),
        }
    }

    /// Writes the identity, atomically and durably.
    pub fn write(&self, disk: &dyn Disk, path: &Path) -> Result<(), StartError> {
        let written = replace(disk, path, |writer| writer.write_block(&self.encode()));
        written.map(|_| ()).map_err(io("write", path.display()))
    }

    /// The first members of a group, if this directory has it.
    pub fn founders(&self, group: GroupId) -> Option<&[NodeId]> {
        let has = |bootstrap: &&Bootstrap| {
            let place = bootstrap.groups.partition_point(|(_, last)| *last < group.0);
            bootstrap.groups.get(place).is_some_and(|(first, _)| *first <= group.0)
        };
        let bootstrap = self.bootstraps.iter().find(has);
        bootstrap.map(|bootstrap| &bootstrap.members[..])
    }

    /// All groups that were named at a start.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.bootstraps
            .iter()
            .flat_map(|bootstrap| &bootstrap.groups)
            .flat_map(|(first, last)| *first..=*last)
            .map(GroupId)
    }

    /// Adds new groups, in ascending order, with their first members.
    pub fn found(&mut self, groups: impl IntoIterator<Item = GroupId>, members: &[NodeId]) {
        let mut ranges: Vec<(u64, u64)> = Vec::new();
        for GroupId(group) in groups {
            match ranges.last_mut() {
                Some((_, last)) if last.checked_add(1) == Some(group) => *last = group,
                _ => ranges.push((group, group)),
            }
        }
        if !ranges.is_empty() {
            self.bootstraps.push(Bootstrap { members: members.to_vec(), groups: ranges });
        }
    }

    /// All values are numbers of 8 bytes, and a list begins with its length.
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let head = [self.cluster, self.member.0, self.incarnation.0, self.bootstraps.len() as u64];
        head.iter().for_each(|number| out.put_u64_le(*number));
        for Bootstrap { members, groups } in &self.bootstraps {
            out.put_u64_le(members.len() as u64);
            members.iter().for_each(|member| out.put_u64_le(member.0));
            out.put_u64_le(groups.len() as u64);
            for (first, last) in groups {
                out.put_u64_le(*first);
                out.put_u64_le(*last);
            }
        }
        if self.level != LevelRecord::default() {
            out.extend(self.level.encode());
        }
        out
    }

    fn decode(mut bytes: &[u8]) -> Option<Identity> {
        let mut next = || bytes.try_get_u64_le().ok();
        let (cluster, member, incarnation) = (next()?, NodeId(next()?), Incarnation(next()?));
        let mut bootstraps = Vec::new();
        for _ in 0..next()? {
            let mut bootstrap = Bootstrap::default();
            for _ in 0..next()? {
                bootstrap.members.push(NodeId(next()?));
            }
            for _ in 0..next()? {
                bootstrap.groups.push((next()?, next()?));
            }
            bootstraps.push(bootstrap);
        }
        let level = if bytes.is_empty() { LevelRecord::default() } else { LevelRecord::read(&mut bytes)? };
        bytes.is_empty().then_some(Identity { cluster, member, incarnation, bootstraps, level })
    }
}
