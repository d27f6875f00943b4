//! The connections that peers open. A peer must identify itself in time, and each of its frames
//! must have the right checksum and addresses.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use quorate_raft::{Configuration, Message, NodeId};
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::codec::{CodecError, Received, decode};
use super::config::{Links, PeerIdentity, PeerListener, TransportConfig};
use super::frame::{FrameError, Overrun, Unchecked, read_unchecked};
use super::handshake::{
    Accepted, HEAD_BYTES, HandshakeError, Hello, MAGIC, Purpose, Refusal, TAIL_BYTES, VERSION,
    encode_answer,
};
use super::history::{History, Kinship, is_restored};
use super::inbox::Inbox;
use super::known::{Known, recoveries};
use super::off_runtime::{self, SMALL_BYTES_MAX};
use super::request::{self, RequestKind};
use super::roster::{self, Roster};
use super::senders::Senders;
use super::snapshot::{SnapshotReceiver, send_state};
use super::{copies, peer_status};
use crate::description::Description;
use crate::identity::{ClusterId, Incarnation, hex};
use crate::rate_limit::RateLimit;
use crate::socket::{Address, Guests, Socket};
use crate::tls::{Stream, TlsServer, explain, is_closed};
use crate::url::Url;

/// Pause after a failed `accept`. Most likely the process has no file descriptors left.
const ACCEPT_PAUSE_MS: u64 = 100;
/// Room for one read, so that one system call takes all waiting small messages.
const READ_BYTES: usize = 64 << 10;
/// Peers that may ask for this member's state at a time.
const REPAIRS_MAX: usize = 4;
/// Questions for records or copies that are answered at once. Each holds its answer in memory.
const RECORD_QUESTIONS_MAX: usize = 8;
/// Senders whose last refusal is remembered, so that a retry is not logged again.
const REPORTED_MAX: usize = 256;

pub(super) struct Inbound {
    pub(super) config: TransportConfig,
    pub(super) links: Links,
    pub(super) identity: PeerIdentity,
    pub(super) inbox: Arc<dyn Inbox>,
    pub(super) history: History,
    /// Limits the log lines that strangers can cause.
    rejections: RateLimit,
    connections: Semaphore,
    repairs: Semaphore,
    record_questions: Semaphore,
    /// The version of the latest configuration known to be committed.
    committed: AtomicU64,
    senders: Mutex<Senders>,
    snapshots: Arc<SnapshotReceiver>,
}

/// Why a connection ended.
#[derive(Debug, Error)]
pub(super) enum InboundError {
    #[error(
        "TLS handshake failed: {}; check --peer-cert-file and --peer-trusted-ca-file on both \
         members, and that the peer's --initial-cluster has an https URL for this member",
        explain(error)
    )]
    Tls { error: std::io::Error },
    #[error("handshake timed out")]
    Late,
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error("refused: {0}")]
    Refused(Refusal),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("a frame is shorter than its length says: the network lost or changed bytes")]
    Overrun,
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error("a message from {from:x} to {to:x} arrived on a connection from {sender:x}")]
    Address { sender: u64, from: u64, to: u64 },
    #[error("a snapshot message arrived outside a snapshot transfer")]
    Snapshot,
    #[error("{0}")]
    Socket(#[from] std::io::Error),
}

impl Inbound {
    pub(super) fn new(
        config: TransportConfig,
        links: Links,
        identity: PeerIdentity,
        inbox: Arc<dyn Inbox>,
    ) -> Arc<Self> {
        Arc::new(Self {
            connections: Semaphore::new(config.inbound_connections_max),
            repairs: Semaphore::new(REPAIRS_MAX),
            record_questions: Semaphore::new(RECORD_QUESTIONS_MAX),
            snapshots: SnapshotReceiver::new(&config, identity.member, Arc::clone(&inbox)),
            config,
            links,
            identity,
            inbox,
            history: History::default(),
            rejections: RateLimit::default(),
            committed: AtomicU64::new(0),
            senders: Mutex::default(),
        })
    }

    /// Records that the configuration of this version is committed.
    pub(super) fn committed(&self, version: u64) {
        self.committed.fetch_max(version, Ordering::Relaxed);
    }

