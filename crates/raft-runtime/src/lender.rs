//! Lends the state machine to readers on other threads, while the apply thread does not change it.
//! A reader never blocks here. The apply thread waits only for reads that have begun.

use std::sync::atomic::{AtomicBool, Ordering};

use quorate_net::threads::ReadMostly;
use quorate_replica::{Applier, StateMachine};

/// A read that found the state machine in use. The apply thread runs it beside the other readers.
pub(super) type Visit<M> = Box<dyn FnOnce(&Lender<M>) + Send>;

pub(super) struct Lender<M> {
    machine: ReadMostly<Option<Box<Applier<M>>>>,
    /// Keeps new readers out while the apply thread collects the locks one by one.
    is_lent: AtomicBool,
}

// SAFETY: only the methods that require `M: Sync` take a lock for reading. All others have exclusive
// access, for which `M: Send` suffices, as in a `Mutex`.
unsafe impl<M: Send> Sync for Lender<M> {}

impl<M: StateMachine> Lender<M> {
    pub(super) fn new() -> Self {
        Self { machine: ReadMostly::new(None), is_lent: AtomicBool::new(false) }
    }

    pub(super) fn lend(&self, machine: Box<Applier<M>>) {
        *self.machine.write() = Some(machine);
        self.is_lent.store(true, Ordering::Relaxed);
    }

    pub(super) fn take_back(&self) -> Box<Applier<M>> {
        self.is_lent.store(false, Ordering::Relaxed);
        self.machine.write().take().expect("readers leave the state machine in its place")
    }
}

impl<M: StateMachine + Sync> Lender<M> {
    /// Runs `read` beside other readers if the state machine is lent. Otherwise returns it.
    pub(super) fn try_read<T, F: FnOnce(&M) -> T>(&self, read: F) -> Result<T, F> {
        if self.is_lent.load(Ordering::Relaxed)
            && let Some(Some(lent)) = self.machine.try_read().as_deref()
        {
            return Ok(read(lent.machine()));
        }
        Err(read)
    }

    /// Wraps a read for the apply thread, which does not know that `M` is `Sync`.
    pub(super) fn visit(read: impl FnOnce(&M) + Send + 'static) -> Visit<M> {
        Box::new(|lender| {
            read(lender.machine.read().as_ref().expect("the apply thread has lent it").machine());
        })
    }
}
