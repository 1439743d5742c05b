//! Nights in which members come to have different histories.

use super::members::add;
use super::night::Night;
use super::page::Section;

const DATA: &str = "/var/lib/kontiki/data";
const STOP: &str = "systemctl stop kontiki";
const START: &str = "systemctl start --no-block kontiki";

/// Runs commands on these machines.
fn on(night: &mut Night, machines: &[usize], commands: &str) {
    machines.iter().for_each(|machine| drop(night.on(*machine, commands, &[])));
}

/// Writes a key at a machine's member, and waits until all of these have it.
fn put(night: &Night, machines: &[usize], key: &str) {
    let put = format!("kontiki ctl --endpoints {} put {key} there", night.client_urls[machines[0]]);
    night.shell.until(&put, |succeeded, _| succeeded);
    machines.iter().for_each(|machine| assert_eq!(night.get(*machine, key), "there"));
}

/// The first member serves nothing, the two others go on, and both sides give this reason.
fn first_stays_out(night: &Night, reason: &str) {
    night.logs(0, reason);
    night.shell.until("kontiki ctl status", |healthy, text| !healthy && text.contains("goes on without it"));
    for consistency in ["l", "s"] {
        let get = format!(
            "ETCDCTL_COMMAND_TIMEOUT=2s kontiki ctl --endpoints {} get old --consistency {consistency}",
            night.client_urls[0]
        );
        night.shell.until(&get, |succeeded, text| !succeeded && text.contains("This member serves nothing"));
    }
    put(night, &[1, 2], "later");
    assert!([1, 2].iter().any(|machine| night.cluster.log(*machine).contains(reason)));
}

/// The name of the history in a data directory, once it is there.
fn name(night: &Night, machine: usize) -> String {
    let read = night.filled(machine, &format!("grep '^id ' {DATA}/member/history"), &[]);
    night.shell.until(&read, |succeeded, text| succeeded && !text.contains("0000000000000000"))
}

#[test]
fn two_of_three_start_on_empty_volumes() {
    let mut page = Section::named("Members have different histories");
    let mut night = Night::start(3, "");
    put(&night, &[0, 1, 2], "old");
    let first_name = name(&night, 0);
    assert_eq!([name(&night, 1), name(&night, 2)], [first_name.clone(), first_name.clone()]);
    on(&mut night, &[0, 1, 2], STOP);
    on(&mut night, &[1, 2], &format!("mv {DATA} {DATA}-lost\n{START}"));
    put(&night, &[1, 2], "new");
    assert_ne!(name(&night, 1), first_name);
    on(&mut night, &[0], START);
    first_stays_out(&night, "founded twice");
    night.logs(0, page.quotes("HISTORY CONFLICT"));
    night.doctor_finds(&page, "two-histories", "m1");

    let (look, has) = (page.commands(), |dump: &str, key| dump.contains(&format!("key=\"{key}\"")));
    on(&mut night, &[2], STOP);
    let (minority, majority) = (night.on(0, &look, &[]), night.on(1, &look, &[]));
    assert!(has(&minority, "old") && !has(&minority, "new"), "{minority}");
    assert!(has(&majority, "new") && !has(&majority, "old"), "{majority}");
    on(&mut night, &[1, 2], &format!("mv {DATA} {DATA}-other"));
    night.on(0, &Section::named("Quorum lost").commands(), &[]);
    for machine in [1, 2] {
        add(&mut night, machine);
        let voters = format!("{0} of {0} voters answer", machine + 1);
        night.shell.until("kontiki ctl status", |_, text| text.contains(&voters));
    }
    night.healthy();
    assert_eq!([night.get(2, "old"), night.get(2, "new")], ["there", ""]);
    assert!(name(&night, 2) == name(&night, 0) && name(&night, 0) != first_name);
}

