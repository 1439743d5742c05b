//! A cluster of the model. It has one key, and each write appends its own number to the value, so a value shows its whole history.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kontiki_history::Place;
use kontiki_kv::standby::{
    Action, Candidate, EncodedPlace, Fence, Phase, Record, Refusal, Replay, Report, Request, Response, Revision, Role,
    StandbyCommand, Status,
};
use kontiki_kv::{Accounts, Alarm, AuthCommand, Command, CompareTarget, KeyValue, RangeResult, RequestOp, TxnRequest};

use super::calls::{Answer, Question, Reply, Site};
use crate::standby::remote::{CallError, Changed, Head, Watched};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reach {
    Up,
    /// No command reaches it, but its own clients do.
    Partitioned,
    Stopped,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Store {
    pub site: Site,
    pub reach: Reach,
    /// The value at each revision.
    versions: BTreeMap<i64, Bytes>,
    compacted: i64,
    /// It changes when the cluster is rebuilt.
    timeline: u64,
    source_place: Option<EncodedPlace>,
    pub record: Option<Record>,
    /// The members in its CORRUPT alarms.
    alarms: BTreeSet<u64>,
    pub roles: BTreeSet<String>,
    auth_revision: u64,
}

fn key_value((revision, value): (&i64, &Bytes)) -> KeyValue {
    let key = Bytes::from_static(b"key");
    KeyValue { key, create_revision: 2, mod_revision: *revision, version: revision - 1, value: value.clone(), lease: 0 }
}

fn refused() -> CallError {
    CallError::Unavailable("this store serves no data".to_owned())
}

impl Store {
    pub fn new(site: Site) -> Store {
        Store {
            site,
            reach: Reach::Up,
            versions: BTreeMap::new(),
            compacted: -1,
            timeline: site.cluster_id(),
            source_place: None,
            record: None,
            alarms: BTreeSet::new(),
            roles: BTreeSet::new(),
            auth_revision: 0,
        }
    }

    /// A new cluster at the same address and with the same ID, which has written and compacted more than its predecessor.
    pub fn rebuilt(&self, write: u8) -> Store {
        let revision = self.revision() + 1;
        let versions = BTreeMap::from([(revision, Bytes::from(vec![write]))]);
        Store { versions, compacted: revision, timeline: self.timeline + 10, ..Store::new(self.site) }
    }

    /// The etcd that is restored from an export of this store.
    pub fn exported(&self, marker: Option<String>) -> Store {
        Store { versions: self.versions.clone(), roles: marker.into_iter().collect(), ..Store::new(Site::Etcd) }
    }

    pub fn revision(&self) -> i64 {
        self.versions.last_key_value().map_or(1, |(revision, _)| *revision)
    }

    /// The numbers of all writes in its history.
    pub fn writes(&self) -> &[u8] {
        self.versions.last_key_value().map_or(&[], |(_, value)| value)
    }

    pub fn write(&mut self, number: u8) {
        self.versions.insert(self.revision() + 1, [self.writes(), &[number]].concat().into());
    }

    pub fn fences(&self) -> Vec<Fence> {
        self.alarms.iter().copied().filter_map(Fence::read).collect()
    }

    pub fn accepts_writes(&self) -> bool {
        let write = Command::Txn(TxnRequest::default());
        self.alarms.is_empty() && !self.record.as_ref().is_some_and(|record| record.refuses(&write))
    }

    /// `alarm disarm`.
    pub fn disarm(&mut self) {
        let fences = self.fences();
        for fence in &fences {
            if self.site == Site::Etcd || !fence.is_sealed_among(&fences) {
                self.alarms.remove(&fence.member());
            }
        }
    }

    pub fn status(&self) -> Status {
        Status {
            cluster_id: self.site.cluster_id(),
            revision: self.revision(),
            compacted: self.compacted,
            is_empty: self.versions.is_empty(),
            record: self.record.clone(),
            now_ms: 1_000_000,
            room_bytes: u64::MAX,
            request_bytes_max: 1 << 20,
        }
    }

    fn check_readable(&self) -> Result<(), CallError> {
        let is_sealed = self.site != Site::Etcd && self.fences().iter().any(|fence| fence.stops_reads);
        let is_copying = self.record.as_ref().is_some_and(|record| matches!(record.phase, Phase::Copying { .. }));
        if is_sealed || is_copying { Err(refused()) } else { Ok(()) }
    }

    fn keys_at(&self, revision: i64) -> Result<Vec<KeyValue>, CallError> {
        let revision = if revision == 0 { self.revision() } else { revision };
        if revision > self.revision() {
            return Err(CallError::Rejected("future revision".to_owned()));
        }
        if revision < self.compacted {
            return Err(CallError::Compacted);
        }
        Ok(self.versions.range(..=revision).next_back().map(key_value).into_iter().collect())
    }

    pub fn answer(&mut self, question: &Question) -> Answer {
        let fact = |is_true| Answer::Reply(Reply::Fact(is_true));
        match question {
            Question::Switched | Question::SwitchEnded | Question::SwitchedBack => fact(true),
            Question::IsStopped => fact(self.reach == Reach::Stopped),
            Question::SignOfLife => fact(self.reach == Reach::Up && self.check_readable().is_ok()),
            _ if self.reach == Reach::Stopped => Answer::Refused,
            _ if self.reach == Reach::Partitioned => Answer::Silence,
            _ => self.serve(question).map_or_else(Answer::Error, Answer::Reply),
        }
    }

    fn serve(&mut self, question: &Question) -> Result<Reply, CallError> {
        if matches!(question, Question::Head | Question::Range { .. } | Question::Changes { .. }) {
            self.check_readable()?;
        }
        Ok(match question {
            Question::Standby(_) if self.site == Site::Etcd => return Err(CallError::Unsupported),
            Question::Standby(request) => Reply::Standby(self.serve_standby(request)?),
            Question::Head => Reply::Head(Head { cluster_id: self.site.cluster_id(), revision: self.revision() }),
            Question::Range { revision } => {
                let kvs = self.keys_at(*revision)?;
                Reply::Range(RangeResult { count: kvs.len() as i64, kvs, more: false })
            }
            Question::Write(command) => {
                let succeeded = self.execute(command)?;
                Reply::Changed(Changed { revision: self.revision(), succeeded })
            }
            Question::Alarms => Reply::Alarms(self.alarms.iter().map(|member| (*member, Alarm::Corrupt)).collect()),
            Question::AuthRevision => Reply::AuthRevision(self.auth_revision),
            Question::Roles => Reply::Roles(self.roles.iter().cloned().collect()),
            Question::Changes { from } if *from < self.compacted => return Err(CallError::Compacted),
            Question::Changes { from } => {
                let revision = |version: KeyValue| Revision { revision: version.mod_revision, changes: vec![version] };
                let revisions = self.versions.range(from..).map(key_value).map(revision).collect();
                Reply::Changes(Watched { revisions, head: self.revision() })
            }
            Question::Snapshot => {
                Reply::Snapshot { compacted: self.compacted, versions: self.versions.iter().map(key_value).collect() }
            }
            Question::Switched
            | Question::SwitchEnded
            | Question::SwitchedBack
            | Question::IsStopped
            | Question::SignOfLife => unreachable!("these are no requests"),
        })
    }

    /// Returns false for a transaction whose conditions do not hold.
    fn execute(&mut self, command: &Command) -> Result<bool, CallError> {
        if self.record.as_ref().is_some_and(|record| record.refuses(command)) {
            return Err(CallError::Rejected("this is a read-only standby".to_owned()));
        }
        let has_changed_roles = match command {
            Command::Auth(AuthCommand::RoleAdd { name }) => self.roles.insert(name.clone()),
            Command::Auth(AuthCommand::RoleDelete { name }) => self.roles.remove(name),
            Command::Alarm { raise, member, .. } => {
                self.alarms.retain(|raised| raised != member);
                self.alarms.extend(raise.then_some(member));
                return Ok(true);
            }
            Command::Txn(_) if !self.alarms.is_empty() => {
                return Err(CallError::Rejected("corrupt cluster".to_owned()));
            }
            Command::Txn(txn) => return Ok(self.transact(txn)),
            other => panic!("the model lacks {other:?}"),
        };
        self.auth_revision += u64::from(has_changed_roles);
        if has_changed_roles { Ok(true) } else { Err(CallError::AlreadyDone) }
    }

    fn transact(&mut self, txn: &TxnRequest) -> bool {
        let [RequestOp::Put(put)] = &txn.success[..] else { panic!("each revision is one put") };
        let holds = txn.compare[0].target == CompareTarget::Version(self.revision() - 1);
        if holds {
            self.versions.insert(self.revision() + 1, put.value.clone());
        }
        holds
    }

    fn serve_standby(&mut self, request: &Request) -> Result<Response, CallError> {
        Ok(match request {
            Request::Status => Response::Status(Box::new(self.status())),
            Request::Apply(command) => Response::Apply(self.apply(command)),
            Request::Page { revision, .. } => Response::Page { kvs: self.keys_at(*revision)?, more: false },
            Request::Unseal { member } => {
                self.alarms.remove(member);
                Response::Apply(Ok(()))
            }
            Request::SourcePlace => Response::Place(self.source_place),
            Request::PlaceAfter(known) => {
                let descends = known.is_none_or(|known| Place::decode(&known).timeline == self.timeline);
                Response::Place(descends.then(|| Place { index: 1, timeline: self.timeline }.encode()))
            }
            Request::Accounts => Response::Accounts(Accounts::default()),
            Request::Leases { .. } | Request::Lease { .. } => unreachable!("the model has no leases"),
        })
    }

    pub fn apply(&mut self, StandbyCommand { epoch, action }: &StandbyCommand) -> Result<(), Refusal> {
        if *epoch != self.record.as_ref().map_or(0, |record| record.epoch) {
            return Err(Refusal::Superseded);
        }
        if let Action::Begin { role, .. } = action {
            return self.begin(*role, action);
        }
        let mut record = self.record.clone().ok_or(Refusal::Superseded)?;
        let accepts_data = record.is_standby() && record.difference().is_none();
        match (action, record.phase) {
            (Action::Accounts { mark, .. }, _) => record.accounts_mark = Some(*mark),
            // Only a difference is kept, so every follower seems to have been silent for a long time.
            (Action::Report(Report { comparison, .. }), _) => {
                let difference = comparison.as_ref().filter(|it| it.difference.is_some());
                record.report.comparison = record.difference().or(difference).cloned();
            }
            (Action::Replay(replay), _) if accepts_data => self.replay(replay)?,
            (Action::SourcePlace(place), _) if accepts_data => self.source_place = self.source_place.or(Some(*place)),
            (Action::Compact { .. }, Phase::Following) if accepts_data => {}
            (&Action::BeginCopy { floor, next_epoch }, Phase::Copying { .. } | Phase::Following) if accepts_data => {
                record = Record { phase: Phase::Copying { floor }, epoch: next_epoch, ..record };
            }
            (Action::FinishCopy, Phase::Copying { .. }) if accepts_data => record.phase = Phase::Following,
            _ => {
                self.record = record.after(action, self.revision())?;
                return Ok(());
            }
        }
        self.record = Some(record);
        Ok(())
    }

    fn begin(&mut self, role: Role, action: &Action) -> Result<(), Refusal> {
        let Status { record, revision, is_empty, .. } = self.status();
        let candidate = Candidate { record, revision, is_empty, fences: self.fences() };
        self.record = Some(candidate.begin(action)?);
        self.source_place = None;
        if candidate.steps_down_for(role) {
            self.alarms.clear();
        }
        Ok(())
    }

    fn replay(&mut self, replay: &Replay) -> Result<(), Refusal> {
        let own = self.revision();
        if own < replay.after {
            return Err(Refusal::Superseded);
        }
        let versions = replay.revisions.iter().flat_map(|revision| &revision.changes);
        self.versions.extend(versions.filter(|it| it.mod_revision > own).map(|it| (it.mod_revision, it.value.clone())));
        Ok(())
    }
}
