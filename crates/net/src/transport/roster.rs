//! The member list, sent between members on connections of its own. A new member of a running
//! cluster learns its own ID from it, and a member that lost its data learns of the loss. Any
//! program that reaches the peer port may request it. A peer that missed changes receives it
//! without a request.

use std::time::Duration;

use bytes::BytesMut;
use prost::Message as _;
use quorate_raft::Configuration;
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::codec::{configuration_from_wire, configuration_to_wire};
use super::config::{Links, TransportConfig};
use super::dial::{DialError, Dialer};
use super::frame::{FrameError, read, write};
use super::handshake::{OLD_RELEASE, Purpose};
use crate::identity::ClusterId;
use crate::proto as wire;
use crate::tls::Stream;
use crate::url::Url;

/// The members of a cluster, as one of them knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    pub cluster: ClusterId,
    /// The latest configuration, with every incarnation that the member knows.
    pub configuration: Configuration,
}

/// Why a member did not send its member list.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RosterError {
    /// There is no connection.
    #[error("{0}")]
    Dial(String),
    /// The answer is not a member list.
    #[error("malformed answer: {0}")]
    Malformed(#[from] prost::DecodeError),
    /// The configuration in the answer is malformed.
    #[error("malformed answer: invalid configuration")]
    Configuration,
    /// The answer was damaged or too long.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The member accepted the connection but did not answer in time.
    #[error("timed out waiting for an answer")]
    Late,
    /// The member does not know the members itself.
    #[error("the member has not received the member list yet")]
    Unknown,
    /// The member is running, but this release cannot be its peer.
    #[error("{OLD_RELEASE}")]
    OldRelease,
    #[error("{0}")]
    Socket(#[from] std::io::Error),
}

impl From<DialError> for RosterError {
    fn from(error: DialError) -> Self {
        match error {
            DialError::Silent => Self::Late,
            DialError::OldRelease => Self::OldRelease,
            other => Self::Dial(other.to_string()),
        }
    }
}

/// Requests the member list from the member at `address`.
///
/// # Errors
/// See [`RosterError`].
pub async fn ask_roster(
    config: &TransportConfig,
    links: &Links,
    address: &Url,
) -> Result<Roster, RosterError> {
    let dialer = Dialer::anonymous(config, links, address);
    let (mut stream, _) =
        dialer.dial(Purpose::Roster).await.map_err(|error| match error.into() {
            RosterError::Dial(text) => RosterError::Dial(links.reword(&text)),
            other => other,
        })?;
    let roster = receive(&mut stream, config).await?;
    if roster.configuration.members.is_empty() {
        return Err(RosterError::Unknown);
    }
    Ok(roster)
}

/// Requests the member list at one address after the other, until a member answers.
pub(super) async fn ask_any(
    config: &TransportConfig,
    links: &Links,
    addresses: &[Url],
) -> Result<Roster, RosterError> {
    let mut answer = Err(RosterError::Unknown);
    for address in addresses {
        answer = ask_roster(config, links, address).await;
        if answer.is_ok() {
            break;
        }
    }
    answer
}

/// Receives a member list, within the time of a handshake.
pub(super) async fn receive(
    stream: &mut Stream,
    config: &TransportConfig,
) -> Result<Roster, RosterError> {
    let receiving = async {
        let mut buffer = BytesMut::new();
        loop {
            if let Some(payload) = read(&mut buffer, config.frame_bytes_max)? {
                return decode(&payload);
            }
            if stream.read_buf(&mut buffer).await? == 0 {
                return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
            }
        }
    };
    let deadline = Duration::from_millis(config.handshake_timeout_ms);
    timeout(deadline, receiving).await.map_err(|_| RosterError::Late)?
}

fn decode(payload: &[u8]) -> Result<Roster, RosterError> {
    let wire::Roster { cluster, configuration } = wire::Roster::decode(payload)?;
    let configuration = configuration_from_wire(&configuration.unwrap_or_default());
    let configuration = configuration.map_err(|_| RosterError::Configuration)?;
    Ok(Roster { cluster: ClusterId(cluster), configuration })
}

/// Sends a member list to a peer that has not requested it.
pub(super) async fn tell(dialer: &Dialer, roster: &Roster) -> Result<(), RosterError> {
    let (mut stream, _) = dialer.dial(Purpose::Tell).await?;
    send(&mut stream, roster, &dialer.config).await
}

/// Sends a member list, within the time of a handshake.
pub(super) async fn send(
    stream: &mut Stream,
    roster: &Roster,
    config: &TransportConfig,
) -> Result<(), RosterError> {
    let configuration = Some(configuration_to_wire(&roster.configuration));
    let payload = wire::Roster { cluster: roster.cluster.0, configuration }.encode_to_vec();
    let mut buffer = BytesMut::new();
    write(&payload, config.frame_bytes_max, &mut buffer)?;
    let sending = async {
        stream.write_all(&buffer).await?;
        stream.flush().await
    };
    let deadline = Duration::from_millis(config.handshake_timeout_ms);
    Ok(timeout(deadline, sending).await.map_err(|_| RosterError::Late)??)
}
