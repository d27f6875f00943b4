use std::sync::Mutex as StdMutex;

use quorate_net::transport::{Admission, Delivery};
use quorate_raft::{AppendResult, EntryId, GroupId, LogIndex, Term};
use testkit_core::PATIENCE;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

use super::*;
use crate::proto as wire;
use crate::proto::raft_node_server::{RaftNode, RaftNodeServer};

const US: NodeId = NodeId(0);
const PEER: NodeId = NodeId(1);

/// A peer that grants every vote. It accepts an AppendEntries of term 9, and never answers others.
struct HoldingPeer {
    /// The previous index of each AppendEntries on arrival.
    came: mpsc::UnboundedSender<i32>,
    /// The same when it is cancelled.
    given_up: mpsc::UnboundedSender<i32>,
}

struct SayWhenDropped(mpsc::UnboundedSender<i32>, i32);

impl Drop for SayWhenDropped {
    fn drop(&mut self) {
        let _ = self.0.send(self.1);
    }
}

#[tonic::async_trait]
impl RaftNode for HoldingPeer {
    async fn request_vote(
        &self,
        request: Request<wire::RequestVoteArgs>,
    ) -> Result<Response<wire::RequestVoteReply>, Status> {
        let term = request.get_ref().term;
        Ok(Response::new(wire::RequestVoteReply { from: 1, to: 0, term, vote_granted: true }))
    }

    async fn append_entries(
        &self,
        request: Request<wire::AppendEntriesArgs>,
    ) -> Result<Response<wire::AppendEntriesReply>, Status> {
        let args = request.into_inner();
        let (term, previous) = (args.term, args.prev_log_index);
        let _guard = SayWhenDropped(self.given_up.clone(), previous);
        let _ = self.came.send(previous);
        if term == 9 {
            return Ok(Response::new(wire::AppendEntriesReply {
                from: 1,
                to: 0,
                term,
                success: true,
                match_index: previous,
            }));
        }
        std::future::pending().await
    }

    async fn propose(
        &self,
        _: Request<wire::ProposeArgs>,
    ) -> Result<Response<wire::ProposeReply>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn get_value(
        &self,
        _: Request<wire::GetValueArgs>,
    ) -> Result<Response<wire::GetValueReply>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn set_election_timeout(
        &self,
        _: Request<wire::SetElectionTimeoutArgs>,
    ) -> Result<Response<wire::SetElectionTimeoutReply>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn set_heart_beat_interval(
        &self,
        _: Request<wire::SetHeartBeatIntervalArgs>,
    ) -> Result<Response<wire::SetHeartBeatIntervalReply>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn check_events(
        &self,
        _: Request<wire::CheckEventsArgs>,
    ) -> Result<Response<wire::CheckEventsReply>, Status> {
        Err(Status::unimplemented(""))
    }
}

struct Delivered(StdMutex<mpsc::UnboundedSender<Envelope>>);

impl Inbox for Delivered {
    fn deliver(&self, envelope: Envelope) {
        let _ = self.0.lock().unwrap().send(envelope);
    }

    fn unreachable(&self, _peer: NodeId) {}

    fn reborn(&self, _peer: NodeId) {}

    fn snapshot_advanced(&self, _to: NodeId) {}

    fn snapshot_sent(&self, _to: NodeId, _delivery: Delivery) {}

    fn snapshot_offered(&self, _offer: &quorate_net::transport::SnapshotOffer) -> Admission {
        Admission::Unwanted
    }
}

fn envelope(term: u64, message: Message) -> Envelope {
    Envelope { group: GroupId(0), from: US, to: PEER, term: Term(term), message }
}

fn append(term: u64, sequence: u64) -> Envelope {
    let message = Message::AppendRequest {
        sequence,
        previous: EntryId::new(1, sequence),
        entries: Vec::new(),
        commit: LogIndex(0),
    };
    envelope(term, message)
}

/// Fails a test that would wait for ever.
async fn soon<F: Future>(future: F) -> F::Output {
    tokio::time::timeout(PATIENCE, future).await.expect("in time")
}

struct Scene {
    transport: RaftNodeTransport,
    came: mpsc::UnboundedReceiver<i32>,
    given_up: mpsc::UnboundedReceiver<i32>,
    answers: mpsc::UnboundedReceiver<Envelope>,
}

/// Serves on `listener` until the runtime of this call ends.
async fn serve(listener: std::net::TcpListener, peer: HoldingPeer) {
    let listener = TcpListener::from_std(listener).unwrap();
    Server::builder()
        .add_service(RaftNodeServer::new(peer))
        .serve_with_incoming(TcpIncoming::from(listener))
        .await
        .unwrap();
}

async fn scene(outgoing_calls_max: usize) -> Scene {
    scene_with(outgoing_calls_max, |listener, peer| drop(tokio::spawn(serve(listener, peer))))
}

