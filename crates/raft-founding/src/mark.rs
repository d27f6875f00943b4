//! Decides whether a data directory may be a copy, and which of its copies speaks for its member.
//!
//! Each directory has a [`Mark`]. A start that finds evidence of a copy makes the member doubtful
//! (`quorate_raft::doubt`), and gives the directory a new [`Epoch`]. A doubtful member needs an answer
//! from every peer, and a peer stores the epoch before it answers. So once a copy votes, no member
//! hears its original any more, until that has become doubtful in turn.
//!
//! [`admission`](crate::admission) has the steps in which a receiver judges a caller's [`Claim`].

mod inventory;

use std::collections::BTreeMap;

use quorate_raft::{EntryId, Term};

pub use self::inventory::{FileIdentity, Inventory, LogFiles};
use crate::elections::{Elections, Position};

/// Peers whose epochs a mark remembers. Only directories that were copied, moved or upgraded take room.
pub const PEERS_MAX: usize = 1024;

/// Tells the copies of one directory apart. The upper half counts copies and moves, and the lower
/// half is random. A directory begins with 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Epoch(pub u64);

/// Whether a directory still consists of the files that its member wrote. An [`Inventory`] decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Files {
    /// They are the same, or the file system cannot tell.
    Same,
    /// Some were made anew.
    Copied,
}

/// Which starts are doubtful.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Doubting {
    /// Starts that find evidence of a copy.
    #[default]
    OnEvidence,
    /// All, because a rollback below the file system leaves no evidence.
    Always,
}

/// Why a start is doubtful.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    CopiedFiles,
    /// The member has a new address, and did not stop cleanly at its old one.
    MovedAfterCrash,
    Setting,
}

/// The facts of a start with existing data.
#[derive(Clone, Copy, Debug)]
pub struct Start<'a> {
    /// What the file system shows.
    pub files: Files,
    /// Where peers reach the member; empty if its settings do not say.
    pub address: &'a str,
    /// From its settings.
    pub doubting: Doubting,
    /// The term in its log.
    pub term: Term,
    /// For a new epoch.
    pub random: u64,
}

/// What a directory remembers about its own copies, and about those of its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The address of the latest start.
    pub address: String,
    /// Set by each start, and cleared by a clean stop.
    pub is_running: bool,
    /// This directory's.
    pub epoch: Epoch,
    /// Set until the member remembers all its promises again.
    pub is_doubtful: bool,
    /// Whether the whole cluster may be a clone, which must leave the original's backups alone. A
    /// new epoch at a start sets it. An operator clears it, and so does any peer without it.
    pub is_unconfirmed: bool,
    /// Set by [`Verdict::Duplicate`]. The next start needs an operator: a supervisor's restart would
    /// take the original's place as soon as that is down for a moment.
    pub is_duplicate: bool,
    /// The latest epoch of each peer's directory, by its incarnation. The latest news is last.
    pub peers: Vec<(u64, Epoch)>,
    /// The latest elections.
    pub elections: Elections,
}

/// What a process tells a peer in their handshake, and again whenever its mark changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// A random number, drawn at its start.
    pub process: u64,
    /// Of its directory.
    pub epoch: Epoch,
    /// The latest epoch that it knows of the peer's directory.
    pub peer_epoch: Epoch,
    /// See [`Mark::is_unconfirmed`].
    pub is_unconfirmed: bool,
    /// How far it is.
    pub position: Position,
    /// The latest elections.
    pub elections: Elections,
}

/// Why a receiver refuses a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Objection {
    /// The two have different histories. With the epoch that the receiver knows of the caller.
    Fork(Epoch),
    /// Another process of the caller's member answers at the recorded address.
    Duplicate,
    /// The receiver has admitted a later copy of the caller's directory, with this epoch.
    Outdated(Epoch),
    /// The caller has admitted a later copy of the receiver's directory. It may belong to a clone.
    ReceiverReplaced,
    /// The caller may try again: another process of its member is still heard, or the receiver stops.
    Later,
}

/// Why a refused member stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Its original runs. It exits.
    Duplicate,
    /// A copy has run in its place. It starts again, as a doubtful member.
    Outdated,
    /// Most voters have another history, in which this directory has no part. It exits.
    OtherHistory,
    /// Most voters have lost a part of its history, up to this entry. It keeps its data aside, joins
    /// them, and raises the alarm.
    LostWrites(EntryId),
}

impl Epoch {
    const RANDOM_BITS: u32 = 32;

    fn generation(self) -> u64 {
        self.0 >> Self::RANDOM_BITS
    }

    fn next(self, random: u64) -> Self {
        Self((self.generation() + 1) << Self::RANDOM_BITS | random >> Self::RANDOM_BITS)
    }

    /// Whether exactly one copy or move lies between the two.
    pub fn follows(self, earlier: Self) -> bool {
        self.generation() == earlier.generation() + 1
    }

    /// Two copies of one generation each lack what the other has done.
    fn is_outdated_by(self, known: Self) -> bool {
        self != known && self.generation() <= known.generation()
    }
}

impl Claim {
    /// Whether the logs of the two must not be matched.
    pub fn is_fork_of(&self, other: &Self) -> bool {
        self.elections.contradict(&other.elections)
            || self.elections.have_lost(other.position)
            || other.elections.have_lost(self.position)
    }

    /// A member that has committed nothing cannot know whether it has joined a clone.
    fn is_newcomer(&self) -> bool {
        self.position.committed == EntryId::default()
    }
}

