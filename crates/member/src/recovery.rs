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
//! # Caveats
//!
//! `quorate recover` does not support certificates yet. Members with only https peer URLs always
//! count as down.

mod dry_disk;
pub(super) mod fresh_log;
mod inspection;
mod preview;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_disk::{DiskError, RealDisk};
use quorate_node::description::Description;
use quorate_node::identity::{ClusterId, Incarnation};
use quorate_node::runtime::MachineError;
use quorate_node::transport::{Links, RosterError, TransportConfig, ask_roster};
use quorate_raft::{Configuration, Entry, EntryId, NodeId, Payload, Persist, Recovered};
use quorate_wal::{self as wal, Wal, WalConfig, WalError};
use thiserror::Error;

use super::data_directory::{LOG_DIRECTORY, STORE_DIRECTORY, is_quarantined};
use crate::config::{Directories, Url};
pub use inspection::{Inspection, LogInspection};
use preview::Preview;
pub use quorate_service::doctor::LogRange;

/// Timeout for each member's answer.
const ASKING_MS_MAX: u64 = 2000;

/// The data of a stopped member. Its log is locked, so that the member cannot start meanwhile.
pub struct Recovery {
    /// Contains the directory of the log.
    log_parent: PathBuf,
    log: Wal,
    recovered: Recovered,
    preview: Preview,
}

/// A member of the cluster, according to the log and its own answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownMember {
    /// Its ID.
    pub id: NodeId,
    /// Its name; empty if it has never started.
    pub name: String,
    /// Its peer URLs.
    pub peer_urls: Vec<Url>,
    /// Whether it is a voter.
    pub votes: bool,
    /// Its answer.
    pub answer: Answer,
}

/// The answer of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Unreachable, or a member of another cluster.
    None,
    /// Accepts connections but does not answer.
    Silence,
    /// Running.
    Up(Up),
}

/// The state of a running member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Up {
    /// How many times its cluster was recovered by force.
    pub recoveries: u64,
    /// Whether it has never lost its data, and so takes part in elections.
    pub can_elect: bool,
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
    NoLog {
        /// The directory.
        directory: String,
    },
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
    Unusable {
        /// The cause.
        error: MachineError,
    },
    /// The store cannot be opened, but can be rebuilt from the log.
    #[error(
        "the store of this member is unusable: {error}. Its log still has every entry, so the \
         store can be rebuilt: move {} away and run this command again",
        store.display()
    )]
    StoreCanBeMadeAnew {
        /// The directory of the store.
        store: PathBuf,
        /// The cause.
        error: MachineError,
    },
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
    Silent {
        /// Which member.
        id: u64,
        /// Where it is.
        address: String,
    },
    /// A voter that has never lost its data is running.
    #[error(
        "member {id:x} at {address} is running and has never lost its data: recover that member \
         instead. Stop it and run this command on its data directory, without --last-survivor"
    )]
    BetterSurvivor {
        /// Which member.
        id: u64,
        /// Where it is.
        address: String,
    },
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

impl Recovery {
    /// Opens the data of a member, and checks that it could serve after a recovery.
    ///
    /// # Errors
    /// The member is running, or its data cannot be used.
    pub fn open(directory: &Path) -> Result<Self, RecoveryError> {
        Self::open_in(Directories::new(directory, None), false)
    }

    /// Like [`Recovery::open`], but also accepts a member that lost its data once. Use it only if
    /// no other member survives.
    ///
    /// # Errors
    /// As [`Recovery::open`].
    pub fn open_last_survivor(directory: &Path) -> Result<Self, RecoveryError> {
        Self::open_in(Directories::new(directory, None), true)
    }

