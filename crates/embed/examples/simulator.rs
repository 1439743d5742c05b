//! Tests a state machine in the simulator: members crash, disks are damaged and messages get lost, as a seed decides.
//!
//! ```text
//! cargo run --release -p kontiki-embed --features simulator --example simulator
//! ```

use std::io::Read;

use kontiki_embed::{Bytes, RestoreError, Simulation, Snapshot, StateMachine};

#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    fn apply(&mut self, _command: &[u8]) -> Bytes {
        self.0 += 1;
        self.0.to_le_bytes().to_vec().into()
    }

    fn snapshot(&self) -> Snapshot {
        self.0.to_le_bytes().to_vec().into()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut bytes = [0; 8];
        snapshot.read_exact(&mut bytes)?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let simulation = Simulation::new(|_group| Counter::default())
        .client(|mut client| async move {
            let mut newest = 0;
            while let Some(group) = client.next().await {
                if client.random(2) == 0 {
                    // After an error, nobody knows whether it counts.
                    let Ok(count) = group.propose("").await else { continue };
                    newest = u64::from_le_bytes(count[..].try_into().map_err(|_| "not a count")?);
                } else if let Ok(count) = group.read(|counter| counter.0).await {
                    if count < newest {
                        return Err(format!("a read shows {count}, but {newest} was acknowledged"));
                    }
                    newest = count;
                }
            }
            Ok(())
        })
        .check(|counters| match counters.iter().all(|counter| counter.0 == counters[0].0) {
            true => Ok(()),
            false => Err("the members have different counts".to_owned()),
        });
    for seed in 1..=5 {
        simulation.run(seed)?;
        println!("seed {seed}: nothing was lost, and no read was stale");
    }
    Ok(())
}
