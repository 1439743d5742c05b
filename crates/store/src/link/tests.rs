#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use kontiki_kv::{AuthCommand, Command, Kv, Options};
use kontiki_raft::ChangeRefusal;
use redb::backends::InMemoryBackend;
use tokio::sync::oneshot::error::TryRecvError;

use super::*;
use crate::watch::WatchBounds;

const TIMEOUT: Duration = Duration::from_secs(7);

fn link() -> Link {
    let kv = Kv::open(InMemoryBackend::new(), Options::default()).unwrap();
    Link::new(kv.reader(), 5, Hub::new(1, WatchBounds::default()), Arc::default())
}

fn waiter<T>(seconds: u64, term: u64) -> (Waiter<T>, oneshot::Receiver<T>) {
    let (sender, answer) = oneshot::channel();
    (Waiter { sender, since: Duration::from_secs(seconds), term }, answer)
}

fn applied(revision: i64) -> Result<Applied, StoreError> {
    Ok(Applied { reply: Reply::Compact, revision, term: 1 })
}

fn read(number: u64) -> ReadId {
    ReadId(number)
}

#[test]
fn each_answer_reaches_the_client_with_its_token() {
    let link = link();
    assert_eq!([link.token(), link.token()], [5, 6]);
    let mut answers: Vec<_> = (1..=3)
        .map(|token| {
            let (waiter, answer) = waiter(1, 1);
            link.expect_proposal(token, waiter);
            answer
        })
        .collect();
    link.answer_proposals([(3, applied(33)), (9, applied(99)), (1, applied(11))].into_iter());
    assert_eq!(link.pending(), 1);
    assert_eq!(answers[0].try_recv().unwrap(), applied(11));
    assert_eq!(answers[1].try_recv(), Err(TryRecvError::Empty));
    assert_eq!(answers[2].try_recv().unwrap(), applied(33));
    let (waiter, mut answer) = waiter(1, 1);
    link.expect_call(7, waiter);
    link.answer_call(8, None);
    assert_eq!(answer.try_recv(), Err(TryRecvError::Empty));
    link.answer_call(7, Some("yes".into()));
    assert_eq!(answer.try_recv().unwrap(), Some("yes".into()));
}

#[test]
fn reads_of_a_batch_are_answered_together_or_join_the_next_one() {
    let link = link();
    assert!(!link.begin_reads(read(1)), "there are none");
    let expect = |first| {
        let (waiter, answer) = waiter(1, 1);
        assert_eq!(link.expect_read(waiter), first, "only the first one wakes the engine");
        answer
    };
    let (mut one, mut two) = (expect(true), expect(false));
    assert!(link.begin_reads(read(1)));
    let mut three = expect(true);
    assert_eq!(link.reads_waiting(), 3);
    link.finish_reads(read(2));
    assert_eq!(one.try_recv(), Err(TryRecvError::Empty), "that is another batch");
    link.return_reads(read(1));
    link.finish_reads(read(1));
    assert_eq!((one.try_recv(), link.reads_waiting()), (Err(TryRecvError::Empty), 3));
    assert!(link.begin_reads(read(3)));
    link.finish_reads(read(3));
    assert!([&mut one, &mut two, &mut three].into_iter().all(|answer| answer.try_recv().unwrap() == Ok(())));
    assert_eq!(link.reads_waiting(), 0);
}

#[test]
fn more_than_two_calls_of_a_kind_are_many() {
    let (mut kept, link) = (Vec::new(), link());
    for count in 1..=3 {
        let (waiter, answer) = waiter(1, 1);
        link.expect_read(waiter);
        kept.push(answer);
        assert_eq!(link.is_busy(), count > 2, "{count} reads");
    }
    link.begin_reads(read(1));
    assert!(link.is_busy(), "those in a batch count as well");
    link.finish_reads(read(1));
    let mut kept = Vec::new();
    for count in 1..=3 {
        let (waiter, answer) = waiter(1, 1);
        link.expect_proposal(count, waiter);
        kept.push(answer);
        assert_eq!(link.is_busy(), count > 2, "{count} proposals");
    }
}

#[test]
fn who_waits_longer_than_the_timeout_hears_if_the_leader_has_changed() {
    let link = link();
    link.leadership.send_modify(|now| now.term = 3);
    let mut proposals: Vec<_> = [(9, 3), (10, 3), (9, 2)]
        .into_iter()
        .zip(1..)
        .map(|((since, term), token)| {
            let (waiter, answer) = waiter(since, term);
            link.expect_proposal(token, waiter);
            answer
        })
        .collect();
    let mut reads: Vec<_> = [(9, 3), (10, 3), (9, 2)]
        .into_iter()
        .zip(1..)
        .map(|((since, term), batch)| {
            let (waiter, answer) = waiter(since, term);
            link.expect_read(waiter);
            link.begin_reads(read(batch));
            answer
        })
        .collect();
    let (late, mut gathering) = waiter(9, 3);
    link.expect_read(late);
    let mut calls = [9, 10].map(|since| {
        let (waiter, answer) = waiter::<Option<Bytes>>(since, 3);
        link.expect_call(since, waiter);
        answer
    });
    link.expire(Duration::from_secs(16), TIMEOUT);
    assert_eq!((link.pending(), link.counters.proposals_failed.load(Relaxed)), (3, 0), "exactly the timeout");
    link.expire(Duration::from_secs(17), TIMEOUT);
    let [over, changed] = [StoreError::Timeout, StoreError::TimeoutDueToLeaderFail];
    let expected = |at: usize| [Some(&over), None, Some(&changed)][at].cloned();
    for (at, (proposal, read)) in proposals.iter_mut().zip(&mut reads).enumerate() {
        assert_eq!(proposal.try_recv().ok().and_then(Result::err), expected(at));
        assert_eq!(read.try_recv().ok().and_then(Result::err), expected(at));
    }
    assert_eq!(gathering.try_recv().unwrap(), Err(over.clone()));
    assert_eq!(calls[0].try_recv(), Err(TryRecvError::Closed));
    assert_eq!(calls[1].try_recv(), Err(TryRecvError::Empty));
    assert_eq!(link.counters.proposals_failed.load(Relaxed), 2);
    assert_eq!(link.counters.read_indexes_failed.load(Relaxed), 3);
}

