//! No mistake of an operator mixes two histories of the etcd store, or destroys one.

use kontiki_sim::{Order, Summary, mistakes, run};

#[test]
fn some_seeds_hold_with_mistakes_of_every_kind() {
    let mut summary = Summary::default();
    for seed in 16..36 {
        let order = Order { seed, profile: mistakes::PROFILE.to_owned(), script: None, planted: 0 };
        summary.add(&run(&order, None).unwrap());
    }
    assert_eq!(summary.failures, []);
    for kind in
        ["wiped-volume", "old-volume", "volume-of-other-cluster", "copied-volume", "forgotten-join", "right-volume"]
    {
        assert!(summary.faults.contains_key(kind), "{kind}: {summary:?}");
    }
}
