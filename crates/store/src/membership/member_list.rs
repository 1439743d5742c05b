//! Everything that a member knows about all members at some moment. It combines the configuration, the state, and for
//! members that have not published anything yet the list of the first start.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kontiki_code_size::CollectTree;
use kontiki_kv::{KvError, Member, Reader, Standing};
use kontiki_raft::{Configuration, NodeId};

use crate::data_dir::Identity;

/// The format of the list for a process that wants to join.
const FORMAT: u8 = 1;
/// Most members, and most URLs of one member, that are read.
const COUNT_MAX: usize = 1_024;

/// Who the members are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberList {
    /// The members of the configuration, sorted by ID.
    pub members: Vec<Member>,
    /// Members whose disk is known to the leader.
    pub bound: BTreeSet<u64>,
    /// Members that vote at the moment, even if `members` shows them differently.
    pub voting: BTreeSet<u64>,
    /// Members that will be added to the configuration.
    pub wanted: Vec<Member>,
    /// Former members.
    pub removed: BTreeSet<u64>,
}

impl MemberList {
    /// Combines this member's state with a configuration.
    pub fn read(reader: &Reader, configuration: &Configuration, identity: &Identity) -> Result<MemberList, KvError> {
        let said: BTreeMap<u64, Member> = reader.members()?.into_iter().map(|member| (member.id, member)).collect_map();
        let standings = reader.standings()?;
        let standing = |wanted: Standing| standings.iter().filter(move |(_, standing)| *standing == wanted);
        let wanted = standing(Standing::Wanted).filter(|(id, _)| !configuration.is_member(NodeId(*id)));
        Ok(MemberList {
            members: configuration.members().into_iter().map(|id| member(id, &said, configuration, identity)).collect(),
            bound: configuration
                .attributes
                .iter()
                .filter(|(_, a)| a.incarnation.is_some())
                .map(|(id, _)| id.0)
                .collect_set(),
            voting: configuration
                .members()
                .iter()
                .filter(|id| configuration.is_voter(**id))
                .map(|id| id.0)
                .collect_set(),
            wanted: wanted.filter_map(|(id, _)| said.get(id).cloned()).collect(),
            removed: standing(Standing::Removed).map(|(id, _)| *id).collect_set(),
        })
    }

    /// The peer URLs of the other members.
    pub fn others(&self, own: u64) -> BTreeMap<u64, Vec<String>> {
        let all = self.members.iter().chain(&self.wanted).filter(|member| member.id != own);
        all.map(|member| (member.id, member.peer_urls.clone())).collect_map()
    }

    /// Encodes the list for a process that wants to join.
    pub fn encode(&self, cluster_id: u64, applied: u64) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(FORMAT);
        out.put_u64_le(cluster_id);
        out.put_u64_le(applied);
        put_count(&mut out, self.members.len());
        for member in &self.members {
            out.put_u64_le(member.id);
            out.put_u8(u8::from(self.bound.contains(&member.id)) | u8::from(self.voting.contains(&member.id)) << 1);
            put_text(&mut out, &member.name);
            put_count(&mut out, member.peer_urls.len());
            member.peer_urls.iter().for_each(|url| put_text(&mut out, url));
        }
        out.freeze()
    }
}

/// What is known about a member of the configuration. A learner that will be promoted automatically is shown as a
/// voter, because it was added as one.
fn member(id: NodeId, said: &BTreeMap<u64, Member>, configuration: &Configuration, identity: &Identity) -> Member {
    let said = said.get(&id.0);
    let to_vote = configuration.attributes(id).promote && said.is_some_and(|member| !member.is_learner);
    let mut member = said.cloned().unwrap_or_default();
    member.id = id.0;
    member.is_learner = configuration.is_learner(id) && !to_vote;
    if member.peer_urls.is_empty() {
        member.peer_urls = identity.urls_of(id.0);
    }
    member
}

/// The list that a joining process has received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReceivedList {
    pub cluster_id: u64,
    /// The last entry that the sender had applied.
    pub applied: u64,
    pub members: Vec<ListedMember>,
}

/// A member in this list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedMember {
    pub id: u64,
    /// Empty if it has not started yet.
    pub name: String,
    pub peer_urls: Vec<String>,
    /// True if its disk is known.
    pub bound: bool,
    /// True if it is a voter.
    pub votes: bool,
}

impl ReceivedList {
    /// False if the sender is still waiting for its cluster to be bootstrapped.
    pub fn has_data(&self) -> bool {
        self.applied > 0 || self.members.iter().any(|member| member.bound)
    }