#[test]
fn members_are_restored_from_different_files() {
    let mut night = Night::start(3, "");
    for key in ["old", "new"] {
        put(&night, &[0], key);
        night.on(0, &format!("kontiki snapshot save {key}.db --endpoints CLIENT_URL"), &[]);
    }
    let mut page = Section::named("Restore a cluster");
    on(&mut night, &[0, 1, 2], &page.commands());
    let restore = page.commands();
    for (machine, file) in ["new.db", "old.db", "old.db"].into_iter().enumerate() {
        night.on(machine, &restore, &[("FILE", file), ("TOKEN", "restored"), ("BUMP", "1000")]);
    }
    first_stays_out(&night, "restored from different states");

    // The majority's history goes on.
    let id = std::fs::read_to_string(night.path(0, DATA).join("member/identity")).unwrap();
    let id = id.lines().find_map(|line| line.strip_prefix("member ")).unwrap();
    let mut replace = Section::named("Replace a member");
    let remove = night.filled(0, &replace.commands(), &[("ID", id)]);
    night.shell.until(&remove, |succeeded, _| succeeded);
    night.on(0, &replace.commands(), &[("ID", id)]);
    add(&mut night, 0);
    night.healthy();
    assert_eq!([night.get(0, "later"), night.get(0, "new")], ["there", ""]);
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
    let mut night = Night::start(3, "");
    put(&night, &[0, 1, 2], "old");
    on(&mut night, &[0, 1, 2], STOP);
    on(&mut night, &[1, 2], &format!("cp -a {DATA} {DATA}-copy"));
    night.start_all();
    for election in 0..elections {
        night.shell.until(&format!("kontiki ctl move-leader {}", night.id(election % 3)), |succeeded, _| succeeded);
    }
    put(&night, &[0, 1, 2], "since");
    on(&mut night, &[0, 1, 2], STOP);
    on(&mut night, &[1, 2], &format!("mv {DATA} {DATA}-lost\nmv {DATA}-copy {DATA}\n{START}"));
    put(&night, &[1, 2], "new");
    on(&mut night, &[0], START);
    first_stays_out(&night, "put back from an older time");
    let look = format!("{STOP}\nkontiki dump --keys {DATA}");
    let kept = night.on(0, &look, &[]);
    assert!(kept.contains("since") && !kept.contains("new"), "{kept}");

    // It does not need a leader to show the fork again. One might send a snapshot instead.
    on(&mut night, &[1, 2], STOP);
    on(&mut night, &[0], START);
    let get = format!("ETCDCTL_COMMAND_TIMEOUT=2s kontiki ctl --endpoints {} get old", night.client_urls[0]);
    night.shell.until(&get, |succeeded, text| !succeeded && text.contains("member/forks"));
    if elections == 0 {
        on(&mut night, &[0], &format!("{STOP}\nmv {DATA}/member/forks .\n{START}"));
        on(&mut night, &[1, 2], &format!("mv {DATA} {DATA}-other\nmv {DATA}-lost {DATA}\n{START}"));
        night.healthy();
    } else {
        night.on(0, &Section::named("Quorum lost").commands(), &[]);
        night.shell.until("kontiki ctl status", |healthy, _| healthy);
    }
    assert_eq!([night.get(0, "since"), night.get(0, "new")], ["there", ""]);
}

#[test]
fn only_the_state_file_of_a_restore_is_copied_into_place() {
    let mut night = Night::start(1, "");
    put(&night, &[0], "old");
    night.on(0, "kontiki snapshot save old.db --endpoints CLIENT_URL", &[]);
    put(&night, &[0], "new");
    let copy = format!(
        "{STOP}\nkontiki snapshot restore old.db --data-dir other\ncp other/member/state/state.redb {DATA}/member/state"
    );
    on(&mut night, &[0], &format!("{copy}\n{START}"));
    night.logs(0, "belongs to an earlier cluster");
}