    /// Like [`Recovery::open`] or [`Recovery::open_last_survivor`], for a member whose log can be
    /// in another directory.
    ///
    /// # Errors
    /// As [`Recovery::open`].
    pub fn open_in(
        directories: Directories<'_>,
        last_survivor: bool,
    ) -> Result<Self, RecoveryError> {
        let Directories { data, log_parent } = directories;
        fresh_log::finish(log_parent)?;
        let log_directory = log_parent.join(LOG_DIRECTORY);
        let Some(owner) = Wal::owner(&RealDisk, &log_directory)? else {
            return Err(RecoveryError::NoLog { directory: log_parent.display().to_string() });
        };
        let wal::Identity { cluster, member, .. } = owner;
        let disk = Arc::new(RealDisk);
        let config = WalConfig::default();
        let (log, recovered) = Wal::open(disk, &log_directory, cluster, member, config)?;
        if is_quarantined(owner, &recovered) && !last_survivor {
            return Err(RecoveryError::Reborn);
        }
        if recovered.configuration().members.is_empty() {
            return Err(RecoveryError::Empty);
        }
        let preview = Preview::of(&data.join(STORE_DIRECTORY), &log, &recovered)?;
        Ok(Self { log_parent: log_parent.to_owned(), log, recovered, preview })
    }

    /// The bytes of keys, services and ACLs of Consul's API that the member would serve.
    pub fn consul_bytes(&self) -> u64 {
        self.preview.registry_bytes
    }

    /// The number of keys and the revision that the member would serve, with its whole log applied.
    pub fn would_serve(&self) -> (usize, i64) {
        (self.preview.keys, self.preview.revision)
    }

    /// The IDs of the member and its cluster, and the incarnation of its data directory.
    pub fn identity(&self) -> wal::Identity {
        self.log.identity()
    }

    /// The last entry of its log. If several members survive, recover the one with the latest.
    pub fn last(&self) -> EntryId {
        self.recovered.last_id()
    }

    /// Lists all members, and asks the others concurrently whether they are running.
    pub async fn members(&self) -> Vec<KnownMember> {
        let configuration: &Configuration = self.recovered.configuration();
        let identity = self.log.identity();
        let mut asked = Vec::new();
        for (&id, member) in &configuration.members {
            let Description { name, peer_urls, .. } = Description::of(member);
            let name = self.preview.names.get(&id).cloned().unwrap_or(name);
            let urls = if id.0 == identity.member { Vec::new() } else { peer_urls.clone() };
            let asking = tokio::spawn(ask(id, urls, ClusterId(identity.cluster)));
            let votes = configuration.is_voter(id);
            let answer = Answer::None;
            asked.push((KnownMember { id, name, peer_urls, votes, answer }, asking));
        }
        let mut members = Vec::new();
        for (mut member, asking) in asked {
            member.answer = asking.await.unwrap_or(Answer::None);
            members.push(member);
        }
        members
    }

    /// Checks whether the answers of the members allow a recovery.
    ///
    /// # Errors
    /// A recovery is unnecessary or unsafe.
    pub fn check(&self, members: &[KnownMember]) -> Result<(), RecoveryError> {
        let configuration = self.recovered.configuration();
        let recoveries = configuration.recoveries();
        let lost_its_data = is_quarantined(self.log.identity(), &self.recovered);
        // A member that lost its data has no vote.
        let own = (!lost_its_data).then_some(NodeId(self.log.identity().member));
        let mut up: Vec<NodeId> = own.into_iter().collect();
        for member in members {
            let address = Url::list(&member.peer_urls);
            let state = match member.answer {
                Answer::None => continue,
                Answer::Silence => {
                    return Err(RecoveryError::Silent { id: member.id.0, address });
                }
                Answer::Up(state) => state,
            };
            if state.recoveries > recoveries {
                return Err(RecoveryError::RecoveredAlready { id: member.id.0, address });
            }
            if state.can_elect && member.votes && lost_its_data {
                return Err(RecoveryError::BetterSurvivor { id: member.id.0, address });
            }
            if state.can_elect {
                up.push(member.id);
            }
        }
        // A joint configuration needs a majority of both halves.
        let halves = [&configuration.voters, &configuration.outgoing];
        let there =
            halves.map(|half| (up.iter().filter(|id| half.contains(id)).count(), half.len()));
        if there.iter().all(|&(up, voters)| voters == 0 || up > voters / 2) {
            let [(up, voters), _] = there;
            return Err(RecoveryError::MajorityIsThere { up, voters });
        }
        Ok(())
    }