impl Mark {
    /// Records a start, and returns the new evidence, if any.
    pub fn start(&mut self, start: Start<'_>) -> Option<Evidence> {
        let has_moved =
            !self.address.is_empty() && !start.address.is_empty() && self.address != start.address;
        let evidence = match (start.files, start.doubting) {
            (Files::Copied, _) => Some(Evidence::CopiedFiles),
            _ if has_moved && self.is_running => Some(Evidence::MovedAfterCrash),
            (_, Doubting::Always) if !self.is_doubtful => Some(Evidence::Setting),
            _ => None,
        };
        // After a clean move, the old machine may still have the directory too.
        if evidence.is_some() || has_moved {
            self.epoch = self.epoch.next(start.random);
            self.is_unconfirmed = true;
        }
        self.is_doubtful |= evidence.is_some();
        self.is_running = true;
        if !start.address.is_empty() {
            start.address.clone_into(&mut self.address);
        }
        self.elections.forget_after(start.term);
        evidence
    }

    /// For data without a mark, as from before 0.5.0. It is not doubtful. But its peers now learn
    /// an epoch that its earlier copies lack.
    pub fn adopted(random: u64) -> Self {
        Self { epoch: Epoch::default().next(random), ..Self::default() }
    }

    /// The latest epoch of the directory with this incarnation.
    pub fn epoch_of(&self, peer: u64) -> Epoch {
        let found = self.peers.iter().find(|(known, _)| *known == peer);
        found.map(|&(_, epoch)| epoch).unwrap_or_default()
    }

    /// What this process tells the peer with this incarnation.
    pub fn claim(&self, process: u64, position: Position, peer: u64) -> Claim {
        Claim {
            process,
            epoch: self.epoch,
            peer_epoch: self.epoch_of(peer),
            is_unconfirmed: self.is_unconfirmed,
            position,
            elections: self.elections.clone(),
        }
    }

    /// Whether the process at the member's recorded address has a better right than the caller.
    pub fn is_rival(&self, peer: u64, caller: &Claim, resident: &Claim) -> bool {
        resident.process != caller.process && !resident.epoch.is_outdated_by(self.epoch_of(peer))
    }

    /// Accepts a peer's claim, and learns from it. `position` is this member's.
    ///
    /// # Errors
    /// The two must exchange nothing. The mark is then unchanged.
    pub fn admit(
        &mut self,
        position: Position,
        peer: u64,
        theirs: &Claim,
    ) -> Result<(), Objection> {
        let own = self.claim(0, position, peer);
        let known = own.peer_epoch;
        if own.is_fork_of(theirs) {
            return Err(Objection::Fork(known));
        }
        if theirs.epoch.is_outdated_by(known) {
            return Err(Objection::Outdated(known));
        }
        if self.epoch.is_outdated_by(theirs.peer_epoch) {
            return Err(Objection::ReceiverReplaced);
        }
        if theirs.epoch != known {
            self.peers.retain(|(other, _)| *other != peer);
            self.peers.push((peer, theirs.epoch));
            self.peers.drain(..self.peers.len().saturating_sub(PEERS_MAX));
        }
        theirs.elections.iter().for_each(|(term, election)| self.elections.insert(term, election));
        if !theirs.is_newcomer() && (own.is_newcomer() || !theirs.is_unconfirmed) {
            self.is_unconfirmed = theirs.is_unconfirmed;
        }
        Ok(())
    }

    /// Prepares the next start after [`Objection::Outdated`]. This process must make no further claim.
    pub fn overtake(&mut self, known: Epoch, random: u64) {
        self.epoch = self.epoch.max(known).next(random);
        self.is_doubtful = true;
    }

    /// Records that this directory has met its running original. Earlier decisions no longer count.
    pub fn note_duplicate(&mut self, random: u64) {
        if !std::mem::replace(&mut self.is_duplicate, true) {
            self.overtake(self.epoch, random);
        }
    }

    /// Decides for a member that these voters, of so many in all, refuse with [`Objection::Fork`] at
    /// their recorded addresses. A minority stops nothing, and neither does a caller.
    pub fn judge_fork<Voter>(
        &self,
        position: Position,
        refusals: &BTreeMap<Voter, Epoch>,
        voters: usize,
    ) -> Option<Verdict> {
        // The alarm stops all writes, so a clone must not raise it in the original.
        let was_admitted = refusals.values().any(|known| *known == self.epoch);
        (2 * refusals.len() > voters).then_some(match was_admitted {
            true => Verdict::LostWrites(position.committed),
            false => Verdict::OtherHistory,
        })
    }
}

impl std::fmt::Display for Evidence {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::CopiedFiles => "its files were copied or restored",
            Self::MovedAfterCrash => "it has a new address, and did not stop cleanly",
            Self::Setting => "its settings make every start doubtful",
        })
    }
}

impl std::fmt::Display for Verdict {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::Duplicate => {
                "this data directory is a copy: another process already runs as this member, at the \
                 address that the cluster has for it"
            }
            Self::Outdated => "another copy of this data directory has run since this one",
            Self::OtherHistory => {
                "this data directory and most voters belong to different copies of the cluster, and \
                 each side may have writes that the other lacks"
            }
            Self::LostWrites(_) => {
                "most voters have lost a part of this member's history, because a disk was rolled back"
            }
        })
    }
}
