//! Members connected by loopback sockets, and connections that must be refused.

mod admission;
mod histories;
mod large;
mod links;
mod old_peers;
mod tls;

use std::sync::Arc;

use quorate_raft::{Configuration, Envelope, GroupId, LogIndex, Member, Message, NodeId, Term};
use testkit_core::{PATIENCE, free_port};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use super::frame::write;
use super::handshake::{ANSWER_BYTES, Accepted, Hello, Purpose, Refusal, VERSION, decode_answer};
use super::*;
use crate::description::Description;
use crate::identity::Incarnation;
use crate::url::Url;

const CLUSTER: u64 = 0xC1;
const US: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);
pub(super) const ACCEPTED: Accepted = Accepted { latest: 0, purposes: Purpose::COUNT };

#[derive(Debug, PartialEq)]
enum Arrived {
    Message(Envelope),
    Unreachable(NodeId),
    Reborn(NodeId),
    Disowned,
    Fenced,
    Configuration(Configuration),
}

struct Channel {
    sender: mpsc::UnboundedSender<Arrived>,
    history: Option<Arc<dyn HistoryHost>>,
}

impl Inbox for Channel {
    fn deliver(&self, envelope: Envelope) {
        let _ = self.sender.send(Arrived::Message(envelope));
    }

    fn history_host(&self) -> Option<Arc<dyn HistoryHost>> {
        self.history.clone()
    }

    fn unreachable(&self, peer: NodeId) {
        let _ = self.sender.send(Arrived::Unreachable(peer));
    }

    fn reborn(&self, peer: NodeId) {
        let _ = self.sender.send(Arrived::Reborn(peer));
    }

    fn disowned(&self) {
        let _ = self.sender.send(Arrived::Disowned);
    }

    fn fenced(&self) {
        let _ = self.sender.send(Arrived::Fenced);
    }

    fn configuration_received(&self, configuration: Configuration) {
        let _ = self.sender.send(Arrived::Configuration(configuration));
    }

    fn snapshot_advanced(&self, _to: NodeId) {}

    fn snapshot_sent(&self, _to: NodeId, _delivery: Delivery) {}

    fn snapshot_offered(&self, _offer: &SnapshotOffer) -> Admission {
        Admission::Unwanted
    }
}

struct TestMember {
    port: u16,
    arrived: mpsc::UnboundedReceiver<Arrived>,
    transport: PeerTransport,
}

/// Peers still dial the port after a test has closed it, so no other test may get it.
async fn listener() -> (TcpListener, u16) {
    let port = free_port();
    (TcpListener::bind(("127.0.0.1", port)).await.expect("a free port"), port)
}

/// A configuration of the member itself and its peers, each at a port of this machine.
pub(super) fn members_at(own: NodeId, peers: &[(NodeId, u16)]) -> Configuration {
    let mut configuration = Configuration::of_voters([own]);
    for &(peer, port) in peers {
        let peer_urls = vec![Url::new("127.0.0.1", port)];
        let context = Description { peer_urls, ..Description::default() }.encode();
        configuration.voters.insert(peer);
        configuration.members.insert(peer, Member { incarnation: 0, context });
    }
    configuration
}

/// A member `id` on `listener` whose only peer is `peer` at `peer_port`.
fn member_on(listener: TcpListener, id: NodeId, peer: NodeId, peer_port: u16) -> TestMember {
    member_started_with(listener, id, &members_at(id, &[(peer, peer_port)]))
}

fn member_started_with(listener: TcpListener, id: NodeId, known: &Configuration) -> TestMember {
    let port = listener.local_addr().expect("its address").port();
    let listener = PeerListener { listener: listener.into(), tls: None };
    let (transport, arrived) = start(listener, &Links::default(), id, known);
    TestMember { port, arrived, transport }
}

/// A member whose peer does not exist.
async fn lone_member() -> TestMember {
    let closed_port = free_port();
    let (listener, _) = listener().await;
    member_on(listener, US, PEER, closed_port)
}

/// A member whose log holds the configuration.
fn member_linked(
    listener: PeerListener,
    links: &Links,
    id: NodeId,
    logged: &Configuration,
) -> (PeerTransport, mpsc::UnboundedReceiver<Arrived>) {
    let (transport, arrived) = start(listener, links, id, logged);
    transport.configure(logged);
    (transport, arrived)
}

fn start(
    listener: PeerListener,
    links: &Links,
    id: NodeId,
    known: &Configuration,
) -> (PeerTransport, mpsc::UnboundedReceiver<Arrived>) {
    start_keeping(listener, links, id, known, None)
}

