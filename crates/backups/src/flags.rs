//! The flags about backups that both stores have: those of a running store, and those of the commands.

use std::sync::Arc;
use std::time::Duration;

use kontiki_cli::settings::nearest::EMPTY_BACKUP_KEY;
use kontiki_cli::{ConfigError, Failure, value_error};

use crate::destination::{self, Destination, DestinationOptions, InvalidSetting};
use crate::scheduler::Schedule;
use crate::time::span_of;

const OF_S3: [&str; 4] = ["backup-s3-endpoint", "backup-s3-region", "backup-s3-style", "backup-s3-ca-file"];
const KEY_FILE: &str = "backup-age-key-file";
const TIMES: [&str; 3] = ["backup-interval", "backup-retention", "backup-changes-interval"];

/// The change log consists of tens of thousands of files, and in S3 the listing of each thousand costs money.
const S3_GAP_CHECK_PAUSE: Duration = Duration::from_secs(600);

impl Schedule {
    /// Checks the flags `--backup-…`. `text` gives the value of a flag or its default. None if there are no backups.
    pub fn settle(
        text: &dyn Fn(&str) -> String,
        is_set: &dyn Fn(&str) -> bool,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Schedule>, ConfigError> {
        let span = |flag| span_of(&text(flag)).map_err(|problem| value_error(flag, problem));
        let interval = span(TIMES[0])?;
        let age = span(TIMES[1])?;
        let changes = span(TIMES[2])?;
        if interval < Duration::from_secs(1) {
            return Err(value_error("backup-interval", "must be at least 1s. To disable backups, omit --backup-to"));
        }
        let address = &text("backup-to");
        let mut unused = |flags: &[&str], reason: &str| {
            let given = flags.iter().filter(|flag| is_set(flag));
            warnings.extend(given.map(|flag| format!("--{flag} has no effect, because --backup-to {reason}")));
        };
        if address.is_empty() {
            unused(&[&TIMES[..], &["backup-by", KEY_FILE], &OF_S3].concat(), "is not set");
            return Ok(None);
        }
        if is_set(KEY_FILE) && text(KEY_FILE).is_empty() {
            return Err(value_error(KEY_FILE, EMPTY_BACKUP_KEY));
        }
        let [endpoint, region, style, ca_file] = OF_S3.map(text);
        let destination = destination::open(
            address,
            &DestinationOptions { endpoint, region, style, ca_file, age_key_file: text(KEY_FILE) },
            "backup-",
        );
        let destination = destination.and_then(|destination| destination.check_writable().map(|()| destination));
        let destination = destination.map_err(|InvalidSetting { flag, problem }| {
            let full = OF_S3.into_iter().chain([KEY_FILE]).find(|full| full.strip_prefix("backup-") == flag);
            value_error(full.unwrap_or("backup-to"), problem)
        })?;
        if destination.local("").is_some() {
            unused(&OF_S3, "is a directory");
        }
        warnings.extend(
            destination::doubt(address)
                .map(|doubt| format!("--backup-to refers to an existing directory, but {doubt}")),
        );
        let data_dir = Some(text("data-dir")).filter(|dir| !dir.is_empty());
        if destination.local("").zip(data_dir).is_some_and(|(directory, data_dir)| directory.starts_with(data_dir)) {
            warnings.push(
                "--backup-to is inside --data-dir, so losing the data directory also loses the backups".to_owned(),
            );
        }
        if destination.local("").is_some_and(|directory| std::path::Path::new(&text(KEY_FILE)).starts_with(directory)) {
            warnings.push(format!(
                "--{KEY_FILE} is inside --backup-to, so anyone with access to the backups can decrypt them"
            ));
        }
        if !age.is_zero() && age < interval {
            let [interval, age] = [TIMES[0], TIMES[1]].map(text);
            warnings.push(format!(
                "--backup-retention ({age}) is shorter than --backup-interval ({interval}), so only the two newest \
                 backups are kept. Note that the unit m means minutes; use d for days"
            ));
        }
        let retention = (!age.is_zero()).then(|| Schedule::retention_for(age, interval));
        let gap_check_pause = if destination.local("").is_some() { Duration::ZERO } else { S3_GAP_CHECK_PAUSE };
        Ok(Some(Schedule {
            gap_check_pause,
            destination,
            interval,
            retention,
            changes_interval: Some(changes).filter(|changes| !changes.is_zero()),
        }))
    }
}

/// How a command reaches a destination.
#[derive(clap::Args, Debug)]
pub struct DestinationArgs {
    /// Endpoint URL of the S3 service [default: AWS_ENDPOINT_URL, or Amazon S3]
    #[arg(long, alias = "backup-s3-endpoint", value_name = "URL")]
    s3_endpoint: Option<String>,
    /// Region of the S3 bucket [default: AWS_REGION, or us-east-1]
    #[arg(long, alias = "backup-s3-region", value_name = "REGION")]
    s3_region: Option<String>,
    /// S3 addressing style: path (bucket name in the URL path), host (bucket name in the host name), or auto (host for
    /// Amazon S3, path otherwise) [default: auto]
    #[arg(long, alias = "backup-s3-style", value_name = "STYLE")]
    s3_style: Option<String>,
    /// File with the CA certificates used to verify the S3 service [default: the system's CA certificates]
    #[arg(long, alias = "backup-s3-ca-file", value_name = "FILE")]
    s3_ca_file: Option<String>,
    /// Key file, created by age-keygen, used to encrypt and decrypt the backups
    #[arg(long, alias = KEY_FILE, value_name = "FILE")]
    age_key_file: Option<String>,
}

impl DestinationArgs {
    /// `in_file` gives what a settings file has for a flag that is not given.
    pub fn options(&self, in_file: &dyn Fn(&str) -> String) -> DestinationOptions {
        let value = |given: &Option<String>, key: &str| given.clone().unwrap_or_else(|| in_file(key));
        DestinationOptions {
            endpoint: value(&self.s3_endpoint, OF_S3[0]),
            region: value(&self.s3_region, OF_S3[1]),
            style: value(&self.s3_style, OF_S3[2]),
            ca_file: value(&self.s3_ca_file, OF_S3[3]),
            age_key_file: value(&self.age_key_file, KEY_FILE),
        }
    }
}

/// Opens the destination that a command was given with this flag. Commands write to `--to`, and only read from `--from`.
pub fn open(flag: &str, address: &str, options: &DestinationOptions) -> Result<Arc<dyn Destination>, Failure> {
    let invalid = |setting: InvalidSetting| {
        Failure::arguments(format!("--{}: {}", setting.flag.unwrap_or(flag), setting.problem))
    };
    let destination = destination::open(address, options, "").map_err(invalid)?;
    if flag == "to" {
        destination.check_writable().map_err(invalid)?;
    }
    Ok(destination)
}
