//! Writes on the sender's thread, and answers on the connection of their requests.

use quorate_raft::{AppendResult, Entry, EntryId, Payload, RequestId};
use tempfile::TempDir;

use super::histories::Host;
use super::*;

/// Two members with marks, as in production, after an append has gone from the first to the second.
async fn pair(directories: &[TempDir; 2]) -> [TestMember; 2] {
    let [(own, own_port), (peer, peer_port)] = [listener().await, listener().await];
    let start = |listener: TcpListener, port, id: NodeId, other, directory: &TempDir| {
        let listener = PeerListener { listener: listener.into(), tls: None };
        let host: Arc<dyn HistoryHost> = Host::marked(id, id.0, directory.path());
        let (links, members) = (Links::default(), members_at(id, &[other]));
        let (transport, arrived) = start_keeping(listener, &links, id, &members, Some(host));
        TestMember { port, arrived, transport }
    };
    let own = start(own, own_port, US, (PEER, peer_port), &directories[0]);
    let mut peer = start(peer, peer_port, PEER, (US, own_port), &directories[1]);
    until(|| own.transport.connected() == [PEER] && peer.transport.connected() == [US]).await;
    own.transport.send(vec![append(1, 0)]);
    assert_eq!(next(&mut peer.arrived).await, Arrived::Message(append(1, 0)));
    [own, peer]
}

fn directories() -> [TempDir; 2] {
    [(); 2].map(|()| tempfile::tempdir().expect("a directory"))
}

fn append(index: u64, bytes: usize) -> Envelope {
    let request = RequestId { member: US, boot: 1, sequence: index };
    let payload = Payload::Command { request, data: vec![index as u8; bytes].into() };
    let entries = vec![Entry { id: EntryId::new(1, index), payload }];
    let (previous, commit) = (EntryId::new(1, index - 1), LogIndex(0));
    let message = Message::AppendRequest { sequence: index, previous, entries, commit };
    Envelope { message, ..envelope(US, PEER, 0) }
}

fn answer(sequence: u64) -> Envelope {
    let result = AppendResult::Accepted { matched: LogIndex(sequence) };
    Envelope { message: Message::AppendResponse { sequence, result }, ..envelope(PEER, US, 0) }
}

#[tokio::test]
async fn an_answer_counts_only_while_its_sender_is_admitted() {
    let directories = directories();
    let [mut own, peer] = pair(&directories).await;
    peer.transport.send(vec![answer(1)]);
    assert_eq!(next(&mut own.arrived).await, Arrived::Message(answer(1)));
    own.transport.inbound.lock().incarnations.insert(PEER, Incarnation(99));
    peer.transport.send(vec![answer(2)]);
    // This member's own connection ends, so the answer has come on it.
    assert_eq!(next(&mut own.arrived).await, Arrived::Unreachable(PEER));
}

#[tokio::test]
async fn messages_stay_whole_and_in_order_when_the_socket_fills() {
    const BYTES: usize = 100_003;
    let directories = directories();
    let [own, mut peer] = pair(&directories).await;
    // The peer shares this thread, and so reads nothing meanwhile.
    (2..200).for_each(|index| own.transport.send(vec![append(index, BYTES)]));
    for index in 2..200 {
        assert!(next(&mut peer.arrived).await == Arrived::Message(append(index, BYTES)), "{index}");
    }
}
