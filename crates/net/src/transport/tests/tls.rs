//! TLS between members.

use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

use super::*;
use crate::socket::Socket;
use crate::tls::hosts::tests::Zone;
use crate::tls::{TlsClient, TlsOptions, TlsServer, TlsSide, with_own_certificate};

/// The connection for the list ends right after it, which must not cut it off.
#[tokio::test]
async fn a_member_that_missed_changes_receives_the_list_over_tls() {
    let directory = tempfile::tempdir().expect("a directory");
    let (ahead, ahead_port) = listener().await;
    let (behind, behind_port) = listener().await;
    let url = |port| format!("https://127.0.0.1:{port}");
    let urls = [Url::parse(&url(ahead_port)).expect("a URL")];
    let options = TlsOptions { automatic: true, ..TlsOptions::new(TlsSide::Peer) };
    let options =
        with_own_certificate(&options, directory.path(), &urls).expect("a certificate is made");
    let server = TlsServer::open(&options).expect("it is there");
    let client = TlsClient::open(&options).expect("it is there");
    let links = Links { tls: Some(client), ..Links::default() };
    let secured = |listener: TcpListener| PeerListener {
        listener: listener.into(),
        tls: Some(server.clone()),
    };

    let old = Configuration { version: 3, ..members_at(PEER, &[]) };
    let mut now = Configuration { version: 7, ..Configuration::of_voters([US, PEER]) };
    for (id, port) in [(US, ahead_port), (PEER, behind_port)] {
        let peer_urls = vec![Url::parse(&url(port)).expect("a URL")];
        let context = Description { peer_urls, ..Description::default() }.encode();
        now.members.insert(id, Member { context, ..Member::default() });
    }
    let (lagging, mut at_lagging) = member_linked(secured(behind), &links, PEER, &old);
    let (leading, _at_leading) = member_linked(secured(ahead), &links, US, &now);
    leading.committed(7);
    let Arrived::Configuration(received) = next(&mut at_lagging).await else {
        panic!("no list arrived")
    };
    assert_eq!((received.version, received.members.contains_key(&US)), (7, true));
    lagging.configuration_received(received);
    while leading.connected() != [PEER] || lagging.connected() != [US] {
        tokio::task::yield_now().await;
    }
}

/// Its flags or the member list have an outdated URL.
#[tokio::test]
async fn a_peer_that_uses_tls_is_recognised_at_an_http_url() {
    let directory = tempfile::tempdir().expect("a directory");
    let (listener, port) = listener().await;
    let urls = [Url::parse(&format!("https://127.0.0.1:{port}")).expect("a URL")];
    let options = TlsOptions { automatic: true, ..TlsOptions::new(TlsSide::Peer) };
    let options = with_own_certificate(&options, directory.path(), &urls).expect("a certificate");
    let tls = Some(TlsServer::open(&options).expect("it is there"));
    let (config, links) = (TransportConfig::default(), Links::default());
    let url = Url::new("127.0.0.1", port);
    let listeners = [PeerListener { listener: listener.into(), tls }];
    let asked = answer_during(&config, &listeners, ask_roster(&config, &links, &url)).await;
    let error = asked.expect_err("it uses TLS").to_string();
    assert!(error.contains("the peer uses TLS, but its URL is http"), "{error}");
}

