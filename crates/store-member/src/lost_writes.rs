//! Finds at a start whether this member had to set committed entries aside. That happens only if the
//! data directories of a majority were rolled back.

use quorate_raft_runtime::upkeep::LostWrites;
use quorate_store_service::lost_writes::LostWritesAlarm;

use crate::config::ServerConfig;

/// Returns this member's alarm LOST_WRITES, and logs an error if it is active.
pub(super) fn alarm(config: &ServerConfig) -> LostWritesAlarm {
    let Some(lost) = LostWrites::find(&config.directories().paths()) else {
        return LostWritesAlarm::default();
    };
    tracing::error!(
        kept_in = %lost.kept_in,
        "the cluster has lost acknowledged writes, because data directories were rolled back; this \
         member has kept its old data. Raising the alarm LOST_WRITES, which refuses no request: see \
         docs/runbooks/store-recovery.md, then run quorate alarm disarm"
    );
    LostWritesAlarm::while_exists(lost.file)
}
