//! Where backups are kept: a directory, or a prefix in a bucket. All calls block.

use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

mod directory;
mod encrypted;
mod error;
mod generated;
mod interface;
mod memory;
mod s3;
mod subdirectory;
mod watchdog;

pub use encrypted::{Encrypted, Key};
pub use error::{Cause, DestinationError, InvalidSetting};
pub use generated::write_generated;
pub use interface::{Destination, Listing, PART};
pub use memory::Memory;
pub use s3::DestinationOptions;
pub use subdirectory::Subdirectory;
pub use watchdog::Watchdog;

use crate::host::RealThreads;

/// A directory counts as hanging if an operation makes no progress for this long. S3 has timeouts of its own.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(30);

/// Checks the settings of a destination, without changing it. `prefix` is what the names of the flags begin with.
pub fn open(
    address: &str,
    options: &DestinationOptions,
    prefix: &'static str,
) -> Result<Arc<dyn Destination>, InvalidSetting> {
    let plain = open_plain(address, options, prefix)?;
    Ok(Arc::new(Encrypted::new(plain, &options.age_key_file, prefix)?))
}

/// The path of a destination that is a directory. Direct access to it has no timeout, so this first checks that it responds.
pub fn responsive_directory(destination: &dyn Destination) -> Result<Option<PathBuf>, DestinationError> {
    let Some(directory) = destination.local("") else { return Ok(None) };
    match destination.list("") {
        Err(timeout @ DestinationError::Failed { cause: Cause::Interrupted(_), .. }) => Err(timeout),
        Ok(_) | Err(_) => Ok(Some(directory)),
    }
}

fn open_directory(path: &str) -> Arc<dyn Destination> {
    let directory = Arc::new(directory::Directory(path.into()));
    Arc::new(Watchdog::new(directory, Arc::new(RealThreads::default()), DIRECTORY_TIMEOUT))
}

fn open_plain(
    address: &str,
    options: &DestinationOptions,
    prefix: &'static str,
) -> Result<Arc<dyn Destination>, InvalidSetting> {
    let wrong = |problem: &str| InvalidSetting { flag: None, problem: problem.to_owned() };
    let address = address.trim();
    match address.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("s3") => Ok(Arc::new(s3::S3::open(rest, options, prefix)?)),
        Some(("file", path)) if path.starts_with('/') => Ok(open_directory(path)),
        Some(_) => Err(wrong(&format!(
            "must be a directory or s3://BUCKET/PREFIX. Specify the URL of an S3 service with --{prefix}s3-endpoint"
        ))),
        None if address.to_lowercase().starts_with("s3:") => Err(wrong("must have the form s3://BUCKET/PREFIX")),
        None if address.is_empty() => Err(wrong("must not be empty")),
        None => match doubt(address).filter(|_| !Path::new(address).is_dir()) {
            Some(doubt) => Err(wrong(&format!(
                "{doubt}. To use a local directory with this exact name, create the directory first"
            ))),
            None => Ok(open_directory(address)),
        },
    }
}

/// Why an address was probably not meant as a directory. Backups in a directory of that name would be found by nobody,
/// and be lost with the machine.
pub fn doubt(address: &str) -> Option<String> {
    const SWITCHES: [&str; 15] = [
        "true", "false", "yes", "no", "on", "off", "0", "1", "none", "null", "nil", "<nil>", "disabled", "enabled", "-",
    ];
    let first = address.split('/').next().unwrap_or_default();
    let is_variable = |step: &str| {
        step.split('$').skip(1).any(|rest| rest.starts_with(|c: char| c.is_alphabetic() || "_{(".contains(c)))
            || step.matches('%').count() > 1
            || step.starts_with('%')
            || step.contains("{{")
    };
    let problem = if address.contains("://") {
        return None;
    } else if SWITCHES.contains(&address.to_lowercase().as_str()) || address == "<no value>" {
        "is not a backup destination: specify a directory or s3://BUCKET/PREFIX, or leave the value empty to disable \
         backups"
    } else if first.starts_with('~') || address.split('/').any(is_variable) {
        "contains an unexpanded variable or ~: specify the full path"
    } else if first.contains([':', '\\']) || address.starts_with("s3//") {
        "looks like a remote location: mount it and specify the local directory, or use s3://BUCKET/PREFIX"
    } else {
        return None;
    };
    Some(format!("{address:?} {problem}"))
}
