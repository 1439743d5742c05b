//! Drills in which members are lost.

use std::os::unix::fs::PermissionsExt as _;

use super::drill::Drill;
use super::page::Section;
use crate::support::eventually;

const QUORUM_LOST: &str = "etcd/runbooks/quorum-lost.md";

/// Follows "Add a member" for a machine without data.
pub fn add(drill: &mut Drill, machine: usize) {
    let mut page = Section::under("etcd/add-member.md", "Add a voting member");
    let announce = drill.filled(machine, &page.commands(), &[]);
    let printed = drill.shell.until(&announce, |_, printed| !printed.contains(page.quotes("unhealthy cluster")));
    let members = printed.lines().find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER=")).expect(&printed);
    drill.on(machine, &page.commands(), &[("MEMBERS", members.trim_matches('"'))]);
}

/// Follows "Replace a failed member" for the member with this ID.
pub fn replace(drill: &mut Drill, machine: usize, id: &str) {
    let mut page = Section::under("etcd/replace-member.md", "Remove the member and add it again");
    let remove = drill.filled(machine, &page.commands(), &[("ID", id)]);
    drill.shell.until(&remove, |succeeded, _| succeeded);
    drill.on(machine, &page.commands(), &[("ID", id)]);
    add(drill, machine);
}

/// Follows "Force a new cluster" until a machine's member is a cluster of its own. Returns the report.
pub fn recover(drill: &mut Drill, machine: usize, others: &[usize]) -> String {
    let mut page = Section::under(QUORUM_LOST, "Force a new cluster");
    let stop = page.commands();
    for survivor in others.iter().chain([&machine]) {
        drill.on(*survivor, &stop, &[]);
    }
    drill.on(machine, &page.commands(), &[]);
    let mut copies = Vec::new();
    for other in others {
        // This stands in for the copy over the network.
        let copy = drill.path(machine, &format!("/var/lib/kontiki/survivor-m{other}")).display().to_string();
        drill.shell.run(&format!("cp -a {} {copy}", drill.path(*other, "/var/lib/kontiki/data").display()));
        copies.push(copy);
    }
    let report = drill.on(machine, &page.commands(), &[("COPIES", &copies.join(" "))]);
    drill.on(machine, &page.commands(), &[]);
    report
}

/// Adds the second and the third machine to a cluster that has only the first.
pub fn add_others(drill: &mut Drill) {
    for machine in [1, 2] {
        add(drill, machine);
        let voters = format!("{0} of {0} voting members are responding", machine + 1);
        drill.shell.until("kontiki ctl status", |_, text| text.contains(&voters));
    }
    drill.healthy();
}

/// Follows "Force one member in place".
pub fn force_new_cluster(drill: &mut Drill, machine: usize) {
    let mut page = Section::under(QUORUM_LOST, "Force one member in place");
    let report = drill.on(machine, &page.commands(), &[]);
    assert!(report.contains("the highest last log index"), "{report}");
    drill.on(machine, &page.commands(), &[]);
    drill.on(machine, &page.commands(), &[]);
}

#[test]
fn quorum_lost_and_the_chosen_survivor_is_behind() {
    let mut drill = Drill::start(3, "").with_tenant();
    drill.put("before", "kept");
    drill.cluster.kill(0);
    drill.put("missed", "kept");
    drill.cluster.kill(2);
    drill.cluster.kill(1);
    std::fs::remove_dir_all(drill.path(2, "/var/lib/kontiki/data")).unwrap();

    let report = recover(&mut drill, 0, &[1]);
    assert!(report.lines().any(|line| line.starts_with("tenant shop") && line.contains("from m1")), "{report}");
    drill.put("alone", "written");
    drill.on(1, "mv /var/lib/kontiki/data /var/lib/kontiki/before-force", &[]);
    add_others(&mut drill);
    // The new members have the tenant, and are a quorum for it.
    drill.cluster.kill(0);
    assert_eq!(["before", "missed", "alone"].map(|key| drill.get(2, key)), ["kept", "kept", "written"]);
}

