//! Decides when a checkpoint is made only to remove compacted history from the state file.

use std::time::Duration;

use crate::machine::StoreMachine;

/// How often a checkpoint is made only to remove compacted data from the file.
const SWEEP_PAUSE: Duration = Duration::from_secs(1);

impl StoreMachine {
    /// True if a checkpoint should be made to remove compacted data: because it is time, or because a client waits for
    /// it.
    pub(super) fn wants_sweep(&self) -> bool {
        self.sweep_due || self.is_sweep_awaited()
    }

    pub(super) fn is_sweep_awaited(&self) -> bool {
        self.link.awaits_sweep(&self.kv.reader(), self.kv.compacted())
    }

    /// Each checkpoint removes a part of the compacted data from the file. If nothing is written, there are no
    /// checkpoints, so this requests some.
    pub(super) fn go_on_sweeping(&mut self, now: Duration) {
        if now.saturating_sub(self.sweep_looked) >= SWEEP_PAUSE {
            self.sweep_looked = now;
            self.sweep_due = self.kv.reader().swept() < self.kv.compacted() && !self.options.state.full();
        }
    }
}
