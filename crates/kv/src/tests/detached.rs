//! Commands that are applied to a detached state, while readers use its stand-in.

use std::cell::Cell;
use std::rc::Rc;

use super::*;

fn apply_to(detached: &mut Kv, command: &Command) {
    let index = detached.applied().0 + 1;
    detached.batch().apply(index, 1, command).unwrap().result.unwrap();
}

fn filled() -> Machine {
    let mut machine = Machine::new();
    (0..40).for_each(|number| machine.put(&format!("k{number:02}"), "old"));
    machine
}

#[test]
fn readers_see_nothing_until_the_state_is_attached() {
    let mut machine = filled();
    let reader = machine.kv.reader();
    let first = RangeRequest { limit: 1, ..get("k", "l") };
    let before = reader.range(&first).unwrap();
    let mut detached = machine.kv.detach();
    assert_eq!(reader.begin_journal().unwrap().index, 40);
    apply_to(&mut detached, &delete("k00", "k30"));
    apply_to(&mut detached, &Command::Auth(AuthCommand::RoleAdd { name: "crew".into() }));

    let long_command = detached.batch();
    assert_eq!(reader.range(&first).unwrap(), before);
    assert!(reader.events(before.1 + 1, 10, 1 << 20).unwrap().events.is_empty());
    assert!(reader.role("crew").is_none());
    assert_eq!(reader.take_journal(), Some(Vec::new()));
    drop(long_command);

    machine.kv.attach(&mut detached);
    assert_eq!(reader.range(&first).unwrap().0.count, 10);
    assert!(reader.role("crew").is_some());
    assert_eq!(reader.take_journal().unwrap().len(), 1);
}

#[test]
fn a_checkpoint_can_finish_while_the_state_is_detached() {
    let commands = [delete("k10", "k20"), put("k15", "new"), put("k35", "new")];
    let mut expected = filled();
    commands.iter().for_each(|command| drop(expected.must(command)));

    let mut machine = filled();
    let checkpoint = machine.begin_checkpoint(Bytes::new()).unwrap();
    let mut detached = machine.kv.detach();
    apply_to(&mut detached, &commands[0]);
    drop(machine.kv.finish_checkpoint(checkpoint.run().unwrap()));
    commands[1..].iter().for_each(|command| apply_to(&mut detached, command));
    machine.kv.attach(&mut detached);
    drop(detached);

    let machine = machine.crash_after_checkpoint();
    assert_eq!(machine.rows("keys"), 40);
    assert_eq!(machine.kv.digest(), expected.kv.digest());
    assert_eq!(machine.range(&get("k", "l")), expected.range(&get("k", "l")));
}

#[test]
fn a_stand_in_counts_keys_as_quickly_as_the_real_state() {
    let mut machine = filled();
    let pages_read = |machine: &Machine| {
        let pauses = Rc::new(Cell::new(0));
        let counted = Rc::clone(&pauses);
        let count = RangeRequest { count_only: true, ..get("k", "l") };
        let found = with_pauses(move || counted.set(counted.get() + 1), || machine.range(&count)).unwrap();
        (found.count, pauses.get())
    };
    let before = pages_read(&machine);
    let mut detached = machine.kv.detach();
    apply_to(&mut detached, &delete("k", "l"));
    assert_eq!(pages_read(&machine), before);
}

#[test]
fn long_reads_and_commands_pause() {
    let mut machine = filled();
    let pauses = Rc::new(Cell::new(0));
    let hook = || {
        let pauses = Rc::clone(&pauses);
        move || pauses.set(pauses.get() + 1)
    };
    with_pauses(hook(), || machine.range(&get("k", "l"))).unwrap();
    assert!(pauses.take() >= 8);
    with_pauses(hook(), || machine.must(&delete("k", "l")));
    assert!(pauses.take() >= 40);
    machine.put("k", "without a hook");
    assert_eq!(pauses.get(), 0);
}
