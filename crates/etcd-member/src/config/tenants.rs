//! The flags `--tenant-…`.

use std::ops::RangeInclusive;
use std::time::Duration;

use kontiki_cli::url::Url;
use kontiki_cli::{ConfigError, units, value_error};

use crate::flags::Settings;

/// The lower bound keeps a tenant open between the requests of one client operation.
const IDLE_TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(365 * 24 * 60 * 60);

/// What a member gives to its tenants.
#[derive(Clone, Debug)]
pub struct TenantSettings {
    /// The ports for those that have one of their own.
    pub ports: Option<RangeInclusive<u16>>,
    /// Their budget of memory.
    pub memory_bytes: u64,
    /// The budget of each for its requests and responses.
    pub request_memory_bytes: usize,
    /// How long an unused tenant stays open.
    pub idle_timeout: Duration,
}

impl TenantSettings {
    pub fn settle(settings: &Settings) -> Result<TenantSettings, ConfigError> {
        let memory = units::size::<{ 16 << 20 }, { 1 << 44 }>(settings.text("tenant-memory"));
        let memory_bytes = memory.map_err(|problem| value_error("tenant-memory", problem))?;
        let request_memory = units::size::<{ 16 << 20 }, { 1 << 44 }>(settings.text("tenant-request-memory"));
        let request_memory = request_memory.map_err(|problem| value_error("tenant-request-memory", problem))?;
        let idle_timeout = settings.duration("tenant-idle-timeout");
        if !IDLE_TIMEOUTS.contains(&idle_timeout) {
            let problem = format!("{idle_timeout:?} is out of range: it must be between 1s and 8760h (one year)");
            return Err(value_error("tenant-idle-timeout", problem));
        }
        let text = settings.text("tenant-ports").trim();
        let wrong = || {
            value_error(
                "tenant-ports",
                format!("{text:?} is not a valid port range: use FIRST-LAST, for example 24000-24999"),
            )
        };
        Ok(TenantSettings {
            ports: (!text.is_empty()).then(|| range(text).ok_or_else(wrong)).transpose()?,
            memory_bytes,
            request_memory_bytes: usize::try_from(request_memory).unwrap_or(usize::MAX),
            idle_timeout,
        })
    }

    /// Refuses a range that has one of the member's own ports.
    pub fn check_apart<'a>(&self, mut own: impl Iterator<Item = &'a Url>) -> Result<(), ConfigError> {
        let inside =
            own.find(|url| !url.is_path() && self.ports.as_ref().is_some_and(|ports| ports.contains(&url.port)));
        inside.map_or(Ok(()), |url| {
            Err(value_error(
                "tenant-ports",
                format!(
                    "the range includes the port of {url}, on which this member already listens: choose a different \
                     range"
                ),
            ))
        })
    }
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-')?;
    let (first, last) = (first.trim().parse().ok()?, last.trim().parse().ok()?);
    (1..=last).contains(&first).then_some(first..=last)
}