#[test]
fn the_state_file_of_another_founding_is_copied_into_place() {
    let mut night = Night::start(1, "");
    put(&night, &[0], "foreign");
    on(&mut night, &[0], &format!("{STOP}\nmv {DATA} other\n{START}"));
    ["one", "two"].iter().for_each(|key| put(&night, &[0], key));
    on(&mut night, &[0], &format!("{STOP}\ncp other/member/state/state.redb {DATA}/member/state\n{START}"));
    night.logs(0, "this file is from another cluster");
    let (is_whole, text) = night.attempt(0, &format!("{STOP}\nkontiki check {DATA}"), &[]);
    assert!(!is_whole && text.contains("this file is from another cluster"), "{text}");
    on(&mut night, &[0], &format!("mv {DATA}/member/state/state.redb .\nsystemctl start kontiki"));
    assert_eq!(["one", "two", "foreign"].map(|key| night.get(0, key)), ["there", "there", ""]);
}

#[test]
fn force_does_not_admit_the_state_file_of_another_founding() {
    let mut night = Night::start(1, "");
    put(&night, &[0], "foreign");
    on(&mut night, &[0], &format!("{STOP}\nmv {DATA} other\n{START}"));
    ["one", "two"].iter().for_each(|key| put(&night, &[0], key));
    let force = "echo 'force-new-cluster: true' >> /etc/kontiki/kontiki.yaml";
    on(&mut night, &[0], &format!("{STOP}\ncp other/member/state/state.redb {DATA}/member/state\n{force}\n{START}"));
    night.logs(0, "this file is from another cluster");
}

#[test]
fn the_files_are_deleted_under_a_running_member() {
    let mut night = Night::start(1, "");
    put(&night, &[0], "old");
    std::fs::remove_dir_all(night.path(0, DATA)).unwrap();
    night.shell.until("kontiki ctl status", |healthy, text| !healthy && text.contains("save the data now"));
    on(&mut night, &[0], &format!("kontiki snapshot save last.db --endpoints CLIENT_URL\n{STOP}"));
    let restore = "--name NAME --initial-advertise-peer-urls PEER_URL --initial-cluster MEMBERS";
    on(&mut night, &[0], &format!("kontiki snapshot restore last.db --data-dir {DATA} {restore}\n{START}"));
    assert_eq!(night.get(0, "old"), "there");
}

#[test]
fn a_restore_takes_the_place_of_a_member_that_was_not_stopped() {
    let mut night = Night::start(1, "");
    put(&night, &[0], "old");
    on(&mut night, &[0], "kontiki snapshot save last.db --endpoints CLIENT_URL");
    put(&night, &[0], "new");
    let restore =
        "--name NAME --initial-advertise-peer-urls PEER_URL --initial-cluster MEMBERS --initial-cluster-token other";
    on(&mut night, &[0], &format!("mv {DATA} before\nkontiki snapshot restore last.db --data-dir {DATA} {restore}"));
    night.shell.until("kontiki ctl status", |healthy, text| !healthy && text.contains("deleted or moved"));
    night.attempt(0, "kontiki ctl defrag", &[]); // makes a new state file
    on(&mut night, &[0], &format!("{STOP}\n{START}"));
    assert_eq!((&night.get(0, "old")[..], &night.get(0, "new")[..]), ("there", ""));
}

#[test]
fn one_of_three_is_restored_as_a_cluster_of_its_own() {
    let mut night = Night::start(3, "");
    put(&night, &[0, 1, 2], "old");
    let restore =
        format!("kontiki snapshot restore s.db --data-dir {DATA} --name NAME --initial-advertise-peer-urls PEER_URL");
    on(
        &mut night,
        &[0],
        &format!("kontiki snapshot save s.db --endpoints CLIENT_URL\n{STOP}\nmv {DATA} before\n{restore}\n{START}"),
    );
    night.logs(0, "This member serves nothing");
    let get = format!("ETCDCTL_COMMAND_TIMEOUT=2s kontiki ctl --endpoints {} get old", night.client_urls[0]);
    night.shell.until(&get, |succeeded, text| !succeeded && text.contains("at this member's address"));
    put(&night, &[1, 2], "later");

    on(&mut night, &[1, 2], STOP);
    night.shell.until(&get, |succeeded, text| succeeded && text.contains("there"));
}

