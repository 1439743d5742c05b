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
  kontiki doctor --endpoints 10.0.0.1:2379                   check the cluster from any machine
  kontiki doctor --config-file /etc/kontiki/kontiki.yaml     also check this member's disk and certificates
  kontiki doctor --machine-only --data-dir /var/lib          check a machine before running a member on it
  kontiki doctor --bundle report.tar.gz --log-file m0.log    create an archive for a bug report";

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
    /// Also check the disk that holds this data directory. Writes a temporary file there for up to two seconds
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Directory of the member's write-ahead log, if it is outside the data directory
    #[arg(long, value_name = "DIR")]
    pub wal_dir: Option<PathBuf>,
    /// Configuration file of a member or a store. The doctor checks the directories and certificates that the file
    /// names, and uses its addresses as the default for --endpoints
    #[arg(long, value_name = "FILE")]
    pub config_file: Option<String>,
    /// Check only this machine, without contacting the cluster
    #[arg(long)]
    pub machine_only: bool,
    // A profile supplies this.
    #[arg(long, hide = true)]
    pub store: Option<String>,
    /// Comma-separated IDs of findings to omit from the report
    #[arg(long, value_name = "ID", value_delimiter = ',', hide_possible_values = true,
        value_parser = PossibleValuesParser::new(KINDS.iter().map(|(id, _)| *id)))]
    pub ignore: Vec<String>,
    /// Time limit for the scan for large values, which reads at most 16 MB per second. 0 disables the scan
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = goflags::duration)]
    pub scan_time: Duration,
    /// Report a disk as slow if its median fsync latency exceeds this duration, or its 99th percentile exceeds ten
    /// times this duration
    #[arg(long, value_name = "TIME", default_value = "10ms", value_parser = goflags::duration)]
    pub slow_sync: Duration,
    /// Write a diagnostic archive (.tar.gz) for a bug report. Values, key names and secrets are omitted
    #[arg(long, value_name = "FILE")]
    pub bundle: Option<PathBuf>,
    /// Add the end of this member log file to the archive, with values, key names and secrets removed
    #[arg(long, value_name = "FILE", requires = "bundle")]
    pub log_file: Option<PathBuf>,
}

// Not derived, because the flags of `ctl` are adjusted, and because the source of the endpoints matters.
impl Args for DoctorArgs {
    fn augment_args(command: Command) -> Command {
        let command = Settings::augment_args(Options::augment_args(command))
            .mut_arg("command_timeout", |arg| arg.default_value("2s").help("Timeout for each request"))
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
