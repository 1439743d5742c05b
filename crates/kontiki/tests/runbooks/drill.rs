//! A recovery drill: a cluster as `kontiki init` and the Debian package set it up, with a directory for each machine, and an operator who
//! follows a page of the manual.
//!
//! The commands run as they are written, with three changes: words in capitals and the package's paths are replaced,
//! `sudo` is left out, and the test does the work of `systemctl`, `journalctl` and `chronyc`.

use std::path::PathBuf;

use serde_json::Value;

use super::init_files;
use super::page::Section;
use super::shell::Shell;
use crate::support::{Cluster, eventually};

const READY: &str = "ready to serve client requests";
/// All machines share this directory.
const BACKUPS: &str = "/var/backups/kontiki";
/// The package's directories, which are below each machine's own here.
const PLACES: [&str; 3] = ["/etc/kontiki", "/var/lib/kontiki", BACKUPS];
const MACHINE_SETTINGS: &str = "name: NAME\ndata-dir: /var/lib/kontiki/data\ninitial-cluster: MEMBERS\nbcrypt-cost: 4\n\
    listen-client-urls: CLIENT_URL\nadvertise-client-urls: CLIENT_URL\n\
    listen-peer-urls: PEER_URL\ninitial-advertise-peer-urls: PEER_URL";

/// The tenant that has all data in a drill [with a tenant](Drill::with_tenant).
pub const TENANT: &str = "shop";

/// Values for the words in capitals.
pub type Words<'a> = &'a [(&'a str, &'a str)];

pub struct Drill {
    pub cluster: Cluster,
    pub shell: Shell,
    pub client_urls: Vec<String>,
    pub peer_urls: Vec<String>,
    /// The command for the drill's data: `kontiki ctl`, with the flag for the tenant if there is one.
    pub ctl: String,
    /// The command that examines the cluster.
    pub doctor: String,
}

impl Drill {
    /// Starts members with these further lines in their settings.
    pub fn start(members: usize, settings: &str) -> Drill {
        let mut drill = Drill::prepare(members, settings);
        drill.start_all();
        drill
    }

    /// Writes the settings of the members without starting them.
    pub fn prepare(members: usize, settings: &str) -> Drill {
        let mut drill = Drill::with_machines(members);
        let destination = drill.path(0, BACKUPS).display().to_string();
        init_files::init(&mut drill.shell, "etcd", members, &destination);
        let settings = format!("{MACHINE_SETTINGS}\nlisten-metrics-urls:\n{settings}");
        for machine in 0..members {
            let source = init_files::member_directory(&drill.shell, machine);
            drill.on(machine, &format!("cp {}/* /etc/kontiki/", source.display()), &[]);
            let file = std::fs::read_to_string(source.join("kontiki.yaml")).unwrap();
            let file = file.replace(source.to_str().unwrap(), drill.path(machine, "/etc/kontiki").to_str().unwrap());
            drill.configure(machine, &init_files::with_settings(&file, &drill.filled(machine, &settings, &[])));
        }
        let own_destination = settings.lines().find(|line| line.starts_with("backup-to:")).unwrap_or_default();
        let profile = format!("endpoints: {}\n{own_destination}", drill.client_urls.join(","));
        init_files::change_profile(&drill.shell, &drill.filled(0, &profile, &[]));
        drill
    }

    /// The same without `kontiki init`. The settings must name the certificates.
    pub fn prepare_with_own_certificates(members: usize, settings: &str) -> Drill {
        let mut drill = Drill::with_machines(members);
        drill.shell.variables.push(("ETCDCTL_ENDPOINTS", drill.client_urls.join(",")));
        for machine in 0..members {
            drill.configure(machine, &drill.filled(machine, &format!("{MACHINE_SETTINGS}\n{settings}\n"), &[]));
        }
        drill
    }

    fn with_machines(members: usize) -> Drill {
        let cluster = Cluster::prepare(members, &[]);
        let urls = |flag: &str| -> Vec<String> {
            let url = |index| cluster.arguments(index).iter().find_map(|word| word.strip_prefix(flag)).unwrap();
            (0..members).map(|index| url(index).replace("http", "https")).collect()
        };
        let (client_urls, peer_urls) = (urls("--listen-client-urls="), urls("--listen-peer-urls="));
        let shell = Shell::new(cluster.directory());
        let drill = Drill {
            cluster,
            shell,
            client_urls,
            peer_urls,
            ctl: "kontiki ctl".to_owned(),
            doctor: "kontiki doctor".to_owned(),
        };
        for (machine, place) in (0..members).flat_map(|machine| PLACES.map(|place| (machine, place))) {
            std::fs::create_dir_all(drill.path(machine, place)).unwrap();
        }
        drill
    }

