//! Opens a link, and sends requests on it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use quorate_net::socket::Socket;
use quorate_net::tls::{PeerCertificate, Stream, TlsClient, explain};
use quorate_net::url::Url;
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;

use crate::entrance::Rejection;
use crate::{CONNECTION_WINDOW, Mode, PREAMBLE, STREAM_WINDOW};

/// A link with open requests ends if the server answers no ping for this long.
const SILENCE_MAX: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub enum Protection {
    Plain,
    /// With the certificates of an authority.
    Certificates(TlsClient),
    /// With a key that all know.
    SharedKey(TlsClient),
}

#[derive(Debug, Error)]
pub enum LinkError {
    /// The network or TLS failed.
    #[error("{}", explain(.0))]
    Socket(#[from] io::Error),
    /// The server does not accept this protection.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// Another program listens there.
    #[error("it is no server of `quorate consul agent`, or is starting")]
    Foreign,
    /// The link broke. A request may have had an effect.
    #[error("the connection broke: {0}")]
    Broken(#[from] hyper::Error),
    /// The link was closed on this side. A request may have had an effect.
    #[error("the server stopped answering")]
    Abandoned,
}

/// An open link. Cheap to clone; it ends with its last copy and request.
#[derive(Clone, Debug)]
pub struct Connection {
    sender: SendRequest<Body>,
    abandoned: watch::Sender<bool>,
    certificate: Option<Arc<PeerCertificate>>,
}

impl Connection {
    /// Connects to the host and port of a URL. Has no timeout.
    ///
    /// # Errors
    /// See [`LinkError`].
    pub async fn open(url: &Url, protection: &Protection) -> Result<Self, LinkError> {
        Self::over(Socket::connect(url).await?, url, protection).await
    }

    /// As [`Connection::open`], on a socket that is connected to the URL.
    ///
    /// # Errors
    /// See [`LinkError`].
    pub async fn over(
        mut socket: Socket,
        url: &Url,
        protection: &Protection,
    ) -> Result<Self, LinkError> {
        let (mode, tls) = match protection {
            Protection::Plain => (Mode::Plain, None),
            Protection::Certificates(tls) => (Mode::Certificates, Some(tls)),
            Protection::SharedKey(tls) => (Mode::SharedKey, Some(tls)),
        };
        socket.write_all(&[&PREAMBLE[..], &[mode as u8]].concat()).await?;
        match socket.read_u8().await {
            Ok(0) => {}
            Ok(code) => return Err(Rejection::of(code).map_or(LinkError::Foreign, Into::into)),
            Err(_) => return Err(LinkError::Foreign),
        }
        let stream = match tls {
            Some(tls) => tls.connect(url.host(), socket).await?,
            None => Stream::Plain(socket),
        };
        let certificate = stream.peer_certificate().map(Arc::new);
        let (sender, connection) = Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .keep_alive_interval(SILENCE_MAX / 2)
            .keep_alive_timeout(SILENCE_MAX / 2)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .handshake(TokioIo::new(stream))
            .await?;
        tokio::spawn(connection);
        Ok(Self { sender, abandoned: watch::Sender::new(false), certificate })
    }

    /// The verified certificate of the server.
    pub fn certificate(&self) -> Option<&PeerCertificate> {
        self.certificate.as_deref()
    }

    /// Sends a request whose URI has a scheme and an authority, and waits for the head of the answer.
    ///
    /// # Errors
    /// See [`LinkError`].
    pub async fn send(&self, request: Request<Body>) -> Result<Response<Body>, LinkError> {
        let (mut sender, mut abandoned) = (self.sender.clone(), self.abandoned.subscribe());
        tokio::select! {
            response = sender.send_request(request) => Ok(response?.map(Body::new)),
            _ = abandoned.wait_for(|&is_abandoned| is_abandoned) => Err(LinkError::Abandoned),
        }
    }

    /// Ends the requests of all copies that wait for an answer.
    pub fn abandon(&self) {
        self.abandoned.send_replace(true);
    }

    /// Whether a request is certain to fail.
    pub fn is_closed(&self) -> bool {
        self.sender.is_closed() || *self.abandoned.borrow()
    }
}
