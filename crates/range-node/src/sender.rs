//! Writes the frames of a node to its links, on whichever thread has something to send.

use std::collections::BTreeMap;
use std::sync::{Arc, RwLock};

use quorate_range_cluster::{Exchange, Messages};
use quorate_range_placement::NodeNumber;

use crate::link::Wire;

pub(crate) struct Sender {
    exchange: Exchange,
    wires: RwLock<BTreeMap<NodeNumber, Arc<Wire>>>,
    /// For each link.
    unsent_bytes_max: usize,
}

/// Frames that have their places in the queues of these links.
#[must_use]
pub(crate) struct Queued {
    wires: Vec<Arc<Wire>>,
    /// When the next frames are due, on the core's clock.
    pub(crate) next_due_ms: u64,
}

impl Sender {
    pub(crate) fn new(exchange: Exchange, unsent_bytes_max: usize) -> Self {
        Self { exchange, wires: RwLock::default(), unsent_bytes_max }
    }

    pub(crate) fn set_wires(&self, wires: BTreeMap<NodeNumber, Arc<Wire>>) {
        *self.wires.write().expect("a panic ends the process") = wires;
    }

    /// Writes to no socket, so the caller may hold the core's mutex.
    pub(crate) fn queue(&self, messages: Messages) -> Queued {
        let (all, mut wires) = (self.wires.read().expect("a panic ends the process"), Vec::new());
        let next_due_ms = self.exchange.send(messages, |node, frame| {
            if let Some(wire) = all.get(&node) {
                wire.queue(frame, self.unsent_bytes_max);
                wires.push(Arc::clone(wire));
            }
        });
        Queued { wires, next_due_ms }
    }
}

impl Queued {
    pub(crate) fn write(self) {
        self.wires.iter().for_each(|wire| wire.send());
    }
}