fn start_keeping(
    listener: PeerListener,
    links: &Links,
    id: NodeId,
    known: &Configuration,
    history: Option<Arc<dyn HistoryHost>>,
) -> (PeerTransport, mpsc::UnboundedReceiver<Arrived>) {
    let (sender, arrived) = mpsc::unbounded_channel();
    let inbox: Arc<dyn Inbox> = Arc::new(Channel { sender, history });
    let identity = PeerIdentity { cluster: CLUSTER, member: id, incarnation: Incarnation(id.0) };
    let config = TransportConfig { reconnect_ms_min: 1, ..TransportConfig::default() };
    let transport = PeerTransport::start(&config, links, identity, known, vec![listener], &inbox);
    (transport, arrived)
}

async fn until(holds: impl Fn() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PATIENCE, waiting).await.expect("it holds in time");
}

async fn next(arrived: &mut mpsc::UnboundedReceiver<Arrived>) -> Arrived {
    let next = tokio::time::timeout(PATIENCE, arrived.recv()).await;
    next.expect("something arrives").expect("it is up")
}

fn envelope(from: NodeId, to: NodeId, sequence: u64) -> Envelope {
    let message = Message::Heartbeat { sequence, commit: LogIndex(0) };
    Envelope { group: GroupId(0), from, to, term: Term(1), message }
}

fn hello() -> Hello {
    let purpose = Purpose::Messages;
    Hello {
        version: VERSION,
        purpose,
        cluster: CLUSTER,
        sender: PEER,
        incarnation: Incarnation(7),
        receiver: US,
        configuration: 0,
        greets: false,
    }
}

/// Connects to the member and sends the Hello. Returns the connection and the member's verdict.
async fn greet(port: u16, hello: &Hello) -> (TcpStream, Result<(), Refusal>) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.expect("it listens");
    stream.write_all(&hello.encode()).await.expect("it hears");
    let mut answer = [0; ANSWER_BYTES];
    stream.read_exact(&mut answer).await.expect("it answers");
    let verdict = decode_answer(&answer).expect("in our language").map(|_latest| ());
    (stream, verdict)
}

/// Accepts the next connection of a member, and reads its Hello.
async fn receive_hello(listener: &TcpListener) -> (TcpStream, Hello) {
    loop {
        let (mut stream, _) = listener.accept().await.expect("a member dials");
        let mut bytes = [0; handshake::HELLO_BYTES];
        // A member drops its other attempts when one ends.
        if stream.read_exact(&mut bytes).await.is_ok() {
            return (stream, Hello::decode(&bytes).expect("a good Hello"));
        }
    }
}

/// Waits until the other side closes, and returns the bytes it sent before.
async fn rest(stream: &mut TcpStream) -> Vec<u8> {
    let mut rest = Vec::new();
    // A reset is a close too.
    let closed = tokio::time::timeout(PATIENCE, stream.read_to_end(&mut rest)).await;
    assert!(closed.is_ok(), "the connection is still open");
    rest
}

fn framed(envelope: &Envelope) -> Vec<u8> {
    let mut buffer = bytes::BytesMut::new();
    write(&codec::encode(envelope), 1 << 20, &mut buffer).expect("short");
    buffer.to_vec()
}

#[tokio::test]
async fn a_broken_connection_is_reported_and_replaced() {
    let (first, first_port) = listener().await;
    let (second, second_port) = listener().await;
    let mut a = member_on(first, US, PEER, second_port);
    // The test acts as the peer, so that it can break the connection.
    let (mut senders, mut unanswered) = (Vec::new(), Vec::new());
    for round in 0..2 {
        let (mut stream, hello) = loop {
            // The connection for large messages stays unanswered.
            match receive_hello(&second).await {
                (stream, Hello { purpose: Purpose::LargeMessages, .. }) => unanswered.push(stream),
                called => break called,
            }
        };
        assert_eq!(
            (hello.sender, hello.receiver, hello.incarnation),
            (US, PEER, Incarnation(US.0))
        );
        stream.write_all(&handshake::encode_answer(Ok(ACCEPTED))).await.expect("accepted");
        let mut buffer = bytes::BytesMut::new();
        // Messages are dropped until the connection is up, so they are sent until one arrives.
        let mut sequence = 10 * round;
        let payload = loop {
            sequence += 1;
            a.transport.send(vec![envelope(US, PEER, sequence), envelope(US, NodeId(9), 0)]);
            tokio::select! {
                read = stream.read_buf(&mut buffer) => {
                    assert_ne!(read.expect("open"), 0);
                    if let Some(payload) = frame::read(&mut buffer, 1 << 20).expect("good") {
                        break payload;
                    }
                }
                () = tokio::task::yield_now() => {}
            }
        };
        let codec::Received::Raft(message) = codec::decode(payload, 1).expect("a message") else {
            panic!("no notice was sent")
        };
        senders.push(message.from);
        drop(stream);
        assert_eq!(a.arrived.recv().await, Some(Arrived::Unreachable(PEER)));
    }
    assert_eq!(senders, [US, US]);
    assert_eq!(a.port, first_port);
}

