//! The files of `kontiki init`, for drills whose members have addresses and directories that the test chooses.

use std::path::PathBuf;

use kontiki_tls::ConnectorFiles;

use super::shell::Shell;

const ADMINISTRATOR: &str = "kontiki-cluster/clients/admin";

/// Creates the cluster directory in the shell's home, and gives the shell the administrator's profile.
pub fn init(shell: &mut Shell, store: &str, members: usize, destination: &str) {
    let addresses: Vec<String> = (1..=members).map(|number| format!("127.0.0.1:{number}000")).collect();
    shell.run(&format!("kontiki init --in-place --store {store} {} --backup-to {destination}", addresses.join(" ")));
    shell.variables.push(("KONTIKI_PROFILE", profile(shell).display().to_string()));
}

fn profile(shell: &Shell) -> PathBuf {
    shell.home.join(ADMINISTRATOR).join("profile.yaml")
}

pub fn member_directory(shell: &Shell, member: usize) -> PathBuf {
    shell.home.join(format!("kontiki-cluster/members/m{member}"))
}

/// A configuration file in which `settings` replace the lines with the same keys. A key without a value removes its line.
pub fn with_settings(file: &str, settings: &str) -> String {
    let key = |line: &str| line.split_once(':').map(|(key, _)| key.to_owned());
    let is_kept = |line: &&str| !settings.lines().any(|other| key(other).is_some() && key(other) == key(line));
    let added = settings.lines().filter(|line| !line.ends_with(':'));
    file.lines().filter(is_kept).chain(added).flat_map(|line| [line, "\n"]).collect()
}

pub fn change_profile(shell: &Shell, settings: &str) {
    let text = std::fs::read_to_string(profile(shell)).unwrap();
    std::fs::write(profile(shell), with_settings(&text, settings)).unwrap();
}

pub fn administrator(shell: &Shell) -> ConnectorFiles {
    let file = |name: &str| Some(shell.home.join(ADMINISTRATOR).join(name));
    ConnectorFiles {
        ca_file: file("ca.crt"),
        cert_file: file("client.crt"),
        key_file: file("client.key"),
        ..ConnectorFiles::default()
    }
}
