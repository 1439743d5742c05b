//! Processor time and memory of this process, where the system reports them.

use kontiki_world::platform::{self, ProcessUsage};

/// The state of this process at one moment.
pub struct Sample(Option<ProcessUsage>);

impl Sample {
    pub fn take() -> Sample {
        Sample(platform::current().process_usage(std::process::id()))
    }

    /// Seconds of processor time since then.
    pub fn cpu_seconds(&self) -> Option<f64> {
        let cpu_time = |usage: &ProcessUsage| usage.user_time + usage.system_time;
        Some(cpu_time(&Sample::take().0?).saturating_sub(cpu_time(self.0.as_ref()?)).as_secs_f64())
    }

    /// Bytes of memory that were added since then.
    pub fn grown(&self) -> Option<f64> {
        // The allocator returns unused memory to the system only when a large block is freed, which an idle process seldom does.
        drop(std::hint::black_box(Vec::<u8>::with_capacity(8 << 20)));
        Some(Sample::take().0?.resident_bytes.saturating_sub(self.0.as_ref()?.resident_bytes) as f64)
    }
}
