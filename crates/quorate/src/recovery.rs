//! Continues a group that has lost its majority for good, from one surviving member.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_net::description::Description;
use quorate_net::transport::Links;
use quorate_net::url::Url;
use quorate_raft::{EntryId, NodeId, SnapshotMeta};
use quorate_raft_runtime::upkeep::{DryDisk, Refusal, Survivor, replay};
use quorate_wal::LogStart;
use thiserror::Error;

use crate::config::{Config, address_of};
use crate::error::StartError;
use crate::group;
use crate::machine::StateMachine;
use crate::replicated::Replicated;
use crate::snapshots::{Initial, Place};
use crate::timers::{Timers, block_on};

/// The data of a stopped member, from which its group can continue after half or more of the voters
/// are lost for good.
///
/// **A recovery can lose acknowledged commands**: those that this member had not received. It also
/// applies every command in this member's log, even if its outcome was unknown. Let a person decide
/// on it. A program cannot tell lost members from unreachable ones, which would continue on their own.
///
/// A recovery also helps if the snapshots of all members end before their logs begin, as they can in a
/// backup of running members. It then gives up the commands from the first missing one on.
///
/// The methods block. The member cannot start until this value is dropped.
///
/// ```no_run
/// # fn recover<M: quorate::StateMachine + Default>(config: quorate::Config) -> Result<(), quorate::RecoveryError> {
/// let recovery = quorate::Recovery::open(&config, M::default)?;
/// println!("continuing from {:?}", recovery.position());
/// recovery.force()?;
/// let member = quorate::blocking::Member::start(config, M::default)?;
/// # Ok(()) }
/// ```
#[must_use = "only `force` recovers the group"]
pub struct Recovery<M> {
    survivor: Survivor,
    links: Links,
    state: M,
    is_last_survivor: bool,
}

/// The end of a member's log. Of several survivors, recover the one with the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct LogPosition {
    /// The term of the last entry. It is compared first.
    pub term: u64,
    /// The number of the last entry.
    pub index: u64,
}

/// Why a group was not recovered.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// The member still runs, its disk fails, or it could not start alone with these settings and data.
    #[error("cannot recover from this member: {0}")]
    Unusable(#[from] StartError),
    /// This directory has no log, or its member has received nothing yet.
    #[error("{} has no data of a group; recover from another member", .0.display())]
    NoData(PathBuf),
    /// The member lost its disk, and has not regained its vote. See [`Recovery::last_survivor`].
    #[error(
        "this member lost its data once, and may not have caught up; recover from another member, unless it is the last survivor"
    )]
    NotCaughtUp,
    /// With this member, a majority of the voters is available.
    #[error("the group has a majority with this member; start it, and nothing is lost")]
    NotNeeded,
    /// The member at this address may be paused, and could continue later.
    #[error("{0} accepts connections but does not answer; resume it, or end its process")]
    Silent(String),
    /// The member at this address belongs to the recovered group.
    #[error(
        "the group was already recovered; add this member through {0}, and start it with an empty directory"
    )]
    AlreadyRecovered(String),
    /// The voter at this address runs, and unlike this member it has never lost its data.
    #[error("{0} has never lost its data; recover from that member")]
    BetterSurvivor(String),
}

impl<M: StateMachine> Recovery<M> {
    /// Restores the member's snapshot and applies its whole log in memory, to check that it could serve
    /// alone. Takes the same arguments as [`Member::start`](crate::Member::start).
    ///
    /// # Errors
    /// [`RecoveryError::Unusable`] or [`RecoveryError::NoData`].
    ///
    /// # Panics
    /// If the state machine does.
    pub fn open(
        config: &Config,
        initial: impl Fn() -> M + Send + Sync + 'static,
    ) -> Result<Self, RecoveryError> {
        let own = config.check()?.own;
        let (_, tls) = config.open_tls()?.unzip();
        let survivor =
            Survivor::open(&config.paths(), config.wal_config(), |log| stored_state(config, log))
                .map_err(StartError::storage)?
                .filter(|survivor| !survivor.is_empty())
                .ok_or_else(|| RecoveryError::NoData(config.directory.clone()))?;
        let id = NodeId(survivor.log.identity().member);
        // Without a record, the recovered group would not know the address of its only member.
        let record = survivor.recovered.configuration().members.get(&id);
        let record = record.ok_or_else(|| StartError::NotMember(address_of(&own)))?;
        if !Url::lead_to_same(&Description::of(record).peer_urls, &[own]) {
            return Err(StartError::OtherMember(group::address(record)).into());
        }
        let state = preview(config, &survivor, Arc::new(initial))?;
        Ok(Self {
            survivor,
            links: Links { tls, ..Links::default() },
            state,
            is_last_survivor: false,
        })
    }

