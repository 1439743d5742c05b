//! Drills in which members diverge.

use super::data::restore;
use super::drill::Drill;
use super::members::{add_others, force_new_cluster, replace};
use super::page::Section;

const DATA: &str = "/var/lib/kontiki/data";
const STOP: &str = "systemctl stop kontiki";
const START: &str = "systemctl start --no-block kontiki";

/// Runs commands on these machines.
fn on(drill: &mut Drill, machines: &[usize], commands: &str) {
    machines.iter().for_each(|machine| drop(drill.on(*machine, commands, &[])));
}

/// Writes a key at a machine's member, and waits until all of these have it.
fn put(drill: &Drill, machines: &[usize], key: &str) {
    let put = format!("kontiki ctl --endpoints {} put {key} there", drill.client_urls[machines[0]]);
    drill.shell.until(&put, |succeeded, _| succeeded);
    machines.iter().for_each(|machine| assert_eq!(drill.get(*machine, key), "there"));
}

/// The first member serves nothing, the two others go on, and both sides give this reason.
fn first_stays_out(drill: &Drill, reason: &str) {
    drill.logs(0, reason);
    drill.shell.until("kontiki ctl status", |healthy, text| {
        !healthy && text.contains("keeps serving requests without the diverged member")
    });
    for consistency in ["l", "s"] {
        let get = format!(
            "ETCDCTL_COMMAND_TIMEOUT=2s kontiki ctl --endpoints {} get old --consistency {consistency}",
            drill.client_urls[0]
        );
        drill
            .shell
            .until(&get, |succeeded, text| !succeeded && text.contains("This member has stopped serving requests"));
    }
    put(drill, &[1, 2], "later");
    assert!([1, 2].iter().any(|machine| drill.cluster.log(*machine).contains(reason)));
}

/// The lineage ID in a data directory, once it is there.
fn name(drill: &Drill, machine: usize) -> String {
    let read = drill.filled(machine, &format!("grep '^id ' {DATA}/member/history"), &[]);
    drill.shell.until(&read, |succeeded, text| succeeded && !text.contains("0000000000000000"))
}

#[test]
fn two_of_three_start_on_empty_volumes() {
    let mut page = Section::page("etcd/runbooks/split-brain.md");
    let mut drill = Drill::start(3, "");
    put(&drill, &[0, 1, 2], "old");
    let first_name = name(&drill, 0);
    assert_eq!([name(&drill, 1), name(&drill, 2)], [first_name.clone(), first_name.clone()]);
    on(&mut drill, &[0, 1, 2], STOP);
    on(&mut drill, &[1, 2], &format!("mv {DATA} {DATA}-lost\n{START}"));
    put(&drill, &[1, 2], "new");
    assert_ne!(name(&drill, 1), first_name);
    on(&mut drill, &[0], START);
    first_stays_out(&drill, "bootstrapped twice");
    drill.logs(0, page.quotes("HISTORY CONFLICT"));
    drill.doctor_finds(&page, "two-histories", "m1");

    let (look, has) = (page.commands(), |dump: &str, key| dump.contains(&format!("key=\"{key}\"")));
    drop(page.commands()); // these are for tenants
    on(&mut drill, &[2], STOP);
    let (minority, majority) = (drill.on(0, &look, &[]), drill.on(1, &look, &[]));
    assert!(has(&minority, "old") && !has(&minority, "new"), "{minority}");
    assert!(has(&majority, "new") && !has(&majority, "old"), "{majority}");
    on(&mut drill, &[1, 2], &format!("mv {DATA} {DATA}-other"));
    force_new_cluster(&mut drill, 0);
    add_others(&mut drill);
    assert_eq!([drill.get(2, "old"), drill.get(2, "new")], ["there", ""]);
    assert!(name(&drill, 2) == name(&drill, 0) && name(&drill, 0) != first_name);
}

