//! A mark in its file, and a claim on the wire.

use prost::Message as _;
use quorate_raft::{EntryId, Term};
use quorate_raft_founding::elections::{Election, Elections, Position};
use quorate_raft_founding::mark::{Claim, Epoch, FileIdentity, Inventory, LogFiles, Mark};

use crate::proto as wire;

impl wire::StoredMark {
    pub(super) fn new(owner: u64, mark: &Mark, files: &Inventory) -> Self {
        let peer = |&(incarnation, Epoch(epoch)): &_| wire::PeerEpoch { incarnation, epoch };
        let segment = |(&number, &file): (_, &FileIdentity)| wire::SegmentIdentity {
            number,
            file: Some(file.into()),
        };
        Self {
            owner,
            file: Some(files.mark.into()),
            log: Some(files.log.directory.into()),
            segments: files.log.segments.iter().map(segment).collect(),
            address: mark.address.clone(),
            is_running: mark.is_running,
            epoch: mark.epoch.0,
            is_doubtful: mark.is_doubtful,
            is_unconfirmed: mark.is_unconfirmed,
            is_duplicate: mark.is_duplicate,
            peers: mark.peers.iter().map(peer).collect(),
            elections: elections_to_wire(&mark.elections),
        }
    }

    pub(super) fn inventory(&self) -> Inventory {
        let segments = self.segments.iter().map(|it| (it.number, identity(it.file))).collect();
        let log = LogFiles { directory: identity(self.log), segments };
        Inventory { mark: identity(self.file), log }
    }
}

impl From<wire::StoredMark> for Mark {
    fn from(stored: wire::StoredMark) -> Self {
        Self {
            address: stored.address,
            is_running: stored.is_running,
            epoch: Epoch(stored.epoch),
            is_doubtful: stored.is_doubtful,
            is_unconfirmed: stored.is_unconfirmed,
            is_duplicate: stored.is_duplicate,
            peers: stored.peers.iter().map(|peer| (peer.incarnation, Epoch(peer.epoch))).collect(),
            elections: elections_from_wire(&stored.elections),
        }
    }
}

impl From<FileIdentity> for wire::FileIdentity {
    fn from(FileIdentity { inode, birth_ns, subvolume }: FileIdentity) -> Self {
        Self { inode, birth_ns, subvolume }
    }
}

fn identity(stored: Option<wire::FileIdentity>) -> FileIdentity {
    let wire::FileIdentity { inode, birth_ns, subvolume } = stored.unwrap_or_default();
    FileIdentity { inode, birth_ns, subvolume }
}

/// The bytes of a claim, for a handshake or a frame.
pub fn encode_claim(claim: &Claim) -> Vec<u8> {
    let Position { term, committed } = claim.position;
    let claim = wire::Claim {
        process: claim.process,
        epoch: claim.epoch.0,
        peer_epoch: claim.peer_epoch.0,
        is_unconfirmed: claim.is_unconfirmed,
        term: term.0,
        committed_term: committed.term.0,
        committed_index: committed.index.0,
        elections: elections_to_wire(&claim.elections),
    };
    claim.encode_to_vec()
}

/// `None` if the bytes are empty or malformed.
pub fn decode_claim(bytes: &[u8]) -> Option<Claim> {
    /// Far above a claim with all its elections.
    const BYTES_MAX: usize = 64 << 10;
    if !(1..=BYTES_MAX).contains(&bytes.len()) {
        return None;
    }
    let claim = wire::Claim::decode(bytes).ok()?;
    let committed = EntryId::new(claim.committed_term, claim.committed_index);
    Some(Claim {
        process: claim.process,
        epoch: Epoch(claim.epoch),
        peer_epoch: Epoch(claim.peer_epoch),
        is_unconfirmed: claim.is_unconfirmed,
        position: Position { term: Term(claim.term), committed },
        elections: elections_from_wire(&claim.elections),
    })
}

fn elections_to_wire(elections: &Elections) -> Vec<wire::Election> {
    let convert = |(Term(term), Election { number, base })| wire::Election {
        term,
        number,
        base_term: base.term.0,
        base_index: base.index.0,
    };
    elections.iter().map(convert).collect()
}

fn elections_from_wire(sent: &[wire::Election]) -> Elections {
    let mut elections = Elections::default();
    for &wire::Election { term, number, base_term, base_index } in sent {
        elections
            .insert(Term(term), Election { number, base: EntryId::new(base_term, base_index) });
    }
    elections
}
