//! The signals that end the demo.

use kontiki_cli::process::{Signals, SystemError};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals that end the demo.
pub struct Endings {
    signals: Signals,
    /// The terminal was closed.
    hangup: Option<Signal>,
}

impl Endings {
    /// From now on, these signals no longer end the process.
    pub fn listen() -> Result<Endings, SystemError> {
        let signals = Signals::listen()?;
        let hangup = if survives_hangup() { None } else { signal(SignalKind::hangup()).ok() };
        Ok(Endings { signals, hangup })
    }

    /// Waits for the next one. This function is cancel-safe.
    pub async fn next(&mut self) {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.signals.next() => {}
            _ = hangup => {}
        }
    }
}

/// True if the process should continue after its terminal is closed, as with `nohup`. The signal is then ignored.
fn survives_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_none_or(|mask| mask & 1 != 0) // SIGHUP is signal 1, so it has the lowest bit
}
