//! Tests a state machine in the simulator: members crash, disks are damaged and messages get lost, as a seed decides.
//!
//! ```text
//! cargo run --release -p kontiki-embed --features simulator --example simulator
//! ```

use std::io::Read;

use kontiki_embed::typed::{ApplyError, Client, Context, Failure, InMemory, Simulation, Snapshot, StateMachine};

#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    type Command = u64;
    type Output = u64;
    type Error = ();
    type Storage = InMemory;

    fn apply(&mut self, amount: u64, _context: &Context) -> Result<u64, ApplyError<()>> {
        self.0 += amount;
        Ok(self.0)
    }

    fn snapshot(&self) -> Result<Snapshot, Failure> {
        Snapshot::encode(&self.0)
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        self.0 = Snapshot::decode(snapshot)?;
        Ok(())
    }
}

async fn add_and_read(mut client: Client<Counter>) -> Result<(), Failure> {
    let mut newest = 0;
    while let Some(group) = client.next().await {
        // Calls often fail during faults. Only a wrong answer fails the test.
        if client.random(2) == 0 {
            let Ok(reply) = group.propose(1).await else { continue };
            newest = reply.output;
        } else if let Ok(count) = group.read(|counter| counter.0).await {
            if count < newest {
                return Err(format!("a read shows {count}, but {newest} was acknowledged").into());
            }
            newest = count;
        }
    }
    Ok(())
}

fn check_agreement(counters: &[&Counter]) -> Result<(), Failure> {
    if counters.iter().any(|counter| counter.0 != counters[0].0) {
        return Err("the members have different counts".into());
    }
    Ok(())
}

fn main() -> Result<(), Failure> {
    let simulation = Simulation::new(|_group| Counter::default()).client(add_and_read).check(check_agreement);
    for seed in 1..=5 {
        simulation.run(seed)?;
        println!("seed {seed}: nothing was lost, and no read was stale");
    }
    Ok(())
}