#[test]
fn members_are_restored_from_different_files() {
    let mut drill = Drill::start(3, "");
    for key in ["old", "new"] {
        put(&drill, &[0], key);
        drill.on(0, &format!("kontiki snapshot save {key}.db --endpoints CLIENT_URL"), &[]);
    }
    restore(&mut drill, ["new.db", "old.db", "old.db"], "restored", "1000");
    first_stays_out(&drill, "restored from different states");

    // The operator keeps the majority's data.
    let id = std::fs::read_to_string(drill.path(0, DATA).join("member/identity")).unwrap();
    let id = id.lines().find_map(|line| line.strip_prefix("member ")).unwrap();
    replace(&mut drill, 0, id);
    drill.healthy();
    assert_eq!([drill.get(0, "later"), drill.get(0, "new")], ["there", ""]);
}

#[test]
fn two_of_three_are_put_back_from_an_older_time() {
    two_are_put_back(0);
}

/// Its higher term lets the first member win an election among the others.
#[test]
fn two_of_three_are_put_back_from_before_several_elections() {
    two_are_put_back(6);
}

fn two_are_put_back(elections: usize) {
    let mut drill = Drill::start(3, "");
    put(&drill, &[0, 1, 2], "old");
    on(&mut drill, &[0, 1, 2], STOP);
    on(&mut drill, &[1, 2], &format!("cp -a {DATA} {DATA}-copy"));
    drill.start_all();
    for election in 0..elections {
        drill.shell.until(&format!("kontiki ctl move-leader {}", drill.id(election % 3)), |succeeded, _| succeeded);
    }
    put(&drill, &[0, 1, 2], "since");
    on(&mut drill, &[0, 1, 2], STOP);
    on(&mut drill, &[1, 2], &format!("mv {DATA} {DATA}-lost\nmv {DATA}-copy {DATA}\n{START}"));
    put(&drill, &[1, 2], "new");
    on(&mut drill, &[0], START);
    first_stays_out(&drill, "replaced with older copies");
    let look = format!("{STOP}\nkontiki dump --keys {DATA}");
    let kept = drill.on(0, &look, &[]);
    assert!(kept.contains("since") && !kept.contains("new"), "{kept}");

    // It does not need a leader to show the fork again. One might send a snapshot instead.
    on(&mut drill, &[1, 2], STOP);
    on(&mut drill, &[0], START);
    let get = format!("ETCDCTL_COMMAND_TIMEOUT=2s kontiki ctl --endpoints {} get old", drill.client_urls[0]);
    drill.shell.until(&get, |succeeded, text| !succeeded && text.contains("member/forks"));
    if elections == 0 {
        on(&mut drill, &[0], &format!("{STOP}\nmv {DATA}/member/forks .\n{START}"));
        on(&mut drill, &[1, 2], &format!("mv {DATA} {DATA}-other\nmv {DATA}-lost {DATA}\n{START}"));
        drill.healthy();
    } else {
        force_new_cluster(&mut drill, 0);
        let is_only_small = |text: &str| text.contains("re-replication is overdue") && !text.contains("Split brain");
        drill.shell.until("kontiki ctl status", |_, text| is_only_small(text));
    }
    assert_eq!([drill.get(0, "since"), drill.get(0, "new")], ["there", ""]);
}

#[test]
fn only_the_state_file_of_a_restore_is_copied_into_place() {
    let mut drill = Drill::start(1, "");
    put(&drill, &[0], "old");
    drill.on(0, "kontiki snapshot save old.db --endpoints CLIENT_URL", &[]);
    put(&drill, &[0], "new");
    let copy = format!(
        "{STOP}\nkontiki snapshot restore old.db --data-dir other\ncp other/member/state/state.redb {DATA}/member/state"
    );
    on(&mut drill, &[0], &format!("{copy}\n{START}"));
    drill.logs(0, "belongs to an earlier cluster");
}

