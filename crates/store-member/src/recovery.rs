//! Recovers a cluster that has lost its majority for good. A write to the log of one stopped member
//! makes it the only member; `Recovered::force_sole_voter` in `quorate-raft` describes what can be
//! lost.
//!
//! This module first checks that:
//!
//! - the member could serve afterwards: its store can be opened and its log applied. Otherwise an
//!   operator who has already deleted the other data directories could lose everything.
//! - no majority would be available if the stopped members were started again.
//!
//! The lost writes had revisions, which their clients still know. Suppose that the survivor is at
//! revision 100, and the cluster was lost at 130. If it continued with 101, a watch that resumes at 130
//! would miss 30 changes. So `quorate recover` skips revisions, as a restore does.
//!
//! `--force-new-cluster` asks the other members with this member's certificates. `quorate recover` has
//! none, so it counts every https address that accepts a connection as a running member.

pub(crate) mod flag;
mod inspection;
mod preview;

use std::path::PathBuf;

use quorate_disk::DiskError;
use quorate_net::transport::Links;
use quorate_raft::EntryId;
use quorate_raft_runtime::upkeep::{Refusal, Survivor};
use quorate_store::StoreError;
use quorate_store_machine::{Command, MachineError};
use quorate_wal::{self as wal, WalConfig, WalError};
use thiserror::Error;

use crate::config::{Directories, Url};
pub use inspection::{Inspection, LogInspection};
use preview::Preview;
pub(crate) use preview::stored_state;
pub use quorate_raft_runtime::upkeep::{Answer, KnownMember, Up};
pub use quorate_store_service::doctor::LogRange;

/// The data of a stopped member. Its log is locked, so that the member cannot start meanwhile.
pub struct Recovery {
    survivor: Survivor,
    preview: Preview,
}