    fn configure(&mut self, machine: usize, settings: &str) {
        let file = self.path(machine, "/etc/kontiki/kontiki.yaml");
        std::fs::write(&file, settings).unwrap();
        self.cluster.set_flags(machine, vec!["server".to_owned(), format!("--config-file={}", file.display())]);
    }

    pub fn start_all(&mut self) {
        (0..self.cluster.size()).for_each(|machine| self.cluster.spawn(machine));
        self.healthy();
    }

    /// Creates a tenant, to which all reads and writes of the drill then go. The default tenant stays empty.
    pub fn with_tenant(mut self) -> Drill {
        // A build for tests is too slow for the usual share of a core.
        let create = format!("kontiki tenant create {TENANT} --cpu-percent 0 || kontiki tenant show {TENANT}");
        self.shell.until(&create, |succeeded, _| succeeded);
        self.ctl = format!("kontiki ctl --tenant {TENANT}");
        self.healthy();
        self
    }

    /// True if the drill's data is in a tenant.
    pub fn has_tenant(&self) -> bool {
        self.ctl.contains("--tenant")
    }

    /// The next commands of a page that tells the operator to add the tenant's flag to each `kontiki ctl`.
    pub fn data_commands(&self, section: &mut Section) -> String {
        section.quotes("--tenant TENANT");
        section.commands().replace("kontiki ctl", &self.ctl)
    }

    /// Where a path of a machine is.
    pub fn path(&self, machine: usize, path: &str) -> PathBuf {
        let machine = if path.starts_with(BACKUPS) { 0 } else { machine };
        self.cluster.directory().join(format!("machine{machine}{path}"))
    }

    /// A text of the page as it is typed on a machine.
    pub fn filled(&self, machine: usize, text: &str, words: Words<'_>) -> String {
        assert!(!text.contains("10.0.0."), "a command has an address of the examples: {text}");
        let name = format!("m{machine}");
        let members: Vec<String> = self.peer_urls.iter().enumerate().map(|(at, url)| format!("m{at}={url}")).collect();
        let members = members.join(",");
        let (peer, client) = (&*self.peer_urls[machine], &*self.client_urls[machine]);
        let own =
            [("NAME", &*name), ("TENANT", TENANT), ("PEER_URL", peer), ("CLIENT_URL", client), ("MEMBERS", &*members)];
        let mut text = text.replace("sudo -u kontiki ", "");
        for place in PLACES {
            text = text.replace(place, &self.path(machine, place).display().to_string());
        }
        let is_border = |sign: char| !sign.is_ascii_alphanumeric() && sign != '_';
        let fill = |piece: &str| {
            let word = piece.trim_end_matches(is_border);
            let value = words.iter().chain(&own).find(|(name, _)| *name == word);
            format!("{}{}", value.map_or(word, |(_, value)| value), &piece[word.len()..])
        };
        text.split_inclusive(is_border).map(fill).collect()
    }

    /// Runs a block of commands on a machine. All must succeed. Returns what they have printed.
    pub fn on(&mut self, machine: usize, commands: &str, words: Words<'_>) -> String {
        let (succeeded, output) = self.attempt(machine, commands, words);
        assert!(succeeded, "{commands}\nhas failed:\n{output}");
        output
    }

    /// Runs a block of commands until one fails. Returns true if none did, and what they have printed.
    pub fn attempt(&mut self, machine: usize, commands: &str, words: Words<'_>) -> (bool, String) {
        let commands = self.filled(machine, commands, words);
        let lines: Vec<&str> = commands.lines().map(str::trim).collect();
        let is_system =
            |line: &str| ["systemctl ", "journalctl ", "chronyc "].iter().any(|name| line.starts_with(name));
        let mut output = String::new();
        for part in lines.chunk_by(|one, next| !is_system(one) && !is_system(next)) {
            if is_system(part[0]) {
                output += &self.system(machine, part[0]);
                continue;
            }
            let (succeeded, printed) = self.shell.start(&part.join("\n")).end();
            output += &printed;
            if !succeeded {
                return (false, output);
            }
        }
        (true, output)
    }

    /// Does what a program of the operating system would do.
    fn system(&mut self, machine: usize, command: &str) -> String {
        match command {
            "systemctl stop kontiki" => self.stop(machine),
            "systemctl start --no-block kontiki" => self.cluster.spawn(machine),
            "systemctl start kontiki" => self.start_and_wait(machine),
            "systemctl restart kontiki" => {
                self.stop(machine);
                self.start_and_wait(machine);
            }
            "journalctl -u kontiki -n 20" => {
                let log = self.cluster.log(machine);
                let lines: Vec<&str> = log.split_inclusive('\n').collect();
                return lines[lines.len().saturating_sub(20)..].concat();
            }
            "chronyc makestep" => std::fs::remove_file(self.path(machine, "/clock-ahead")).unwrap(),
            _ => panic!("the test cannot do the work of `{command}`"),
        }
        String::new()
    }

