//! Calls to one peer, which arrive there in the order in which they were made.
//!
//! A call starts [`CALL_GAP`] after the connection has taken the previous one
//! (`watched_channel.rs`), because the peer's server handles requests in parallel. It does not wait
//! for the previous answer, which a proxy may hold for ever.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use super::watched_channel::NotYetTaken;

/// The time between two calls, unless the first is answered sooner. Long enough for the peer's
/// server to start with the first call, also on a busy machine. Short against a heartbeat interval
/// of 100 ms or more.
const CALL_GAP: Duration = Duration::from_millis(10);

/// The calls to one peer.
///
/// Invariant: at most `calls_max` calls wait for their turn or for an answer. Beyond that, the
/// oldest one is cancelled.
#[derive(Debug)]
pub(super) struct OutgoingCalls {
    calls_max: usize,
    gap: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The calls without an answer, oldest first.
    unanswered: VecDeque<AbortHandle>,
    /// Closes when the next call may start.
    turn: Option<oneshot::Receiver<()>>,
}

impl OutgoingCalls {
    pub(super) fn new(calls_max: usize) -> Self {
        Self { calls_max, gap: CALL_GAP, state: Mutex::default() }
    }

    /// Makes a call on `runtime` when its turn comes.
    pub(super) fn start<F>(
        &self,
        runtime: &Handle,
        call: impl FnOnce(NotYetTaken) -> F + Send + 'static,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let (next, next_turn) = oneshot::channel();
        // No code here panics between two changes, so a poisoned lock holds a consistent state.
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let turn = state.turn.replace(next_turn);
        let gap = self.gap;
        let task = runtime.spawn(async move {
            if let Some(turn) = turn {
                closed(turn).await;
            }
            call_and_pass_on(call, gap, next).await;
        });
        state.unanswered.retain(|call| !call.is_finished());
        if state.unanswered.len() >= self.calls_max
            && let Some(oldest) = state.unanswered.pop_front()
        {
            oldest.abort();
        }
        state.unanswered.push_back(task.abort_handle());
    }
}

/// Makes a call, and drops `next` when the next call may start.
async fn call_and_pass_on<F>(
    call: impl FnOnce(NotYetTaken) -> F,
    gap: Duration,
    next: oneshot::Sender<()>,
) where
    F: Future<Output = ()>,
{
    let (not_yet_taken, taken) = NotYetTaken::new();
    let mut call = pin!(call(not_yet_taken));
    let gap_over = async {
        closed(taken).await;
        tokio::time::sleep(gap).await;
    };
    tokio::select! {
        () = &mut call => return,
        () = gap_over => drop(next),
    }
    call.await;
}

/// Waits until the sender is dropped. It never sends anything.
async fn closed(channel: oneshot::Receiver<()>) {
    let _ = channel.await;
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use testkit_core::PATIENCE;
    use tokio::sync::mpsc;
    use tokio::time::timeout;

    use super::*;

    /// Longer than any test.
    const LONG: Duration = Duration::from_secs(3600);

    /// Calls that report their number as they start.
    struct Scene {
        calls: OutgoingCalls,
        started: mpsc::UnboundedSender<u32>,
        starts: mpsc::UnboundedReceiver<u32>,
    }

    impl Scene {
        fn new(gap: Duration) -> Self {
            let (started, starts) = mpsc::unbounded_channel();
            let calls = OutgoingCalls { calls_max: 2, gap, state: Mutex::default() };
            Self { calls, started, starts }
        }

        /// Makes a call that continues with `then`.
        fn call<F>(&self, number: u32, then: impl FnOnce(NotYetTaken) -> F + Send + 'static)
        where
            F: Future<Output = ()> + Send + 'static,
        {
            let started = self.started.clone();
            self.calls.start(&Handle::current(), move |not_yet_taken| {
                started.send(number).unwrap();
                then(not_yet_taken)
            });
        }

        async fn next(&mut self) -> u32 {
            let next = timeout(PATIENCE, self.starts.recv()).await;
            next.expect("a call starts").unwrap()
        }

        /// Lets all tasks run as far as they can without time passing.
        async fn no_other_starts(&mut self) {
            for _ in 0..100 {
                tokio::task::yield_now().await;
            }
            assert!(self.starts.try_recv().is_err());
        }
    }

    /// The connection takes the call, and no answer ever comes.
    async fn unanswered(not_yet_taken: NotYetTaken) {
        drop(not_yet_taken);
        pending::<()>().await;
    }

    /// The connection never takes the call.
    async fn not_taken(not_yet_taken: NotYetTaken) {
        let _kept = not_yet_taken;
        pending::<()>().await;
    }

    #[tokio::test]
    async fn a_call_starts_a_gap_after_an_unanswered_one() {
        let mut scene = Scene::new(CALL_GAP);
        scene.call(0, unanswered);
        scene.call(1, unanswered);
        assert_eq!((scene.next().await, scene.next().await), (0, 1));
        let mut scene = Scene::new(LONG);
        scene.call(0, unanswered);
        scene.call(1, unanswered);
        assert_eq!(scene.next().await, 0);
        scene.no_other_starts().await;
    }

    #[tokio::test]
    async fn a_call_starts_at_once_when_the_previous_one_is_answered() {
        let mut scene = Scene::new(LONG);
        scene.call(0, |_| async {});
        scene.call(1, unanswered);
        assert_eq!((scene.next().await, scene.next().await), (0, 1));
    }

    #[tokio::test]
    async fn a_call_waits_until_the_connection_has_taken_the_previous_one() {
        let mut scene = Scene::new(Duration::ZERO);
        scene.call(0, not_taken);
        scene.call(1, unanswered);
        assert_eq!(scene.next().await, 0);
        scene.no_other_starts().await;
        // Beyond the limit the oldest call is cancelled, so the others can start.
        scene.call(2, unanswered);
        assert_eq!((scene.next().await, scene.next().await), (1, 2));
    }
}
