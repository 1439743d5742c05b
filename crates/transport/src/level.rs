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

/// The version of a Kontiki release, such as `0.1.3`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(pub [u32; 3]);

impl Release {
    /// `None` if the text is not three numbers with dots between them.
    #[must_use]
    pub fn parse(text: &str) -> Option<Release> {
        let numbers: Option<Vec<u32>> = text.split('.').map(|number| number.parse().ok()).collect();
        numbers?.try_into().ok().map(Release)
    }

    /// The release that is running.
    #[must_use]
    pub fn current() -> Release {
        Release::parse(env!("CARGO_PKG_VERSION")).expect("the workspace's version has three numbers")
    }

    /// The highest level that the release supports, as far as the current release knows.
    #[must_use]
    pub fn level(self) -> u32 {
        FIRST_RELEASES.iter().filter(|first| Release::parse(first) <= Some(self)).count() as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_release_supports_the_newest_level_and_earlier_ones_do_not() {
        assert_eq!(Release::current().level(), SUPPORTED_LEVEL);
        let levels = ["0.1.3", "0.1.10", "0.1", "0.1.x"].map(|text| Release::parse(text).map(Release::level));
        assert_eq!(levels, [Some(0), Some(1), None, None]);
    }
}
