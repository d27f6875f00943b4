//! Answers tasks on other threads. Waking such a task costs a system call, and often a switch of
//! threads, so a batch of answers crosses to each thread only once.

use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Sends one answer to a waiting task. Dropping it closes the task's receiver.
#[derive(Debug)]
pub struct Reply<T> {
    sender: oneshot::Sender<T>,
    home: Option<Handle>,
}

impl<T> Reply<T> {
    /// `home` is the runtime of the receiving task, if that is known. It must run while the task waits.
    pub fn channel(home: Option<Handle>) -> (Self, oneshot::Receiver<T>) {
        let (sender, receiver) = oneshot::channel();
        (Self { sender, home }, receiver)
    }

    /// Sends the answer, or drops it if the task has given up.
    pub fn send(self, answer: T) {
        let _ = self.sender.send(answer);
    }
}

impl<T: Send + 'static> Reply<T> {
    /// Sends each answer, and wakes each known runtime once.
    pub fn send_all(mut answers: Vec<(Self, T)>) {
        while let Some((first, _)) = answers.first() {
            let home = first.home.clone();
            let id = home.as_ref().map(Handle::id);
            let is_there = |(reply, _): &mut (Self, T)| reply.home.as_ref().map(Handle::id) == id;
            let batch = Vec::from_iter(answers.extract_if(.., is_there));
            let home = home.filter(|_| batch.len() > 1);
            let send = || batch.into_iter().for_each(|(reply, answer)| reply.send(answer));
            match home {
                Some(home) => drop(home.spawn(async { send() })),
                None => send(),
            }
        }
    }
}
