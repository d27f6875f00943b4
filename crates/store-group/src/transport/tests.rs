//! The messages and questions of the key-value store, between two members on loopback sockets.

use std::sync::Arc;
use std::time::Duration;

use quorate_kv::{LeaseAnswer, LeaseId, LeaseMessage, LeaseRefusal, LeaseRequest, Revision};
use quorate_net::description::Description;
use quorate_net::transport::{
    Inbox, Links, PeerIdentity, PeerListener, PeerTransport, TransportConfig,
};
use quorate_net::url::Url;
use quorate_raft::{Config, Configuration, LogIndex, Member, NodeId};
use quorate_replica::ReplicaConfig;
use quorate_store_machine::Fingerprint;
use testkit_core::{PATIENCE, free_port};
use tokio::time::{sleep, timeout};

use super::*;
use crate::identity::Incarnation;
use crate::runtime::tests::{Journal, parts};
use crate::runtime::{Running, RuntimeConfig, start};

const US: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);

/// A member that is connected to its peer.
struct Pair {
    own: Running<Journal>,
    peer: Running<Journal>,
}

async fn pair() -> Pair {
    let port = free_port();
    let listener = tokio::net::TcpListener::bind(("127.0.0.1", port)).await.expect("a free port");
    let peer_urls = vec![Url::new("127.0.0.1", port)];
    let context = Description { peer_urls, ..Description::default() }.encode();
    let mut known = Configuration::of_voters([US, PEER]);
    known.members.insert(PEER, Member { incarnation: 0, context });
    let start = |member: NodeId, listeners| {
        let identity = PeerIdentity { cluster: 1, member, incarnation: Incarnation(member.0) };
        let (config, links) = (TransportConfig::default(), Links::default());
        let mut parts = parts(Journal::default(), RuntimeConfig::default());
        parts.replica = ReplicaConfig::new(Config::new(member, 1), 1);
        parts.recovered.snapshot.configuration = known.clone();
        let running = start(parts, |handle| {
            let inbox: Arc<dyn Inbox> = Arc::new(handle.clone());
            Arc::new(PeerTransport::start(&config, &links, identity, &known, listeners, &inbox))
        });
        running.expect("threads are to be had")
    };
    let peer = start(PEER, vec![PeerListener { listener: listener.into(), tls: None }]);
    let own = start(US, Vec::new());
    let connected = async {
        while own.handle().connected_peers().is_empty() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    in_time(connected).await;
    Pair { own, peer }
}

async fn in_time<T>(future: impl Future<Output = T>) -> T {
    timeout(PATIENCE, future).await.expect("in time")
}

#[tokio::test]
async fn a_lease_message_arrives_with_its_sender() {
    let Pair { own, peer } = pair().await;
    let mut messages = peer.handle().lease_messages(1).expect("the first call");
    assert!(peer.handle().lease_messages(1).is_none());
    let request = LeaseRequest { sequence: 3, renew: true, leases: vec![LeaseId(4)] };
    let answer = LeaseAnswer { sequence: 3, outcome: Err(LeaseRefusal::NotLeader) };
    for sent in [LeaseMessage::Request(request), LeaseMessage::Answer(answer)] {
        assert!(own.handle().send_lease_message(PEER, &sent));
        assert_eq!(in_time(messages.recv()).await, Some((US, sent)));
    }
}

#[tokio::test]
async fn a_question_for_checksums_is_answered_or_cancelled() {
    let Pair { own, peer } = pair().await;
    let mut requests = peer.handle().checksum_requests(1).expect("the first call");
    let question = ChecksumQuestion { index: LogIndex(7), with_contents: true };
    let mut ask = async || {
        let answer = own.handle().ask_checksums(PEER, question);
        let request = in_time(requests.of_keys.recv()).await.expect("the peer runs");
        assert_eq!(request.question, question);
        (request.respond, answer)
    };
    let fingerprint = Fingerprint { revision: Revision(5), digest: 9 };
    let checksums = Checksums { fingerprint, contents: Some(0) };
    let (respond, answer) = ask().await;
    respond.send(checksums).expect("the member waits");
    assert_eq!(in_time(answer).await, Ok(checksums));

    let (mut respond, answer) = ask().await;
    drop(answer);
    in_time(respond.closed()).await;

    let answer = own.handle().ask_state_digest(PEER, LogIndex(7));
    let request = in_time(requests.of_state.recv()).await.expect("the peer runs");
    request.respond.send(!request.index.0).expect("the member waits");
    assert_eq!(in_time(answer).await, Ok(!7));
}

#[tokio::test]
async fn a_question_has_no_answer_until_its_queue_is_open() {
    let Pair { own, peer } = pair().await;
    let ask = |member| own.handle().ask_console(member, b"ping".to_vec());
    assert!(in_time(ask(NodeId(9))).await.is_err(), "an unknown peer");
    assert!(in_time(ask(PEER)).await.is_err());

    let mut requests = peer.handle().console_requests(1).expect("the first call");
    assert!(peer.handle().console_requests(1).is_none());
    let answer = ask(PEER);
    let request = in_time(requests.recv()).await.expect("the peer runs");
    assert_eq!(request.question, b"ping");
    request.respond.send(b"pong".to_vec()).expect("the member waits");
    assert_eq!(in_time(answer).await, Ok(b"pong".to_vec()));
}
