//! The flags of `kontiki store`.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use kontiki_cli::logging::{LogFlags, LogSettings};
use kontiki_cli::units::{shown, size, time};
use kontiki_shards::{Labels, Level, Profile, Settings};

use super::backups::BackupArgs;
use super::tls::TlsArgs;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const TIB: u64 = 1 << 40;

const EXAMPLES: &str = "\
Examples:
  Three stores with the same --join found a cluster as soon as all of them run. On the first machine:
    kontiki store --data-dir /var/lib/kontiki --listen 10.0.0.1:2379 --peer-listen 10.0.0.1:2380 \\
        --join 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
  Or one store founds the cluster alone:
    kontiki store --data-dir /var/lib/kontiki --listen 10.0.0.1:2379 --peer-listen 10.0.0.1:2380
  Every other store joins it, and gets its share of the ranges:
    kontiki store --data-dir /var/lib/kontiki --listen 10.0.0.2:2379 --peer-listen 10.0.0.2:2380 --join 10.0.0.1:2379

To try three stores on this machine, run `kontiki demo --sharded`.";

/// The command line of `kontiki store`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct StoreArgs {
    /// Read settings from this file, in YAML or JSON. Its keys are the names of the flags. Each flag is also a variable, such as
    /// KONTIKI_STORE_DATA_DIR. A flag counts before its variable, and a variable before the file
    #[arg(long, value_name = "FILE")]
    pub config_file: Option<String>,

    /// Check the settings and the certificates, and end. The data directory, the ports and the place for backups are not touched
    #[arg(long)]
    pub check_config: bool,

    /// The directory for the data. It is created if it does not exist
    #[arg(long, default_value = "default.store", value_name = "DIR")]
    pub data_dir: PathBuf,
    /// The address at which this store accepts clients
    #[arg(long, default_value = "127.0.0.1:2379", value_name = "HOST:PORT")]
    pub listen: String,
    /// The address that clients are told to use for this store [default: --listen]
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise: Option<String>,
    /// The address at which this store accepts other stores
    #[arg(long, default_value = "127.0.0.1:2380", value_name = "HOST:PORT")]
    pub peer_listen: String,
    /// The address that other stores are told to use for this one [default: --peer-listen]
    #[arg(long, value_name = "HOST:PORT")]
    pub peer_advertise: Option<String>,
    /// Join the cluster of these stores: their addresses for clients, separated by commas. New stores that all have the
    /// same list, with themselves in it, found a cluster together. Without this flag, a new store founds one alone. A
    /// store with data stays in its cluster, and reports if the list names another one. It also finds the others through
    /// this list if all addresses have changed
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT")]
    pub join: Vec<String>,
    /// Take the place of a store that has lost its disk. This store gets a new ID, and the old one is drained and removed
    #[arg(long, value_name = "ID")]
    pub replace: Option<u64>,
    /// Run even if other stores know that the data directory is an older copy. Acknowledged writes may be lost: use it
    /// for one start, and only if most stores have nothing but such copies
    #[arg(long)]
    pub accept_older_data: bool,
    /// Do not serve the console under /ui/
    #[arg(long)]
    pub no_console: bool,
    /// Close further connections from an IP address that has so many at the port for clients. Other stores connect
    /// there, too. All addresses together may have 16384
    #[arg(long, default_value = "8192", value_name = "N")]
    pub max_connections_per_address: NonZeroUsize,
    /// Refuse writes that take space while this store has more data than this, for example 100GiB [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = size::<{ 64 * KIB }, { 1024 * TIB }>)]
    pub quota_bytes: Option<u64>,
    /// Remove old versions of transactional keys after this time, for example 24h. Older transactions fail. The longest time of
    /// all stores counts, and only if all have one [default: keep them until somebody collects them]
    #[arg(long, value_name = "DURATION", value_parser = keep)]
    pub gc_keep: Option<Duration>,

    /// Memory for changes that are in the log, but not yet in the tables [default: 64MiB]
    #[arg(long, value_name = "SIZE", value_parser = size::<{ 64 * KIB }, TIB>)]
    pub memory_bytes: Option<u64>,
    /// Memory for the cache of the tables [default: 256MiB]
    #[arg(long, value_name = "SIZE", value_parser = size::<MIB, TIB>)]
    pub cache_bytes: Option<u64>,
    /// Elect another leader of a range after this time without a word from it. Use the same value for all stores, at least
    /// ten times as long as a message and its answer take [default: 1s]
    #[arg(long, value_name = "DURATION", value_parser = time::<100>)]
    pub election_timeout: Option<Duration>,
    /// Give up a request that no majority has confirmed after this time [default: 10s]
    #[arg(long, value_name = "DURATION", value_parser = time::<200>)]
    pub request_timeout: Option<Duration>,
    #[command(flatten, next_help_heading = "Where this store is")]
    pub place: PlaceArgs,

    #[command(flatten, next_help_heading = "Ranges (use the same values for all stores)")]
    pub ranges: RangeArgs,
    #[command(flatten, next_help_heading = "Backups (use the same values for all stores)")]
    pub backups: BackupArgs,

    #[command(flatten, next_help_heading = "TLS")]
    pub tls: TlsArgs,
    #[command(flatten, next_help_heading = "Logging")]
    pub log: LogArgs,
}