    /// Sets the members to admit, and the latest configuration.
    pub(super) fn configure(&self, admitted: Configuration, known: &Known) {
        let mut senders = self.lock();
        (senders.admitted, senders.latest) = (admitted, known.latest_alone().clone());
        senders.logged = known.logged_version();
        // Ends the connection of a peer whose incarnation is not the recorded one, unless it is
        // known to have lost its data since.
        let Senders { admitted, incarnations, reported, .. } = &mut *senders;
        incarnations.retain(|id, seen| {
            let recorded = admitted.members.get(id).map_or(0, |member| member.incarnation);
            seen.is_reborn() || recorded == 0 || recorded == seen.0
        });
        reported.clear();
    }

    /// Closes the connections of a removed member, unless it was added again.
    pub(super) fn close(&self, peer: NodeId) {
        let mut senders = self.lock();
        if !senders.admitted.members.contains_key(&peer) {
            senders.incarnations.remove(&peer);
            senders.disconnect(peer);
        }
    }

    /// The latest configuration, with every known incarnation.
    pub(super) fn roster(&self) -> Roster {
        let senders = self.lock();
        let mut configuration = senders.latest.clone();
        for (&id, member) in &mut configuration.members {
            member.incarnation = senders.expected(id).map_or(0, |expected| expected.0);
        }
        Roster { cluster: ClusterId(self.identity.cluster), configuration }
    }

    /// Accepts connections until the runtime ends.
    pub(super) async fn listen(self: Arc<Self>, PeerListener { listener, tls }: PeerListener) {
        // The runtime that bound the port may be busy, or end before this one.
        let listener = listener.try_clone().unwrap_or(listener);
        loop {
            match listener.accept().await {
                Ok((stream, remote)) => {
                    let inbound = Arc::clone(&self);
                    tokio::spawn(inbound.receive_caller(
                        stream,
                        tls.clone(),
                        listener.guests(),
                        remote,
                    ));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept peer connection");
                    tokio::time::sleep(Duration::from_millis(ACCEPT_PAUSE_MS)).await;
                }
            }
        }
    }

    async fn receive_caller(
        self: Arc<Self>,
        stream: Socket,
        tls: Option<TlsServer>,
        guests: Option<Guests>,
        remote: Address,
    ) {
        let Ok(_permit) = self.connections.try_acquire() else {
            if let Some(unreported) = self.rejections.report() {
                let limit = self.config.inbound_connections_max;
                tracing::warn!(%remote, limit, unreported, "rejected peer connection: too many connections");
            }
            return;
        };
        let Some(guests) = guests else { return self.serve(stream, tls, remote).await };
        let deadline = Duration::from_millis(self.config.handshake_timeout_ms);
        if let Ok(Ok(Some(stream))) = timeout(deadline, guests.divert(stream)).await {
            self.serve(stream, tls, remote).await;
        }
    }

    async fn serve(self: &Arc<Self>, stream: Socket, tls: Option<TlsServer>, remote: Address) {
        let deadline = Duration::from_millis(self.config.handshake_timeout_ms);
        let secured = timeout(deadline, secure(stream, tls.as_ref())).await;
        let mut stream = match secured.unwrap_or(Err(InboundError::Late)) {
            Ok(stream) => stream,
            Err(InboundError::Tls { error }) if is_closed(&error) => {
                tracing::debug!(%remote, %error, "peer closed a connection during the handshake");
                return;
            }
            Err(error) => {
                return self.report_stranger(
                    &remote,
                    &error,
                    "rejected connection on peer endpoint",
                );
            }
        };
        let hello = match self.greet(&mut stream, tls.as_ref()).await {
            Ok(hello) => hello,
            // Already reported by `greet`.
            Err(InboundError::Refused(_)) => return,
            Err(error) => {
                return self.report_stranger(&remote, &error, "closed connection on peer endpoint");
            }
        };
        match hello.purpose {
            Purpose::Snapshot => Arc::clone(&self.snapshots).serve(stream, hello.sender).await,
            Purpose::Roster => {
                if let Err(error) = roster::send(&mut stream, &self.roster(), &self.config).await {
                    tracing::warn!(%remote, %error, "cannot send the member list");
                }
            }
            Purpose::Tell => match roster::receive(&mut stream, &self.config).await {
                Ok(roster) if self.is_of_this_cluster(&roster) => {
                    tracing::debug!(from = %hex(hello.sender), "received a member list from peer");
                    self.inbox.configuration_received(roster.configuration);
                }
                Ok(_) => {}
                Err(error) => tracing::warn!(%remote, %error, "cannot receive the member list"),
            },
            Purpose::Repair => self.serve_repair(stream, hello.sender).await,
            Purpose::Checksums => self.answer(stream, RequestKind::Checksums, hello.sender).await,
            Purpose::Records => {
                let Ok(_permit) = self.record_questions.try_acquire() else { return };
                self.answer(stream, RequestKind::Records, hello.sender).await;
            }
            Purpose::Console => self.answer(stream, RequestKind::Console, hello.sender).await,
            Purpose::Copies => self.serve_copies(stream, hello.sender).await,
            Purpose::Status => peer_status::answer(stream, &*self.inbox).await,
            Purpose::Messages | Purpose::LargeMessages | Purpose::Unknown(_) => {
                self.serve_messages(stream, &hello, &remote).await;
            }
        }
    }

