//! Opens a connection to a peer: connect, TLS, handshake.
//!
//! A peer can have several addresses, and any process can listen at one. Say that B has moved, and a
//! member of a staging cluster now has its old address. That process refuses the call, but its refusal
//! says nothing about B. So the dialer goes on to the next address, until the peer itself accepts or
//! refuses. A refusal that would stop this member counts only from an address that it believes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_raft::NodeId;
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::addresses::Addresses;
use super::config::{Links, PeerIdentity, TransportConfig};
use super::handshake::{
    ANSWER_BYTES, Accepted, HandshakeError, Hello, OLD_RELEASE, Purpose, Refusal, VERSION,
    decode_answer, greeting_follows,
};
use super::history::{Greeting, MergeError, OwnHistory};
use super::known::Standing;
use crate::identity::Incarnation;
use crate::mark::OwnMark;
use crate::socket::Socket;
use crate::tls::{Stream, explain};
use crate::url::Url;

/// The least time for an attempt to connect, before another one begins beside it.
const ATTEMPT_MIN: Duration = Duration::from_millis(300);
/// Maximum simultaneous attempts.
const ATTEMPTS_MAX: usize = 16;

/// Connects to one peer.
#[derive(Clone)]
pub(super) struct Dialer {
    pub(super) config: TransportConfig,
    pub(super) links: Links,
    pub(super) identity: PeerIdentity,
    pub(super) peer: NodeId,
    /// Tried in turn, the last one that worked first. At least one. A change applies to the next
    /// connection.
    pub(super) addresses: Arc<Mutex<Addresses>>,
    pub(super) standing: Arc<Standing>,
    pub(super) history: Option<Arc<OwnHistory>>,
}

/// An accepted connection.
pub(super) struct Dialed {
    pub(super) stream: Stream,
    pub(super) accepted: Accepted,
    /// The directory that has answered; the default if the handshake had no greetings.
    pub(super) receiver: Incarnation,
    /// The process that has answered, if it has sent a claim.
    pub(super) process: Option<u64>,
    /// The time of the successful attempt.
    pub(super) took: Duration,
}

/// The parts of [`Dialed`] that the handshake gives.
struct Acceptance {
    accepted: Accepted,
    receiver: Incarnation,
    process: Option<u64>,
}

#[derive(Debug, Error)]
pub(super) enum DialError {
    #[error("connection timed out")]
    Late,
    #[error("the member accepts connections but does not answer: it may be paused or overloaded")]
    Silent,
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("{OLD_RELEASE}")]
    OldRelease,
    #[error(transparent)]
    History(#[from] MergeError),
    #[error(
        "TLS handshake failed: {}; check --peer-cert-file and --peer-trusted-ca-file on both \
         members, that the peer's --listen-peer-urls is https, and that its certificate is valid for \
         the host in its URL",
        explain(error)
    )]
    Tls { error: std::io::Error },
    #[error(
        "the peer uses TLS, but its URL is http: use https in --initial-cluster, or correct the URL \
         that the cluster has (quorate member update)"
    )]
    PeerUsesTls,
    #[error(
        "the peer's URL is https, but this member has no certificates for peers: set \
         --peer-trusted-ca-file or --peer-auto-tls"
    )]
    NoTls,
    #[error("{}", explain(.0))]
    Socket(#[from] std::io::Error),
}

impl Dialer {
    /// For a caller that may not know its own ID yet, nor the other member's.
    pub(super) fn anonymous(config: &TransportConfig, links: &Links, address: &Url) -> Self {
        let unknown = NodeId(0);
        Self {
            config: config.clone(),
            links: links.clone(),
            identity: PeerIdentity {
                cluster: 0,
                member: unknown,
                incarnation: Incarnation::default(),
            },
            peer: unknown,
            addresses: Arc::new(Mutex::new(Addresses::new(vec![address.clone()]))),
            standing: Arc::default(),
            history: None,
        }
    }

    /// Returns an accepted connection, and what the peer answered.
    pub(super) async fn dial(&self, purpose: Purpose) -> Result<(Stream, Accepted), DialError> {
        self.dial_any(purpose).await.map(|dialed| (dialed.stream, dialed.accepted))
    }

