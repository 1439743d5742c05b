//! Drills in which a client causes the trouble.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use super::drill::{Drill, TENANT, field};
use super::page::Section;
use crate::support::eventually;

const WATCHES: u64 = 300;

/// Adds root and two applications, `good` and `wild`. Each has a role with its name, for the keys under `app/`. The
/// operator is root.
fn with_applications(mut drill: Drill) -> Drill {
    let commands = "for name in root good wild; do
            kontiki ctl user add $name:secret
            kontiki ctl role add $name
            kontiki ctl user grant-role $name $name
        done
        kontiki ctl role grant-permission good readwrite app/ --prefix
        kontiki ctl role grant-permission wild readwrite app/ --prefix
        kontiki ctl auth enable";
    drill.shell.run(&commands.replace("kontiki ctl", &drill.ctl));
    drill.shell.variables.push(("ETCDCTL_USER", "root:secret".to_owned()));
    if drill.has_tenant() {
        drill.doctor = format!("kontiki doctor --tenant {TENANT}");
    }
    drill
}

/// A command that writes the key `app/0` again and again.
fn writer(drill: &Drill, user: &str, pace: &str) -> String {
    let bench = drill.ctl.replace("kontiki ctl", "kontiki bench put");
    let key = "--prefix app/ --keys 1 --key-size 5 --value-size 10";
    format!("while true; do {bench} --user {user}:secret {key} {pace} --seconds 120 || true; done")
}

/// A metric of the tenant that has the drill's data.
fn metric(drill: &Drill, machine: usize, name: &str) -> u64 {
    let prefix = if drill.has_tenant() { format!("/tenants/{TENANT}/etcd") } else { String::new() };
    let mut stream = TcpStream::connect(("127.0.0.1", drill.cluster.client_port(machine))).unwrap();
    stream.write_all(format!("GET {prefix}/metrics HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n").as_bytes()).unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap_or_else(|| panic!("no {name}"))
}

#[test]
fn hot_key() {
    key_is_hot(Drill::start(3, ""));
}

#[test]
fn hot_key_in_a_tenant() {
    key_is_hot(Drill::start(1, "").with_tenant());
}

fn key_is_hot(drill: Drill) {
    let mut page = Section::page("etcd/runbooks/hot-key.md");
    let mut drill = with_applications(drill);
    let ctl = drill.ctl.clone();
    let _wild = drill.shell.start(&writer(&drill, "wild", "--clients 64 --rate 500"));
    drill.doctor_finds(&page, "hot-key", "app/0");

    let words = [("KEY", "app/0"), ("USER", "wild"), ("ROLE", "wild"), ("RATE", "200")];
    let find_tenant = page.commands();
    let look = drill.data_commands(&mut page);
    let limit_tenant = page.commands();
    if drill.has_tenant() {
        assert!(drill.on(0, &find_tenant, &[]).contains(TENANT));
        // The doctor's own commands must not go to the default tenant, and it cannot see the member's open files.
        let report = drill.shell.until(&drill.doctor, |_, report| report.contains("hot-key"));
        assert!(report.contains("--tenant=shop") && !report.contains("open-files"), "{report}");
        drill.on(0, &limit_tenant, &words);
        drill.shell.until("kontiki doctor", |_, report| report.contains(page.quotes("tenant-limited")));
    }
    let version = |drill: &mut Drill| field(&drill.on(0, &look, &words), "Version");
    assert!(version(&mut drill) >= 50);
    let revoke = drill.data_commands(&mut page);
    drill.on(0, &revoke, &words);
    let stopped_at = version(&mut drill);
    assert!(drill.shell.refused(&format!("{ctl} --user wild:secret put app/0 again")).contains("permission denied"));
    drill.shell.run(&format!("{ctl} --user good:secret put app/other written"));
    drill.doctor_misses("hot-key");
    assert_eq!(version(&mut drill), stopped_at);

    let grant = drill.data_commands(&mut page);
    drill.on(0, &grant, &words);
    drill.shell.run(&format!("{ctl} --user wild:secret put app/0 repaired"));
}

#[test]
fn watch_storm() {
    watches_storm(Drill::start(3, ""));
}

#[test]
fn watch_storm_in_a_tenant() {
    watches_storm(Drill::start(1, "").with_tenant());
}

fn watches_storm(drill: Drill) {
    let mut page = Section::page("etcd/runbooks/watch-storm.md");
    let mut drill = with_applications(drill);
    let watches = |drill: &Drill| metric(drill, 0, "etcd_debugging_mvcc_watcher_total");
    page.quotes("etcd_debugging_mvcc_watcher_total");
    let watch = format!("{} --endpoints {} --user wild:secret watch", drill.ctl, drill.client_urls[0]);
    // The input stays open, because the command ends with it.
    let lines = format!("for n in {{1..{WATCHES}}}; do echo watch app/ --prefix; done; sleep 300");
    let _wild = drill.shell.start(&format!("({lines}) | {watch} -i > /dev/null"));
    eventually(|| if watches(&drill) >= WATCHES { Ok(()) } else { Err("the watches are not open".to_owned()) });
    let _good = drill.shell.start(&writer(&drill, "good", "--clients 8 --rate 20"));
    drill.doctor_finds(&page, "watch-storm", "");

    let limit_tenant = page.commands();
    if drill.has_tenant() {
        drill.on(0, &limit_tenant, &[("COUNT", "10")]);
        drill.shell.refused(&format!("{watch} app/ --prefix"));
    }
    let revoke = drill.data_commands(&mut page);
    drill.on(0, &revoke, &[("USER", "wild"), ("ROLE", "wild")]);
    drill.shell.run(&format!("{} --user good:secret put app/event written", drill.ctl));
    eventually(|| if watches(&drill) == 0 { Ok(()) } else { Err("the watches have not ended".to_owned()) });
    drill.on(0, &page.commands(), &[]);
    assert!(drill.shell.refused(&format!("{watch} app/ --prefix")).contains("permission denied"));
    assert_eq!(watches(&drill), 0);
    drill.doctor_misses("watch-storm");
    drill.shell.run(&format!("{} --user good:secret put app/other written", drill.ctl));
}