#[test]
fn a_stopped_link_keeps_nobody_waiting() {
    let link = Arc::new(link());
    let ((proposal, mut proposed), (early, mut reading), (call, mut called)) =
        (waiter(1, 1), waiter(1, 1), waiter(1, 1));
    link.expect_proposal(1, proposal);
    link.expect_read(early);
    link.expect_call(2, call);
    let (change, mut changed) = oneshot::channel();
    link.expect_change(3, change);
    let (snapshot, mut saved) = oneshot::channel();
    link.request_snapshot(snapshot);
    let mut renewed = link.renewals.add(4);
    assert!(!link.has_stopped());
    link.stop();
    assert!(link.has_stopped());
    assert_eq!(proposed.try_recv().unwrap(), Err(StoreError::Stopped));
    assert_eq!(reading.try_recv(), Err(TryRecvError::Closed));
    assert_eq!(called.try_recv(), Err(TryRecvError::Closed));
    assert_eq!(changed.try_recv(), Err(TryRecvError::Closed));
    assert!(matches!(saved.try_recv(), Err(TryRecvError::Closed)));
    assert_eq!(renewed.try_recv(), Err(TryRecvError::Closed));
    let (late, mut reading) = waiter(1, 1);
    assert!(!link.expect_read(late));
    assert_eq!(reading.try_recv(), Err(TryRecvError::Closed));
    let (snapshot, mut saved) = oneshot::channel();
    link.request_snapshot(snapshot);
    assert!(matches!(saved.try_recv(), Err(TryRecvError::Closed)) && link.take_snapshot_requests().is_empty());
    assert_eq!(link.renewals.add(5).try_recv(), Err(TryRecvError::Closed));
}

#[test]
fn the_first_reason_to_stop_counts_and_a_removal_waits_for_its_client() {
    let reason = |text: &str| StopReason::Engine(text.into());
    let first = link();
    let mut seen = first.stop_reason.subscribe();
    first.fail(reason("one"));
    assert!(seen.has_changed().unwrap());
    assert_eq!(*seen.borrow_and_update(), Some(reason("one")));
    first.fail(reason("two"));
    assert!(!seen.has_changed().unwrap());
    assert_eq!(*seen.borrow(), Some(reason("one")));
    for waiters in [0, 1] {
        let link = link();
        assert!(!link.is_removed());
        link.removal_waiters.store(waiters, Relaxed);
        link.remove(reason("removed"));
        assert!(link.is_removed());
        assert_eq!(link.stop_reason.borrow().is_some(), waiters == 0);
    }
}

#[test]
fn a_change_ends_once_for_the_caller_that_still_waits() {
    let link = link();
    let (one, mut first) = oneshot::channel();
    let (two, mut second) = oneshot::channel();
    link.expect_change(1, one);
    link.expect_change(2, two);
    link.forget_change(2);
    for id in [2, 1, 1] {
        link.answer_change(id, ChangeOutcome::Refused(ChangeRefusal::Nothing));
    }
    assert_eq!(first.try_recv().unwrap(), ChangeOutcome::Refused(ChangeRefusal::Nothing));
    assert_eq!(second.try_recv(), Err(TryRecvError::Closed));
}

#[test]
fn a_checkpoint_is_awaited_until_the_last_caller_leaves() {
    let link = Arc::new(link());
    assert!(!link.is_checkpoint_awaited());
    let (one, two) = (link.await_checkpoint(), link.await_checkpoint());
    drop(one);
    assert!(link.is_checkpoint_awaited());
    drop(two);
    assert!(!link.is_checkpoint_awaited());
}

#[test]
fn callers_that_have_gone_do_not_ask_for_a_description() {
    let link = link();
    assert!(!link.wants_status());
    let (gone, answer) = oneshot::channel();
    link.request_status(gone);
    drop(answer);
    let (stays, _answer) = oneshot::channel();
    link.request_status(stays);
    assert!(link.wants_status());
    assert_eq!(link.status_requests.lock().len(), 1);
}

#[test]
fn another_state_brings_its_own_authentication_and_members() {
    let mut kv = Kv::open(InMemoryBackend::new(), Options::default()).unwrap();
    let link = link();
    let changed = link.members_changed.subscribe();
    let add = |name: &str| AuthCommand::UserAdd { name: name.into(), password: None };
    let role = |user: &str| AuthCommand::UserGrantRole { user: user.into(), role: "root".into() };
    let commands = [add("root"), AuthCommand::RoleAdd { name: "root".into() }, role("root"), AuthCommand::Enable];
    for (index, command) in (1..).zip(commands) {
        kv.batch().apply(index, 1, &Command::Auth(command)).unwrap().result.unwrap();
    }
    assert!(!link.auth_enabled.load(Relaxed));
    let replaced = link.current.replacements();
    link.replace_reader(kv.reader());
    assert_eq!((link.auth_enabled.load(Relaxed), link.reader().applied().0), (true, 4));
    assert_eq!((link.current.replacements(), *changed.borrow()), (replaced + 1, 1));
    let ages = link.with_token_ttl(Duration::from_secs(1)).tokens;
    ages.hear([1; 32], Duration::ZERO);
    assert_eq!(ages.expired(Duration::from_secs(2)).len(), 1);
}
