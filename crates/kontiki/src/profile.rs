//! `--profile`, and `--config-file` for commands that only connect: turns the file's settings into flags.
//!
//! So each command reads only its own flags. A flag that was typed overrides the file, and the file overrides variables,
//! which may be left over from work on another cluster.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use kontiki_cli::Failure;
use kontiki_etcd_tools::member_file;
use kontiki_setup::Store;
use kontiki_setup::profile::Profile;
use kontiki_shards_tools::ranges;
use kontiki_shards_tools::store::is_its_file;

pub const VARIABLE: &str = "KONTIKI_PROFILE";

const CLIENT_COMMANDS: [&str; 12] = [
    "status", "console", "top", "ctl", "tenant", "snapshot", "backup", "export", "doctor", "ranges", "recover", "bench",
];
/// These connect to two clusters. The profile is the target's, and only the flag can select it.
const TRANSFER_COMMANDS: [&str; 2] = ["import", "standby"];
/// The other commands with `--config-file` read more than the connection from it, and do that themselves.
const MEMBER_FILE_COMMANDS: [&str; 3] = ["ctl", "tenant", "top"];

/// The options of the backup destination: the key in a profile, and the flag.
const DESTINATION_OPTIONS: [(&str, &str); 5] = [
    ("backup-age-key-file", "age-key-file"),
    ("backup-s3-endpoint", "s3-endpoint"),
    ("backup-s3-region", "s3-region"),
    ("backup-s3-style", "s3-style"),
    ("backup-s3-ca-file", "s3-ca-file"),
];

/// Adds the flags to the commands that take them.
pub fn with_flags(program: Command) -> Command {
    let file =
        |name: &'static str, help: &'static str| Arg::new(name).long(name).value_name("FILE").global(true).help(help);
    program.mut_subcommands(|mut command| {
        let name = command.get_name().to_owned();
        if CLIENT_COMMANDS.contains(&&*name) {
            let help = "Client profile from `kontiki init` or `kontiki cert`, with the endpoints, the certificates and \
                        the backup destination. Flags override it, and it overrides environment variables. Its \
                        backup destination does not apply to other --endpoints";
            command = command.arg(file("profile", help).env(VARIABLE));
        }
        if TRANSFER_COMMANDS.contains(&&*name) {
            command = command.arg(file("profile", "Client profile that supplies --to and the certificates for it"));
        }
        if MEMBER_FILE_COMMANDS.contains(&&*name) {
            let help = "Configuration file of a member. Supplies the member's endpoint and certificates";
            command = command.arg(file("config-file", help));
        }
        command
    })
}

/// A command line, as far as it can be read before it is complete.
struct Line<'a> {
    /// The top-level command and its subcommands.
    commands: Vec<&'a Command>,
    matches: Vec<&'a ArgMatches>,
}

impl Line<'_> {
    /// The flag, and whether it is global in the top-level command.
    fn find(&self, flag: &str) -> Option<(&Arg, bool)> {
        self.commands.iter().enumerate().find_map(|(depth, command)| {
            let arg = command.get_arguments().find(|arg| arg.get_long() == Some(flag))?;
            Some((arg, depth == 0))
        })
    }

    fn value(&self, flag: &str) -> Option<(&OsStr, ValueSource)> {
        let id = self.find(flag)?.0.get_id().as_str();
        self.matches
            .iter()
            .rev()
            .find_map(|matches| Some((matches.try_get_raw(id).ok()??.next_back()?, matches.value_source(id)?)))
    }

    fn typed(&self, flag: &str) -> Option<&OsStr> {
        self.value(flag).filter(|(_, source)| *source == ValueSource::CommandLine).map(|(value, _)| value)
    }

    fn names(&self) -> Vec<&str> {
        self.commands.iter().map(|command| command.get_name()).collect()
    }
}

/// Returns the command line with the flags that its profile stands for.
pub fn expand(words: Vec<OsString>, program: &Command) -> Result<Vec<OsString>, Failure> {
    let mentions_file = |word: &OsString| {
        ["--profile", "--config-file"].iter().any(|flag| word.as_encoded_bytes().starts_with(flag.as_bytes()))
    };
    if std::env::var_os(VARIABLE).is_none() && !words.iter().any(mentions_file) {
        return Ok(words);
    }
    // A required flag may still be missing. Other errors, and the help, are left to the real attempt.
    let Ok(matches) = program.clone().ignore_errors(true).try_get_matches_from(&words) else { return Ok(words) };
    let mut line = Line { commands: Vec::new(), matches: Vec::new() };
    let (mut command, mut level) = (program, &matches);
    while let Some((name, below)) = level.subcommand() {
        let Some(subcommand) = command.find_subcommand(name) else { return Ok(words) };
        (command, level) = (subcommand, below);
        line.commands.push(command);
        line.matches.push(level);
    }
    let Some(profile) = chosen_profile(&line)? else { return Ok(words) };

    let (mut at_front, mut at_end) = (Vec::new(), Vec::new());
    for (flag, value) in flags_of(&profile, &line) {
        if let Some((_, is_top_level)) = line.find(flag).filter(|_| line.typed(flag).is_none()) {
            let word = OsString::from_iter([OsStr::new(&format!("--{flag}=")), value]);
            // Some commands pass their last words on to another program. None of them has flags in a subcommand to fill in.
            if is_top_level { at_front.push(word) } else { at_end.push(word) }
        }
    }
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    Ok([&words[..2], &at_front, &words[2..end], &at_end, &words[end..]].concat())
}

