//! The parts of `kontiki doctor` that are the same for both stores.
//!
//! [`machine`] looks at this machine, and [`disks`] judges what it has seen. [`certificates`] does both for certificates. The result
//! is a list of [`finding`]s, which [`report`] prints.

pub mod certificates;
pub mod disks;
pub mod exposure;
pub mod finding;
pub mod machine;
pub mod memory;
pub mod mounts;
pub mod report;
pub mod words;

use std::path::PathBuf;
use std::pin::Pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kontiki_tls::ConnectorFiles;

use self::finding::Found;

/// What the checks must know about the process that runs on a machine.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// `member` or `store`.
    pub noun: &'static str,
    /// What to do about a slow disk, a full one, and a certificate that ends.
    pub faster_disk: &'static str,
    pub more_room: &'static str,
    pub renew: &'static str,
}

/// The command line of the doctor, as far as it applies to a sharded store.
#[derive(Clone, Debug)]
pub struct Referral {
    /// Empty if none are given.
    pub endpoints: Vec<String>,
    pub tls: ConnectorFiles,
    pub config_file: Option<String>,
    pub data_dir: Option<PathBuf>,
    pub machine_only: bool,
    pub timeout: Duration,
    pub slow_sync: Duration,
}

/// An examination that is under way.
pub type Examination = Pin<Box<dyn Future<Output = Result<Found, String>>>>;

/// Examines a sharded store for the doctor, which is a command of the etcd store and knows no other product.
#[derive(Clone, Copy, Debug)]
pub struct Specialist {
    /// True if the directory or the settings file is that of a store.
    pub recognises: fn(&Referral) -> bool,
    pub examine: fn(Referral) -> Examination,
}

/// The time of this machine, in seconds since 1970.
pub fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}
