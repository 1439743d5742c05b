//! Nights in which members are lost.

use super::night::Night;
use super::page::Section;
use crate::support::eventually;

/// Follows "Add a member" for a machine without data.
pub fn add(night: &mut Night, machine: usize) {
    let mut page = Section::named("Add a member");
    let announce = night.filled(machine, &page.commands(), &[]);
    let printed = night.shell.until(&announce, |_, printed| !printed.contains(page.quotes("unhealthy cluster")));
    let members = printed.lines().find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER=")).expect(&printed);
    night.on(machine, &page.commands(), &[("MEMBERS", members.trim_matches('"'))]);
}

#[test]
fn quorum_lost() {
    let mut page = Section::named("Quorum lost");
    let mut night = Night::start(3, "");
    night.put("before", "kept");
    assert_eq!(night.get(0, "before"), "kept");
    for lost in [1, 2] {
        night.cluster.kill(lost);
        std::fs::remove_dir_all(night.path(lost, "/var/lib/kontiki/data")).unwrap();
    }
    night.doctor_finds(&page, "no-quorum", "");
    let words = page.quotes("nothing can be written");
    night.shell.until("kontiki ctl status --command-timeout 1s", |healthy, text| !healthy && text.contains(words));

    night.on(0, &page.commands(), &[]);
    night.put("alone", "written");
    for machine in [1, 2] {
        add(&mut night, machine);
        let voters = format!("{0} of {0} voters answer", machine + 1);
        night.shell.until("kontiki ctl status", |_, text| text.contains(&voters));
    }
    // The setting is still there on a machine whose operator forgot the last command. It must not count again.
    night.on(0, "echo 'force-new-cluster: true' >> /etc/kontiki/kontiki.yaml\nsystemctl restart kontiki", &[]);
    night.logs(0, "--force-new-cluster is ignored");
    assert!(night.path(0, "/var/lib/kontiki/data").join(page.quotes("member/forced")).exists());
    night.healthy();
    for machine in 0..3 {
        assert_eq!([night.get(machine, "before"), night.get(machine, "alone")], ["kept", "written"]);
    }
}

#[test]
fn a_member_does_not_come_back() {
    let mut page = Section::named("A member does not come back");
    let mut night = Night::start(3, "");
    night.put("before", "kept");
    let id = night.id(2);
    night.cluster.kill(2);
    std::fs::remove_dir_all(night.path(2, "/var/lib/kontiki/data/member/wal")).unwrap();
    night.cluster.spawn(2);
    assert!(!eventually(|| night.cluster.exited(2).ok_or_else(|| "it runs without its log".to_owned())).success());
    night.doctor_finds(&page, "member-down", "m2");
    night.put("meanwhile", "written");

    let (is_whole, printed) = night.attempt(2, &page.commands(), &[]);
    assert!(!is_whole, "{printed}");
    for words in ["the log of this member is missing", "fatal"] {
        assert!(printed.contains(page.quotes(words)), "{printed}");
    }

    let mut replace = Section::named("Replace a member");
    night.on(2, &replace.commands(), &[("ID", &id)]);
    night.on(2, &replace.commands(), &[("ID", &id)]);
    add(&mut night, 2);
    night.healthy();
    assert_ne!(night.id(2), id);
    assert_eq!([night.get(2, "before"), night.get(2, "meanwhile")], ["kept", "written"]);
}