#[test]
fn quorum_lost() {
    let symptoms = Section::under(QUORUM_LOST, "Symptoms");
    let limitations = Section::under(QUORUM_LOST, "Limitations");
    let mut drill = Drill::start(3, "").with_tenant();
    drill.put("before", "kept");
    assert_eq!(drill.get(0, "before"), "kept");
    for lost in [1, 2] {
        drill.cluster.kill(lost);
        std::fs::remove_dir_all(drill.path(lost, "/var/lib/kontiki/data")).unwrap();
    }
    drill.doctor_finds(&symptoms, "no-quorum", "");
    let words = symptoms.quotes("quorum is lost");
    drill.shell.until("kontiki ctl status --command-timeout 1s", |healthy, text| !healthy && text.contains(words));

    force_new_cluster(&mut drill, 0);
    drill.put("alone", "written");
    add_others(&mut drill);
    // The setting is still there on a machine whose operator forgot the last command. It must not count again.
    drill.on(0, "echo 'force-new-cluster: true' >> /etc/kontiki/kontiki.yaml\nsystemctl restart kontiki", &[]);
    drill.logs(0, limitations.quotes("ignoring --force-new-cluster"));
    assert!(drill.path(0, "/var/lib/kontiki/data").join(limitations.quotes("member/forced")).exists());
    drill.healthy();
    for machine in 0..3 {
        assert_eq!([drill.get(machine, "before"), drill.get(machine, "alone")], ["kept", "written"]);
    }
}

#[test]
fn a_member_does_not_come_back() {
    let mut page = Section::page("etcd/runbooks/member-down.md");
    let mut drill = Drill::start(3, "").with_tenant();
    drill.put("before", "kept");
    let id = drill.id(2);
    drill.cluster.kill(2);
    std::fs::remove_dir_all(drill.path(2, "/var/lib/kontiki/data/member/wal")).unwrap();
    drill.cluster.spawn(2);
    assert!(!eventually(|| drill.cluster.exited(2).ok_or_else(|| "it runs without its log".to_owned())).success());
    drill.doctor_finds(&page, "member-down", "m2");
    drill.put("meanwhile", "written");

    let log = drill.on(2, &page.commands(), &[]);
    assert!(log.contains(page.quotes("this member's write-ahead log is missing")), "{log}");
    let (is_intact, printed) = drill.attempt(2, &page.commands(), &[]);
    assert!(!is_intact && printed.contains(page.quotes("fatal")), "{printed}");

    replace(&mut drill, 2, &id);
    drill.healthy();
    assert_ne!(drill.id(2), id);
    assert_eq!([drill.get(2, "before"), drill.get(2, "meanwhile")], ["kept", "written"]);
}

#[test]
fn commands_with_the_members_file_work_although_its_certificate_names_no_user() {
    let mut drill = Drill::start(1, "admin-cert-cn: root").with_tenant();
    let certificate = "--cert /etc/kontiki/server.crt --key /etc/kontiki/server.key";
    let (is_admitted, said) = drill.attempt(0, &format!("kontiki ctl {certificate} get key"), &[]);
    assert!(!is_admitted && said.contains("access denied"), "{said}");

    drill.shell.variables.retain(|(name, _)| *name != "KONTIKI_PROFILE");
    let file = "--config-file /etc/kontiki/kontiki.yaml";
    for command in ["backup now --all", "ctl user list", "tenant list", "top --duration 1s"] {
        drill.on(0, &format!("kontiki {command} {file}"), &[]);
    }
    let (_, report) = drill.attempt(0, &format!("kontiki doctor {file}"), &[]);
    assert!(report.contains("m0") && !report.contains("cannot-check") && !report.contains("unreachable"), "{report}");

    // The token of an earlier process is useless.
    let token = drill.path(0, "/var/lib/kontiki/data/member/local-token");
    assert_eq!(token.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let earlier = std::fs::read(&token).unwrap();
    drill.on(0, "systemctl restart kontiki", &[]);
    std::fs::write(&token, earlier).unwrap();
    let (is_admitted, said) = drill.attempt(0, &format!("kontiki ctl user list {file}"), &[]);
    assert!(!is_admitted && said.contains("access denied"), "{said}");
}
