//! `kontiki ranges recover`, in a cluster whose ranges have different fates.

use super::{Operated, range_of};
use crate::support::wait_for;

/// Moves the replicas of the range of a key to these stores.
async fn place(cluster: &Operated, key: &str, stores: [u64; 3]) {
    let (terminal, range) = (&cluster.terminal, range_of(&cluster.terminal, key).await);
    // A move can finish after its command has given up, so each attempt starts from the present voters.
    wait_for(async || {
        let located = terminal.json(&format!("locate {key}")).await;
        let present: Vec<u64> = serde_json::from_value(located["voters"].clone()).unwrap();
        let missing = stores.iter().filter(|store| !present.contains(store));
        for (from, to) in present.iter().filter(|store| !stores.contains(store)).zip(missing) {
            let output = terminal.run("simple", &format!("move {range} {from} {to}")).await;
            if !output.status.success() {
                return Err(format!("{output:?}"));
            }
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_survives_serves_again_and_the_rest_is_named_before() {
    let mut cluster = Operated::start(5, &[]).await;
    cluster.terminal.text("balance off").await;
    cluster.terminal.until("", |state| state["moving"] == 0).await;
    cluster.terminal.text("split b c d").await;
    // No survivor for the first range and for one in the middle, a minority for one, and a majority for the last.
    for (key, stores) in [("a", [1, 2, 3]), ("b", [1, 2, 4]), ("c", [1, 2, 3]), ("d", [3, 4, 5])] {
        place(&cluster, key, stores).await;
        cluster.terminal.text(&format!("put --txn {key} kept")).await;
    }
    // A write without store 1 shows that store 4 has everything before it.
    cluster.kill(1);
    cluster.terminal.text("put --txn b2 kept").await;
    cluster.kill(2);
    cluster.kill(3);

    let terminal = &cluster.terminal;
    terminal.refuses("recover 1 2 --accept-loss", "store 3 is not responding").await;
    terminal.refuses("recover 1 2 3 4 --accept-loss", "store 4 is responding").await;
    terminal.refuses("recover 1 2 3 9", "there is no store 9").await;
    let warning = terminal.text("recover 1,2,3").await;
    let expected = [
        "The placement service is recovered",
        "is recovered from the replica on store 4",
        "ALL KEYS from (start) to",
        "Nothing was changed",
    ];
    assert!(expected.iter().all(|words| warning.contains(words)), "{warning}");
    assert_eq!(warning.matches("ALL KEYS").count(), 2, "{warning}");
    terminal.refuses("get --txn b --command-timeout 1s", "").await;

    terminal.text("recover 1 2 3 --accept-loss").await;
    for key in ["a", "b", "c", "d"] {
        terminal.text(&format!("put --txn {key}3 new")).await;
    }
    assert!(terminal.text("recover 1 2 3").await.contains("No data is lost"));
    // The new ranges are durable, and their neighbours know them.
    for id in [4, 5] {
        cluster.kill(id);
        cluster.stores[id as usize - 1].start(&[]);
    }
    let terminal = &cluster.terminal;
    terminal.until("get --txn c3", |found| found.to_string().contains("new")).await;
    terminal.text(&format!("merge {}", range_of(terminal, "c").await)).await;
    let keys = terminal.text("scan --txn").await;
    let keys: Vec<_> = keys.split_whitespace().filter(|word| word.trim_matches('"').len() <= 2).collect();
    assert_eq!(keys.concat().replace(['"', '='], ""), "a3bb2b3c3dd3");
    terminal.text(&format!("backup {}", terminal.path("saved").display())).await;
}