#[test]
fn the_state_file_of_another_founding_is_copied_into_place() {
    let mut drill = Drill::start(1, "");
    put(&drill, &[0], "foreign");
    on(&mut drill, &[0], &format!("{STOP}\nmv {DATA} other\n{START}"));
    ["one", "two"].iter().for_each(|key| put(&drill, &[0], key));
    on(&mut drill, &[0], &format!("{STOP}\ncp other/member/state/state.redb {DATA}/member/state\n{START}"));
    drill.logs(0, "this state file belongs to a different cluster");
    let (is_whole, text) = drill.attempt(0, &format!("{STOP}\nkontiki check {DATA}"), &[]);
    assert!(!is_whole && text.contains("this state file belongs to a different cluster"), "{text}");
    on(&mut drill, &[0], &format!("mv {DATA}/member/state/state.redb .\nsystemctl start kontiki"));
    assert_eq!(["one", "two", "foreign"].map(|key| drill.get(0, key)), ["there", "there", ""]);
}

#[test]
fn force_does_not_admit_the_state_file_of_another_founding() {
    let mut drill = Drill::start(1, "");
    put(&drill, &[0], "foreign");
    on(&mut drill, &[0], &format!("{STOP}\nmv {DATA} other\n{START}"));
    ["one", "two"].iter().for_each(|key| put(&drill, &[0], key));
    let force = "echo 'force-new-cluster: true' >> /etc/kontiki/kontiki.yaml";
    on(&mut drill, &[0], &format!("{STOP}\ncp other/member/state/state.redb {DATA}/member/state\n{force}\n{START}"));
    drill.logs(0, "this state file belongs to a different cluster");
}

#[test]
fn the_files_are_deleted_under_a_running_member() {
    let mut drill = Drill::start(1, "");
    put(&drill, &[0], "old");
    std::fs::remove_dir_all(drill.path(0, DATA)).unwrap();
    drill.shell.until("kontiki ctl status", |healthy, text| !healthy && text.contains("save the data now"));
    on(&mut drill, &[0], &format!("kontiki snapshot save last.db --endpoints CLIENT_URL\n{STOP}"));
    let restore = "--name NAME --initial-advertise-peer-urls PEER_URL --initial-cluster MEMBERS";
    on(&mut drill, &[0], &format!("kontiki snapshot restore last.db --data-dir {DATA} {restore}\n{START}"));
    assert_eq!(drill.get(0, "old"), "there");
}

#[test]
fn a_restore_takes_the_place_of_a_member_that_was_not_stopped() {
    let mut drill = Drill::start(1, "");
    put(&drill, &[0], "old");
    on(&mut drill, &[0], "kontiki snapshot save last.db --endpoints CLIENT_URL");
    put(&drill, &[0], "new");
    let restore =
        "--name NAME --initial-advertise-peer-urls PEER_URL --initial-cluster MEMBERS --initial-cluster-token other";
    on(&mut drill, &[0], &format!("mv {DATA} before\nkontiki snapshot restore last.db --data-dir {DATA} {restore}"));
    drill.shell.until("kontiki ctl status", |healthy, text| !healthy && text.contains("deleted or moved"));
    drill.attempt(0, "kontiki ctl defrag", &[]); // makes a new state file
    on(&mut drill, &[0], &format!("{STOP}\n{START}"));
    assert_eq!((&drill.get(0, "old")[..], &drill.get(0, "new")[..]), ("there", ""));
}

#[test]
fn one_of_three_is_restored_as_a_cluster_of_its_own() {
    let mut drill = Drill::start(3, "");
    put(&drill, &[0, 1, 2], "old");
    let restore =
        format!("kontiki snapshot restore s.db --data-dir {DATA} --name NAME --initial-advertise-peer-urls PEER_URL");
    on(
        &mut drill,
        &[0],
        &format!("kontiki snapshot save s.db --endpoints CLIENT_URL\n{STOP}\nmv {DATA} before\n{restore}\n{START}"),
    );
    drill.logs(0, "This member has stopped serving requests");
    let get = format!("ETCDCTL_COMMAND_TIMEOUT=2s kontiki ctl --endpoints {} get old", drill.client_urls[0]);
    drill.shell.until(&get, |succeeded, text| !succeeded && text.contains("lists this member's address"));
    put(&drill, &[1, 2], "later");

    on(&mut drill, &[1, 2], STOP);
    drill.shell.until(&get, |succeeded, text| succeeded && text.contains("there"));
}

