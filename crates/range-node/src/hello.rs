//! The handshake on the peer port. After TLS, the caller sends a [`Request`] and receives a
//! [`Profile`]. Each is one frame, after the bytes `QSQL` and the two [`VERSIONS`].

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use quorate_net::socket::Socket;
use quorate_net::tls::{self, Stream, TlsClient};
use quorate_range_cluster::PROTOCOL_VERSION;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use crate::address::Address;
use crate::founding::Profile;
use crate::frame;

const MAGIC: &[u8] = b"QSQL";
/// Of the handshake, and of the frames after it.
const VERSIONS: [u8; 2] = [1, PROTOCOL_VERSION];
const MESSAGE_BYTES_MAX: usize = 128 << 10;
/// The first byte of a TLS server's answer to plaintext.
const TLS_ALERT: u8 = 21;
/// For the connection, TLS and both messages.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Only asks for the profile.
    Survey,
    /// Also asks a waiting node to found its cluster.
    Init,
    /// This node wants to exchange the frames of its core.
    Link(Profile),
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum HelloError {
    #[error("{}", tls::explain(.0))]
    Io(#[from] io::Error),
    #[error("no answer within {TIMEOUT:?}")]
    Timeout(#[from] Elapsed),
    #[error("the other side does not speak the protocol of database nodes")]
    Foreign,
    #[error("only one side uses TLS: pass --peer-cert-file to all nodes and to init, or to none")]
    OneSidedTls,
    #[error(
        "the other side has protocol version {}.{}, and this program {}.{}: run the same release \
         on all nodes", .0[0], .0[1], VERSIONS[0], VERSIONS[1]
    )]
    Version([u8; 2]),
}

impl HelloError {
    /// Whether the other side may just be down, and not set up wrongly.
    pub(crate) fn is_absence(&self) -> bool {
        match self {
            Self::Io(error) => error.kind() != io::ErrorKind::InvalidData,
            Self::Timeout(_) => true,
            Self::Foreign | Self::OneSidedTls | Self::Version(_) => false,
        }
    }
}

pub(crate) struct Connection {
    pub(crate) stream: Stream,
    /// Bytes that were read, but not yet used.
    pub(crate) received: BytesMut,
}

impl Connection {
    pub(crate) fn new(stream: Stream) -> Self {
        Self { stream, received: BytesMut::new() }
    }

    pub(crate) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.stream.write_all(&encode(message)).await?;
        self.stream.flush().await
    }

    pub(crate) async fn receive<T: DeserializeOwned>(&mut self) -> Result<T, HelloError> {
        let mut preamble = [0; MAGIC.len() + VERSIONS.len()];
        self.stream.read_exact(&mut preamble).await?;
        match preamble {
            [TLS_ALERT | tls::HANDSHAKE_RECORD, ..] => return Err(HelloError::OneSidedTls),
            _ if !preamble.starts_with(MAGIC) => return Err(HelloError::Foreign),
            [.., a, b] if [a, b] != VERSIONS => return Err(HelloError::Version([a, b])),
            _ => {}
        }
        loop {
            let body = frame::take(&mut self.received, MESSAGE_BYTES_MAX);
            if let Some(body) = body.map_err(io::Error::from)? {
                return postcard::from_bytes(&body).map_err(|_| HelloError::Foreign);
            }
            if self.stream.read_buf(&mut self.received).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
    }
}

fn encode(message: &impl Serialize) -> Vec<u8> {
    let body = postcard::to_allocvec(message).expect("plain data");
    [MAGIC, &VERSIONS, &frame::header(&body), &body].concat()
}

/// Connects to a node, and returns its answer.
pub(crate) async fn call(
    address: &Address,
    tls: Option<&TlsClient>,
    request: &Request,
) -> Result<(Profile, Connection), HelloError> {
    let exchange = async {
        let socket = Socket::connect(address.url()).await?;
        let mut connection = Connection::new(match tls {
            Some(tls) => tls.connect(address.url().host(), socket).await?,
            None => Stream::Plain(socket),
        });
        connection.send(request).await?;
        Ok((connection.receive().await?, connection))
    };
    timeout(TIMEOUT, exchange).await?
}

#[cfg(test)]
mod tests {
    use tokio::net::UnixStream;

    use super::*;
    use crate::founding::tests::{founded, waiting};

    #[test]
    fn the_bytes_of_a_handshake_stay() {
        let bytes = |profile| encode(&Request::Link(profile))[6..].to_vec();
        let sample = b"\x11\0\0\0\xf1[\x0c\x85\x02\x03n:1\x01z\x01\x09\0\x01\x03n:1\0\0";
        assert_eq!(bytes(waiting(1, &[1])), sample);
        let sample =
            b"\x14\0\0\0\xdfW\\\xfb\x02\x03n:1\x01z\x01\x09\x01\x07\x01\x01\x01\x03n:1\x01z";
        assert_eq!(bytes(founded()), sample);
    }

    #[tokio::test]
    async fn other_versions_and_protocols_are_named() {
        let cases: [(&[u8], _); 4] = [
            (b"QSQL\x09\x01", "version 9.1"),
            (b"QSQL\x01\x09", "version 1.9"),
            (b"HTTP/1.1 400", "does not speak the protocol"),
            (b"\x15\x03\x03\x00\x02\x02\x32", "only one side uses TLS"),
        ];
        for (bytes, expected) in cases {
            let (near, mut far) = UnixStream::pair().unwrap();
            far.write_all(bytes).await.unwrap();
            drop(far);
            let error =
                Connection::new(Stream::Plain(near.into())).receive::<Profile>().await.unwrap_err();
            assert!(error.to_string().contains(expected) && !error.is_absence(), "{error}");
        }
    }

    #[test]
    fn fuzz_requests() {
        let sample = |profile| postcard::to_allocvec(&Request::Link(profile)).unwrap();
        quorate_fuzz::fuzz(1, &[waiting(1, &[1, 2]), founded()].map(sample), |bytes| {
            postcard::from_bytes::<Request>(bytes).is_ok()
        });
    }
}
