//! Which peers a member admits, as members lose their data, join and leave.

use super::*;

fn reborn(number: u64) -> Hello {
    let incarnation = Incarnation(0x5152_4200_0000_0000 + number);
    Hello { incarnation, ..hello() }
}

/// A member of a cluster of this size, whose peers do not exist.
async fn member_of(members: u64) -> TestMember {
    let (listener, _) = listener().await;
    let nowhere: Vec<_> = (2..=members).map(|id| (NodeId(id), 1)).collect();
    member_started_with(listener, US, &members_at(US, &nowhere))
}

#[tokio::test]
async fn a_member_that_knows_of_its_data_loss_is_admitted_and_its_earlier_incarnation_is_not() {
    let TestMember { port, mut arrived, transport: _transport } = member_of(3).await;
    let (mut before, verdict) = greet(port, &hello()).await;
    assert_eq!(verdict, Ok(()));
    before.write_all(&framed(&envelope(PEER, US, 1))).await.expect("open");
    assert_eq!(arrived.recv().await, Some(Arrived::Message(envelope(PEER, US, 1))));
    // Reported once for each incarnation, however often it connects.
    for (incarnation, is_reported) in [(1, true), (1, false), (2, true)] {
        let (mut stream, verdict) = greet(port, &reborn(incarnation)).await;
        assert_eq!(verdict, Ok(()));
        if is_reported {
            assert_eq!(arrived.recv().await, Some(Arrived::Reborn(PEER)));
        }
        stream.write_all(&framed(&envelope(PEER, US, 2))).await.expect("open");
        assert_eq!(arrived.recv().await, Some(Arrived::Message(envelope(PEER, US, 2))));
    }
    assert!(rest(&mut before).await.is_empty());
    let (_stream, verdict) = greet(port, &hello()).await;
    assert_eq!(verdict, Err(Refusal::OtherIncarnation { theirs: reborn(2).incarnation.0 }));
}

#[tokio::test]
async fn only_a_minority_may_return_without_its_data() {
    // Of five members two are a minority.
    let TestMember { port, mut arrived, transport: _transport } = member_of(5).await;
    for (peer, expected) in [(2, Ok(())), (3, Ok(())), (4, Err(Refusal::TooManyReborn))] {
        let hello = Hello { sender: NodeId(peer), ..reborn(peer) };
        let (_stream, verdict) = greet(port, &hello).await;
        assert_eq!(verdict, expected);
        if verdict.is_ok() {
            assert_eq!(arrived.recv().await, Some(Arrived::Reborn(NodeId(peer))));
        }
    }
    // These two may lose it again, and member 4 may return with its data.
    let again = Hello { sender: NodeId(2), ..reborn(9) };
    assert_eq!(greet(port, &again).await.1, Ok(()));
    assert_eq!(greet(port, &Hello { sender: NodeId(4), ..hello() }).await.1, Ok(()));
}

/// The log keeps it across restarts.
#[tokio::test]
async fn only_the_recorded_incarnation_is_admitted() {
    let member = lone_member().await;
    let mut configuration = members_at(US, &[(PEER, 1)]);
    let record = |configuration: &mut Configuration, incarnation| {
        let peer = configuration.members.get_mut(&PEER).expect("a member");
        peer.incarnation = incarnation;
    };
    record(&mut configuration, 7);
    member.transport.configure(&configuration);
    let other = Hello { incarnation: Incarnation(8), ..hello() };
    let (_stream, verdict) = greet(member.port, &other).await;
    assert_eq!(verdict, Err(Refusal::OtherIncarnation { theirs: 7 }));
    let (mut connected, verdict) = greet(member.port, &hello()).await;
    assert_eq!(verdict, Ok(()));
    // A new record ends the connection of another incarnation.
    record(&mut configuration, 8);
    member.transport.configure(&configuration);
    connected.write_all(&framed(&envelope(PEER, US, 1))).await.expect("open");
    assert!(rest(&mut connected).await.is_empty());
    assert_eq!(greet(member.port, &hello()).await.1, Err(Refusal::OtherIncarnation { theirs: 8 }));
    assert_eq!(greet(member.port, &other).await.1, Ok(()));
}

