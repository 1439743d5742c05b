//! The token with which commands on a member's machine administer that member, given only its configuration file.
//!
//! Whoever can read the file can also change the member's data, so the token grants nothing new. It changes at every start, and
//! the server accepts it only from its own machine, so a copy of the directory does not give access.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// The file in a data directory.
pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("member/local-token")
}

/// Removes the file when it is dropped.
pub(crate) struct LocalTokenFile(PathBuf);

impl LocalTokenFile {
    /// Also returns the token, unless it cannot be written. A member with a full disk must still start.
    pub(crate) fn create(data_dir: &Path) -> (LocalTokenFile, Option<String>) {
        let path = path(data_dir);
        let token = write_new(&path).inspect_err(|error| {
            tracing::warn!(%error, path = %path.display(), "cannot write the token file that local commands use when \
                                                            they are run with --config-file");
        });
        (LocalTokenFile(path), token.ok())
    }
}

impl Drop for LocalTokenFile {
    fn drop(&mut self) {
        drop(std::fs::remove_file(&self.0)); // the token is useless once the server has stopped
    }
}

fn write_new(path: &Path) -> io::Result<String> {
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(io::Error::other)?;
    let token = format!("{:032x}", u128::from_be_bytes(random));
    // A file from an earlier start may have got other permissions. If it stays, creating the new one fails.
    drop(std::fs::remove_file(path));
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?.write_all(token.as_bytes())?;
    Ok(token)
}
