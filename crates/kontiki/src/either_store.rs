//! `status`, `backup` and `recover` work on either store: this rewrites them into the command of the store that is meant.
//!
//! The two stores take different flags, so the line cannot be parsed yet. None of these commands passes words on to another
//! program, which makes it safe to look for a flag by its name.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use clap::Args;
use kontiki_etcd_tools::other_store::{has_sharded_backups, sharded_connection};
use kontiki_setup::Store;
use kontiki_setup::profile::Profile;
use kontiki_shards_tools::store::is_its_file;

use crate::profile;

const CONNECTION_FLAGS: [&str; 4] = ["endpoints", "cacert", "cert", "key"];
const DESTINATION_FLAGS: [&str; 5] = ["from", "s3-endpoint", "s3-region", "s3-style", "s3-ca-file"];

/// The flags of `kontiki status` that both stores have. They exist only for the help and for shell completion.
#[derive(Args, Debug)]
#[command(after_help = "`kontiki ctl status --help` and `kontiki ranges --help` list the further flags of each store.")]
pub struct StatusArgs {
    /// Client endpoints of one or more members, separated by commas [default: 127.0.0.1:2379]
    #[arg(long)]
    endpoints: Option<String>,
    /// Configuration file of a member or a store. Supplies the endpoint and the certificates
    #[arg(long, value_name = "FILE")]
    config_file: Option<String>,
    /// CA bundle for verifying the members' certificates
    #[arg(long, value_name = "FILE")]
    cacert: Option<String>,
    /// Client certificate for mutual TLS (mTLS)
    #[arg(long, value_name = "FILE")]
    cert: Option<String>,
    /// Private key of the client certificate
    #[arg(long, value_name = "FILE")]
    key: Option<String>,
    /// Output format: simple or json
    #[arg(short, long, value_name = "FORMAT")]
    write_out: Option<String>,
}

/// The words after a command's name.
struct Rest<'w>(&'w [OsString]);

impl Rest<'_> {
    /// Every value of a flag.
    fn values(&self, flag: &str) -> Vec<&OsStr> {
        let (bare, attached) = (format!("--{flag}"), format!("--{flag}="));
        let mut values = Vec::new();
        for (position, word) in self.0.iter().enumerate() {
            if *word == *bare {
                values.extend(self.0.get(position + 1).map(OsString::as_os_str));
            } else {
                values.extend(word.as_bytes().strip_prefix(attached.as_bytes()).map(OsStr::from_bytes));
            }
        }
        values
    }

    fn value(&self, flag: &str) -> Option<&OsStr> {
        self.values(flag).pop()
    }

    fn only(&self, flags: &[&str]) -> Vec<OsString> {
        flags.iter().flat_map(|flag| self.values(flag).into_iter().map(move |value| word(flag, value))).collect()
    }

    fn wants_help(&self) -> bool {
        self.0.iter().any(|word| word == "-h" || word == "--help")
    }
}

fn word(flag: &str, value: &OsStr) -> OsString {
    OsString::from_iter([OsStr::new(&format!("--{flag}=")), value])
}

fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

/// `words` begins with the name of the program.
pub fn resolve(words: Vec<OsString>) -> Vec<OsString> {
    let Some((name, rest)) = words[1..].split_first() else { return words };
    let rest = Rest(rest);
    let (names, added): (&[&str], _) = match name.to_str() {
        Some("status") if !rest.wants_help() => match status_flags(&rest) {
            Some(added) => (&["ranges", "status"], added),
            None => (&["ctl", "status"], Vec::new()),
        },
        Some("backup") => match backup_flags(&rest) {
            Some(added) => (&["ranges", "backups"], added),
            None => return words,
        },
        Some("recover") if is_sharded_recovery(&rest) => (&["ranges", "recover"], Vec::new()),
        _ => return words,
    };
    let names: Vec<OsString> = names.iter().map(OsString::from).collect();
    [&words[..1], &names, &added, rest.0].concat()
}

/// What the profile or the configuration file says. An unreadable file is reported later.
fn store_in_files(rest: &Rest<'_>) -> Option<Store> {
    let profile = match (rest.value("profile"), rest.value("config-file")) {
        (Some(path), _) => path.to_owned(),
        (None, Some(path)) => {
            return Some(if is_its_file(&path.to_string_lossy()) { Store::Sharded } else { Store::Etcd });
        }
        (None, None) => variable(profile::VARIABLE)?,
    };
    Some(Profile::read(Path::new(&profile)).ok().and_then(|profile| profile.store).unwrap_or(Store::Etcd))
}

/// For a sharded cluster, the flags to add. These functions return `None` for the etcd store.
fn status_flags(rest: &Rest<'_>) -> Option<Vec<OsString>> {
    if let Some(store) = store_in_files(rest) {
        return (store == Store::Sharded).then(Vec::new);
    }
    let has_sharded_variables =
        ["KONTIKI_ENDPOINTS", "KONTIKI_CONFIG_FILE"].into_iter().any(|it| variable(it).is_some());
    if has_sharded_variables && variable("ETCDCTL_ENDPOINTS").is_none() && rest.value("endpoints").is_none() {
        return Some(Vec::new());
    }
    at_endpoints(rest)
}

/// This command existed for the etcd store alone, so the sharded store's variables do not decide.
fn backup_flags(rest: &Rest<'_>) -> Option<Vec<OsString>> {
    if let Some(store) = store_in_files(rest) {
        return (store == Store::Sharded).then(Vec::new);
    }
    match rest.0.first()?.to_str()? {
        _ if rest.wants_help() => None,
        "now" => at_endpoints(rest),
        // Only a sharded cluster is restored while it runs.
        "restore" if rest.value("endpoints").is_some() => Some(Vec::new()),
        _ => has_sharded_backups(&rest.only(&DESTINATION_FLAGS)).then(Vec::new),
    }
}

/// etcdctl's variables may have led to the cluster, and `kontiki ranges` does not read them.
fn at_endpoints(rest: &Rest<'_>) -> Option<Vec<OsString>> {
    let flags = sharded_connection(&rest.only(&CONNECTION_FLAGS))?;
    let untyped = flags.into_iter().filter(|(flag, _)| rest.value(flag).is_none());
    Some(untyped.map(|(flag, value)| word(flag, value.as_ref())).collect())
}

/// The etcd store is recovered from directories into `--data-dir`, and the sharded store without the stores with some IDs.
fn is_sharded_recovery(rest: &Rest<'_>) -> bool {
    let is_ids = |word: &OsString| word.to_string_lossy().split(',').all(|id| id.parse::<u64>().is_ok());
    rest.value("data-dir").is_none() && (rest.0.iter().any(is_ids) || store_in_files(rest) == Some(Store::Sharded))
}
