//! Drills in which the cluster works, but has the wrong data.

use serde_json::Value;

use super::drill::Drill;
use super::page::Section;
use crate::support::free_ports;

/// Follows "Restore a snapshot", with a file for each machine.
pub fn restore(drill: &mut Drill, files: [&str; 3], token: &str, bump: &str) {
    let mut page = Section::under("etcd/restore.md", "Restore a snapshot");
    let stop = page.commands();
    let restore = page.commands();
    for machine in 0..3 {
        drill.on(machine, &stop, &[]);
    }
    for (machine, file) in files.into_iter().enumerate() {
        drill.on(machine, &restore, &[("FILE", file), ("TOKEN", token), ("BUMP", bump)]);
    }
}

/// The different hashes in the output of `endpoint hashkv`, which must have all members.
fn different_hashes(printed: &str) -> usize {
    let lines = printed.lines().filter(|line| line.starts_with("https://"));
    let mut hashes: Vec<&str> = lines.map(|line| line.split(", ").nth(1).unwrap()).collect();
    assert_eq!(hashes.len(), 3, "{printed}");
    hashes.sort_unstable();
    hashes.dedup();
    hashes.len()
}

#[test]
fn wrong_restore() {
    let mut page = Section::page("etcd/runbooks/wrong-restore.md");
    let mut drill = Drill::start(3, "");
    for day in ["monday", "friday"] {
        drill.put("day", day);
        drill.on(0, &format!("kontiki snapshot save {day}.db --endpoints CLIENT_URL"), &[]);
    }
    restore(&mut drill, ["monday.db"; 3], "restored-1", "1000000000");
    drill.healthy();
    assert_eq!(drill.get(0, "day"), "monday");
    // Clients go on for a while, and see revisions beyond those of the right file with the same bump.
    (0..5).for_each(|_| drill.put("since", "written"));
    let seen = drill.field(0, "get day", "Revision");

    drill.on(0, &page.commands(), &[]);
    drill.on(0, &page.commands(), &[("FILE", "friday.db")]);
    let printed = drill.on(0, &page.commands(), &[]);
    assert!(printed.contains("Snapshot saved at wrong.db"), "{printed}");
    drop(page.commands()); // these are for tenants
    restore(&mut drill, ["friday.db"; 3], "restored-2", "2000000000");
    drill.healthy();
    assert_eq!(different_hashes(&drill.shell.run("kontiki ctl endpoint hashkv --cluster")), 1);
    assert_eq!([0, 1, 2].map(|machine| drill.get(machine, "day")), ["friday"; 3]);
    // A client that has seen the wrong data must read everything again.
    assert!(drill.shell.refused(&format!("kontiki ctl watch day --rev {}", seen + 1)).contains("compacted"));
}

/// Keys and values that a careless script would change.
pub const KEYS: &str = r#"
    kontiki ctl put app/plain one
    kontiki ctl put -- 'app/two words $HOME \n *' '-n'
    kontiki ctl put app/empty ''
    printf 'a\0b\377\n\n' | kontiki ctl put app/binary
    kontiki ctl put app/rewritten old
    kontiki ctl put other untouched"#;

/// All keys with their values, as hexadecimal bytes.
pub const ALL: &str = "kontiki ctl get '' --prefix --hex";

