//! The profile `levels`: an operator upgrades the members of the etcd store, holds the feature level and rolls members back,
//! in any order and amid other faults. The checks are those of decision 52.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_engine::level::{LevelPolicy, Levels};
use kontiki_raft::{Body, Configuration, GroupId, Incarnation, NodeId};
use kontiki_store::{Opened, StartError};
use kontiki_transport::Frame;
use kontiki_world::Random;

use crate::marks::SharedMarks;
use crate::observation::{End, Violation};
use crate::random::{purpose, stream};
use crate::subject::Birth;
use crate::swarm::{Plan, Profile};

/// The name of the profile.
pub const PROFILE: &str = "levels";
/// A description of the profile in one line.
pub const ABOUT: &str = "members at different feature levels, which are upgraded, held and rolled back amid faults";

/// The binary that all members run in the end.
const NEWEST: LevelPolicy = LevelPolicy { supported: 3, is_held: false };
/// The group of the frames that concern a whole process, which include the questions about levels.
const PROCESS: GroupId = GroupId(u64::MAX);
/// Every refusal of an old binary contains these words.
const REFUSAL: &str = "feature level";

/// Half of the seeds change the membership often, and the others have all kinds of faults.
pub(crate) fn plan(seed: u64) -> Plan {
    Plan::draw(seed, if seed.is_multiple_of(2) { Profile::Membership } else { Profile::Default })
}

/// False for the frames that every release understands, and that help their receiver neither to lead nor to catch up.
fn carries_data(frame: &Frame) -> bool {
    match frame {
        Frame::Raft { message, .. } => match &message.body {
            Body::Excluded(_) | Body::AppendRejected(_) => false,
            Body::RequestVoteReply(reply) => reply.granted,
            Body::HeartbeatReply(reply) => reply.round > 0,
            _ => true,
        },
        // Proposals follow a header.
        Frame::Forward { group: PROCESS, payloads } => payloads.len() > 1,
        _ => frame.group() != PROCESS,
    }
}

/// What is known about a member's current disk and its last process.
#[derive(Debug)]
struct Member {
    incarnation: Incarnation,
    policy: LevelPolicy,
    /// When the operator installs another binary.
    replaced_at: Duration,
    /// `None` once the process has ended.
    levels: Option<Levels>,
    promised: u32,
    committed: u32,
}

/// The operator and the checker.
#[derive(Debug)]
pub(crate) struct Releases {
    random: Random,
    /// From this time on, the operator installs only the newest binary.
    settled_from: Duration,
    now: Duration,
    members: BTreeMap<NodeId, Member>,
    /// The highest promise of each member on any of its disks.
    promises: BTreeMap<NodeId, u32>,
    /// When each member learned of each commit, in order.
    commits: BTreeMap<NodeId, Vec<(Duration, u32)>>,
    highest_commit: u32,
    /// The first violation that was found where none can be returned.
    violation: Option<Violation>,
    marks: SharedMarks,
}

impl Releases {
    pub fn new(plan: &Plan, marks: SharedMarks) -> Releases {
        Releases {
            random: stream(plan.seed, purpose::RELEASES, 0),
            settled_from: plan.duration * 3 / 4,
            now: Duration::ZERO,
            members: BTreeMap::new(),
            promises: BTreeMap::new(),
            commits: BTreeMap::new(),
            highest_commit: 0,
            violation: None,
            marks,
        }
    }

    /// Mostly the release that is current at this time, and sometimes an earlier one.
    fn draw_binary(&mut self) -> LevelPolicy {
        if self.now >= self.settled_from {
            return NEWEST;
        }
        let progress = self.now.as_secs_f64() / self.settled_from.as_secs_f64();
        let current = 1 + (progress * f64::from(NEWEST.supported)) as u32;
        let supported = if self.random.one_in(4) { self.random.below(current.into()) as u32 } else { current };
        LevelPolicy { supported, is_held: self.random.one_in(6) }
    }

    /// Opens a member with some binary. If that is too old, the operator tries the newest one.
    pub fn open(
        &mut self,
        birth: &Birth,
        open: impl Fn(LevelPolicy) -> Result<Opened, StartError>,
    ) -> Result<(Opened, LevelPolicy), StartError> {
        self.now = birth.spawner.now();
        let policy = self.draw_binary();
        match open(policy) {
            Err(error) if policy != NEWEST && error.to_string().contains(REFUSAL) => {
                self.marks.lock().reach("levels: old binary refused");
                Ok((open(NEWEST)?, NEWEST))
            }
            opened => Ok((opened?, policy)),
        }
    }