/// Why a recovery is refused. No data was changed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// The directory has no log.
    #[error(
        "{directory} contains no member data: set --data-dir to the data directory of a member, and \
         --wal-dir if the member has that flag"
    )]
    NoLog { directory: String },
    /// The member lost its data once, so its log may lack acknowledged writes.
    #[error(
        "this member lost its data once and got it back from the others, so it has no vote and may \
         lack acknowledged writes. Recover another surviving member. If this is the last one, run \
         the same command with --last-survivor"
    )]
    Reborn,
    /// The member has joined but has no data yet.
    #[error(
        "this member joined the cluster but has received no data yet, so there is nothing to \
         recover. Run this command on the data directory of another member"
    )]
    Empty,
    /// The store cannot be opened, or the log cannot be applied.
    #[error(
        "this member could not serve after a recovery: {error}. Keep every data directory \
         unchanged and run this command on the data directory of another member; if there is none, \
         restore this whole directory from a copy first"
    )]
    Unusable { error: MachineError },
    /// The store cannot be opened, but can be rebuilt from the log.
    #[error(
        "the store of this member is unusable: {error}. Its log still has every entry, so the \
         store can be rebuilt: move {} away and run this command again",
        store.display()
    )]
    StoreCanBeMadeAnew { store: PathBuf, error: MachineError },
    /// The cluster was already recovered from another member.
    #[error(
        "the cluster was already recovered, and member {id:x} at {address} belongs to it: add this \
         member to that cluster (quorate member add) and start it with an empty data directory and \
         --initial-cluster-state existing"
    )]
    RecoveredAlready {
        /// A member of the recovered cluster.
        id: u64,
        /// Its peer URLs.
        address: String,
    },
    /// A member may be paused, and could continue later.
    #[error(
        "member {id:x} at {address} accepts connections but does not answer: it may be paused and \
         have acknowledged writes that this member lacks. Resume it or end its process, then run \
         this command again"
    )]
    Silent { id: u64, address: String },
    /// A voter that has never lost its data is running.
    #[error(
        "member {id:x} at {address} is running and has never lost its data: recover that member \
         instead. Stop it and run this command on its data directory, without --last-survivor"
    )]
    BetterSurvivor { id: u64, address: String },
    /// Starting this member is enough to restore the majority.
    #[error(
        "with this member, {up} of {voters} voters are available, which is a majority: start this \
         member, and nothing is lost. Then replace the failed members (quorate member remove, \
         quorate member add). If the running members are unusable, stop them and run this command \
         again"
    )]
    MajorityIsThere {
        /// Available voters, including this one.
        up: usize,
        /// All voters.
        voters: usize,
    },
    /// The runtime cannot be started.
    #[error("cannot contact the other members: {0}")]
    System(#[from] std::io::Error),
    /// The log cannot be opened or written.
    #[error("data directory: {0}")]
    Log(#[from] WalError),
    /// The data directory cannot be accessed.
    #[error("data directory: {0}")]
    Disk(#[from] DiskError),
}

impl RecoveryError {
    /// Whether the store is missing, or ends before the log begins.
    pub fn is_store_behind_log(&self) -> bool {
        matches!(self, Self::Unusable { error: MachineError::Store(StoreError::BehindLog { .. }) })
    }
}

impl Recovery {
    /// Opens the data of a member, and checks that it could serve after a recovery. With
    /// `last_survivor`, also accepts a member that lost its data once.
    ///
    /// # Errors
    /// The member is running, or its data cannot be used.
    pub fn open(directories: Directories<'_>, last_survivor: bool) -> Result<Self, RecoveryError> {
        let paths = directories.paths();
        let state_of = |log: &_| stored_state(&paths.state(), log);
        let Some(survivor) = Survivor::open(&paths, WalConfig::default(), state_of)? else {
            return Err(RecoveryError::NoLog { directory: paths.log_parent.display().to_string() });
        };
        if survivor.is_reborn() && !last_survivor {
            return Err(RecoveryError::Reborn);
        }
        if survivor.is_empty() {
            return Err(RecoveryError::Empty);
        }
        let preview = Preview::of(&paths.state(), &survivor.log, &survivor.recovered)?;
        Ok(Self { survivor, preview })
    }

    /// The bytes of keys, services and ACLs of Consul's API that the member would serve.
    pub fn consul_bytes(&self) -> u64 {
        self.preview.registry_bytes
    }

    /// The number of keys and the revision that the member would serve, with its whole log applied.
    pub fn would_serve(&self) -> (usize, i64) {
        (self.preview.keys, self.preview.revision)
    }

    /// Whether the cluster follows etcd. It then keeps etcd's revisions, and skips none.
    pub fn follows_etcd(&self) -> bool {
        self.preview.follows_etcd
    }

    /// The IDs of the member and its cluster, and the incarnation of its data directory.
    pub fn identity(&self) -> wal::Identity {
        self.survivor.log.identity()
    }

    /// The last entry of its log. If several members survive, recover the one with the latest.
    pub fn last(&self) -> EntryId {
        self.survivor.recovered.last_id()
    }

    /// Whether its log has lost entries that may have been acknowledged. A recovery gives them up.
    pub fn has_lost_entries(&self) -> bool {
        self.survivor.has_lost_entries
    }

    /// Lists all members, and asks the others concurrently whether they are running. An https
    /// address that accepts a connection counts as running.
    pub async fn members(&self) -> Vec<KnownMember> {
        self.ask_members(&Links::default()).await
    }

    async fn ask_members(&self, links: &Links) -> Vec<KnownMember> {
        let mut members = self.survivor.members(links).await;
        for member in &mut members {
            if let Some(published) = self.preview.names.get(&member.id) {
                member.name.clone_from(published);
            }
        }
        members
    }

    /// Checks whether the answers of the members allow a recovery.
    ///
    /// # Errors
    /// A recovery is unnecessary or unsafe.
    pub fn check(&self, members: &[KnownMember]) -> Result<(), RecoveryError> {
        let address = |id| {
            let member = members.iter().find(|member| member.id == id);
            member.map(|member| Url::list(&member.peer_urls)).unwrap_or_default()
        };
        self.survivor.check(members).map_err(|refusal| match refusal {
            Refusal::Silent(id) => RecoveryError::Silent { id: id.0, address: address(id) },
            Refusal::RecoveredAlready(id) => {
                RecoveryError::RecoveredAlready { id: id.0, address: address(id) }
            }
            Refusal::BetterSurvivor(id) => {
                RecoveryError::BetterSurvivor { id: id.0, address: address(id) }
            }
            Refusal::MajorityIsThere { up, voters } => {
                RecoveryError::MajorityIsThere { up, voters }
            }
        })
    }

    /// Makes this member the only one of its cluster. Durable when it returns. Unless `skipped_revisions`
    /// is 0, the cluster begins with a [`Command::SkipRevisions`].
    ///
    /// # Errors
    /// [`Recovery::check`] fails, or the log cannot be written.
    pub fn force(
        self,
        members: &[KnownMember],
        skipped_revisions: u64,
    ) -> Result<EntryId, RecoveryError> {
        self.check(members)?;
        let skip = (skipped_revisions > 0).then_some(Command::SkipRevisions(skipped_revisions));
        Ok(self.survivor.force_with(skip.map(|command| command.encode().into()))?)
    }
}
