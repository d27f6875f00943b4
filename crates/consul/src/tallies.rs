//! Counts requests and their time, for the metrics with Consul's names.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

#[derive(Default)]
pub(crate) struct Tally {
    count: AtomicU64,
    microseconds: AtomicU64,
}

impl Tally {
    pub(crate) fn note(&self, began: Instant) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.microseconds.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    pub(crate) fn milliseconds(&self) -> f64 {
        self.microseconds.load(Ordering::Relaxed) as f64 / 1000.0
    }
}

#[derive(Default)]
pub(crate) struct Tallies {
    pub(crate) http: Tally,
    pub(crate) dns: Tally,
    pub(crate) key_writes: Tally,
    pub(crate) transactions: Tally,
    pub(crate) session_writes: Tally,
    pub(crate) registrations: Tally,
    /// Of an agent to its server.
    pub(crate) relayed: Tally,
    pub(crate) failed_relays: Tally,
}

impl Tallies {
    /// The tally of the writes with this path.
    pub(crate) fn of_write(&self, path: &str) -> Option<&Tally> {
        match path {
            "/v1/kv/" => Some(&self.key_writes),
            "/v1/txn" => Some(&self.transactions),
            "/v1/session/create" | "/v1/session/destroy/" => Some(&self.session_writes),
            "/v1/catalog/register" => Some(&self.registrations),
            _ => None,
        }
    }
}
