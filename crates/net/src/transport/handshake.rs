//! The handshake between two members. Both identify themselves before any message counts, so a
//! member of another cluster, a wrong address or a foreign program changes nothing.
//!
//! ```text
//!   Hello   0 magic 8 | 8 version 4 | 12 purpose 4 | 16 cluster 8 | 24 sender 8 |
//!           32 incarnation 8 | 40 receiver 8 | 48 crc32c 4 | 52 zero 4 |
//!           56 configuration 8 | 64 crc32c of these 4 | 68 greets 4                   = 72 bytes
//!   Answer  0 magic 8 | 8 verdict 4 | 12 purposes 4 | 16 detail 8 | 24 crc32c 4 | 28 zero 4
//!                                                                                    = 32 bytes
//! ```
//!
//! All numbers are little-endian. The magic and the positions of version and checksum stay the same
//! in every later version.
//!
//! Byte 56 has the version of the latest configuration that the sender knows. An acceptance contains
//! the same of the receiver, a refusal the latest that is committed. So the member that is behind
//! learns that it was removed, or receives the member list ([`Purpose::Tell`]). Members whose protocol
//! versions differ refuse each other.
//!
//! A member repeats its second checksum in `greets`, with the lowest bit set. A caller that only
//! requests the member list sends zero there. The receiver answers a member with [`greeting_follows`]
//! and its greeting. The sender returns its own, and gets the verdict.
//!
//! Releases before 0.5.0 have the same protocol version, and are refused. Such a peer sends no
//! greeting, or one without a claim, and its acceptance counts fewer purposes. Only its request for
//! the member list looks like that of a later release, and is answered.

use bytes::{Buf, BufMut};
use quorate_raft::NodeId;
use quorate_raft_founding::mark::Epoch;
use thiserror::Error;

use crate::identity::Incarnation;

/// The first bytes in both directions.
pub(super) const MAGIC: [u8; 8] = *b"QUORPEER";
/// The version of everything after the magic.
pub(super) const VERSION: u32 = 3;
pub(super) const HELLO_BYTES: usize = HEAD_BYTES + TAIL_BYTES;
/// The part of a Hello that every version has.
pub(super) const HEAD_BYTES: usize = 56;
/// The part that depends on the version.
pub(super) const TAIL_BYTES: usize = 16;
pub(super) const ANSWER_BYTES: usize = 32;
const GREETS_AT: usize = TAIL_BYTES - 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    /// Raft messages without entries and proposals, and notices.
    Messages,
    /// One snapshot.
    Snapshot,
    /// The sender requests the member list. It may not know its own ID or the receiver's yet, so
    /// cluster, sender and receiver are 0.
    Roster,
    /// The sender sends the member list. The receiver may not know the sender yet.
    Tell,
    /// Raft messages with entries and proposals, which would delay heartbeats on the same
    /// connection.
    LargeMessages,
    /// One question for the checksums of the receiver's data.
    Checksums,
    /// The sender asks for the receiver's committed state.
    Repair,
    /// The sender asks for the receiver's role and position.
    Status,
    /// One question of a repair.
    Copies,
    /// One question of an operator's console.
    Console,
    /// The sender only reads the receiver's greeting.
    Probe,
    /// As `LargeMessages`, and the receiver may answer appends on this connection.
    Appends,
    Unknown(u32),
}

impl Purpose {
    /// The first number that no purpose has had. Number 8 is retired.
    pub(super) const COUNT: u32 = 13;
    /// The count of the oldest release that is accepted as a peer.
    pub(super) const COUNT_MIN: u32 = 12;

    pub(super) fn number(self) -> u32 {
        match self {
            Self::Messages => 0,
            Self::Snapshot => 1,
            Self::Roster => 2,
            Self::Tell => 3,
            Self::LargeMessages => 4,
            Self::Checksums => 5,
            Self::Repair => 6,
            Self::Status => 7,
            Self::Copies => 9,
            Self::Console => 10,
            Self::Probe => 11,
            Self::Appends => 12,
            Self::Unknown(number) => number,
        }
    }
}

/// The first message, from the member that opened the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hello {
    pub(super) version: u32,
    pub(super) purpose: Purpose,
    pub(super) cluster: u64,
    pub(super) sender: NodeId,
    pub(super) incarnation: Incarnation,
    /// The member that the sender expects at this address.
    pub(super) receiver: NodeId,
    /// The version of the latest configuration that the sender knows; 0 if it knows none.
    pub(super) configuration: u64,
    /// Whether the sender can compare histories.
    pub(super) greets: bool,
}

