//! Processor time and memory of this process, where the system reports them.

use crate::process;

/// The state of this process at one moment.
pub struct Sample(Option<Vec<process::Sample>>);

impl Sample {
    pub fn take() -> Sample {
        Sample(process::look_at(&[std::process::id()]).ok())
    }

    /// Seconds of processor time since then.
    pub fn cpu_seconds(&self) -> Option<f64> {
        self.usage().map(|usage| usage.user_seconds + usage.system_seconds)
    }

    /// Bytes of memory that were added since then.
    pub fn grown(&self) -> Option<f64> {
        // The allocator returns unused memory to the system only when a large block is freed, which an idle process seldom does.
        drop(std::hint::black_box(Vec::<u8>::with_capacity(8 << 20)));
        self.usage().map(|usage| usage.resident_bytes_after.saturating_sub(usage.resident_bytes_before) as f64)
    }

    fn usage(&self) -> Option<process::Usage> {
        process::usage(&[std::process::id()], self.0.as_ref()?).pop()
    }
}
