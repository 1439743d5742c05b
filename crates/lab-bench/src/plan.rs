//! Checks the command line and turns it into a plan for a run.

use std::time::Duration;

use bytes::Bytes;
use kontiki_cli::Failure;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::Format;
use kontiki_lab_load::Operation;
use kontiki_lab_load::etcd::arrivals::Spacing;
use kontiki_lab_load::etcd::keys::KeySpace;
use kontiki_lab_load::etcd::stamp::STAMP;
use kontiki_world::Random;
use serde::Serialize;

use super::args::BenchArgs;

const SECONDS: f64 = 10.0;
const WARMUP: f64 = 1.0;
/// Largest default number of connections.
const CONNECTIONS: usize = 8;
/// Longest run in seconds. The clock of a run cannot count further.
const SECONDS_MAX: f64 = 1e6;
/// Highest rate of an open loop.
const RATE_MAX: f64 = 1e7;

/// Why a command line cannot be used, and what to change.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum BadInput {
    #[error("--clients is 0; use 1 or more")]
    NoClients,
    #[error("--connections is 0; use 1 or more, or omit the flag")]
    NoConnections,
    #[error(
        "--connections {connections} is greater than --clients {clients}, so some connections would be unused; lower \
         --connections"
    )]
    IdleConnections { connections: usize, clients: usize },
    #[error("{flag} {value}: must be greater than 0 and at most {most}")]
    NotPositive { flag: &'static str, value: f64, most: f64 },
    #[error("--warmup {0}: must be between 0 and 1000000 seconds")]
    Warmup(f64),
    #[error("--total is 0; use 1 or more, or set --seconds instead")]
    NoOperations,
    #[error("--keys is 0; use 1 or more")]
    NoKeys,
    #[error(
        "--prefix is empty: the benchmark writes keys and --cleanup deletes them, so the keys need a dedicated prefix"
    )]
    NoPrefix,
    #[error(
        "--key-size {size} is too small: {keys} numbered keys with the prefix {prefix:?} need {least} bytes; raise \
         --key-size, or lower --keys"
    )]
    KeySize { size: usize, prefix: String, keys: u64, least: usize },
    #[error("--key-size {0} is too long for a request; use 65536 or less")]
    LongKeys(usize),
    #[error("--value-size {0} is too small: each value must hold a timestamp for the watchers; use {STAMP} or more")]
    NoRoomForStamp(usize),
    #[error("--reads {0}: must be a percentage from 0 to 100")]
    Reads(u8),
    #[error("--limit is 0: every response would contain all keys; use 1 or more")]
    NoLimit,
    #[error("--watchers is 0; use 1 or more, or run `kontiki bench put`")]
    NoWatchers,
    #[error("--write-out: the report can only be printed as simple or json")]
    Form,
    #[error(
        "--pids and `bench tenants` need the CPU time and memory of other processes, which can be measured only on \
         Linux"
    )]
    PidsNeedLinux,
    #[error(
        "--pids: process {0} does not exist on this machine, or this user cannot read its statistics; pass the process \
         IDs of local servers"
    )]
    NoProcess(u32),
    #[error(
        "--target-leader: none of {0} is the leader; add the leader to --endpoints (`kontiki ctl endpoint status \
         --cluster` shows it)"
    )]
    LeaderNotNamed(String),
    #[error(
        "cannot use {endpoint}: {reason}; start a member at that address, pass other addresses with --endpoints, or \
         authenticate with --user"
    )]
    Unreachable { endpoint: String, reason: String },
    #[error(
        "{0} is a store of a sharded cluster; use `kontiki bench shards --running` to benchmark it, or `kontiki \
         ranges` to administer it"
    )]
    ShardedStore(String),
    #[error("--disk {path}: {reason}; specify a writable directory")]
    Disk { path: String, reason: String },
    #[error("--hgrm {path}: {reason}; specify a writable file")]
    Hgrm { path: String, reason: String },
}

impl From<BadInput> for Failure {
    fn from(problem: BadInput) -> Failure {
        match problem {
            BadInput::Unreachable { .. } | BadInput::LeaderNotNamed(_) => Failure::connection(problem.to_string()),
            _ => Failure::arguments(problem.to_string()),
        }
    }
}

