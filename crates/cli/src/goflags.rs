//! Flags as Go programs read them: switches with an optional value (`--prefix`, `--prefix=false`) and durations
//! (`1m30s`). If a flag is given twice, the last one counts.

use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::{Arg, ArgAction, Command};

/// Makes a command read its flags as etcdctl does. Names of subcommands can be shortened if they stay unambiguous.
pub fn teach(command: Command) -> Command {
    teach_switches(command.args_override_self(true).infer_subcommands(true))
}

/// Makes every switch of the command and its subcommands accept `=true` and `=false`.
pub fn teach_switches(command: Command) -> Command {
    command.mut_args(teach_switch).mut_subcommands(teach_switches)
}

fn teach_switch(arg: Arg) -> Arg {
    if !matches!(arg.get_action(), ArgAction::SetTrue) {
        return arg;
    }
    arg.action(ArgAction::Set)
        .num_args(0..=1)
        .require_equals(true)
        .default_missing_value("true")
        .default_value("false")
        .value_parser(BoolishValueParser::new())
        .hide_default_value(true)
        .hide_possible_values(true)
        .value_name("BOOL")
}

/// [`duration_of`] for clap, with an error that repeats the text.
pub fn duration(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    let example = "use a number with a unit, for example 5s, 500ms or 1m30s. The largest unit is h (hours)";
    duration_of(text).map_err(|_| format!("`{text}` is not a duration; {example}"))
}

/// Reads a duration as Go writes them: `1h30m`, `100ms`, `1.5s`, `0`.
pub fn duration_of(text: &str) -> Result<Duration, String> {
    kontiki_world::go_duration(text.trim()).ok_or_else(|| "expected a duration such as 100ms, 5s or 1h30m".to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn durations() {
        let millis = |text: &str| duration(text).unwrap().as_millis();
        assert_eq!(millis("5s"), 5_000);
        assert_eq!(millis("1m30s"), 90_000);
        assert_eq!(millis("1.5h"), 5_400_000);
        assert_eq!(millis("250ms"), 250);
        assert_eq!(millis("0"), 0);
        assert_eq!(millis(" 5s\r"), 5_000);
        for wrong in ["", "5", "s", "5 s", "-1s", "1.2.3s", "1d"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn durations_are_read_as_go_writes_them() {
        let cases =
            [("0", 0), ("100ms", 100), ("5s", 5_000), ("1h30m", 5_400_000), ("1.5s", 1_500), ("2m0.5s", 120_500)];
        for (text, milliseconds) in cases {
            assert_eq!(duration_of(text).unwrap(), Duration::from_millis(milliseconds), "{text}");
        }
        for text in ["", "5", "s", "-5s", "5 s", "5x", "1.2.3s", "99999999999999999999h"] {
            assert!(duration_of(text).is_err(), "{text}");
        }
    }

    #[test]
    fn switches() {
        let command = teach_switches(Command::new("x").arg(Arg::new("on").long("on").action(ArgAction::SetTrue)));
        let value =
            |words: &[&str]| *command.clone().try_get_matches_from(words).unwrap().get_one::<bool>("on").unwrap();
        assert!(!value(&["x"]));
        assert!(value(&["x", "--on"]));
        assert!(value(&["x", "--on=true"]));
        assert!(!value(&["x", "--on=false"]));
        let command = teach(
            Command::new("x").arg(Arg::new("n").long("n")).arg(Arg::new("on").long("on").action(ArgAction::SetTrue)),
        );
        let matches = command.try_get_matches_from(["x", "--n=1", "--on", "--n", "2", "--on=false"]).unwrap();
        assert_eq!(matches.get_one::<String>("n").unwrap(), "2");
        assert!(!matches.get_one::<bool>("on").unwrap(), "the last one counts");
    }
}
