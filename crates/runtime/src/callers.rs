//! Crosses between a member's threads and the tasks of its callers once for a whole batch. Waking a
//! task from another thread costs a system call, and often a switch of threads.

use std::sync::OnceLock;

use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// The runtime of most callers, if the host has named it.
#[derive(Default)]
pub(super) struct Callers(pub(super) OnceLock<Handle>);

impl Callers {
    /// Sends each answer to its caller, who may have given up.
    pub(super) fn answer<T: Send + 'static>(&self, answers: Vec<(oneshot::Sender<T>, T)>) {
        let runtime = self.0.get().filter(|_| answers.len() > 1);
        let send = || answers.into_iter().for_each(|(respond, answer)| drop(respond.send(answer)));
        match runtime {
            Some(runtime) => drop(runtime.spawn(async { send() })),
            None => send(),
        }
    }

    /// Calls `wake` after the callers that can run now have added their requests.
    pub(super) fn after_ready_ones(&self, wake: impl FnOnce() + Send + 'static) {
        match self.0.get() {
            Some(runtime) => drop(runtime.spawn(async {
                tokio::task::yield_now().await;
                wake();
            })),
            None => wake(),
        }
    }
}