/// A valid run. The names of the fields appear in the report.
#[derive(Clone, Debug, Serialize)]
pub struct Plan {
    pub operation: Operation,
    pub endpoints: Vec<String>,
    pub target_leader: bool,
    pub clients: usize,
    pub connections: usize,
    pub seconds: Option<f64>,
    pub total: Option<u64>,
    pub warmup_seconds: f64,
    /// Operations per second of an open loop. None for a closed loop.
    pub rate: Option<f64>,
    pub arrivals: Option<Spacing>,
    pub keys: u64,
    pub key_size: usize,
    pub value_size: usize,
    pub sequential: bool,
    pub seed: u64,
    pub prefix: String,
    pub limit: Option<u32>,
    pub reads_percent: Option<u8>,
    pub watchers: Option<usize>,
}

impl Plan {
    /// Checks the words.
    pub fn settle(args: &BenchArgs) -> Result<Plan, BadInput> {
        if args.clients == 0 {
            return Err(BadInput::NoClients);
        }
        let connections = args.connections.unwrap_or(CONNECTIONS.min(args.clients));
        match connections {
            0 => return Err(BadInput::NoConnections),
            more if more > args.clients => {
                return Err(BadInput::IdleConnections { connections, clients: args.clients });
            }
            _ => {}
        }
        check_time(args)?;
        check_keys(args)?;
        check_operation(args)?;
        let only = |operation| args.operation == operation;
        Ok(Plan {
            operation: args.operation,
            endpoints: args.settings.endpoints.clone(),
            target_leader: args.target_leader,
            clients: args.clients,
            connections,
            seconds: args.seconds.or(args.total.is_none().then_some(SECONDS)),
            total: args.total,
            warmup_seconds: args.warmup.unwrap_or(if args.total.is_some() { 0.0 } else { WARMUP }),
            rate: args.rate,
            arrivals: args.rate.map(|_| args.arrivals),
            keys: args.keys,
            key_size: args.key_size,
            value_size: args.value_size,
            sequential: args.sequential,
            seed: args.seed,
            prefix: args.prefix.clone(),
            limit: args.operation.lists().then_some(args.limit),
            reads_percent: only(Operation::Mixed).then_some(args.reads),
            watchers: only(Operation::Watch).then_some(args.watchers),
        })
    }

    /// The keys.
    pub fn key_space(&self) -> KeySpace {
        KeySpace {
            prefix: self.prefix.clone(),
            size: self.key_size,
            count: self.keys,
            sequential: self.sequential,
            seed: self.seed,
        }
    }

    /// The value to write: bytes that cannot be compressed, and are the same for the same seed.
    pub fn value(&self) -> Bytes {
        let mut random = Random::new(self.seed);
        (0..self.value_size).map(|_| random.next_u64().to_le_bytes()[0]).collect()
    }

    /// Duration of the warm-up.
    pub fn warmup(&self) -> Duration {
        Duration::from_secs_f64(self.warmup_seconds)
    }

    /// Duration of the measurement, if it is limited.
    pub fn duration(&self) -> Option<Duration> {
        self.seconds.map(Duration::from_secs_f64)
    }
}

/// True if the report is printed as JSON.
pub fn as_json(context: &Context) -> Result<bool, Failure> {
    match context.settings.format()? {
        Format::Simple => Ok(false),
        Format::Json => Ok(true),
        Format::Fields | Format::Protobuf | Format::Table => Err(BadInput::Form.into()),
    }
}

/// Checks the flags for times and rates.
pub fn check_time(args: &BenchArgs) -> Result<(), BadInput> {
    for (flag, value, most) in [("--seconds", args.seconds, SECONDS_MAX), ("--rate", args.rate, RATE_MAX)] {
        match value {
            Some(value) if !(value > 0.0 && value <= most) => {
                return Err(BadInput::NotPositive { flag, value, most });
            }
            _ => {}
        }
    }
    match args.warmup {
        Some(warmup) if !(0.0..=SECONDS_MAX).contains(&warmup) => Err(BadInput::Warmup(warmup)),
        _ if args.total == Some(0) => Err(BadInput::NoOperations),
        _ => Ok(()),
    }
}

