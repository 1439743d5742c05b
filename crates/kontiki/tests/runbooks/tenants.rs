//! Drills of the runbooks that have different steps if the cluster's data is in tenants. Where the steps are the same, the
//! runbook's own drill has a tenant.

use serde_json::Value;

use super::data::{ALL, KEYS};
use super::drill::Drill;
use super::members::{add_others, recover, replace};
use super::page::Section;

const DATA: &str = "/var/lib/kontiki/data";
const STOP: &str = "systemctl stop kontiki";
const START: &str = "systemctl start --no-block kontiki";
const SPLIT_BRAIN: &str = "etcd/runbooks/split-brain.md";

fn on(drill: &mut Drill, machines: &[usize], commands: &str) {
    for machine in machines {
        drill.on(*machine, commands, &[]);
    }
}

/// Writes a key to the tenant, and waits until the members of these machines have it.
fn put(drill: &Drill, machines: &[usize], key: &str) {
    drill.put(key, "there");
    for machine in machines {
        assert_eq!(drill.get(*machine, key), "there");
    }
}

/// Waits until the tenant has a backup with its current revision.
fn until_backed_up(drill: &Drill, destination: &str) -> String {
    drill.backed_up(&format!("{destination}/tenants/shop"), drill.field(0, "get key", "Revision"))
}

#[test]
fn two_of_three_start_on_empty_volumes() {
    let mut page = Section::page(SPLIT_BRAIN);
    let mut drill = Drill::start(3, "").with_tenant();
    put(&drill, &[0, 1, 2], "old");
    on(&mut drill, &[0, 1, 2], STOP);
    on(&mut drill, &[1, 2], &format!("mv {DATA} {DATA}-lost\n{START}"));
    drill.shell.until(&format!("kontiki tenant list --endpoints {}", drill.client_urls[1]), |listed, _| listed);
    on(&mut drill, &[0], START);
    drill.logs(0, page.quotes("HISTORY CONFLICT"));
    drill.doctor_finds(&page, "two-histories", "m1");

    drill.on(0, &page.commands(), &[]);
    let look = page.commands();
    assert!(drill.on(0, &look, &[]).contains("key=\"old\""));
    on(&mut drill, &[1, 2], STOP);
    assert!(drill.attempt(1, &look, &[]).1.contains("no tenant"));
    on(&mut drill, &[1, 2], &format!("mv {DATA} {DATA}-other"));
    recover(&mut drill, 0, &[]);
    add_others(&mut drill);
    assert_eq!(drill.get(2, "old"), "there");
}

/// Two members return on older copies. The default tenant is idle, so only the other tenant diverges.
fn with_diverged_tenant() -> Drill {
    let mut page = Section::page(SPLIT_BRAIN);
    let mut drill = Drill::start(3, "").with_tenant();
    put(&drill, &[0, 1, 2], "old");
    on(&mut drill, &[1, 2], &format!("{STOP}\ncp -a {DATA}/member/tenants {DATA}-copy\nsystemctl start kontiki"));
    put(&drill, &[0, 1, 2], "since");
    on(&mut drill, &[0, 1, 2], STOP);
    // Elections add entries to the default tenant's log. It is kept, so that it cannot diverge by chance.
    let put_back = format!("rm -r {DATA}/member/tenants\nmv {DATA}-copy {DATA}/member/tenants");
    on(&mut drill, &[1, 2], &format!("{put_back}\n{START}"));
    put(&drill, &[1, 2], "new");
    on(&mut drill, &[0], START);
    drill.logs(0, page.quotes("a tenant's replicas have diverged"));
    drill.shell.until("kontiki ctl status", |healthy, text| !healthy && text.contains(page.quotes("cannot serve")));

    drill.on(0, &page.commands(), &[]);
    let kept = drill.on(0, &page.commands(), &[]);
    assert!(kept.contains("\"since\"") && !kept.contains("\"new\""), "{kept}");
    assert!(drill.path(0, DATA).join(page.quotes("member/tenants/forks")).exists());
    drill
}

#[test]
fn a_tenant_diverges_and_the_majority_is_kept() {
    let mut drill = with_diverged_tenant();
    let identity = std::fs::read_to_string(drill.path(0, DATA).join("member/identity")).unwrap();
    replace(&mut drill, 0, identity.lines().find_map(|line| line.strip_prefix("member ")).unwrap());
    drill.healthy();
    assert_eq!([drill.get(0, "since"), drill.get(0, "new")], ["", "there"]);
}

#[test]
fn a_tenant_diverges_and_the_minority_is_kept() {
    let mut drill = with_diverged_tenant();
    on(&mut drill, &[1, 2], STOP);
    let both =
        format!("kontiki recover --data-dir mixed {} {}", drill.path(1, DATA).display(), drill.path(0, DATA).display());
    assert!(drill.shell.refused(&both).contains("has diverged from other members"));
    recover(&mut drill, 0, &[]);
    assert_eq!([drill.get(0, "since"), drill.get(0, "new")], ["there", ""]);
}

