//! Which build of Kontiki this is.

use std::sync::OnceLock;

/// Kontiki's own version.
pub const NUMBER: &str = env!("CARGO_PKG_VERSION");

/// It is not a constant of this crate, because every commit would then build all commands again.
static COMMIT: OnceLock<&str> = OnceLock::new();

/// The program calls this before anything else.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// The commit from which the program was built, followed by `-dirty` if the sources had changes.
pub fn commit() -> &'static str {
    COMMIT.get().unwrap_or(&"unknown")
}
