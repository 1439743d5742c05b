//! Runs any typed state machine as one [`BatchMachine`]. The engine is therefore compiled once, in this crate, and not
//! again in each application. That costs one indirect call per batch.

use std::any::Any;
use std::io::Read;

use kontiki_engine::level::Levels;
use kontiki_raft::GroupId;

use crate::adapter::common::{Kind, Make};
use crate::batch::{Applied, Batch, BatchMachine, Command, Failure, Outcome, Purpose, Record};
use crate::machine::Snapshot;
use crate::place::Place;
use crate::timeline::Effect;
use crate::typed::describe::describe;
use crate::typed::machine::sealed::Sealed;
use crate::typed::machine::{ApplyError, Context, StateMachine};
use crate::typed::reply::{decode_command, encode_result, normalized_checksum};

const NOT_DURABLE: &str = "the state machine is not durable";

/// The feature level from which snapshots begin with the schema of their state.
const DESCRIBED_SNAPSHOTS: u32 = 1;

pub struct Erased {
    machine: Box<dyn AnyMachine>,
    levels: Levels,
}

impl Erased {
    pub fn kind<M: StateMachine>() -> Kind {
        Kind { is_durable: M::Storage::DURABLE.is_some(), is_typed: true, describe: Some(describe::<M>) }
    }

    pub fn maker<M: StateMachine>(
        open: impl Fn(&Place<'_>) -> Result<M, Failure> + Send + Sync + 'static,
    ) -> Make<Erased> {
        Box::new(move |place| Ok(Erased { machine: Box::new(open(place)?), levels: place.levels.clone() }))
    }

    pub fn get<M: StateMachine>(&self) -> &M {
        let machine: &dyn Any = &*self.machine;
        machine.downcast_ref().expect("a node and its handles have the same type of state machine")
    }
}

/// The methods of [`BatchMachine`] as a trait object.
trait AnyMachine: Any + Send {
    fn run_batch(&mut self, batch: Batch<'_>) -> Result<Applied, Failure>;
    fn save(&self) -> Result<Snapshot, Failure>;
    fn load(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure>;
    fn records(&mut self) -> Result<Vec<Record>, Failure>;
    fn sync(&mut self) -> Result<(), Failure>;
    fn split_off(&mut self, new: GroupId, argument: &[u8]) -> Result<Box<dyn AnyMachine>, String>;
    fn checksum(&self, command: &[u8]) -> Option<u32>;
}

impl<M: StateMachine> AnyMachine for M {
    fn run_batch(&mut self, batch: Batch<'_>) -> Result<Applied, Failure> {
        if let Some(durable) = M::Storage::DURABLE {
            (durable.begin)(self)?;
        }
        let mut applied = batch.apply_each(|command| apply(self, command))?;
        self.finish_batch()?;
        applied.deadline = self.next_deadline()?;
        if let Some(durable) = M::Storage::DURABLE {
            (durable.commit)(self, applied.records())?;
        }
        Ok(applied)
    }

    fn save(&self) -> Result<Snapshot, Failure> {
        self.snapshot()
    }

    fn load(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        self.restore(snapshot)
    }

    fn records(&mut self) -> Result<Vec<Record>, Failure> {
        (M::Storage::DURABLE.ok_or(NOT_DURABLE)?.records)(self)
    }

    fn sync(&mut self) -> Result<(), Failure> {
        (M::Storage::DURABLE.ok_or(NOT_DURABLE)?.sync)(self)
    }

    fn split_off(&mut self, new: GroupId, argument: &[u8]) -> Result<Box<dyn AnyMachine>, String> {
        Ok(Box::new(self.split(new, argument)?))
    }

    fn checksum(&self, command: &[u8]) -> Option<u32> {
        normalized_checksum::<M>(command)
    }
}

fn apply<M: StateMachine>(machine: &mut M, command: Command<'_>) -> Result<Outcome, Failure> {
    let context = Context { index: command.index, moment: command.moment };
    let mut outcome = Outcome { effect: Effect::SKIPPED, ..Outcome::default() };
    // This happens for each entry and not once per batch, because batches differ between members.
    if machine.next_deadline()?.is_some_and(|deadline| deadline <= context.time()) {
        machine.on_deadline(&context)?;
        outcome.effect.deadline_passed = true;
    }
    if command.purpose != Purpose::Tick {
        let result = match machine.apply(decode_command::<M>(command.bytes)?, &context) {
            Ok(output) => Ok(output),
            Err(ApplyError::Rejected(rejection)) => Err(rejection),
            Err(ApplyError::Failed(failure)) => return Err(failure),
        };
        outcome.effect.is_skipped = result.is_err();
        if command.purpose == Purpose::Answer {
            outcome.result = encode_result::<M>(command.index, &result);
        }
    }
    // Most ticks do not reach the state machine, so they give it nothing to compare.
    if command.purpose != Purpose::Tick || outcome.effect.deadline_passed {
        outcome.digest = machine.digest();
    }
    Ok(outcome)
}

impl BatchMachine for Erased {
    fn apply_batch(&mut self, batch: Batch<'_>) -> Result<Applied, Failure> {
        self.machine.run_batch(batch)
    }

    fn save_snapshot(&self) -> Result<Snapshot, Failure> {
        let snapshot = self.machine.save()?;
        Ok(if self.levels.record().committed.number >= DESCRIBED_SNAPSHOTS { snapshot.described() } else { snapshot })
    }

    fn load_snapshot(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        self.machine.load(snapshot)
    }

    fn stored_records(&mut self) -> Result<Vec<Record>, Failure> {
        self.machine.records()
    }

    fn make_durable(&mut self) -> Result<(), Failure> {
        self.machine.sync()
    }

    fn split_state(&mut self, new: GroupId, argument: &[u8]) -> Result<Erased, String> {
        Ok(Erased { machine: self.machine.split_off(new, argument)?, levels: self.levels.clone() })
    }

    fn normalized_checksum(&self, command: &[u8]) -> Option<u32> {
        self.machine.checksum(command)
    }
}
