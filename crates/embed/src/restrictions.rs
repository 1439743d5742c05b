//! The commands that a node must not propose, because some member may be unable to decode them.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_engine::level::{LevelStatus, Levels, MemberLevel, Support};
use kontiki_raft::NodeId;
use kontiki_sync::Mutex;
use serde::Serialize;

use crate::description::Description;
use crate::encoding::shape;
use crate::schema::MissingVariant;

/// What this node must not propose.
#[derive(Default)]
pub struct Restrictions {
    /// True if some member may be unable to decode this node's version.
    forbids_version: bool,
    variants: Vec<MissingVariant>,
    /// False while the cluster has agreed on no format, so that the members' first answers can add restrictions.
    is_agreed: bool,
    /// True if a member is connected, and has had too little time to answer.
    awaits_answer: bool,
    /// The members that have answered, or that run a release without levels.
    considered: Vec<NodeId>,
}

/// The restrictions, with the generation of the level from which they follow.
#[derive(Default)]
pub struct Cache(Mutex<Option<(u64, Arc<Restrictions>)>>);

pub fn description_of(member: &MemberLevel) -> Option<Description> {
    match &member.support {
        Support::Announced { supported, .. } => Description::decode(&supported.application),
        Support::Unknown | Support::Silent => None,
    }
}

fn baseline_of(member: &MemberLevel) -> Option<Description> {
    let Support::Announced { supported, .. } = &member.support else { return None };
    Description::decode_baseline(&supported.application)
}

impl Restrictions {
    fn of(levels: &Levels, own: &Bytes) -> Restrictions {
        let LevelStatus { committed, members, .. } = levels.status();
        let is_agreed = !committed.application.is_empty();
        if committed.application == own {
            return Restrictions { is_agreed, ..Restrictions::default() };
        }
        let own = Description::decode(own).expect("this process has encoded it");
        let agreed = Description::decode(&committed.application);
        let mut readers = Vec::from_iter(agreed.filter(|agreed| agreed.version <= own.version));
        // An agreed format binds the members permanently. Without one for this version, only their answers count.
        if readers.is_empty() {
            readers.extend(members.iter().filter_map(description_of));
        }
        if !is_agreed {
            readers.extend(members.iter().filter_map(baseline_of).filter(|baseline| baseline.version <= own.version));
        }
        let awaits_answer = members.iter().any(|member| member.is_reachable && member.support == Support::Unknown);
        let considered = members.iter().filter(|member| member.support != Support::Unknown).map(|member| member.id);
        let mut restrictions =
            Restrictions { is_agreed, awaits_answer, considered: considered.collect(), ..Restrictions::default() };
        for reader in &readers {
            restrictions.add(&own, reader);
        }
        restrictions
    }

    /// False while an answer may still add restrictions. A member that is down does not delay a proposal: the group's leader
    /// announces the earliest format that it has ever learned.
    pub fn are_known(&self, leader: Option<NodeId>) -> bool {
        self.is_agreed || (!self.awaits_answer && leader.is_some_and(|leader| self.considered.contains(&leader)))
    }

    pub fn add(&mut self, own: &Description, reader: &Description) {
        match own.read_by(reader) {
            // A member with a conflicting type is sent nothing.
            Some(comparison) if comparison.conflict.is_some() => {}
            Some(comparison) => self.variants.extend(comparison.missing),
            None => self.forbids_version = true,
        }
    }

    /// Names the part of a command that is forbidden.
    pub fn violation(&self, version: u16, command: &impl Serialize) -> Option<String> {
        if self.forbids_version {
            return Some(format!("commands of version {version}"));
        }
        if self.variants.is_empty() {
            return None;
        }
        shape::find_variant(command, &self.variants).map(|variant| format!("`{variant}`"))
    }
}

impl Cache {
    /// The restrictions for a node with the description `own`.
    pub fn get(&self, levels: &Levels, own: &Bytes) -> Arc<Restrictions> {
        let generation = levels.generation();
        let mut cached = self.0.lock();
        match &*cached {
            Some((known, restrictions)) if *known == generation => Arc::clone(restrictions),
            _ => Arc::clone(&cached.insert((generation, Arc::new(Restrictions::of(levels, own)))).1),
        }
    }
}
