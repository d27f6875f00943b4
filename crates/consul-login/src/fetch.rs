//! Fetches an issuer's keys, from a key set's URL or by OIDC discovery.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{Request, Uri, header};
use http_body_util::{BodyExt as _, Empty, LengthLimitError, Limited};
use quorate_consul_agent::probes::web::{add_authority, address, resolve};
use quorate_net::socket::Socket;
use quorate_net::tls::{ClientTlsOptions, TlsClient};
use quorate_net::url::Url;
use quorate_process::http_client::{Client, Connection, Reuse, with_causes};
use serde::Deserialize;
use thiserror::Error;
use tokio::time::timeout;
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

use crate::keys::{KEYS_MAX, KeySet};

/// For all requests of one fetch together.
const FETCH_TIME_MAX: Duration = Duration::from_secs(5);
const DOCUMENT_BYTES_MAX: usize = 512 << 10;
const REDIRECTS_MAX: usize = 5;
const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

/// Why an issuer's keys are not available. No message has the URL, which can contain a password.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum FetchError {
    #[error("the URL must begin with http:// or https://")]
    Url,
    #[error("the CA certificate must be in PEM")]
    Authority,
    #[error("{0}")]
    Request(String),
    #[error("the issuer did not answer within {FETCH_TIME_MAX:?}")]
    Timeout,
    #[error(
        "the discovery document needs an issuer and a jwks_uri, which must not change from https to http"
    )]
    Discovery,
    #[error("the URL must equal the issuer in the discovery document, which is \"{0:.200}\"")]
    OtherIssuer(String),
    #[error("the answer is not a JSON Web Key Set with at most {KEYS_MAX} keys")]
    KeySet,
    #[error("too many logins wait for the issuer")]
    Busy,
}

impl From<io::Error> for FetchError {
    fn from(error: io::Error) -> Self {
        Self::Request(error.to_string())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protocol {
    Jwks,
    Discovery,
}

impl Protocol {
    /// The setting with the URL.
    pub(crate) fn setting(self) -> &'static str {
        match self {
            Self::Jwks => "JWKSURL",
            Self::Discovery => "OIDCDiscoveryURL",
        }
    }
}

/// The place where an issuer publishes its keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RemoteKeys {
    pub(crate) protocol: Protocol,
    pub(crate) url: String,
    /// Certificates in PEM; empty for those of the system.
    pub(crate) authorities: String,
}

impl RemoteKeys {
    pub(crate) async fn fetch(&self) -> Result<KeySet, FetchError> {
        let tls = self.tls()?;
        let client = Client::new(Reuse::NEVER, move |server| connect(server, tls.clone()));
        let requests = async {
            let url = match self.protocol {
                Protocol::Jwks => address(&self.url).ok_or(FetchError::Url)?,
                Protocol::Discovery => self.discover(&client).await?,
            };
            Ok::<_, FetchError>(download(&client, url).await?)
        };
        let text = timeout(FETCH_TIME_MAX, requests).await.map_err(|_| FetchError::Timeout)??;
        KeySet::from_jwks(&text).ok_or(FetchError::KeySet)
    }

    /// Finds the URL of the key set.
    async fn discover(&self, client: &Client) -> Result<Uri, FetchError> {
        #[derive(Deserialize)]
        struct Provider {
            issuer: String,
            jwks_uri: String,
        }
        let url = format!("{}{DISCOVERY_PATH}", self.url.trim_end_matches('/'));
        let url = address(&url).ok_or(FetchError::Url)?;
        let text = download(client, url.clone()).await?;
        let Provider { issuer, jwks_uri } =
            serde_json::from_slice(&text).map_err(|_| FetchError::Discovery)?;
        if issuer != self.url {
            return Err(FetchError::OtherIssuer(issuer));
        }
        address(&jwks_uri).filter(|keys| !is_downgrade(&url, keys)).ok_or(FetchError::Discovery)
    }

    fn tls(&self) -> Result<Option<TlsClient>, FetchError> {
        if self.authorities.is_empty() {
            return Ok(None);
        }
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(self.authorities.as_bytes()) {
            let certificate = certificate.map_err(|_| FetchError::Authority)?;
            roots.add(certificate).map_err(|_| FetchError::Authority)?;
        }
        let client = TlsClient::trusting(self.protocol.setting(), Arc::new(roots));
        client.map(Some).map_err(|_| FetchError::Authority)
    }
}

fn is_secure(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

/// Whether a link leads from HTTPS to plain HTTP.
fn is_downgrade(from: &Uri, to: &Uri) -> bool {
    is_secure(from) && !is_secure(to)
}

/// Without `tls`, trusts the authorities of the system.
async fn connect(server: Uri, tls: Option<TlsClient>) -> io::Result<Connection> {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = server.port_u16().unwrap_or(if is_secure(&server) { 443 } else { 80 });
    let socket = Socket::connect(&Url::new(host, port)).await?;
    if !is_secure(&server) {
        return Ok(Connection::to_server(socket));
    }
    let read_authorities = || TlsClient::for_check(ClientTlsOptions::default(), Some("http/1.1"));
    let tls = match tls {
        Some(tls) => tls,
        None => tokio::task::spawn_blocking(read_authorities).await?.map_err(io::Error::other)?,
    };
    Ok(Connection::to_server(tls.connect(host, socket).await?))
}

/// Follows redirects, except from HTTPS to HTTP.
async fn download(client: &Client, mut url: Uri) -> io::Result<Bytes> {
    for _ in 0..=REDIRECTS_MAX {
        let request = Request::get(&url).header(header::USER_AGENT, "Quorate");
        let mut request = request.body(Empty::<Bytes>::new()).map_err(io::Error::other)?;
        add_authority(request.headers_mut(), &url)?;
        let (head, body) = client.send(request).await?.into_parts();
        if head.status.is_redirection()
            && let Some(location) = head.headers.get(header::LOCATION)
        {
            let next = resolve(&url, &String::from_utf8_lossy(location.as_bytes()));
            let next = next.filter(|next| !is_downgrade(&url, next));
            url = next.ok_or_else(|| io::Error::other("a redirect is invalid, or drops TLS"))?;
            continue;
        }
        if !head.status.is_success() {
            return Err(io::Error::other(format!("the answer has status {}", head.status)));
        }
        return match Limited::new(body, DOCUMENT_BYTES_MAX).collect().await {
            Ok(document) => Ok(document.to_bytes()),
            Err(error) if error.is::<LengthLimitError>() => {
                Err(io::Error::other(format!("the answer exceeds {DOCUMENT_BYTES_MAX} bytes")))
            }
            Err(error) => Err(with_causes(&*error)),
        };
    }
    Err(io::Error::other(format!("more than {REDIRECTS_MAX} redirects")))
}