    async fn dial_any(&self, purpose: Purpose) -> Result<Dialed, DialError> {
        let began = Instant::now();
        let mut result = Err(DialError::Late);
        for address in self.addresses() {
            let mut dialed = self.dial_at(&address, purpose, began).await;
            if let Err(DialError::Refused(refusal)) = &mut dialed
                && !self.believes(*refusal, &address)
            {
                *refusal = Refusal::OtherCopy;
            }
            if is_from_peer(&dialed) {
                self.lock_addresses().answered_at(address);
                return dialed;
            }
            // An old process may be another member, so the search goes on. But no failure at a later
            // address may hide it from the operator.
            if !matches!(result, Err(DialError::OldRelease)) {
                result = dialed;
            }
        }
        result
    }

    fn believes(&self, refusal: Refusal, from: &Url) -> bool {
        let source = self.lock_addresses().source_of(from);
        refusal.objection().is_none()
            || self.mark().is_none_or(|own| own.read(|mark| source.is_believed_by(mark)))
    }

    pub(super) fn mark(&self) -> Option<&OwnMark> {
        self.history.as_ref()?.mark.as_deref()
    }

    /// Reads the greeting at this address, without a timeout.
    pub(super) async fn probe(&self, url: &Url) -> Option<(Stream, Greeting)> {
        let mut stream = self.secure(url, self.links.connect(url).await.ok()?).await.ok()?;
        stream
            .write_all(&Hello { greets: true, ..self.hello(Purpose::Probe) }.encode())
            .await
            .ok()?;
        stream.flush().await.ok()?;
        read_answer(&mut stream).await.ok().filter(|answer| *answer == greeting_follows())?;
        let greeting = Greeting::receive(&mut stream).await.ok()?;
        Some((stream, greeting))
    }

    /// As `dial`, but begins further attempts while none has ended: an attempt whose bytes were lost
    /// would hide the end of a partition until its timeout. `expected` is the time that the last
    /// successful attempt took, so that slow links get a single attempt.
    pub(super) async fn dial_repeatedly(
        &self,
        purpose: Purpose,
        expected: Duration,
    ) -> Result<Dialed, DialError> {
        let mut attempts = JoinSet::new();
        loop {
            if attempts.len() < ATTEMPTS_MAX {
                let dialer = self.clone();
                attempts.spawn(async move { dialer.dial_any(purpose).await });
            }
            if let Ok(ended) = timeout(ATTEMPT_MIN.max(expected * 2), attempts.join_next()).await {
                return ended.and_then(Result::ok).unwrap_or(Err(DialError::Late));
            }
        }
    }

    pub(super) fn addresses(&self) -> Vec<Url> {
        self.lock_addresses().all()
    }