fn chosen_profile(line: &Line<'_>) -> Result<Option<Profile>, Failure> {
    let names = line.names();
    let takes_profile = |name: &&str| CLIENT_COMMANDS.contains(name) || TRANSFER_COMMANDS.contains(name);
    if !names.first().is_some_and(takes_profile) {
        return Ok(None);
    }
    let read = |path: &OsStr| Profile::read(Path::new(path)).map_err(|error| Failure::arguments(error.to_string()));
    if let Some(path) = line.typed("profile") {
        if path.is_empty() {
            return Err(Failure::arguments("--profile needs the path of a file"));
        }
        return read(path).map(Some);
    }
    if let Some(path) = line.typed("config-file") {
        if names == ["ctl", "snapshot", "restore"] {
            return Err(Failure::arguments("`snapshot restore` does not read --config-file: pass the member's flags"));
        }
        if !MEMBER_FILE_COMMANDS.contains(&names[0]) {
            return Ok(None);
        }
        let path = path.to_string_lossy();
        let flags = if is_its_file(&path) { ranges::connection_in(&path)? } else { member_file::connection(&path)? };
        let values = flags.into_iter().map(|(flag, value)| (flag, value.into())).collect();
        return Ok(Some(Profile { store: None, values }));
    }
    let Some((path, _)) = line.value("profile").filter(|(path, _)| !path.is_empty()) else { return Ok(None) };
    read(path).map(Some).map_err(|failure| failure.advising(Some(format!("The path is set by {VARIABLE}."))))
}

/// The flags that the profile can supply to this command.
fn flags_of<'p>(profile: &'p Profile, line: &Line<'_>) -> Vec<(&'static str, &'p OsStr)> {
    let names = line.names();
    let is_transfer = TRANSFER_COMMANDS.contains(&names[0]);
    let [endpoints, cacert, cert, key] =
        if is_transfer { ["to", "to-cacert", "to-cert", "to-key"] } else { ["endpoints", "cacert", "cert", "key"] };
    let mut keys = vec![("endpoints", endpoints), ("cacert", cacert)];
    if line.typed(cert).is_none() && line.typed(key).is_none() {
        keys.extend([("cert", cert), ("key", key)]);
        // The token would override a typed certificate, and must not go to another member.
        keys.extend(line.typed(endpoints).is_none().then_some(("local-token-file", "local-token-file")));
    }
    let destination = match names[..] {
        ["backup", "now"] => Some("to"),
        // The stores write these backups, unless --to is typed.
        ["ranges", "backups", "now"] => line.typed("to").map(|_| "to"),
        ["tenant", "restore"] => line.typed("snapshot").is_none().then_some("from"),
        ["backup", _] | ["ranges", "backups", _] => Some("from"),
        _ => None,
    };
    // Beside a profile, a configuration file names the destination, if the command reads it from there.
    let has_own_file = line.typed("config-file").is_some() && !MEMBER_FILE_COMMANDS.contains(&names[0]);
    if let Some(flag) = destination.filter(|_| !has_own_file && !names_other_cluster(profile, line)) {
        keys.push(("backup-to", flag));
        keys.extend(DESTINATION_OPTIONS);
    }
    // The doctor cannot ask a cluster that is down which store it is.
    let is_for_sharded_doctor =
        names == ["doctor"] && profile.store == Some(Store::Sharded) && !names_other_cluster(profile, line);
    let store = is_for_sharded_doctor.then_some(("store", OsStr::new("sharded")));
    let value = |key: &str| match profile.get(key)? {
        // A snapshot is requested from one member.
        all if key == "endpoints" && names.ends_with(&["snapshot", "save"]) => {
            all.to_str()?.split(',').next().map(OsStr::new)
        }
        value => Some(value),
    };
    keys.into_iter().filter_map(|(key, flag)| Some((flag, value(key)?))).chain(store).collect()
}

