use std::sync::Arc;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio_rustls::rustls::client::UnbufferedClientConnection as Client;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::server::UnbufferedServerConnection as Server;
use tokio_rustls::rustls::{CipherSuite, ClientConfig, HandshakeKind, ServerConfig, crypto};

use super::*;
use crate::credentials::{CertificateError, Credentials};
use crate::test_authority::Authority;

fn sockets() -> [Socket; 2] {
    <[_; 2]>::from(UnixStream::pair().unwrap()).map(Socket::from)
}

fn client(config: &Arc<ClientConfig>) -> Client {
    Client::new(config.clone(), "web".try_into().unwrap()).unwrap()
}

fn server(credentials: &Credentials) -> Server {
    Server::new(credentials.server.clone()).unwrap()
}

/// Returns the data in `wire`, which arrives in pieces of this length.
fn deliver(
    records: &mut Records<impl Side>,
    wire: &[u8],
    piece: usize,
    replies: &mut Vec<u8>,
) -> io::Result<Vec<u8>> {
    let mut plain = Vec::new();
    for piece in wire.chunks(piece) {
        let mut input = [&records.incomplete, piece].concat();
        let length = records.open(&mut input, replies)?;
        plain.extend_from_slice(&input[..length]);
    }
    Ok(plain)
}

fn seal(records: &mut Records<impl Side>, data: &[u8]) -> Vec<u8> {
    let (mut buffer, mut frames) = ([data, &[0]].concat(), Vec::new());
    let pieces = records.seal(&mut buffer, data.len(), &mut frames).unwrap();
    pieces.iter().flat_map(|piece| piece.to_vec()).collect()
}

fn hello(client: &mut Records<Client>) -> Vec<u8> {
    let mut hello = Vec::new();
    client.open(&mut [], &mut hello).unwrap();
    hello
}

pub(super) fn connect(
    caller: &Arc<ClientConfig>,
    web: &Credentials,
) -> (Records<Client>, Records<Server>) {
    let (mut client, mut server) = (Records::new(client(caller)), Records::new(server(web)));
    let mut to_server = hello(&mut client);
    while !to_server.is_empty() {
        let mut to_client = Vec::new();
        deliver(&mut server, &std::mem::take(&mut to_server), 7, &mut to_client).unwrap();
        deliver(&mut client, &to_client, 7, &mut to_server).unwrap();
    }
    (client, server)
}

#[test]
fn messages_and_records_may_be_split_anywhere() {
    let web = Authority::new().credentials("web");
    let mut caller = web.new_client();
    // Each message of the handshake then spans several records.
    Arc::make_mut(&mut caller).max_fragment_size = Some(40);
    let (mut client, mut server) = connect(&caller, &web);
    let data = Vec::from_iter(0..=99);
    for piece in 1..200 {
        let wire = [seal(&mut client, &data[..9]), seal(&mut client, &data[9..])].concat();
        assert_eq!(deliver(&mut server, &wire, piece, &mut Vec::new()).unwrap(), data);
        assert_eq!(server.incomplete.capacity(), 0);
    }
}

#[test]
fn a_changed_record_is_refused_with_an_alert() {
    let web = Authority::new().credentials("web");
    let (mut client, mut server) = connect(&web.new_client(), &web);
    let (mut wire, mut alert) = (seal(&mut client, b"data"), Vec::new());
    wire[6] ^= 1;
    assert!(deliver(&mut server, &wire, 99, &mut alert).is_err());
    let error = deliver(&mut client, &alert, 99, &mut Vec::new()).unwrap_err();
    assert!(error.to_string().contains("BadRecordMac"), "{error}");
}

#[test]
fn a_session_outlives_neither_its_certificate_nor_the_credentials() {
    let authority = Authority::new();
    let (caller, web) = (authority.credentials("app").new_client(), authority.credentials("web"));
    let suite = connect(&caller, &web).1.agreed.unwrap().suite.unwrap();
    assert_eq!(suite, CipherSuite::TLS13_AES_128_GCM_SHA256);

    let resumed = connect(&caller, &web).1.agreed.unwrap();
    assert_eq!(resumed.kind, Some(HandshakeKind::Resumed));
    let chain = &resumed.certificates;
    let peer = web.identify(chain, UnixTime::now()).unwrap();
    assert_eq!(peer.id.service, "app");
    let later = UnixTime::since_unix_epoch(Duration::from_secs(peer.expiry + 1));
    assert!(matches!(web.identify(chain, later), Err(CertificateError::Expired)));

    let renewed = connect(&caller, &authority.credentials("web")).1.agreed.unwrap();
    assert_eq!(renewed.kind, Some(HandshakeKind::Full));
}

