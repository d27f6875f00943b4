//! The calls and answers that have arrived. Starting and waking their tasks costs system calls, so it
//! happens outside all mutexes.

use std::sync::Arc;

use futures_channel::oneshot;
use futures_util::FutureExt;
use quorate_range_host::Reply;
use quorate_range_placement::Process;
use quorate_range_txn::{Request, Response, Task};

use crate::calls::{Answer, Call};
use crate::frame::Encoded;
use crate::shared::Shared;
use crate::system::SystemCall;

/// Calls of one read of the sockets that its thread serves itself. The others get tasks, so they
/// delay no heartbeat, and a busy node uses all its cores.
const SERVED_AT_ONCE_MAX: usize = 32;

pub(crate) enum Delivery {
    Call { from: Process, id: u64, call: Call },
    Answer(oneshot::Sender<Answer>, Answer),
    Barrier(Reply<()>),
}

/// Work for the node's tasks.
pub struct Deliveries {
    pub(crate) shared: Arc<Shared>,
    pub(crate) waiting: Vec<Delivery>,
}

/// Where an answer goes.
#[derive(Clone, Copy)]
struct Caller {
    process: Process,
    id: u64,
}

impl Deliveries {
    /// Starts a task for each call, and wakes the caller of each answer.
    pub fn deliver(&mut self) {
        Self::carry_out(&self.shared, self.waiting.drain(..));
    }

    /// The caller must send the frames afterwards, if there is any call for a range.
    pub(crate) fn carry_out(shared: &Arc<Shared>, all: impl IntoIterator<Item = Delivery>) {
        let mut served = 0;
        for delivery in all {
            match delivery {
                Delivery::Call { from: process, id, call } => {
                    let caller = Caller { process, id };
                    match call {
                        Call::Transaction(request)
                            if served < SERVED_AT_ONCE_MAX && request.is_tiny() =>
                        {
                            served += 1;
                            shared.serve_from_memory(request, caller);
                        }
                        call => shared.serve_peer(call, caller),
                    }
                }
                Delivery::Answer(reply, answer) => drop(reply.send(answer)),
                Delivery::Barrier(reply) => drop(reply.send(Ok(()))),
            }
        }
    }
}

impl Shared {
    fn serve_peer(self: &Arc<Self>, call: Call, caller: Caller) {
        if let Call::System(SystemCall::Timestamps(count), term_report) = call
            && let Some(first) = self.hand_out_at_once(term_report, count)
        {
            return self.queue_answer(caller, &Answer::System(self.timestamps_answer(first, None)));
        }
        if let Call::System(SystemCall::NumberedTimestamps(request), term_report) = &call
            && let Some(answer) = self.hand_out_numbered_at_once(*term_report, request)
        {
            return self.queue_answer(caller, &Answer::System(answer));
        }
        self.count_load(&call, caller.process.node);
        self.serve(call, move |shared, answer| shared.send_answer(caller, &answer));
    }

    /// Polls the call once on this thread, which a hung disk must not hold up.
    fn serve_from_memory(self: &Arc<Self>, request: Request, caller: Caller) {
        let Some(transactions) = self.knowledge.transactions() else { return };
        self.loads.count(&request, caller.process.node);
        let (progress, attempt) = quorate_range_engine::in_memory(|| {
            let mut task = transactions.serve(request.clone());
            (&mut task).now_or_never().ok_or(task)
        });
        match progress {
            // A coordinator may repeat such a call at any time, so its leader may too.
            _ if attempt.needs_disk => self.finish(transactions.serve(request), caller),
            Ok(response) => self.queue_answer(caller, &Answer::Transaction(response)),
            Err(waiting) => self.finish(waiting, caller),
        }
        if attempt.has_leftovers() {
            self.spawn(async move |_| drop(attempt));
        }
    }

    fn finish(self: &Arc<Self>, task: Task<Response>, caller: Caller) {
        self.spawn(async move |shared| {
            shared.send_answer(caller, &Answer::Transaction(task.await));
        });
    }

    fn queue_answer(&self, caller: Caller, answer: &Answer) {
        let answer = Encoded::answer(answer);
        self.peers().answer(caller.process, caller.id, &answer);
    }

    fn send_answer(&self, caller: Caller, answer: &Answer) {
        self.queue_answer(caller, answer);
        self.runtime.wake_sender();
    }
}
