//! A read-write lock that a thread must not take twice.
//!
//! A waiting writer blocks new readers. So a second read on one thread deadlocks, but only if a
//! writer arrives between the two. Tests and simulations hardly ever meet that moment, so builds
//! with debug assertions panic at every second read.

use std::cell::Cell;
use std::ops::Deref;
use std::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

thread_local! {
    static IS_READING: Cell<bool> = const { Cell::new(false) };
}

#[track_caller]
pub(crate) fn assert_not_reading() {
    debug_assert!(!IS_READING.get(), "this thread already holds the lock");
}

pub(crate) struct UnnestedLock<T>(RwLock<T>);

pub(crate) struct ReadGuard<'a, T>(RwLockReadGuard<'a, T>);

impl<T> UnnestedLock<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(RwLock::new(value))
    }

    #[track_caller]
    pub(crate) fn read(&self) -> ReadGuard<'_, T> {
        assert_not_reading();
        if cfg!(debug_assertions) {
            IS_READING.set(true);
        }
        ReadGuard(self.0.read().expect("no holder panics"))
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, T> {
        self.0.write().expect("no holder panics")
    }
}

impl<T> Deref for ReadGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> Drop for ReadGuard<'_, T> {
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
            IS_READING.set(false);
        }
    }
}
