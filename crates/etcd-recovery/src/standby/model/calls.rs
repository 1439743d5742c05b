//! The commands of the model, and what they exchange with the stores.

use kontiki_kv::standby::{Action, Fence, Request, Response, Role, StandbyCommand};
use kontiki_kv::{Alarm, Command, KeyValue, RangeResult};

use crate::standby::remote::{CallError, Changed, Head, Watched};

/// The three clusters. `A` and `B` are Kontiki stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Site {
    Etcd,
    A,
    B,
}

impl Site {
    pub const ALL: [Site; 3] = [Site::Etcd, Site::A, Site::B];

    pub fn cluster_id(self) -> u64 {
        self as u64 + 1
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Verb {
    /// A follower that gets SIGTERM after one round of all its tasks.
    Follow,
    Promote,
    /// `promote --force`.
    Force,
    Abort,
}

/// A `kontiki standby` command with its `--from` and `--to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Invocation {
    pub verb: Verb,
    pub from: Site,
    pub to: Site,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    Standby(Request),
    Head,
    Range {
        revision: i64,
    },
    Write(Command),
    Alarms,
    AuthRevision,
    Roles,
    Changes {
        from: i64,
    },
    Snapshot,
    IsStopped,
    SignOfLife,
    /// The operator's `--switch` has run. If this is delayed, the switch times out, and a process that it has started acts later.
    Switched,
    /// Those processes have been killed.
    SwitchEnded,
    /// `--switch-back` has run.
    SwitchedBack,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    pub site: Site,
    pub question: Question,
}

impl Call {
    /// True if the call can change a store. Reports have no effect in the model.
    pub fn is_write(&self) -> bool {
        match &self.question {
            Question::Standby(Request::Apply(command)) => !matches!(command.action, Action::Report(_)),
            Question::Standby(Request::Unseal { .. }) | Question::Write(_) => true,
            _ => false,
        }
    }

    /// True for a request that carries an epoch. etcd's API has no way to make its other writes harmless if they arrive late.
    pub fn has_epoch(&self) -> bool {
        matches!(self.question, Question::Write(Command::Alarm { .. }) | Question::Standby(_)) && self.is_write()
    }

    /// True for what happens on the command's own machine.
    pub fn is_local(&self) -> bool {
        matches!(self.question, Question::Switched | Question::SwitchEnded | Question::SwitchedBack)
    }

    pub fn is_promotion(&self) -> bool {
        matches!(
            self.question,
            Question::Standby(Request::Apply(StandbyCommand { action: Action::Promote { .. }, .. }))
        )
    }

    pub fn begins_way_back(&self) -> bool {
        let Question::Standby(Request::Apply(command)) = &self.question else { return false };
        matches!(command.action, Action::Begin { role: Role::SourceOfEtcd, .. })
    }

    pub fn raises_fence(&self) -> bool {
        let Question::Write(Command::Alarm { raise, member, alarm: Alarm::Corrupt }) = self.question else {
            return false;
        };
        raise && Fence::read(member).is_some()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Standby(Response),
    Head(Head),
    Range(RangeResult),
    Changed(Changed),
    Alarms(Vec<(u64, Alarm)>),
    AuthRevision(u64),
    Roles(Vec<String>),
    Changes(Watched),
    Snapshot { compacted: i64, versions: Vec<KeyValue> },
    Fact(bool),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Reply(Reply),
    Error(CallError),
    /// The call fails at once, so the command tries again.
    Lost,
    /// Nothing listens at the store's ports.
    Refused,
    /// The store does not answer for longer than any command waits.
    Silence,
}