    async fn serve_repair(&self, stream: Stream, sender: NodeId) {
        let Ok(_permit) = self.repairs.try_acquire() else { return };
        let Some(state) = self.inbox.state_requested(sender) else { return };
        let sent = send_state(stream, state, &self.config).await;
        let peer = hex(sender);
        match sent {
            Ok(false) => {}
            Ok(true) => tracing::info!(%peer, "sent the state to a peer that repairs its data"),
            Err(error) => tracing::warn!(%peer, %error, "cannot send the state to peer"),
        }
    }

    async fn answer(&self, stream: Stream, kind: RequestKind, sender: NodeId) {
        if let Err(error) = request::answer(stream, kind, &*self.inbox, &self.config).await {
            tracing::debug!(peer = %hex(sender), %error, "cannot send {}", kind.name());
        }
    }

    async fn serve_copies(&self, stream: Stream, sender: NodeId) {
        let Ok(_permit) = self.record_questions.try_acquire() else { return };
        if let Err(error) = copies::answer(stream, &*self.inbox, &self.config).await {
            tracing::debug!(peer = %hex(sender), %error, "cannot send copies");
        }
    }

    /// Logs a failed handshake.
    fn report_stranger(&self, remote: &Address, error: &InboundError, what: &str) {
        if let Some(unreported) = self.rejections.report() {
            tracing::warn!(%remote, %error, unreported, "{what}");
        }
    }

    async fn serve_messages(
        self: &Arc<Self>,
        stream: Stream,
        &Hello { sender, incarnation, purpose, .. }: &Hello,
        remote: &Address,
    ) {
        // A task of its own, so that the peer's next connection can end this one.
        let inbound = Arc::clone(self);
        let receiving =
            tokio::spawn(async move { inbound.receive(stream, sender, incarnation).await });
        let previous = self.lock().connected.insert((sender, purpose), receiving.abort_handle());
        if let Some(previous) = previous {
            previous.abort();
        }
        let Ok(Err(error)) = receiving.await else { return };
        self.links.metrics.receiving_failed(sender);
        if let InboundError::Socket(error) = error {
            tracing::debug!(peer = %hex(sender), %error, "peer disconnected");
        } else {
            tracing::warn!(peer = %hex(sender), %remote, %error, "closed connection from peer");
        }
    }

    /// Receives the peer's Hello, and accepts or refuses it.
    async fn greet(
        &self,
        stream: &mut Stream,
        tls: Option<&TlsServer>,
    ) -> Result<Hello, InboundError> {
        let deadline = Duration::from_millis(self.config.handshake_timeout_ms);
        let hello =
            timeout(deadline, read_hello(stream)).await.map_err(|_| InboundError::Late)??;
        let verifies_identity = tls.is_some_and(|tls| tls.needs_identity_of(stream));
        let mut verdict = self.admit(&hello, verifies_identity.then_some(stream));
        if verdict.is_ok() && !matches!(hello.purpose, Purpose::Roster | Purpose::Tell) {
            // If the peer gives up during this check, its next attempt finds it admitted.
            verdict =
                self.admit_history(&hello).await.and_then(|()| self.admit_incarnation(&hello));
        }
        if let (Ok(()), Purpose::Unknown(number)) = (verdict, hello.purpose) {
            return Err(HandshakeError::UnknownPurpose(number).into());
        }
        let latest = self.lock().admitted.version;
        let accepted = Accepted { latest, purposes: Purpose::COUNT };
        stream.write_all(&encode_answer(verdict.map(|()| accepted))).await?;
        stream.flush().await?;
        self.report(&hello, verdict);
        verdict.map_err(InboundError::Refused)?;
        Ok(hello)
    }

