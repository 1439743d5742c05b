//! Planted bugs: the same switch as `kontiki_raft::planted`, for this crate and `kontiki-kv`, which do not
//! depend on Raft.
//!
//! Only tests turn on the cargo feature `planted`. Without it, `planted` is the constant `false`, and the program
//! contains none of this. With it, only builds with debug assertions compile.

#[cfg(all(feature = "planted", not(debug_assertions)))]
compile_error!("the `planted` feature injects bugs for testing, so it requires a build with debug assertions");

/// Always false in this build: no bug is planted.
#[cfg(not(feature = "planted"))]
#[must_use]
#[inline]
pub const fn planted(_bug: u8) -> bool {
    false
}

#[cfg(feature = "planted")]
mod switch {
    use std::cell::Cell;

    thread_local! {
        /// Zero if no bug is planted.
        static PLANTED: Cell<u8> = Cell::new(from_environment());
    }

    fn from_environment() -> u8 {
        std::env::var("KONTIKI_PLANTED").map_or(0, |number| number.parse().expect("KONTIKI_PLANTED is a bug's number"))
    }

    /// True if this bug is planted on this thread.
    #[must_use]
    pub fn planted(bug: u8) -> bool {
        PLANTED.get() == bug
    }

    /// Plants this bug on this thread, instead of any other. Zero plants none.
    pub fn plant(bug: u8) {
        PLANTED.set(bug);
    }
}

#[cfg(feature = "planted")]
pub use switch::{plant, planted};

/// The planted bugs of this crate. `cargo xtask reference` copies their doc comments to
/// `crates/sim/tests/planted-bugs.md`.
pub(crate) mod bug {
    // Described in `kontiki-log`.
    pub const FAILED_SYNC_REPEATED: u8 = 46;
}
