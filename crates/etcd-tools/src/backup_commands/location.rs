//! The flags that say where the backups are.

use std::path::Path;
use std::sync::Arc;

use clap::Args;
use kontiki_backups::destination::{Destination, DestinationOptions, responsive_directory};
use kontiki_backups::flags::{self, DestinationArgs};
use kontiki_cli::Failure;
use kontiki_cli::file_kinds::{refuse_ranges_backup, refuse_store_dir};
use kontiki_etcd_member::flags::Settings;

// How to reach the destination.
#[derive(Args, Debug)]
pub struct LocationFlags {
    /// Configuration file of a member. Supplies defaults for the backup destination, the S3 options and the member
    /// flags
    #[arg(long, value_name = "FILE")]
    config_file: Option<String>,
    #[command(flatten)]
    destination: DestinationArgs,
}

/// Where the backups are.
pub struct Location {
    /// The flag with the address.
    flag: &'static str,
    /// A directory, or s3://BUCKET/PREFIX.
    pub address: String,
    options: DestinationOptions,
    /// The member's settings file, if one was given.
    pub file: Option<Settings>,
}

impl LocationFlags {
    /// Joins the flags and the settings file. `address` is the value of `flag`.
    pub fn settle(&self, flag: &'static str, address: Option<&String>) -> Result<Location, Failure> {
        let read = |path: &String| {
            let mut settings = Settings::defaults();
            settings.read_file(path).map(|()| settings).map_err(|error| Failure::arguments(error.to_string()))
        };
        let file = self.config_file.as_ref().map(read).transpose()?;
        let value = |given: Option<&String>, key: &str| {
            given.cloned().or_else(|| Some(file.as_ref()?.text(key).to_owned())).unwrap_or_default()
        };
        if address.is_none() && value(None, "backup-to").is_empty() {
            return Err(Failure::arguments(format!(
                "the configuration file does not set backup-to: specify the backup destination with --{flag}"
            )));
        }
        let options = self.destination.options(&|key| value(None, key));
        Ok(Location { flag, address: value(address, "backup-to"), options, file })
    }
}

impl Location {
    /// Opens the destination, or another address with the same settings.
    pub fn open(&self, address: &str) -> Result<Arc<dyn Destination>, Failure> {
        let destination = flags::open(self.flag, address, &self.options)?;
        if responsive_directory(&*destination).map_err(Failure::caused_by)?.is_some() {
            refuse_store_dir(Path::new(address))?;
            refuse_ranges_backup(Path::new(address))?;
        }
        // Both stores may share a destination. A command that writes may be the first one of the etcd store there.
        let directories = if self.flag == "from" {
            destination.list("").map(|listed| listed.directories).unwrap_or_default()
        } else {
            Vec::new()
        };
        if crate::other_store::is_of_sharded_store(address, &directories) {
            let text = format!("{address} contains backups of a sharded store, but this command is for the etcd store");
            return Err(Failure::error(text).advising(Some("Use `kontiki ranges backups`.".to_owned())));
        }
        Ok(destination)
    }
}
