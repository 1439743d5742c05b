//! A fixed sequence of events that leads to the state in which a search begins. The search then spends its depth on
//! the situation of interest, and not on the election and the replication that come before it.

use kontiki_raft::NodeId;

use super::event::{Event, place_of};
use super::group::{Broken, Model, State};

/// One step of a prelude. Members are named by their numbers. Disks finish their writes after each event, and a
/// message that has arrived leaves the network.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// An event at a member.
    At(u64, Event),
    /// Delivers the messages that are on their way from one member to another.
    Deliver {
        from: u64,
        to: u64,
    },
    /// Delivers messages among these members until none is left.
    Settle(&'static [u64]),
    /// Loses the messages that are on their way to a member.
    LoseTo(u64),
    LoseAll,
}

/// Runs the prelude of the model's scenario, and returns the first state of the search. The prelude must keep every
/// property, and what it reaches does not count as reached by the search.
pub fn run(model: &mut Model<'_>) -> State {
    let scenario = model.scenario;
    let mut prelude = Prelude { state: model.initial(), model };
    for step in &scenario.prelude {
        if let Err(Broken(what)) = prelude.take(*step) {
            panic!("the prelude of {} fails at {step:?}: {what}", scenario.name);
        }
    }
    let first = State { left: scenario.budget, ..prelude.state };
    model.forget_sights();
    first
}

struct Prelude<'a, 'b> {
    model: &'a mut Model<'b>,
    state: State,
}

impl Prelude<'_, '_> {
    fn take(&mut self, step: Step) -> Result<(), Broken> {
        match step {
            Step::At(id, event) => self.apply(place_of(NodeId(id)), event)?,
            Step::Deliver { from, to } => {
                let parcels = self.in_flight(|sender, receiver| sender == from && receiver == to);
                assert!(!parcels.is_empty(), "nothing is on its way for {step:?}");
                for parcel in parcels {
                    self.deliver(parcel)?;
                }
            }
            Step::Settle(ids) => {
                while let Some(parcel) = self.in_flight(|from, to| ids.contains(&from) && ids.contains(&to)).first() {
                    self.deliver(*parcel)?;
                }
            }
            Step::LoseTo(id) => self.state.network = self.in_flight(|_, to| to != id),
            Step::LoseAll => self.state.network.clear(),
        }
        Ok(())
    }

    /// The parcels in the network whose sender and receiver are selected.
    fn in_flight(&self, selects: impl Fn(u64, u64) -> bool) -> Vec<u32> {
        let is_selected = |number: &u32| {
            let parcel = &self.model.parcels[*number];
            selects(parcel.from.0, parcel.to.0)
        };
        self.state.network.iter().copied().filter(is_selected).collect()
    }

    fn deliver(&mut self, parcel: u32) -> Result<(), Broken> {
        self.state.network.retain(|other| *other != parcel);
        self.apply(place_of(self.model.parcels[parcel].to), Event::Receive(parcel))
    }

    fn apply(&mut self, place: u8, event: Event) -> Result<(), Broken> {
        let mut next = State::default();
        if self.model.apply(&self.state, (place, event), &mut next)? {
            self.model.check(&self.state, &next)?;
            self.state = next;
        }
        let member = &self.model.members[self.state.members[usize::from(place)]];
        if member.writes.is_empty() { Ok(()) } else { self.apply(place, Event::WriteDone) }
    }
}
