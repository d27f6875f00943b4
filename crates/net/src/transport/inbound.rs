//! The connections that peers open. A peer must identify itself in time, and each of its frames
//! must have the right checksum and addresses.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use quorate_raft::{Configuration, GroupId, Message, NodeId};
use quorate_raft_founding::history::Disk;
use quorate_raft_founding::mark::Claim;
use thiserror::Error;
use tokio::io::{AsyncReadExt, ReadHalf};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::claims::Claims;
use super::codec::{CodecError, Received, decode};
use super::config::{Links, PeerIdentity, PeerListener, TransportConfig};
use super::dial::Dialer;
use super::frame::{FrameError, Overrun, Unchecked, read_unchecked};
use super::greeter::{Admitted, Greeter};
use super::handshake::{HandshakeError, Hello, Purpose, Refusal};
use super::history::{MergeError, OwnHistory};
use super::inbox::Inbox;
use super::known::Known;
use super::link::{Greeted, Link, LinkError};
use super::off_runtime::{self, SMALL_BYTES_MAX};
use super::queue::{Lane, SendQueue};
use super::request::{self, RequestKind};
use super::restores::{Kinship, Restores};
use super::roster::{self, Roster};
use super::senders::Senders;
use super::snapshot::state::OutgoingSnapshot;
use super::snapshot::{SnapshotReceiver, send_state};
use super::{copies, peer_status};
use crate::identity::{ClusterId, Incarnation, hex};
use crate::rate_limit::RateLimit;
use crate::socket::{Address, Guests, Socket};
use crate::tls::{Stream, TlsServer, explain, is_closed};

/// Pause after a failed `accept`. Most likely the process has no file descriptors left.
const ACCEPT_PAUSE_MS: u64 = 100;
/// Room for one read, so that one system call takes all waiting small messages.
const READ_BYTES: usize = 64 << 10;
/// Peers that may ask for this member's state at a time.
const REPAIRS_MAX: usize = 4;
/// Questions for copies that are answered at once. Each holds its answer in memory.
const COPY_QUESTIONS_MAX: usize = 8;

pub(super) struct Inbound {
    pub(super) config: TransportConfig,
    pub(super) links: Links,
    pub(super) identity: PeerIdentity,
    pub(super) inbox: Arc<dyn Inbox>,
    pub(super) restores: Restores,
    pub(super) history: Option<Arc<OwnHistory>>,
    pub(super) claims: Option<Claims>,
    /// Lets one unproven caller at a time make this member dial.
    pub(super) proofs: Semaphore,
    /// Limits the log lines that strangers can cause.
    pub(super) rejections: RateLimit,
    connections: Semaphore,
    repairs: Semaphore,
    copy_questions: Semaphore,
    /// The version of the latest configuration known to be committed.
    pub(super) committed: AtomicU64,
    senders: Mutex<Senders>,
    snapshots: Arc<SnapshotReceiver>,
    return_paths: Mutex<BTreeMap<NodeId, ReturnPath>>,
}

/// What this member needs to answer a peer on that peer's connection.
#[derive(Clone)]
pub(super) struct ReturnPath {
    pub(super) dialer: Dialer,
    pub(super) queue: Arc<SendQueue>,
}