#[test]
fn wrong_restore() {
    let mut page = Section::under("etcd/runbooks/wrong-restore.md", "Restore one tenant again");
    let mut drill = Drill::start(1, "").with_tenant();
    for day in ["monday", "friday"] {
        drill.put("day", day);
        drill.shell.run(&format!("kontiki snapshot save --tenant shop {day}.db"));
    }
    drill.shell.run("kontiki tenant restore shop --snapshot monday.db --replace --bump-revision 1000");
    assert_eq!(drill.get(0, "day"), "monday");
    (0..5).for_each(|_| drill.put("since", "written"));
    let seen = drill.field(0, "get day", "Revision");

    drill.on(0, &page.commands(), &[("FILE", "friday.db"), ("BUMP", "1000")]);
    assert_eq!([drill.get(0, "day"), drill.get(0, "since")], ["friday", ""]);
    // A client that has seen the wrong data must read everything again.
    assert!(drill.shell.refused(&format!("{} watch day --rev {}", drill.ctl, seen + 1)).contains("compacted"));
    drill.shell.run(&drill.filled(0, page.quotes("kontiki tenant undelete TENANT --as wrong"), &[]));
    assert!(drill.shell.run("kontiki ctl --tenant wrong get since").contains("written"));
}

#[test]
fn the_whole_cluster_is_lost() {
    let page = "etcd/tenants/back-up-and-restore.md";
    let mut page = Section::under(page, "Recover tenants after losing the whole cluster");
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path().to_str().unwrap();
    let mut drill = Drill::start(3, &format!("backup-to: {destination}\nbackup-changes-interval: 100ms")).with_tenant();
    let machines = [0, 1, 2];
    put(&drill, &[], "key");
    drill.shell.run(&format!("kontiki backup now --all --to {destination}"));
    on(&mut drill, &machines, &format!("{STOP}\nrm -r {DATA}"));

    let restore = page.commands();
    for machine in machines {
        drill.on(machine, &restore, &[("TOKEN", "restored-1")]);
    }
    on(&mut drill, &machines, START);
    drill.healthy();
    assert_eq!(machines.map(|machine| drill.get(machine, "key")), ["there"; 3]);
}

#[test]
fn accidental_deletion() {
    let mut page = Section::page("etcd/runbooks/accidental-deletion.md");
    let backups = "backup-to: /var/backups/kontiki\nbackup-changes-interval: 100ms";
    let mut drill = Drill::start(1, &format!("{backups}\naudit-log-file: /var/lib/kontiki/audit.log")).with_tenant();
    let ctl = drill.ctl.clone();
    let all = ALL.replace("kontiki ctl", &ctl);
    drill.shell.run(&KEYS.replace("kontiki ctl", &ctl));
    let expected = drill.shell.run(&all);
    drill.shell.run(&format!("{ctl} del app/ --prefix"));

    drill.shell.until(&drill.filled(0, &page.commands(), &[]), |_, found| found.contains(r#""tenant":"#));
    let watch = drill.data_commands(&mut page);
    let watch = drill.filled(0, &watch, &[("PREFIX", "app/")]);
    let line = drill.shell.start(&watch).line_with(r#""type":1"#);
    let response: Value = serde_json::from_str(&line).unwrap();
    let deletion = response["Events"].as_array().unwrap().iter().find(|event| event["type"] == 1).unwrap();
    let revision = (deletion["kv"]["mod_revision"].as_u64().unwrap() - 1).to_string();
    let write_back = drill.data_commands(&mut page);
    drill.on(0, &write_back, &[("PREFIX", "app/"), ("REVISION", &revision)]);
    assert_eq!(drill.shell.run(&all), expected);

    // The same again, but the history is compacted before anybody notices.
    let time = until_backed_up(&drill, "/var/backups/kontiki");
    let deleted_at = drill.field(0, "del app/ --prefix", "Revision");
    until_backed_up(&drill, "/var/backups/kontiki");
    drill.shell.run(&format!("{ctl} compaction {deleted_at}"));
    drop(page.commands()); // these are for the default tenant
    drill.on(0, &page.commands(), &[("TIME", &time)]);
    let from_rescue = write_back.replacen("--tenant shop", page.quotes("--tenant rescue"), 1);
    drill.on(0, &from_rescue, &[("PREFIX", "app/"), ("REVISION", "0")]);
    assert_eq!(drill.shell.run(&all), expected);
    drill.shell.run(page.quotes("kontiki tenant delete rescue --keep 0s"));
    assert_eq!(drill.shell.run("kontiki ctl get '' --prefix"), "", "the default tenant stays empty");
}

#[test]
fn backup_failing() {
    let mut page = Section::page("etcd/runbooks/backup-failing.md");
    let destination = "/var/backups/kontiki";
    let mut drill = Drill::prepare(1, &format!("backup-to: {destination}\nbackup-interval: 1s"));
    // A file in the path makes every backup of a tenant fail, and none of the default tenant.
    let obstacle = drill.path(0, "/var/backups/kontiki/tenants");
    std::fs::write(&obstacle, "").unwrap();
    drill.start_all();
    let mut drill = drill.with_tenant();
    drill.put("key", "written");
    drill.doctor_finds(&page, "tenant-backup-failing", "shop");

    drill.on(0, &page.commands(), &[("DIRECTORY", "manual")]);
    drill.shell.run("kontiki tenant restore trial --from manual --of shop");
    assert!(drill.shell.run("kontiki ctl --tenant trial get key").contains("written"));
    std::fs::remove_file(obstacle).unwrap();
    until_backed_up(&drill, destination);
    // The settings have waited for the tenant, and are retried on their own schedule.
    drill
        .shell
        .until(&format!("kontiki backup verify --from {} --all", drill.path(0, destination).display()), |ok, _| ok);
    drill.on(0, &page.commands(), &[]);
    drill.on(0, &page.commands(), &[]);
    assert!(drill.on(0, &page.commands(), &[]).contains("shop"));
    drill.doctor_misses("tenant-backup-failing");
}