#[tokio::test]
async fn a_message_arrives_at_the_other_member() {
    let (first, first_port) = listener().await;
    let (second, second_port) = listener().await;
    let mut a = member_on(first, US, PEER, second_port);
    let b = member_on(second, PEER, US, first_port);
    loop {
        b.transport.send(vec![envelope(PEER, US, 1)]);
        tokio::select! {
            arrived = a.arrived.recv() => {
                assert_eq!(arrived, Some(Arrived::Message(envelope(PEER, US, 1))));
                return;
            }
            () = tokio::task::yield_now() => {}
        }
    }
}

#[tokio::test]
async fn every_refusal_has_its_reason() {
    let member = lone_member().await;
    let cases = [
        (Hello { cluster: 0xC2, ..hello() }, Refusal::WrongCluster { theirs: CLUSTER }),
        (Hello { receiver: NodeId(3), ..hello() }, Refusal::WrongMember { theirs: US.0 }),
        (Hello { sender: NodeId(3), ..hello() }, Refusal::UnknownSender { committed: 0 }),
        (
            Hello { version: VERSION + 1, ..hello() },
            Refusal::NewerVersion { theirs: VERSION.into() },
        ),
        (Hello { version: 1, ..hello() }, Refusal::OlderVersion { theirs: VERSION.into() }),
    ];
    for (hello, refusal) in cases {
        let (mut stream, verdict) = greet(member.port, &hello).await;
        assert_eq!(verdict, Err(refusal));
        assert!(rest(&mut stream).await.is_empty());
    }
    let (_stream, verdict) = greet(member.port, &hello()).await;
    assert_eq!(verdict, Ok(()));
    // The same member with another data directory has forgotten its votes.
    let (_stream, verdict) =
        greet(member.port, &Hello { incarnation: Incarnation(8), ..hello() }).await;
    assert_eq!(verdict, Err(Refusal::OtherIncarnation { theirs: 7 }));
}

#[tokio::test]
async fn another_protocol_gets_no_answer() {
    let member = lone_member().await;
    for words in [&b"GET / HTTP/1.0\r\n\r\n"[..], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"] {
        let mut stream = TcpStream::connect(("127.0.0.1", member.port)).await.expect("it listens");
        stream.write_all(words).await.expect("it hears");
        assert!(rest(&mut stream).await.is_empty());
    }
}

#[tokio::test]
async fn a_bad_frame_ends_the_connection_after_the_messages_before_it() {
    let mut member = lone_member().await;
    let good = framed(&envelope(PEER, US, 1));
    let flipped = {
        let mut bytes = good.clone();
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        bytes
    };
    let mut not_a_message = bytes::BytesMut::new();
    write(b"\xFF\xFF\xFF", 9, &mut not_a_message).expect("short");
    let bad = [
        flipped,
        not_a_message.to_vec(),
        vec![0xFF; 8],
        framed(&envelope(NodeId(3), US, 1)),
        framed(&envelope(PEER, NodeId(3), 1)),
    ];
    for (number, bad) in bad.iter().enumerate() {
        let (mut stream, verdict) = greet(member.port, &hello()).await;
        assert_eq!(verdict, Ok(()));
        let sequence = number as u64;
        stream.write_all(&framed(&envelope(PEER, US, sequence))).await.expect("open");
        let arrived = member.arrived.recv().await;
        assert_eq!(arrived, Some(Arrived::Message(envelope(PEER, US, sequence))));
        stream.write_all(bad).await.expect("open");
        assert!(rest(&mut stream).await.is_empty(), "case {number}");
    }
    assert!(member.arrived.try_recv().is_err(), "no bad frame was delivered");
}

#[tokio::test]
async fn a_new_connection_of_a_peer_ends_its_old_one() {
    let member = lone_member().await;
    let (mut old, _) = greet(member.port, &hello()).await;
    let (_new, verdict) = greet(member.port, &hello()).await;
    assert_eq!(verdict, Ok(()));
    assert!(rest(&mut old).await.is_empty());
}

#[tokio::test]
async fn a_connected_peer_receives_the_new_url_of_a_member() {
    let ((own_listener, own_port), (peer_listener, peer_port)) =
        (listener().await, listener().await);
    let before = members_at(US, &[(US, free_port()), (PEER, free_port())]);
    let own = member_started_with(own_listener, US, &before);
    let mut peer = member_started_with(peer_listener, PEER, &before);
    own.transport.seek_at(PEER, Url::new("127.0.0.1", peer_port));
    until(|| !own.transport.connected().is_empty()).await;

    let after =
        Configuration { version: 1, ..members_at(US, &[(US, own_port), (PEER, peer_port)]) };
    own.transport.configure(&after);
    assert_eq!(next(&mut peer.arrived).await, Arrived::Configuration(after));
}
