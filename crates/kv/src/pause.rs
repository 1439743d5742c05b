//! Points in long reads and commands at which their thread can let other threads run.

use std::cell::RefCell;

type Hook = Box<dyn FnMut()>;

thread_local! {
    static HOOK: RefCell<Option<Hook>> = const { RefCell::new(None) };
}

/// Puts the previous hook back, even after a panic.
struct Restore(Option<Hook>);

impl Drop for Restore {
    fn drop(&mut self) {
        HOOK.set(self.0.take());
    }
}

/// Runs `work`, whose reads and commands call `hook` after every few hundred keys. The hook must not use the store.
pub fn with_pauses<T>(hook: impl FnMut() + 'static, work: impl FnOnce() -> T) -> T {
    let _restore = Restore(HOOK.replace(Some(Box::new(hook))));
    work()
}

/// Calls this thread's hook, if it has one. The caller must not hold the lock of a memtable.
pub(crate) fn pause() {
    HOOK.with_borrow_mut(|hook| {
        if let Some(hook) = hook {
            hook();
        }
    });
}
