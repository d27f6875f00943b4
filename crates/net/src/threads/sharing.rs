//! Data that every request uses. One lock for it would move between the cores with each request, even
//! if all of them only read.

use std::ops::{Deref, DerefMut, Index};
use std::sync::PoisonError;

use crossbeam_utils::CachePadded;
use crossbeam_utils::sync::ShardedLock;

use super::NUMBER;

/// The values in a [`PerThread`]. Further threads share them.
pub const SHARDS: usize = 64;

/// The place of the calling thread in a [`PerThread`]. All threads that serve no clients have place 0.
pub fn shard() -> usize {
    NUMBER.get().map_or(0, |number| (number + 1) % SHARDS)
}

/// A value for each client thread, on a cache line of its own. Any thread may use any of them.
#[derive(Debug)]
pub struct PerThread<T>(Box<[CachePadded<T>]>);

impl<T> PerThread<T> {
    /// Makes [`SHARDS`] values.
    pub fn new(make: impl Fn() -> T) -> Self {
        Self((0..SHARDS).map(|_| CachePadded::new(make())).collect())
    }

    pub fn local(&self) -> &T {
        &self[shard()]
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(Deref::deref)
    }
}

impl<T: Default> Default for PerThread<T> {
    fn default() -> Self {
        Self::new(T::default)
    }
}

impl<T> Index<usize> for PerThread<T> {
    type Output = T;

    fn index(&self, shard: usize) -> &T {
        &self.0[shard]
    }
}

/// A value behind several locks: a reader takes the lock of its thread, and a writer takes all. A
/// panic does not poison it, so a writer must not panic halfway through a change. A thread must not
/// hold two guards of the same value.
#[derive(Debug, Default)]
pub struct ReadMostly<T>(ShardedLock<T>);

impl<T> ReadMostly<T> {
    pub fn new(value: T) -> Self {
        Self(ShardedLock::new(value))
    }

    /// Blocks while a thread writes.
    pub fn read(&self) -> impl Deref<Target = T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks while a thread reads or writes.
    pub fn write(&self) -> impl DerefMut<Target = T> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// `None` instead of blocking, and after a writer has panicked.
    pub fn try_read(&self) -> Option<impl Deref<Target = T>> {
        self.0.try_read().ok()
    }
}