    /// With `certified`, the certificate of that connection must be the sender's.
    fn admit(&self, hello: &Hello, certified: Option<&Stream>) -> Result<(), Refusal> {
        let PeerIdentity { cluster, member, .. } = self.identity;
        if hello.version > VERSION {
            return Err(Refusal::NewerVersion { theirs: VERSION.into() });
        }
        if hello.version < VERSION {
            return Err(Refusal::OlderVersion { theirs: VERSION.into() });
        }
        if hello.purpose == Purpose::Roster {
            return Ok(());
        }
        if hello.cluster != cluster {
            return Err(Refusal::WrongCluster { theirs: cluster });
        }
        if hello.receiver != member || hello.sender == member {
            return Err(Refusal::WrongMember { theirs: member.0 });
        }
        if hello.purpose == Purpose::Tell {
            // A list could give a member any URL, so it needs the proof too.
            return self.admit_certificate(hello.sender, certified);
        }
        self.admit_member(hello)?;
        self.admit_certificate(hello.sender, certified)
    }

    fn admit_certificate(&self, sender: NodeId, certified: Option<&Stream>) -> Result<(), Refusal> {
        let Some(stream) = certified else { return Ok(()) };
        let member = self.lock().admitted.members.get(&sender).map(Description::of);
        let urls = member.unwrap_or_default().peer_urls;
        let is_proven = urls.iter().any(|url| stream.is_certified_for(url.host()));
        is_proven.then_some(()).ok_or(Refusal::WrongCertificate)
    }

    fn admit_member(&self, hello: &Hello) -> Result<(), Refusal> {
        let senders = self.lock();
        if senders.admitted.members.contains_key(&hello.sender) {
            return Ok(());
        }
        // A sender that knows of fewer recoveries belongs to the cluster before the last one.
        let theirs = senders.admitted.recoveries();
        if recoveries(hello.configuration) < theirs {
            return Err(Refusal::Recovered { theirs });
        }
        Err(Refusal::UnknownSender { committed: self.committed.load(Ordering::Relaxed) })
    }

    /// Refuses a member of the cluster that this one was restored from.
    async fn admit_history(&self, hello: &Hello) -> Result<(), Refusal> {
        let Some(urls) = self.lock().urls_to_check(hello) else { return Ok(()) };
        if !is_restored(hello.configuration) {
            return Err(Refusal::OtherHistory);
        }
        match roster::ask_any(&self.config, &self.links, &urls).await {
            Ok(roster) if self.is_of_this_cluster(&roster) => Ok(()),
            Ok(_) => Err(Refusal::OtherHistory),
            Err(error) => {
                if let Some(unreported) = self.rejections.report() {
                    let (peer, address) = (hex(hello.sender), Url::list(&urls));
                    tracing::warn!(%peer, address, %error, unreported, "cannot reach a new peer to check its cluster");
                }
                // It may have moved. This refusal makes it send its member list.
                Err(Refusal::UnknownSender { committed: 0 })
            }
        }
    }

    fn is_of_this_cluster(&self, roster: &Roster) -> bool {
        let is_foreign = roster.is_restored() && self.history.kinship(roster) == Kinship::Other;
        roster.cluster == ClusterId(self.identity.cluster) && !is_foreign
    }

    /// Admits one incarnation of a member: the recorded one, or else the first that connects. An
    /// incarnation that knows of its loss of data replaces it, and the earlier one is refused from
    /// then on.
    fn admit_incarnation(&self, hello: &Hello) -> Result<(), Refusal> {
        let (&Hello { sender, incarnation, .. }, mut senders) = (hello, self.lock());
        if let Some(expected) = senders.expected(sender)
            && expected != incarnation
            && (!incarnation.is_reborn() || incarnation.is_replaced_by(expected))
        {
            return Err(Refusal::OtherIncarnation { theirs: expected.0 });
        }
        if incarnation.is_reborn() && senders.incarnations.get(&sender) != Some(&incarnation) {
            // An older log does not show which members have their votes back.
            let is_current = hello.configuration <= senders.logged;
            if is_current && incarnation.is_quarantined(sender, &senders.admitted) {
                if !senders.can_quarantine(self.identity, sender) {
                    return Err(Refusal::TooManyReborn);
                }
                tracing::warn!(peer = %hex(sender), "peer rejoined after losing its data");
            }
            // Messages from before the loss must not be delivered any more.
            senders.disconnect(sender);
            self.inbox.reborn(sender);
        }
        senders.incarnations.insert(sender, incarnation);
        self.inbox.peer_connected(sender, incarnation);
        Ok(())
    }

