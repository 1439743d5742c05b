//! Drills in which a client causes the trouble.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use super::drill::{Drill, field};
use super::page::Section;
use crate::support::eventually;

const WATCHES: u64 = 300;

/// Three members with root and two applications, `good` and `wild`. Each has a role with its name, for the keys under
/// `app/`. The operator is root.
fn with_applications() -> Drill {
    let mut drill = Drill::start(3, "");
    drill.shell.run(
        "for name in root good wild; do
            kontiki ctl user add $name:secret
            kontiki ctl role add $name
            kontiki ctl user grant-role $name $name
        done
        kontiki ctl role grant-permission good readwrite app/ --prefix
        kontiki ctl role grant-permission wild readwrite app/ --prefix
        kontiki ctl auth enable",
    );
    drill.shell.variables.push(("ETCDCTL_USER", "root:secret".to_owned()));
    drill
}

/// A command that writes the key `app/0` again and again.
fn writer(user: &str, pace: &str) -> String {
    let key = "--prefix app/ --keys 1 --key-size 5 --value-size 10";
    format!("while true; do kontiki bench put --user {user}:secret {key} {pace} --seconds 120 || true; done")
}

fn metric(drill: &Drill, machine: usize, name: &str) -> u64 {
    let mut stream = TcpStream::connect(("127.0.0.1", drill.cluster.client_port(machine))).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n").unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap_or_else(|| panic!("no {name}"))
}

#[test]
fn hot_key() {
    let mut page = Section::page("etcd/runbooks/hot-key.md");
    let mut drill = with_applications();
    let _wild = drill.shell.start(&writer("wild", "--clients 64 --rate 500"));
    drill.doctor_finds(&page, "hot-key", "app/0");

    let words = [("KEY", "app/0"), ("USER", "wild"), ("ROLE", "wild")];
    let look = page.commands();
    let version = |drill: &mut Drill| field(&drill.on(0, &look, &words), "Version");
    assert!(version(&mut drill) >= 50);
    drill.on(0, &page.commands(), &words);
    let stopped_at = version(&mut drill);
    assert!(drill.shell.refused("kontiki ctl --user wild:secret put app/0 again").contains("permission denied"));
    drill.shell.run("kontiki ctl --user good:secret put app/other written");
    drill.doctor_misses("hot-key");
    assert_eq!(version(&mut drill), stopped_at);

    drill.on(0, &page.commands(), &words);
    drill.shell.run("kontiki ctl --user wild:secret put app/0 repaired");
}

#[test]
fn watch_storm() {
    let mut page = Section::page("etcd/runbooks/watch-storm.md");
    let mut drill = with_applications();
    let watches = |drill: &Drill| metric(drill, 0, "etcd_debugging_mvcc_watcher_total");
    page.quotes("etcd_debugging_mvcc_watcher_total");
    let watch = format!("kontiki ctl --endpoints {} --user wild:secret watch", drill.client_urls[0]);
    // The input stays open, because the command ends with it.
    let lines = format!("for n in {{1..{WATCHES}}}; do echo watch app/ --prefix; done; sleep 300");
    let _wild = drill.shell.start(&format!("({lines}) | {watch} -i > /dev/null"));
    eventually(|| if watches(&drill) >= WATCHES { Ok(()) } else { Err("the watches are not open".to_owned()) });
    let _good = drill.shell.start(&writer("good", "--clients 8 --rate 20"));
    drill.doctor_finds(&page, "watch-storm", "");

    drill.on(0, &page.commands(), &[("USER", "wild"), ("ROLE", "wild")]);
    assert!(watches(&drill) >= WATCHES, "open watches end without a restart, so the page asks for too much");
    drill.on(0, &page.commands(), &[]);
    assert!(drill.shell.refused(&format!("{watch} app/ --prefix")).contains("permission denied"));
    assert_eq!(watches(&drill), 0);
    drill.doctor_misses("watch-storm");
    drill.shell.run("kontiki ctl --user good:secret put app/other written");
}
