//! Decides what a member does by itself after it has stopped, or failed to start.

use std::time::Duration;

use quorate_disk::{DiskError, RealDisk};
use quorate_node::runtime::{LogError, MachineError, StopReason};
use quorate_node::transport::Links;
use quorate_raft::Fault;
use quorate_store::StoreError;
use quorate_wal::{Damage, Promises, WalError};

use super::data_directory::{DataDirectoryError, LOG_DIRECTORY, STORE_DIRECTORY};
use super::ports::KeptPorts;
use super::repair::{OldData, repair};
use super::waiting::{Kept, WaitingApis};
use super::{DataDirectory, StartError, console, rejoin, space};
use crate::config::{InitialState, ServerConfig};

/// Repairs in one run of the program. After that, the disk is not trusted any more.
const REPAIRS_MAX: u64 = 3;
/// Starts in one run of the program, for all reasons together.
const RESTARTS_MAX: u64 = 100;
/// How long streams and new connections wait for a repair. After that they end, so that their clients
/// try other members.
const REPAIR_WAIT_MAX: Duration = Duration::from_secs(10);

/// What lasts from one start of the member to the next.
pub(super) struct Healer {
    pub(super) config: ServerConfig,
    pub(super) links: Links,
    pub(super) ports: KeptPorts,
    pub(super) repairs: u64,
    /// The member was stopped only to replace its APIs.
    pub(super) starts_again: bool,
    restarts: u64,
    waiting: Option<WaitingApis>,
}

/// A problem that needs no operator.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Problem {
    /// A copy in the log is damaged, which a start restores.
    Copy,
    Damage,
    Differs,
    /// The log has lost its end, and with it the member's promises.
    ShortLog,
    /// The others know another data directory.
    Forgotten,
    DiskFull,
}

impl Problem {
    fn of(ended: &Result<StopReason, StartError>) -> Option<Self> {
        let at_start = match ended {
            Ok(reason) => return Self::of_stop(reason),
            Err(StartError::Data(DataDirectoryError::Log(error))) => Self::of_log(error),
            Err(StartError::Data(DataDirectoryError::Store(error))) => Self::of_store(error),
            Err(_) => None,
        };
        at_start.filter(|problem| *problem != Self::DiskFull)
    }

    fn of_stop(reason: &StopReason) -> Option<Self> {
        match reason {
            StopReason::Log(error) => match &**error {
                LogError::Wal(error) => Self::of_log(error),
                _ => None,
            },
            StopReason::Machine(error) | StopReason::Apply { error, .. } => Self::of_store(error),
            StopReason::Fault(Fault::AcknowledgedEntryLost { .. }) => Some(Self::ShortLog),
            StopReason::Differs => Some(Self::Differs),
            StopReason::Forgotten => Some(Self::Forgotten),
            _ => None,
        }
    }

    fn of_log(error: &WalError) -> Option<Self> {
        match error {
            WalError::Corrupt { why: Damage::Copy, .. } => Some(Self::Copy),
            // The lost batch may be the last, and have left only zeros.
            WalError::Corrupt { why: Damage::Directories, .. } => Some(Self::ShortLog),
            WalError::Corrupt { .. } => Some(Self::Damage),
            WalError::Disk(DiskError::NoSpace { .. }) => Some(Self::DiskFull),
            _ => None,
        }
    }

    fn of_store(error: &MachineError) -> Option<Self> {
        match error {
            MachineError::Store(StoreError::BeyondLog { .. }) => Some(Self::ShortLog),
            MachineError::Store(StoreError::BehindLog { .. }) => Some(Self::Damage),
            MachineError::Store(cause) if cause.is_corrupt() => Some(Self::Damage),
            MachineError::Store(cause) if cause.is_no_space() => Some(Self::DiskFull),
            _ => None,
        }
    }
}

impl Healer {
    pub(super) fn new(config: ServerConfig) -> Self {
        Self {
            config,
            links: Links::default(),
            ports: KeptPorts::default(),
            repairs: 0,
            starts_again: false,
            restarts: 0,
            waiting: None,
        }
    }

    /// Keeps the streams of clients open until the next start.
    pub(super) fn keep_apis(&mut self, kept: Kept) {
        // Without a thread, the streams end.
        self.waiting = WaitingApis::start(kept, REPAIR_WAIT_MAX).ok();
    }

    /// The APIs that still wait. A member without a log joins anew, so it starts new ones.
    pub(super) fn recall_apis(&mut self) -> Option<Kept> {
        let kept = self.waiting.take()?.recall()?;
        DataDirectory::has_log(&self.config).ok()?.then_some(kept)
    }

    /// Removes the reason for the end if it can. Returns whether to start again.
    pub(super) async fn heal(&mut self, ended: &Result<StopReason, StartError>) -> bool {
        if std::mem::take(&mut self.starts_again) && matches!(ended, Ok(StopReason::Asked)) {
            return true;
        }
        let may = self.config.auto_repair && self.restarts < RESTARTS_MAX;
        let Some(problem) = Problem::of(ended).filter(|_| may) else { return false };
        self.restarts += 1;
        // That flag was meant for the start by the operator only.
        self.config.force_new_cluster = false;
        let cause = ended.as_ref().map_or_else(ToString::to_string, ToString::to_string);
        match problem {
            Problem::DiskFull => {
                self.ports.close();
                self.waiting = None;
                space::wait_for_room(&self.config).await
            }
            _ if self.repairs >= REPAIRS_MAX => {
                tracing::error!(
                    repairs = self.repairs,
                    "the data is damaged again; replace the disk"
                );
                false
            }
            Problem::Copy => {
                if let Some(waiting) = &self.waiting {
                    waiting.until_unlocked(&self.config.data_directory.join(STORE_DIRECTORY)).await;
                }
                true
            }
            _ => {
                self.repairs += 1;
                console::note_damage(&cause);
                let Self { config, links, ports, .. } = self;
                ports.during(REPAIR_WAIT_MAX, replace_data(config, links, problem, &cause)).await
            }
        }
    }
}

async fn replace_data(
    config: &mut ServerConfig,
    links: &Links,
    problem: Problem,
    cause: &str,
) -> bool {
    let log = config.directories().log_parent.join(LOG_DIRECTORY);
    let old = match (problem, Promises::read(&RealDisk, &log)) {
        (Problem::Damage, Ok(promises)) => {
            return repair(config, links, &promises, cause, OldData::Remove).await;
        }
        (Problem::Differs, Ok(promises)) => {
            return repair(config, links, &promises, cause, OldData::Keep).await;
        }
        // The member created this log while the others were down.
        (_, Ok(promises)) if promises.last.index.0 == 0 => OldData::Remove,
        // It may be a wrong directory, and the right one may exist.
        (Problem::Forgotten, _) => return false,
        (_, Ok(_) | Err(WalError::EndUnknown { .. })) => OldData::Keep,
        (_, Err(error)) => {
            tracing::error!(%error, "cannot repair the data of this member");
            return false;
        }
    };
    config.initial_state = InitialState::Existing;
    config.auto_rejoin && rejoin::give_up_data(config, links, cause, old).await
}
