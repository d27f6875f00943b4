//! Raises the alarm for a member that had to discard committed entries. That happens only if the data
//! directories of a majority were rolled back.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::etcd::ClusterInfo;
use quorate_disk::{Disk, RealDisk};
use quorate_raft_runtime::upkeep::LostWrites;
use quorate_store_group::runtime::Handle;
use quorate_store_machine::{Alarm, AlarmAction, AlarmKind, Author, Command};
use quorate_store_service::machine::KvMachine;
use tokio::time::sleep;

use crate::config::ServerConfig;

const POLL: Duration = Duration::from_millis(500);
/// The format level that has alarms.
const ALARM_LEVEL: u8 = 2;

/// If this member has discarded committed entries: raises the alarm CORRUPT, and waits until an
/// operator has disarmed it.
pub(super) async fn until_disarmed(
    config: &ServerConfig,
    handle: &Handle<KvMachine>,
    info: &Arc<ClusterInfo>,
) {
    let Some(lost) = LostWrites::find(&config.directories().paths()) else { return };
    tracing::error!(
        kept_in = %lost.kept_in,
        "the cluster has lost acknowledged writes, because data directories were rolled back; this \
         member has kept its old data. Raising the alarm CORRUPT: see docs/runbooks/store-recovery.md, \
         then run quorate alarm disarm"
    );
    let alarm = Alarm { kind: AlarmKind::Corrupt, member: info.member_id.0 };
    let raise = Command::Alarm { author: Author::Member, action: AlarmAction::Activate, alarm };
    let look = move |it: &KvMachine| (it.alarms().iter().any(|it| it == alarm), it.format_level());
    let mut was_raised = false;
    loop {
        match handle.read(look).await {
            Ok((true, _)) => was_raised = true,
            Ok((false, _)) if was_raised => break,
            Ok((false, ALARM_LEVEL..)) => was_raised = handle.propose(raise.encode()).await.is_ok(),
            Ok(_) | Err(_) => {}
        }
        sleep(POLL).await;
    }
    // If this fails, the next start raises the alarm again.
    let _ = RealDisk.remove(&lost.file);
}