    /// Makes this member the only one of its cluster. Durable when it returns.
    ///
    /// # Errors
    /// [`Recovery::check`] fails, or the log cannot be written.
    pub fn force(mut self, members: &[KnownMember]) -> Result<EntryId, RecoveryError> {
        self.check(members)?;
        // The forced entry ends the debt of a damaged log, and the next start would remove its remains.
        self.log.reader().keep_remains(self.last())?;
        let identity = self.log.identity();
        let survivor = NodeId(identity.member);
        let mut forced = self.recovered.force_sole_voter(survivor);
        let written = forced.entries.last().expect("a recovery writes an entry").id;
        if is_quarantined(identity, &self.recovered) {
            // The member may vote again: in the recovered cluster, its forgotten votes do not
            // matter.
            let identity = wal::Identity { incarnation: Incarnation::fresh().0, ..identity };
            record_incarnation(&mut forced, survivor, identity.incarnation);
            fresh_log::replace(&self.log_parent, &self.log, &self.recovered, identity, forced)?;
        } else {
            self.log.append(&[forced])?;
        }
        Ok(written)
    }
}

/// Recovers the member with these directories, unless it is already the only one:
/// `--force-new-cluster`.
///
/// # Errors
/// A recovery is unnecessary, unsafe or impossible.
pub(super) async fn force_new_cluster(directories: Directories<'_>) -> Result<(), RecoveryError> {
    let recovery = Recovery::open_in(directories, false)?;
    let members = recovery.members().await;
    if members.len() == 1 {
        return Ok(());
    }
    let own = recovery.identity().member;
    recovery.force(&members)?;
    let removed = members.iter().filter(|member| member.id.0 != own);
    let removed: Vec<_> = removed.map(|member| format!("{:x}", member.id.0)).collect();
    tracing::warn!(
        removed = removed.join(","),
        "made this member the only one of its cluster: remove --force-new-cluster, and add the \
         others again with empty data directories"
    );
    Ok(())
}

/// Records the survivor's incarnation in the forced configuration, because peers would reject
/// another one.
fn record_incarnation(forced: &mut Persist, survivor: NodeId, incarnation: u64) {
    for Entry { payload, .. } in &mut forced.entries {
        if let Payload::Configuration { configuration, .. } = payload {
            let mut recorded = Configuration::clone(configuration);
            recorded.members.entry(survivor).or_default().incarnation = incarnation;
            *configuration = recorded.into();
        }
    }
}

/// Asks the member at these addresses whether it is running. A timeout at one address takes
/// precedence over failures at others.
async fn ask(member: NodeId, addresses: Vec<Url>, cluster: ClusterId) -> Answer {
    let config =
        TransportConfig { handshake_timeout_ms: ASKING_MS_MAX, ..TransportConfig::default() };
    let mut answer = Answer::None;
    for address in addresses {
        match ask_roster(&config, &Links::default(), &address).await {
            Ok(roster) if roster.cluster == cluster => {
                let recoveries = roster.configuration.recoveries();
                let known = roster.configuration.members.get(&member);
                let lost = known.is_some_and(|known| Incarnation(known.incarnation).is_reborn());
                return Answer::Up(Up { recoveries, can_elect: !lost });
            }
            Err(RosterError::Late) => answer = Answer::Silence,
            Ok(_) | Err(_) => {}
        }
    }
    answer
}

#[cfg(test)]
mod tests {
    use testkit_core::free_port;

    use super::*;

    /// A paused member may have more data, so a failure at its next URL must not hide it.
    #[tokio::test]
    async fn a_timeout_at_one_url_takes_precedence() {
        let url = |port| Url::new("127.0.0.1", port);
        let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let addresses = vec![url(silent.local_addr().expect("bound").port()), url(free_port())];
        assert_eq!(ask(NodeId(1), addresses, ClusterId(1)).await, Answer::Silence);
    }
}
