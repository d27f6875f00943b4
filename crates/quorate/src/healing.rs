//! Names the problem of a member that has stopped, or failed to start, and applies its remedy.

use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use quorate_net::transport::Inquiry;
use quorate_raft_runtime::StopReason;
use quorate_raft_runtime::upkeep::{
    self, DataPaths, LostWrites, Problem, Rejoin, Remedy, wait_for_room,
};

use crate::config::Config;
use crate::error::StartError;
use crate::snapshots::MachineError;

const LOST_WRITES_POLL: Duration = Duration::from_millis(500);

pub(crate) type Ended = Result<StopReason, StartError>;

/// What lasts from one start of the member's threads to the next.
#[derive(Default)]
pub(crate) struct Healer {
    remedies: upkeep::Healer,
    /// Finished repairs.
    pub(crate) repairs: u64,
    /// The size of the latest snapshot. Without room for another, a restart would soon fail again.
    pub(crate) snapshot_bytes: u64,
}

impl Healer {
    /// Removes the reason for the end if it can. Returns whether to start again.
    pub(crate) async fn heal(&mut self, config: &Config, inquiry: &Inquiry, ended: &Ended) -> bool {
        let paths = &config.paths();
        let problem = ended.as_ref().map_or_else(problem_of_start, problem_of_state);
        let Some(remedy) = upkeep::remedy(&mut self.remedies, ended, problem, paths) else {
            return false;
        };
        let cause = ended.as_ref().map_or_else(ToString::to_string, ToString::to_string);
        tracing::warn!(cause, "this member cannot continue with its data; repairing it");
        match remedy {
            Remedy::Restart => true,
            Remedy::WaitForRoom => {
                wait_for_room(paths, self.snapshot_bytes, config.full_disk_timeout).await
            }
            Remedy::Rejoin(old) => {
                self.repairs += 1;
                let rejoin = Rejoin {
                    paths,
                    inquiry,
                    patience: config.join_timeout,
                    wording: config.wording(),
                };
                rejoin.give_up_data(&cause, old).await
            }
        }
    }
}

fn problem_of_start(error: &StartError) -> Option<Problem> {
    let StartError::Storage(cause) = error else { return None };
    match cause.downcast_ref() {
        Some(MachineError::NoLog { .. }) => Some(Problem::ShortLog),
        Some(MachineError::BeyondLog { .. }) => Some(Problem::StateBeyondLog),
        _ if error.is_full_disk() => Some(Problem::DiskFull),
        _ => cause.downcast_ref().and_then(upkeep::problem_of_refused_log),
    }
}

pub(crate) fn problem_of_state(reason: &StopReason) -> Option<Problem> {
    let (StopReason::Machine(failure) | StopReason::Apply { error: failure, .. }) = reason else {
        return None;
    };
    failure.downcast_ref().is_some_and(MachineError::is_full_disk).then_some(Problem::DiskFull)
}

/// If this member has discarded committed commands, raises `alarm` until an operator has deleted the
/// record of that.
pub(crate) async fn report_lost_writes(paths: DataPaths, alarm: Gauge) {
    let Some(LostWrites { file, kept_in }) = LostWrites::find(&paths) else { return };
    tracing::error!(
        kept_in,
        file = %file.display(),
        "the group has lost acknowledged commands, because directories were rolled back; this member \
         has kept its old data. Check the state of the group, then delete this file"
    );
    alarm.set(1);
    while tokio::fs::try_exists(&file).await.unwrap_or(true) {
        tokio::time::sleep(LOST_WRITES_POLL).await;
    }
    alarm.set(0);
}

#[cfg(test)]
mod tests {
    use quorate_disk::DiskError;
    use quorate_raft_runtime::{Failure, LogError};

    use super::*;

    #[tokio::test]
    async fn a_member_waits_for_room_for_its_log_and_its_snapshot() {
        let config = Config::new(std::env::temp_dir(), "127.0.0.1:1", ["127.0.0.1:1"]);
        let inquiry = Inquiry { own: Vec::new(), peers: Vec::new(), links: Default::default() };
        let full = || DiskError::NoSpace {
            operation: quorate_disk::Operation::Write,
            path: "file".into(),
        };
        let in_snapshot = StopReason::Machine(Failure::new(MachineError::Disk(full())));
        for ended in [LogError::Wal(full().into()).into(), in_snapshot].map(Ok) {
            assert!(Healer::default().heal(&config, &inquiry, &ended).await);
            let impatient = config.clone().full_disk_timeout(Duration::from_millis(1));
            let mut too_large = Healer { snapshot_bytes: u64::MAX, ..Healer::default() };
            assert!(!too_large.heal(&impatient, &inquiry, &ended).await);
        }
    }
}
