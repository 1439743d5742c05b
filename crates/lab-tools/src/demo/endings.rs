//! The signals that end the demo.

use kontiki_cli::process::{Signals, SystemError};
use kontiki_world::platform;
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
        // Under `nohup` the demo continues after its terminal is closed.
        let hangup = if platform::current().ignores_hangup() { None } else { signal(SignalKind::hangup()).ok() };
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
