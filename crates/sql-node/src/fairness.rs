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
/// Only a single step that cannot yield takes this long, such as a function on a huge value.
const STALL: Duration = Duration::from_millis(40);

/// Runs the work, and lets all other tasks run after each long turn.
pub(crate) async fn take_turns<F: Future + Unpin>(mut work: F) -> F::Output {
    let mut pause = pin!(None);
    poll_fn(|context| {
        if let Some(pause) = pause.as_mut().as_pin_mut() {
            ready!(Future::poll(pause, context));
        }
        let began = Instant::now();
        let polled = Pin::new(&mut work).poll(context);
        let took = began.elapsed();
        pause.set((took >= LONG_TURN).then(|| step_aside(took)));
        polled
    })
    .await
}

/// Another client's request needs many short turns. It must not wait for a stall before each.
async fn step_aside(took: Duration) {
    if took >= STALL { tokio::time::sleep(STALL / 2).await } else { tokio::task::yield_now().await }
}