    pub(super) fn lock_addresses(&self) -> MutexGuard<'_, Addresses> {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn dial_at(
        &self,
        url: &Url,
        purpose: Purpose,
        began: Instant,
    ) -> Result<Dialed, DialError> {
        let deadline = Duration::from_millis(self.config.handshake_timeout_ms);
        let connecting = timeout(deadline, self.links.connect(url)).await;
        let stream = connecting.map_err(|_elapsed| DialError::Late)??;
        // A peer without room for many bytes is slow, not gone.
        let unacknowledged_ms_max = match purpose {
            Purpose::Snapshot | Purpose::LargeMessages | Purpose::Appends => {
                self.config.snapshot_stall_ms_max
            }
            _ => self.config.unacknowledged_ms_max,
        };
        stream.limit_unacknowledged(unacknowledged_ms_max)?;
        let securing = timeout(deadline, self.secure(url, stream)).await;
        let mut stream = securing.map_err(|_elapsed| DialError::Silent)??;
        let greeted = timeout(deadline, self.greet(&mut stream, purpose)).await;
        let Acceptance { accepted, receiver, process } =
            greeted.map_err(|_elapsed| DialError::Silent)??;
        Ok(Dialed { stream, accepted, receiver, process, took: began.elapsed() })
    }

    fn hello(&self, purpose: Purpose) -> Hello {
        Hello {
            version: VERSION,
            purpose,
            cluster: self.identity.cluster,
            sender: self.identity.member,
            incarnation: self.identity.incarnation,
            receiver: self.peer,
            configuration: self.standing.latest(),
            greets: self.history.is_some(),
        }
    }

    async fn greet(&self, stream: &mut Stream, purpose: Purpose) -> Result<Acceptance, DialError> {
        let began = Instant::now();
        stream.write_all(&self.hello(purpose).encode()).await?;
        stream.flush().await?;
        let answer = read_answer(stream).await?;
        let round_trip = began.elapsed();
        let acceptance = match &self.history {
            Some(history) if answer == greeting_follows() => {
                let theirs = Greeting::receive(stream).await?;
                // Before this member's greeting, so that such a peer neither admits nor judges it.
                if self.mark().is_some() && theirs.claim.is_none() {
                    return Err(DialError::OldRelease);
                }
                history.greeting_for(self.peer, &theirs).await.send(stream).await?;
                let verdict = decode_answer(&read_answer(stream).await?)?;
                let accepted =
                    verdict.inspect_err(|refusal| history.report_refusal(*refusal, &theirs))?;
                // The receiver of a member list has not checked that the sender is a member.
                if purpose != Purpose::Tell {
                    history.merge(&theirs).await?;
                }
                let receiver = Incarnation::of_disk(theirs.introduction.disk);
                Acceptance { accepted, receiver, process: theirs.claim.map(|claim| claim.process) }
            }
            _ => {
                let accepted = self.verdict_without_greeting(&answer)?;
                Acceptance { accepted, receiver: Incarnation::default(), process: None }
            }
        };
        if acceptance.accepted.purposes < Purpose::COUNT_MIN {
            return Err(DialError::OldRelease);
        }
        if purpose == Purpose::Messages {
            self.links.metrics.connected(self.peer, round_trip);
        }
        Ok(acceptance)
    }

    /// A peer greets a member before it judges it, unless their protocol versions differ. So any other
    /// verdict is from an old release, whose refusals must not stop this member.
    fn verdict_without_greeting(&self, answer: &[u8; ANSWER_BYTES]) -> Result<Accepted, DialError> {
        match decode_answer(answer)? {
            Err(refusal @ Refusal::OlderVersion { .. }) => Err(refusal.into()),
            _ if self.mark().is_some() => Err(DialError::OldRelease),
            verdict => Ok(verdict?),
        }
    }

    /// See [`OwnHistory::growth`].
    pub(super) fn history_growth(&self) -> u64 {
        self.history.as_ref().map_or(0, |history| history.growth())
    }

    /// Shows this member's history to the peer. Any handshake does that, and this one costs least.
    pub(super) async fn show_history(&self) -> Result<(), DialError> {
        self.dial(Purpose::Status).await.map(drop)
    }

    async fn secure(&self, url: &Url, stream: Socket) -> Result<Stream, DialError> {
        if !url.is_secure() {
            return Ok(Stream::Plain(stream));
        }
        let tls = self.links.tls.as_ref().ok_or(DialError::NoTls)?;
        let secured = tls.connect(url.host(), stream).await;
        secured.map_err(|error| DialError::Tls { error })
    }
}

/// Reads the answer. A port with TLS sends an alert instead, which is shorter.
async fn read_answer(stream: &mut Stream) -> Result<[u8; ANSWER_BYTES], DialError> {
    /// The type of an alert, and the first part of the version.
    const TLS_ALERT: [u8; 2] = [21, 3];
    let mut answer = [0; ANSWER_BYTES];
    let (start, rest) = answer.split_at_mut(TLS_ALERT.len());
    stream.read_exact(start).await?;
    if *start == TLS_ALERT {
        return Err(DialError::PeerUsesTls);
    }
    stream.read_exact(rest).await?;
    Ok(answer)
}

/// Whether the peer itself accepted or refused. If so, no other URL is tried: the peer would answer
/// the same there, and a failure to connect would hide the refusal.
fn is_from_peer<T>(result: &Result<T, DialError>) -> bool {
    match result {
        Ok(_) => true,
        Err(DialError::Refused(refusal)) => !matches!(
            refusal,
            Refusal::WrongCluster { .. }
                | Refusal::WrongMember { .. }
                | Refusal::OtherFounding
                | Refusal::OtherCopy
        ),
        Err(_) => false,
    }
}
