//! The calls and answers that a step has received. Starting and waking their tasks costs system
//! calls, so it happens after the step, when another thread may already take the next one.

use std::sync::Arc;

use futures_channel::oneshot;
use quorate_range_placement::Process;

use crate::calls::{Answer, Call};
use crate::frame::Encoded;
use crate::shared::{Order, Shared};

pub(crate) enum Delivery {
    Call { from: Process, id: u64, call: Call },
    Answer(oneshot::Sender<Answer>, Answer),
}

/// Work for the node's tasks.
pub struct Deliveries {
    pub(crate) shared: Arc<Shared>,
    pub(crate) waiting: Vec<Delivery>,
}

impl Deliveries {
    /// Starts a task for each call, and wakes the caller of each answer.
    pub fn deliver(&mut self) {
        for delivery in self.waiting.drain(..) {
            match delivery {
                Delivery::Call { from, id, call } => {
                    self.shared.serve(call, move |shared, answer| {
                        let answer = Encoded::answer(&answer);
                        shared.order(Order::Answer { to: from, id, answer });
                    });
                }
                Delivery::Answer(reply, answer) => drop(reply.send(answer)),
            }
        }
    }
}
