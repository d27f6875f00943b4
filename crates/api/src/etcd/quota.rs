//! Enforces the quota of this member's database: `--quota-backend-bytes`. When it is used up, the
//! member raises the alarm NOSPACE, which refuses puts and new leases on all members. It clears the
//! alarm when a compaction has made room.
//!
//! As the size is checked at intervals, a burst of writes can exceed the quota a little.

use std::sync::Arc;
use std::time::Duration;

use quorate_store_group::runtime::Handle;
use quorate_store_service::{ClusterInfo, Consistency, Gate, ServiceError};
use tokio::time::{Instant, sleep};

use super::error::to_status;
use super::gate::use_users_format;
use crate::machine::{AlarmAction, Author, Command, KvMachine, Quota, QuotaStep};

/// Interval between two checks, in milliseconds.
const CHECK_MS: u64 = 100;
/// How long there must be room before the member clears its alarm. Until then, scripts written for
/// etcd find the alarm that they disarm after a compaction.
const ROOM_MS_MIN: u64 = 5000;

/// Enforces the quota of this many bytes until the member stops. An alarm that a client has cleared
/// comes back with the next write, as in etcd. Also raises the alarm while `is_disk_full` holds,
/// which gets the bytes in use.
pub async fn enforce_space(
    handle: Handle<KvMachine>,
    info: Arc<ClusterInfo>,
    quota_bytes: u64,
    mut is_disk_full: impl FnMut(u64) -> bool,
) {
    let member = info.member_id.0;
    let gate = Gate::new(handle, info);
    let mut quota = Quota::new(member, quota_bytes);
    // The revision when the alarm was last seen. The size would not do: a flush changes it too.
    let mut alarmed_at = None;
    // Since when there is room although the alarm is active.
    let mut room_since = None;
    loop {
        let read = |machine: &KvMachine| {
            (machine.used_bytes(), machine.kv().revision(), Arc::clone(machine.alarms()))
        };
        match gate.handle().read_shared(read).await.map_err(ServiceError::from) {
            Ok((used_bytes, revision, alarms)) => {
                if alarms.iter().any(|alarm| alarm == quota.alarm()) {
                    alarmed_at = Some(revision);
                }
                let was_cleared = alarmed_at == Some(revision);
                let step = quota
                    .step(if is_disk_full(used_bytes) { u64::MAX } else { used_bytes }, &alarms);
                if step != Some(QuotaStep::Clear) {
                    room_since = None;
                }
                let is_due = match step {
                    Some(QuotaStep::Raise) => !was_cleared,
                    Some(QuotaStep::Clear) => {
                        let since = *room_since.get_or_insert_with(Instant::now);
                        since.elapsed() >= Duration::from_millis(ROOM_MS_MIN)
                    }
                    Some(QuotaStep::Warn) | None => true,
                };
                if let Some(step) = step.filter(|_| is_due) {
                    let is_done = take(&gate, &quota, step, used_bytes, quota_bytes).await;
                    // A client may disarm the alarm before the next check sees it.
                    if is_done && step == QuotaStep::Raise {
                        alarmed_at = gate.revision(Consistency::Stale).await.ok();
                    }
                }
            }
            Err(ServiceError::Stopped) => return,
            // The next check repeats it.
            Err(_) => {}
        }
        sleep(Duration::from_millis(CHECK_MS)).await;
    }
}

/// Returns whether the step succeeded.
async fn take(
    gate: &Gate,
    quota: &Quota,
    step: QuotaStep,
    used_bytes: u64,
    quota_bytes: u64,
) -> bool {
    let action = match step {
        QuotaStep::Warn => {
            tracing::warn!(
                used_bytes,
                quota_bytes,
                "the database is nearly full: compact old revisions (--auto-compaction-retention), \
                 delete keys, or raise --quota-backend-bytes"
            );
            return true;
        }
        QuotaStep::Raise => AlarmAction::Activate,
        QuotaStep::Clear => AlarmAction::Deactivate,
    };
    if let Err(status) = change_alarm(gate, quota, action).await {
        let error = status.message();
        tracing::warn!(used_bytes, quota_bytes, error, "cannot change the alarm NOSPACE; retrying");
        return false;
    }
    match action {
        AlarmAction::Activate if used_bytes < quota_bytes => tracing::error!(
            used_bytes,
            "the disk is nearly full: puts and new leases are refused; free some space, or delete keys \
             and compact"
        ),
        AlarmAction::Activate => tracing::error!(
            used_bytes,
            quota_bytes,
            "the database is full: puts and new leases are refused until a compaction makes room"
        ),
        AlarmAction::Deactivate => {
            tracing::info!(used_bytes, quota_bytes, "the database has room again");
        }
    }
    true
}

async fn change_alarm(
    gate: &Gate,
    quota: &Quota,
    action: AlarmAction,
) -> Result<(), tonic::Status> {
    use_users_format(gate, "quotas").await?;
    let (author, alarm) = (Author::Member, quota.alarm());
    gate.propose(&Command::Alarm { author, action, alarm }).await.map_err(to_status)?;
    Ok(())
}
