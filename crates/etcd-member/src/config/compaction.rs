//! Reads `--auto-compaction-mode` and `--auto-compaction-retention`.

use std::fmt;
use std::time::Duration;

use kontiki_cli::goflags::duration_of;

use crate::flags::value::integer_of;
use crate::flags::{ConfigError, Settings, choice, value_error};

/// When old revisions are compacted automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// Never.
    Off,
    /// Compact revisions that are older than this.
    Periodic(Duration),
    /// Keep this number of revisions.
    Revision(i64),
}

impl AutoCompaction {
    /// Reads the flags.
    pub fn settle(settings: &Settings) -> Result<AutoCompaction, ConfigError> {
        let mode = choice(settings, "auto-compaction-mode", &["periodic", "revision"])?;
        auto(mode, settings.text("auto-compaction-retention"))
    }
}

/// In the periodic mode, a number without a unit means hours.
fn auto(mode: &str, retention: &str) -> Result<AutoCompaction, ConfigError> {
    let flag = "auto-compaction-retention";
    // etcd reads this number as a decimal one. As an octal one, 010 would remove history two hours early.
    let number = retention.parse().ok().or_else(|| integer_of(retention));
    if retention.is_empty() || number == Some(0) {
        return Ok(AutoCompaction::Off);
    }
    match (mode, number) {
        (_, Some(number)) if number < 0 => Err(value_error(flag, "must not be negative")),
        ("revision", Some(revisions)) => Ok(AutoCompaction::Revision(revisions)),
        ("revision", None) => Err(value_error(flag, format!("{retention:?} is not a number of revisions"))),
        (_, Some(hours)) => match u64::try_from(hours).ok().and_then(|hours| hours.checked_mul(3600)) {
            Some(seconds) => Ok(AutoCompaction::Periodic(Duration::from_secs(seconds))),
            None => Err(value_error(flag, format!("a retention period of {hours} hours is too long"))),
        },
        (_, None) => {
            let time =
                duration_of(retention).map_err(|expected| value_error(flag, format!("{retention:?}: {expected}")))?;
            Ok(if time.is_zero() { AutoCompaction::Off } else { AutoCompaction::Periodic(time) })
        }
    }
}

impl fmt::Display for AutoCompaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AutoCompaction::Off => f.write_str("off"),
            AutoCompaction::Periodic(time) => write!(f, "{} s", time.as_secs()),
            AutoCompaction::Revision(revisions) => write!(f, "{revisions} revisions"),
        }
    }
}
