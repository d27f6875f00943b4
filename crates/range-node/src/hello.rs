//! The handshake on the peer port. After TLS, the caller sends a [`Request`] and receives a
//! [`Welcome`]. Each is one frame, after the bytes `QSQL`, the format level that its reader must
//! know, and the version of the core's frames. So an older program never links to a newer cluster. It
//! can still [survey](Connection::answer_survey) one.
//!
//! A cluster at a low level would still admit a node of a release before 0.5.0, which this program
//! does not work with. Such a node's answer shows a known level below 3, and its call has no
//! [`Postscript`]. Release 0.5.0 shows level 3 and sends a postscript whatever level it holds, also
//! before its cluster is founded.

use std::io;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use quorate_net::socket::Socket;
use quorate_net::socket::owner::{self, Stranger};
use quorate_net::tls::{self, Stream, TlsClient};
use quorate_range_cluster::PROTOCOL_VERSION;
use quorate_range_placement::{FormatLevel, Release};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use crate::address::Address;
use crate::admin::Order;
use crate::copies::claims::Postscript;
use crate::founding::Profile;
use crate::frame;

const MAGIC: &[u8] = b"QSQL";
/// The highest that this program reads.
const VERSIONS: [u8; 2] = [FormatLevel::LATEST.number(), PROTOCOL_VERSION];
/// Replaces the versions in the answer to another user's call. No release has them, so 0.5.0 too
/// concludes that a node runs there.
const REFUSED_USER: [u8; 2] = [0, 0];
/// The level that the oldest supported peer, release 0.5.0, knows.
const KNOWN_LEVEL_MIN: FormatLevel = FormatLevel::THREE;
/// Holds the largest roster.
const MESSAGE_BYTES_MAX: usize = 256 << 10;
/// The first byte of a TLS server's answer to plaintext.
const TLS_ALERT: u8 = 21;
const CLOSED: &str = "the connection was closed, as when the node is down behind a proxy";
/// For the connection, TLS and both messages.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Only asks for the profile.
    Survey,
    /// Also asks a waiting node to found its cluster.
    Init,
    /// This node wants to exchange the frames of its core with the node of the incarnation `to`.
    Link { from: Profile, to: u64 },
    /// Shows this node's roster and address.
    Knock(Profile),
    /// Asks for work, and a second answer. A node of another cluster refuses it.
    Order { cluster: Option<u64>, order: Order },
}

impl Request {
    /// The profile of a node that calls its peer.
    pub(crate) fn caller(&self) -> Option<&Profile> {
        match self {
            Self::Link { from, .. } | Self::Knock(from) => Some(from),
            Self::Survey | Self::Init | Self::Order { .. } => None,
        }
    }

    /// Whether a node acts on it, whatever the caller makes of its answer.
    fn changes_cluster(&self) -> bool {
        match self {
            Self::Init => true,
            Self::Order { order, .. } => {
                matches!(order, Order::Admit(_) | Order::Decommission(..) | Order::Recover(..))
            }
            Self::Survey | Self::Link { .. } | Self::Knock(_) => false,
        }
    }

    fn encode(&self) -> Vec<u8> {
        match self.caller() {
            Some(from) => encode_at(self.level(), &(self, &from.postscript)),
            None => encode_at(self.level(), self),
        }
    }

    fn level(&self) -> FormatLevel {
        match self {
            Self::Link { from, .. } | Self::Knock(from) => from.level(),
            Self::Order { order: Order::Admit(from), .. } => from.level(),
            Self::Survey | Self::Init | Self::Order { .. } => FormatLevel::ONE,
        }
    }
}

/// What arrives at the peer port.
pub(crate) enum Call {
    Request(Request),
    /// A node of a release before 0.5.0 dials or knocks.
    Unsupported(Profile),
}

