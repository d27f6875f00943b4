//! Keeps a long statement from delaying the other clients.
//!
//! The executor yields by waking itself, since it knows no runtime. tokio then runs it again, and
//! looks at sockets and timers only after 61 such turns. Its own `yield_now` looks at them first.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::ready;
use std::time::{Duration, Instant};

/// A point query takes much less.
const LONG_TURN: Duration = Duration::from_micros(300);

/// Runs the work, and lets all other tasks run after each long turn.
pub(crate) async fn take_turns<F: Future + Unpin>(mut work: F) -> F::Output {
    let mut pause = pin!(None);
    poll_fn(|context| {
        if let Some(pause) = pause.as_mut().as_pin_mut() {
            ready!(Future::poll(pause, context));
        }
        let began = Instant::now();
        let polled = Pin::new(&mut work).poll(context);
        pause.set((began.elapsed() >= LONG_TURN).then(tokio::task::yield_now));
        polled
    })
    .await
}
