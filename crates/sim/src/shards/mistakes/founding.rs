//! Stores with the same command line look for their cluster, while they crash, lose their volumes and miss each other's answers.
//!
//! The decisions are those of the production code. Its disks and sockets are modelled, because they are not behind a trait.

use std::time::Duration;

use kontiki_shards::{NextStep, Standing};
use kontiki_world::Random;

use crate::observation::Violation;

const STEPS_WITH_FAULTS: u32 = 3_000;
const STEPS_WITHOUT: u32 = 1_000;

#[derive(Default)]
struct Machine {
    /// What its disk says: [`Standing::Expected`] or [`Standing::Member`].
    saved: Option<Standing>,
    /// The token of its process, if it runs.
    process: Option<u64>,
    /// The answers of this round. Each is asked for at another moment.
    answers: Vec<(String, Result<Standing, String>)>,
}

struct Machines {
    all: Vec<Machine>,
    list: Vec<String>,
}

impl Machines {
    fn standing(&self, place: usize) -> Option<Standing> {
        let (Machine { saved, process, .. }, list) = (&self.all[place], self.list.clone());
        process.map(|token| saved.clone().unwrap_or(Standing::Empty { token, list }))
    }

    fn has_cluster(&self) -> bool {
        self.all.iter().any(|machine| matches!(machine.saved, Some(Standing::Member(_))))
    }

    /// Lets a store ask the next one of its list, or decide if it has asked all.
    fn step(&mut self, place: usize, is_lost: bool, random: &mut Random) -> Result<(), String> {
        let Some(own) = self.standing(place).filter(|own| !matches!(own, Standing::Member(_))) else { return Ok(()) };
        let asked = self.all[place].answers.len();
        if let Some(address) = self.list.get(asked).cloned() {
            let answer = self.standing(asked).filter(|_| !is_lost || asked == place);
            self.all[place].answers.push((address, answer.ok_or_else(|| "silence".to_owned())));
            return Ok(());
        }
        let runs = |cluster| (0..self.all.len()).any(|other| self.standing(other) == Some(Standing::Member(cluster)));
        let saved = match own.next_step(&self.all[place].answers) {
            NextStep::Found if self.has_cluster() => {
                return Err(format!(
                    "{} founds a cluster although another store has the data of one",
                    self.list[place]
                ));
            }
            NextStep::Found => Some(Standing::Member(random.next_u64())),
            // It saves that it has begun, and asks for its ID in the next step.
            NextStep::Join(cluster) if own != Standing::Expected(cluster) => Some(Standing::Expected(cluster)),
            NextStep::Join(cluster) if runs(cluster) => Some(Standing::Member(cluster)),
            NextStep::Refuse(reason) => return Err(reason),
            _ => None,
        };
        let machine = &mut self.all[place];
        machine.saved = saved.or(machine.saved.take());
        machine.answers.clear();
        Ok(())
    }
}

/// There are never two clusters. When the faults have ended, all stores are in one, or wait for one that has been wiped.
pub(super) fn run(random: &mut Random) -> Result<(), Violation> {
    let violation = |what| Violation { property: "one cluster is founded", at: Duration::ZERO, what };
    let list: Vec<String> = (0..2 + random.below(4)).map(|number| format!("store-{number}")).collect();
    let mut machines = Machines { all: list.iter().map(|_| Machine::default()).collect(), list };
    for step in 0..STEPS_WITH_FAULTS + STEPS_WITHOUT {
        let (place, has_faults) = (random.below(machines.all.len() as u64) as usize, step < STEPS_WITH_FAULTS);
        let machine = &mut machines.all[place];
        match random.below(40) {
            0 if has_faults => *machine = Machine::default(),
            1..4 if has_faults => *machine = Machine { saved: machine.saved.take(), ..Machine::default() },
            0..12 if machine.process.is_none() => machine.process = Some(random.next_u64()),
            _ => machines.step(place, has_faults && random.one_in(10), random).map_err(violation)?,
        }
    }
    let saved: Vec<_> = machines.all.iter().map(|machine| &machine.saved).collect();
    let has_settled = if machines.has_cluster() {
        saved.iter().all(|standing| *standing == saved[0])
    } else {
        saved.iter().any(|standing| standing.is_some())
    };
    if has_settled { Ok(()) } else { Err(violation(format!("without faults, the stores stay at {saved:?}"))) }
}
