//! The environment variables for flags: `ETCDCTL_` and the flag's name. As in etcdctl, an empty variable counts as not
//! set, and an invalid one is ignored with a warning.

use clap::builder::{BoolishValueParser, TypedValueParser};
use clap::{Arg, Command};
use kontiki_cli::goflags;

/// Checks a text. An error says why it is not valid.
type Reader = fn(&str) -> Result<(), String>;

/// Variables with a type other than text.
const READERS: [(&str, Reader); 11] = [
    ("ETCDCTL_DIAL_TIMEOUT", duration),
    ("ETCDCTL_COMMAND_TIMEOUT", duration),
    ("ETCDCTL_KEEPALIVE_TIME", duration),
    ("ETCDCTL_KEEPALIVE_TIMEOUT", duration),
    ("ETCDCTL_MAX_REQUEST_BYTES", number),
    ("ETCDCTL_MAX_RECV_BYTES", number),
    ("ETCDCTL_HEX", switch),
    ("ETCDCTL_DEBUG", switch),
    ("ETCDCTL_INSECURE_TRANSPORT", switch),
    ("ETCDCTL_INSECURE_SKIP_TLS_VERIFY", switch),
    ("ETCDCTL_INSECURE_DISCOVERY", switch),
];

/// Variables that do not belong to one of the common flags.
const OTHERS: [&str; 3] = [
    "ETCDCTL_WATCH_KEY",
    "ETCDCTL_WATCH_RANGE_END",
    "ETCDCTL_API", // selected the version of etcdctl's API; many scripts still set it
];

/// Wrong names that people use, from etcdctl's API v2 or by mistake, and the right ones.
const MEANT: [(&str, &str); 12] = [
    ("ETCDCTL_ENDPOINT", "ETCDCTL_ENDPOINTS"),
    ("ETCDCTL_PEERS", "ETCDCTL_ENDPOINTS"),
    ("ETCDCTL_CA_FILE", "ETCDCTL_CACERT"),
    ("ETCDCTL_CA_CERT", "ETCDCTL_CACERT"),
    ("ETCDCTL_CACERT_FILE", "ETCDCTL_CACERT"),
    ("ETCDCTL_TRUSTED_CA_FILE", "ETCDCTL_CACERT"),
    ("ETCDCTL_CERT_FILE", "ETCDCTL_CERT"),
    ("ETCDCTL_KEY_FILE", "ETCDCTL_KEY"),
    ("ETCDCTL_USERNAME", "ETCDCTL_USER"),
    ("ETCDCTL_OUTPUT", "ETCDCTL_WRITE_OUT"),
    ("ETCDCTL_TIMEOUT", "ETCDCTL_COMMAND_TIMEOUT"),
    ("ETCDCTL_TOTAL_TIMEOUT", "ETCDCTL_COMMAND_TIMEOUT"),
];

/// The variable for a flag, as clap needs it: its name, or none if its value is empty or not valid. A variable that is
/// not set is also returned, so that the help shows it.
pub fn variable(name: &'static str) -> Option<&'static str> {
    let Some(text) = std::env::var_os(name) else { return Some(name) };
    let text = text.to_string_lossy();
    (!text.trim().is_empty() && problem(name, &text).is_none()).then_some(name)
}

/// Why the value of a variable is not valid.
fn problem(name: &str, text: &str) -> Option<String> {
    let (_, read) = READERS.iter().find(|(known, _)| *known == name)?;
    read(text).err()
}

/// The name of the variable for a flag.
fn variable_of(flag: &Arg) -> Option<String> {
    Some(format!("ETCDCTL_{}", flag.get_long()?.to_uppercase().replace('-', "_")))
}

/// Warnings about variables that have no effect. `flags` is a command with the flags that every command has.
pub fn warnings(environment: impl Iterator<Item = (String, String)>, flags: &Command) -> Vec<String> {
    let mut warnings: Vec<String> = environment
        .filter(|(name, text)| name.starts_with("ETCDCTL_") && !text.trim().is_empty())
        .filter_map(|(name, text)| {
            if let Some(problem) = problem(&name, &text) {
                return Some(format!("the environment variable {name} is ignored: {problem}"));
            }
            let is_of_flag = |flag| variable_of(flag).is_some_and(|known| known == name);
            if OTHERS.contains(&&*name) || flags.get_arguments().any(is_of_flag) {
                return None;
            }
            let meant = MEANT.iter().find(|(wrong, _)| *wrong == name);
            let suggestion = meant.map(|(_, right)| format!("; did you mean {right}?")).unwrap_or_default();
            Some(format!("the environment variable {name} is not recognized and has no effect{suggestion}"))
        })
        .collect();
    warnings.sort();
    warnings
}

/// The variables of this process. Values that are not UTF-8 contain replacement characters.
pub fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().map(|(name, text)| (name.to_string_lossy().into_owned(), text.to_string_lossy().into_owned()))
}

fn duration(text: &str) -> Result<(), String> {
    goflags::duration(text).map(|_| ())
}

fn number(text: &str) -> Result<(), String> {
    size(text).map(|_| ())
}

/// Reads a number of bytes, which may have a unit.
pub fn size(text: &str) -> Result<usize, String> {
    let with_unit = || kontiki_cli::units::size::<0, { u64::MAX }>(text).ok()?.try_into().ok();
    text.parse().ok().or_else(with_unit).ok_or_else(|| format!("`{text}` is not a size such as 4096 or 2MiB"))
}

fn switch(text: &str) -> Result<(), String> {
    let read = BoolishValueParser::new().parse_ref(&Command::new("ctl"), None, text.as_ref());
    read.map(|_| ()).map_err(|_| format!("`{text}` is neither true nor false"))
}

#[cfg(test)]
mod tests {
    use clap::Args;

    use super::*;
    use crate::settings::Settings;

    fn warned(name: &str, text: &str) -> String {
        let flags = Settings::augment_args(Command::new("ctl"));
        warnings([(name.to_string(), text.to_string())].into_iter(), &flags).join("\n")
    }

    #[test]
    fn what_has_no_effect_is_named() {
        for (name, text) in [
            ("ETCDCTL_API", "3"),
            ("ETCDCTL_DIAL_TIMEOUT", "0"),
            ("ETCDCTL_DIAL_TIMEOUT", ""),
            ("ETCDCTL_HEX", "false"),
            ("ETCDCTL_AUTH_JWT_TOKEN", "t"),
            ("ETCDCTL_WATCH_KEY", "a"),
            ("ETCD_NAME", "m0"),
        ] {
            assert_eq!(warned(name, text), "", "{name}={text}");
        }
        assert!(warned("ETCDCTL_DIAL_TIMEOUT", "5").contains("ETCDCTL_DIAL_TIMEOUT is ignored: `5` is not a duration"));
        assert!(warned("ETCDCTL_HEX", "perhaps").contains("neither true nor false"));
        assert!(warned("ETCDCTL_MAX_RECV_BYTES", "much").contains("not a size"));
        assert!(warned("ETCDCTL_CA_FILE", "/ca.pem").contains("did you mean ETCDCTL_CACERT?"));
        assert!(warned("ETCDCTL_NONSENSE", "1").ends_with("is not recognized and has no effect"));
    }
}
