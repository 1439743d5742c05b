//! The feature levels that this release knows. `kontiki_engine::level` explains how a cluster agrees on one.

/// The first release that supports each level, beginning with level 1. Level 0 stands for the releases without levels.
const FIRST_RELEASES: [&str; 1] = ["0.1.4"];

/// The highest feature level that this release supports. It also supports all lower ones.
pub const SUPPORTED_LEVEL: u32 = FIRST_RELEASES.len() as u32;

/// Names the releases that support a level, for a message: `0.1.4 or later`.
#[must_use]
pub fn releases_supporting(level: u32) -> String {
    match level.checked_sub(1).map(|position| FIRST_RELEASES.get(position as usize)) {
        None => "any release".to_owned(),
        Some(Some(release)) => format!("{release} or later"),
        Some(None) => format!("a release after {}", env!("CARGO_PKG_VERSION")),
    }
}

/// The highest level that a release such as `0.1.3` supports, as far as this release knows. `None` if that is not a version.
#[must_use]
pub fn level_of_release(release: &str) -> Option<u32> {
    let numbers = |release: &str| -> Option<[u32; 3]> {
        let numbers: Option<Vec<u32>> = release.split('.').map(|number| number.parse().ok()).collect();
        numbers?.try_into().ok()
    };
    let release = numbers(release)?;
    Some(FIRST_RELEASES.iter().filter(|first| numbers(first) <= Some(release)).count() as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_release_supports_the_newest_level_and_earlier_ones_do_not() {
        assert_eq!(level_of_release(env!("CARGO_PKG_VERSION")), Some(SUPPORTED_LEVEL));
        assert_eq!(["0.1.3", "0.1.10", "0.1", "0.1.x"].map(level_of_release), [Some(0), Some(1), None, None]);
    }
}
