//! The numbers of the RaftNode API are signed and have 32 bits, so messages can contain values that
//! Raft does not have. A node rejects or ignores them, and keeps running.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use testkit::process::{PATIENCE, free_port, quorate, run, until};
use testkit::server::Server;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response};

use super::REFUSED;
use super::ports::{connect_until_rejected, limit_files};
use crate::raft_node::proto::raft_node_client::RaftNodeClient;
use crate::raft_node::proto::raft_node_server::{RaftNode, RaftNodeServer};
use crate::raft_node::proto::{
    AppendEntriesArgs, AppendEntriesReply, CheckEventsArgs, CheckEventsReply, GetValueArgs,
    GetValueReply, LogEntry, Operation, ProposeArgs, ProposeReply, RequestVoteArgs,
    RequestVoteReply, SetElectionTimeoutArgs, SetElectionTimeoutReply, SetHeartBeatIntervalArgs,
    SetHeartBeatIntervalReply, Status,
};

const QUIET_MS: &str = "3600000";
/// A proposal without a majority gets no answer, so the tests repeat it.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);

type Client = RaftNodeClient<Channel>;

/// The nodes of a cluster, with their logs on disk.
struct Nodes {
    ports: Vec<u16>,
    election_timeouts_ms: Vec<&'static str>,
    servers: Vec<Server>,
}

