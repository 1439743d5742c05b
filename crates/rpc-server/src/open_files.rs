//! The limit on the files that this process may have open.

use std::io;

use kontiki_world::platform;

/// Raises the limit of open files to the highest value that this process may have, as every Go program does when it
/// starts. The default (1024 on Linux, 256 on macOS) is too low for the clients of a large cluster. Returns the
/// new limit, or none if there is no limit.
///
/// Call this once, before the first port is opened. Child processes inherit the raised limit.
///
/// # Errors
/// If the system refuses, which is also logged. The limit then stays as it was, and the server can still be started.
pub fn raise_open_files_limit() -> io::Result<Option<u64>> {
    platform::current().raise_open_files_limit().inspect_err(|error| {
        tracing::warn!(%error, "cannot raise the open file limit; the current limit caps the number of client \
                                connections")
    })
}

/// How many files this process may have open now.
pub fn open_files_limit() -> usize {
    platform::open_files_limit().and_then(|files| files.try_into().ok()).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_raised_limit_is_the_one_in_force() {
        let most = raise_open_files_limit().unwrap();
        assert!(most.is_none_or(|most| open_files_limit() == most as usize));
        assert_eq!(raise_open_files_limit().unwrap(), most, "a second time changes nothing");
    }
}