/// The answer to every request.
#[derive(Serialize, Deserialize)]
pub(crate) struct Welcome {
    profile: Profile,
    #[serde(deserialize_with = "release_or_first")]
    release: Release,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum HelloError {
    #[error("{}", tls::explain(.0))]
    Io(#[from] io::Error),
    #[error("no answer in time")]
    Timeout(#[from] Elapsed),
    #[error("the other side does not speak the protocol of database nodes")]
    Foreign,
    #[error("only one side uses TLS: pass --peer-cert-file to all nodes and commands, or to none")]
    OneSidedTls,
    #[error("addresses other than loopback need --peer-cert-file, or --insecure")]
    Unprotected,
    #[error("{0}: run all nodes as one user, or start them with --peer-cert-file or --insecure")]
    Stranger(Stranger),
    #[error(
        "that node admits only its own user and root: run this as that user, or start the nodes \
         with --peer-cert-file or --insecure"
    )]
    RefusedUser,
    #[error("that address belongs to the cluster from which this one was separated")]
    Barred,
    #[error(
        "the other side has protocol version {}.{}, and this program {}.{}: run the same release \
         on all nodes", .0[0], .0[1], VERSIONS[0], VERSIONS[1]
    )]
    Version([u8; 2]),
    #[error("the other side runs a release that does not know this cluster's formats: upgrade it")]
    Older,
    #[error(
        "the other side runs release 0.4.0 or earlier: upgrade the cluster through 0.5.0 first, or \
         stop all nodes and start all with this release"
    )]
    Unsupported,
}

impl From<Stranger> for HelloError {
    fn from(stranger: Stranger) -> Self {
        match stranger {
            Stranger::Absent => closed().into(),
            stranger if stranger.is_lasting() => Self::Stranger(stranger),
            stranger => io::Error::other(stranger).into(),
        }
    }
}

fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, CLOSED)
}

impl HelloError {
    /// Whether the other side may just be down, and not set up wrongly.
    pub(crate) fn is_absence(&self) -> bool {
        match self {
            Self::Io(error) => error.kind() != io::ErrorKind::InvalidData,
            Self::Timeout(_) | Self::Barred => true,
            Self::Foreign
            | Self::OneSidedTls
            | Self::Unprotected
            | Self::Stranger(_)
            | Self::RefusedUser
            | Self::Version(_)
            | Self::Older
            | Self::Unsupported => false,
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
        self.send_encoded(&encode(message)).await
    }

    pub(crate) async fn welcome(&mut self, profile: Profile) -> io::Result<()> {
        self.welcome_at(profile.level(), profile).await
    }

    /// Every supported release can read this answer. A node surveys its peer before it knocks, and only
    /// the knock tells an older node that a recovery has given it up.
    pub(crate) async fn answer_survey(&mut self, profile: Profile) -> io::Result<()> {
        self.welcome_at(profile.level().min(KNOWN_LEVEL_MIN), profile).await
    }

    async fn welcome_at(&mut self, level: FormatLevel, profile: Profile) -> io::Result<()> {
        let (release, postscript) = (profile.release.clone(), profile.postscript.clone());
        self.send_encoded(&encode_at(level, &(Welcome { profile, release }, postscript))).await
    }

    pub(crate) async fn send_encoded(&mut self, message: &[u8]) -> io::Result<()> {
        self.stream.write_all(message).await?;
        self.stream.flush().await
    }

    /// Refuses a caller that is neither this process's user nor root.
    pub(crate) async fn check_user(&mut self) -> Result<(), HelloError> {
        let Err(stranger) = owner::check(self.stream.socket()).await else { return Ok(()) };
        self.refuse(stranger).await
    }

    /// After a look-up that has merely failed, the caller gets no answer, so it tries again.
    async fn refuse(&mut self, stranger: Stranger) -> Result<(), HelloError> {
        // Closing with an unread call would reset the connection, and could lose the answer.
        if stranger.is_lasting() && self.read_more().await.is_ok() {
            let _ = self.send_encoded(&[MAGIC, &REFUSED_USER].concat()).await;
        }
        Err(stranger.into())
    }

    pub(crate) async fn receive_call(&mut self) -> Result<Call, HelloError> {
        let (mut request, postscript) = self.receive().await?;
        if let Request::Link { from, .. } | Request::Knock(from) = &mut request {
            let Some(postscript) = postscript else { return Ok(Call::Unsupported(from.clone())) };
            from.postscript = postscript;
        }
        Ok(Call::Request(request))
    }

    async fn receive_welcome(&mut self) -> Result<Profile, HelloError> {
        let (Welcome { profile, release }, postscript) = self.receive().await?;
        let postscript = postscript.filter(|_| release.known >= KNOWN_LEVEL_MIN);
        Ok(Profile { release, postscript: postscript.ok_or(HelloError::Unsupported)?, ..profile })
    }

    async fn receive<T: DeserializeOwned>(
        &mut self,
    ) -> Result<(T, Option<Postscript>), HelloError> {
        let body = self.receive_body(MESSAGE_BYTES_MAX).await?;
        match decode(&body)? {
            (message, []) => Ok((message, None)),
            (message, rest) => Ok((message, Some(decode(rest)?.0))),
        }
    }

    pub(crate) async fn receive_up_to<T: DeserializeOwned>(
        &mut self,
        bytes_max: usize,
    ) -> Result<T, HelloError> {
        Ok(decode(&self.receive_body(bytes_max).await?)?.0)
    }

    async fn receive_body(&mut self, bytes_max: usize) -> Result<Bytes, HelloError> {
        let mut preamble = [0; MAGIC.len() + VERSIONS.len()];
        while self.received.len() < preamble.len() {
            self.read_more().await?;
        }
        self.received.copy_to_slice(&mut preamble);
        match preamble {
            [TLS_ALERT | tls::HANDSHAKE_RECORD, ..] => return Err(HelloError::OneSidedTls),
            _ if !preamble.starts_with(MAGIC) => return Err(HelloError::Foreign),
            _ if preamble.ends_with(&REFUSED_USER) => return Err(HelloError::RefusedUser),
            [.., level, PROTOCOL_VERSION] if FormatLevel::known(level).is_some() => {}
            [.., level, frames] => return Err(HelloError::Version([level, frames])),
        }
        loop {
            match frame::take(&mut self.received, bytes_max).map_err(io::Error::from)? {
                Some(body) => return Ok(body),
                None => self.read_more().await?,
            }
        }
    }

    async fn read_more(&mut self) -> io::Result<()> {
        match self.stream.read_buf(&mut self.received).await? {
            0 => Err(closed()),
            _ => Ok(()),
        }
    }
}

/// Also returns the bytes after the message.
fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<(T, &[u8]), HelloError> {
    match body {
        // The answer to a request that the other side cannot read.
        [] => Err(HelloError::Older),
        body => postcard::take_from_bytes(body).map_err(|_| HelloError::Foreign),
    }
}

pub(crate) fn encode(message: &impl Serialize) -> Vec<u8> {
    encode_at(FormatLevel::ONE, message)
}

pub(crate) fn encode_at(level: FormatLevel, message: &impl Serialize) -> Vec<u8> {
    let body = postcard::to_vec(message).expect("plain data");
    [MAGIC, &[level.number(), PROTOCOL_VERSION], &frame::header(&body), &body].concat()
}

/// The answer of release 0.3.0 ends before this field, and must not pass for another protocol.
fn release_or_first<'a, D: Deserializer<'a>>(input: D) -> Result<Release, D::Error> {
    Ok(Release::deserialize(input).unwrap_or_default())
}

/// How a process connects to peer ports. Rosters bring addresses that no flag has named.
pub(crate) struct Dialer {
    pub(crate) protection: Protection,
    /// It never calls these.
    pub(crate) barred: Vec<Address>,
}

pub(crate) enum Protection {
    Tls(TlsClient),
    /// A command without certificates: only within this machine. Root may call any user's node.
    Loopback,
    /// A node without certificates: only within this machine, and only with its own user and root.
    OwnUser,
    /// Without protection.
    Insecure,
}

impl Dialer {
    /// Connects to a node, and returns its answer.
    pub(crate) async fn call(
        &self,
        address: &Address,
        request: &Request,
    ) -> Result<(Profile, Connection), HelloError> {
        if request.changes_cluster() {
            // An unsupported node would act before this process has seen its release.
            self.exchange(address, &Request::Survey).await?;
        }
        self.exchange(address, request).await
    }

