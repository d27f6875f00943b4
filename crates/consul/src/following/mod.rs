//! Keeps an agent's copies of server data current, and keeps them through an outage.
//!
//! Each copy is a *feed*: a task that publishes the latest value to any number of readers. A failure
//! to reach a leader leaves that value in place. Only the refusal of a server withdraws it.
//! Feeds belong to a token, so the servers decide what each reader may see.
//!
//! - A feed's reads are linearizable, because a lagging server could bring back a deleted
//!   intention.
//! - A feed lasts for 72 hours without a reader, so that a rarely called service works in an
//!   outage.
//! - The mesh, its leaves and `?cached` each have a table of 1,024 feeds and 32 MiB. So clients of
//!   `?cached` cannot displace roots, leaves or intentions, and half of a link's streams stay free.
//! - A quarter of each table is reserved for tokens with small shares, so that one token cannot
//!   keep others out. A feed with a reader never leaves, so that a running proxy misses no denial.
//!
//! A request still asks for the current rights of its token. Without a leader, or after 200 ms, it
//! takes the last known rights instead. Only routes that show feeds take this shortcut, and a feed
//! checks its token about once a minute or more often.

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