    /// The state that the group would have after the recovery.
    pub fn state(&self) -> &M {
        &self.state
    }

    /// The end of this member's log.
    pub fn position(&self) -> LogPosition {
        let last = self.survivor.recovered.last_id();
        LogPosition { term: last.term.0, index: last.index.0 }
    }

    /// Accepts a member that lost its disk and has not regained its vote. It may lack many commands, so
    /// use this only if no other member survives.
    pub fn last_survivor(self) -> Self {
        Self { is_last_survivor: true, ..self }
    }

    /// Makes this member the only one of its group, durably. Then start it as before, add the other
    /// members again, and start them with empty directories.
    ///
    /// It first asks the other members, for up to two seconds. An unreachable member counts as lost.
    /// A peer that accepts connections, but not this member's certificate, counts as running.
    ///
    /// # Errors
    /// The recovery is unnecessary or unsafe, or the log cannot be written.
    pub fn force(self) -> Result<(), RecoveryError> {
        if self.survivor.is_reborn() && !self.is_last_survivor {
            return Err(RecoveryError::NotCaughtUp);
        }
        let timers = Timers::new().map_err(StartError::System)?;
        let _entered = timers.runtime().enter();
        let members = block_on(self.survivor.members(&self.links));
        let address = |id| {
            let member = members.iter().find(|member| member.id == id);
            member.and_then(|member| member.peer_urls.first()).map(address_of).unwrap_or_default()
        };
        self.survivor.check(&members).map_err(|refusal| match refusal {
            Refusal::Silent(member) => RecoveryError::Silent(address(member)),
            Refusal::RecoveredAlready(member) => RecoveryError::AlreadyRecovered(address(member)),
            Refusal::BetterSurvivor(member) => RecoveryError::BetterSurvivor(address(member)),
            Refusal::MajorityIsThere { .. } => RecoveryError::NotNeeded,
        })?;
        let entry = self.survivor.force().map_err(StartError::storage)?;
        tracing::warn!(%entry, "made this member the only one of its group");
        Ok(())
    }
}

impl<M: StateMachine> std::fmt::Debug for Recovery<M> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Recovery").field(&self.position()).finish()
    }
}

/// The snapshot from which a recovery continues.
pub(crate) fn stored_state(config: &Config, log: &LogStart) -> Option<SnapshotMeta> {
    let disk = Arc::new(DryDisk::default());
    let place = Place { disk, directory: config.paths().state(), cluster: log.identity().cluster };
    place.latest_for(log.recovered())
}

/// The state after the whole log. Changes no snapshot.
fn preview<M: StateMachine>(
    config: &Config,
    Survivor { log, recovered, .. }: &Survivor,
    initial: Initial<M>,
) -> Result<M, StartError> {
    let disk = Arc::new(DryDisk::default());
    let place = Place { disk, directory: config.paths().state(), cluster: log.identity().cluster };
    let loaded =
        place.load(initial, recovered, EntryId::default()).map_err(StartError::of_state)?;
    if let Some(damage) = loaded.damage.filter(|_| loaded.snapshots.is_lost()) {
        return Err(StartError::of_state(damage));
    }
    let applied = loaded.meta.unwrap_or_default().last.index;
    let mut replicated = Replicated::new(loaded.state, loaded.snapshots, u64::MAX);
    replay(&mut replicated, log, applied, recovered.last).map_err(StartError::of_data)?;
    Ok(replicated.state.machine)
}
