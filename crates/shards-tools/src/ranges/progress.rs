//! Shows the progress of a restore, a copy or a verification.

use kontiki_cli::progress::Progress;
use kontiki_shards_recovery::{Observer, Stage};
use kontiki_sync::{Mutex, MutexGuard};

/// The line of the present stage.
#[derive(Default)]
pub struct ProgressLine(Mutex<Option<Progress>>);

impl ProgressLine {
    fn line(&self) -> MutexGuard<'_, Option<Progress>> {
        self.0.lock()
    }
}

impl Observer for ProgressLine {
    fn begin(&self, stage: Stage) {
        *self.line() = Some(match stage {
            Stage::Reading => Progress::of_steps("Files read:"),
            Stage::Splitting => Progress::of_steps("Ranges created:"),
            Stage::Deleting => Progress::of_steps("Keys deleted:"),
            Stage::Writing(bytes) => Progress::of_bytes("Restoring", bytes),
            Stage::Comparing => Progress::of_bytes("Comparing", 0),
            Stage::Copying => Progress::of_bytes("Copying", 0),
            Stage::Verifying => Progress::of_bytes("Verifying", 0),
        });
    }

    fn advance(&self, amount: u64) {
        if let Some(line) = &*self.line() {
            line.advance(amount);
        }
    }
}
