//! Continues a group that has lost its majority for good, from one surviving member.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_net::transport::Links;
use quorate_raft::{EntryId, NodeId, Recovered, SnapshotMeta};
use quorate_raft_runtime::upkeep::{DryDisk, Refusal, Survivor, replay};
use quorate_wal::LogStart;
use thiserror::Error;

use crate::config::{Config, address_of};
use crate::error::StartError;
use crate::machine::{Machine, StateMachine};
use crate::replicated::Replicated;
use crate::snapshots::{
    MachineError, OnDisk, Place, SharedKind, Storage, accept_copied_state, has_copied_state,
    in_memory,
};
use crate::stored::{Stored, StoredMachine};
use crate::timers::{Timers, block_on};

/// The lost members may have had later terms. The recovered group must not repeat them, because programs
/// hold them as fencing numbers, and in positions.
const SKIPPED_TERMS: u64 = 1 << 24;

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
    state_directory: PathBuf,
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
        Self::open_with(config, Storage::Memory, Place::latest_for, |place, survivor| {
            preview(place, survivor, in_memory(initial))
        })
    }
}

impl<S: StoredMachine> Recovery<Stored<S>> {
    /// As [`open`](Recovery::open), with the arguments of [`Member::start_stored`](crate::Member::start_stored).
    /// It opens the state, but applies nothing: the next start does that.
    ///
    /// # Errors
    /// As there.
    pub fn open_stored(
        config: &Config,
        open: impl Fn(&Path) -> io::Result<S> + Send + Sync + 'static,
    ) -> Result<Self, RecoveryError> {
        let kind = OnDisk::new(open);
        let latest_for = |place: &Place, log: &Recovered| kind.latest_for(place, log);
        Self::open_with(config, Storage::Disk, latest_for, |place, Survivor { recovered, .. }| {
            let state = kind.open_latest(&place, recovered).map_err(StartError::of_state)?;
            if state.ledger.last.index < recovered.snapshot.last.index {
                return Err(StartError::storage(MachineError::Missing {
                    directory: place.directory,
                }));
            }
            Ok(state.machine)
        })
    }
}

impl<M: Machine> Recovery<M> {
    fn open_with(
        config: &Config,
        storage: Storage,
        latest_for: impl FnOnce(&Place, &Recovered) -> Option<SnapshotMeta>,
        preview: impl FnOnce(Place, &Survivor) -> Result<M, StartError>,
    ) -> Result<Self, RecoveryError> {
        let own = config.check()?.own;
        let (_, tls) = config.open_tls()?.unzip();
        check_kind(config, storage)?;
        let state_of = stored_state(config, latest_for);
        let survivor = Survivor::open(&config.paths(), config.wal_config(), state_of)
            .map_err(StartError::storage)?
            .filter(|survivor| !survivor.is_empty())
            .ok_or_else(|| RecoveryError::NoData(config.directory.clone()))?;
        let id = NodeId(survivor.log.identity().member);
        // Without a record, the recovered group would not know the address of its only member.
        let record = survivor.recovered.configuration().members.get(&id);
        let record = record.ok_or_else(|| StartError::NotMember(address_of(&own)))?;
        config.check_owner(record)?;
        let state = preview(dry_place(config, survivor.log.identity().cluster), &survivor)?;
        Ok(Self {
            survivor,
            links: config.links(tls),
            state,
            state_directory: config.paths().state(),
            is_last_survivor: false,
        })
    }

    /// The state that the group would have after the recovery. A state on disk still lacks the
    /// commands that the member has not applied.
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
        // A sole voter does not start with such a state.
        let own = NodeId(self.survivor.log.identity().member);
        let is_stuck = self.survivor.recovered.configuration().is_sole_voter(own)
            && has_copied_state(&self.state_directory);
        let checked = match self.survivor.check(&members) {
            Err(Refusal::MajorityIsThere { .. }) if is_stuck => Ok(()),
            checked => checked,
        };
        checked.map_err(|refusal| match refusal {
            Refusal::Silent(member) => RecoveryError::Silent(address(member)),
            Refusal::RecoveredAlready(member) => RecoveryError::AlreadyRecovered(address(member)),
            Refusal::BetterSurvivor(member) => RecoveryError::BetterSurvivor(address(member)),
            Refusal::MajorityIsThere { .. } => RecoveryError::NotNeeded,
        })?;
        // Its directory may get another name.
        drop(self.state);
        accept_copied_state(&self.state_directory).map_err(StartError::storage)?;
        let entry = self.survivor.force(SKIPPED_TERMS).map_err(StartError::storage)?;
        tracing::warn!(%entry, "made this member the only one of its group");
        Ok(())
    }
}

impl<M: Machine> std::fmt::Debug for Recovery<M> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Recovery").field(&self.position()).finish()
    }
}

/// The snapshots of a stopped member, on a disk that changes nothing.
fn dry_place(config: &Config, cluster: u64) -> Place {
    Place { disk: Arc::new(DryDisk::default()), directory: config.paths().state(), cluster }
}

pub(crate) fn check_kind(config: &Config, storage: Storage) -> Result<(), StartError> {
    if !config.paths().state().exists() {
        return Ok(());
    }
    dry_place(config, 0).check_kind(storage).map_err(StartError::storage)
}

/// Finds the state from which a recovery continues, once its log is open.
pub(crate) fn stored_state(
    config: &Config,
    latest_for: impl FnOnce(&Place, &Recovered) -> Option<SnapshotMeta>,
) -> impl FnOnce(&LogStart) -> Option<SnapshotMeta> {
    |log| latest_for(&dry_place(config, log.identity().cluster), log.recovered())
}

/// The state in memory after the whole log. Changes no snapshot.
fn preview<M: StateMachine>(
    place: Place,
    Survivor { log, recovered, .. }: &Survivor,
    kind: SharedKind<M>,
) -> Result<M, StartError> {
    let loaded = place.load(kind, recovered, EntryId::default()).map_err(StartError::of_state)?;
    if let Some(damage) = loaded.damage.filter(|_| loaded.snapshots.is_lost()) {
        return Err(StartError::of_state(damage));
    }
    let applied = loaded.meta.unwrap_or_default().last.index;
    let mut replicated = Replicated::new(loaded.state, loaded.snapshots, u64::MAX);
    replay(&mut replicated, log, applied, recovered.last).map_err(StartError::of_data)?;
    Ok(replicated.state.machine)
}
