fn main() {
    use std::collections::BTreeMap;

    use quorate_raft::{
        Config, Configuration, EntryId, Millis, NodeId, Payload, Persist, Proposal, Recovered,
        RequestId, SnapshotMeta,
    };
    use quorate_replica::{Effect, Event, Replica, ReplicaConfig};

    struct Member {
        replica: Replica,
        log: Vec<Persist>,
        words: Vec<String>,
    }

    /// Carries out a member's effects. Returns the resulting events, each with its receiver.
    fn carry_out(id: NodeId, member: &mut Member) -> Vec<(NodeId, Event)> {
        let mut events = Vec::new();
        for effect in member.replica.take_effects() {
            match effect {
                Effect::Send(envelope) => events.push((envelope.to, Event::Peer(envelope))),
                Effect::Persist(persist) => {
                    // With a log on disk, sync it first.
                    events.push((id, Event::Persisted(persist.write)));
                    member.log.push(persist);
                }
                Effect::Apply(entries) => {
                    for entry in entries {
                        if let Payload::Command { data, .. } = &entry.payload {
                            member.words.push(String::from_utf8_lossy(data).into_owned());
                        }
                        events.push((id, Event::Applied(entry.id.index)));
                    }
                }
                Effect::RoleChanged(_) | Effect::ConfigurationChanged(_) | Effect::EndProposal(_) => {}
                other => panic!("not needed without reads, snapshots and restarts: {other:?}"),
            }
        }
        events
    }

    let ids = [1, 2, 3].map(NodeId);
    let configuration = Configuration::of_voters(ids);
    let snapshot = SnapshotMeta { last: EntryId::default(), configuration };
    let mut members = BTreeMap::from(ids.map(|id| {
        let recovered = Recovered { snapshot: snapshot.clone(), ..Recovered::default() };
        // A real program draws the seed and the boot number at random.
        let config = ReplicaConfig::new(Config::new(id, id.0), id.0);
        let replica = Replica::new(config, recovered, Millis(0));
        (id, Member { replica, log: Vec::new(), words: Vec::new() })
    }));

    // Any member accepts commands. This one keeps the command until there is a leader.
    let request = RequestId { member: ids[0], boot: ids[0].0, sequence: 1 };
    let proposal = Proposal { request, data: (*b"hello").into() };
    let mut events = vec![(ids[0], Event::Propose(vec![proposal]))];

    let mut now = Millis(0);
    while members.values().any(|member| member.words.is_empty()) {
        if events.is_empty() {
            // There is nothing to do until the next timer of any member.
            let deadlines = members.values().filter_map(|member| member.replica.next_deadline());
            now = deadlines.min().expect("every member has a timer");
            events.extend(ids.map(|id| (id, Event::Tick)));
        }
        for (id, event) in std::mem::take(&mut events) {
            members.get_mut(&id).expect("a member").replica.handle(now, event);
        }
        for (id, member) in &mut members {
            events.extend(carry_out(*id, member));
        }
    }
    assert!(members.values().all(|member| member.words == ["hello"]));
}