#[tokio::test]
async fn added_members_are_admitted_and_removed_ones_are_not() {
    let member = lone_member().await;
    let third = NodeId(3);
    let (added, added_port) = listener().await;
    let both = members_at(US, &[(PEER, 1), (third, added_port)]);
    let from_third = Hello { sender: third, ..hello() };
    assert_eq!(
        greet(member.port, &from_third).await.1,
        Err(Refusal::UnknownSender { committed: 0 })
    );
    member.transport.configure(&both);
    assert_eq!(greet(member.port, &from_third).await.1, Ok(()));
    let mut added = member_on(added, third, US, member.port);
    let message = envelope(US, third, 1);
    // Dropped until there is a connection.
    while added.arrived.try_recv().ok() != Some(Arrived::Message(message.clone())) {
        member.transport.send(vec![message.clone()]);
        tokio::task::yield_now().await;
    }
    member.transport.configure(&members_at(US, &[(PEER, 1)]));
    assert_eq!(
        greet(member.port, &from_third).await.1,
        Err(Refusal::UnknownSender { committed: 0 })
    );
    assert!(member.transport.connected().contains(&third), "it must learn of its removal");
    // The log of a new member has no configuration yet, so the list from its start stays in use.
    member.transport.configure(&Configuration::default());
    assert_eq!(greet(member.port, &hello()).await.1, Ok(()));
}

#[tokio::test]
async fn a_member_sends_its_list_on_request() {
    let member = lone_member().await;
    assert_eq!(greet(member.port, &hello()).await.1, Ok(()));
    let address = Url::new("127.0.0.1", member.port);
    let roster = ask_roster(&TransportConfig::default(), &Links::default(), &address)
        .await
        .expect("it answers");
    assert_eq!(roster.cluster.0, CLUSTER);
    let incarnations = roster.configuration.members.iter();
    let incarnations: Vec<_> = incarnations.map(|(&id, known)| (id, known.incarnation)).collect();
    // The peer's comes from its connection. It is not recorded yet.
    assert_eq!(incarnations, [(US, 0), (PEER, hello().incarnation.0)]);
}

/// While a new member's log catches up, all members of its configurations may be gone.
#[tokio::test]
async fn members_of_a_received_list_are_admitted_until_the_log_reaches_its_version() {
    let third = NodeId(3);
    let received = Configuration { version: 5, ..members_at(US, &[(third, 1)]) };
    let (listener, _) = listener().await;
    let TestMember { port, transport, .. } = member_started_with(listener, US, &received);
    let config = TransportConfig::default();
    let from_third = Hello { sender: third, ..hello() };
    transport.configure(&members_at(US, &[(PEER, 1)]));
    assert_eq!(greet(port, &from_third).await.1, Ok(()));
    assert_eq!(greet(port, &hello()).await.1, Ok(()));
    // A new member with the URLs of a removed one must not take its ID.
    let address = Url::new("127.0.0.1", port);
    let answer = ask_roster(&config, &Links::default(), &address).await.expect("it answers");
    assert!(answer.configuration.members.keys().eq(&[US, third]), "{answer:?}");
    transport.configure(&Configuration { version: 5, ..members_at(US, &[(PEER, 1)]) });
    assert_eq!(greet(port, &from_third).await.1, Err(Refusal::UnknownSender { committed: 0 }));
    assert_eq!(greet(port, &hello()).await.1, Ok(()));
}

/// A member whose log has this configuration.
fn member_knowing(
    listener: TcpListener,
    id: NodeId,
    known: &Configuration,
) -> (PeerTransport, mpsc::UnboundedReceiver<Arrived>) {
    member_linked(
        PeerListener { listener: listener.into(), tls: None },
        &Links::default(),
        id,
        known,
    )
}

