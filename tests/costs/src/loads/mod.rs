//! Starts each kind of cluster, and sends it operations. Answers are checked, because a failed
//! operation would look cheap.

mod database;
mod library;
mod metrics;
mod session;
mod store;

use std::time::Duration;

use anyhow::Result;

use crate::case::Case;
use crate::counts::Counts;
use crate::rig::Rig;
pub(crate) use database::Database;
pub(crate) use library::Library;
pub(crate) use store::Store;

/// The members of the store, and of the library's group.
const MEMBERS: usize = 3;
/// The servers' time in which the work that follows a start or a move ends.
const REST: Duration = Duration::from_secs(3);

/// The only client of a cluster.
pub(crate) trait Client {
    /// Arranges the cluster for a case.
    async fn prepare(&mut self, _rig: &Rig<'_>, _case: Case) -> Result<()> {
        Ok(())
    }

    /// Completes one operation.
    async fn operate(&mut self, rig: &Rig<'_>, case: Case) -> Result<()>;

    /// The messages and entries of all servers since their start.
    async fn counters(&mut self, rig: &Rig<'_>) -> Result<Counts>;
}

fn free_addresses(count: usize) -> Vec<String> {
    (0..count).map(|_| testkit::process::free_address()).collect()
}