/// The labels of a store.
#[derive(Args, Debug)]
pub struct PlaceArgs {
    /// The zone of this store. The replicas of each range are spread over the zones, so that three zones survive the loss of one
    #[arg(long, value_name = "NAME", value_parser = label)]
    zone: Option<String>,

    /// Its rack. Replicas in one zone are spread over the racks
    #[arg(long, value_name = "NAME", value_parser = label)]
    rack: Option<String>,

    /// Its machine, if that runs several stores
    #[arg(long, value_name = "NAME", value_parser = label)]
    host: Option<String>,
}

/// Reads how long old versions are kept.
pub fn keep(text: &str) -> Result<Duration, String> {
    let keep = kontiki_backups::time::span_of(text)?;
    if keep < Duration::from_secs(1) {
        return Err("it must be at least 1s, and should be longer than any transaction".to_owned());
    }
    Ok(keep)
}

/// Reads the name of a zone, a rack or a host.
pub fn label(text: &str) -> Result<String, String> {
    Labels::check(text.trim()).map(|()| text.trim().to_owned())
}

/// When ranges split, merge and move.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct RangeArgs {
    /// Split a range that has more data than this [default: 64MiB]
    #[arg(long, value_name = "SIZE", value_parser = size::<KIB, { 16 * 1024 * MIB }>)]
    pub range_bytes: Option<u64>,
    /// Split a range that gets more requests per second than this; 0 turns that off [default: 20000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(..=1_000_000_000))]
    pub range_load: Option<u64>,
    /// Merge a small, idle range into the one before it when its bounds have not changed for this long [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = time::<100>)]
    pub merge_after: Option<Duration>,
    /// Replace the replicas of a store that has been silent for this long [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = time::<2000>)]
    pub dead_after: Option<Duration>,
    /// Time between two reports of a store to placement. Tests make it shorter
    #[arg(long, hide = true, value_name = "DURATION", value_parser = time::<10>)]
    pub report_interval: Option<Duration>,
}

/// The same flags for logging as those of `kontiki server`.
#[derive(Args, Debug)]
pub struct LogArgs {
    /// The least important lines to log: debug, info, warn or error
    #[arg(long, default_value = "info", value_name = "LEVEL")]
    log_level: String,
    /// The format of log lines: json or console
    #[arg(long, default_value = "json", value_name = "FORMAT")]
    log_format: String,
    /// Where to log: stderr, stdout or paths of files, separated by commas
    #[arg(long, default_value = "stderr", value_name = "OUTPUTS")]
    log_outputs: String,
    /// Start a new log file when the file of --log-outputs is full
    #[arg(long)]
    enable_log_rotation: bool,
    /// The size and number of log files, as for `kontiki server`
    #[arg(long, value_name = "JSON")]
    log_rotation_config_json: Option<String>,
}

impl StoreArgs {
    /// What the store says about itself.
    pub fn profile(&self) -> Result<Profile, String> {
        let (mut profile, PlaceArgs { zone, rack, host }) = (Profile::default(), &self.place);
        for (level, label) in Level::ALL.into_iter().zip([zone, rack, host]) {
            label.iter().try_for_each(|label| profile.labels.set(level, label))?;
        }
        (profile.keep, profile.name) = (self.gc_keep, self.tls.own_name());
        Ok(profile)
    }