#[test]
fn accidental_deletion() {
    let mut page = Section::page("etcd/runbooks/accidental-deletion.md");
    let backups = "backup-to: /var/backups/kontiki\nbackup-changes-interval: 100ms";
    let mut drill = Drill::start(1, &format!("{backups}\naudit-log-file: /var/lib/kontiki/audit.log"));
    drill.shell.run(KEYS);
    drill.shell.run("kontiki ctl del app/ --prefix\nkontiki ctl put app/rewritten new");

    let found = drill.shell.until(&drill.filled(0, &page.commands(), &[]), |is_found, _| is_found);
    let record: Value = serde_json::from_str(&found).unwrap();

    let watch = drill.filled(0, &page.commands(), &[("PREFIX", "app/")]);
    let line = drill.shell.start(&watch).line_with(page.quotes(r#""type":1"#));
    let response: Value = serde_json::from_str(&line).unwrap();
    let deletion = response["Events"].as_array().unwrap().iter().find(|event| event["type"] == 1).unwrap();
    assert_eq!(record[page.quotes("revision")], deletion["kv"]["mod_revision"]);
    let revision = (deletion["kv"][page.quotes("mod_revision")].as_u64().unwrap() - 1).to_string();
    let hex = |text: &str| text.bytes().map(|byte| format!("\\x{byte:02x}")).collect::<String>();
    let expected = drill.shell.run(&format!("{ALL} --rev {revision}")).replace(&hex("old"), &hex("new"));
    assert_eq!(expected.lines().count(), 12, "{expected}");

    let write_back = page.commands();
    drill.on(0, &write_back, &[("PREFIX", "app/"), ("REVISION", &revision)]);
    assert_eq!(drill.shell.run(ALL), expected);

    // The same again, but the history is compacted before anybody notices.
    let time = drill.backed_up("/var/backups/kontiki", drill.field(0, "get other", "Revision"));
    let deleted_at = drill.field(0, "del app/ --prefix", "Revision");
    drill.backed_up("/var/backups/kontiki", deleted_at);
    drill.shell.run(&format!("kontiki ctl compaction {deleted_at}"));
    assert!(drill.shell.refused(&watch).contains(page.quotes("CompactRevision")));
    let ports: Vec<String> = free_ports(2).iter().map(u16::to_string).collect();
    let words = [("TIME", &*time), ("12379", &*ports[0]), ("12380", &*ports[1])];
    let rescue = drill.shell.start(&drill.filled(0, &page.commands(), &words));
    rescue.line_with("ready to serve client requests");
    let from_rescue = format!("kontiki ctl {}", page.quotes("--config-file rescue.yaml"));
    drill.on(0, &write_back.replacen("kontiki ctl", &from_rescue, 1), &[("PREFIX", "app/"), ("REVISION", "0")]);
    drop(page.commands()); // these are for tenants
    assert_eq!(drill.shell.run(ALL), expected);
}

#[test]
fn data_corruption() {
    state_is_corrupt(Drill::start(3, ""));
}

#[test]
fn data_corruption_in_a_tenant() {
    state_is_corrupt(Drill::start(3, "").with_tenant());
}

fn state_is_corrupt(mut drill: Drill) {
    let mut page = Section::page("etcd/runbooks/data-corruption.md");
    let value = "a-value-that-is-easy-to-find";
    drill.put("before", value);
    assert_eq!(drill.get(2, "before"), value);
    let (dir, kept) = match drill.has_tenant() {
        true => {
            let id = drill.field(0, "endpoint status", "ClusterID");
            (format!("member/tenants/{id:x}"), "member/tenants/ID/state.redb.damaged")
        }
        false => ("member/state".to_owned(), "member/state/state.redb.damaged"),
    };
    page.quotes(kept);
    let dir = drill.path(2, "/var/lib/kontiki/data").join(dir);
    // This writes a checkpoint, which a tenant otherwise does only after a minute.
    drill.shell.run(&format!("{} defrag --cluster", drill.ctl));
    drill.on(2, "systemctl stop kontiki", &[]);

    // The state file can also hold outdated copies of the value, so all of them are changed.
    let state = dir.join("state.redb");
    let mut bytes = std::fs::read(&state).unwrap();
    let positions: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(value.as_bytes())).collect();
    assert!(!positions.is_empty(), "the checkpoint lacks the value");
    for at in positions {
        bytes[at] ^= 1;
    }
    std::fs::write(&state, bytes).unwrap();

    let (is_intact, printed) = drill.attempt(2, &page.commands(), &[]);
    assert!(!is_intact, "{printed}");
    assert!(printed.lines().any(|line| line.starts_with(page.quotes("corrupt"))), "{printed}");
    drill.on(2, &page.commands(), &[]);
    drill.healthy();
    assert_eq!(drill.get(2, "before"), value);
    assert!(dir.join("state.redb.damaged").exists());
    let verify = drill.data_commands(&mut page);
    assert_eq!(different_hashes(&drill.shell.until(&verify, |succeeded, _| succeeded)), 1);
}
