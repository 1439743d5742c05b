//! The handle of a group, with everything that a program can ask of it.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use kontiki_engine::{ChangeOutcome, Event};
use kontiki_raft::{ChangeRefusal, GroupId, MemberChange, NodeId};

use crate::conflict::Conflict;
use crate::context::NodeContext;
use crate::entry::{self, COMMAND_BYTES_MAX, Command, Proposer};
use crate::error::Error;
use crate::machine::StateMachine;
use crate::replica::{Members, Replica, Status};

/// Pause before something is tried again that is not possible yet.
const AGAIN: Duration = Duration::from_millis(20);

/// A handle of one replicated state machine. It is cheap to clone, and can be used by any number of tasks.
///
/// # Calls and their end
///
/// Every call ends within [`Settings::request_timeout`](crate::Settings::request_timeout). It can be cancelled by
/// dropping its future, which leaves nothing behind in memory; but a command that is already on its way may still take
/// effect.
pub struct Group<M: StateMachine> {
    context: Arc<NodeContext<M>>,
    id: GroupId,
    /// Looked up at the first call for which the node has the group.
    replica: OnceLock<Arc<Replica<M>>>,
}

impl<M: StateMachine> Clone for Group<M> {
    fn clone(&self) -> Group<M> {
        Group { context: Arc::clone(&self.context), id: self.id, replica: self.replica.clone() }
    }
}

impl<M: StateMachine> fmt::Debug for Group<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group").field("id", &self.id).finish_non_exhaustive()
    }
}

impl<M: StateMachine> Group<M> {
    pub(crate) fn new(context: Arc<NodeContext<M>>, id: GroupId) -> Group<M> {
        Group { context, id, replica: OnceLock::new() }
    }

    /// The number of the group.
    #[must_use]
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Executes a command on all members, and returns the result of [`StateMachine::apply`] on this one.
    ///
    /// Every member can be asked. If it does not lead, it sends the command to the leader. If there is no leader, the
    /// command waits for the next one.
    ///
    /// # Errors
    /// After [`Error::Unknown`], the command may still take effect. After all others it does not.
    pub async fn propose(&self, command: impl AsRef<[u8]>) -> Result<Bytes, Error> {
        self.execute(Command::Apply(command.as_ref())).await
    }

    /// Moves a part of the state into a new group with the same members, and returns that group.
    ///
    /// Every member calls [`StateMachine::split`] with this argument, at the same place among the commands. No data goes
    /// over the network, and this group continues to serve. The number of the new group is drawn at random from 2^63
    /// upwards, so that members need not agree on who may use which.
    ///
    /// # Errors
    /// [`Error::Rejected`] if the state machine refuses. After [`Error::Unknown`], the split may still take effect; only
    /// the state shows whether it has.
    pub async fn split(&self, argument: impl AsRef<[u8]>) -> Result<Group<M>, Error> {
        let new = GroupId((self.context.common.entropy.draw() | 1 << 63).min(u64::MAX - 1));
        self.execute(Command::Split(new, argument.as_ref())).await?;
        Ok(self.sibling(new))
    }

    /// A handle of another group of the same node, as from [`Node::group`](crate::Node::group).
    #[must_use]
    pub fn sibling(&self, id: GroupId) -> Group<M> {
        Group::new(Arc::clone(&self.context), id)
    }

    async fn execute(&self, command: Command<'_>) -> Result<Bytes, Error> {
        let (context, bytes) = (&*self.context, command.bytes().len());
        self.member_replica()?;
        if bytes > COMMAND_BYTES_MAX {
            let reason = format!("the command has {bytes} bytes, and the limit is {COMMAND_BYTES_MAX}");
            return Err(Error::Rejected { reason });
        }
        let propose = |token| {
            let payload = entry::encode(Proposer { member: context.common.member, token }, command);
            context.post(Event::Propose { group: self.id, payload })
        };
        context.call(bytes, propose).await
    }

