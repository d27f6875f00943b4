//! Peers of releases before 0.5.0. A transport without a mark greets as 0.4.0 does, and one without
//! a history as 0.3.0 does.

use std::sync::Mutex;

use tempfile::TempDir;

use super::super::addresses::Addresses;
use super::super::dial::{DialError, Dialer};
use super::super::history::OwnHistory;
use super::histories::Host;
use super::*;

/// What release 0.4.0 answers to a request for the member list.
const ACCEPTED_BY_0_4_0: Accepted = Accepted { latest: 0, purposes: 11 };

/// The way to the member `to` at this port, for a member with this host.
fn dialer(from: NodeId, to: NodeId, port: u16, host: Option<Arc<Host>>) -> Dialer {
    let identity =
        PeerIdentity { cluster: CLUSTER, member: from, incarnation: Incarnation(from.0) };
    let (links, members) = (Links::default(), Configuration::of_voters([from, to]));
    Dialer {
        history: host.map(|host| OwnHistory::new(identity, host, &members, &links)),
        config: TransportConfig::default(),
        links,
        identity,
        peer: to,
        addresses: Arc::new(Mutex::new(Addresses::new(vec![Url::new("127.0.0.1", port)]))),
        standing: Arc::default(),
    }
}

/// Starts a member that knows `peer`, but does not reach it. Returns its port.
async fn receiver(id: NodeId, peer: NodeId, host: Option<Arc<Host>>) -> (PeerTransport, u16) {
    let (listener, port) = listener().await;
    let listener = PeerListener { listener: listener.into(), tls: None };
    let known = members_at(id, &[(peer, free_port())]);
    let host = host.map(|host| host as Arc<dyn HistoryHost>);
    (start_keeping(listener, &Links::default(), id, &known, host).0, port)
}

fn directory() -> TempDir {
    tempfile::tempdir().expect("a directory")
}

#[tokio::test]
async fn an_old_caller_is_refused_and_changes_nothing() {
    let (own_directory, peer_directory) = (directory(), directory());
    let host = Host::marked(US, US.0, own_directory.path());
    let (_member, port) = receiver(US, PEER, Some(Arc::clone(&host))).await;
    // The last one belongs to an earlier founding, to which the member would give way.
    for old in [None, Some(Host::with_founder(PEER, PEER.0)), Some(Host::with_founder(US, 99))] {
        for purpose in [Purpose::Messages, Purpose::Snapshot, Purpose::Tell] {
            let error = dialer(PEER, US, port, old.clone()).dial(purpose).await.err();
            let is_refused =
                matches!(error, Some(DialError::Refused(Refusal::OlderVersion { .. })));
            assert!(is_refused, "{purpose:?}: {error:?}");
        }
    }
    assert_eq!(host.written(), None);

    let upgraded = Host::marked(PEER, PEER.0, peer_directory.path());
    dialer(PEER, US, port, Some(upgraded)).dial(Purpose::Messages).await.expect("admitted");
}

#[tokio::test]
async fn neither_the_acceptance_nor_the_refusal_of_an_old_receiver_counts() {
    let directory = directory();
    let host = Host::marked(US, US.0, directory.path());
    let old_host = Host::with_founder(PEER, PEER.0);
    for old in [None, Some(Arc::clone(&old_host))] {
        // The second receiver does not know the caller, which could stop it.
        for known in [US, NodeId(3)] {
            let (_old, port) = receiver(PEER, known, old.clone()).await;
            let dialer = dialer(US, PEER, port, Some(Arc::clone(&host)));
            // A later address that fails does not hide the reason.
            dialer.lock_addresses().report(Url::new("127.0.0.1", free_port()));
            let error = dialer.dial(Purpose::Messages).await.err();
            assert!(matches!(error, Some(DialError::OldRelease)), "{error:?}");
        }
    }
    assert_eq!((host.written(), old_host.written()), (None, None));
}

#[tokio::test]
async fn the_member_list_of_an_old_peer_is_refused() {
    let (listener, port) = listener().await;
    tokio::spawn(async move {
        let (mut stream, _) = receive_hello(&listener).await;
        stream.write_all(&handshake::encode_answer(Ok(ACCEPTED_BY_0_4_0))).await.expect("open");
    });
    let url = Url::new("127.0.0.1", port);
    let inquiry = Inquiry { own: Vec::new(), peers: vec![url.clone()], links: Links::default() };
    let answers = inquiry.ask(None, PATIENCE.as_millis() as u64).await;
    assert_eq!(answers.old_peer(), Some(&url));
    assert!(answers.failures[0].1.to_string().contains("upgrade all members to 0.5.0 first"));
}