/// Options with a certificate for each of these hosts, all signed by one authority.
pub(super) fn certified<const N: usize>(directory: &Path, hosts: [&str; N]) -> [TlsOptions; N] {
    let written = |name: &str, text: String| {
        std::fs::write(directory.join(name), text).expect("written");
        Some(directory.join(name))
    };
    let (mut params, key) = (
        CertificateParams::default(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"),
    );
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let trusted_ca_file = written("ca.pem", params.self_signed(&key).expect("signed").pem());
    let issuer = Issuer::new(params, key);
    hosts.map(|host| {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        let params = CertificateParams::new([host.to_owned()]).expect("a good name");
        let certificate = params.signed_by(&key, &issuer).expect("signed");
        TlsOptions {
            cert_file: written(&format!("{host}.pem"), certificate.pem()),
            key_file: written(&format!("{host}.key"), key.serialize_pem()),
            trusted_ca_file: trusted_ca_file.clone(),
            ..TlsOptions::new(TlsSide::Peer)
        }
    })
}

/// Sends the Hello with this certificate. Returns the member's verdict.
async fn verdict(port: u16, options: &TlsOptions, hello: Hello) -> Result<(), Refusal> {
    let socket = Socket::connect(&Url::new("127.0.0.1", port)).await.expect("it listens");
    let client = TlsClient::open(options).expect("good files");
    let mut stream = client.connect("localhost", socket).await.expect("it is trusted");
    stream.write_all(&hello.encode()).await.expect("written");
    stream.flush().await.expect("sent");
    let mut answer = [0; ANSWER_BYTES];
    stream.read_exact(&mut answer).await.expect("it answers");
    decode_answer(&answer).expect("an answer").map(drop)
}

#[tokio::test]
async fn a_certificate_proves_only_the_member_of_its_host() {
    let directory = tempfile::tempdir().expect("a directory");
    let [own, peer, other] = certified(directory.path(), ["localhost", "127.0.0.1", "other.test"]);
    let (_silent, peer_port) = listener().await;
    let members = members_at(US, &[(PEER, peer_port)]);
    for (verifies, unproven) in [(false, Ok(())), (true, Err(Refusal::WrongCertificate))] {
        let (listener, port) = listener().await;
        let tls = Some(TlsServer::open(&own).expect("good files").verifying_identity(verifies));
        let listener = PeerListener { listener: listener.into(), tls };
        let _member = member_linked(listener, &Links::default(), US, &members);
        for purpose in [Purpose::Messages, Purpose::Snapshot, Purpose::Repair, Purpose::Tell] {
            let hello = Hello { purpose, ..hello() };
            assert_eq!(verdict(port, &other, hello).await, unproven, "{purpose:?}");
            assert_eq!(verdict(port, &peer, hello).await, Ok(()), "{purpose:?}");
        }
        let unknown = Hello { sender: NodeId(9), ..hello() };
        let list = Hello { purpose: Purpose::Tell, ..unknown };
        assert_eq!(verdict(port, &other, list).await, unproven);
        // A removed member still learns of its removal.
        let removed = Err(Refusal::UnknownSender { committed: 0 });
        assert_eq!(verdict(port, &other, unknown).await, removed);
    }
}

/// All calls come from 127.0.0.1, which no recorded URL names: the peer is behind NAT, or has moved.
#[tokio::test]
async fn a_certificate_must_fit_the_recorded_url_or_the_callers_address() {
    let directory = tempfile::tempdir().expect("a directory");
    let hosts =
        ["localhost", "*.chart.test", "127.0.0.1", "forward.test", "other.test", "192.0.2.7"];
    let [own, wildcard, address, name, other_name, other_address] =
        certified(directory.path(), hosts);
    let mut members = Configuration::of_voters([US, PEER]);
    // The host of a Unix socket is the name of its file, so dialling it needs no name server.
    let context = "=unixs://m2.chart.test:1".as_bytes().into();
    members.members.insert(PEER, Member { incarnation: 0, context });
    let (listener, port) = listener().await;
    let tls = TlsServer::open(&own).expect("good files").checking_hosts(Arc::new(Zone::default()));
    let listener = PeerListener { listener: listener.into(), tls: Some(tls) };
    let _member = member_linked(listener, &Links::default(), US, &members);
    let newcomer = Hello { purpose: Purpose::Tell, sender: NodeId(9), ..hello() };
    let purposes = [Purpose::Messages, Purpose::Snapshot, Purpose::Repair, Purpose::Tell];
    for hello in purposes.map(|purpose| Hello { purpose, ..hello() }).into_iter().chain([newcomer])
    {
        for fitting in [&wildcard, &address, &name] {
            assert_eq!(verdict(port, fitting, hello).await, Ok(()), "{fitting:?} {hello:?}");
        }
        for foreign in [&other_name, &other_address] {
            let refused = Err(Refusal::WrongCertificate);
            assert_eq!(verdict(port, foreign, hello).await, refused, "{foreign:?} {hello:?}");
        }
    }
}

/// The bytes of the first attempt vanish. A member once waited for the handshake's timeout.
#[tokio::test]
async fn a_hanging_handshake_does_not_delay_the_next_attempt() {
    let directory = tempfile::tempdir().expect("a directory");
    let [options] = certified(directory.path(), ["127.0.0.1"]);
    let links = Links { tls: TlsClient::open(&options).ok(), ..Links::default() };
    let (peer, port) = listener().await;
    let peer_urls = vec![Url::parse(&format!("https://127.0.0.1:{port}")).expect("a URL")];
    let context = Description { peer_urls, ..Description::default() }.encode();
    let mut members = members_at(US, &[(PEER, port)]);
    members.members.insert(PEER, Member { context, ..Member::default() });
    // The first attempt cannot time out during the test.
    let handshake_timeout_ms = PATIENCE.as_millis() as u64 * 2;
    let config = TransportConfig { handshake_timeout_ms, ..TransportConfig::default() };
    let inbox: Arc<dyn Inbox> =
        Arc::new(Channel { sender: mpsc::unbounded_channel().0, history: None });
    let identity = PeerIdentity { cluster: CLUSTER, member: US, incarnation: Incarnation(1) };
    let transport = PeerTransport::start(&config, &links, identity, &members, Vec::new(), &inbox);

    let (mut hanging, _) = peer.accept().await.expect("the first attempt");
    let tls = TlsServer::open(&options).ok();
    let listener = PeerListener { listener: peer.into(), tls };
    let _peer = member_linked(listener, &links, PEER, &members);
    let closed = tokio::time::timeout(PATIENCE, hanging.read_to_end(&mut Vec::new())).await.is_ok();
    assert!(closed, "no later attempt replaced the first one");
    assert_eq!(transport.connected(), [PEER]);
}
