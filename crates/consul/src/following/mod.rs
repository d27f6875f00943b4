//! Keeps an agent's copies of server data current, and keeps them through an outage.
//!
//! Each copy is a *feed*: a task that publishes the latest value to any number of readers. A failure
//! to reach a leader leaves that value in place. Only the refusal of a server withdraws it.
//! Feeds belong to a token, so the servers decide what each reader may see.

mod agent_certificate;
mod answers;
mod feeds;
mod leaves;
mod rights;

use std::time::Instant;

use quorate_consul_authority::Leaf;
use tokio::sync::Semaphore;
use tokio::time::sleep;

pub(crate) use self::answers::Known;
use self::feeds::{Feeds, SWEEP_INTERVAL};
pub(crate) use self::feeds::{Followed, Reader};
pub(crate) use self::leaves::LeafUse;

/// All feeds of an agent.
pub(crate) struct Following {
    answers: Feeds<Known>,
    /// For `?cached`. Any client can fill these, which must not displace what the mesh needs.
    cached: Feeds<Known>,
    leaves: Feeds<Leaf>,
    late_rights: Semaphore,
}

impl Default for Following {
    fn default() -> Self {
        Self {
            answers: Feeds::default(),
            cached: Feeds::default(),
            leaves: Feeds::default(),
            late_rights: Semaphore::new(rights::LATE_MAX),
        }
    }
}

impl Following {
    /// Ends the feeds that are no longer used. Never ends.
    pub(crate) async fn sweep(&self) {
        loop {
            sleep(SWEEP_INTERVAL).await;
            self.answers.sweep(Instant::now());
            self.cached.sweep(Instant::now());
            self.leaves.sweep(Instant::now());
        }
    }
}
