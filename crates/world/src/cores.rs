//! The number of cores for which a process sizes its thread pools.

use std::sync::LazyLock;

const VARIABLE: &str = "KONTIKI_CORES";
const CORES_MAX: usize = 4_096;

/// The number of cores that this process may use. It respects CPU affinity and cgroup quotas, and the environment
/// variable `KONTIKI_CORES` overrides it. The value is read once.
#[must_use]
pub fn cores() -> usize {
    static CORES: LazyLock<usize> = LazyLock::new(|| {
        let detected = || std::thread::available_parallelism().map_or(1, usize::from);
        configured_cores().ok().flatten().unwrap_or_else(detected)
    });
    *CORES
}

/// The value of `KONTIKI_CORES`, if the variable is set and not empty.
///
/// # Errors
/// If the value is invalid. [`cores`] then ignores it.
pub fn configured_cores() -> Result<Option<usize>, InvalidCores> {
    parse(&std::env::var_os(VARIABLE).unwrap_or_default().to_string_lossy())
}

fn parse(text: &str) -> Result<Option<usize>, InvalidCores> {
    if text.trim().is_empty() {
        return Ok(None);
    }
    match text.trim().parse() {
        Ok(cores @ 1..=CORES_MAX) => Ok(Some(cores)),
        _ => Err(InvalidCores(text.to_owned())),
    }
}

/// `KONTIKI_CORES` is not a usable number of cores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidCores(String);

impl std::fmt::Display for InvalidCores {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{VARIABLE} must be a whole number from 1 to {CORES_MAX}, but is {:?}", self.0)
    }
}

impl std::error::Error for InvalidCores {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_positive_numbers_are_accepted() {
        assert_eq!(parse(" 16\r\n"), Ok(Some(16)));
        assert_eq!(parse(""), Ok(None));
        for text in ["0", "-1", "1.5", "500m", "100000"] {
            assert_eq!(parse(text), Err(InvalidCores(text.to_owned())));
        }
    }
}
