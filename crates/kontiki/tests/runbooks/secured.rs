//! A cluster that `kontiki init` has created, as the deployment guide describes. All its members run on this machine.

use std::path::PathBuf;

use tempfile::TempDir;

use super::page::Section;
use super::shell::{Running, Shell};
use crate::support::consecutive_ports;

pub const PAGE: &str = "deploy.md";
/// Leaves out the findings that depend on the machine of the test.
const DOCTOR: &str = "kontiki doctor --ignore volatile-file-system,slow-disk,disk-space-low";

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Etcd,
    Sharded,
}

pub struct Secured {
    pub members: Vec<Running>,
    /// The administrator's terminal.
    pub shell: Shell,
    kind: Kind,
    first_port: u16,
    _directory: TempDir,
}

impl Secured {
    /// `settings` are added to the configuration file of each member, with its name in place of `NAME`.
    pub fn start(kind: Kind, settings: &str) -> Secured {
        let directory = tempfile::tempdir().unwrap();
        let shell = Shell::new(directory.path());
        std::fs::create_dir(shell.home.join("backups")).unwrap();
        let first_port = consecutive_ports(12)[0];
        let mut cluster = Secured { members: Vec::new(), shell, kind, first_port, _directory: directory };
        let init = cluster.commands(&mut Section::under(PAGE, "Create the cluster"));
        let printed = cluster.run(&format!("{init} --in-place"));
        for name in ["m0", "m1", "m2"] {
            let file = if kind == Kind::Etcd { "kontiki.yaml" } else { "store.yaml" };
            let path = cluster.path(&format!("members/{name}/{file}"));
            std::fs::write(&path, std::fs::read_to_string(&path).unwrap() + &settings.replace("NAME", name)).unwrap();
        }
        cluster.start_members(&printed);
        let profile = cluster.path("clients/admin/profile.yaml").display().to_string();
        cluster.shell.variables.push(("KONTIKI_PROFILE", profile));
        cluster.shell.until("kontiki status", |is_healthy, _| is_healthy);
        if kind == Kind::Etcd {
            cluster.shell.until("kontiki ctl auth status", |_, said| said.contains("Status: true"));
        }
        cluster
    }

    /// A path in the cluster directory.
    pub fn path(&self, path: &str) -> PathBuf {
        self.shell.home.join("kontiki-cluster").join(path)
    }

    /// The address that stands for the page's 10.0.0.`machine`.
    pub fn address(&self, machine: u16) -> String {
        format!("127.0.0.1:{}", self.first_port + 3 * (machine - 1))
    }

    /// Of the section's next two blocks, the one for this store.
    pub fn commands(&self, section: &mut Section) -> String {
        let (etcd, sharded) = (section.commands(), section.commands());
        if self.kind == Kind::Etcd { etcd } else { sharded }
    }

    pub fn filled(&self, commands: &str) -> String {
        let backups = self.shell.home.join("backups").display().to_string();
        let commands = commands.replace("/var/backups/kontiki", &backups).replace("kontiki doctor", DOCTOR);
        (1..=4).fold(commands, |text, machine| text.replace(&format!("10.0.0.{machine}"), &self.address(machine)))
    }

    pub fn run(&self, commands: &str) -> String {
        self.shell.run(&self.filled(commands))
    }

    /// Runs the background commands that `init` or `cert` has printed.
    pub fn start_members(&mut self, printed: &str) {
        let commands: Vec<&str> = printed.lines().filter_map(|line| line.strip_suffix(" &")).collect();
        assert!(!commands.is_empty(), "{printed}");
        self.members.extend(commands.into_iter().map(|command| self.shell.start(command)));
    }

    /// Creates the application `shop`, which writes the key `greeting`.
    pub fn connect_application(&self) {
        let commands = self.commands(&mut Section::under(PAGE, "Connect an application"));
        let (grant, write) = commands.rsplit_once('\n').unwrap();
        self.run(grant);
        self.shell.until(write, |is_written, _| is_written);
    }

    /// A command of that application, such as `get greeting`.
    pub fn as_application(&self, words: &str) -> String {
        let profile = "--profile kontiki-cluster/clients/shop/profile.yaml";
        match self.kind {
            Kind::Etcd => format!("kontiki ctl {profile} {words}"),
            Kind::Sharded => format!("kontiki ranges {profile} --command-timeout 30s {words} --txn --keyspace shop"),
        }
    }
}
