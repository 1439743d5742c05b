//! Drills in which a client causes the trouble.

use kontiki_etcd_client::Address;
use kontiki_etcd_client::http::Request;

use super::drill::{Drill, TENANT, field};
use super::init_files::administrator;
use super::page::Section;
use crate::support::{PATIENCE, eventually};

const WATCHES: u64 = 300;

/// Adds two applications, `good` and `wild`. Each has a role with its name, for the keys under `app/`. The
/// operator is root.
fn with_applications(mut drill: Drill) -> Drill {
    let commands = "for name in good wild; do
            kontiki ctl user add $name:secret
            kontiki ctl role add $name
            kontiki ctl user grant-role $name $name
        done
        kontiki ctl role grant-permission good readwrite app/ --prefix
        kontiki ctl role grant-permission wild readwrite app/ --prefix";
    drill.shell.run(&commands.replace("kontiki ctl", &drill.ctl));
    if drill.has_tenant() {
        let commands = "kontiki ctl user add root --no-password
            kontiki ctl user grant-role root root
            kontiki ctl auth enable";
        drill.shell.run(&commands.replace("kontiki ctl", &drill.ctl));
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
    let (path, address) = (format!("{prefix}/metrics"), Address::parse(&drill.client_urls[machine]).unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let text = runtime
        .block_on(Request::get(&path, PATIENCE).send(&address, Some(&administrator(&drill.shell))))
        .unwrap()
        .body;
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
    // The change log of the backups may have a watch on this member.
    let watches = |drill: &Drill| metric(drill, 0, "etcd_debugging_mvcc_watcher_total").saturating_sub(1);
    page.quotes("etcd_debugging_mvcc_watcher_total");
    let watch = format!("{} --endpoints {} --user wild:secret watch", drill.ctl, drill.client_urls[0]);
    // The input stays open, because the command ends with it.
    let lines = format!("for n in {{1..{WATCHES}}}; do echo watch app/ --prefix; done; sleep 300");
    let _wild = drill.shell.start(&format!("({lines}) | {watch} -i > /dev/null"));
    eventually(|| if watches(&drill) >= WATCHES - 1 { Ok(()) } else { Err("the watches are not open".to_owned()) });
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