    /// Reads the state machine, and returns what `read` returns. The state contains everything that any member had
    /// acknowledged before this call (the read is linearizable).
    ///
    /// Every member can be asked. `read` runs on this one, with its copy of the state. Nothing else happens on the node
    /// meanwhile, so copy what you need and do the rest afterwards.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if no majority confirms in time that the state is current.
    pub async fn read<T: Send + 'static>(&self, read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, Error> {
        let (context, replica) = (&*self.context, self.member_replica()?);
        let deadline = context.deadline();
        let mut asked = replica.reads.add(read)?;
        context.post(Event::Read(self.id))?;
        match context.until(deadline, asked.result()).await {
            Some(Some(result)) => Ok(result),
            Some(None) => self.replica().and(Err(Error::Stopped)),
            None => self.member_replica().and(Err(Error::Unavailable)),
        }
    }

    /// What this member knows about the group. This asks nobody, so it may be old.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn status(&self) -> Result<Status, Error> {
        self.replica().map(|replica| replica.status())
    }

    /// The members that belong to another history than this one, if there are any.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn conflict(&self) -> Result<Option<Conflict>, Error> {
        self.replica().map(|replica| replica.conflict().map(|conflict| *conflict))
    }

    /// The members of the group, as far as this member knows. This asks nobody, so it may be old.
    ///
    /// # Errors
    /// If this node does not have the group.
    pub fn members(&self) -> Result<Members, Error> {
        self.replica().map(|replica| replica.members())
    }

    /// Adds a member that receives all commands but does not vote. Its node must be started with
    /// [`Builder::join`](crate::Builder::join), or call [`Node::join_group`](crate::Node::join_group).
    ///
    /// # Errors
    /// [`Error::NotLeader`] on other members than the leader.
    pub async fn add_learner(&self, member: NodeId) -> Result<(), Error> {
        self.change(MemberChange::AddLearner { id: member, promote: false }).await
    }

    /// Gives a learner a vote, as soon as it has received everything.
    ///
    /// # Errors
    /// [`Error::NotLeader`] on other members than the leader. [`Error::Rejected`] if the learner does not catch up in
    /// time.
    pub async fn promote(&self, learner: NodeId) -> Result<(), Error> {
        let replica = self.member_replica()?;
        let members = replica.configuration();
        if let Some(introductions) = self.context.introductions.get()
            && replica.status().leads
            && members.is_learner(learner)
        {
            introductions.until_known(learner, &members.voters).await;
        }
        self.change(MemberChange::Promote(learner)).await
    }

    /// Removes a member. It can never come back under the same ID with an empty directory.
    ///
    /// # Errors
    /// [`Error::NotLeader`] on other members than the leader.
    pub async fn remove(&self, member: NodeId) -> Result<(), Error> {
        self.change(MemberChange::Remove(member)).await
    }

    /// Puts a new member in the place of one that is lost: adds it, gives it a vote when it has caught up, and removes the old
    /// one. Its node must be started as for [`Group::add_learner`]. After an error, call this again: it skips what is done.
    ///
    /// # Errors
    /// As for these three steps.
    pub async fn replace(&self, old: NodeId, new: NodeId) -> Result<(), Error> {
        let (replica, rejected) = (self.member_replica()?, |reason| Err(Error::Rejected { reason }));
        let (status, members) = (replica.status(), || replica.configuration());
        if old == new {
            return rejected(format!("{old} cannot replace itself: give the new node another ID"));
        }
        if !status.leads {
            return Err(Error::NotLeader { leader: status.leader });
        }
        // The old one is removed last. So if it is missing before the new one votes, its ID is wrong.
        if !members().is_member(old) && !members().is_voter(new) {
            return rejected(format!(
                "{old} is not a member of this group: check its ID. `add_learner` adds a node without removing one"
            ));
        }
        if !members().is_member(new) {
            self.add_learner(new).await?;
        }
        if !members().is_voter(new) {
            self.promote(new).await?;
        }
        if members().is_member(old) { self.remove(old).await } else { Ok(()) }
    }

    /// Hands the leadership over to another member, for example before this node is shut down.
    ///
    /// # Errors
    /// [`Error::NotLeader`] on other members than the leader. [`Error::Rejected`] if the other member does not take
    /// over.
    pub async fn transfer(&self, to: NodeId) -> Result<(), Error> {
        let (context, replica) = (&*self.context, self.member_replica()?);
        let status = replica.status();
        if !status.leads {
            return Err(Error::NotLeader { leader: status.leader });
        }
        if !replica.members().voters.contains(&to) {
            return Err(Error::Rejected { reason: format!("{to} is not a voter of this group") });
        }
        context.post(Event::Transfer(self.id, Some(to)))?;
        let deadline = context.clock.now() + 2 * context.settings.election_timeout;
        while replica.status().leader != Some(to) {
            if context.has_stopped() {
                return Err(Error::Stopped);
            }
            if context.clock.now() >= deadline {
                return Err(Error::Rejected { reason: format!("{to} has not taken over in time") });
            }
            context.clock.sleep_until(context.clock.now() + AGAIN).await;
        }
        Ok(())
    }

    /// Changes the membership. What is only too early is tried again until time is up.
    async fn change(&self, change: MemberChange) -> Result<(), Error> {
        let context = &*self.context;
        self.member_replica()?;
        let deadline = context.deadline();
        loop {
            let refusal = match self.change_once(change, deadline).await? {
                ChangeOutcome::Done => return Ok(()),
                ChangeOutcome::Unknown => return Err(Error::Unknown),
                ChangeOutcome::Refused(refusal) => refusal,
            };
            let next = context.clock.now() + AGAIN;
            match refusal {
                ChangeRefusal::NotLeader(leader) => return Err(Error::NotLeader { leader }),
                refusal if next < deadline && is_too_early(&refusal) => context.clock.sleep_until(next).await,
                refusal => return Err(Error::Rejected { reason: refusal.to_string() }),
            }
        }
    }

    async fn change_once(&self, change: MemberChange, deadline: Duration) -> Result<ChangeOutcome, Error> {
        let context = &*self.context;
        let mut expected = context.common.changes.expect(0)?;
        let (group, id) = (self.id, expected.token());
        context.post(Event::ChangeMembership { group, id, changes: vec![change] })?;
        context.until(deadline, expected.result()).await.flatten().ok_or(Error::Unknown)
    }

    fn replica(&self) -> Result<&Replica<M>, Error> {
        let look_up = || self.context.common.replicas.get(self.id).map(|replica| self.replica.get_or_init(|| replica));
        let replica = self.replica.get().or_else(look_up).filter(|replica| !replica.is_closed());
        replica.map(|replica| &**replica).ok_or(Error::UnknownGroup { group: self.id })
    }

    /// The group, if this node is a member of it.
    fn member_replica(&self) -> Result<&Replica<M>, Error> {
        let replica = self.replica()?;
        let status = replica.status();
        if let Some(conflict) = status.in_conflict.then(|| replica.conflict()).flatten().filter(|found| found.isolated)
        {
            return Err(Error::OtherHistory(conflict));
        }
        if status.excluded {
            let reason = format!("{} is not a member of this group any more", self.context.common.member);
            return Err(Error::Rejected { reason });
        }
        Ok(replica)
    }
}

/// True if the same change may be possible a little later.
fn is_too_early(refusal: &ChangeRefusal) -> bool {
    match refusal {
        ChangeRefusal::Transferring
        | ChangeRefusal::TooEarly
        | ChangeRefusal::Unfinished(_)
        | ChangeRefusal::Behind { .. }
        | ChangeRefusal::Unbound(_) => true,
        ChangeRefusal::NotLeader(_)
        | ChangeRefusal::Member(_)
        | ChangeRefusal::NotMember(_)
        | ChangeRefusal::NotLearner(_)
        | ChangeRefusal::NotVoter(_)
        | ChangeRefusal::NoVoter
        | ChangeRefusal::BadLease(_)
        | ChangeRefusal::Nothing => false,
    }
}
