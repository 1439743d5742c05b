//! Replaces `order.rs` in builds that do not check the lock order.

pub struct Identity;

pub struct Held;

impl Identity {
    #[inline(always)]
    pub const fn new() -> Identity {
        Identity
    }

    #[inline(always)]
    pub fn acquire(&self, _content: &'static str) -> Held {
        Held
    }

    #[inline(always)]
    pub fn acquired_without_waiting(&self, _content: &'static str) -> Held {
        Held
    }
}

impl Held {
    pub const UNTRACKED: Held = Held;

    #[inline(always)]
    pub fn reacquire(&self) {}
}
