//! Forwards questions about leases to the leader, over the existing connections between members,
//! and answers those of other members.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_kv::{
    LeaseAnswer, LeaseAsked, LeaseForwards, LeaseMessage, LeaseRefusal, LeaseRequest, LeaseTime,
};
use quorate_net::random_u64;
use quorate_raft::NodeId;
use quorate_store_group::transport::Questions as _;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;

use super::{LeaseError, Lessor};

/// Requests to peers that wait for an answer. Their number is bounded by the batches of renewals
/// and the requests of clients in progress.
#[derive(Debug)]
pub(super) struct Forwards(Mutex<LeaseForwards<oneshot::Sender<LeaseAnswer>>>);

/// Removes the request from the list when it is dropped.
struct Forwarded<'a> {
    forwards: &'a Forwards,
    sequence: u64,
}

impl Drop for Forwarded<'_> {
    fn drop(&mut self) {
        self.forwards.lock().forget(self.sequence);
    }
}

impl Forwards {
    /// An empty list, numbered from a random origin.
    pub(super) fn new() -> Self {
        Self(Mutex::new(LeaseForwards::new(random_u64())))
    }

    fn lock(&self) -> MutexGuard<'_, LeaseForwards<oneshot::Sender<LeaseAnswer>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn answered(&self, from: NodeId, answer: LeaseAnswer) {
        if let Some(respond) = self.lock().answered(from.0, answer.sequence) {
            // The request may have been given up meanwhile.
            let _ = respond.send(answer);
        }
    }
}

impl Lessor {
    /// Asks this peer as long as it leads.
    pub(super) async fn ask_peer(
        &self,
        leader: NodeId,
        renew: bool,
        asked: &[LeaseAsked],
        deadline: Instant,
    ) -> Result<Vec<Option<LeaseTime>>, LeaseError> {
        let (respond, response) = oneshot::channel();
        let sequence = self.forwards.lock().begin(leader.0, respond);
        let _forwarded = Forwarded { forwards: &self.forwards, sequence };
        let leases = asked.iter().map(|asked| asked.lease).collect();
        let request = LeaseMessage::Request(LeaseRequest { sequence, renew, leases });
        if !self.handle.send_lease_message(leader, &request) {
            return Err(LeaseError::LeaderChanged);
        }
        let mut role = self.handle.role_changes();
        let another = role.wait_for(|role| role.leader != Some(leader));
        // The request may be lost with its connection, so it is repeated after a while.
        let patience = Instant::now() + Duration::from_millis(self.config.leader_allowance_ms);
        let outcome = tokio::select! {
            answer = response => answer.map_err(|_| LeaseError::Stopped)?.outcome,
            another = another => {
                another.map_err(|_| LeaseError::Stopped)?;
                return Err(LeaseError::LeaderChanged);
            }
            () = tokio::time::sleep_until(patience.min(deadline)) => {
                let over = Instant::now() >= deadline;
                return Err(if over { LeaseError::TimedOut } else { LeaseError::LeaderChanged });
            }
        };
        match outcome {
            Ok(times) if times.len() == asked.len() => Ok(times),
            Ok(_) | Err(LeaseRefusal::NotLeader) => Err(LeaseError::LeaderChanged),
            Err(LeaseRefusal::Overload) => Err(LeaseError::Overload),
        }
    }

    /// Answers the requests of peers, and delivers their answers.
    pub(super) async fn serve_peers(
        self: Arc<Self>,
        mut messages: mpsc::Receiver<(NodeId, LeaseMessage)>,
    ) {
        let under_way = Arc::new(Semaphore::new(self.config.peer_requests_max));
        while let Some((from, message)) = messages.recv().await {
            let request = match message {
                LeaseMessage::Request(request) => request,
                LeaseMessage::Answer(answer) => {
                    self.forwards.answered(from, answer);
                    continue;
                }
            };
            // Leases are renewed from this time on, however long the request waits.
            let arrived_ms = self.clock.now_ms();
            let permit = Arc::clone(&under_way).try_acquire_owned();
            let lessor = Arc::clone(&self);
            tokio::spawn(async move {
                let LeaseRequest { sequence, renew, leases } = request;
                let outcome = match permit {
                    Ok(_permit) => {
                        let asked =
                            leases.into_iter().map(|lease| LeaseAsked { lease, arrived_ms });
                        let times =
                            lessor.ask_here(renew, asked.collect(), lessor.deadline()).await;
                        times.map_err(|error| match error {
                            LeaseError::Overload => LeaseRefusal::Overload,
                            _ => LeaseRefusal::NotLeader,
                        })
                    }
                    Err(_) => Err(LeaseRefusal::Overload),
                };
                // If the answer cannot be sent, the peer repeats its request.
                let answer = LeaseMessage::Answer(LeaseAnswer { sequence, outcome });
                lessor.handle.send_lease_message(from, &answer);
            });
        }
    }
}
