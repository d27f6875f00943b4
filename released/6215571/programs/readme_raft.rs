fn main() {
    use quorate_raft::{
        Config, Configuration, EntryId, Millis, Node, NodeId, Payload, Proposal, Recovered,
        RequestId, SnapshotMeta,
    };

    fn serve(node: &mut Node, applied: &mut Vec<String>) {
        loop {
            let ready = node.take_ready();
            if ready.is_empty() {
                return;
            }
            // Send `ready.messages` here; in a group of one there are none.
            if let Some(persist) = ready.persist {
                // Write it, sync it, and only then:
                node.persisted(persist.write);
            }
            for entry in ready.committed {
                if let Payload::Command { data, .. } = &entry.payload {
                    applied.push(String::from_utf8_lossy(data).into_owned());
                }
                node.applied(entry.id.index);
            }
        }
    }

    let id = NodeId(1);
    let configuration = Configuration::of_voters([id]);
    let snapshot = SnapshotMeta { last: EntryId::default(), configuration };
    let recovered = Recovered { snapshot, ..Recovered::default() };
    let mut node = Node::new(Config::new(id, 42), recovered, Millis(0));
    let mut applied = Vec::new();

    // There is no leader yet. The only voter elects itself when its timer ends.
    let due = node.next_deadline().expect("the election timer runs");
    node.advance(due);
    serve(&mut node, &mut applied);
    assert_eq!(node.leader(), Some(id));

    let request = RequestId { member: id, boot: 1, sequence: 1 };
    node.propose(Proposal { request, data: (*b"hello").into() });
    serve(&mut node, &mut applied);
    assert_eq!(applied, ["hello"]);
}