/// Why this member refuses a peer, in either direction of a connection.
pub(super) const OLD_RELEASE: &str = "the peer runs a release before 0.5.0: upgrade all members to \
    0.5.0 first, or stop all members and then start all with this release";
const FORK: &str = "the peer belongs to a fork of this cluster (docs/runbooks/store-copies.md)";
const OTHER_COPY: &str = "the peer and this member know different copies of a data directory (docs/runbooks/store-copies.md)";

/// Why a connection was refused. The texts address the refused member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(super) enum Refusal {
    #[error(
        "the peer belongs to another cluster ({theirs:x}): --initial-cluster and \
         --initial-cluster-token must be the same on both members, also http or https in each URL; \
         a member added to a running cluster needs --initial-cluster-state existing; after a restore, \
         start each member that was not restored with an empty data directory"
    )]
    WrongCluster { theirs: u64 },
    #[error(
        "another member ({theirs:x}) uses this address: check the peer URLs in --initial-cluster \
         on both members"
    )]
    WrongMember { theirs: u64 },
    /// With the version of the latest configuration that the receiver knows to be committed, or 0.
    #[error(
        "the peer does not know this member: it was removed from the cluster, or not added yet"
    )]
    UnknownSender { committed: u64 },
    /// With the number of recoveries.
    #[error(
        "the cluster was recovered by force without this member (recovery {theirs}), or has \
         removed it since"
    )]
    Recovered { theirs: u64 },
    #[error(
        "the peer supports peer protocol {theirs} at most, this member uses {VERSION}: upgrade the \
         peer first"
    )]
    NewerVersion { theirs: u64 },
    /// A quorum may have forgotten its votes.
    #[error(
        "too many voters have lost their data, so this member cannot rejoin without its own: \
         restore its old data directory"
    )]
    TooManyReborn,
    /// Also the answer to a release before 0.5.0, which understands it and keeps its data.
    #[error(
        "the peer uses peer protocol {theirs}, this member uses {VERSION}: upgrade this member"
    )]
    OlderVersion { theirs: u64 },
    /// With the incarnation that the receiver knows.
    #[error(
        "the peer knows this member with a different data directory ({theirs:x}): without its old \
         data it could vote twice in one term; restore the old directory, or start with an empty \
         one and --initial-cluster-state existing"
    )]
    OtherIncarnation { theirs: u64 },
    #[error(
        "this member's certificate is not valid for a peer URL that the peer knows for it: add the \
         host of that URL to the certificate, or give the peer --peer-skip-client-san-verification \
         and no --peer-verify-identity"
    )]
    WrongCertificate,
    #[error(
        "the peer was restored from a backup without this member: if this member belongs to the \
         old cluster, stop it, move its data directory away, and start it again"
    )]
    OtherHistory,
    #[error("the peer belongs to another founding of this cluster (docs/runbooks/two-clusters.md)")]
    OtherFounding,
    /// For this and the next three, see `quorate_raft_founding::mark::Objection`.
    #[error("{FORK}")]
    Fork { known: Epoch },
    #[error("another process already runs as this member (docs/runbooks/store-copies.md)")]
    Duplicate,
    #[error("the peer has met a later copy of this member's data directory")]
    Outdated { known: Epoch },
    #[error("{OTHER_COPY}")]
    OtherCopy,
}