impl Nodes {
    fn start(election_timeouts_ms: &[&'static str], running: usize) -> Self {
        let mut nodes = Self {
            ports: election_timeouts_ms.iter().map(|_| free_port()).collect(),
            election_timeouts_ms: election_timeouts_ms.to_vec(),
            servers: (0..election_timeouts_ms.len())
                .map(|node| Server::new(&format!("n{node}")))
                .collect(),
        };
        (0..running).for_each(|node| nodes.start_node(node));
        nodes
    }

    fn start_node(&mut self, node: usize) {
        let ports: Vec<String> = self.ports.iter().map(ToString::to_string).collect();
        let mut command = quorate();
        command
            .args(["raft-node", &ports[node], &ports.join(","), &node.to_string(), "30"])
            .arg(self.election_timeouts_ms[node])
            .arg("--data-dir")
            .arg(self.servers[node].data_directory());
        self.servers[node].spawn(&mut command);
    }

    /// kill -9.
    fn kill_all(&mut self) {
        self.servers.iter_mut().for_each(Server::kill);
    }

    fn client(&self, node: usize) -> Client {
        let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{}", self.ports[node]))
            .expect("an address is a URI")
            .timeout(PATIENCE);
        RaftNodeClient::new(endpoint.connect_lazy())
    }

    fn assert_no_panic(&self) {
        let log = String::from_iter(self.servers.iter().map(Server::log));
        assert!(!log.contains("panicked"), "{log}");
        assert!(!log.contains("stopped:"), "{log}");
    }
}

async fn value(mut client: Client, key: &str) -> Option<(Status, i32)> {
    let reply = client.get_value(GetValueArgs { key: key.to_owned() }).await.ok()?.into_inner();
    Some((reply.status(), reply.v))
}

async fn propose(mut client: Client, key: &str, v: i32) -> Option<Status> {
    let args = ProposeArgs { op: Operation::Put.into(), key: key.to_owned(), v };
    let reply = tokio::time::timeout(PROPOSAL_TIMEOUT, client.propose(args)).await.ok()?;
    Some(reply.ok()?.into_inner().status())
}

/// A message of node 1 as the leader of term 1.
fn append() -> AppendEntriesArgs {
    AppendEntriesArgs { from: 1, leader_id: 1, term: 1, ..AppendEntriesArgs::default() }
}

fn entry(term: i32, key: &str, value: i32) -> LogEntry {
    LogEntry { term, op: Operation::Put.into(), key: key.to_owned(), value }
}

fn invalid(refused: Result<impl Sized, tonic::Status>, words: &str) {
    let Err(status) = refused else { panic!("it was not refused with {words}") };
    assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    assert!(status.message().contains(words), "{status}");
}

#[tokio::test]
async fn invalid_numbers_are_refused_with_their_field() {
    let nodes = Nodes::start(&[QUIET_MS, QUIET_MS, QUIET_MS], 1);
    let mut client = nodes.client(0);
    until("the node to answer", async || value(nodes.client(0), "k").await.is_some()).await;
    let appends = [
        (AppendEntriesArgs { term: -1, ..append() }, "Term is -1"),
        (AppendEntriesArgs { prev_log_index: -1, ..append() }, "PrevLogIndex is -1"),
        (AppendEntriesArgs { prev_log_term: i32::MIN, ..append() }, "PrevLogTerm is"),
        (AppendEntriesArgs { leader_commit: -7, ..append() }, "LeaderCommit is -7"),
        (AppendEntriesArgs { leader_id: 2, ..append() }, "LeaderId is 2"),
        (AppendEntriesArgs { from: 9, leader_id: 9, ..append() }, "From is 9"),
        (AppendEntriesArgs { from: 0, leader_id: 0, ..append() }, "From is 0"),
        (AppendEntriesArgs { to: 2, ..append() }, "To is 2"),
        (AppendEntriesArgs { entries: vec![entry(-1, "k", 1)], ..append() }, "is -1"),
        (
            AppendEntriesArgs { entries: vec![LogEntry { op: 5, ..entry(1, "k", 1) }], ..append() },
            "unknown operation 5",
        ),
    ];
    for (args, words) in appends {
        invalid(client.append_entries(args).await, words);
    }
    let vote = RequestVoteArgs { from: 1, candidate_id: 1, term: 1, ..RequestVoteArgs::default() };
    let votes = [
        (RequestVoteArgs { term: -1, ..vote }, "Term is -1"),
        (RequestVoteArgs { last_log_index: -1, ..vote }, "LastLogIndex is -1"),
        (RequestVoteArgs { last_log_term: -1, ..vote }, "LastLogTerm is -1"),
        (RequestVoteArgs { candidate_id: 2, ..vote }, "CandidateId is 2"),
    ];
    for (args, words) in votes {
        invalid(client.request_vote(args).await, words);
    }
    for timeout in [0, -1, i32::MIN] {
        let refused = client.set_election_timeout(SetElectionTimeoutArgs { timeout }).await;
        invalid(refused, "must be at least 1");
        let interval = SetHeartBeatIntervalArgs { interval: timeout };
        invalid(client.set_heart_beat_interval(interval).await, "must be at least 1");
    }
    let args = ProposeArgs { op: 7, ..ProposeArgs::default() };
    invalid(client.propose(args).await, "unknown operation 7");
    assert_eq!(value(nodes.client(0), "k").await, Some((Status::KeyNotFound, 0)));
    nodes.assert_no_panic();
}

/// These messages are well-formed, but no leader sends them. Whatever the node does with them, it
/// must accept the messages of a correct leader afterwards.
#[tokio::test]
async fn messages_that_no_leader_sends_do_not_harm_a_node() {
    let nodes = Nodes::start(&[QUIET_MS, QUIET_MS, QUIET_MS], 1);
    let client = nodes.client(0);
    until("the node to answer", async || value(nodes.client(0), "k").await.is_some()).await;
    let max = i32::MAX;
    let entries = |terms: &[i32]| terms.iter().map(|&term| entry(term, "bad", 1)).collect();
    let attacks = [
        // Committed entries with a later term than the leader's, and with decreasing terms.
        AppendEntriesArgs { entries: entries(&[5]), leader_commit: 9, ..append() },
        AppendEntriesArgs { term: 5, entries: entries(&[4, 3]), leader_commit: 9, ..append() },
        // Before the first entry, and far beyond the last.
        AppendEntriesArgs { prev_log_term: 1, ..append() },
        AppendEntriesArgs { prev_log_index: max, prev_log_term: 1, ..append() },
        AppendEntriesArgs {
            prev_log_index: max,
            prev_log_term: max,
            entries: entries(&[1]),
            ..append()
        },
        // A commit index beyond the end of every log.
        AppendEntriesArgs { leader_commit: max, ..append() },
    ];
    for args in attacks {
        // An answer, an error and a timeout are all acceptable.
        let mut client = client.clone();
        let _ = tokio::time::timeout(Duration::from_millis(200), client.append_entries(args)).await;
        assert_eq!(value(nodes.client(0), "bad").await, Some((Status::KeyNotFound, 0)));
    }
    let valid = AppendEntriesArgs {
        term: 6,
        entries: vec![entry(6, "good", 42)],
        leader_commit: 1,
        ..append()
    };
    let reply = client.clone().append_entries(valid).await.expect("answered").into_inner();
    assert!(reply.success);
    assert_eq!((reply.term, reply.match_index), (6, 1));
    until("the entry to be applied", async || {
        value(nodes.client(0), "good").await == Some((Status::KeyFound, 42))
    })
    .await;
    // The last possible term. The node can still be read after it.
    let last = AppendEntriesArgs { term: max, prev_log_index: 1, prev_log_term: 6, ..append() };
    let reply = client.clone().append_entries(last).await.expect("answered").into_inner();
    assert_eq!((reply.success, reply.term), (true, max));
    let timeout = SetElectionTimeoutArgs { timeout: 20 };
    client.clone().set_election_timeout(timeout).await.expect("taken");
    until("the node to be alive after that term", async || {
        value(nodes.client(0), "good").await == Some((Status::KeyFound, 42))
    })
    .await;
    nodes.assert_no_panic();
}

#[tokio::test]
async fn with_a_directory_a_killed_cluster_keeps_its_map_and_its_term() {
    let mut nodes = Nodes::start(&["300", QUIET_MS, QUIET_MS], 3);
    until("a leader to take a put", async || {
        propose(nodes.client(0), "k", 7).await == Some(Status::Ok)
    })
    .await;
    // This vote is refused because its term is too old. The answer contains the node's term.
    let term = async |nodes: &Nodes| {
        let args = RequestVoteArgs { from: 1, candidate_id: 1, ..RequestVoteArgs::default() };
        let reply = nodes.client(0).request_vote(args).await.ok()?.into_inner();
        assert!(!reply.vote_granted);
        Some(reply.term)
    };
    let before = term(&nodes).await.expect("answered");
    assert!(before >= 1);
    nodes.kill_all();
    nodes.start_node(0);
    let mut after = None;
    until("the node to answer", async || {
        after = term(&nodes).await;
        after.is_some()
    })
    .await;
    assert!(after >= Some(before), "the term went back from {before} to {after:?}");
    nodes.start_node(1);
    until("a new put to commit, and with it the old one", async || {
        propose(nodes.client(0), "new", 8).await == Some(Status::Ok)
    })
    .await;
    assert_eq!(value(nodes.client(0), "k").await, Some((Status::KeyFound, 7)));
    nodes.assert_no_panic();
}

/// A follower that grants every vote, and answers the first messages with invalid numbers.
#[derive(Default)]
struct InvalidFollower {
    appends: AtomicUsize,
}

/// Number of invalid answers before the first correct one.
const INVALID_ANSWERS: usize = 5;

#[tonic::async_trait]
impl RaftNode for InvalidFollower {
    async fn request_vote(
        &self,
        request: Request<RequestVoteArgs>,
    ) -> Result<Response<RequestVoteReply>, tonic::Status> {
        let RequestVoteArgs { from, to, term, .. } = request.into_inner();
        let reply = RequestVoteReply { from: to, to: from, term, vote_granted: true };
        Ok(Response::new(reply))
    }