    /// Stops a member if it was started, and waits for its end.
    fn stop(&mut self, machine: usize) {
        if self.cluster.exited(machine).is_some() {
            self.cluster.kill(machine); // only forgets the process
        } else if self.cluster.is_started(machine) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            runtime.block_on(self.cluster.terminate(machine));
        }
    }

    fn start_and_wait(&mut self, machine: usize) {
        let before = self.cluster.log(machine).len();
        self.cluster.spawn(machine);
        eventually(|| {
            let has_ended = self.cluster.exited(machine).is_some();
            let log = self.cluster.log(machine).split_off(before);
            assert!(!has_ended, "m{machine} has ended:\n{log}");
            if log.contains(READY) { Ok(()) } else { Err(format!("m{machine} is not ready:\n{log}")) }
        });
    }

    /// Waits until a member has logged these words.
    pub fn logs(&self, machine: usize, words: &str) {
        eventually(|| {
            let log = self.cluster.log(machine);
            if log.contains(words) { Ok(()) } else { Err(format!("m{machine} does not log {words}:\n{log}")) }
        });
    }

    /// Waits until the cluster is healthy, and all machines have a member with a vote.
    pub fn healthy(&self) {
        let all = format!("{0} of {0} voting members are responding", self.cluster.size());
        self.shell.until("kontiki status", |succeeded, output| succeeded && output.contains(&all));
    }

    /// Writes a key, with as many attempts as necessary.
    pub fn put(&self, key: &str, value: &str) {
        self.shell.until(&format!("{} put {key} {value}", self.ctl), |succeeded, _| succeeded);
    }

    /// Reads a key at a machine's member. Empty if it does not exist.
    pub fn get(&self, machine: usize, key: &str) -> String {
        let get = format!("{} --endpoints {} get {key} --print-value-only", self.ctl, self.client_urls[machine]);
        self.shell.until(&get, |succeeded, _| succeeded).trim_end().to_owned()
    }

    /// A number among the fields that a command of `ctl` prints at a machine's member.
    pub fn field(&self, machine: usize, command: &str, name: &str) -> u64 {
        let script = format!("{} --endpoints {} {command} -w fields", self.ctl, self.client_urls[machine]);
        field(&self.shell.until(&script, |succeeded, _| succeeded), name)
    }

    /// The ID of a machine's member, as commands take it.
    pub fn id(&self, machine: usize) -> String {
        format!("{:x}", self.field(machine, "endpoint status", "MemberID"))
    }

    /// Waits until the backups in a destination reach a revision. Returns the last moment that can be restored.
    pub fn backed_up(&self, destination: &str, revision: u64) -> String {
        let newest = |printed: &str| {
            // A note about tenants can precede the list.
            let list: Value = serde_json::from_str(printed.lines().last()?).ok()?;
            let span = list["clusters"][0]["restorable"].as_array()?.last()?;
            (span["to_revision"].as_u64()? >= revision).then(|| span["to_time"].as_str().unwrap().to_owned())
        };
        let list = self.filled(0, &format!("kontiki backup list --from {destination} -w json"), &[]);
        newest(&self.shell.until(&list, |_, printed| newest(printed).is_some())).unwrap()
    }

    /// Waits until the doctor reports a finding that the section names, about something with these words.
    pub fn doctor_finds(&self, section: &Section, id: &str, words: &str) {
        let id = section.quotes(id);
        self.doctor_until(|findings| findings.iter().any(|(found, what)| *found == id && what.contains(words)));
    }

    /// Waits until the doctor can check the cluster and no longer reports a finding.
    pub fn doctor_misses(&self, id: &str) {
        let hiding = [id, "unreachable", "cannot-check", "member-down"];
        self.doctor_until(|findings| !findings.iter().any(|(found, _)| hiding.contains(found)));
    }

    fn doctor_until(&self, is_wanted: impl Fn(&[(&str, &str)]) -> bool) {
        self.shell.until(&format!("ETCDCTL_COMMAND_TIMEOUT= {} -w json", self.doctor), |_, output| {
            let report: Value = serde_json::from_str(output).unwrap_or_else(|_| panic!("no report: {output}"));
            let findings = report["findings"].as_array().unwrap().iter();
            let pairs = findings.map(|finding| (finding["id"].as_str().unwrap(), finding["what"].as_str().unwrap()));
            is_wanted(&pairs.collect::<Vec<_>>())
        });
    }
}

/// A number in output of the form `fields`.
pub fn field(output: &str, name: &str) -> u64 {
    let value = output.lines().find_map(|line| line.strip_prefix(&format!("\"{name}\" : ")));
    value.unwrap_or_else(|| panic!("no field {name} in {output}")).parse().unwrap()
}