/// While the member was away, all members that it knew were replaced. It would refuse the new ones,
/// and its log could never catch up.
#[tokio::test]
async fn a_member_that_missed_changes_receives_the_list_from_a_member_that_it_refuses() {
    let (ahead, ahead_port) = listener().await;
    let (behind, behind_port) = listener().await;
    let gone = 1;
    let old = Configuration { version: 3, ..members_at(PEER, &[(NodeId(9), gone)]) };
    let (lagging, mut at_lagging) = member_knowing(behind, PEER, &old);
    let mut now = members_at(US, &[(PEER, behind_port)]);
    now.version = 7;
    let mut own = now.members[&PEER].clone();
    let peer_urls = vec![Url::new("127.0.0.1", ahead_port)];
    own.context = Description { peer_urls, ..Description::default() }.encode();
    now.members.insert(US, own);
    let (leading, _at_leading) = member_knowing(ahead, US, &now);
    leading.committed(7);
    let received = loop {
        match next(&mut at_lagging).await {
            Arrived::Configuration(received) => break received,
            other => assert_eq!(other, Arrived::Unreachable(NodeId(9))),
        }
    };
    assert_eq!((received.version, received.members.contains_key(&US)), (7, true));
    lagging.configuration_received(received);
    let message = envelope(US, PEER, 1);
    loop {
        leading.send(vec![message.clone()]);
        match at_lagging.try_recv() {
            Ok(Arrived::Message(arrived)) => break assert_eq!(arrived, message),
            // The list may have been sent again.
            Ok(_) | Err(_) => tokio::task::yield_now().await,
        }
    }
    while lagging.connected() != [US] {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_later_committed_configuration_ends_a_membership() {
    let (removed, removed_port) = listener().await;
    let (staying, staying_port) = listener().await;
    let mut before = members_at(PEER, &[(US, staying_port)]);
    before.version = 3;
    let after = Configuration { version: 4, ..members_at(US, &[(NodeId(9), 1)]) };
    let (staying, _at_staying) = member_knowing(staying, US, &after);
    let (_removed, mut at_removed) = member_knowing(removed, PEER, &before);
    // An uncommitted configuration may be replaced.
    let from_removed = Hello { configuration: 3, ..hello() };
    let verdict = greet(staying_port, &from_removed).await.1;
    assert_eq!(verdict, Err(Refusal::UnknownSender { committed: 0 }));
    staying.committed(4);
    assert_eq!(next(&mut at_removed).await, Arrived::Disowned);
    // The removed member still accepts a list, even from a member that it does not know.
    let list = Hello { configuration: 5, purpose: Purpose::Tell, sender: NodeId(9), ..hello() };
    assert_eq!(greet(removed_port, &Hello { receiver: PEER, ..list }).await.1, Ok(()));
}

/// A failure to connect to another URL of the peer must not hide the refusal.
#[tokio::test]
async fn a_refusal_at_one_url_of_a_peer_counts() {
    let (staying, staying_port) = listener().await;
    let (removed, _) = listener().await;
    let closed_port = free_port();
    let mut before = Configuration { version: 3, ..members_at(PEER, &[(US, staying_port)]) };
    let peer_urls =
        [closed_port, staying_port, closed_port].map(|port| Url::new("127.0.0.1", port));
    let context = Description { peer_urls: peer_urls.into(), ..Description::default() }.encode();
    before.members.insert(US, Member { incarnation: 0, context });
    let after = Configuration { version: 4, ..members_at(US, &[]) };
    let (staying, _at_staying) = member_knowing(staying, US, &after);
    staying.committed(4);
    let (_removed, mut at_removed) = member_knowing(removed, PEER, &before);
    assert_eq!(next(&mut at_removed).await, Arrived::Disowned);
}

#[tokio::test]
async fn after_a_recovery_earlier_members_get_another_refusal_than_later_ones() {
    let (listener, port) = listener().await;
    let recovered = Configuration { version: (1 << 32) | 1, ..members_at(US, &[]) };
    let (transport, _arrived) = member_knowing(listener, US, &recovered);
    transport.committed(recovered.version);
    let before = Hello { configuration: 40, ..hello() };
    assert_eq!(greet(port, &before).await.1, Err(Refusal::Recovered { theirs: 1 }));
    let since = Hello { configuration: (1 << 32) | 2, ..hello() };
    let committed = recovered.version;
    assert_eq!(greet(port, &since).await.1, Err(Refusal::UnknownSender { committed }));
}