    async fn append_entries(
        &self,
        request: Request<AppendEntriesArgs>,
    ) -> Result<Response<AppendEntriesReply>, tonic::Status> {
        let args = request.into_inner();
        let last = args.prev_log_index + i32::try_from(args.entries.len()).expect("few");
        let valid = AppendEntriesReply {
            from: args.to,
            to: args.from,
            term: args.term,
            success: true,
            match_index: last,
        };
        let answer = match self.appends.fetch_add(1, Ordering::Relaxed) {
            0 => AppendEntriesReply { match_index: -5, ..valid },
            1 => AppendEntriesReply { term: -1, ..valid },
            2 => AppendEntriesReply { term: 0, match_index: i32::MAX, ..valid },
            3 => AppendEntriesReply { from: 77, to: -3, success: false, ..valid },
            4 => AppendEntriesReply { match_index: i32::MAX, ..valid },
            _ => valid,
        };
        Ok(Response::new(answer))
    }

    async fn propose(
        &self,
        _: Request<ProposeArgs>,
    ) -> Result<Response<ProposeReply>, tonic::Status> {
        Err(tonic::Status::unimplemented("not used by this test"))
    }

    async fn get_value(
        &self,
        _: Request<GetValueArgs>,
    ) -> Result<Response<GetValueReply>, tonic::Status> {
        Err(tonic::Status::unimplemented("not used by this test"))
    }

