//! Gets the parts of a snapshot from their source, at once or ahead of time on another thread.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use kontiki_sync::Mutex;

use crate::error::MachineError;
use crate::machine::SnapshotSource;
use crate::settings::Settings;
use crate::transfer::PartJob;

pub(super) struct Reader {
    /// A job shares it for as long as it is under way.
    source: Arc<Mutex<Box<dyn SnapshotSource>>>,
    /// Set if jobs do the reading.
    ahead: Option<Arc<Mutex<Ahead>>>,
}

#[derive(Default)]
struct Ahead {
    parts: VecDeque<Bytes>,
    /// What has ended the reading. An error is reported only to a transfer that still wants the part, because the state may
    /// have been replaced otherwise.
    end: Option<Result<(), MachineError>>,
}

impl Reader {
    pub fn new(source: Box<dyn SnapshotSource>) -> Reader {
        Reader { source: Arc::new(Mutex::new(source)), ahead: None }
    }

    /// From now on only the [jobs](Reader::job) use the source.
    pub fn read_ahead(&mut self) {
        self.ahead = Some(Arc::default());
    }

    /// True if the state machine itself has yet to produce the next part.
    pub fn awaits_machine(&self, settings: &Settings) -> bool {
        !self.has_job() && !self.source.lock().is_ready(settings.snapshot_chunk_bytes)
    }

    fn has_job(&self) -> bool {
        Arc::strong_count(&self.source) > 1
    }

    /// The next part, or `None` after the last one.
    pub fn next(&mut self, settings: &Settings) -> Result<Poll<Option<Bytes>>, MachineError> {
        let Some(ahead) = &self.ahead else {
            let (mut source, bytes) = (self.source.lock(), settings.snapshot_chunk_bytes);
            return if source.is_ready(bytes) { source.next_rows(bytes).map(Poll::Ready) } else { Ok(Poll::Pending) };
        };
        let mut ahead = ahead.lock();
        match (ahead.parts.pop_front(), &ahead.end) {
            (Some(part), _) => Ok(Poll::Ready(Some(part))),
            (None, None) => Ok(Poll::Pending),
            (None, Some(Ok(()))) => Ok(Poll::Ready(None)),
            (None, Some(Err(error))) => Err(MachineError { reason: error.reason.clone(), ..*error }),
        }
    }

    /// The job that reads up to a window of parts, if half of them are missing and no job is under way.
    pub fn job(&self, settings: &Settings) -> Option<PartJob> {
        let ahead = self.ahead.as_ref().filter(|_| !self.has_job() && !self.awaits_machine(settings))?;
        let present = Some(ahead.lock()).filter(|ahead| ahead.end.is_none())?.parts.len() as u64;
        let (window, bytes) = (settings.snapshot_window, settings.snapshot_chunk_bytes);
        if present > window / 2 {
            return None;
        }
        let (source, ahead) = (Arc::clone(&self.source), Arc::clone(ahead));
        Some(PartJob::alone(move || {
            for _ in present..window {
                let next = {
                    let mut source = source.lock();
                    if !source.is_ready(bytes) {
                        break;
                    }
                    source.next_rows(bytes)
                };
                let Ok(Some(part)) = next else {
                    ahead.lock().end = Some(next.map(drop));
                    break;
                };
                ahead.lock().parts.push_back(part);
            }
            Ok(())
        }))
    }
}
