//! Reads HTTP pages of a member on the connection for gRPC.

use std::time::{Duration, SystemTime};

use http_body_util::{BodyExt as _, Limited};
use quorate_net::socket::Socket;
use quorate_net::url::Url;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::codegen::Service as _;
use tonic::codegen::http::{Request, header};

use super::{Client, Endpoint};

/// The longest page that is read. The metrics of a member have about 128 KiB.
const PAGE_BYTES_MAX: usize = 8 << 20;

/// A page of a member.
#[derive(Clone, Debug)]
pub struct HttpPage {
    pub text: String,
    /// The member's time when it answered.
    pub date: Option<SystemTime>,
}

impl Client {
    /// Reads a page; `None` if the member does not serve it in time.
    pub async fn page(&self, endpoint: &Endpoint, path: &str) -> Option<HttpPage> {
        let limit = Duration::from_millis(self.config.request_timeout_ms);
        timeout(limit, self.read_page(endpoint, path)).await.ok()?
    }

    async fn read_page(&self, endpoint: &Endpoint, path: &str) -> Option<HttpPage> {
        let mut channel = self.connect(endpoint).await.ok()?;
        std::future::poll_fn(|context| channel.poll_ready(context)).await.ok()?;
        let request = Request::get(path).body(Body::empty()).ok()?;
        let answer = channel.call(request).await.ok()?;
        if !answer.status().is_success() {
            return None;
        }
        let date = answer.headers().get(header::DATE).and_then(|date| date.to_str().ok());
        let date = date.and_then(|date| httpdate::parse_http_date(date).ok());
        let bytes = Limited::new(answer.into_body(), PAGE_BYTES_MAX).collect().await.ok()?;
        let text = String::from_utf8_lossy(&bytes.to_bytes()).into_owned();
        Some(HttpPage { text, date })
    }

    /// When the certificate of a member expires, in seconds since 1970. `None` without TLS.
    pub async fn certificate_expires(&self, endpoint: &Endpoint) -> Option<i64> {
        let tls = self.tls.as_ref().filter(|_| endpoint.is_secure())?;
        let url = Url::parse(endpoint.as_str()).ok()?;
        let limit = Duration::from_millis(self.config.connect_timeout_ms);
        let connect = async { tls.connect(url.host(), Socket::connect(&url).await?).await };
        timeout(limit, connect).await.ok()?.ok()?.peer_certificate_expires()
    }
}
