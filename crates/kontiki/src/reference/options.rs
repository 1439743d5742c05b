//! Describes a flag for the command reference.

use clap::{Arg, ArgAction};
use kontiki_etcd_member::flags::{Effect, Flag};

use super::markdown::{code, codes, sentence};

/// Introduces the flags of `kontiki server` and `kontiki store`.
pub const CONFIGURATION_NOTE: &str = "Each flag's environment variable is shown in parentheses. In a \
                                      [configuration file](../configuration.md), the key is the flag's name without \
                                      the leading dashes.";

/// True unless the argument is hidden from `--help`, or is `--help` or `--version` itself.
pub fn is_documented(arg: &Arg) -> bool {
    let is_built_in =
        matches!(arg.get_action(), ArgAction::Help | ArgAction::HelpShort | ArgAction::HelpLong | ArgAction::Version);
    !arg.is_hide_set() && !is_built_in
}

/// True for a flag that is off unless it is given. As in etcdctl, some of these also accept `=true` and `=false`.
pub fn is_switch(arg: &Arg) -> bool {
    let is_off = default_values(arg) == ["false"];
    !arg.get_action().takes_values() || (placeholder(arg) == "BOOL" && is_off)
}

/// The name that stands for the argument's value.
pub fn placeholder(arg: &Arg) -> String {
    match arg.get_value_names() {
        Some(names) => names.iter().map(|name| name.as_str()).collect::<Vec<&str>>().join(" "),
        None => arg.get_id().as_str().to_uppercase(),
    }
}

fn default_values(arg: &Arg) -> Vec<String> {
    arg.get_default_values().iter().map(|value| value.to_string_lossy().into_owned()).collect()
}

/// The meaning of an argument, its possible values and its default, in Markdown.
pub fn describe(arg: &Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    let help = help.split_whitespace().collect::<Vec<&str>>().join(" ");
    // A default that clap does not apply itself is written at the end of the help.
    let (meaning, stated) = match help.strip_suffix(']').and_then(|open| open.rsplit_once("[default: ")) {
        Some((meaning, stated)) => (meaning, Some(stated)),
        None => (help.as_str(), None),
    };
    let mut sentences = vec![sentence(meaning)];
    sentences.extend(possible_values(arg));
    match stated {
        Some(stated) if stated.contains(' ') => sentences.push(format!("Default: {}", sentence(stated))),
        Some(stated) => sentences.push(format!("Default: {}.", code(stated))),
        None => sentences.extend(applied_default(arg)),
    }
    sentences.join(" ")
}

fn possible_values(arg: &Arg) -> Option<String> {
    let mut values = arg.get_possible_values();
    values.retain(|value| !value.is_hide_set());
    if values.is_empty() || arg.is_hide_possible_values_set() {
        return None;
    }
    let names: Vec<&str> = values.iter().map(|value| value.get_name()).collect();
    let mut out = format!("Values: {}.", codes(&names));
    for value in &values {
        if let Some(help) = value.get_help() {
            out.push_str(&format!(" {}: {}", code(value.get_name()), sentence(&help.to_string())));
        }
    }
    Some(out)
}

fn applied_default(arg: &Arg) -> Option<String> {
    let value = default_values(arg).join(",");
    if value.is_empty() || is_switch(arg) {
        return None;
    }
    if value == u64::MAX.to_string() || value == i64::MAX.to_string() {
        return Some("Default: no limit.".to_owned());
    }
    Some(format!("Default: {}.", code(&value)))
}

/// True unless `kontiki server` ignores or rejects the flag.
pub fn has_effect(flag: &Flag) -> bool {
    !matches!(flag.effect, Effect::Idle(_) | Effect::Refused(_))
}

/// The meaning and the default of a flag of `kontiki server`, in Markdown.
pub fn describe_server_flag(flag: &Flag) -> String {
    let mut out = match flag.effect {
        Effect::Used => sentence(flag.help),
        Effect::Own => format!("{} Kontiki only.", sentence(flag.help)),
        Effect::Differs(how) => format!("{} Difference from etcd: {}", sentence(flag.help), sentence(how)),
        Effect::Idle(why) => format!("Has no effect: {}", sentence(why)),
        Effect::Refused(why) => format!("Rejected: {}", sentence(why)),
    };
    if has_effect(flag) && !flag.default.is_empty() {
        out.push_str(&format!(" Default: {}.", code(flag.default)));
    }
    out
}

/// The environment variable that sets a flag.
pub fn variable(prefix: &str, flag: &str) -> String {
    format!("{prefix}{}", flag.to_uppercase().replace('-', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_comes_from_clap_or_from_the_help() {
        let flag = |help: &'static str| Arg::new("size").long("size").action(ArgAction::Set).help(help);
        assert_eq!(describe(&flag("Size").default_value("1")), "Size. Default: `1`.");
        assert_eq!(describe(&flag("Size [default: 64MiB]")), "Size. Default: `64MiB`.");
        assert_eq!(describe(&flag("Size [default: no limit]")), "Size. Default: no limit.");
        assert_eq!(describe(&flag("Size").value_parser(["s", "m"])), "Size. Values: `s`, `m`.");
    }
}