/// Who has opened the connection on which messages arrive.
#[derive(Clone, Copy)]
pub(super) enum Source {
    /// The peer, which the handshake has admitted.
    Caller,
    /// This member, and this process has answered. A caller does not judge its receiver, so the answers
    /// count only while the same process is also connected as a caller.
    Answers { process: Option<u64> },
}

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
    #[error("the peer sent no greeting: {0}")]
    NoGreeting(std::io::Error),
    #[error(transparent)]
    History(#[from] MergeError),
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
    #[error(transparent)]
    Answering(#[from] LinkError),
    #[error("{0}")]
    Socket(#[from] std::io::Error),
}

impl Inbound {
    pub(super) fn new(
        config: TransportConfig,
        links: Links,
        identity: PeerIdentity,
        members: &Configuration,
        inbox: Arc<dyn Inbox>,
    ) -> Arc<Self> {
        let history =
            inbox.history_host().map(|host| OwnHistory::new(identity, host, members, &links));
        Arc::new(Self {
            connections: Semaphore::new(config.inbound_connections_max),
            repairs: Semaphore::new(REPAIRS_MAX),
            copy_questions: Semaphore::new(COPY_QUESTIONS_MAX),
            snapshots: SnapshotReceiver::new(&config, identity.member, Arc::clone(&inbox)),
            claims: history.as_ref().and_then(|history| history.mark.clone()).map(Claims::new),
            history,
            proofs: Semaphore::new(1),
            config,
            links,
            identity,
            inbox,
            restores: Restores::default(),
            rejections: RateLimit::default(),
            committed: AtomicU64::new(0),
            senders: Mutex::default(),
            return_paths: Mutex::default(),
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
            senders.admit_process(peer, None);
            senders.disconnect(peer);
        }
    }

    /// The latest configuration, with every known incarnation.
    pub(super) fn roster(&self) -> Roster {
        let history = self.history.as_ref().map(|own| own.greeting().introduction.history);
        let founders = history.unwrap_or_default().founders;
        let senders = self.lock();
        let is_logged = senders.logged == senders.latest.version;
        let mut configuration = senders.latest.clone();
        for (&id, member) in &mut configuration.members {
            member.incarnation = match (senders.expected(id), founders.get(&id)) {
                (Some(expected), _) => expected.0,
                // This founder has run, although no leader has recorded that yet.
                (None, Some(&Disk::First(met))) if is_logged => met,
                (None, _) => 0,
            };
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
        let greeter = Greeter { inbound: self };
        let Admitted { hello, process } = match greeter.greet(&mut stream, tls.as_ref()).await {
            Ok(admitted) => admitted,
            // Already reported by `greet`.
            Err(InboundError::Refused(_)) => return,
            // A caller drops its other attempts when one succeeds.
            Err(error @ InboundError::NoGreeting(_)) => {
                return tracing::debug!(%remote, %error, "closed connection from peer");
            }
            Err(InboundError::Socket(error)) if is_closed(&error) => {
                return tracing::debug!(%remote, %error, "closed connection from peer");
            }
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
            Purpose::Repair => {
                let state = self.inbox.state_requested(hello.sender);
                self.serve_state(stream, state, hello.sender).await;
            }
            Purpose::Checksums => self.answer(stream, RequestKind::Checksums, hello.sender).await,
            Purpose::Console => self.answer(stream, RequestKind::Console, hello.sender).await,
            Purpose::Copies => self.serve_copies(stream, hello.sender).await,
            Purpose::Status => peer_status::answer(stream, &*self.inbox).await,
            Purpose::Probe => {}
            Purpose::Messages | Purpose::LargeMessages | Purpose::Appends | Purpose::Unknown(_) => {
                self.serve_messages(stream, &hello, process, &remote).await;
            }
        }
    }

    async fn serve_state(
        &self,
        stream: Stream,
        state: Option<Box<dyn OutgoingSnapshot>>,
        sender: NodeId,
    ) {
        let (Some(state), Ok(_permit)) = (state, self.repairs.try_acquire()) else { return };
        let sent = send_state(stream, state, &self.config).await;
        let peer = hex(sender);
        match sent {
            Ok(false) => {}
            Ok(true) => tracing::info!(%peer, "sent the state to a peer that has asked for it"),
            Err(error) => tracing::warn!(%peer, %error, "cannot send the state to peer"),
        }
    }

    async fn answer(&self, stream: Stream, kind: RequestKind, sender: NodeId) {
        if let Err(error) = request::answer(stream, kind, &*self.inbox, &self.config).await {
            tracing::debug!(peer = %hex(sender), %error, "cannot send {}", kind.name());
        }
    }

    async fn serve_copies(&self, mut stream: Stream, sender: NodeId) {
        let Ok(permit) = self.copy_questions.try_acquire() else { return };
        let answered = copies::answer(&mut stream, &*self.inbox, &self.config).await;
        drop(permit);
        match answered {
            Ok(state) => self.serve_state(stream, state, sender).await,
            Err(error) => tracing::debug!(peer = %hex(sender), %error, "cannot send copies"),
        }
    }

    /// Logs a failed handshake.
    fn report_stranger(&self, remote: &Address, error: &InboundError, what: &str) {
        if let Some(unreported) = self.rejections.report() {
            let error = self.links.reword(&error);
            tracing::warn!(%remote, %error, unreported, "{what}");
        }
    }

    async fn serve_messages(
        self: &Arc<Self>,
        stream: Stream,
        &hello: &Hello,
        process: Option<u64>,
        remote: &Address,
    ) {
        let Hello { sender, purpose, .. } = hello;
        let receiving = {
            let mut senders = self.lock();
            // Another process may have been admitted during the handshake.
            if senders.process(sender) != process {
                return;
            }
            // A task of its own, so that the peer's next connection can end this one.
            let inbound = Arc::clone(self);
            let receiving = tokio::spawn(async move { inbound.exchange(stream, hello).await });
            if let Some(previous) =
                senders.connected.insert((sender, purpose), receiving.abort_handle())
            {
                previous.abort();
            }
            receiving
        };
        let Ok(Err(error)) = receiving.await else { return };
        self.links.metrics.receiving_failed(sender);
        if let InboundError::Socket(_) | InboundError::Answering(_) = error {
            tracing::debug!(peer = %hex(sender), %error, "peer disconnected");
        } else {
            tracing::warn!(peer = %hex(sender), %remote, %error, "closed connection from peer");
        }
    }

    pub(super) fn is_of_this_cluster(&self, roster: &Roster) -> bool {
        let is_foreign = roster.is_restored() && self.restores.kinship(roster) == Kinship::Other;
        roster.cluster == ClusterId(self.identity.cluster) && !is_foreign
    }

    /// Receives a caller's messages, and answers its appends if it asks for that.
    async fn exchange(&self, stream: Stream, hello: Hello) -> Result<(), InboundError> {
        let (reading, writing) = tokio::io::split(stream);
        let receive = self.receive(reading, hello.sender, hello.incarnation, Source::Caller);
        let path = self.return_paths().get(&hello.sender).cloned();
        let Some(ReturnPath { dialer, queue }) = path.filter(|_| hello.purpose == Purpose::Appends)
        else {
            return receive.await;
        };
        let greeted = Greeted { dialer, receiver: hello.incarnation, shown: queue.shown() };
        tokio::select! {
            received = receive => received,
            error = Link::run(writing, greeted, &queue, Lane::Answers) => Err(error.into()),
        }
    }

    /// Delivers messages until the connection ends.
    pub(super) async fn receive(
        &self,
        mut stream: ReadHalf<Stream>,
        sender: NodeId,
        incarnation: Incarnation,
        source: Source,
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
                let is_current = senders.incarnations.get(&sender) == Some(&incarnation);
                match source {
                    Source::Caller if !is_current => return Ok(()),
                    Source::Caller => {}
                    Source::Answers { process } => {
                        let admitted = senders.connected_process(sender);
                        if !is_current || admitted.is_none() || admitted != process {
                            // Later answers may depend on a claim, so none can be skipped.
                            return Ok(());
                        }
                    }
                }
                match received {
                    Received::Raft(envelope) if envelope.group == GroupId(0) => {
                        self.inbox.deliver(envelope);
                    }
                    Received::Raft(envelope) => {
                        if let Some(hosted) = self.inbox.hosted() {
                            hosted.deliver(sender, envelope);
                        }
                    }
                    Received::HostedNotice(body) => {
                        self.inbox.hosted().inspect(|hosted| hosted.deliver_notice(sender, &body));
                    }
                    Received::Notice { notice, .. } => self.inbox.deliver_notice(sender, notice)?,
                    Received::Claim(claim) => self.renew(incarnation, &claim)?,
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

    fn renew(&self, peer: Incarnation, claim: &Claim) -> Result<(), InboundError> {
        let Some((claims, history)) = self.claims.as_ref().zip(self.history.as_ref()) else {
            return Ok(());
        };
        claims.renew(peer, claim).map_err(|refusal| {
            // Only the refusals of its own calls tell this member which side it is on.
            history.greet_again();
            InboundError::Refused(refusal)
        })
    }

    fn check(&self, received: &Received, sender: NodeId) -> Result<(), InboundError> {
        let (from, to) = match received {
            Received::Raft(hosted) if hosted.group != GroupId(0) => (sender, self.identity.member),
            Received::Raft(envelope) => (envelope.from, envelope.to),
            Received::Notice { from, to, .. } => (*from, *to),
            Received::HostedNotice(_) | Received::Claim(_) => return Ok(()),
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

    pub(super) fn return_paths(&self) -> MutexGuard<'_, BTreeMap<NodeId, ReturnPath>> {
        self.return_paths.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Senders> {
        self.senders.lock().unwrap_or_else(PoisonError::into_inner)
    }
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
