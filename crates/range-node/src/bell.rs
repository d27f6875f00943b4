//! A waker that any thread can use, and that remembers whether it was used.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// It has one listener.
pub(crate) struct Bell {
    state: Arc<State>,
    waker: Waker,
}

#[derive(Default)]
struct State {
    has_rung: AtomicBool,
    listener: AtomicWaker,
}

impl Wake for State {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.has_rung.store(true, SeqCst);
        self.listener.wake();
    }
}

impl Bell {
    pub(crate) fn new() -> Self {
        let state = Arc::<State>::default();
        Self { waker: Arc::clone(&state).into(), state }
    }

    pub(crate) fn ring(&self) {
        self.waker.wake_by_ref();
    }

    /// A future that is polled with this context rings the bell when it can continue.
    pub(crate) fn context(&self) -> Context<'_> {
        Context::from_waker(&self.waker)
    }

    /// Ready if it has rung since the last poll. In either case, the next ring wakes the listener.
    pub(crate) fn poll(&self, listener: &Context<'_>) -> Poll<()> {
        self.state.listener.register(listener.waker());
        if self.state.has_rung.swap(false, SeqCst) { Poll::Ready(()) } else { Poll::Pending }
    }
}
