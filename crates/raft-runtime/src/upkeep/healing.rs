//! Turns the end of a member into the facts by which `quorate_raft_founding::healing` chooses a remedy.
//! Each host adds the problems of its own state.

use quorate_disk::{DiskError, RealDisk};
use quorate_net::mark::Verdict;
use quorate_raft::Fault;
use quorate_raft_founding::healing::{End, Healer, Problem, Remedy};
use quorate_wal::{Promises, WalError};

use super::paths::DataPaths;
use super::split::Superseded;
use crate::error::StopReason;
use crate::log::LogError;

/// The problem of a log that cannot be opened.
pub fn problem_of_refused_log(error: &WalError) -> Option<Problem> {
    use WalError::{Corrupt, EndUnknown, LastCopyDamaged, OtherHistory};
    matches!(
        error,
        EndUnknown { .. } | Corrupt { .. } | LastCopyDamaged { .. } | OtherHistory { .. }
    )
    .then_some(Problem::ShortLog)
}

/// Counts a restart, and returns its remedy. `None` if the member must stay down. `of_host` is the
/// problem that the host has found in its state, or in the error of its start.
pub fn remedy<E>(
    healer: &mut Healer,
    ended: &Result<StopReason, E>,
    of_host: Option<Problem>,
    paths: &DataPaths,
) -> Option<Remedy> {
    let problem = of_host.or_else(|| problem_of_stop(ended.as_ref().ok()?, paths))?;
    let is_log_empty = Promises::read(&RealDisk, &paths.log()).is_ok_and(|it| it.last.index.0 == 0);
    let remedy = healer.remedy(End { problem, has_run: ended.is_ok(), is_log_empty });
    if remedy.is_none() && healer.distrusts_disk() {
        tracing::error!("the data is damaged again; replace the disk");
    }
    remedy
}

/// The problem of a member that has run, unless that is in its state.
pub fn problem_of_stop(reason: &StopReason, paths: &DataPaths) -> Option<Problem> {
    Some(match reason {
        StopReason::Log(error) => match **error {
            LogError::Wal(WalError::Disk(DiskError::NoSpace { .. })) => Problem::DiskFull,
            LogError::Wal(
                WalError::Corrupt { .. } | WalError::Disk(DiskError::NotFound { .. }),
            )
            | LogError::Missing { .. } => Problem::DamagedLog,
            _ => return None,
        },
        StopReason::Fault(Fault::AcknowledgedEntryLost { .. }) => Problem::ShortLog,
        StopReason::Fault(Fault::CommittedEntryConflict { ours: entry, .. })
        | StopReason::Copy(Verdict::LostWrites(entry)) => Problem::RolledBack(*entry),
        StopReason::Copy(Verdict::Outdated) => Problem::OutdatedCopy,
        StopReason::Forgotten if Superseded::require(paths).is_ok() => Problem::GaveWay,
        StopReason::Forgotten => Problem::Forgotten,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_raft::SnapshotMeta;
    use quorate_wal::{Identity, Wal, WalConfig};
    use tempfile::TempDir;

    use super::*;
    use crate::OldData;

    fn paths(root: &TempDir) -> DataPaths {
        DataPaths {
            log_parent: root.path().into(),
            state_parent: root.path().into(),
            state_name: "state",
        }
    }

    #[test]
    fn only_data_without_any_entry_is_removed() {
        let root = TempDir::new().unwrap();
        let remedy =
            |problem| remedy(&mut Healer::default(), &Err(()), Some(problem), &paths(&root));
        assert_eq!(remedy(Problem::Forgotten), None);
        assert_eq!(remedy(Problem::ShortLog), Some(Remedy::Rejoin(OldData::Keep)));
        let (owner, first) =
            (Identity { cluster: 1, member: 1, incarnation: 1 }, SnapshotMeta::default());
        let config = WalConfig { segment_bytes: 1 << 20, ..WalConfig::default() };
        Wal::create(Arc::new(RealDisk), &paths(&root).log(), owner, &first, config).unwrap();
        assert_eq!(remedy(Problem::Forgotten), Some(Remedy::Rejoin(OldData::Remove)));
        assert_eq!(remedy(Problem::StateBeyondLog), Some(Remedy::Rejoin(OldData::Keep)));
    }
}
