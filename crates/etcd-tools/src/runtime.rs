//! The runtime of a command.

use kontiki_cli::Failure;
use tokio::runtime::{Builder, Runtime};

/// A runtime on the calling thread.
pub fn runtime() -> Result<Runtime, Failure> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Failure::io(format!("cannot start the async runtime: {error}")))
}
