//! What a state machine does besides applying commands, step by step and from both sides of each limit.

use kontiki_kv::{AuthCommand, Reply};
use kontiki_raft::{Incarnation, NodeId};

use super::*;
use crate::leases::LeaseAnswer;
use crate::membership::{ChangeRequest, ChangeStatus};

fn at(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn leadership(term: u64, leader: Option<u64>, role: RoleKind) -> RaftLeadership {
    RaftLeadership { term: Term(term), leader: leader.map(NodeId), role }
}

fn lead(machine: &mut StoreMachine, now: Duration) {
    machine.leadership(now, leadership(1, Some(1), RoleKind::Leader)).unwrap();
}

fn checkpoint(machine: &mut StoreMachine) -> Option<Done> {
    let (index, term) = machine.kv.applied();
    let position = LogPosition { term: Term(term), index: Index(index) };
    let job = machine.begin_checkpoint(position, &Arc::new(Configuration::of(MEMBERS.map(NodeId))), &|_| None)?;
    Some(job().unwrap())
}

/// Takes all steps of a defragmentation. True if the new file has been installed.
fn defragment(machine: &mut StoreMachine) -> bool {
    machine.link.shrink_wanted.store(true, Relaxed);
    let mut is_installed = false;
    while machine.wants_checkpoint() {
        let done = checkpoint(machine).unwrap();
        is_installed = matches!(done.shrinking, Some(Shrinking::Installed));
        machine.finish_checkpoint(done).unwrap();
    }
    is_installed
}

fn checkpoint_job(machine: &mut StoreMachine) -> CheckpointJob<Done> {
    let (index, term) = machine.kv.applied();
    machine.begin_checkpoint(LogPosition { term: Term(term), index: Index(index) }, &Arc::default(), &|_| None).unwrap()
}

/// The commands in payloads of this member.
fn commands(payloads: Vec<Bytes>) -> Vec<Command> {
    let read = |payload: Bytes| {
        let Proposal { member, proposer, command, .. } = Proposal::read(payload.slice(1..)).unwrap();
        assert_eq!((member, proposer), (1, Proposer::Member));
        command
    };
    payloads.into_iter().map(read).collect()
}

#[test]
fn leadership_is_told_when_it_changes_and_leaders_are_counted() {
    let Member { mut machine, _dir, .. } = member(1);
    let mut seen = machine.link.leadership.subscribe();
    for (next, changes, leaders) in [
        (leadership(1, None, RoleKind::Follower), true, 0),
        (leadership(1, Some(2), RoleKind::Follower), true, 1),
        (leadership(1, Some(2), RoleKind::Follower), false, 1),
        (leadership(2, None, RoleKind::Candidate), true, 1),
        (leadership(2, Some(1), RoleKind::Leader), true, 2),
        (leadership(3, Some(1), RoleKind::Leader), true, 2),
    ] {
        machine.leadership(at(1), next).unwrap();
        assert_eq!(seen.has_changed().unwrap(), changes, "{next:?}");
        let now = *seen.borrow_and_update();
        let expected = (next.term.0, next.leader.map(|leader| leader.0), next.role == RoleKind::Leader);
        assert_eq!((now.term, now.leader, now.is_leader), expected);
        assert_eq!(machine.link.counters.leader_changes.load(Relaxed), leaders);
    }
}

#[test]
fn only_a_leader_whose_own_term_has_begun_answers_for_leases() {
    let Member { mut machine, _dir, .. } = member(1);
    let renew = Call::KeepAlive(vec![7]).encode();
    let remaining = Call::TimeToLive(7).encode();
    machine.apply(vec![entry(1, &Command::LeaseGrant { id: 7, ttl: 10 })]).unwrap();
    assert!(machine.call(at(1), &renew).is_empty() && machine.call(at(1), &remaining).is_empty(), "a follower");
    machine.leadership(at(1), leadership(2, Some(1), RoleKind::Leader)).unwrap();
    machine.tick(at(1), true);
    assert!(machine.call(at(1), &renew).is_empty(), "nothing of its term is applied yet");
    let blank = |index, term| Committed { index: Index(index), term: Term(term), command: None, configuration: None };
    machine.apply(vec![entry(2, &put("k", "v"))]).unwrap(); // of the former term
    assert!(machine.call(at(1), &renew).is_empty());
    machine.apply(vec![blank(3, 2)]).unwrap();
    let answer = LeaseAnswer::decode_all(&machine.call(at(1), &renew), 1).unwrap();
    assert_eq!(answer, [LeaseAnswer { ttl: 10, granted_ttl: 10 }], "although it was not loaded yet");
    let answer = LeaseAnswer::decode(&machine.call(at(2_001), &remaining)).unwrap();
    assert_eq!(answer, LeaseAnswer { ttl: 9, granted_ttl: 10 });
    let garbage = LeaseAnswer::decode(&machine.call(at(1), &Bytes::from_static(b"?"))).unwrap();
    assert_eq!(garbage, LeaseAnswer { ttl: -1, granted_ttl: 0 });
    machine.leadership(at(1), leadership(3, Some(2), RoleKind::Follower)).unwrap();
    machine.apply(vec![blank(4, 3)]).unwrap();
    assert!(machine.call(at(1), &renew).is_empty(), "a follower again");
    for (index, term) in [(5, 4), (6, 5)] {
        machine.leadership(at(1), leadership(term, Some(1), RoleKind::Leader)).unwrap();
        assert!(machine.call(at(1), &renew).is_empty(), "each term begins anew");
        machine.apply(vec![blank(index, term)]).unwrap();
        assert!(!machine.call(at(1), &renew).is_empty());
    }
    let change = machine.call(at(1), &Call::Change(5, ChangeRequest::Remove(3)).encode());
    assert_eq!(ChangeStatus::decode(&change), Some(ChangeStatus::Open));
    assert_eq!(machine.link.change_requests().next(), Some((5, ChangeRequest::Remove(3))));
}

#[test]
fn a_leader_ends_leases_and_proposes_again_what_was_dropped() {
    let Member { mut machine, _dir, .. } = member(1);
    lead(&mut machine, at(0));
    machine.apply(vec![entry(1, &Command::LeaseGrant { id: 7, ttl: 2 })]).unwrap();
    assert!(machine.tick(at(1_000), true).is_empty());
    let expire = Command::LeaseExpire { applied: 1, id: 7 };
    assert!(machine.tick(at(2_500), false).is_empty(), "the engine knows better who leads");
    assert_eq!(commands(machine.tick(at(2_510), true)), std::slice::from_ref(&expire));
    machine.dropped();
    assert_eq!(commands(machine.tick(at(2_520), true)), std::slice::from_ref(&expire));
    assert!(machine.tick(at(2_530), true).is_empty(), "it is on its way");
    assert_eq!(machine.link.counters.leases_expired.load(Relaxed), 1);
    machine.apply(vec![entry(2, &expire)]).unwrap();
    assert_eq!(machine.link.counters.leases_revoked.load(Relaxed), 1);
    assert!(machine.tick(at(60_000), true).is_empty());
}

#[test]
fn clients_that_wait_too_long_are_looked_for_four_times_a_second() {
    let Member { mut machine, _dir, .. } = member(1);
    machine.tick(at(1_000), false);
    let (sender, mut answer) = tokio::sync::oneshot::channel();
    machine.link.expect_proposal(1, crate::link::Waiter { sender, since: at(1_100) - at(1_000), term: 0 });
    let timeout = 7_000;
    machine.tick(at(100 + timeout), false); // exactly the timeout, and a look
    machine.tick(at(100 + timeout + 249), false);
    assert!(answer.try_recv().is_err(), "not yet time to look again");
    machine.tick(at(100 + timeout + 250), false);
    assert_eq!(answer.try_recv().unwrap(), Err(StoreError::Timeout));
}

#[test]
fn old_tokens_are_removed_by_the_leader() {
    let Member { mut machine, _dir, .. } = member(1);
    let own = |index, command: &Command| {
        let command = encode_entry(9, index, &Proposer::Member, command, 0).slice(1..);
        Committed { index: Index(index), term: Term(1), command: Some(command), configuration: None }
    };
    let auth = |index, command| own(index, &Command::Auth(command));
    let add = |name: &str| AuthCommand::UserAdd { name: name.into(), password: None };
    let grant = AuthCommand::UserGrantRole { user: "root".into(), role: "root".into() };
    let role = AuthCommand::RoleAdd { name: "root".into() };
    let setup = [add("root"), role, grant, AuthCommand::Enable];
    for (index, command) in (1..).zip(setup) {
        machine.apply(vec![auth(index, command)]).unwrap();
    }
    assert!(machine.link.auth_enabled.load(Relaxed));
    machine.tick(at(1_000), false);
    let since = machine.kv.reader().user("root").unwrap().since;
    let digest = [7; 32];
    machine.apply(vec![auth(5, AuthCommand::IssueToken { user: "root".into(), since, digest })]).unwrap();
    assert_eq!(machine.kv.reader().token_digests(), [digest]);
    // The default lifetime is five minutes, and the leader waits for half of that again.
    let over = 1_000 + 450_000;
    lead(&mut machine, at(2_000));
    let refused = AuthCommand::IssueToken { user: "root".into(), since: since + 1, digest: [8; 32] };
    machine.apply(vec![auth(6, refused)]).unwrap();
    assert!(machine.tick(at(over), true).is_empty());
    let expire = Command::Auth(AuthCommand::ExpireTokens { digests: vec![digest] });
    assert_eq!(commands(machine.tick(at(over + 250), true)), std::slice::from_ref(&expire));
    machine.apply(vec![own(7, &expire)]).unwrap();
    assert!(machine.tick(at(over + 500), true).is_empty() && machine.kv.reader().token_digests().is_empty());
    machine.apply(vec![auth(8, AuthCommand::Disable)]).unwrap();
    assert!(!machine.link.auth_enabled.load(Relaxed));
}

#[test]
fn a_checkpoint_is_wanted_for_each_of_three_reasons() {
    let Member { mut machine, _dir, .. } = member(1);
    for n in 1..=20 {
        machine.apply(vec![entry(n, &put("k", "v"))]).unwrap();
    }
    assert!(!machine.wants_checkpoint() && machine.unsaved_bytes() > 100);

    // A client waits for a snapshot.
    let (sender, mut answer) = tokio::sync::oneshot::channel();
    machine.link.request_snapshot(sender);
    machine.tick(at(10), false);
    assert!(machine.wants_checkpoint() && answer.try_recv().is_err());
    let done = checkpoint(&mut machine).unwrap();
    assert!(done.shrinking.is_none() && checkpoint(&mut machine).is_none(), "one at a time");
    machine.finish_checkpoint(done).unwrap();
    assert!(checkpoint(&mut machine).is_none(), "nothing was applied since");
    assert_eq!(answer.try_recv().unwrap().applied(), (20, 1));
    assert!(!machine.wants_checkpoint() && machine.checkpointed().position.index == Index(20));
    assert_eq!(
        kontiki_engine::decode_configuration(&machine.kv.opaque()),
        Some(Configuration::of(MEMBERS.map(NodeId)))
    );

    // The file is to become smaller.
    assert!(defragment(&mut machine));

    // Compacted data is still in the file. That is looked at once a second.
    machine.tick(at(1_100), false);
    machine.apply(vec![entry(21, &Command::Compact { revision: 10 })]).unwrap();
    machine.tick(at(2_099), false);
    assert!(!machine.wants_checkpoint());
    machine.options.state.hold(true);
    machine.tick(at(2_100), false);
    assert!(!machine.wants_checkpoint(), "there is no space to do it");
    machine.options.state.hold(false);
    machine.tick(at(3_100), false);
    assert!(machine.wants_checkpoint());
    let done = checkpoint(&mut machine).unwrap();
    machine.finish_checkpoint(done).unwrap();
    assert_eq!(machine.kv.reader().swept(), 10);
    machine.tick(at(4_100), false);
    assert!(!machine.wants_checkpoint());

    // A client that waits for this does not wait for the second, but only for what is compacted.
    machine.link.sweep_wanted.store(15, Relaxed);
    assert!(!machine.wants_checkpoint());
    machine.apply(vec![entry(22, &Command::Compact { revision: 12 })]).unwrap();
    assert!(machine.wants_checkpoint());
    let done = checkpoint(&mut machine).unwrap();
    machine.finish_checkpoint(done).unwrap();
    assert!(!machine.wants_checkpoint(), "up to 15 there is nothing more to remove");
}

#[test]
fn a_state_that_came_back_from_the_log_is_whole_with_the_next_checkpoint() {
    let Member { mut machine, _dir, .. } = member(1);
    let entries: Vec<Committed> = (1..=9).map(|n| entry(n, &put("k", "v"))).collect();
    machine.apply(entries.clone()).unwrap();
    machine.lose_state().unwrap();
    machine.apply(entries).unwrap();
    assert!(machine.state_lost() && machine.awaits_state());
    let done = checkpoint(&mut machine).unwrap();
    machine.finish_checkpoint(done).unwrap();
    assert!(!machine.state_lost() && !machine.awaits_state());
}

#[test]
fn a_read_that_is_not_confirmed_belongs_to_the_next_batch() {
    let Member { mut machine, _dir, .. } = member(1);
    let (sender, mut answer) = tokio::sync::oneshot::channel();
    assert!(!machine.reads_begin(ReadId(1)), "nobody reads");
    machine.link.expect_read(crate::link::Waiter { sender, since: at(1), term: 1 });
    assert!(machine.reads_begin(ReadId(2)));
    machine.reads_again(ReadId(2));
    machine.reads_ready(ReadId(2));
    assert!(answer.try_recv().is_err() && machine.reads_begin(ReadId(3)));
    machine.reads_ready(ReadId(3));
    assert_eq!(answer.try_recv().unwrap(), Ok(()));
}

#[test]
fn repairs_are_counted_and_a_failed_engine_ends_the_member() {
    let Member { mut machine, _dir, .. } = member(1);
    let mend = Mend { entries: 1, bytes: 2, replaced: 0, snapshot: None, took: at(1) };
    machine.mended(mend);
    assert_eq!(machine.link.counters.mended.load(Relaxed), 1);
    let error = EngineError::from(failure("no more"));
    machine.stopped(&error);
    assert_eq!(*machine.link.stop_reason.borrow(), Some(StopReason::Engine(error.to_string())));
}

#[test]
fn a_client_that_has_left_wants_no_checkpoint() {
    let Member { mut machine, _dir, .. } = member(1);
    machine.apply(vec![entry(1, &put("k", "v"))]).unwrap();
    let (sender, answer) = tokio::sync::oneshot::channel();
    machine.link.request_snapshot(sender);
    machine.tick(at(10), false);
    drop(answer);
    assert!(!machine.wants_checkpoint());
}

#[test]
fn a_smaller_file_that_has_no_room_leaves_the_old_one() {
    let Member { mut machine, disk, _dir } = member(1);
    fill(&mut machine);
    let size = machine.kv.reader().file_bytes();
    disk.full(Some(100_000));
    assert!(!defragment(&mut machine));
    disk.full(None);
    assert_eq!(disk.list(std::path::Path::new("/state")).unwrap(), ["state.redb"], "the unfinished file is gone");
    assert_eq!(machine.kv.reader().file_bytes(), size);
    machine.apply(vec![entry(3_001, &put("k", "v"))]).unwrap();
    assert!(defragment(&mut machine), "there is room now");
    machine.apply(vec![entry(3_002, &put("k", "v"))]).unwrap();
    machine.link.shrink_wanted.store(true, Relaxed);
    disk.fail_syncs(true);
    let error = checkpoint_job(&mut machine)().unwrap_err();
    assert!(!error.damaged, "a disk that fails is no damage: {error:?}");
}

#[test]
fn commands_are_saved_between_the_steps_of_a_defragmentation() {
    let Member { mut machine, _dir, .. } = member(1);
    fill(&mut machine);
    machine.link.shrink_wanted.store(true, Relaxed);
    let mut index = 3_000;
    while machine.wants_checkpoint() {
        index += 1;
        machine.apply(vec![entry(index, &put("k", &index.to_string()))]).unwrap();
        let hash = machine.kv.reader().hash().unwrap();
        let done = checkpoint(&mut machine).unwrap();
        machine.finish_checkpoint(done).unwrap();
        assert_eq!((machine.kv.checkpointed().0, machine.kv.reader().hash().unwrap()), (index, hash));
    }
    assert!(index > 3_002, "it has taken several steps");
}

#[test]
fn the_peak_size_starts_again_with_each_rewritten_file() {
    let Member { mut machine, _dir, .. } = member(1);
    fill(&mut machine);
    assert_eq!(machine.link.peak_bytes.load(Relaxed), u64::MAX);
    assert!(defragment(&mut machine));
    let rewritten = machine.kv.reader().size().1;
    assert_eq!(machine.link.peak_bytes.load(Relaxed), rewritten);
    machine.apply(vec![entry(3_001, &put("new", "v"))]).unwrap();
    let done = checkpoint(&mut machine).unwrap();
    machine.finish_checkpoint(done).unwrap();
    assert!(machine.link.peak_bytes.load(Relaxed) > rewritten);
}

#[test]
fn a_defragmentation_does_not_copy_compacted_history() {
    let Member { mut machine, _dir, .. } = member(1);
    // More versions than one checkpoint removes.
    machine.apply((1..=60_000).map(|index| entry(index, &put("k", "v"))).collect()).unwrap();
    let done = checkpoint(&mut machine).unwrap();
    machine.finish_checkpoint(done).unwrap();
    machine.apply(vec![entry(60_001, &Command::Compact { revision: 60_000 })]).unwrap();
    machine.link.sweep_wanted.store(60_000, Relaxed);
    machine.link.shrink_wanted.store(true, Relaxed);
    let mut steps = 0;
    while machine.is_shrinking() {
        let is_swept = machine.kv.reader().swept() == 60_000;
        let done = checkpoint(&mut machine).unwrap();
        assert_eq!(done.shrinking.is_some(), is_swept);
        steps += u32::from(is_swept);
        machine.finish_checkpoint(done).unwrap();
    }
    assert!(steps > 0);
}

#[test]
fn the_gain_of_a_defragmentation_is_judged_after_the_compacted_history_is_removed() {
    for (revision, is_gainful) in [(10, false), (1_000, true)] {
        let Member { mut machine, _dir, .. } = member(1);
        machine.apply((1..=1_000).map(|index| entry(index, &put("k", "v"))).collect()).unwrap();
        assert!(defragment(&mut machine));
        machine.apply(vec![entry(1_001, &Command::Compact { revision })]).unwrap();
        machine.link.sweep_wanted.store(revision, Relaxed);
        machine.link.shrink_if_gainful.store(true, Relaxed);
        machine.link.decide_on_shrinking(&machine.kv.reader(), revision);
        let done = checkpoint(&mut machine).unwrap();
        machine.finish_checkpoint(done).unwrap();
        assert_eq!(machine.is_shrinking(), is_gainful);
        assert!(!machine.link.shrink_if_gainful.load(Relaxed));
    }
}

#[test]
fn a_request_during_a_defragmentation_gets_another_one() {
    let Member { mut machine, _dir, .. } = member(1);
    fill(&mut machine);
    machine.link.shrink_wanted.store(true, Relaxed);
    let first = checkpoint(&mut machine).unwrap();
    machine.finish_checkpoint(first).unwrap();
    machine.link.shrink_wanted.store(true, Relaxed);
    let mut installed = 0;
    while machine.is_shrinking() {
        let done = checkpoint(&mut machine).unwrap();
        installed += u32::from(matches!(done.shrinking, Some(Shrinking::Installed)));
        machine.finish_checkpoint(done).unwrap();
    }
    assert_eq!(installed, 2);
}

#[test]
fn a_smaller_file_of_a_state_that_was_replaced_is_not_used() {
    for steps_before in 0.. {
        let Member { mut machine, disk, _dir } = member(1);
        fill(&mut machine);
        machine.link.shrink_wanted.store(true, Relaxed);
        for _ in 0..steps_before {
            let done = checkpoint(&mut machine).unwrap();
            machine.finish_checkpoint(done).unwrap();
        }
        let job = checkpoint_job(&mut machine);
        machine.lose_state().unwrap();
        let Err(error) = job() else { continue };
        assert!(error.damaged && error.reason.contains("the state file was replaced"), "{error:?}");
        assert_eq!(machine.kv.applied().0, 0);
        assert!(disk.exists(&machine.options.state.current()).unwrap());
        machine.apply(vec![entry(1, &put("k", "v"))]).unwrap();
        break;
    }
}

#[test]
fn a_defragmentation_starts_over_if_the_state_is_replaced_between_two_steps() {
    let Member { mut machine, _dir, .. } = member(1);
    fill(&mut machine);
    machine.link.shrink_wanted.store(true, Relaxed);
    let done = checkpoint(&mut machine).unwrap();
    machine.finish_checkpoint(done).unwrap();
    machine.lose_state().unwrap();
    machine.apply(vec![entry(1, &put("k", "v"))]).unwrap();
    let hash = machine.kv.reader().hash().unwrap();
    assert!(defragment(&mut machine));
    assert_eq!(machine.kv.reader().hash().unwrap(), hash);
}

#[test]
fn a_defragmentation_starts_over_if_a_snapshot_is_installed_between_two_steps() {
    let Member { mut machine, _dir, .. } = member(1);
    machine.apply(vec![entry(1, &put("replaced", "v"))]).unwrap();
    machine.link.shrink_wanted.store(true, Relaxed);
    let first = checkpoint(&mut machine).unwrap();
    assert!(matches!(first.shrinking, Some(Shrinking::Continues(_))));
    machine.finish_checkpoint(first).unwrap();

    let mut sender = member(2).machine;
    fill(&mut sender);
    let (meta, mut source) = sender.snapshot().unwrap();
    assert!(machine.receive_begin(&meta).unwrap());
    while let Some(rows) = source.next_rows(1 << 20).unwrap() {
        assert!(machine.receive_rows(&rows).unwrap());
    }
    assert!(machine.receive_end().unwrap());
    machine.install(&meta).unwrap();
    assert!(machine.is_shrinking() && defragment(&mut machine));
    assert_eq!(machine.kv.reader().hash().unwrap(), sender.kv.reader().hash().unwrap());
}

#[test]
fn the_scrub_reads_everything_in_turn_and_finds_damage() {
    let Member { mut machine, _dir, .. } = member(1);
    fill(&mut machine);
    let total = machine.kv.reader().size().0;
    let mut read = 0;
    for _ in 0..100 {
        let scrubbed = machine.scrub_job().unwrap()().unwrap();
        assert_eq!(scrubbed.total, total);
        read += scrubbed.bytes;
    }
    assert!(read > 3_000_000, "{read} bytes");
    let (mut machine, _dir) = damaged();
    let errors = (0..100).filter_map(|_| machine.scrub_job().unwrap()().err());
    assert!(errors.take(1).all(|error| error.damaged));
    let late = machine.scrub_job().unwrap();
    machine.lose_state().unwrap();
    assert_eq!(late().unwrap().bytes, 0, "that state is no longer used");
    assert!(machine.scrub_job().unwrap()().is_ok());
}

#[test]
fn snapshots_are_not_received_while_the_disk_is_full() {
    let Member { mut machine, _dir, .. } = member(1);
    let meta = machine.checkpointed();
    machine.options.state.hold(true);
    assert!(machine.is_low_on_space() && !machine.receive_begin(&meta).unwrap());
    machine.options.state.hold(false);
    assert!(machine.receive_begin(&meta).unwrap());
    assert!(!machine.receive_rows(&Bytes::from_static(b"garbage")).unwrap(), "damaged on the way");
    assert!(!machine.receive_rows(&Bytes::new()).unwrap() && !machine.receive_end().unwrap(), "it is over");
}

#[test]
fn an_installed_snapshot_takes_effect_everywhere() {
    let mut sender = member(2).machine;
    fill(&mut sender);
    let (meta, mut source) = sender.snapshot().unwrap();
    assert_eq!(sender.link.counters.snapshots_sent.load(Relaxed), 1);
    let Member { mut machine, _dir, .. } = member(1);
    let members = machine.link.members_changed.subscribe();
    machine.link.stateless.store(true, Relaxed); // its state could not be read at the start
    assert!(machine.receive_begin(&meta).unwrap());
    while let Some(rows) = source.next_rows(1 << 20).unwrap() {
        let job = machine.receive_job(&rows, false).unwrap();
        assert!(machine.link.is_checkpoint_awaited(), "checkpoints before it do not rest");
        assert!(job().unwrap() && !machine.link.is_checkpoint_awaited());
    }
    assert!(machine.receive_end().unwrap());
    machine.install(&meta).unwrap();
    assert_eq!((machine.link.reader().revision(), published(&machine)), (3_001, 3_001));
    assert_eq!(machine.link.counters.snapshots_installed.load(Relaxed), 1);
    assert_eq!(*machine.link.configuration.borrow(), meta.configuration);
    assert!(*members.borrow() > 0 && machine.checkpointed().position == meta.position);
    assert!(!machine.link.stateless.load(Relaxed));
    machine.apply(vec![entry(3_001, &put("k", "v"))]).unwrap();
    assert!(defragment(&mut machine), "it is a state like any other");
}

#[test]
fn a_snapshot_that_is_not_the_announced_one_is_refused() {
    let mut sender = member(2).machine;
    fill(&mut sender);
    let (meta, mut source) = sender.snapshot().unwrap();
    let Member { mut machine, _dir, .. } = member(1);
    assert!(machine.receive_begin(&meta).unwrap());
    while let Some(rows) = source.next_rows(1 << 20).unwrap() {
        assert!(machine.receive_rows(&rows).unwrap());
    }
    assert!(machine.receive_end().unwrap());
    let position = LogPosition { index: Index(9), ..meta.position };
    let error = machine.install(&SnapshotMeta { position, ..meta }).unwrap_err();
    assert!(error.reason.starts_with("the received snapshot is inconsistent: ") && !error.damaged, "{error:?}");
}

#[test]
fn an_exclusion_names_its_reason() {
    let at = Index(5);
    for (exclusion, removed) in
        [(Exclusion::Removed { at }, true), (Exclusion::Stranger { at, member: Incarnation(7) }, false)]
    {
        let Member { mut machine, _dir, .. } = member(1);
        machine.excluded(exclusion);
        let (member, dir) = (1, _dir.path().to_owned());
        let expected =
            if removed { StopReason::Removed { member, dir } } else { StopReason::Bootstrapped { member, dir } };
        assert_eq!((machine.link.stop_reason.borrow().clone(), machine.link.is_removed()), (Some(expected), removed));
    }
}

#[test]
fn a_client_is_answered_by_the_member_where_it_waits() {
    let Member { mut machine, _dir, .. } = member(1);
    let mut answers = [(1, 1), (9, 2)].map(|(member, index)| {
        let (sender, answer) = tokio::sync::oneshot::channel();
        machine.link.expect_proposal(member, crate::link::Waiter { sender, since: at(1), term: 1 });
        let command = encode_entry(member, member, &Proposer::Anonymous, &put("k", "v"), 0).slice(1..);
        let entry = Committed { index: Index(index), term: Term(1), command: Some(command), configuration: None };
        machine.apply(vec![entry]).unwrap();
        answer
    });
    let answer = answers[0].try_recv().unwrap().unwrap();
    assert_eq!((answer.reply, answer.revision, answer.term), (Reply::Put(None), 2, 1));
    assert!(answers[1].try_recv().is_err());
    let unreadable = Committed { index: Index(3), term: Term(1), command: Some("?".into()), configuration: None };
    let error = machine.apply(vec![unreadable]).unwrap_err();
    assert!(
        error.reason.ends_with("it may have been written by a newer version of Kontiki") && !error.damaged,
        "{error:?}"
    );
    assert!(!machine.accepts(&"?".into()));
    assert!(machine.accepts(&encode_entry(1, 1, &Proposer::Anonymous, &put("k", "v"), 0).slice(1..)));
}

#[test]
fn a_new_leader_takes_over_the_leases_that_it_finds() {
    let Member { mut machine, _dir, .. } = member(1);
    machine.apply(vec![entry(1, &Command::LeaseGrant { id: 7, ttl: 5 })]).unwrap();
    machine.tick(at(20_000), false);
    machine.leadership(at(20_000), leadership(2, Some(1), RoleKind::Leader)).unwrap();
    let blank = Committed { index: Index(2), term: Term(2), command: None, configuration: None };
    machine.apply(vec![blank]).unwrap();
    // The full time and one election timeout, counted from its election.
    assert!(machine.tick(at(25_900), true).is_empty());
    assert_eq!(commands(machine.tick(at(26_100), true)), [Command::LeaseExpire { applied: 2, id: 7 }]);
}

#[test]
fn a_lease_that_is_granted_in_the_first_entry_of_a_leader_begins_then() {
    let Member { mut machine, _dir, .. } = member(1);
    lead(&mut machine, at(0));
    machine.tick(at(5_000), true);
    machine.apply(vec![entry(1, &Command::LeaseGrant { id: 7, ttl: 10 })]).unwrap();
    lead(&mut machine, at(13_000)); // the same leadership, reported again
    let answer = machine.call(at(14_000), &Call::TimeToLive(7).encode());
    assert_eq!(LeaseAnswer::decode(&answer), Some(LeaseAnswer { ttl: 1, granted_ttl: 10 }));
}

#[test]
fn reports_to_a_former_leader_do_not_count_for_the_next_one() {
    let Member { mut machine, _dir, .. } = member(1);
    lead(&mut machine, at(0));
    machine.apply(vec![entry(1, &put("k", "v"))]).unwrap();
    let marks = vec![crate::digests::Mark { index: 1, digest: 0 }];
    for member in [2, 3] {
        let report = Call::Report(Report { member, marks: marks.clone() });
        assert!(!machine.call(at(10), &report.encode()).is_empty());
    }
    machine.leadership(at(20), leadership(2, Some(2), RoleKind::Follower)).unwrap();
    machine.leadership(at(30), leadership(3, Some(1), RoleKind::Leader)).unwrap();
    assert!(machine.tick(at(10_000), true).is_empty());
}

#[test]
fn a_machine_knows_the_members_of_its_checkpoint() {
    let Member { mut machine, _dir, .. } = member(1);
    machine.apply(vec![entry(1, &put("k", "v"))]).unwrap();
    let members = Arc::new(Configuration::of([1, 2].map(NodeId)));
    let job = machine.begin_checkpoint(LogPosition { term: Term(1), index: Index(1) }, &members, &|_| None).unwrap();
    machine.finish_checkpoint(job().unwrap()).unwrap();
    let StoreMachine { options, kv, link, .. } = machine;
    let again = StoreMachine::new(options, kv, link.clone(), true).unwrap();
    assert_eq!((link.configuration.borrow().clone(), again.checkpointed().configuration), (members.clone(), members));
    assert!(again.state_lost() && link.stateless.load(Relaxed));
}
