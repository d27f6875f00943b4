//! Large messages have a connection of their own.

use quorate_raft::{Entry, EntryId, Payload, RequestId};

use super::*;

/// Accepts the next connection, as a peer that supports all purposes.
async fn accept(listener: &TcpListener) -> (TcpStream, Purpose) {
    let (mut stream, _) = listener.accept().await.expect("it dials");
    let mut bytes = [0; handshake::HELLO_BYTES];
    stream.read_exact(&mut bytes).await.expect("a Hello");
    let accepted = Accepted { latest: 0, purposes: Purpose::COUNT };
    stream.write_all(&handshake::encode_answer(Ok(accepted))).await.expect("accepted");
    (stream, Hello::decode(&bytes).expect("a good one").purpose)
}

/// A request with one command of this size.
fn request(from: NodeId, to: NodeId, bytes: usize) -> Envelope {
    let request = RequestId { member: from, boot: 1, sequence: 1 };
    let payload = Payload::Command { request, data: vec![0; bytes].into() };
    let entries = vec![Entry { id: EntryId::new(1, 1), payload }];
    let (previous, commit) = (EntryId::default(), LogIndex(0));
    let message = Message::AppendRequest { sequence: 1, previous, entries, commit };
    Envelope { message, ..envelope(from, to, 0) }
}

/// A large request takes long to arrive. Without heartbeats meanwhile, the peer would campaign.
#[tokio::test]
async fn a_heartbeat_does_not_wait_behind_a_large_request() {
    let ((first, _), (second, second_port)) = (listener().await, listener().await);
    let a = member_on(first, US, PEER, second_port);
    let (mut small, purpose) = accept(&second).await;
    assert_eq!(purpose, Purpose::Messages);
    // The peer reads nothing from this one, and the request is longer than all buffers.
    let (_large, purpose) = accept(&second).await;
    assert_eq!(purpose, Purpose::LargeMessages);
    a.transport.send(vec![request(US, PEER, 32 << 20), envelope(US, PEER, 1)]);
    let mut buffer = bytes::BytesMut::new();
    let payload = loop {
        assert_ne!(small.read_buf(&mut buffer).await.expect("open"), 0);
        if let Some(payload) = frame::read(&mut buffer, 1 << 20).expect("a short frame") {
            break payload;
        }
    };
    let message = codec::decode(payload, 1).expect("a message");
    assert_eq!(message, codec::Received::Raft(envelope(US, PEER, 1)));
}

#[tokio::test]
async fn a_peer_keeps_one_connection_for_each_purpose() {
    let mut member = lone_member().await;
    let (mut small, _) = greet(member.port, &hello()).await;
    let large = Hello { purpose: Purpose::LargeMessages, ..hello() };
    let (mut old, _) = greet(member.port, &large).await;
    let (mut new, verdict) = greet(member.port, &large).await;
    assert_eq!(verdict, Ok(()));
    assert!(rest(&mut old).await.is_empty());
    for (stream, message) in
        [(&mut small, envelope(PEER, US, 1)), (&mut new, request(PEER, US, 100))]
    {
        stream.write_all(&framed(&message)).await.expect("open");
        assert_eq!(member.arrived.recv().await, Some(Arrived::Message(message)));
    }
}
