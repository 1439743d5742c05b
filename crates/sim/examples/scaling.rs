//! Prints how many writes simulated sharded clusters of 3, 6 and 12 stores take in a virtual second.
//!
//! `cargo run --profile sim -p kontiki-sim --example scaling`. `src/shards/scaling.rs` describes the clusters.

use std::time::Duration;

use kontiki_sim::{Violation, shards};

fn main() -> Result<(), Violation> {
    println!("| stores | replicas of a store | writes in a second | limit of the disks |\n|---|---|---|---|");
    for stores in [3, 6, 12] {
        let result = shards::throughput(stores, Duration::from_secs(10))?;
        let (fewest, most) = result.replicas;
        println!("| {stores} | {fewest} to {most} | {} | {} |", result.writes_per_second, result.limit);
    }
    Ok(())
}