    /// The settings of the store.
    pub fn settings(&self) -> Result<Settings, String> {
        // These are not left to clap, because the other flag may come from a variable or the file.
        if self.replace.is_some() && self.join.is_empty() {
            return Err("--replace needs --join, with the address of a store that runs".to_owned());
        }
        if self.log.log_rotation_config_json.is_some() && !self.log.enable_log_rotation {
            return Err("--log-rotation-config-json needs --enable-log-rotation".to_owned());
        }
        let (usual, ranges) = (Settings::default(), self.ranges);
        let ticks = usual.engine.raft.election_timeout_ticks;
        let mut engine = usual.engine;
        engine.tick = self.election_timeout.map_or(engine.tick, |timeout| timeout / ticks);
        let settings = Settings {
            engine,
            request_timeout: self.request_timeout.unwrap_or(usual.request_timeout),
            range_bytes: ranges.range_bytes.unwrap_or(usual.range_bytes),
            range_load: ranges.range_load.unwrap_or(usual.range_load),
            merge_after: ranges.merge_after.unwrap_or(usual.merge_after),
            dead_after: ranges.dead_after.unwrap_or(usual.dead_after),
            report_interval: ranges.report_interval.unwrap_or(usual.report_interval),
            quota_bytes: self.quota_bytes,
            memory_bytes: self.memory_bytes.unwrap_or(usual.memory_bytes),
            cache_bytes: self.cache_bytes.map_or(usual.cache_bytes, |bytes| bytes.try_into().unwrap_or(usize::MAX)),
        };
        if settings.request_timeout < engine.tick * ticks * 2 {
            return Err("--request-timeout must be at least twice as long as --election-timeout".to_owned());
        }
        if settings.dead_after < settings.report_interval * 2 {
            return Err("--dead-after must be at least twice as long as --report-interval".to_owned());
        }
        let wanted = self.memory_bytes.unwrap_or_default() + self.cache_bytes.unwrap_or_default();
        match kontiki_world::platform::current().machine().memory_bytes.filter(|bytes| wanted > *bytes) {
            Some(bytes) => Err(format!(
                "--memory-bytes and --cache-bytes ask for {}, but this machine has {} of memory: choose less",
                shown(wanted),
                shown(bytes / MIB * MIB)
            )),
            None => Ok(settings),
        }
    }
}

impl RangeArgs {
    /// The flags that pass these values on to a store.
    pub fn words(&self) -> Vec<String> {
        let time = |time: Duration| format!("{}ms", time.as_millis());
        let flags = [
            ("range-bytes", self.range_bytes.map(shown)),
            ("range-load", self.range_load.map(|load| load.to_string())),
            ("merge-after", self.merge_after.map(time)),
            ("dead-after", self.dead_after.map(time)),
            ("report-interval", self.report_interval.map(time)),
        ];
        flags.into_iter().filter_map(|(name, value)| Some(format!("--{name}={}", value?))).collect()
    }
}

impl LogArgs {
    /// Checks the flags, without opening a file.
    pub fn settle(&self, warnings: &mut Vec<String>) -> Result<LogSettings, Box<dyn std::error::Error>> {
        let outputs = self.log_outputs.split(',').map(str::trim).filter(|output| !output.is_empty());
        let flags = LogFlags {
            level: &self.log_level,
            format: &self.log_format,
            outputs: &outputs.map(str::to_owned).collect::<Vec<_>>(),
            rotation: self.enable_log_rotation.then(|| self.log_rotation_config_json.as_deref().unwrap_or_default()),
        };
        Ok(LogSettings::settle(flags, warnings)?)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: StoreArgs,
    }

    fn read<S: AsRef<str>>(words: &[S]) -> StoreArgs {
        Line::try_parse_from(["store"].into_iter().chain(words.iter().map(S::as_ref))).unwrap().args
    }

    #[test]
    fn the_help_names_the_real_defaults() {
        let command = <Line as clap::CommandFactory>::command();
        let named = |arg: &clap::Arg| {
            let help = arg.get_help()?.to_string();
            let value = help.split_once("[default: ")?.1.strip_suffix(']')?;
            value.starts_with(char::is_numeric).then(|| format!("--{}={value}", arg.get_long().unwrap()))
        };
        let words: Vec<String> = command.get_arguments().filter_map(named).collect();
        assert_eq!(words.len(), 11, "{words:?}");
        let schedule = |words: &[String]| {
            let backups = read(&[words, &["--backup-to=place".to_owned()]].concat()).backups;
            let schedule = backups.schedule("data".as_ref(), &mut Vec::new()).unwrap().unwrap();
            (schedule.interval, schedule.retention, schedule.changes_interval)
        };
        assert_eq!(schedule(&words), schedule(&[]));
        assert_eq!(read(&words).max_connections_per_address.get(), kontiki_tikv::LIMITS.connections_per_address_max);
        let (given, usual) = (read(&words).settings().unwrap(), Settings::default());
        assert_eq!(format!("{given:?}"), format!("{usual:?}"));
    }

    #[test]
    fn flags_for_ranges_are_passed_on_unchanged() {
        let given = read(&["--range-bytes=1.5MB", "--range-load=0", "--merge-after=1h", "--dead-after=2.5s"]).ranges;
        assert_eq!(given.words().len(), 4);
        assert_eq!(format!("{:?}", read(&given.words()).ranges), format!("{given:?}"));
    }
}
