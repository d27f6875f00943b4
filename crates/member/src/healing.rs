//! Decides what a member does by itself after it has stopped, or failed to start. Most damage stops
//! nothing: the running member repairs it (`quorate_replica::repair`).

use std::time::Duration;

use quorate_disk::{DiskError, RealDisk};
use quorate_node::runtime::{LogError, MachineError, StopReason};
use quorate_node::transport::Links;
use quorate_raft::{EntryId, Fault};
use quorate_runtime::OldData;
use quorate_store::{StoreError, Trust};
use quorate_wal::{Promises, WalError};

use super::console::DamageHistory;
use super::data_directory::{DataDirectoryError, LOG_DIRECTORY, STORE_DIRECTORY};
use super::ports::KeptPorts;
use super::{StartError, rejoin, space};
use crate::config::{InitialState, MemberConfig};

/// Restarts for damage in one run of the program. After that, the disk is not trusted any more.
const DAMAGE_RESTARTS_MAX: u64 = 3;
/// Starts in one run of the program, for all reasons together.
const RESTARTS_MAX: u64 = 100;
/// How long new connections wait for a member that tries to rejoin. After that they are refused, so
/// that their clients try other members.
const REJOIN_WAIT_MAX: Duration = Duration::from_secs(10);

/// What lasts from one start of the member to the next.
pub(super) struct Healer {
    pub(super) config: MemberConfig,
    pub(super) links: Links,
    pub(super) ports: KeptPorts,
    pub(super) damage: DamageHistory,
    /// Finished repairs.
    pub(super) repairs: u64,
    /// What the next start should think of the store.
    pub(super) trust: Trust,
    /// Whether this process has begun to open the data.
    pub(super) has_started: bool,
    restarts: u64,
    damage_restarts: u64,
}

/// A problem that needs no operator.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Problem {
    /// The log has lost entries that only a start can give up.
    DamagedLog,
    /// A command needs a record that no peer has sent in time.
    DamagedStore,
    Differs,
    /// The log is gone, or has lost its end without a trace, and with it the member's promises.
    ShortLog,
    /// The leader lacks this committed entry.
    RolledBack(EntryId),
    /// The others know another data directory.
    Forgotten,
    DiskFull,
}

impl Problem {
    fn of_start(error: &StartError) -> Option<Self> {
        let StartError::Data(error) = error else { return None };
        let is_short = matches!(
            error,
            DataDirectoryError::LogMissing { .. }
                | DataDirectoryError::Log(WalError::EndUnknown { .. } | WalError::Corrupt { .. })
                | DataDirectoryError::Store(MachineError::Store(StoreError::BeyondLog { .. }))
        );
        is_short.then_some(Self::ShortLog)
    }

    fn of_stop(reason: &StopReason) -> Option<Self> {
        match reason {
            StopReason::Log(error) => match &**error {
                LogError::Wal(WalError::Disk(DiskError::NoSpace { .. })) => Some(Self::DiskFull),
                LogError::Wal(
                    WalError::Corrupt { .. } | WalError::Disk(DiskError::NotFound { .. }),
                )
                | LogError::Missing { .. } => Some(Self::DamagedLog),
                _ => None,
            },
            StopReason::Machine(error) | StopReason::Apply { error, .. } => match error {
                MachineError::Store(cause) if cause.is_no_space() => Some(Self::DiskFull),
                MachineError::Store(cause) if cause.is_corrupt() => Some(Self::DamagedStore),
                MachineError::History(_) => Some(Self::DamagedStore),
                _ => None,
            },
            StopReason::Fault(Fault::AcknowledgedEntryLost { .. }) => Some(Self::ShortLog),
            StopReason::Fault(Fault::CommittedEntryConflict { ours, .. }) => {
                Some(Self::RolledBack(*ours))
            }
            StopReason::Differs => Some(Self::Differs),
            StopReason::Forgotten => Some(Self::Forgotten),
            _ => None,
        }
    }
}

impl Healer {
    pub(super) fn new(config: MemberConfig) -> Self {
        Self {
            config,
            links: Links::default(),
            ports: KeptPorts::default(),
            damage: DamageHistory::default(),
            repairs: 0,
            trust: Trust::Full,
            has_started: false,
            restarts: 0,
            damage_restarts: 0,
        }
    }

    /// Removes the reason for the end if it can. Returns whether to start again.
    pub(super) async fn heal(&mut self, ended: &Result<StopReason, StartError>) -> bool {
        let problem = ended.as_ref().map_or_else(Problem::of_start, Problem::of_stop);
        let may = self.config.auto_repair && self.restarts < RESTARTS_MAX;
        let Some(problem) = problem.filter(|_| may) else { return false };
        self.restarts += 1;
        // That flag was meant for the start by the operator only.
        self.config.force_new_cluster = false;
        self.damage_restarts += u64::from(problem != Problem::DiskFull);
        if self.damage_restarts > DAMAGE_RESTARTS_MAX {
            tracing::error!("the data is damaged again; replace the disk");
            return false;
        }
        let old = match problem {
            Problem::DiskFull => {
                self.ports.close();
                return space::wait_for_room(&self.config).await;
            }
            Problem::DamagedLog => return true,
            Problem::DamagedStore => {
                self.trust = Trust::Damaged;
                return true;
            }
            // Its log may differ too, with entries that the others have lost and numbered anew.
            Problem::Differs => OldData::Keep,
            // The member created this log while the others were down.
            _ if self.is_log_empty() => OldData::Remove,
            // It may be a wrong directory, and the right one may exist.
            Problem::Forgotten => return false,
            Problem::ShortLog => OldData::Keep,
            Problem::RolledBack(entry) => OldData::LastCopy(entry),
        };
        let cause = ended.as_ref().map_or_else(ToString::to_string, ToString::to_string);
        (self.config.auto_rejoin && self.rejoin(&cause, old).await)
            || (problem == Problem::Differs && self.discard_store())
    }

    fn discard_store(&mut self) -> bool {
        self.trust = Trust::Wrong;
        let moved = OldData::Keep.clear(&self.config.data_directory, STORE_DIRECTORY);
        moved.inspect_err(|error| tracing::error!(%error, "cannot move the store away")).is_ok()
    }

    fn is_log_empty(&self) -> bool {
        let log = self.config.directories().log_parent.join(LOG_DIRECTORY);
        Promises::read(&RealDisk, &log).is_ok_and(|promises| promises.last.index.0 == 0)
    }

    async fn rejoin(&mut self, cause: &str, old: OldData) -> bool {
        self.repairs += 1;
        self.damage.note(cause);
        self.config.initial_state = InitialState::Existing;
        let rejoin = rejoin::give_up_data(&self.config, &self.links, cause, old);
        self.ports.during(REJOIN_WAIT_MAX, rejoin).await
    }
}