/// Returns the application's end of a tunnel.
fn relayed(peer: Socket, side: impl Side + Send + 'static) -> Socket {
    let [outer, inner] = sockets();
    tokio::spawn(async { Tunnel::handshake(peer, side).await.unwrap().relay(inner).await });
    outer
}

#[tokio::test]
async fn each_direction_fills_up_and_ends_by_itself() {
    let (web, [near, far]) = (Authority::new().credentials("web"), sockets());
    let (mut reader, mut writer) = tokio::io::split(relayed(near, client(&web.new_client())));
    let mut callee = relayed(far, server(&web));
    let data = Vec::from_iter(0..=250).repeat(8000);
    let (mut request, mut answer) = (Vec::new(), Vec::new());
    let call = async {
        writer.write_all(&data).await?;
        writer.shutdown().await
    };
    let serve = async {
        // The request is stuck in full buffers meanwhile.
        callee.write_all(&data).await?;
        callee.read_to_end(&mut request).await?;
        callee.write_all(b"end").await?;
        callee.shutdown().await
    };
    tokio::try_join!(call, serve, reader.read_to_end(&mut answer)).unwrap();
    assert!(request == data && answer.strip_suffix(b"end") == Some(&data));
}

#[tokio::test]
async fn rustls_agrees_for_each_suite_and_length_and_across_changes_of_keys() {
    let web = Authority::new().credentials("web");
    let suites = crypto::ring::ALL_CIPHER_SUITES.iter();
    for &suite in suites.filter(|suite| !format!("{suite:?}").contains("RSA")) {
        #[expect(
            deprecated,
            reason = "the provider with post-quantum keys needs a large C library"
        )]
        let mut provider = crypto::ring::default_provider();
        provider.cipher_suites = vec![suite];
        let mut config = ServerConfig::builder_with_provider(provider.into())
            .with_protocol_versions(&[suite.version()])
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(web.server.cert_resolver.clone());
        config.enable_secret_extraction = true;
        let [near, far] = sockets();
        let (mut reader, mut writer) =
            tokio::io::split(relayed(far, Server::new(config.into()).unwrap()));
        tokio::spawn(async move {
            tokio::io::copy_buf(&mut BufReader::with_capacity(1 << 20, &mut reader), &mut writer)
                .await
        });
        let connector = tokio_rustls::TlsConnector::from(web.new_client());
        let mut caller = connector.connect("web".try_into().unwrap(), near).await.unwrap();
        for length in [1, 1024, 1025, 16383, 16384, 16385, 32768, 100_000] {
            assert_eq!(caller.get_mut().1.refresh_traffic_keys().is_ok(), suite.tls13().is_some());
            let (data, mut echo) = (Vec::from_iter(0..=250).repeat(400), vec![0; length]);
            caller.write_all(&data[..length]).await.unwrap();
            caller.flush().await.unwrap();
            caller.read_exact(&mut echo).await.unwrap();
            assert!(echo == data[..length], "{suite:?}, {length} bytes");
        }
        caller.shutdown().await.unwrap();
        assert_eq!(caller.read(&mut [0]).await.unwrap(), 0);
    }
}

#[tokio::test]
async fn a_failed_write_passes_on_the_last_words_but_no_orderly_end() {
    for last_words in ["", "too large"] {
        let (web, [near, far]) = (Authority::new().credentials("web"), sockets());
        let connector = tokio_rustls::TlsConnector::from(web.new_client());
        let connected = connector.connect("web".try_into().unwrap(), near);
        let (mut caller, mut tunnel) =
            tokio::try_join!(connected, Tunnel::handshake(far, server(&web))).unwrap();
        let [mut callee, application] = sockets();
        caller.write_all(b"request").await.unwrap();
        callee.write_all(last_words.as_bytes()).await.unwrap();
        drop(callee);
        tunnel.peer.peek().await.unwrap();
        application.peek().await.unwrap();
        assert!(tunnel.relay(application).await.is_err());
        drop(tunnel);
        let mut received = Vec::new();
        assert!(caller.read_to_end(&mut received).await.is_err());
        assert_eq!(received, last_words.as_bytes());
    }
}

#[test]
fn fuzz_first_bytes_of_a_caller() {
    let web = Authority::new().credentials("web");
    let sample = hello(&mut Records::new(client(&web.new_client())));
    quorate_fuzz::fuzz(10, &[sample], |input| {
        deliver(&mut Records::new(server(&web)), input, 64, &mut Vec::new()).is_ok()
    });
}
