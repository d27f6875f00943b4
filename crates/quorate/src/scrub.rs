//! Rereads the snapshot for the member's scrubber. The state is in memory, so the member replaces a
//! damaged snapshot without its peers.

use quorate_raft_runtime::upkeep::{Interrupted, rest};
use quorate_replica::repair::Mender as _;
use tokio::task::spawn_blocking;

use crate::machine::Machine;
use crate::snapshots::{MachineError, Snapshots};

pub(crate) async fn scrub<M: Machine>(snapshots: &Snapshots<M>) -> Result<(), Interrupted> {
    // Only the program can check its own files.
    if snapshots.kind().is_on_disk() {
        return Ok(());
    }
    let Err(error) = read(snapshots).await else { return Ok(()) };
    if !snapshots.covers(&error) {
        // For example, the program has used up its file descriptors for a moment.
        tracing::warn!(%error, "cannot check the snapshot; trying again later");
    }
    Err(Interrupted::NotNow)
}

async fn read<M: Machine>(snapshots: &Snapshots<M>) -> Result<(), MachineError> {
    let Some(mut blocks) = snapshots.verify_blocks()? else { return Ok(()) };
    while let Ok((Some(bytes), remaining)) = spawn_blocking(move || (blocks.next(), blocks)).await {
        blocks = remaining;
        rest(bytes?).await;
    }
    Ok(())
}
