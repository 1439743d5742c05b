//! Drills with scheduled backups: point-in-time recovery, cloning, and a backup destination that fails.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use super::drill::Drill;
use super::page::{self, Section};
use crate::support::free_ports;

#[test]
fn point_in_time_recovery() {
    let mut page = Section::under("etcd/restore.md", "Restore to a point in time");
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path().to_str().unwrap();
    let mut drill = Drill::start(3, &format!("backup-to: {destination}\nbackup-changes-interval: 100ms"));
    drill.put("key", "good");
    let time = drill.backed_up(destination, drill.field(0, "get key", "Revision"));
    drill.put("key", "bad");
    let seen = drill.field(0, "get key", "Revision");
    drill.backed_up(destination, seen);

    assert!(drill.on(0, &page.commands(), &[]).contains("Restorable"));
    let mut words = vec![("TIME", time.as_str()), ("TOKEN", "restored-1"), ("BUMP", "1000")];
    let stop = page.commands();
    for machine in 0..3 {
        drill.on(machine, &stop, &words);
    }
    let printed = drill.on(0, &page.commands(), &words);
    let (_, state) = printed.lines().last().unwrap().split_once("use: ").expect(&printed);
    words.push(("STATE", state));
    let restore = page.commands();
    for machine in [1, 2] {
        drill.on(machine, &restore, &words);
    }
    let start = page.commands();
    for machine in 0..3 {
        drill.on(machine, &start, &[]);
    }

    drill.healthy();
    assert_eq!([0, 1, 2].map(|machine| drill.get(machine, "key")), ["good"; 3]);
    assert!(drill.field(0, "get key", "Revision") > seen);
}

#[test]
fn a_clone_neither_contacts_the_original_nor_changes_its_backups() {
    const PAGE: &str = "etcd/clone-cluster.md";
    let mut page = Section::page(PAGE);
    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path().to_str().unwrap();
    let mut drill = Drill::start(3, &format!("backup-to: {destination}\nbackup-interval: 1s"));
    drill.put("key", "original");
    drill.shell.until("kontiki tenant create shop", |succeeded, _| succeeded);
    drill.shell.until("kontiki ctl --tenant shop put key of-the-tenant", |succeeded, _| succeeded);
    drill.backed_up(destination, 2);
    drill.backed_up(&format!("{destination}/tenants/shop"), 2);

    // With the original stopped, any connection to its ports and any change to its backups comes from the clone.
    for machine in 0..3 {
        drill.on(machine, "systemctl stop kontiki", &[]);
    }
    let urls = drill.peer_urls.iter().chain(&drill.client_urls);
    let listeners: Vec<_> = urls.map(|url| TcpListener::bind(url.trim_start_matches("https://")).unwrap()).collect();
    let backups = files(directory.path());
    drill.shell.variables.push((page.quotes("ETCD_BACKUP_TO"), destination.to_owned()));

    let ports: Vec<String> = free_ports(2).iter().map(u16::to_string).collect();
    let words = [("DESTINATION", destination), ("22379", &*ports[0]), ("22380", &*ports[1])];
    let restore = format!("{} {}", page.commands().trim_end(), page.quotes("--all --without-ports"));
    drill.on(0, &restore, &words);
    let configuration = page::fenced_blocks(&page::read(PAGE), "yaml").concat();
    std::fs::write(drill.shell.home.join(page.quotes("clone.yaml")), drill.filled(0, &configuration, &words)).unwrap();
    let clone = drill.shell.start(&drill.filled(0, &page.commands(), &words));
    clone.line_with("ready to serve client requests");
    let members = drill.on(0, &page.commands(), &words);
    assert_eq!(members.lines().count(), 1, "{members}");

    for (tenant, value) in [("", "original"), ("--tenant shop", "of-the-tenant")] {
        let ctl = format!("kontiki ctl --config-file clone.yaml {tenant}");
        assert_eq!(drill.shell.run(&format!("{ctl} get key --print-value-only")).trim_end(), value);
        drill.shell.run(&format!("{ctl} put key changed"));
    }
    assert!(files(directory.path()) == backups, "the clone has changed the backups");
    for listener in listeners {
        listener.set_nonblocking(true).unwrap();
        assert_eq!(listener.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    }
}

/// All files below a directory, with their contents.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            let contents = std::fs::read(&path).unwrap();
            found.insert(path, contents);
        }
    }
    found
}

#[test]
fn backup_failing() {
    let mut page = Section::page("etcd/runbooks/backup-failing.md");
    let destination = "/var/backups/kontiki/mount/backups";
    let mut drill = Drill::prepare(1, &format!("backup-to: {destination}\nbackup-interval: 1s"));
    // A file in the path makes every attempt fail, even for root.
    let obstacle = drill.path(0, "/var/backups/kontiki/mount");
    std::fs::write(&obstacle, "").unwrap();
    drill.start_all();
    drill.put("key", "written");
    drill.doctor_finds(&page, "backup-failing", "");

    assert!(drill.on(0, &page.commands(), &[("DIRECTORY", "manual")]).contains("Saved and verified a backup"));
    std::fs::remove_file(obstacle).unwrap();
    drill.backed_up(destination, 2);
    assert!(drill.on(0, &page.commands(), &[]).contains("Restorable"));
    assert!(drill.on(0, &page.commands(), &[]).contains("ok: "));
    drop(page.commands()); // these too
}
