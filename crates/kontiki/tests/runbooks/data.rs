//! Nights in which the cluster works, but has the wrong data.

use serde_json::Value;

use super::night::Night;
use super::page::Section;
use crate::support::free_ports;

/// Follows "Restore a cluster", on all machines.
fn restore(night: &mut Night, file: &str, token: &str, bump: &str) {
    let mut page = Section::named("Restore a cluster");
    let (stop, restore) = (page.commands(), page.commands());
    for machine in 0..3 {
        night.on(machine, &stop, &[]);
    }
    for machine in 0..3 {
        night.on(machine, &restore, &[("FILE", file), ("TOKEN", token), ("BUMP", bump)]);
    }
}

/// The different hashes in the output of `endpoint hashkv`, which must have all members.
fn different_hashes(printed: &str) -> usize {
    let lines = printed.lines().filter(|line| line.starts_with("http://"));
    let mut hashes: Vec<&str> = lines.map(|line| line.split(", ").nth(1).unwrap()).collect();
    assert_eq!(hashes.len(), 3, "{printed}");
    hashes.sort_unstable();
    hashes.dedup();
    hashes.len()
}

#[test]
fn wrong_restore() {
    let mut page = Section::named("Wrong restore");
    let mut night = Night::start(3, "");
    for day in ["monday", "friday"] {
        night.put("day", day);
        night.on(0, &format!("kontiki snapshot save {day}.db --endpoints CLIENT_URL"), &[]);
    }
    restore(&mut night, "monday.db", "restored-1", "1000000000");
    night.healthy();
    assert_eq!(night.get(0, "day"), "monday");
    // Clients go on for a while, and see revisions beyond those of the right file with the same bump.
    (0..5).for_each(|_| night.put("since", "written"));
    let seen = night.field(0, "get day", "Revision");

    let printed = night.on(0, &page.commands(), &[("FILE", "friday.db")]);
    assert!(printed.contains("Snapshot saved at wrong.db"), "{printed}");
    restore(&mut night, "friday.db", "restored-2", "2000000000");
    night.healthy();
    assert_eq!(different_hashes(&night.shell.run("kontiki ctl endpoint hashkv --cluster")), 1);
    assert_eq!([0, 1, 2].map(|machine| night.get(machine, "day")), ["friday"; 3]);
    // A client that has seen the wrong data must read everything again.
    assert!(night.shell.refused(&format!("kontiki ctl watch day --rev {}", seen + 1)).contains("compacted"));
}

/// Keys and values that a careless script would change.
const KEYS: &str = r#"
    kontiki ctl put app/plain one
    kontiki ctl put -- 'app/two words $HOME \n *' '-n'
    kontiki ctl put app/empty ''
    printf 'a\0b\377\n\n' | kontiki ctl put app/binary
    kontiki ctl put app/rewritten old
    kontiki ctl put other untouched"#;

/// All keys with their values, as hexadecimal bytes.
const ALL: &str = "kontiki ctl get '' --prefix --hex";

#[test]
fn accidental_deletion() {
    let mut page = Section::named("Accidental deletion");
    let mut night = Night::start(1, "backup-to: /var/backups/kontiki\nbackup-changes-interval: 100ms");
    night.shell.run(KEYS);
    night.shell.run("kontiki ctl del app/ --prefix\nkontiki ctl put app/rewritten new");

    let watch = night.filled(0, &page.commands(), &[("PREFIX", "app/")]);
    let line = night.shell.start(&watch).line_with(page.quotes(r#""type":1"#));
    let response: Value = serde_json::from_str(&line).unwrap();
    let deletion = response["Events"].as_array().unwrap().iter().find(|event| event["type"] == 1).unwrap();
    let revision = (deletion["kv"][page.quotes("mod_revision")].as_u64().unwrap() - 1).to_string();
    let hex = |text: &str| text.bytes().map(|byte| format!("\\x{byte:02x}")).collect::<String>();
    let expected = night.shell.run(&format!("{ALL} --rev {revision}")).replace(&hex("old"), &hex("new"));
    assert_eq!(expected.lines().count(), 12, "{expected}");

    let (write_back, member) = (page.commands(), night.client_urls[0].clone());
    night.on(0, &write_back, &[("PREFIX", "app/"), ("SOURCE", &member), ("REVISION", &revision)]);
    assert_eq!(night.shell.run(ALL), expected);

    // The same again, but the history is compacted before anybody notices.
    let time = backed_up(&night, night.field(0, "get other", "Revision"));
    let deleted_at = night.field(0, "del app/ --prefix", "Revision");
    backed_up(&night, deleted_at);
    night.shell.run(&format!("kontiki ctl compaction {deleted_at}"));
    assert!(night.shell.refused(&watch).contains(page.quotes("CompactRevision")));
    let ports: Vec<String> = free_ports(2).iter().map(u16::to_string).collect();
    let words = [("TIME", &*time), ("12379", &*ports[0]), ("12380", &*ports[1])];
    let rescue = night.shell.start(&night.filled(0, &page.commands(), &words));
    rescue.line_with("ready to serve client requests");
    let source = night.filled(0, page.quotes("http://127.0.0.1:12379"), &words);
    night.on(0, &write_back, &[("PREFIX", "app/"), ("SOURCE", &source), ("REVISION", "0")]);
    assert_eq!(night.shell.run(ALL), expected);
}

/// Waits until the backups reach a revision. Returns the last moment that can be restored.
fn backed_up(night: &Night, revision: u64) -> String {
    let newest = |printed: &str| {
        let list: Value = serde_json::from_str(printed).ok()?;
        let span = list["clusters"][0]["restorable"].as_array()?.last()?;
        (span["to_revision"].as_u64()? >= revision).then(|| span["to_time"].as_str().unwrap().to_owned())
    };
    let list = night.filled(0, "kontiki backup list --from /var/backups/kontiki -w json", &[]);
    newest(&night.shell.until(&list, |_, printed| newest(printed).is_some())).unwrap()
}
