//! Names the problem of a member that has stopped, or failed to start, and applies its remedy as far
//! as the flags allow.

use std::time::Duration;

use quorate_net::description::Description;
use quorate_net::transport::Links;
use quorate_raft::Configuration;
use quorate_raft_runtime::upkeep::{
    self, Problem, ROOM_WAIT_DEFAULT, Rejoin, Remedy, wait_for_room,
};
use quorate_raft_runtime::{OldData, StopReason, clear_directory};
use quorate_store::{StoreError, Trust};
use quorate_store_machine::MachineError;

use super::StartError;
use super::console::DamageHistory;
use super::data_directory::{DataDirectoryError, STORE_DIRECTORY};
use super::joining::inquiry;
use super::ports::KeptPorts;
use super::remedy::WORDING;
use super::space::Reserves;
use super::stop_reason::{describe_stop, is_difference, machine_error};
use crate::config::{ClusterMember, InitialState, ServerConfig};

/// The other members are asked again for this long, besides two election timeouts.
const REJOIN_PATIENCE: Duration = Duration::from_secs(8);
/// How long new connections wait for a member that tries to rejoin. After that they are refused, so
/// that their clients try other members.
const REJOIN_WAIT_MAX: Duration = Duration::from_secs(10);

/// What lasts from one start of the member to the next.
pub(super) struct Healer {
    pub(super) config: ServerConfig,
    pub(super) links: Links,
    pub(super) ports: KeptPorts,
    pub(super) damage: DamageHistory,
    /// Finished repairs.
    pub(super) repairs: u64,
    /// What the next start should think of the store.
    pub(super) trust: Trust,
    /// Whether this process has begun to open the data.
    pub(super) has_started: bool,
    /// The member list of the latest start.
    pub(super) known: Configuration,
    pub(super) reserves: Reserves,
    remedies: upkeep::Healer,
}

fn problem_of_start(error: &StartError) -> Option<Problem> {
    let StartError::Data(error) = error else { return None };
    match error {
        _ if error.is_no_space() => Some(Problem::DiskFull),
        DataDirectoryError::LogMissing { .. } => Some(Problem::ShortLog),
        DataDirectoryError::Log(error) => upkeep::problem_of_refused_log(error),
        DataDirectoryError::Store(MachineError::Store(StoreError::BeyondLog { .. })) => {
            Some(Problem::StateBeyondLog)
        }
        _ => None,
    }
}

fn problem_of_state(reason: &StopReason) -> Option<Problem> {
    match reason {
        StopReason::Machine(error) | StopReason::Apply { error, .. } => match machine_error(error)?
        {
            MachineError::Store(cause) if cause.is_no_space() => Some(Problem::DiskFull),
            MachineError::Store(cause) if cause.is_corrupt() => Some(Problem::DamagedState),
            MachineError::History(_) => Some(Problem::DamagedState),
            _ => None,
        },
        StopReason::Reported(failure) if is_difference(failure) => Some(Problem::Differs),
        _ => None,
    }
}

impl Healer {
    pub(super) fn new(config: ServerConfig) -> Self {
        Self {
            reserves: Reserves::new(config.directories()),
            config,
            links: Links::default(),
            ports: KeptPorts::default(),
            damage: DamageHistory::default(),
            repairs: 0,
            trust: Trust::Full,
            has_started: false,
            known: Configuration::default(),
            remedies: upkeep::Healer::default(),
        }
    }

    /// Removes the reason for the end if it can. Returns whether to start again.
    pub(super) async fn heal(&mut self, ended: &Result<StopReason, StartError>) -> bool {
        // That flag was meant for the start by the operator only.
        self.config.force_new_cluster = false;
        self.remedies.leaves_damage = !self.config.auto_repair;
        let problem = ended.as_ref().map_or_else(problem_of_start, problem_of_state);
        if problem == Some(Problem::DamagedState) {
            self.trust = Trust::Damaged;
        }
        let paths = self.config.directories().paths();
        match upkeep::remedy(&mut self.remedies, ended, problem, &paths) {
            None => false,
            Some(Remedy::Restart) => true,
            Some(Remedy::WaitForRoom) => {
                self.ports.close();
                self.reserves.spend();
                wait_for_room(&paths, 0, ROOM_WAIT_DEFAULT).await
            }
            Some(Remedy::Rejoin(old)) => {
                let cause = ended.as_ref().map_or_else(ToString::to_string, describe_stop);
                (self.config.auto_rejoin && self.rejoin(&cause, old).await)
                    || (problem == Some(Problem::Differs) && self.discard_store())
            }
        }
    }

    fn discard_store(&mut self) -> bool {
        self.trust = Trust::Wrong;
        let moved = clear_directory(&self.config.data_directory, STORE_DIRECTORY, OldData::Keep);
        moved.inspect_err(|error| tracing::error!(%error, "cannot move the store away")).is_ok()
    }

    /// Discovery runs only for a member without a log. After a restart, only that log names the peers.
    fn list_known_peers(&mut self) {
        for (&id, member) in &self.known.members {
            let Description { name, peer_urls, .. } = Description::of(member);
            if !peer_urls.is_empty() {
                self.config.members.entry(id).or_insert(ClusterMember { name, peer_urls });
            }
        }
    }

    async fn rejoin(&mut self, cause: &str, old: OldData) -> bool {
        self.repairs += 1;
        self.damage.note(cause);
        self.config.initial_state = InitialState::Existing;
        // With flags that list no peer, a crash before the join could found a second cluster. An empty
        // log loses nothing by that, and a report of lost writes stores the peers first.
        if old != OldData::Keep && self.config.peers().next().is_none() {
            self.list_known_peers();
        }
        let rejoin = Rejoin {
            paths: &self.config.directories().paths(),
            inquiry: &inquiry(&self.config, &self.links),
            patience: REJOIN_PATIENCE + Duration::from_millis(self.config.election_timeout_ms) * 2,
            wording: &WORDING,
        };
        self.ports.during(REJOIN_WAIT_MAX, rejoin.give_up_data(cause, old)).await
    }
}