fn check_keys(args: &BenchArgs) -> Result<(), BadInput> {
    if args.keys == 0 {
        return Err(BadInput::NoKeys);
    }
    if args.prefix.is_empty() {
        return Err(BadInput::NoPrefix);
    }
    let (size, least) = (args.key_size, KeySpace::size_min(&args.prefix, args.keys));
    if size < least {
        return Err(BadInput::KeySize { size, prefix: args.prefix.clone(), keys: args.keys, least });
    }
    if size > usize::from(u16::MAX) + 1 {
        return Err(BadInput::LongKeys(size));
    }
    Ok(())
}

fn check_operation(args: &BenchArgs) -> Result<(), BadInput> {
    match args.operation {
        Operation::Range | Operation::List if args.limit == 0 => Err(BadInput::NoLimit),
        Operation::Mixed if args.reads > 100 => Err(BadInput::Reads(args.reads)),
        Operation::Watch if args.watchers == 0 => Err(BadInput::NoWatchers),
        Operation::Watch if args.value_size < STAMP => Err(BadInput::NoRoomForStamp(args.value_size)),
        _ if !args.pids.is_empty() && !kontiki_world::platform::current().is_linux() => Err(BadInput::PidsNeedLinux),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::command::parse;

    fn settle(line: &str) -> Result<Plan, BadInput> {
        Plan::settle(&parse(line).unwrap())
    }

    #[test]
    fn what_is_left_out_has_a_sensible_value() {
        let plan = settle("put").unwrap();
        assert_eq!((plan.clients, plan.connections, plan.seconds, plan.warmup_seconds), (64, 8, Some(10.0), 1.0));
        assert_eq!((plan.rate, plan.arrivals, plan.limit, plan.watchers), (None, None, None, None));
        let plan = settle("watch --clients 3 --total 100 --rate 50").unwrap();
        assert_eq!((plan.connections, plan.seconds, plan.warmup_seconds), (3, None, 0.0));
        assert_eq!((plan.arrivals, plan.watchers), (Some(Spacing::Fixed), Some(100)));
        assert_eq!(plan.value().len(), 256);
        assert_eq!(plan.key_space().key(9_999), "bench/00000000000000000000009999");
        assert_eq!(settle("put --key-size 10 --keys 10000").unwrap().key_space().key(9_999), "bench/9999");
    }

    #[test]
    fn bad_input_is_told_apart() {
        let not_positive = |flag, value, most| BadInput::NotPositive { flag, value, most };
        let short = BadInput::KeySize { size: 8, prefix: "bench/".into(), keys: 10_000, least: 10 };
        for (line, expected) in [
            ("put --clients 0", BadInput::NoClients),
            ("put --connections 0", BadInput::NoConnections),
            ("put --clients 2 --connections 3", BadInput::IdleConnections { connections: 3, clients: 2 }),
            ("put --seconds 0", not_positive("--seconds", 0.0, SECONDS_MAX)),
            ("put --rate 0", not_positive("--rate", 0.0, RATE_MAX)),
            ("put --rate inf", not_positive("--rate", f64::INFINITY, RATE_MAX)),
            ("put --warmup=-1", BadInput::Warmup(-1.0)),
            ("put --total 0", BadInput::NoOperations),
            ("put --keys 0", BadInput::NoKeys),
            ("put --prefix=", BadInput::NoPrefix),
            ("put --key-size 8", short),
            ("put --key-size 100000", BadInput::LongKeys(100_000)),
            ("range --limit 0", BadInput::NoLimit),
            ("mixed --reads 101", BadInput::Reads(101)),
            ("watch --watchers 0", BadInput::NoWatchers),
            ("watch --value-size 16", BadInput::NoRoomForStamp(16)),
        ] {
            assert_eq!(settle(line).unwrap_err(), expected, "{line}");
        }
        assert!(settle("put --rate nan").is_err());
    }

    #[test]
    fn an_error_says_what_to_do() {
        let text = settle("put --key-size 8").unwrap_err().to_string();
        assert_eq!(
            text,
            "--key-size 8 is too small: 10000 numbered keys with the prefix \"bench/\" need 10 bytes; raise \
             --key-size, or lower --keys"
        );
    }

    #[test]
    fn words_that_contradict_each_other_are_refused() {
        for line in ["put --sequential --random", "put --arrivals poisson", "stroll", "put --clients many"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