impl Refusal {
    /// The reason as the refusing member logs it.
    pub(super) fn for_refusing_member(self) -> &'static str {
        match self {
            Self::WrongCluster { .. } => {
                "the peer belongs to another cluster: --initial-cluster and --initial-cluster-token \
                 must be the same on both members, also http or https in each URL; a member added \
                 to a running cluster needs --initial-cluster-state existing; after a restore, start \
                 each member that was not restored with an empty data directory"
            }
            Self::WrongMember { .. } => {
                "the peer expects another member here, or has the ID of this one: check the peer \
                 URLs in --initial-cluster on both members"
            }
            Self::UnknownSender { .. } => {
                "the peer is not in the member list: it was removed, or this member does not know \
                 yet that it was added"
            }
            Self::Recovered { .. } => {
                "the cluster was recovered by force without the peer, or has removed it since"
            }
            Self::NewerVersion { .. } => {
                "the peer uses a newer peer protocol: upgrade this member first"
            }
            Self::OlderVersion { .. } => OLD_RELEASE,
            Self::WrongCertificate => {
                "the peer's certificate is not valid for a known peer URL of the member that it \
                 claims to be; without --peer-verify-identity, it may also fit the caller's address, and \
                 --peer-skip-client-san-verification skips the check"
            }
            Self::OtherHistory => {
                "the peer has data from before this cluster was restored: stop it, move its data \
                 directory away, and start it again"
            }
            Self::OtherFounding => {
                "the peer belongs to another founding of this cluster (docs/runbooks/two-clusters.md)"
            }
            Self::Fork { .. } => FORK,
            Self::Duplicate => {
                "the peer is a copy of a running member (docs/runbooks/store-copies.md)"
            }
            Self::Outdated { .. } => "a later copy of the peer's data directory has run",
            Self::OtherCopy => OTHER_COPY,
            Self::TooManyReborn => {
                "too many voters have lost their data, so the peer cannot rejoin without its own: \
                 restore its old data directory"
            }
            Self::OtherIncarnation { .. } => {
                "the peer has a different data directory than before: without its old data it \
                 could vote twice in one term; restore the old directory, or start the peer with an \
                 empty one and --initial-cluster-state existing"
            }
        }
    }
}

/// Why bytes are not a handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(super) enum HandshakeError {
    /// Another protocol: perhaps HTTP, or TLS on a plaintext port.
    #[error(
        "the other side does not speak the peer protocol; if it is a member that uses TLS, set \
         --listen-peer-urls to https on this member too"
    )]
    NotAPeer,
    #[error("checksum mismatch in the handshake")]
    Checksum,
    #[error("unknown connection purpose {0}: the peer may run a newer version")]
    UnknownPurpose(u32),
    #[error("the peer refused the connection for unknown reason {0}: it may run a newer version")]
    UnknownVerdict(u32),
}

impl Hello {
    pub(super) fn encode(&self) -> [u8; HELLO_BYTES] {
        let mut bytes = [0; HELLO_BYTES];
        let (head, tail) = bytes.split_at_mut(HEAD_BYTES);
        let mut to = &mut head[..];
        to.put_slice(&MAGIC);
        to.put_u32_le(self.version);
        to.put_u32_le(self.purpose.number());
        to.put_u64_le(self.cluster);
        to.put_u64_le(self.sender.0);
        to.put_u64_le(self.incarnation.0);
        to.put_u64_le(self.receiver.0);
        seal(head);
        (&mut tail[..]).put_u64_le(self.configuration);
        seal(tail);
        if self.greets {
            let mark = greets_mark(tail);
            tail[GREETS_AT..].copy_from_slice(&mark);
        }
        bytes
    }

    /// Decodes the part that every version has.
    pub(super) fn decode_head(bytes: &[u8; HEAD_BYTES]) -> Result<Self, HandshakeError> {
        let mut from = open(bytes)?;
        Ok(Self {
            version: from.get_u32_le(),
            purpose: match from.get_u32_le() {
                0 => Purpose::Messages,
                1 => Purpose::Snapshot,
                2 => Purpose::Roster,
                3 => Purpose::Tell,
                4 => Purpose::LargeMessages,
                5 => Purpose::Checksums,
                6 => Purpose::Repair,
                7 => Purpose::Status,
                9 => Purpose::Copies,
                10 => Purpose::Console,
                11 => Purpose::Probe,
                12 => Purpose::Appends,
                number => Purpose::Unknown(number),
            },
            cluster: from.get_u64_le(),
            sender: NodeId(from.get_u64_le()),
            incarnation: Incarnation(from.get_u64_le()),
            receiver: NodeId(from.get_u64_le()),
            configuration: 0,
            greets: false,
        })
    }

    /// Adds the part that depends on the version.
    pub(super) fn decode_tail(&mut self, bytes: &[u8; TAIL_BYTES]) -> Result<(), HandshakeError> {
        self.configuration = unsealed(bytes)?.get_u64_le();
        self.greets = bytes[GREETS_AT..] != [0; 4];
        if self.greets && bytes[GREETS_AT..] != greets_mark(bytes) {
            return Err(HandshakeError::Checksum);
        }
        Ok(())
    }
}