    /// Decodes the list. None if it is malformed.
    pub fn decode(mut bytes: &[u8]) -> Option<ReceivedList> {
        if bytes.try_get_u8().ok()? != FORMAT {
            return None;
        }
        let (cluster_id, applied) = (bytes.try_get_u64_le().ok()?, bytes.try_get_u64_le().ok()?);
        let mut members = Vec::new();
        for _ in 0..count(&mut bytes)? {
            let id = bytes.try_get_u64_le().ok()?;
            let flags = bytes.try_get_u8().ok()?;
            let name = text(&mut bytes)?;
            let peer_urls = (0..count(&mut bytes)?).map(|_| text(&mut bytes)).collect::<Option<_>>()?;
            members.push(ListedMember { id, name, peer_urls, bound: flags & 1 != 0, votes: flags & 2 != 0 });
        }
        bytes.is_empty().then_some(ReceivedList { cluster_id, applied, members })
    }
}

#[allow(clippy::cast_possible_truncation, reason = "a configuration has at most as many members, a member fewer URLs")]
fn put_count(out: &mut BytesMut, count: usize) {
    out.put_u32_le(count as u32);
}

fn put_text(out: &mut BytesMut, text: &str) {
    put_count(out, text.len());
    out.put_slice(text.as_bytes());
}

fn count(bytes: &mut &[u8]) -> Option<usize> {
    let count = bytes.try_get_u32_le().ok()? as usize;
    (count <= COUNT_MAX).then_some(count)
}

fn text(bytes: &mut &[u8]) -> Option<String> {
    let length = bytes.try_get_u32_le().ok()? as usize;
    let (text, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    String::from_utf8(text.to_vec()).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn an_answer_survives_the_wire_and_half_of_one_is_none() {
        let member = |id, name: &str| Member {
            id,
            name: name.into(),
            peer_urls: vec![format!("http://h:{id}"), "http://é:1".into()],
            ..Member::default()
        };
        let directory = MemberList {
            members: vec![member(1, "m1"), member(2, "")],
            bound: [1].into(),
            voting: [1].into(),
            ..MemberList::default()
        };
        let bytes = directory.encode(7, 99);
        let told = ReceivedList::decode(&bytes).unwrap();
        assert_eq!((told.cluster_id, told.applied, told.members.len()), (7, 99, 2));
        assert!(told.members[0].bound && told.members[0].votes && !told.members[1].bound);
        assert_eq!(told.members[1].peer_urls, directory.members[1].peer_urls);
        for cut in 0..bytes.len() {
            assert_eq!(ReceivedList::decode(&bytes[..cut]), None, "{cut} bytes");
        }
    }

    #[test]
    fn a_list_is_read_only_within_its_limits() {
        let list = |members: usize, urls: usize| MemberList {
            members: vec![Member { id: 1, peer_urls: vec!["u".into(); urls], ..Member::default() }; members],
            ..MemberList::default()
        };
        for (members, urls, read) in [
            (0, 0, true),
            (COUNT_MAX, 1, true),
            (COUNT_MAX + 1, 0, false),
            (1, COUNT_MAX, true),
            (1, COUNT_MAX + 1, false),
        ] {
            assert_eq!(ReceivedList::decode(&list(members, urls).encode(1, 2)).is_some(), read, "{members} {urls}");
        }
        let bytes = list(1, 1).encode(1, 2);
        assert_eq!(ReceivedList::decode(&[&bytes[..], &[0]].concat()), None, "something follows");
        assert_eq!(ReceivedList::decode(&[&[FORMAT + 1], &bytes[1..]].concat()), None, "another format");
        for (bound, votes) in [(false, false), (true, false), (false, true), (true, true)] {
            let flags = |is: bool| if is { BTreeSet::from([1]) } else { BTreeSet::new() };
            let list = MemberList { bound: flags(bound), voting: flags(votes), ..list(1, 1) };
            let read = ReceivedList::decode(&list.encode(1, 2)).unwrap().members.remove(0);
            assert_eq!((read.bound, read.votes), (bound, votes));
        }
    }

    #[test]
    fn others_are_all_but_the_own_member() {
        let member = |id: u64| Member { id, peer_urls: vec![id.to_string()], ..Member::default() };
        let list = MemberList { members: vec![member(1), member(2)], wanted: vec![member(3)], ..MemberList::default() };
        assert!(list.others(2).into_iter().eq([(1, vec!["1".to_owned()]), (3, vec!["3".to_owned()])]));
    }
}
