//! Limits the memory that one input may cost. libFuzzer's `-malloc_limit_mb` works only with a sanitizer.

pub const KIB: usize = 1 << 10;
pub const MIB: usize = 1 << 20;

/// Runs `work`, and panics if it ever holds more than `limit` bytes of heap memory.
#[track_caller]
pub fn at_most(limit: usize, work: impl FnOnce()) {
    let peak = allocation_counter::measure(work).bytes_max;
    assert!(peak <= limit as u64, "the input needed {peak} bytes of memory, but the limit is {limit}");
}
