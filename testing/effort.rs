//! How much work the tests do, and whether they may measure real time. Test programs include this file with `#[path]`.
//!
//! `cargo test` has to be quick and has to pass on a busy machine. The release checks run alone, and set
//! `KONTIKI_TESTS=thorough` to run the same tests at full size and with their real time limits.
#![allow(dead_code, reason = "each test program uses a part of this file")]

use std::time::Duration;

/// On a busy machine, a time limit only turns a hang into a failure.
const HANG: Duration = Duration::from_secs(60);

/// True in the release checks.
pub fn is_thorough() -> bool {
    match std::env::var_os("KONTIKI_TESTS") {
        None => false,
        Some(value) if value == "thorough" => true,
        // A misspelled value must not silently weaken the release checks.
        Some(value) => panic!("KONTIKI_TESTS is {value:?}: set it to \"thorough\" or leave it unset"),
    }
}

/// The number of seeds, keys or rounds of a test.
pub fn size<T>(quick: T, thorough: T) -> T {
    if is_thorough() { thorough } else { quick }
}

/// A limit on wall-clock time that the product keeps on an idle machine. Only the release checks enforce it.
pub fn time_limit(on_idle_machine: Duration) -> Duration {
    if is_thorough() { on_idle_machine } else { on_idle_machine.max(HANG) }
}
