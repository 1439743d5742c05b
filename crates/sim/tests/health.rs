//! The reported cluster health matches the ground truth, and following its advice heals the cluster. `SEEDS=N` tries
//! more seeds.

use kontiki_sim::{Violation, try_etcd_health, try_sharded_health};

use crate::effort;

fn holds(usual: u64, trial: fn(u64) -> Result<usize, Violation>) {
    let seeds = std::env::var("SEEDS").map_or(usual, |seeds| seeds.parse().unwrap());
    let mut failures = Vec::new();
    for seed in 0..seeds {
        match trial(seed) {
            Ok(checked) => assert!(checked >= 8, "seed {seed} has checked only {checked} verdicts"),
            Err(violation) => failures.push(format!("seed {seed}: {violation}")),
        }
    }
    assert!(failures.is_empty(), "{} of {seeds} seeds:\n{}", failures.len(), failures.join("\n"));
}

#[test]
fn etcd() {
    holds(effort::size(5, 20), try_etcd_health);
}

#[test]
fn sharded() {
    holds(effort::size(2, 6), try_sharded_health);
}
