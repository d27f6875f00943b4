//! Asks a peer for its role and its position in the log, so that every member can show the whole
//! cluster. Only an operator's request causes such a connection.

use quorate_raft::{LogIndex, Role, Status, Term};
use tokio::sync::oneshot;

use super::checksums::{receive, send};
use super::dial::Dialer;
use super::handshake::Purpose;
use super::inbound::Inbound;
use crate::proto as wire;
use crate::tls::Stream;

/// The roles by their numbers on the wire.
const ROLES: [Role; 4] = [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader];

/// What a member reports about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// Its role.
    pub role: Role,
    /// Its term.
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
            receive(&mut stream).await.ok()?;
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

pub(super) async fn answer(mut stream: Stream, inbound: &Inbound) {
    let Some(status) = inbound.inbox.status_requested() else { return };
    let role = ROLES.iter().position(|role| *role == status.role).expect("all roles are listed");
    let [last, commit, applied] = [status.last, status.commit, status.applied].map(|index| index.0);
    let status = wire::PeerStatus { role: role as u32, term: status.term.0, last, commit, applied };
    // The peer may have given up.
    let _ = send(&mut stream, &status).await;
}