#[cfg(test)]
impl Hello {
    /// Decodes a Hello of this version.
    pub(super) fn decode(bytes: &[u8; HELLO_BYTES]) -> Result<Self, HandshakeError> {
        let (head, tail) = bytes.split_at(HEAD_BYTES);
        let mut hello = Self::decode_head(head.try_into().expect("its length"))?;
        hello.decode_tail(tail.try_into().expect("its length"))?;
        Ok(hello)
    }
}

/// No checksum covers these bytes, so they must show damage themselves.
fn greets_mark(tail: &[u8]) -> [u8; 4] {
    (crc32c::crc32c(&tail[..8]) | 1).to_le_bytes()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Accepted {
    /// The version of the latest configuration that the receiver knows.
    pub(super) latest: u64,
    /// Its [`Purpose::COUNT`].
    pub(super) purposes: u32,
}

pub(super) fn encode_answer(verdict: Result<Accepted, Refusal>) -> [u8; ANSWER_BYTES] {
    let purposes = verdict.map_or(0, |accepted| accepted.purposes);
    let (number, detail) = match verdict {
        Ok(Accepted { latest, .. }) => (0, latest),
        Err(Refusal::WrongCluster { theirs }) => (1, theirs),
        Err(Refusal::WrongMember { theirs }) => (2, theirs),
        Err(Refusal::UnknownSender { committed }) => (3, committed),
        Err(Refusal::NewerVersion { theirs }) => (4, theirs),
        Err(Refusal::OtherIncarnation { theirs }) => (5, theirs),
        Err(Refusal::OlderVersion { theirs }) => (6, theirs),
        Err(Refusal::TooManyReborn) => (7, 0),
        Err(Refusal::Recovered { theirs }) => (8, theirs),
        Err(Refusal::WrongCertificate) => (9, 0),
        Err(Refusal::OtherHistory) => (10, 0),
        Err(Refusal::OtherFounding) => (11, 0),
        Err(Refusal::Fork { known }) => (13, known.0),
        Err(Refusal::Duplicate) => (14, 0),
        Err(Refusal::Outdated { known }) => (15, known.0),
        Err(Refusal::OtherCopy) => (16, 0),
    };
    answer(number, purposes, detail)
}

/// The answer that announces the receiver's greeting, in place of a verdict.
pub(super) fn greeting_follows() -> [u8; ANSWER_BYTES] {
    answer(12, 0, 0)
}

fn answer(number: u32, purposes: u32, detail: u64) -> [u8; ANSWER_BYTES] {
    let mut bytes = [0; ANSWER_BYTES];
    let mut to = &mut bytes[..];
    to.put_slice(&MAGIC);
    to.put_u32_le(number);
    to.put_u32_le(purposes);
    to.put_u64_le(detail);
    seal(&mut bytes);
    bytes
}

pub(super) fn decode_answer(
    bytes: &[u8; ANSWER_BYTES],
) -> Result<Result<Accepted, Refusal>, HandshakeError> {
    let mut from = open(bytes)?;
    let number = from.get_u32_le();
    let purposes = from.get_u32_le();
    let theirs = from.get_u64_le();
    Ok(Err(match number {
        0 => return Ok(Ok(Accepted { latest: theirs, purposes })),
        1 => Refusal::WrongCluster { theirs },
        2 => Refusal::WrongMember { theirs },
        3 => Refusal::UnknownSender { committed: theirs },
        4 => Refusal::NewerVersion { theirs },
        5 => Refusal::OtherIncarnation { theirs },
        6 => Refusal::OlderVersion { theirs },
        7 => Refusal::TooManyReborn,
        8 => Refusal::Recovered { theirs },
        9 => Refusal::WrongCertificate,
        10 => Refusal::OtherHistory,
        11 => Refusal::OtherFounding,
        13 => Refusal::Fork { known: Epoch(theirs) },
        14 => Refusal::Duplicate,
        15 => Refusal::Outdated { known: Epoch(theirs) },
        16 => Refusal::OtherCopy,
        unknown => return Err(HandshakeError::UnknownVerdict(unknown)),
    }))
}

/// Writes the checksum of `bytes` into their last eight bytes.
fn seal(bytes: &mut [u8]) {
    let body = bytes.len() - 8;
    let checksum = crc32c::crc32c(&bytes[..body]);
    bytes[body..body + 4].copy_from_slice(&checksum.to_le_bytes());
}

/// Checks magic and checksum, and returns the bytes between them.
fn open(bytes: &[u8]) -> Result<&[u8], HandshakeError> {
    if bytes[..MAGIC.len()] != MAGIC {
        return Err(HandshakeError::NotAPeer);
    }
    Ok(&unsealed(bytes)?[MAGIC.len()..])
}

/// Checks the checksum, and returns the bytes before it.
fn unsealed(bytes: &[u8]) -> Result<&[u8], HandshakeError> {
    let body = bytes.len() - 8;
    if crc32c::crc32c(&bytes[..body]).to_le_bytes() != bytes[body..body + 4] {
        return Err(HandshakeError::Checksum);
    }
    Ok(&bytes[..body])
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELLO: Hello = Hello {
        version: 7,
        purpose: Purpose::Snapshot,
        cluster: 0x0102_0304_0506_0708,
        sender: NodeId(0xA1),
        incarnation: Incarnation(0xB2),
        receiver: NodeId(0xC3),
        configuration: 0xD4,
        greets: true,
    };

    #[test]
    fn a_hello_comes_back_and_no_flipped_bit_goes_unseen() {
        let bytes = HELLO.encode();
        assert_eq!(Hello::decode(&bytes), Ok(HELLO));
        for number in 0..=Purpose::COUNT {
            let mut hello = HELLO;
            hello.purpose = Purpose::Unknown(number);
            hello = Hello::decode(&hello.encode()).expect("a good one");
            let is_unknown = [8, Purpose::COUNT].contains(&number);
            assert_eq!(hello.purpose == Purpose::Unknown(number), is_unknown);
            assert_eq!(Hello::decode(&hello.encode()), Ok(hello));
        }
        // What follows the first checksum is zero, and of no meaning.
        let checked = (0..HEAD_BYTES - 4).chain(HEAD_BYTES..HELLO_BYTES);
        for position in checked.flat_map(|byte| byte * 8..byte * 8 + 8) {
            let mut bad = bytes;
            bad[position / 8] ^= 1 << (position % 8);
            assert!(Hello::decode(&bad).is_err(), "bit {position}");
        }
    }

    #[test]
    fn every_verdict_comes_back() {
        let verdicts = [
            Ok(Accepted { latest: 9, purposes: 2 }),
            Err(Refusal::WrongCluster { theirs: 1 }),
            Err(Refusal::WrongMember { theirs: 2 }),
            Err(Refusal::UnknownSender { committed: 3 }),
            Err(Refusal::NewerVersion { theirs: 4 }),
            Err(Refusal::OtherIncarnation { theirs: 5 }),
            Err(Refusal::OlderVersion { theirs: 6 }),
            Err(Refusal::TooManyReborn),
            Err(Refusal::Recovered { theirs: 8 }),
            Err(Refusal::WrongCertificate),
            Err(Refusal::OtherHistory),
            Err(Refusal::OtherFounding),
            Err(Refusal::Fork { known: Epoch(1) }),
            Err(Refusal::Duplicate),
            Err(Refusal::Outdated { known: Epoch(2) }),
            Err(Refusal::OtherCopy),
        ];
        for verdict in verdicts {
            assert_eq!(decode_answer(&encode_answer(verdict)), Ok(verdict));
        }
    }

    #[test]
    fn http_is_told_from_a_damaged_handshake() {
        let mut http = [b' '; HELLO_BYTES];
        http[..14].copy_from_slice(b"GET / HTTP/1.1");
        assert_eq!(Hello::decode(&http), Err(HandshakeError::NotAPeer));
        let mut damaged = HELLO.encode();
        damaged[20] ^= 1;
        assert_eq!(Hello::decode(&damaged), Err(HandshakeError::Checksum));
    }

    #[test]
    fn a_verdict_of_a_later_version_is_named() {
        let mut bytes = encode_answer(Ok(Accepted { latest: 0, purposes: 0 }));
        bytes[8] = 99;
        seal(&mut bytes);
        assert_eq!(decode_answer(&bytes), Err(HandshakeError::UnknownVerdict(99)));
    }

    #[test]
    fn fuzz_handshakes() {
        quorate_fuzz::fuzz(10, &[HELLO.encode()], |input| {
            let Some(&(mut hello)) = input.first_chunk::<HELLO_BYTES>() else { return false };
            let mut answer = *hello.first_chunk().expect("an answer is shorter");
            seal(&mut answer);
            hello.chunks_mut(HEAD_BYTES).for_each(seal);
            decode_answer(&answer).is_ok() | Hello::decode(&hello).is_ok()
        });
    }
}