    async fn exchange(
        &self,
        address: &Address,
        request: &Request,
    ) -> Result<(Profile, Connection), HelloError> {
        if self.barred.contains(address) {
            return Err(HelloError::Barred);
        }
        let is_local = matches!(self.protection, Protection::Loopback | Protection::OwnUser);
        if is_local && !address.is_loopback() {
            return Err(HelloError::Unprotected);
        }
        let exchange = async {
            let socket = Socket::connect(address.url()).await?;
            let mut connection = Connection::new(match &self.protection {
                Protection::Tls(tls) => tls.connect(address.url().host(), socket).await?,
                // Any user can take the port of a node that is down.
                Protection::OwnUser => {
                    owner::check_server(&socket).await?;
                    Stream::Plain(socket)
                }
                Protection::Loopback | Protection::Insecure => Stream::Plain(socket),
            });
            connection.send_encoded(&request.encode()).await?;
            Ok((connection.receive_welcome().await?, connection))
        };
        timeout(TIMEOUT, exchange).await?
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::UnixStream;

    use super::*;
    use crate::founding::tests::{founded, waiting};

    #[test]
    fn the_bytes_of_a_handshake_stay() {
        let bytes = [Request::Knock(waiting(1, &[1])), Request::Link { from: founded(), to: 5 }]
            .map(|request| encode(&request)[6..].to_vec())
            .concat();
        let sample = b"\x11\0\0\0\xae\x87\xe8\xda\x03\x03n:1\x01z\x01\t\0\x01\x03n:1\0\0\
            3\0\0\0\xe8U\x0cR\x02\x03n:1\x01z\x01\t\x01\x07\0\0\0\x01\x01\x01\x03n:1\x01z\0\x01\
            \xe0\xa7\x12\x80\x80\x80\x04\xc0\xcf$\x88'\x80\xb8\x99)\x01\0\0\0\0\x01\x01\0\0\x05";
        assert!(bytes == sample, "{}", bytes.escape_ascii());
    }

    #[tokio::test]
    async fn other_versions_and_protocols_are_named() {
        let cases: [(&[u8], _); 5] = [
            (b"QSQL\0\0", "only its own user and root"),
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

    #[tokio::test]
    async fn a_failed_look_up_is_not_reported_as_another_user() {
        for (stranger, is_absence) in [
            (Stranger::Absent, true),
            (Stranger::Unknown(io::ErrorKind::OutOfMemory.into()), true),
            (Stranger::Unknown(io::ErrorKind::Unsupported.into()), false),
            (Stranger::User(1), false),
        ] {
            let (near, far) = UnixStream::pair().unwrap();
            let [mut caller, mut node] =
                [near, far].map(|end| Connection::new(Stream::Plain(end.into())));
            caller.send(&Request::Survey).await.unwrap();
            assert_eq!(node.refuse(stranger).await.unwrap_err().is_absence(), is_absence);
            drop(node);
            assert_eq!(caller.receive_welcome().await.unwrap_err().is_absence(), is_absence);
        }
    }

    async fn receiving(bytes: &[u8]) -> Connection {
        let (near, mut far) = UnixStream::pair().unwrap();
        far.write_all(bytes).await.unwrap();
        Connection::new(Stream::Plain(near.into()))
    }

    #[tokio::test]
    async fn answers_of_releases_before_0_5_are_refused() {
        for profile in [founded(), waiting(1, &[1, 2])] {
            let of_0_3 = encode(&profile);
            let of_0_4 = encode(&(&profile, "0.1.0 (knows format level 2, offers 2, requires 1)"));
            for bytes in [of_0_3, of_0_4] {
                let error = receiving(&bytes).await.receive_welcome().await.unwrap_err();
                let names_step = error.to_string().contains("through 0.5.0 first");
                assert!(names_step && !error.is_absence(), "{error}");
            }
            let held = "0.5.0 (knows format level 3, offers 1, requires 1)";
            let of_0_5 = encode(&(&profile, held, Postscript::default()));
            receiving(&of_0_5).await.receive_welcome().await.unwrap();
        }
    }

    #[tokio::test]
    async fn calls_of_releases_before_0_5_are_recognised() {
        for request in [Request::Knock(founded()), Request::Link { from: founded(), to: 5 }] {
            let of_0_4 = receiving(&encode(&request)).await.receive_call().await;
            assert!(matches!(of_0_4, Ok(Call::Unsupported(from)) if from == founded()));
            let of_0_5 = receiving(&request.encode()).await.receive_call().await;
            assert!(matches!(of_0_5, Ok(Call::Request(_))));
        }
    }

    #[tokio::test]
    async fn an_unsupported_node_gets_no_order() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string().parse().unwrap();
        let dialer = Dialer { protection: Protection::Loopback, barred: Vec::new() };
        let admit = Request::Order { cluster: None, order: Order::Admit(founded().into()) };
        for request in [Request::Init, admit] {
            let old_node = async {
                let socket = Socket::Tcp(listener.accept().await.unwrap().0);
                let mut connection = Connection::new(Stream::Plain(socket));
                let call = connection.receive_call().await;
                connection.send(&founded()).await.unwrap();
                call
            };
            let (answer, call) = tokio::join!(dialer.call(&address, &request), old_node);
            assert!(matches!(answer, Err(HelloError::Unsupported)));
            assert!(matches!(call, Ok(Call::Request(Request::Survey))));
        }
    }

    #[test]
    fn fuzz_requests() {
        let sample = |profile| postcard::to_vec(&Request::Knock(profile)).unwrap();
        quorate_fuzz::fuzz(1, &[waiting(1, &[1, 2]), founded()].map(sample), |bytes| {
            postcard::from_bytes::<Request>(bytes).is_ok()
        });
    }
}
