//! Handshakes between members that compare their histories.

use std::io;
use std::pin::Pin;
use std::sync::Mutex;

use quorate_raft_founding::history::{Disk, History};
use quorate_raft_founding::mark::{Claim, Epoch};
use quorate_raft_founding::meeting::Quorum;

use super::tls::certified;
use super::*;
use crate::mark::{Doubting, Opening, OwnMark};
use crate::tls::{TlsClient, TlsServer};

/// A member that has run, and has a quorum.
pub(super) struct Host {
    initial: History,
    written: Mutex<Option<StoredHistory>>,
    mark: Option<Arc<OwnMark>>,
}

impl Host {
    pub(super) fn with_founder(founder: NodeId, disk: u64) -> Arc<Self> {
        let initial = History { founders: [(founder, Disk::First(disk))].into(), is_kept: false };
        Arc::new(Self { initial, written: Mutex::default(), mark: None })
    }

    /// The same with a mark, as every running member has.
    pub(super) fn marked(founder: NodeId, disk: u64, directory: &std::path::Path) -> Arc<Self> {
        let (doubting, term) = (Doubting::OnEvidence, quorate_raft::Term(0));
        let opening = Opening { directory, owner: disk, address: "", doubting, term };
        let mark = Some(OwnMark::open(opening).expect("a mark"));
        let initial = Self::with_founder(founder, disk).initial.clone();
        Arc::new(Self { initial, written: Mutex::default(), mark })
    }

    pub(super) fn written(&self) -> Option<StoredHistory> {
        self.written.lock().expect("no test panics with it").clone()
    }
}

impl HistoryHost for Host {
    fn stored(&self) -> Option<History> {
        Some(self.initial.clone())
    }

    fn store(&self, history: &StoredHistory) -> io::Result<()> {
        *self.written.lock().expect("no test panics with it") = Some(history.clone());
        Ok(())
    }

    fn mark(&self) -> Option<Arc<OwnMark>> {
        self.mark.clone()
    }

    fn has_entries(&self) -> bool {
        true
    }

    fn confirm_quorum(&self) -> Pin<Box<dyn Future<Output = Quorum> + Send + '_>> {
        Box::pin(async { Quorum::Confirmed })
    }
}

#[tokio::test]
async fn a_peer_learns_of_a_late_founder_before_the_next_message() {
    let late = NodeId(3);
    let (own_listener, own_port) = listener().await;
    let (peer_listener, peer_port) = listener().await;
    let start = |listener: TcpListener, id: NodeId, peers: &[(NodeId, u16)]| {
        let host = Host::with_founder(id, id.0);
        let listener = PeerListener { listener: listener.into(), tls: None };
        (
            start_keeping(
                listener,
                &Links::default(),
                id,
                &members_at(id, peers),
                Some(host.clone()),
            ),
            host,
        )
    };
    let ((own, _), _) = start(own_listener, US, &[(PEER, peer_port), (late, free_port())]);
    // The peer reaches no member, so it can learn only from the calls that it gets.
    let ((_peer, mut arrived), peer_host) = start(peer_listener, PEER, &[(US, free_port())]);
    until(|| own.connected() == [PEER]).await;
    own.send(vec![envelope(US, PEER, 1)]);
    next(&mut arrived).await;

    let ((latecomer, _), _) = start(listener().await.0, late, &[(US, own_port)]);
    until(|| latecomer.connected() == [US]).await;
    own.send(vec![envelope(US, PEER, 2)]);
    assert_eq!(next(&mut arrived).await, Arrived::Message(envelope(US, PEER, 2)));
    assert!(peer_host.written().is_some_and(|stored| stored.history.founders.contains_key(&late)));
}

#[tokio::test]
async fn only_a_caller_that_proves_who_it_is_makes_a_member_give_way() {
    let directory = tempfile::tempdir().expect("a directory");
    let [own, peer, other] = certified(directory.path(), ["localhost", "127.0.0.1", "other.test"]);
    let (own_listener, port) = listener().await;
    let tls = Some(TlsServer::open(&own).expect("good files").verifying_identity(true));
    let host = Host::with_founder(US, US.0);
    let links = Links::default();
    let _member = start_keeping(
        PeerListener { listener: own_listener.into(), tls },
        &links,
        US,
        &members_at(US, &[(PEER, free_port())]),
        Some(host.clone()),
    );

    let mut earlier = Configuration::of_voters([US, PEER]);
    let context = format!("=https://localhost:{port}").into_bytes().into();
    earlier.members.insert(US, Member { incarnation: 0, context });
    let call_with = async |certificate| {
        let links = Links {
            tls: Some(TlsClient::open(certificate).expect("good files")),
            ..Links::default()
        };
        let listener = PeerListener { listener: listener().await.0.into(), tls: None };
        start_keeping(listener, &links, PEER, &earlier, Some(Host::with_founder(US, 99)))
    };
    let _impostor = call_with(&other).await;
    until(|| links.metrics.other_history_meetings.get() >= 3).await;
    assert_eq!(host.written(), None);
    let _proven = call_with(&peer).await;
    until(|| host.written().is_some_and(|stored| !stored.superseded_by.is_empty())).await;
}

