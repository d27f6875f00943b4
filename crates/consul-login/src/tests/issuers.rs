//! Fetches keys from an issuer with TLS.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use super::samples;
use crate::KeyCache;
use crate::fetch::{Protocol, RemoteKeys};

struct Site {
    url: String,
    certificate: String,
    requests: Arc<AtomicUsize>,
}

fn response(url: &str, path: &str) -> String {
    let plain = url.replace("https", "http");
    let provider = |issuer: &str, keys: &str| {
        format!("200\r\n\r\n{}", json!({"issuer": issuer, "jwks_uri": format!("{keys}/moved")}))
    };
    match path {
        "/keys" => format!("200\r\n\r\n{}", json!({"keys": [samples()[0].jwk]})),
        "/many" => format!("200\r\n\r\n{}", json!({"keys": vec![0; 129]})),
        "/long" => format!("200\r\n\r\n{}", " ".repeat(600_000)),
        "/cut" => format!("200\r\nContent-Length: 99\r\n\r\n{}", json!({"keys": []})),
        "/moved" => "302\r\nLocation: keys\r\n\r\n".to_owned(),
        "/loop" => "302\r\nLocation: loop\r\n\r\n".to_owned(),
        "/plain" => format!("302\r\nLocation: {plain}/keys\r\n\r\n"),
        "/.well-known/openid-configuration" => provider(url, url),
        "/plain/.well-known/openid-configuration" => provider(&format!("{url}/plain"), &plain),
        _ => "404\r\n\r\n".to_owned(),
    }
}

impl Site {
    async fn start() -> Self {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = made.signing_key.serialize_der().try_into().unwrap();
        #[expect(deprecated, reason = "the build has only one provider to choose from")]
        let config = ServerConfig::builder()
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key);
        let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let site =
            Self { url: url.clone(), certificate: made.cert.pem(), requests: Arc::default() };
        let requests = Arc::clone(&site.requests);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).unwrap();
                let Ok(stream) = acceptor.accept(stream).await else { continue };
                let (mut stream, mut head) = (BufReader::new(stream), String::new());
                while stream.read_line(&mut head).await.is_ok_and(|bytes| bytes > 2) {}
                requests.fetch_add(1, Ordering::Relaxed);
                let response = response(&url, head.split(' ').nth(1).unwrap());
                let _ = stream.write_all(format!("HTTP/1.1 {response}").as_bytes()).await;
                let _ = stream.shutdown().await;
            }
        });
        site
    }

    fn remote(&self, protocol: Protocol, path: &str) -> RemoteKeys {
        RemoteKeys { protocol, url: self.url.clone() + path, authorities: self.certificate.clone() }
    }
}

#[tokio::test]
async fn a_fetch_is_bounded_and_keeps_to_verified_tls() {
    let site = Site::start().await;
    assert_eq!(site.remote(Protocol::Discovery, "").fetch().await.unwrap().0.len(), 1);
    let trusting = |authorities| RemoteKeys { authorities, ..site.remote(Protocol::Jwks, "/keys") };
    for (remote, expected) in [
        (site.remote(Protocol::Jwks, "/none"), "status 404"),
        (site.remote(Protocol::Jwks, "/many"), "at most 128 keys"),
        (site.remote(Protocol::Jwks, "/long"), "exceeds 524288 bytes"),
        (site.remote(Protocol::Jwks, "/cut"), "end of file"),
        (site.remote(Protocol::Jwks, "/loop"), "5 redirects"),
        (site.remote(Protocol::Jwks, "/plain"), "drops TLS"),
        (site.remote(Protocol::Discovery, "/plain"), "from https to http"),
        (site.remote(Protocol::Discovery, "/"), "must equal the issuer"),
        (trusting(Site::start().await.certificate), "invalid peer certificate"),
        (trusting("no PEM".to_owned()), "must be in PEM"),
    ] {
        let error = remote.fetch().await.err().expect(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn logins_share_their_fetches() {
    let (site, cache, mut logins) = (Site::start().await, KeyCache::default(), JoinSet::new());
    for _ in 0..20 {
        let issuer = cache.issuer(&site.remote(Protocol::Jwks, "/keys"));
        logins.spawn(async move { issuer.current_keys().await.unwrap().0.len() });
    }
    assert_eq!(logins.join_all().await, [1; 20]);
    // A login that arrives during the first fetch needs a second.
    assert!(site.requests.load(Ordering::Relaxed) <= 2);
}
