//! The command line of `kontiki doctor`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use kontiki_cli::doctor::finding::KINDS;
use kontiki_cli::goflags;
use kontiki_etcd_client::settings::Settings;

const EXAMPLES: &str = "\
Examples:
  kontiki doctor --endpoints 10.0.0.1:2379                   the cluster, from any machine
  kontiki doctor --config-file /etc/kontiki/kontiki.yaml     also this member's disk and certificates
  kontiki doctor --machine-only --data-dir /var/lib          a machine, before a member runs on it
  kontiki doctor --bundle report.tar.gz --log-file m0.log    an archive for a bug report";

/// The command line.
#[derive(Debug)]
pub struct DoctorArgs {
    pub(super) settings: Settings,
    pub(super) options: Options,
    /// True if a flag or a variable names the endpoints.
    pub(super) has_endpoints: bool,
}

// The flags that `ctl` does not have.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Also examine the disk of this data directory. A temporary file is written there for up to two seconds
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// The directory of the member's log, if it has one of its own
    #[arg(long, value_name = "DIR")]
    pub wal_dir: Option<PathBuf>,
    /// The settings file of a member or a store. Its directories and certificates are examined, and its addresses are the default for
    /// --endpoints
    #[arg(long, value_name = "FILE")]
    pub config_file: Option<String>,
    /// Examine only this machine, and contact no member
    #[arg(long)]
    pub machine_only: bool,
    /// Kinds of findings that are not reported, separated by commas
    #[arg(long, value_name = "ID", value_delimiter = ',', hide_possible_values = true,
        value_parser = PossibleValuesParser::new(KINDS.iter().map(|(id, _)| *id)))]
    pub ignore: Vec<String>,
    /// Longest time for the search for large keys, which reads at most 16 MB a second. 0 leaves it out
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = goflags::duration)]
    pub scan_time: Duration,
    /// A disk is slow if half of its syncs take longer than this, or one in a hundred ten times as long
    #[arg(long, value_name = "TIME", default_value = "10ms", value_parser = goflags::duration)]
    pub slow_sync: Duration,
    /// Write an archive (.tar.gz) for a bug report, without values, names of keys and secrets
    #[arg(long, value_name = "FILE")]
    pub bundle: Option<PathBuf>,
    /// Add the end of this log of a member to the archive, also without them
    #[arg(long, value_name = "FILE", requires = "bundle")]
    pub log_file: Option<PathBuf>,
}

// Not derived, because the flags of `ctl` are adjusted, and because the source of the endpoints matters.
impl Args for DoctorArgs {
    fn augment_args(command: Command) -> Command {
        let command = Settings::augment_args(Options::augment_args(command))
            .mut_arg("command_timeout", |arg| arg.default_value("2s").help("Longest time to wait for each response"))
            .mut_arg("write_out", |arg| arg.help("Output format: simple or json"))
            .mut_arg("hex", |arg| arg.hide(true));
        goflags::teach(command).after_help(EXAMPLES)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for DoctorArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(DoctorArgs {
            settings: Settings::from_arg_matches(matches)?,
            options: Options::from_arg_matches(matches)?,
            has_endpoints: matches.value_source("endpoints") != Some(ValueSource::DefaultValue),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