    /// Logs a refusal, but not its repetitions.
    fn report(&self, hello: &Hello, verdict: Result<(), Refusal>) {
        let mut senders = self.lock();
        let Err(refusal) = verdict else {
            if hello.purpose != Purpose::Tell {
                senders.reported.remove(&hello.sender);
            }
            return;
        };
        if senders.reported.len() >= REPORTED_MAX {
            senders.reported.clear();
        }
        if senders.reported.insert(hello.sender, refusal) != Some(refusal) {
            // The usual reasons would advise giving up the data of the restored peer.
            let own = senders.latest.version;
            let reason =
                if is_restored(hello.configuration) && !is_restored(own) && recoveries(own) == 0 {
                    Refusal::OtherHistory.to_string()
                } else {
                    refusal.for_refusing_member().to_owned()
                };
            tracing::warn!(
                peer = %hex(hello.sender),
                cluster = %format_args!("{:x}", hello.cluster),
                protocol = hello.version,
                own_protocol = VERSION,
                meant_for = %hex(hello.receiver),
                reason,
                "refused a peer's connection"
            );
        }
    }

    /// Delivers messages until the connection ends.
    async fn receive(
        &self,
        mut stream: Stream,
        sender: NodeId,
        incarnation: Incarnation,
    ) -> Result<(), InboundError> {
        let (mut buffer, mut overrun) = (BytesMut::new(), Overrun::default());
        let bytes_received = self.links.metrics.received_from(sender);
        loop {
            while let Some(frame) = read_unchecked(&mut buffer, self.config.frame_bytes_max)? {
                overrun = Overrun::default();
                let items_max = self.config.message_items_max;
                let received = if frame.length() <= SMALL_BYTES_MAX {
                    open(frame, items_max)?
                } else {
                    off_runtime::run(move || open(frame, items_max)).await??
                };
                self.check(&received, sender)?;
                // Locked during delivery: no message of one incarnation may follow the news of the
                // next.
                let senders = self.lock();
                if senders.incarnations.get(&sender) != Some(&incarnation) {
                    return Ok(());
                }
                match received {
                    Received::Raft(envelope) => self.inbox.deliver(envelope),
                    Received::Notice { notice, .. } => self.inbox.deliver_notice(sender, notice)?,
                }
            }
            if !buffer.is_empty() && overrun.is_evident(&buffer, Instant::now()) {
                return Err(InboundError::Overrun);
            }
            // An incomplete frame has reserved the room for its rest.
            if buffer.len() < READ_BYTES {
                buffer.reserve(READ_BYTES);
            }
            match stream.read_buf(&mut buffer).await? {
                0 => return Ok(()),
                bytes => bytes_received.inc_by(bytes as u64),
            };
        }
    }

    fn check(&self, received: &Received, sender: NodeId) -> Result<(), InboundError> {
        let (from, to) = match received {
            Received::Raft(envelope) => (envelope.from, envelope.to),
            Received::Notice { from, to, .. } => (*from, *to),
        };
        if from != sender || to != self.identity.member {
            return Err(InboundError::Address { sender: sender.0, from: from.0, to: to.0 });
        }
        // This message tells the replica that the state has arrived, so it may only come with the
        // state, on a snapshot connection.
        if let Received::Raft(envelope) = received
            && matches!(envelope.message, Message::InstallSnapshot { .. })
        {
            return Err(InboundError::Snapshot);
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Senders> {
        self.senders.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn read_hello(stream: &mut Stream) -> Result<Hello, InboundError> {
    let mut bytes = [0; HEAD_BYTES];
    // A foreign program may send less than a Hello and wait for an answer.
    stream.read_exact(&mut bytes[..MAGIC.len()]).await?;
    if bytes[..MAGIC.len()] != MAGIC {
        return Err(HandshakeError::NotAPeer.into());
    }
    stream.read_exact(&mut bytes[MAGIC.len()..]).await?;
    let mut hello = Hello::decode_head(&bytes)?;
    if hello.version == VERSION {
        let mut tail = [0; TAIL_BYTES];
        stream.read_exact(&mut tail).await?;
        hello.decode_tail(&tail)?;
    }
    Ok(hello)
}

/// Checks and decodes a frame.
fn open(frame: Unchecked, items_max: usize) -> Result<Received, InboundError> {
    Ok(decode(frame.check()?, items_max)?)
}

pub(super) async fn secure(
    stream: Socket,
    tls: Option<&TlsServer>,
) -> Result<Stream, InboundError> {
    stream.send_at_once()?;
    match tls {
        None => Ok(Stream::Plain(stream)),
        Some(tls) => tls.accept(stream).await.map_err(|error| InboundError::Tls { error }),
    }
}