#[test]
fn a_member_that_has_crashed_keeps_what_older_copies_lack() {
    let mut drill = Drill::start(3, "");
    put(&drill, &[0, 1, 2], "old");
    let state = format!("{DATA}/member/state/state.redb");
    on(&mut drill, &[0], &format!("{STOP}\ncp {state} checkpoint\nsystemctl start kontiki"));
    // The term of the copy goes on, so the others do not use it again, and payloads show nothing.
    drill.shell.until(&format!("kontiki ctl move-leader {}", drill.id(0)), |succeeded, _| succeeded);
    on(&mut drill, &[1], &format!("{STOP}\ncp -a {DATA} {DATA}-copy\nsystemctl start kontiki"));
    on(&mut drill, &[2], STOP);
    ["since", "last"].iter().for_each(|key| put(&drill, &[0, 1], key));
    [0, 1].iter().for_each(|machine| drill.cluster.kill(*machine));
    on(&mut drill, &[0], &format!("cp checkpoint {state}")); // however slow the test is, no checkpoint has these keys
    on(&mut drill, &[1], &format!("mv {DATA} {DATA}-lost\nmv {DATA}-copy {DATA}"));
    on(&mut drill, &[1, 2], START);
    put(&drill, &[1, 2], "new");
    on(&mut drill, &[0], START);
    first_stays_out(&drill, "replaced with older copies");
    let kept = drill.on(0, &format!("{STOP}\nkontiki dump {DATA}"), &[]);
    assert!(kept.contains("since") && !kept.contains("\"new\""), "{kept}");
}

#[test]
fn a_majority_returns_after_a_member_was_forced_to_go_on_alone() {
    let mut drill = Drill::start(3, "");
    put(&drill, &[0, 1, 2], "old");
    on(&mut drill, &[0], STOP);
    put(&drill, &[1, 2], "theirs");
    on(&mut drill, &[1, 2], STOP);
    on(&mut drill, &[0], "echo 'force-new-cluster: true' >> /etc/kontiki/kontiki.yaml\nsystemctl start kontiki");
    on(&mut drill, &[0], STOP);
    on(&mut drill, &[1, 2], START);
    put(&drill, &[1, 2], "later");
    on(&mut drill, &[0], START);
    let get = format!("ETCDCTL_COMMAND_TIMEOUT=2s kontiki ctl --endpoints {} get theirs", drill.client_urls[1]);
    drill.shell.until(&get, |succeeded, text| !succeeded && text.contains("still part of a separate quorum"));
    drill.logs(0, "is part of a separate quorum");
    put(&drill, &[0], "forced");

    on(&mut drill, &[0], STOP);
    drill.shell.until(&get, |succeeded, text| succeeded && text.contains("there"));

    // Without a majority it ends.
    on(&mut drill, &[1, 2], STOP);
    on(&mut drill, &[0, 1], START);
    drill.logs(1, "permanently removed");
}

#[test]
fn two_survivors_are_both_forced_to_go_on_alone() {
    let mut drill = Drill::start(3, "");
    put(&drill, &[0, 1, 2], "old");
    on(&mut drill, &[1, 2], STOP);
    let save = "kontiki snapshot save --endpoints CLIENT_URL last.db";
    assert!(drill.on(0, save, &[]).contains("this member has no leader, so its data (revision 2) may be stale"));
    let force = "echo 'force-new-cluster: true' >> /etc/kontiki/kontiki.yaml";
    on(&mut drill, &[0], &format!("{STOP}\n{force}\nsystemctl start kontiki\nsystemctl restart kontiki"));
    on(&mut drill, &[1], &format!("{force}\n{START}"));
    let get = |machine: usize| {
        format!("ETCDCTL_COMMAND_TIMEOUT=2s kontiki ctl --endpoints {} get old", drill.client_urls[machine])
    };
    let gets = [get(0), get(1)];
    for get in &gets {
        drill.shell.until(get, |succeeded, text| {
            !succeeded && text.contains("a cluster with the same ID is running without this member")
        });
    }
    on(&mut drill, &[1], STOP);
    drill.shell.until(&gets[0], |succeeded, text| succeeded && text.contains("there"));
}
