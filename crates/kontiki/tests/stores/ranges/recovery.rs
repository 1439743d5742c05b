//! `kontiki ranges recover`, in a cluster whose ranges have different fates.

use kontiki_shards::rescue::Step;
use kontiki_shards::{RangeId, StoreId};
use kontiki_tikv::Remote;
use rustix::process::Signal;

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

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_recovery_finishes_after_the_lost_stores_have_returned() {
    let mut cluster = Operated::start(5, &[]).await;
    cluster.terminal.text("balance off").await;
    cluster.terminal.until("", |state| state["moving"] == 0).await;
    place(&cluster, "key", [1, 4, 5]).await;
    let range = RangeId(range_of(&cluster.terminal, "key").await);
    // A write without store 4 shows that store 1 has it.
    cluster.kill(4);
    cluster.terminal.until("put --txn key kept", |_| true).await;
    cluster.kill(5);

    let remote = Remote::new(std::slice::from_ref(&cluster.stores[0].address), None).unwrap();
    let replicas = remote.survey(StoreId(1)).await.unwrap().replicas;
    let (common_term, _) = replicas.iter().find(|replica| replica.descriptor.id == range).unwrap().last;
    // This is the first step of the command.
    wait_for(async || {
        let survey = remote.survey(StoreId(1)).await.map_err(|error| error.to_string())?;
        let replica = survey.replicas.iter().find(|replica| replica.descriptor.id == range).unwrap();
        if replica.descriptor.voters == [StoreId(1)] {
            return Ok(());
        }
        let forced = remote.rescue(StoreId(1), &Step::GoOnAlone { range, last: replica.last.1 }).await;
        Err(format!("{replica:?}: {forced:?}"))
    })
    .await;
    // The returned stores elect a leader of their own before they hear from the survivor.
    cluster.stores[0].signal(Signal::STOP);
    for id in [4, 5] {
        cluster.stores[id - 1].start(&[]);
    }
    let returned = Remote::new(std::slice::from_ref(&cluster.stores[4].address), None).unwrap();
    wait_for(async || {
        let survey = returned.survey(StoreId(5)).await.map_err(|error| error.to_string())?;
        let replica = survey.replicas.iter().find(|replica| replica.descriptor.id == range).ok_or("no replica")?;
        (replica.last.0 > common_term).then_some(()).ok_or(format!("{replica:?}"))
    })
    .await;
    cluster.stores[0].signal(Signal::CONT);
    let terminal = &cluster.terminal;
    wait_for(async || {
        let output = terminal.run("simple", "recover 4 5").await;
        let answers = futures_util::future::join_all([4, 5].map(|id| remote.survey(StoreId(id)))).await;
        (output.status.success() && answers.iter().all(Result::is_ok)).then_some(()).ok_or(format!("{output:?}"))
    })
    .await;

    assert!(terminal.text("recover 4 5 --accept-loss").await.contains("The cluster is serving again"));
    assert!(terminal.text("get --txn key").await.contains("kept"));
    terminal.text("put --txn key new").await;
    terminal.until("", |state| state["stores"].as_array().unwrap().len() == 5 && state["healthy"] == true).await;
}