    async fn set_election_timeout(
        &self,
        _: Request<SetElectionTimeoutArgs>,
    ) -> Result<Response<SetElectionTimeoutReply>, tonic::Status> {
        Err(tonic::Status::unimplemented("it has no timer"))
    }

    async fn set_heart_beat_interval(
        &self,
        _: Request<SetHeartBeatIntervalArgs>,
    ) -> Result<Response<SetHeartBeatIntervalReply>, tonic::Status> {
        Err(tonic::Status::unimplemented("it has no timer"))
    }

    async fn check_events(
        &self,
        _: Request<CheckEventsArgs>,
    ) -> Result<Response<CheckEventsReply>, tonic::Status> {
        Err(tonic::Status::unimplemented("it sees nothing"))
    }
}

#[tokio::test]
async fn invalid_answers_do_not_harm_a_leader() {
    let nodes = Nodes::start(&["200", QUIET_MS, QUIET_MS], 1);
    let address = ([127, 0, 0, 1], nodes.ports[1]).into();
    let follower = std::sync::Arc::new(InvalidFollower::default());
    let service = RaftNodeServer::from_arc(std::sync::Arc::clone(&follower));
    let served =
        tokio::spawn(tonic::transport::Server::builder().add_service(service).serve(address));
    until("the leader to receive every invalid answer", async || {
        follower.appends.load(Ordering::Relaxed) > INVALID_ANSWERS
    })
    .await;
    until("a put to commit", async || propose(nodes.client(0), "k", 7).await == Some(Status::Ok))
        .await;
    assert_eq!(value(nodes.client(0), "k").await, Some((Status::KeyFound, 7)));
    nodes.assert_no_panic();
    served.abort();
}

/// Only a warning, because test harnesses may want endless elections. The port is in use, so that
/// each node ends.
#[tokio::test]
async fn a_short_election_timeout_causes_a_warning() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("bound").port().to_string();
    for (heartbeat_ms, election_timeout_ms, warned) in
        [("100", "100", true), ("100", "30", true), ("100", "101", false)]
    {
        let mut node = quorate();
        node.args(["raft-node", &port, &port, "0", heartbeat_ms, election_timeout_ms]);
        let ended = run(node).await;
        assert_eq!(ended.status, Some(REFUSED), "{}", ended.stderr);
        let warnings =
            ended.stderr.matches("not longer than the heartbeat interval (100 ms)").count();
        assert_eq!(warnings, usize::from(warned), "{}", ended.stderr);
    }
}

#[tokio::test]
async fn connections_beyond_the_limit_of_open_files_are_rejected() {
    let mut nodes = Nodes::start(&[QUIET_MS], 0);
    let port = nodes.ports[0].to_string();
    let mut command = quorate();
    command.args(["raft-node", &port, &port, "0", "30", QUIET_MS]);
    limit_files(&mut command);
    nodes.servers[0].spawn(&mut command);
    let client = nodes.client(0);
    until("the node to answer", async || value(client.clone(), "k").await.is_some()).await;
    let silent = connect_until_rejected(&format!("127.0.0.1:{port}")).await;
    until("the old client's answer", async || value(client.clone(), "k").await.is_some()).await;
    drop(silent);
    until("a new client's answer", async || value(nodes.client(0), "k").await.is_some()).await;
    let log = nodes.servers[0].log();
    assert!(log.contains("too many connections"), "{log}");
}
