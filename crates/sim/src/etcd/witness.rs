//! The etcd store as a witness of an operator's [mistakes](crate::mistakes). Each number is a key.

use std::collections::BTreeSet;

use kontiki_engine::Engine;
use kontiki_kv::{Command, KeyRange, PutRequest, RangeRequest};
use kontiki_raft::{GroupId, NodeId};
use kontiki_store::{GROUP, Given, Options, StoreMachine, WatchBounds};

use super::directory::Directory;
use super::subject::{open, options, process};
use crate::executor::Spawner;
use crate::mistakes::{Witness, Write};
use crate::observation::End;
use crate::subject::{Birth, Process, StartFailure, Subject};

/// Members of the store, without clients of their own.
#[derive(Debug, Default)]
pub(crate) struct EtcdWitness {
    pub(super) directory: Directory,
    excluded: BTreeSet<NodeId>,
}

impl Subject for EtcdWitness {
    type Machine = StoreMachine;

    fn groups(&self) -> Vec<GroupId> {
        vec![GROUP]
    }

    fn start(&mut self, birth: Birth) -> Result<Process<StoreMachine>, StartFailure> {
        // With its name, a member notices the directory of another one.
        let given = Given { name: true, ..Given::default() };
        let opened = open(&birth, Options { given, ..options(&birth, WatchBounds::default()) })?;
        Ok(process(&self.directory, birth.member, (birth.life, birth.scope), opened))
    }

    fn gives_up(&self, member: NodeId) -> Option<String> {
        self.directory.stop_reason(member)
    }

    fn ended(&mut self, member: NodeId, end: &End) {
        self.excluded.extend(matches!(end, End::Itself(_)).then_some(member));
        self.directory.ended(member);
    }

    fn begin(&mut self, _spawner: &Spawner) {}
}

impl Witness for EtcdWitness {
    fn write(&self, member: NodeId, number: u64) -> Option<Write> {
        let connection = self.directory.connect(member)?;
        let put = PutRequest { key: number.to_string().into(), ..PutRequest::default() };
        Some(Box::pin(async move {
            connection.accepted().await;
            connection.store.check_agreement().is_ok() && connection.store.propose(Command::Put(put)).await.is_ok()
        }))
    }

    fn numbers(&self, member: NodeId, _engine: &Engine<StoreMachine>) -> Vec<u64> {
        let all =
            RangeRequest { range: KeyRange { key: "\0".into(), range_end: "\0".into() }, ..RangeRequest::default() };
        let found = self.directory.connect(member).and_then(|connection| connection.store.reader().range(&all).ok());
        let mut keys = found.map(|(found, _)| found.kvs).unwrap_or_default();
        keys.sort_by_key(|pair| pair.create_revision);
        keys.iter().filter_map(|pair| str::from_utf8(&pair.key).ok()?.parse().ok()).collect()
    }

    fn reports_conflict(&self, member: NodeId) -> bool {
        self.directory.connect(member).is_some_and(|connection| connection.store.history_conflict().is_some())
    }

    fn was_excluded(&self, member: NodeId) -> bool {
        self.excluded.contains(&member)
    }
}