#[test]
fn a_member_that_has_crashed_keeps_what_older_copies_lack() {
    let mut night = Night::start(3, "");
    put(&night, &[0, 1, 2], "old");
    let state = format!("{DATA}/member/state/state.redb");
    on(&mut night, &[0], &format!("{STOP}\ncp {state} checkpoint\nsystemctl start kontiki"));
    // The term of the copy goes on, so the others do not use it again, and payloads show nothing.
    night.shell.until(&format!("kontiki ctl move-leader {}", night.id(0)), |succeeded, _| succeeded);
    on(&mut night, &[1], &format!("{STOP}\ncp -a {DATA} {DATA}-copy\nsystemctl start kontiki"));
    on(&mut night, &[2], STOP);
    ["since", "last"].iter().for_each(|key| put(&night, &[0, 1], key));
    [0, 1].iter().for_each(|machine| night.cluster.kill(*machine));
    on(&mut night, &[0], &format!("cp checkpoint {state}")); // however slow the test is, no checkpoint has these keys
    on(&mut night, &[1], &format!("mv {DATA} {DATA}-lost\nmv {DATA}-copy {DATA}"));
    on(&mut night, &[1, 2], START);
    put(&night, &[1, 2], "new");
    on(&mut night, &[0], START);
    first_stays_out(&night, "put back from an older time");
    let kept = night.on(0, &format!("{STOP}\nkontiki dump {DATA}"), &[]);
    assert!(kept.contains("since") && !kept.contains("\"new\""), "{kept}");
}

#[test]
fn a_majority_returns_after_a_member_was_forced_to_go_on_alone() {
    let mut night = Night::start(3, "");
    put(&night, &[0, 1, 2], "old");
    on(&mut night, &[0], STOP);
    put(&night, &[1, 2], "theirs");
    on(&mut night, &[1, 2], STOP);
    on(&mut night, &[0], "echo 'force-new-cluster: true' >> /etc/kontiki/kontiki.yaml\nsystemctl start kontiki");
    on(&mut night, &[0], STOP);
    on(&mut night, &[1, 2], START);
    put(&night, &[1, 2], "later");
    on(&mut night, &[0], START);
    let get = format!("ETCDCTL_COMMAND_TIMEOUT=2s kontiki ctl --endpoints {} get theirs", night.client_urls[1]);
    night.shell.until(&get, |succeeded, text| !succeeded && text.contains("which still has a majority"));
    night.logs(0, "has a majority of its own");
    put(&night, &[0], "forced");

    on(&mut night, &[0], STOP);
    night.shell.until(&get, |succeeded, text| succeeded && text.contains("there"));

    // Without a majority it ends.
    on(&mut night, &[1, 2], STOP);
    on(&mut night, &[0, 1], START);
    night.logs(1, "permanently removed");
}

#[test]
fn two_survivors_are_both_forced_to_go_on_alone() {
    let mut night = Night::start(3, "");
    put(&night, &[0, 1, 2], "old");
    on(&mut night, &[1, 2], STOP);
    let save = "kontiki snapshot save --endpoints CLIENT_URL last.db";
    assert!(night.on(0, save, &[]).contains("this member has no leader, so its data (revision 2) may be old"));
    let force = "echo 'force-new-cluster: true' >> /etc/kontiki/kontiki.yaml";
    on(&mut night, &[0], &format!("{STOP}\n{force}\nsystemctl start kontiki\nsystemctl restart kontiki"));
    on(&mut night, &[1], &format!("{force}\n{START}"));
    let get = |machine: usize| {
        format!("ETCDCTL_COMMAND_TIMEOUT=2s kontiki ctl --endpoints {} get old", night.client_urls[machine])
    };
    let gets = [get(0), get(1)];
    for get in &gets {
        night
            .shell
            .until(get, |succeeded, text| !succeeded && text.contains("a cluster with the same ID runs without it"));
    }
    on(&mut night, &[1], STOP);
    night.shell.until(&gets[0], |succeeded, text| succeeded && text.contains("there"));
}
