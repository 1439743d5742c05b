//! The mark that lets a restore with `--repeatable` know that it is done, and that a member removes.

use std::fs;
use std::path::Path;

/// The file in a data directory with the hash of the command line that has restored it, for `--repeatable`.
pub const COMMAND_FILE: &str = "member/.restore-command";

/// The chart sets this for the members once its init container is gone. The same restore must then no longer count as done:
/// after a later disaster, it would leave the damaged data in place.
const FINISHED: &str = "KONTIKI_RESTORE_FINISHED";

/// Ends the time in which a restore with `--repeatable` can be repeated, if the environment says so.
pub fn end_repetition(data_dir: &Path) {
    let path = data_dir.join(COMMAND_FILE);
    if std::env::var_os(FINISHED).is_some_and(|value| value == "true")
        && let Err(error) = fs::remove_file(&path)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        tracing::warn!(
            %error,
            path = %path.display(),
            "cannot remove the marker file left by the last restore; delete it manually"
        );
    }
}
