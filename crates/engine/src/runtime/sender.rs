//! Passes frames to the transport. With several workers, large batches are encoded and written on a separate thread,
//! because that work would otherwise be a large serial part of the turn.

use std::cell::Cell;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::{Arc, mpsc};

use kontiki_raft::NodeId;
use kontiki_sync::Mutex;
use kontiki_transport::Frame;

/// Sending this many frames costs less than waking the thread.
const DIRECT_FRAMES_MAX: usize = 8;
/// The turn waits if the thread is this many batches behind.
const QUEUED_BATCHES_MAX: usize = 64;

pub(super) type SendFrames = Box<dyn FnMut(NodeId, Vec<Frame>) + Send>;

thread_local! {
    static IS_SENDER: Cell<bool> = const { Cell::new(false) };
}

/// True on the sending thread of any engine. An in-memory transport delivers frames on that thread, which must not run the
/// receiver's turn: the replies could make it wait for room in its own queue.
pub(super) fn is_this_thread() -> bool {
    IS_SENDER.get()
}

struct Shared {
    send: Mutex<SendFrames>,
    /// Batches that the thread has not finished.
    queued: AtomicUsize,
}

impl Shared {
    fn send(&self, to: NodeId, frames: Vec<Frame>) {
        self.send.try_lock().expect("a turn sends directly only while the thread has no batch")(to, frames);
    }
}

/// Returns a replacement for `send`, and the body of its thread, which ends when the replacement is dropped.
pub(super) fn offload(send: SendFrames) -> (SendFrames, impl FnOnce() + Send) {
    let shared = Arc::new(Shared { send: Mutex::new(send), queued: AtomicUsize::new(0) });
    let (queue, batches) = mpsc::sync_channel(QUEUED_BATCHES_MAX);
    let of_thread = Arc::clone(&shared);
    let body = move || {
        IS_SENDER.set(true);
        for (to, frames) in batches {
            of_thread.send(to, frames);
            of_thread.queued.fetch_sub(1, Release);
        }
    };
    let replacement = move |to, frames: Vec<Frame>| {
        // A small batch must not overtake queued ones.
        if frames.len() <= DIRECT_FRAMES_MAX && shared.queued.load(Acquire) == 0 {
            return shared.send(to, frames);
        }
        shared.queued.fetch_add(1, Relaxed);
        assert!(queue.send((to, frames)).is_ok(), "the transport has panicked");
    };
    (Box::new(replacement), body)
}

#[cfg(test)]
mod tests {
    use kontiki_raft::GroupId;

    use super::*;

    #[test]
    fn small_batches_skip_the_thread_but_overtake_nothing() {
        let (sizes, sent) = mpsc::channel();
        let (mut send, thread) = offload(Box::new(move |_, frames| sizes.send(frames.len()).unwrap()));
        for size in [1, 100, 2] {
            send(NodeId(2), vec![Frame::Forward { group: GroupId(1), payloads: Vec::new() }; size]);
        }
        assert_eq!(sent.try_iter().collect::<Vec<_>>(), [1]);
        drop(send);
        thread();
        assert_eq!(sent.try_iter().collect::<Vec<_>>(), [100, 2]);
    }
}
