//! A reader-writer lock.

use std::any::type_name;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{PoisonError, TryLockError};

use crate::backend::sync;
use crate::order::{Held, Identity};

/// A reader-writer lock. A waiting writer blocks new readers, so readers must also keep the lock order, and a thread must
/// not take a second read lock.
pub struct RwLock<T> {
    identity: Identity,
    inner: sync::RwLock<T>,
}

/// Shared access to the value of an [`RwLock`].
#[must_use = "the lock is released when the guard is dropped"]
pub struct RwLockReadGuard<'a, T> {
    inner: sync::RwLockReadGuard<'a, T>,
    _held: Held,
}

/// Exclusive access to the value of an [`RwLock`].
#[must_use = "the lock is released when the guard is dropped"]
pub struct RwLockWriteGuard<'a, T> {
    inner: sync::RwLockWriteGuard<'a, T>,
    _held: Held,
}

impl<T> RwLock<T> {
    /// An unlocked lock.
    #[cfg_attr(debug_assertions, track_caller)]
    pub const fn new(value: T) -> RwLock<T> {
        RwLock { identity: Identity::new(), inner: sync::RwLock::new(value) }
    }

    /// Waits for shared access.
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        let held = self.identity.acquire(type_name::<T>());
        RwLockReadGuard { inner: self.inner.read().unwrap_or_else(PoisonError::into_inner), _held: held }
    }

    /// Shared access to a value that no thread writes while the guard exists. Such a guard neither waits nor makes others
    /// wait, so it is exempt from the lock order and may be re-entered.
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn read_without_writers(&self) -> RwLockReadGuard<'_, T> {
        debug_assert!(!matches!(self.inner.try_read(), Err(TryLockError::WouldBlock)), "the lock has a writer");
        RwLockReadGuard { inner: self.inner.read().unwrap_or_else(PoisonError::into_inner), _held: Held::UNTRACKED }
    }

    /// Waits for exclusive access.
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        let held = self.identity.acquire(type_name::<T>());
        RwLockWriteGuard { inner: self.inner.write().unwrap_or_else(PoisonError::into_inner), _held: held }
    }

    /// The value of a lock that no other thread can reach.
    pub fn get_mut(&mut self) -> &mut T {
        self.inner.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: Default> Default for RwLock<T> {
    #[cfg_attr(debug_assertions, track_caller)]
    fn default() -> RwLock<T> {
        RwLock::new(T::default())
    }
}

impl<T: fmt::Debug> fmt::Debug for RwLock<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl<T> Deref for RwLockReadGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T> Deref for RwLockWriteGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T> DerefMut for RwLockWriteGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.inner
    }
}

impl<T: fmt::Debug> fmt::Debug for RwLockWriteGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}
