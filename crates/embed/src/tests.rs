//! A state machine for the tests of this crate.

use std::io::Read;

use bytes::Bytes;

use crate::machine::{RestoreError, Snapshot, StateMachine};
use crate::workers::{Job, Workers};

/// Runs each job at once.
pub struct Inline;

impl Workers for Inline {
    fn run(&self, job: Job) {
        job();
    }
}

/// Keeps all commands, and answers with their number.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Log(pub Vec<Vec<u8>>);

impl StateMachine for Log {
    fn apply(&mut self, command: &[u8]) -> Bytes {
        self.0.push(command.to_vec());
        self.0.len().to_string().into()
    }

    fn snapshot(&self) -> Snapshot {
        let commands = self.0.clone();
        Snapshot::write_later(move |file| {
            for command in commands {
                file.write_all(&(command.len() as u64).to_le_bytes())?;
                file.write_all(&command)?;
            }
            Ok(())
        })
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        let mut rest = &bytes[..];
        while let Some((length, after)) = rest.split_first_chunk() {
            let length = usize::try_from(u64::from_le_bytes(*length))?;
            let (command, after) = after.split_at_checked(length).ok_or("a command is too short")?;
            self.0.push(command.to_vec());
            rest = after;
        }
        if rest.is_empty() { Ok(()) } else { Err("there are bytes after the last command".into()) }
    }
}
