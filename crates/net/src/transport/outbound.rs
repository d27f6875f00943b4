//! The connections that a member opens to one peer, again and again: one for large messages, and one
//! for all others, which must not wait behind them.

use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::io::AsyncReadExt;
use tokio::task::JoinSet;

use super::dial::{DialError, Dialed, Dialer};
use super::handshake::{Purpose, Refusal};
use super::inbound::{Inbound, InboundError, Source};
use super::inbox::Inbox;
use super::known::recoveries;
use super::link::{Greeted, Link, LinkError};
use super::queue::{Lane, SendQueue};
use super::restores::is_restored;
use super::roster::{self, Roster};
use crate::description::Description;
use crate::identity::hex;
use crate::metrics::PeerMetrics;
use crate::random::random_u64;
use crate::tls::explain;
use crate::url::Url;

pub(super) struct Outbound {
    dialer: Dialer,
    queue: Arc<SendQueue>,
    inbound: Arc<Inbound>,
    /// The last reported error. A retry that fails in the same way is not reported again.
    reported: Option<String>,
    /// How long the last successful attempt to connect took.
    handshake: Duration,
}

#[derive(Debug, Error)]
enum OutboundError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(
        "the peer refuses this member, but seems to have data from before this cluster was restored: \
         if so, stop the peer, move its data directory away, and start it again"
    )]
    OtherHistory,
    #[error("the peer closed the connection")]
    Closed,
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error(transparent)]
    Answers(#[from] InboundError),
    #[error("{}", explain(.0))]
    Socket(#[from] std::io::Error),
}

impl Outbound {
    pub(super) fn new(dialer: Dialer, queue: Arc<SendQueue>, inbound: Arc<Inbound>) -> Self {
        Self { dialer, queue, inbound, reported: None, handshake: Duration::ZERO }
    }

    /// Connects and sends until the runtime ends.
    pub(super) async fn run(mut self) {
        let mut pause_ms = self.dialer.config.reconnect_ms_min;
        loop {
            let shown = self.dialer.history_growth();
            let dialed = self.dialer.dial_repeatedly(Purpose::Messages, self.handshake).await;
            self.stop_if_copy(dialed.as_ref().err());
            match dialed {
                Ok(dialed) => {
                    let Dialed { accepted, took, .. } = dialed;
                    self.handshake = took;
                    pause_ms = self.dialer.config.reconnect_ms_min;
                    self.reported = None;
                    self.inbound.restores.forget_refusal(self.dialer.peer);
                    self.inbound.restores.forget_other_cluster(self.dialer.peer);
                    // Scripts in images for etcd wait for its message, which is the second half.
                    tracing::info!(
                        peer = %hex(self.dialer.peer),
                        "connected to peer: established TCP streaming connection with remote peer"
                    );
                    self.queue.open(shown);
                    if accepted.latest < self.dialer.standing.latest() {
                        self.send_roster().await;
                    }
                    let error = self.send(dialed, shown).await;
                    self.metrics().disconnected(self.dialer.peer);
                    self.queue.close();
                    self.inbound.inbox.unreachable(self.dialer.peer);
                    self.report(&error);
                }
                Err(error) => {
                    let error = self.handle_refusal(error).await;
                    self.report(&error);
                }
            }
            // Jitter, so that two members do not keep colliding.
            let jitter_ms = random_u64() % (pause_ms / 2 + 1);
            tokio::time::sleep(Duration::from_millis(pause_ms + jitter_ms)).await;
            pause_ms = (pause_ms * 2).min(self.dialer.config.reconnect_ms_max);
        }
    }

    fn stop_if_copy(&self, error: Option<&DialError>) {
        let refusal =
            if let Some(DialError::Refused(refusal)) = error { Some(*refusal) } else { None };
        if let Inbound { claims: Some(claims), history: Some(history), .. } = &*self.inbound
            && let Some(verdict) = claims.called(&self.inbound, self.dialer.peer, refusal)
        {
            history.host.stop(verdict);
        }
    }

    /// A refusal may mean that the cluster continues without this member, or that the peer is
    /// behind. Returns the error to report.
    async fn handle_refusal(&self, error: DialError) -> OutboundError {
        let standing = &self.dialer.standing;
        let stop: Option<fn(&dyn Inbox)> = match error {
            DialError::Refused(Refusal::UnknownSender { committed }) => {
                if recoveries(committed) > standing.recoveries() {
                    // The peer joined after the recovery.
                    Some(|inbox| inbox.fenced())
                } else if standing.is_ended_by(committed) {
                    Some(|inbox| inbox.disowned())
                } else {
                    if committed < standing.latest() {
                        self.send_roster().await;
                    }
                    None
                }
            }
            DialError::Refused(Refusal::Recovered { theirs }) if theirs > standing.recoveries() => {
                Some(|inbox| inbox.fenced())
            }
            DialError::Refused(Refusal::OtherFounding) if is_restored(standing.latest()) => {
                self.inbound.restores.forget_refusal(self.dialer.peer);
                return OutboundError::OtherHistory;
            }
            DialError::Refused(Refusal::OtherIncarnation { .. }) => Some(|inbox| inbox.forgotten()),
            DialError::Refused(Refusal::WrongCluster { .. }) if self.is_expected_there().await => {
                Some(|inbox| inbox.forgotten())
            }
            _ => None,
        };
        match stop {
            Some(stop) if self.believes_refusal().await => stop(&*self.inbound.inbox),
            // The text of the refusal would advise giving up this member's data.
            Some(_) => return OutboundError::OtherHistory,
            None => self.inbound.restores.forget_refusal(self.dialer.peer),
        }
        error.into()
    }

    /// In a restored cluster, the peer may be a member of the old one.
    async fn believes_refusal(&self) -> bool {
        if !is_restored(self.dialer.standing.latest()) {
            return true;
        }
        let believes = |roster| self.inbound.restores.believes_refusal(self.dialer.peer, &roster);
        self.ask_roster().await.is_some_and(believes)
    }

    /// Whether this member has only just created its log, and the peer's restored cluster has a
    /// member at its URLs. The flags do not give the ID of such a cluster, so a member that lost its
    /// disk while the others were down has chosen a wrong one.
    async fn is_expected_there(&self) -> bool {
        if self.dialer.standing.latest() != 0 {
            return false;
        }
        let Some(theirs) = self.ask_roster().await.filter(Roster::is_restored) else {
            return false;
        };
        let ours = self.inbound.roster().configuration;
        let urls = |member| Description::of(member).peer_urls;
        let own = ours.members.get(&self.dialer.identity.member).map(urls);
        theirs.configuration.members.values().any(|member| Some(urls(member)) == own)
    }

    async fn ask_roster(&self) -> Option<Roster> {
        let Dialer { config, links, .. } = &self.dialer;
        roster::ask_any(config, links, &self.dialer.addresses()).await.ok()
    }

    /// Sends the member list to a peer that missed changes. It may be waiting for this member: the
    /// list lets it admit this member and find it.
    async fn send_roster(&self) {
        if let Err(error) = roster::tell(&self.dialer, &self.inbound.roster()).await {
            let peer = hex(self.dialer.peer);
            let error = self.dialer.links.reword(&error);
            tracing::debug!(%peer, %error, "cannot send the member list to peer");
        }
    }

    /// Sends until a connection breaks, and closes the other one.
    async fn send(&self, dialed: Dialed, shown: u64) -> OutboundError {
        let sending = || Sending {
            dialer: self.dialer.clone(),
            queue: Arc::clone(&self.queue),
            inbound: Arc::clone(&self.inbound),
            shown,
        };
        // Without its process, this member could not tell whose answers it reads.
        let gets_answers =
            dialed.accepted.purposes > Purpose::Appends.number() && dialed.process.is_some();
        let purpose = if gets_answers { Purpose::Appends } else { Purpose::LargeMessages };
        // A task of its own: encoding a large message must not delay the small ones either. The set
        // ends it.
        let mut large = JoinSet::new();
        let (sending_large, handshake) = (sending(), self.handshake);
        large.spawn(async move {
            match sending_large.dialer.dial_repeatedly(purpose, handshake).await {
                Ok(dialed) => sending_large.run(dialed, purpose).await,
                Err(error) => error.into(),
            }
        });
        tokio::select! {
            error = sending().run(dialed, Purpose::Messages) => error,
            ended = large.join_next() => match ended {
                Some(Ok(error)) => error,
                // It panicked. The panic message is on standard error.
                _ => OutboundError::Closed,
            },
        }
    }

    fn metrics(&self) -> &PeerMetrics {
        &self.dialer.links.metrics
    }

    fn report(&mut self, error: &OutboundError) {
        self.metrics().sending_failed(self.dialer.peer);
        let text = error.to_string();
        if self.reported.as_ref() != Some(&text) {
            let address = Url::list(&self.dialer.addresses());
            let peer = hex(self.dialer.peer);
            let error = self.dialer.links.reword(&error);
            tracing::warn!(%peer, address, %error, "peer connection failed");
            self.reported = Some(text);
        }
        let (restores, peer) = (&self.inbound.restores, self.dialer.peer);
        if !matches!(error, OutboundError::Dial(DialError::Refused(Refusal::WrongCluster { .. }))) {
            restores.forget_other_cluster(peer);
        } else if restores.note_other_cluster(peer) {
            // Scripts in images for etcd delete the member's data when they see exactly this field.
            tracing::warn!(error = "cluster ID mismatch", "too few peers are left for a quorum");
        }
    }
}

/// One open connection.
struct Sending {
    dialer: Dialer,
    queue: Arc<SendQueue>,
    inbound: Arc<Inbound>,
    /// How often the history had grown when the peer last saw it.
    shown: u64,
}

impl Sending {
    /// Sends the messages of the purpose until the connection breaks.
    async fn run(self, dialed: Dialed, purpose: Purpose) -> OutboundError {
        let Self { dialer, queue, inbound, shown } = self;
        let Dialed { stream, receiver, process, .. } = dialed;
        let (mut receiving, sending) = tokio::io::split(stream);
        let peer = dialer.peer;
        let receive = async {
            if purpose == Purpose::Appends {
                let source = Source::Answers { process };
                return Ok(inbound.receive(receiving, peer, receiver, source).await?);
            }
            // The peer sends nothing here, so any result is the end.
            Ok(receiving.read(&mut [0]).await.map(drop)?)
        };
        let lane = if purpose == Purpose::Messages { Lane::Small } else { Lane::Large };
        tokio::select! {
            error = Link::run(sending, Greeted { dialer, receiver, shown }, &queue, lane) => error.into(),
            ended = receive => ended.err().unwrap_or(OutboundError::Closed),
        }
    }
}