/// `start` must serve the peer on the listener.
fn scene_with(
    outgoing_calls_max: usize,
    start: impl FnOnce(std::net::TcpListener, HoldingPeer),
) -> Scene {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap();
    let (came_sender, came) = mpsc::unbounded_channel();
    let (given_up_sender, given_up) = mpsc::unbounded_channel();
    start(listener, HoldingPeer { came: came_sender, given_up: given_up_sender });
    let (delivered, answers) = mpsc::unbounded_channel();
    let inbox: Arc<dyn Inbox> = Arc::new(Delivered(StdMutex::new(delivered)));
    let limits = RaftNodeLimits { outgoing_calls_max, ..RaftNodeLimits::default() };
    let peers = BTreeMap::from([(PEER, format!("http://{address}").parse().unwrap())]);
    Scene { transport: RaftNodeTransport::new(limits, peers, inbox), came, given_up, answers }
}

#[tokio::test]
async fn an_unanswered_call_delays_no_other() {
    let mut scene = scene(8).await;
    let vote = Message::VoteRequest { last: EntryId::default(), transfer: false };
    scene.transport.send(vec![append(2, 1), append(2, 2)]);
    soon(scene.came.recv()).await.unwrap();
    soon(scene.came.recv()).await.unwrap();
    scene.transport.send(vec![envelope(3, vote)]);
    let answer = soon(scene.answers.recv()).await.unwrap();
    assert_eq!((answer.from, answer.to, answer.term), (PEER, US, Term(3)));
    assert_eq!(answer.message, Message::VoteResponse { granted: true });
    scene.transport.send(vec![append(9, 5)]);
    let answer = soon(scene.answers.recv()).await.unwrap();
    let result = AppendResult::Accepted { matched: LogIndex(5) };
    assert_eq!(answer.message, Message::AppendResponse { sequence: 5, result });
}

#[tokio::test]
async fn beyond_the_limit_the_oldest_call_is_cancelled() {
    let mut scene = scene(2).await;
    for sequence in 1..=3 {
        scene.transport.send(vec![append(2, sequence)]);
        assert_eq!(soon(scene.came.recv()).await, Some(i32::try_from(sequence).unwrap()));
    }
    assert_eq!(soon(scene.given_up.recv()).await, Some(1));
    assert!(scene.given_up.try_recv().is_err(), "the others are still held");
}

/// On this side several threads use the connection. The peer has one thread, so its service gets
/// requests in the order of the connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn unanswered_calls_arrive_in_the_order_of_sending() {
    /// A single burst may arrive in order by chance.
    const BURSTS: i32 = 4;
    const CALLS: i32 = 20;
    let (ended, end) = oneshot::channel::<()>();
    let mut scene = scene_with(64, |listener, peer| {
        std::thread::spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(async {
                tokio::select! {
                    () = serve(listener, peer) => {}
                    _ = end => {}
                }
            });
        });
    });
    for burst in 0..BURSTS {
        let numbers = burst * CALLS..(burst + 1) * CALLS;
        let calls = numbers.clone().map(|number| append(2, number.unsigned_abs().into()));
        scene.transport.send(calls.collect());
        for expected in numbers {
            assert_eq!(soon(scene.came.recv()).await, Some(expected));
        }
    }
    drop(ended);
}

/// An answer must not become a call of its own.
#[tokio::test]
async fn an_answer_is_the_reply_of_the_waiting_call() {
    let scene = scene(8).await;
    let (sequence, waiting) = scene.transport.incoming().append(PEER);
    let result = AppendResult::Accepted { matched: LogIndex(3) };
    let answer = envelope(2, Message::AppendResponse { sequence, result });
    scene.transport.send(vec![answer.clone()]);
    assert_eq!(soon(waiting).await, Ok(answer));
}

/// A proxy between the nodes sees the answers in the order in which the core gave them.
#[tokio::test]
async fn calls_of_a_peer_end_in_the_order_of_their_answers() {
    let scene = scene(8).await;
    let (ended, mut order) = mpsc::unbounded_channel();
    let vote = scene.transport.incoming().vote(PEER, Term(1));
    let voted = ended.clone();
    tokio::spawn(async move { voted.send(vote.await.unwrap().message) });
    // The call waits from now on.
    tokio::task::yield_now().await;
    let (sequence, append) = scene.transport.incoming().append(PEER);
    let granted = Message::VoteResponse { granted: true };
    let result = AppendResult::Accepted { matched: LogIndex(0) };
    let accepted = Message::AppendResponse { sequence, result };
    let answers = [&granted, &accepted].map(|message| envelope(1, message.clone())).to_vec();
    // The core has a thread of its own. It may answer before a call begins to wait.
    std::thread::scope(|threads| {
        threads.spawn(|| scene.transport.send(answers));
    });
    ended.send(soon(append).await.unwrap().message).unwrap();
    assert_eq!(soon(order.recv()).await, Some(granted));
    assert_eq!(soon(order.recv()).await, Some(accepted));
}
