//! Divides the memory that the store can use: among `--memory-bytes`, `--cache-bytes`, requests and reads.

use kontiki_cli::units::shown;
use kontiki_shards::{RESPONSE_BYTES_MAX, Settings};
use kontiki_world::platform::MemoryLimit;

/// What a busy store needs besides its cache and its unflushed writes (docs/hardware.md).
const BASE_BYTES: u64 = 160 << 20;
/// Unflushed writes can take this multiple of `--memory-bytes` while the disk is behind.
const WRITE_FACTOR: u64 = 4;
/// By default, the cache and the unflushed writes each take at most an eighth of the memory.
const DEFAULT_DIVISOR: u64 = 8;
/// The largest request and the largest response must fit, beside those of other clients.
const REQUEST_BYTES_MIN: u64 = 64 << 20;

/// The memory flags that the operator has set, and the limit that they must fit.
#[derive(Clone, Copy, Debug)]
pub struct MemoryPlan {
    pub memory_flag: Option<u64>,
    pub cache_flag: Option<u64>,
    pub limit: Option<MemoryLimit>,
}

impl MemoryPlan {
    pub fn memory_bytes(&self) -> u64 {
        self.memory_flag.unwrap_or_else(|| self.fit(Settings::default().memory_bytes, DEFAULT_DIVISOR * WRITE_FACTOR))
    }

    pub fn cache_bytes(&self) -> u64 {
        self.cache_flag.unwrap_or_else(|| self.fit(Settings::default().cache_bytes as u64, DEFAULT_DIVISOR))
    }

    /// For large requests and responses. Each is copied about twice while it is served.
    pub fn request_bytes(&self) -> usize {
        let share = usize::try_from(self.fit(u64::MAX, 8).max(REQUEST_BYTES_MIN)).unwrap_or(usize::MAX);
        // One client gets three quarters, and the response to the largest read must fit into those.
        share.max(self.read_bytes().min(RESPONSE_BYTES_MAX) / 2 * 3)
    }

    /// For the results of large reads, before they become responses.
    pub fn read_bytes(&self) -> usize {
        let above_a_gibibyte = self.limit.map_or(0, |limit| limit.bytes().saturating_sub(1 << 30));
        usize::try_from(self.fit(u64::MAX, 16).max(above_a_gibibyte / 4)).unwrap_or(usize::MAX)
    }

    fn fit(&self, default: u64, divisor: u64) -> u64 {
        self.limit.map_or(default, |limit| default.min(limit.share(divisor)))
    }

    /// Why the store must not start: the flags alone exceed the limit.
    pub fn refusal(&self) -> Option<String> {
        let wanted = self.memory_flag.unwrap_or_default() + self.cache_flag.unwrap_or_default();
        let limit = self.limit.filter(|limit| wanted > limit.bytes())?;
        Some(format!("--memory-bytes and --cache-bytes add up to {}, but {limit}: reduce them", shown(wanted)))
    }

    /// A warning if the store can start, but could run out of memory under load.
    pub fn warning(&self) -> Option<String> {
        let needed = self.cache_bytes() + WRITE_FACTOR * self.memory_bytes() + BASE_BYTES;
        let limit = self.limit.filter(|limit| needed > limit.bytes() && self.refusal().is_none())?;
        Some(format!(
            "under load, this store can need {}MiB of memory, but {limit}: provide more memory, or reduce \
             --cache-bytes or --memory-bytes",
            needed >> 20
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn in_container(mebibytes: u64) -> MemoryPlan {
        MemoryPlan { memory_flag: None, cache_flag: None, limit: Some(MemoryLimit::Cgroup(mebibytes * MIB)) }
    }

    #[test]
    fn the_defaults_shrink_to_fit_a_small_container() {
        for (limit, memory, cache) in [(8_192, 64, 256), (2_048, 64, 256), (512, 16, 64), (320, 10, 40)] {
            let plan = in_container(limit);
            assert_eq!(plan.memory_bytes(), memory * MIB);
            assert_eq!(plan.cache_bytes(), cache * MIB);
            assert_eq!(plan.warning(), None);
        }
        assert_eq!(in_container(128).refusal(), None);
        assert!(in_container(128).warning().unwrap().contains("can need 192MiB"));
    }

    #[test]
    fn the_largest_read_can_always_be_sent() {
        for plan in (512..4_096).step_by(128).map(in_container) {
            assert!(plan.read_bytes().min(RESPONSE_BYTES_MAX) < plan.request_bytes() / 4 * 3, "{plan:?}");
        }
    }

    #[test]
    fn flags_are_checked_against_the_cgroup_limit() {
        let tight = MemoryPlan { cache_flag: Some(400 * MIB), ..in_container(512) };
        assert_eq!(tight.cache_bytes(), 400 * MIB);
        assert_eq!(tight.refusal(), None);
        assert!(tight.warning().unwrap().contains("can need 624MiB"));

        let excessive = MemoryPlan { memory_flag: Some(200 * MIB), ..tight };
        assert!(excessive.refusal().unwrap().contains("(cgroup) is only 512MiB"));
        assert_eq!(MemoryPlan { limit: None, ..excessive }.refusal(), None);
    }
}