/// Whether an endpoint was typed that the profile lacks. That cluster must neither get this one's data nor write among its backups.
fn names_other_cluster(profile: &Profile, line: &Line<'_>) -> bool {
    let addresses = |list: &OsStr| -> Vec<String> {
        let address = |url: &str| url.trim().trim_start_matches("https://").trim_end_matches('/').to_owned();
        list.to_string_lossy().split(',').map(address).collect()
    };
    let own = profile.get("endpoints").map(addresses).unwrap_or_default();
    let Some((flag, _)) = line.find("endpoints").filter(|_| line.typed("endpoints").is_some()) else { return false };
    let typed = line.matches.iter().filter_map(|matches| matches.try_get_raw(flag.get_id().as_str()).ok()?).flatten();
    typed.flat_map(addresses).any(|address| !own.contains(&address))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The expanded line, which must be valid, without the profile's own flag.
    fn expanded(line: &str) -> String {
        let directory = tempfile::tempdir().unwrap();
        let text =
            "store: etcd\nendpoints: e:1\ncacert: /a\ncert: /c\nkey: /k\nbackup-to: /b\nbackup-age-key-file: /g\n";
        std::fs::write(directory.path().join("profile.yaml"), text).unwrap();
        let flag = format!("--profile={}", directory.path().display());
        let words = format!("kontiki {line}").split(' ').map(|word| word.replace('@', &flag).into()).collect();
        let words = expand(words, &crate::command_line()).unwrap();
        crate::command_line().try_get_matches_from(&words).unwrap();
        words[1..].join(OsStr::new(" ")).into_string().unwrap().replace(&format!(" {flag}"), "")
    }

    /// The same for a file with this text, whose flag is `flag`.
    fn expanded_with(flag: &str, text: &str, line: &str) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let line = format!("kontiki {line} --{flag}={}", file.path().display());
        let words = expand(line.split(' ').map(Into::into).collect(), &crate::command_line()).unwrap();
        words.join(OsStr::new(" ")).into_string().unwrap()
    }

    #[test]
    fn the_local_token_is_used_only_with_the_members_own_endpoint_and_certificate() {
        let has_token = |line| expanded_with("config-file", "data-dir: /d\n", line).contains("=/d/member/local-token");
        assert!(has_token("ctl get a"));
        assert!(!has_token("ctl get a --cert c --key k") && !has_token("ctl get a --endpoints x:1"));
    }

    #[test]
    fn top_reads_the_file_of_a_sharded_store() {
        assert!(expanded_with("config-file", "listen: s:1\npeer-listen: s:2\n", "top").contains("--endpoints=s:1 "));
    }

    #[test]
    fn a_snapshot_is_requested_from_the_first_endpoint_of_a_profile() {
        let line = expanded_with("profile", "store: etcd\nendpoints: a:1,b:1\n", "snapshot save file");
        assert!(line.contains("--endpoints=a:1") && !line.contains("b:1"), "{line}");
    }

    #[test]
    fn a_profile_supplies_the_flags_that_were_not_typed() {
        let all = "--endpoints=e:1 --cacert=/a --cert=/c --key=/k";
        for (line, expected) in [
            ("ctl get @ a", format!("ctl {all} get a")),
            ("ctl @ get a --endpoints x:1 --cert y", "ctl --cacert=/a get a --endpoints x:1 --cert y".to_owned()),
            ("ctl lock @ a -- run --key b", format!("ctl {all} lock a -- run --key b")),
            ("backup now @", format!("backup now {all} --to=/b --age-key-file=/g")),
            (
                "backup now @ --endpoints https://e:1",
                "backup now --endpoints https://e:1 --cacert=/a --cert=/c --key=/k --to=/b --age-key-file=/g"
                    .to_owned(),
            ),
            (
                "tenant restore t @ --endpoints x:1,e:1 --from /x",
                "tenant --cacert=/a --cert=/c --key=/k restore t --endpoints x:1,e:1 --from /x".to_owned(),
            ),
            ("backup list @ --from /x", "backup list --from /x --age-key-file=/g".to_owned()),
            ("tenant restore t @", format!("tenant {all} restore t --from=/b --age-key-file=/g")),
            ("tenant restore t @ --snapshot s", format!("tenant {all} restore t --snapshot s")),
            ("ranges backups now @", format!("ranges {all} backups now")),
            ("ranges backups verify @", format!("ranges {all} backups verify --from=/b --age-key-file=/g")),
            ("ranges export @ --raw --to t:1", format!("ranges {all} export --raw --to t:1")),
            ("bench put @", format!("bench {all} put")),
            ("standby status @", "standby status --to=e:1 --to-cacert=/a --to-cert=/c --to-key=/k".to_owned()),
            ("import @ --from f:1", "import --to=e:1 --to-cacert=/a --to-cert=/c --to-key=/k --from f:1".to_owned()),
        ] {
            assert_eq!(expanded(line), expected);
        }
    }
}
