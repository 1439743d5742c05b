//! The state machine of every group.

use std::io::Read;

use bytes::Bytes;
use kontiki_embed::{GroupId, RestoreError, Snapshot, StateMachine};

/// Counts its commands.
#[derive(Default)]
pub struct Counter(u64);

impl StateMachine for Counter {
    fn apply(&mut self, _command: &[u8]) -> Bytes {
        self.0 += 1;
        Bytes::new()
    }

    fn split(&mut self, _new: GroupId, _argument: &[u8]) -> Result<Counter, String> {
        Ok(Counter(std::mem::take(&mut self.0)))
    }

    fn snapshot(&self) -> Snapshot {
        self.0.to_le_bytes().to_vec().into()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut bytes = [0; 8];
        snapshot.read_exact(&mut bytes)?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}
