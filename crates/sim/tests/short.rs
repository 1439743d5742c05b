//! The simulations that `cargo test` runs: one seed of each store and its main features. `main.rs` has the long ones.
#![allow(clippy::unwrap_used)]

use kontiki_sim::{Order, Summary, run};

fn holds_under_faults(profile: &str, seed: u64) {
    let order = Order { seed, profile: profile.to_owned(), script: None, planted: 0 };
    let mut summary = Summary::default();
    summary.add(&run(&order, None).unwrap());
    assert_eq!(summary.failures, []);
    assert!(!summary.faults.is_empty(), "{summary:?}");
}

#[test]
fn etcd_store() {
    holds_under_faults("default", 1);
}

#[test]
fn tenants() {
    holds_under_faults("tenants", 1);
}

#[test]
fn backups() {
    holds_under_faults("etcd-recovery", 1);
}

#[test]
fn standby() {
    holds_under_faults("standby", 4);
}

#[test]
fn sharded_store() {
    holds_under_faults("shards", 1);
}
