//! Divides the memory that a member can use. With 2 GiB or more, its storage has its usual sizes.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use kontiki_cli::MemoryLimit;
use kontiki_store::Tuning;

/// Below this limit, the usual buffers and a few busy connections would not fit.
const AMPLE_BYTES: u64 = 2 << 30;
/// No buffer shrinks below its size at this limit, because large entries and checkpoints must still fit.
const SMALLEST_BYTES: u64 = 512 << 20;

/// The allocator keeps freed memory for this many milliseconds. Its default is a second, in which several flooding tenants free
/// more than a small container can spare. So they do in 25 ms.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";
/// From this limit on, there is room for what the allocator keeps.
const DELAYED_PURGE_BYTES_MIN: u64 = 1 << 30;

/// In a small container, replaces this process with the same command, whose allocator returns freed memory at once. The allocator
/// reads its options only at the start. Call this before anything is read, because the configuration may come from a pipe.
pub fn restart_if_memory_is_scarce() {
    let is_scarce = MemoryLimit::current().is_some_and(|limit| limit.bytes() < DELAYED_PURGE_BYTES_MIN);
    if !is_scarce || std::env::var_os(PURGE_DELAY).is_some() {
        return;
    }
    let mut words = std::env::args_os();
    let name = words.next().unwrap_or_default();
    let failed = match std::env::current_exe() {
        Ok(program) => Command::new(program).arg0(name).args(words).env(PURGE_DELAY, "0").exec(),
        Err(error) => error,
    };
    eprintln!(
        "WARNING: cannot restart this process with {PURGE_DELAY}=0 to reduce its memory usage: {failed}. Set that \
         environment variable yourself"
    );
}

/// The parts of a member's memory that no flag sets.
#[derive(Clone, Copy, Debug)]
pub struct MemoryPlan {
    /// `None` if the system does not report it.
    pub limit: Option<MemoryLimit>,
}

impl MemoryPlan {
    /// Whether even the default tenant needs a budget for its requests.
    pub fn is_tight(self) -> bool {
        self.limit.is_some_and(|limit| limit.bytes() < AMPLE_BYTES)
    }

    /// For the requests and responses of all tenants together.
    pub fn request_bytes(self) -> usize {
        self.limit.map_or(usize::MAX, |limit| usize::try_from(limit.bytes() / 8 * 3).unwrap_or(usize::MAX))
    }

    /// The sizes of the storage's buffers. `entry_bytes` is the size of the largest request.
    pub fn tuning(self, entry_bytes: usize) -> Tuning {
        let mut tuning = Tuning::default();
        let bytes = self.limit.map_or(AMPLE_BYTES, MemoryLimit::bytes).clamp(SMALLEST_BYTES, AMPLE_BYTES);
        let scaled = |usual: u64| usual * bytes / AMPLE_BYTES;
        let engine = &mut tuning.engine;
        engine.checkpoint_bytes = scaled(engine.checkpoint_bytes);
        engine.unsaved_bytes_max = scaled(engine.unsaved_bytes_max);
        let usual = engine.raft.uncommitted_bytes_max;
        engine.raft.uncommitted_bytes_max = (entry_bytes as u64).saturating_mul(4).clamp(scaled(usual), usual);
        let watch = &mut tuning.watch;
        watch.published_bytes = scaled(watch.published_bytes as u64) as usize;
        watch.queued_bytes = scaled(watch.queued_bytes as u64) as usize;
        tuning
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_container(mebibytes: u64) -> MemoryPlan {
        MemoryPlan { limit: Some(MemoryLimit::Cgroup(mebibytes << 20)) }
    }

    #[test]
    fn buffers_shrink_with_the_limit_but_stay_larger_than_an_entry() {
        let unsaved = |plan: MemoryPlan| plan.tuning(1 << 20).engine.unsaved_bytes_max >> 20;
        assert_eq!([64, 512, 1_024, 2_048, 65_536].map(in_container).map(unsaved), [24, 24, 48, 96, 96]);
        assert_eq!(unsaved(MemoryPlan { limit: None }), 96);
        assert_eq!(in_container(512).tuning(50 << 20).engine.raft.uncommitted_bytes_max >> 20, 200);
        assert!(in_container(2_047).is_tight() && !in_container(2_048).is_tight());
    }
}
