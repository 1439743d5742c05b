//! The program's code has threads of its own, and slow code delays only its group.

use std::time::Duration;

use kontiki_embed::{Error, Settings};

use crate::support::{GROUP, Gate, OTHER, leader, quick, soon, three_probes, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_command_delays_only_its_group_and_costs_no_election() {
    let ((key, gate), settings) = (Gate::new(), Settings::default());
    let (_network, nodes) = three_probes(settings, move |_, command| {
        if command == b"slow" {
            gate.pass();
        }
        Ok(1)
    })
    .await;
    let group = nodes[leader(&nodes).await].group(GROUP);
    group.propose("").await.unwrap();
    let (term, caller) = (group.status().unwrap().term, group.clone());
    let slow = tokio::spawn(async move { caller.propose("slow").await });
    let end = tokio::time::Instant::now() + 3 * settings.election_timeout;
    while tokio::time::Instant::now() < end {
        for node in &nodes {
            node.group(OTHER).propose("").await.unwrap();
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(!slow.is_finished());
    drop(key);
    assert_eq!(slow.await.unwrap().unwrap(), "2");
    assert_eq!(group.status().unwrap().term, term);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_far_behind_refuses_commands_until_it_has_caught_up() {
    let ((key, gate), settings) = (Gate::new(), Settings { request_timeout: Duration::from_secs(2), ..quick() });
    let (_network, nodes) = three_probes(settings, move |member, _| {
        if member == 1 {
            gate.pass();
        }
        Ok(1)
    })
    .await;
    let (slow, other, mut sent) = (nodes[0].group(GROUP), nodes[1].group(GROUP), 0);
    // More than its queue holds, so the rest must come from the log.
    while sent < 12 {
        sent += u64::from(other.propose(vec![0; 300_000]).await.is_ok());
    }
    soon(async { while slow.propose("").await != Err(Error::Overloaded) {} }).await;
    drop(key);
    let status = other.status().unwrap();
    soon(slow.wait_until(|report| report.status.applied >= status.applied)).await.unwrap();
    assert_eq!(slow.read(|it| it.total).await, other.read(|it| it.total).await);
    slow.propose("").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_read_holds_up_nobody_and_a_panic_only_its_caller() {
    let (_network, nodes) = three_probes(quick(), |_, _| Ok(1)).await;
    let ((key, gate), (begun, has_begun), group) = (Gate::new(), std::sync::mpsc::channel(), nodes[0].group(GROUP));
    let reader = group.clone();
    let read = move |total| {
        begun.send(()).unwrap();
        gate.pass();
        total
    };
    let long = tokio::spawn(async move { reader.read_apart(|it| it.total, read).await });
    until("the read has begun", || has_begun.try_recv().is_ok()).await;
    group.propose("").await.unwrap();
    assert_eq!(group.read_apart(|it| it.total, |total| total).await, Ok(1));
    let error = group.read(|_| -> u8 { panic!("this is part of the test") }).await.unwrap_err();
    assert!(error.to_string().contains("this is part of the test"), "{error}");
    assert_eq!(group.propose("").await.unwrap(), "2");
    drop(key);
    assert_eq!(long.await.unwrap(), Ok(0));
}
