//! Asks a peer for its role and its position in the log, so that every member can show the whole
//! cluster. Only an operator's request causes such a connection.

use quorate_raft::{LogIndex, Role, Status, Term};
use tokio::sync::oneshot;

use super::dial::Dialer;
use super::exchange::{MESSAGE_BYTES_MAX, receive, send};
use super::handshake::Purpose;
use super::inbox::Inbox;
use crate::proto as wire;
use crate::tls::Stream;

const ROLES: [Role; 4] = [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader];

/// What a member reports about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    pub role: Role,
    pub term: Term,
    /// The last entry of its log.
    pub last: LogIndex,
    /// The last entry that it knows to be committed.
    pub commit: LogIndex,
    /// The last entry that it has applied.
    pub applied: LogIndex,
}

impl From<Status> for PeerStatus {
    fn from(Status { role, last, commit, applied, .. }: Status) -> Self {
        Self { role: role.role, term: role.term, last: last.index, commit, applied }
    }
}

/// Drops `respond` if the peer does not answer.
pub(super) async fn ask(dialer: Dialer, mut respond: oneshot::Sender<PeerStatus>) {
    let exchange = async {
        let (mut stream, _) = dialer.dial(Purpose::Status).await.ok()?;
        let wire::PeerStatus { role, term, last, commit, applied } =
            receive(&mut stream, MESSAGE_BYTES_MAX).await.ok()?;
        let [last, commit, applied] = [last, commit, applied].map(LogIndex);
        Some(PeerStatus {
            role: *ROLES.get(role as usize)?,
            term: Term(term),
            last,
            commit,
            applied,
        })
    };
    let answer = tokio::select! {
        answer = exchange => answer,
        () = respond.closed() => None,
    };
    if let Some(status) = answer {
        let _ = respond.send(status);
    }
}

pub(super) async fn answer(mut stream: Stream, inbox: &dyn Inbox) {
    let Some(status) = inbox.status_requested() else { return };
    let role = ROLES.iter().position(|role| *role == status.role).expect("all roles are listed");
    let [last, commit, applied] = [status.last, status.commit, status.applied].map(|index| index.0);
    let status = wire::PeerStatus { role: role as u32, term: status.term.0, last, commit, applied };
    // The peer may have given up.
    let _ = send(&mut stream, &status, MESSAGE_BYTES_MAX).await;
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_raft::{Envelope, NodeId};
    use testkit_core::PATIENCE;
    use tokio::net::TcpListener;
    use tokio::time::timeout;

    use super::super::tests::members_at;
    use super::super::*;
    use super::*;
    use crate::identity::Incarnation;

    struct Reporting(Option<PeerStatus>);

    impl Inbox for Reporting {
        fn status_requested(&self) -> Option<PeerStatus> {
            self.0
        }

        fn deliver(&self, _: Envelope) {}
        fn unreachable(&self, _: NodeId) {}
        fn reborn(&self, _: NodeId) {}
        fn snapshot_advanced(&self, _: NodeId) {}
        fn snapshot_sent(&self, _: NodeId, _: Delivery) {}

        fn snapshot_offered(&self, _: &SnapshotOffer) -> Admission {
            Admission::Unwanted
        }
    }

    /// Asks a connected peer that has this status.
    async fn answer_of(status: Option<PeerStatus>) -> Option<PeerStatus> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a free port");
        let port = listener.local_addr().expect("its address").port();
        let start = |member: u64, peer, listeners| {
            let (member, incarnation) = (NodeId(member), Incarnation(member));
            let identity = PeerIdentity { cluster: 1, member, incarnation };
            let inbox: Arc<dyn Inbox> = Arc::new(Reporting(status));
            let (config, known) = (TransportConfig::default(), members_at(member, &[peer]));
            PeerTransport::start(&config, &Links::default(), identity, &known, listeners, &inbox)
        };
        // The peer's connections to itself are refused, which does not matter here.
        let listeners = vec![PeerListener { listener: listener.into(), tls: None }];
        let _peer = start(2, (NodeId(1), port), listeners);
        let own = start(1, (NodeId(2), port), Vec::new());
        let exchange = async {
            while own.connected().is_empty() {
                tokio::task::yield_now().await;
            }
            let (respond, answer) = oneshot::channel();
            own.ask_status(NodeId(2), respond);
            answer.await.ok()
        };
        timeout(PATIENCE, exchange).await.expect("an answer or an end")
    }

    #[tokio::test]
    async fn a_peer_reports_its_status() {
        for role in ROLES {
            let [last, commit, applied] = [9, 8, 7].map(LogIndex);
            let status = PeerStatus { role, term: Term(3), last, commit, applied };
            assert_eq!(answer_of(Some(status)).await, Some(status));
        }
        assert_eq!(answer_of(None).await, None);
    }
}
