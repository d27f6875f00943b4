//! A history in a handshake, and in its file.

use std::io;

use quorate_raft::{Configuration, Member, NodeId};
use quorate_raft_founding::history::{Disk, Disks, History};
use quorate_raft_founding::mark::Claim;
use quorate_raft_founding::meeting::{Introduction, Quorum};

use crate::description::Description;
use crate::identity::Incarnation;
use crate::mark::{decode_claim, encode_claim};
use crate::proto as wire;
use crate::sealed::{self, FormatError};
use crate::tls::Stream;
use crate::transport::exchange;
use crate::url::Url;

/// A caller sends its greeting before it is admitted. With the limits below, it has room for 64
/// members and for all founders.
const GREETING_BYTES_MAX: usize = 64 << 10;
/// For each of the two lists of URLs.
const URLS_BYTES_MAX: usize = 16 << 10;
const NAME_BYTES_MAX: usize = 256;

/// What a member stores about the founding of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredHistory {
    /// The log that it belongs to. A release before 0.4.0 may have replaced the log, and left this file.
    pub owner: Incarnation,
    /// The founding.
    pub history: History,
    /// The members of the cluster to which this member has given way; empty if it has not.
    pub superseded_by: Vec<Url>,
}

/// What each side of a handshake says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::transport) struct Greeting {
    pub(in crate::transport) introduction: Introduction,
    /// Confirmed only by a caller to which the receiver would give way.
    pub(in crate::transport) quorum: Quorum,
    /// `None` from a process without a mark. A member that has one refuses such a peer.
    pub(in crate::transport) claim: Option<Claim>,
    pub(in crate::transport) member_urls: Vec<Url>,
    /// The members of the cluster to which this whole history gives way; empty if it does not.
    pub(super) superseded_by: Vec<Url>,
}

impl StoredHistory {
    pub fn encode(&self) -> Vec<u8> {
        let content = wire::StoredHistory {
            owner: self.owner.0,
            history: Some(history_to_wire(&self.history)),
            superseded_by: urls_to_wire(&self.superseded_by),
        };
        sealed::encode(&content)
    }

    /// Reads the content of the file.
    ///
    /// # Errors
    /// It is damaged, or of a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let stored: wire::StoredHistory = sealed::decode(bytes)?;
        Ok(Self {
            owner: Incarnation(stored.owner),
            history: history_from_wire(stored.history),
            superseded_by: urls_from_wire(&stored.superseded_by),
        })
    }
}

impl Greeting {
    pub(in crate::transport) async fn send(&self, stream: &mut Stream) -> io::Result<()> {
        exchange::send(stream, &self.to_wire(), GREETING_BYTES_MAX).await.map_err(io::Error::other)
    }

    /// The peer must send nothing after it until it has an answer.
    pub(in crate::transport) async fn receive(stream: &mut Stream) -> io::Result<Self> {
        let received = exchange::receive(stream, GREETING_BYTES_MAX).await;
        received.map(Self::from_wire).map_err(io::Error::other)
    }

    pub(super) fn to_wire(&self) -> wire::Greeting {
        let own = &self.introduction;
        wire::Greeting {
            cluster: own.cluster,
            sender: Some(disk_to_wire(own.member, own.disk)),
            history: Some(history_to_wire(&own.history)),
            recorded: disks_to_wire(&own.recorded),
            names: own.names.iter().map(|(id, name)| (id.0, name.clone())).collect(),
            has_entries: own.has_entries,
            is_rebuilt: own.is_rebuilt,
            has_quorum: self.quorum == Quorum::Confirmed,
            claim: self.claim.as_ref().map(encode_claim).unwrap_or_default().into(),
            member_urls: urls_to_wire(&self.member_urls),
            superseded_by: urls_to_wire(&self.superseded_by),
        }
    }

    pub(super) fn from_wire(greeting: wire::Greeting) -> Self {
        let sender = greeting.sender.unwrap_or_default();
        Self {
            introduction: Introduction {
                cluster: greeting.cluster,
                member: NodeId(sender.member),
                disk: Incarnation(sender.incarnation).disk(),
                history: history_from_wire(greeting.history),
                recorded: disks_from_wire(&greeting.recorded),
                names: greeting.names.into_iter().map(|(id, name)| (NodeId(id), name)).collect(),
                has_entries: greeting.has_entries,
                is_rebuilt: greeting.is_rebuilt,
            },
            quorum: if greeting.has_quorum { Quorum::Confirmed } else { Quorum::Unconfirmed },
            claim: decode_claim(&greeting.claim),
            member_urls: urls_from_wire(&greeting.member_urls),
            superseded_by: urls_from_wire(&greeting.superseded_by),
        }
    }
}

/// As much of a member's name as a greeting has room for.
pub(super) fn short_name(member: &Member) -> String {
    let mut name = Description::of(member).name;
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    name
}

/// As many URLs of the members as a greeting has room for. Any member that answers leads to the others.
pub(super) fn first_urls(configuration: &Configuration) -> Vec<Url> {
    let mut room = URLS_BYTES_MAX;
    let members = configuration.members.values();
    let urls = members.flat_map(|member| Description::of(member).peer_urls);
    let fitting = urls.map_while(|url| {
        room = room.checked_sub(prost::encoding::string::encoded_len(1, &url.to_string()))?;
        Some(url)
    });
    fitting.collect()
}

fn history_to_wire(history: &History) -> wire::History {
    wire::History { founders: disks_to_wire(&history.founders), is_kept: history.is_kept }
}

fn history_from_wire(history: Option<wire::History>) -> History {
    let wire::History { founders, is_kept } = history.unwrap_or_default();
    History { founders: disks_from_wire(&founders), is_kept }
}

fn disk_to_wire(member: NodeId, disk: Disk) -> wire::MemberDisk {
    let (Disk::First(incarnation) | Disk::Later(incarnation)) = disk;
    wire::MemberDisk { member: member.0, incarnation }
}

fn disks_to_wire(disks: &Disks) -> Vec<wire::MemberDisk> {
    disks.iter().map(|(&member, &disk)| disk_to_wire(member, disk)).collect()
}

fn disks_from_wire(disks: &[wire::MemberDisk]) -> Disks {
    disks.iter().map(|disk| (NodeId(disk.member), Incarnation(disk.incarnation).disk())).collect()
}

fn urls_to_wire(urls: &[Url]) -> Vec<String> {
    urls.iter().map(Url::to_string).collect()
}

/// A later release may have URLs that this one cannot use.
fn urls_from_wire(texts: &[String]) -> Vec<Url> {
    texts.iter().filter_map(|text| Url::parse(text).ok()).collect()
}