/// If a greeting were too long, no connection would succeed again, and no quorum could shorten it.
#[tokio::test]
async fn members_connect_with_a_long_member_list() {
    let directory = tempfile::tempdir().expect("a directory");
    let (own_listener, own_port) = listener().await;
    let (peer_listener, peer_port) = listener().await;
    let start = |listener: TcpListener, id: NodeId, peer: (NodeId, u16)| {
        let mut known = members_at(id, &[peer]);
        for learner in 3..=64 {
            let path = |number| format!("{}/{learner}/{number}", directory.path().display());
            let url = |number| Url::parse(&format!("unix://{:x<100}", path(number)));
            let description = Description {
                name: "\u{e9}".repeat(1000),
                peer_urls: (0..16_u8).map(|number| url(number).expect("a URL")).collect(),
                becomes_voter: false,
            };
            let member = Member { incarnation: learner, context: description.encode() };
            known.members.insert(NodeId(learner), member);
        }
        let listener = PeerListener { listener: listener.into(), tls: None };
        start_keeping(listener, &Links::default(), id, &known, Some(Host::with_founder(US, US.0)))
    };
    let (own, _) = start(own_listener, US, (PEER, peer_port));
    let _peer = start(peer_listener, PEER, (US, own_port));
    until(|| own.connected() == [PEER]).await;
}

/// It would take the votes for its copy as its own.
#[tokio::test]
async fn a_replaced_original_gets_no_message_on_its_open_connection() {
    let (own_listener, own_port) = listener().await;
    let (peer_listener, peer_port) = listener().await;
    let start = |listener: TcpListener, id: NodeId, peer: (NodeId, u16)| {
        let directory = tempfile::tempdir().expect("a directory");
        let opening = Opening {
            directory: directory.path(),
            owner: id.0,
            address: "",
            doubting: Doubting::OnEvidence,
            term: quorate_raft::Term(0),
        };
        let mark = OwnMark::open(opening).expect("a mark");
        let host = Host {
            initial: History::default(),
            written: Mutex::default(),
            mark: Some(Arc::clone(&mark)),
        };
        let listener = PeerListener { listener: listener.into(), tls: None };
        (
            start_keeping(
                listener,
                &Links::default(),
                id,
                &members_at(id, &[peer]),
                Some(Arc::new(host)),
            ),
            mark,
        )
    };
    let ((own, mut own_events), mark) = start(own_listener, US, (PEER, peer_port));
    let ((original, mut arrived), _) = start(peer_listener, PEER, (US, own_port));
    until(|| own.connected() == [PEER] && original.connected() == [US]).await;
    let copy = Claim { epoch: Epoch(1 << 32), ..Claim::default() };
    mark.judge(|own| own.mark.admit(own.position, PEER.0, &copy)).expect("a later copy");
    own.send(vec![envelope(US, PEER, 1)]);
    assert_eq!(next(&mut own_events).await, Arrived::Unreachable(PEER));
    while let Ok(event) = arrived.try_recv() {
        assert_eq!(event, Arrived::Unreachable(US));
    }
}

/// A separated copy has the incarnation of its original, and may run at that member's former address.
#[tokio::test]
async fn a_process_of_another_cluster_is_no_rival() {
    let (own_listener, own_port) = listener().await;
    let (stranger_listener, stranger_port) = listener().await;
    let plain = |listener: TcpListener| PeerListener { listener: listener.into(), tls: None };
    let (links, directories) = (Links::default(), [(); 2].map(|()| tempfile::tempdir().unwrap()));

    let history = Some(Host::with_founder(PEER, PEER.0) as _);
    let inbox: Arc<dyn Inbox> = Arc::new(Channel { sender: mpsc::unbounded_channel().0, history });
    let identity =
        PeerIdentity { cluster: CLUSTER + 1, member: PEER, incarnation: Incarnation(PEER.0) };
    let (config, alone) = (TransportConfig::default(), members_at(PEER, &[]));
    let listeners = vec![plain(stranger_listener)];
    let _stranger = PeerTransport::start(&config, &links, identity, &alone, listeners, &inbox);

    let host = Host::marked(US, US.0, directories[0].path());
    let known = members_at(US, &[(PEER, stranger_port)]);
    let _own = start_keeping(plain(own_listener), &links, US, &known, Some(host));

    // Data without a mark gets a new epoch, so the receiver probes.
    let (doubting, term) = (Doubting::OnEvidence, quorate_raft::Term(1));
    let opening =
        Opening { directory: directories[1].path(), owner: PEER.0, address: "", doubting, term };
    let mark = Some(OwnMark::open(opening).expect("a mark"));
    let host = Arc::new(Host { initial: History::default(), written: Mutex::default(), mark });
    let known = members_at(PEER, &[(US, own_port)]);
    let (moved, _events) =
        start_keeping(plain(listener().await.0), &links, PEER, &known, Some(host));
    until(|| moved.connected() == [US]).await;
}
