//! Orders that depend on the state of a replica at the moment at which the engine takes them.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use kontiki_engine::{FIRST_STATE, MachineError, NewGroup};
use kontiki_raft::{Body, Incarnation, Index, MemberChange, Term};

use super::*;

fn empty(rig: &mut Rig, id: u64) -> NewGroup<Ledger> {
    let machine = Ledger::open(Arc::new(rig.member(id).disk.clone()), Path::new("/again"));
    NewGroup { group: GroupId(1), configuration: Arc::default(), incarnation: Some(Incarnation(77)), seed: 1, machine }
}

fn change(rig: &mut Rig, change: MemberChange) {
    let id = rig.last(1); // each change needs its own
    rig.post(1, Event::ChangeMembership { group: GroupId(1), id, changes: vec![change] });
    rig.pass(ms(500));
}

#[test]
fn a_removed_replica_returns_only_as_a_new_member() {
    let mut rig = Rig::new(3, |_| ());
    rig.write(3);
    change(&mut rig, MemberChange::Remove(NodeId(3)));
    let orders = rig.member(3).engine.orders();
    orders.remove(GroupId(1));
    rig.until(|rig| rig.engine(3).was_removed(GroupId(1)));
    rig.pass(ms(50));
    orders.create(empty(&mut rig, 3));
    rig.pass(ms(50));
    assert!(rig.engine(3).machine(GroupId(1)).is_none());

    orders.create_again(empty(&mut rig, 3));
    change(&mut rig, MemberChange::AddLearner { id: NodeId(3), promote: true });
    rig.until(|rig| rig.engine(1).membership(GroupId(1)).unwrap().is_voter(NodeId(3)));
    let members = rig.engine(1).membership(GroupId(1)).unwrap();
    assert_eq!((members.attributes(NodeId(3)).incarnation, rig.marks(3)), (Some(Incarnation(77)), rig.marks(1)));
}

#[test]
fn a_replica_that_was_added_again_meanwhile_is_not_removed() {
    let mut rig = Rig::new(3, |_| ());
    change(&mut rig, MemberChange::Remove(NodeId(3)));
    let removed_at = Index(rig.last(1));
    change(&mut rig, MemberChange::AddLearner { id: NodeId(3), promote: false });
    rig.member(3).engine.orders().remove_unless_changed(GroupId(1), removed_at);
    rig.pass(ms(100));
    assert!(!rig.engine(3).was_removed(GroupId(1)));

    change(&mut rig, MemberChange::Remove(NodeId(3)));
    let removed_at = Index(rig.last(1));
    rig.member(3).engine.orders().remove_unless_changed(GroupId(1), removed_at);
    rig.until(|rig| rig.engine(3).was_removed(GroupId(1)));
}

#[test]
fn no_write_waits_for_a_hand_over_to_a_member_that_does_not_keep_up() {
    let mut rig = Rig::new(3, |_| ());
    rig.isolate(3);
    rig.pass(ms(3_000));
    let orders = rig.member(1).engine.orders();
    orders.hand_over(GroupId(1), NodeId(3));
    rig.pass(ms(20));
    assert!(!rig.engine(1).node(GroupId(1)).unwrap().hands_over());
    orders.hand_over(GroupId(1), NodeId(2));
    rig.until(|rig| rig.leads(2));
}

#[test]
fn a_job_runs_in_the_background_and_its_error_stops_the_engine() {
    let (mut rig, has_run) = (Rig::new(1, |_| ()), Arc::new(AtomicBool::new(false)));
    let (orders, flag) = (rig.member(1).engine.orders(), Arc::clone(&has_run));
    orders.run(move || {
        flag.store(true, Relaxed);
        Ok(())
    });
    rig.until(|_| has_run.load(Relaxed));

    orders.run(|| Err(MachineError { group: 1, reason: "no space".to_owned(), damaged: false }));
    let (engine, mut desk) = (&mut rig.member(1).engine, Desk::default());
    let now = engine.next_tick();
    engine.turn(now, Vec::new(), &mut desk).unwrap();
    let done = desk.jobs.drain(..).map(|(_, job)| job()).collect();
    assert!(engine.turn(now, done, &mut desk).unwrap_err().to_string().contains("no space"));
}

/// Creates group 2 at a member. Member 1 is chosen to lead it.
fn found(rig: &mut Rig, id: u64) {
    let mut machine = Ledger::open(Arc::new(rig.member(id).disk.clone()), Path::new("/new"));
    (machine.content.meta.position, machine.leads_first_term) = (FIRST_STATE, id == 1);
    let configuration = Arc::new(Configuration::of([1, 2, 3].map(NodeId)));
    let new = NewGroup { group: GroupId(2), configuration, incarnation: None, seed: id, machine };
    rig.member(id).engine.orders().create(new);
    rig.settle();
}

#[test]
fn a_chosen_leader_commits_without_an_election_as_soon_as_a_follower_has_the_group() {
    let mut rig = Rig::new(3, |_| ());
    found(&mut rig, 1);
    assert_eq!(rig.engine(1).node(GroupId(2)).unwrap().commit_index(), Index(1));
    found(&mut rig, 2); // no time passes, so nothing is sent a second time
    let follower = rig.engine(2).node(GroupId(2)).unwrap();
    assert_eq!((follower.leader(), follower.term(), follower.commit_index()), (Some(NodeId(1)), Term(1), Index(2)));
    let asks = |frame: &Frame| {
        matches!(frame, Frame::Raft { message, .. } if matches!(message.body, Body::RequestVote(_))).then_some(())
    };
    assert_eq!(rig.frames(1, 2, asks), []);
}

#[test]
fn a_chosen_leader_does_not_lead_its_term_again_after_a_restart() {
    let mut rig = Rig::new(3, |_| ());
    found(&mut rig, 1);
    rig.restart(1, |_| ());
    let Member { engine, disk, .. } = rig.member(1);
    let mut machine = Ledger::open(Arc::new(disk.clone()), Path::new("/new"));
    machine.leads_first_term = true;
    let (group, configuration) = (GroupId(2), Arc::default());
    let start = GroupStart { group, configuration, incarnation: None, seed: 1, force_new_cluster: false };
    engine.add_group(start, engine.log().recovered(group), machine).unwrap();
    rig.pass(ms(3_000));
    assert_eq!(rig.engine(1).node(group).unwrap().leader(), None);
}