    /// A process has started with this binary.
    pub fn started(&mut self, birth: &Birth, policy: LevelPolicy, levels: Levels) {
        let id = birth.member;
        let former = self.members.remove(&id).filter(|former| former.incarnation == birth.incarnation);
        let (promised, committed) = former.as_ref().map_or((0, 0), |former| (former.promised, former.committed));
        if former.is_some_and(|former| policy.supported < former.policy.supported) {
            self.marks.lock().reach("levels: rolled back");
        }
        if policy.supported < promised {
            let what = format!("{id} starts with level {}, but has promised {promised}", policy.supported);
            self.violate("No binary runs below a promise", what);
        }
        let replaced_at = match policy == NEWEST && self.now >= self.settled_from {
            true => Duration::MAX,
            false => self.now + Duration::from_millis(2_000 + self.random.below(15_000)),
        };
        let replaced_at = if policy == NEWEST { replaced_at } else { replaced_at.min(self.settled_from) };
        let incarnation = birth.incarnation;
        self.members.insert(id, Member { incarnation, policy, replaced_at, levels: Some(levels), promised, committed });
        self.note_record(id);
    }

    pub fn ended(&mut self, id: NodeId, end: &End) {
        if matches!(end, End::Itself(reason) if reason.contains(REFUSAL)) {
            self.marks.lock().reach("levels: old joiner stopped");
        }
        self.note_record(id);
        if let Some(member) = self.members.get_mut(&id) {
            member.levels = None;
        }
    }

    /// Why the operator stops a member now.
    pub fn stop_reason(&self, id: NodeId) -> Option<String> {
        let member = self.members.get(&id)?;
        let is_settled = member.policy == NEWEST && self.now >= self.settled_from;
        (self.now >= member.replaced_at && !is_settled).then(|| "the operator installs another binary".to_owned())
    }

    fn violate(&mut self, property: &'static str, what: String) {
        self.violation.get_or_insert(Violation { property, at: self.now, what });
    }

    fn note_record(&mut self, id: NodeId) {
        let Some(member) = self.members.get_mut(&id) else { return };
        let Some(record) = member.levels.as_ref().map(Levels::record) else { return };
        let before = (member.promised, member.committed);
        let (promised, committed) = (record.promised.number, record.committed.number);
        (member.promised, member.committed) = (promised, committed);
        if promised < before.0 || committed < before.1 {
            self.violate("Levels never fall", format!("{id} had {before:?}, and now has {:?}", (promised, committed)));
        }
        if promised > before.0 && promised <= self.highest_commit {
            self.marks.lock().reach("levels: adopted by a new member");
        }
        let highest = self.promises.entry(id).or_default();
        *highest = promised.max(*highest);
        if committed > before.1 {
            self.commits.entry(id).or_default().push((self.now, committed));
        }
    }

    fn promise_of(&self, id: NodeId) -> u32 {
        self.promises.get(&id).copied().unwrap_or(0)
    }

    /// Checks a member after its turn, in which it may have been the first to commit a level.
    pub fn turned(&mut self, at: Duration, id: NodeId, members: Option<&Configuration>) -> Result<(), Violation> {
        self.now = at;
        self.note_record(id);
        let committed = self.members.get(&id).map_or(0, |member| member.committed);
        if committed > self.highest_commit {
            self.highest_commit = committed;
            self.marks.lock().reach("levels: committed");
            let members = members.map(Configuration::members).unwrap_or_default();
            if let Some(other) = members.into_iter().find(|other| self.promise_of(*other) < committed) {
                let what = format!("{id} commits level {committed}, but {other} promised {}", self.promise_of(other));
                self.violate("A level is committed only after all have promised it", what);
            }
        }
        self.violation.take().map_or(Ok(()), Err)
    }

    /// Checks a frame that has arrived. It may use any level that its sender knew to be committed.
    pub fn arrived(&mut self, sent: Duration, from: NodeId, to: NodeId, frame: &Frame) {
        if !carries_data(frame) {
            return;
        }
        let commits = self.commits.get(&from).map_or(&[][..], Vec::as_slice);
        let usable = commits.iter().rfind(|(at, _)| *at <= sent).map_or(0, |(_, level)| *level);
        // A member that has lost its disk starts from level 0 again.
        let usable = usable.min(self.members.get(&from).map_or(0, |member| member.committed));
        if self.promise_of(to) < usable {
            let what = format!("{from} at level {usable} sends data to {to}, which promised {}", self.promise_of(to));
            self.violate("No member receives data above its level", what);
        }
        let supported = |id| self.members.get(&id).map(|member| member.policy.supported);
        if matches!(frame, Frame::SnapshotChunk { .. }) && supported(from) != supported(to) {
            self.marks.lock().reach("levels: snapshot between releases");
        }
    }

    /// The final check: without faults and holds, the level has risen as far as it can.
    pub fn check(&mut self, at: Duration, live: &[NodeId], members: &Configuration) -> Result<(), Violation> {
        // A permanently lost member blocks the rise until it is removed.
        if members.members().iter().any(|id| !live.contains(id)) {
            return Ok(());
        }
        self.marks.lock().reach("levels: newest reached");
        match live.iter().find(|id| self.members.get(id).is_some_and(|member| member.committed < NEWEST.supported)) {
            Some(id) => Err(Violation { property: "liveness", at, what: format!("{id} is at {:?}", self.members[id]) }),
            None => Ok(()),
        }
    }
}
