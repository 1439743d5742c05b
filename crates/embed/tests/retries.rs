//! Errors say whether a retry is safe, and sessions make it so.

use std::time::Duration;

use kontiki_embed::typed::*;

use crate::journal::*;
use crate::support::{GROUP, Gate, soon};

const BRIEF: Duration = Duration::from_millis(100);

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_after_a_timeout_is_executed_once() {
    let dir = tempfile::tempdir().unwrap();
    let (key, gate) = Gate::new();
    let node = start_with(builder(dir.path(), 1), "pay", move || gate.pass()).await;
    let group = node.group(GROUP);
    let mut session = group.open_session().await.unwrap();
    cancel(session.propose(word("pay"))).await;
    session.set_timeout(BRIEF);
    assert_eq!(session.propose(word("pay")).await, Err(CallError::Unresolved.into()));
    session.set_timeout(Duration::MAX);
    let timeout = group.with_timeout(BRIEF).propose_once(session.id(), 1, word("pay")).await.unwrap_err();
    assert!(timeout.is_retryable() && timeout.may_have_taken_effect(), "{timeout}");
    let timeout = group.with_timeout(BRIEF).propose(word("no session")).await.unwrap_err();
    assert!(!timeout.is_retryable() && timeout.may_have_taken_effect(), "{timeout}");
    drop(key);
    let first = session.propose(word("pay")).await.unwrap();
    assert_eq!(first.index, first.output.index, "a retry returns the index of the execution");
    assert_eq!(session.propose(word("")).await, Err(ProposeError::Rejected(EmptyWord)));
    session.propose(word("pay")).await.unwrap();
    assert_eq!(words(&group).await, ["pay", "no session", "pay"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_with_other_contents_is_never_executed_as_well() {
    let dir = tempfile::tempdir().unwrap();
    let (key, gate) = Gate::new();
    let node = start_with(builder(dir.path(), 1), "pay at 1", move || gate.pass()).await;
    let group = node.group(GROUP);
    let mut session = group.open_session().await.unwrap();
    cancel(session.propose(word("pay at 1"))).await;
    drop(key);
    for retry in ["pay at 2", "pay at 3"] {
        assert_eq!(session.propose(word(retry)).await, Err(CallError::AlreadyExecuted { serial: 1 }.into()));
    }
    assert_eq!(session.resolve().await.unwrap().unwrap().output.word, "pay at 1");
    session.propose(word("next")).await.unwrap();

    for _ in 0..2 {
        assert_eq!(group.resolve(session.id(), 3).await, Ok(None));
    }
    assert_eq!(group.propose_once(session.id(), 3, word("late")).await, Err(CallError::Cancelled { serial: 3 }.into()));
    assert_eq!(words(&group).await, ["pay at 1", "next"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_never_had_a_leader_is_retryable() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(builder(dir.path(), 1).network(&network())).await;
    let group = node.group(GROUP);
    assert_eq!(group.with_timeout(BRIEF).propose(word("a")).await, Err(CallError::Unavailable.into()));
    cancel(group.with_timeout(Duration::MAX).propose(word("a"))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_different_session_limits_evict_the_same_sessions() {
    let dir = tempfile::tempdir().unwrap();
    let network = network();
    let nodes =
        three(|id| builder(dir.path(), id).network(&network).limits(Limits::default().sessions(id as usize * 2))).await;
    let mut ids = Vec::new();
    for _ in 0..3 {
        ids.push(nodes[0].group(GROUP).open_session().await.unwrap().id());
    }
    for group in nodes.iter().map(|node| node.group(GROUP)) {
        assert_eq!(group.propose_once(ids[0], 1, word("a")).await, Err(CallError::SessionExpired.into()));
        group.propose_once(ids[2], 1, word("b")).await.unwrap();
        assert_eq!(words(&group).await, ["b"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_retry_loops_outlast_timeouts_and_stop_at_a_rejection() {
    let dir = tempfile::tempdir().unwrap();
    let (key, gate) = Gate::new();
    let node = start_with(builder(dir.path(), 1), "pay", move || gate.pass()).await;
    let group = node.group(GROUP).with_timeout(BRIEF);
    let mut session = soon(group.retry(|| group.open_session())).await.unwrap();
    let paying = tokio::spawn(async move { (session.execute(word("pay")).await, session.execute(word("")).await) });
    tokio::time::sleep(5 * BRIEF).await;
    assert!(!paying.is_finished());
    drop(key);
    let (paid, rejected) = soon(paying).await.unwrap();
    assert_eq!(paid.unwrap().output.word, "pay");
    assert_eq!(rejected, Err(ProposeError::Rejected(EmptyWord)));
    let reading = tokio::spawn(async move { group.retry(|| group.read(Journal::words)).await });
    assert_eq!(soon(reading).await.unwrap().unwrap(), ["pay"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_of_a_retry_loop_covers_all_attempts() {
    use CallError::*;
    let dir = tempfile::tempdir().unwrap();
    let node = start(builder(dir.path(), 1)).await;
    for (errors, expected) in [
        (vec![Unavailable, Overloaded, Stopped], Stopped),
        (vec![Unresolved, Overloaded, Stopped], Unknown),
        (vec![Unresolved, Cancelled { serial: 1 }], Cancelled { serial: 1 }),
        (vec![Unknown], Unknown),
    ] {
        let mut errors = errors.into_iter();
        let call = || std::future::ready(Err::<(), _>(errors.next().unwrap()));
        assert_eq!(node.group(GROUP).retry(call).await, Err(expected));
    }
}
