//! Accepts links, and passes their requests to a handler.

use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use quorate_net::rate_limit::RateLimit;
use quorate_net::socket::Socket;
use quorate_net::threads::Spawner;
use quorate_net::tls::{PeerCertificate, Stream, TlsServer, explain, is_closed};
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::{CONNECTION_WINDOW, Mode, PREAMBLE, REQUESTS_MAX, STREAM_WINDOW};

/// The time for the handshake, and then again for the guest to be admitted.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// Seconds of silence before TCP probes a caller, whose host may be gone.
const IDLE_PROBE_S: u32 = 15;

/// Why a server does not accept a link. The texts address the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[repr(u8)]
pub enum Rejection {
    /// The caller has a later version of the protocol.
    #[error("the server runs an earlier version: upgrade the servers first")]
    Version = 1,
    /// The server needs TLS with certificates.
    #[error("the server requires TLS: set verify_outgoing and ca_file as on the servers")]
    NeedsCertificates = 2,
    /// The server needs the shared key.
    #[error("the server requires its key: set encrypt as on the servers")]
    NeedsKey = 3,
    /// The server has no such protection.
    #[error(
        "the server lacks the certificate or the key that this agent asks for: compare verify_outgoing and encrypt on both"
    )]
    Unprotected = 4,
}

impl Rejection {
    pub(crate) fn of(code: u8) -> Option<Self> {
        let all = [Self::Version, Self::NeedsCertificates, Self::NeedsKey, Self::Unprotected];
        all.into_iter().find(|rejection| *rejection as u8 == code)
    }
}

/// The other side of a link.
#[derive(Debug)]
pub struct Guest {
    /// The protection of its link.
    pub mode: Mode,
    /// From where it has connected.
    pub address: IpAddr,
    /// Its verified certificate.
    pub certificate: Option<PeerCertificate>,
    is_admitted: AtomicBool,
}

impl Guest {
    /// Lets the link stay. Otherwise it ends ten seconds after its handshake.
    pub fn admit(&self) {
        self.is_admitted.store(true, Ordering::Relaxed);
    }

    /// Whether [`Guest::admit`] was called.
    pub fn is_admitted(&self) -> bool {
        self.is_admitted.load(Ordering::Relaxed)
    }
}

/// The protections that a server accepts. Cheap to clone.
#[derive(Clone)]
pub struct Entrance {
    /// Whether it accepts links without protection.
    pub admits_plain: bool,
    /// Accepts links with certificates.
    pub certificates: Option<TlsServer>,
    /// Accepts links with the shared key.
    pub shared_key: Option<TlsServer>,
}

impl Entrance {
    /// Serves connections, each with one of the permits, until `stopping` is true. Then finishes the
    /// open requests.
    pub async fn serve<Answer>(
        self,
        mut sockets: mpsc::Receiver<std::net::TcpStream>,
        spawner: Spawner,
        permits: Arc<Semaphore>,
        stopping: watch::Receiver<bool>,
        handler: impl Fn(Arc<Guest>, Request<Body>) -> Answer + Clone + Send + Sync + 'static,
    ) where
        Answer: Future<Output = Response<Body>> + Send + 'static,
    {
        let (mut links, warnings) = (JoinSet::new(), Arc::new(RateLimit::default()));
        let mut stop = pin!(stopped(stopping.clone()));
        loop {
            let socket = tokio::select! {
                Some(socket) = sockets.recv() => socket,
                Some(_ended) = links.join_next() => continue,
                () = &mut stop => break,
            };
            let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
                if let Some(unreported) = warnings.report() {
                    tracing::warn!(unreported, "rejected an agent: raise the limit of open files");
                }
                continue;
            };
            let (entrance, warnings) = (self.clone(), Arc::clone(&warnings));
            let (stopping, handler) = (stopping.clone(), handler.clone());
            spawner.spawn(&mut links, async move {
                let (_permit, remote) = (permit, socket.peer_addr().ok());
                match timeout(HANDSHAKE_MAX, entrance.accept(socket)).await {
                    Ok(Ok((stream, guest))) => converse(stream, guest, stopping, handler).await,
                    Ok(Err(error)) if !is_closed(&error) && warnings.report().is_some() => {
                        tracing::warn!(?remote, error = %explain(&error), "rejected an agent");
                    }
                    _ => {}
                }
            });
        }
        drop(sockets);
        while links.join_next().await.is_some() {}
    }

    async fn accept(&self, socket: std::net::TcpStream) -> io::Result<(Stream, Guest)> {
        let address = socket.peer_addr()?.ip().to_canonical();
        let mut socket = Socket::from(TcpStream::from_std(socket)?);
        socket.send_at_once()?;
        socket.probe_when_idle(IDLE_PROBE_S)?;
        let mut preamble = [0; PREAMBLE.len() + 1];
        socket.read_exact(&mut preamble).await?;
        // A member that has started already may call a server that still looks for its cluster.
        if preamble[0] != PREAMBLE[0] {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let verdict = self.judge(&preamble);
        socket.write_u8(verdict.as_ref().map_or_else(|it| *it as u8, |_| 0)).await?;
        let (mode, tls) = verdict.map_err(io::Error::other)?;
        let stream = match tls {
            Some(tls) => tls.accept(socket).await?,
            None => Stream::Plain(socket),
        };
        let certificate = stream.peer_certificate();
        Ok((stream, Guest { mode, address, certificate, is_admitted: AtomicBool::new(false) }))
    }

    fn judge(&self, preamble: &[u8]) -> Result<(Mode, Option<&TlsServer>), Rejection> {
        let offers = [
            (Mode::Plain, self.admits_plain.then_some(None)),
            (Mode::SharedKey, self.shared_key.as_ref().map(Some)),
            (Mode::Certificates, self.certificates.as_ref().map(Some)),
        ];
        let wanted = preamble.strip_prefix(PREAMBLE).ok_or(Rejection::Version)?;
        match offers.into_iter().find(|(mode, _)| [*mode as u8] == wanted) {
            Some((mode, Some(tls))) => Ok((mode, tls)),
            None => Err(Rejection::Version),
            Some((Mode::Plain, _)) if self.shared_key.is_some() => Err(Rejection::NeedsKey),
            Some((Mode::Plain | Mode::SharedKey, _)) if !self.admits_plain => {
                Err(Rejection::NeedsCertificates)
            }
            Some(_) => Err(Rejection::Unprotected),
        }
    }
}

async fn stopped(mut stopping: watch::Receiver<bool>) {
    let _ = stopping.wait_for(|&stops| stops).await;
}

async fn converse<Answer>(
    stream: Stream,
    guest: Guest,
    stopping: watch::Receiver<bool>,
    handler: impl Fn(Arc<Guest>, Request<Body>) -> Answer,
) where
    Answer: Future<Output = Response<Body>> + Send + 'static,
{
    let guest = Arc::new(guest);
    let service = service_fn(|request: Request<Incoming>| {
        let answer = handler(Arc::clone(&guest), request.map(Body::new));
        Box::pin(async move { Ok::<_, !>(answer.await) })
    });
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .max_concurrent_streams(REQUESTS_MAX)
        // An agent cancels all requests of an application that has ended.
        .max_pending_accept_reset_streams(REQUESTS_MAX as usize)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW);
    let mut serving = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let stranger = async {
        sleep(HANDSHAKE_MAX).await;
        if guest.is_admitted() {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        _ = &mut serving => {}
        () = stranger => {}
        () = stopped(stopping) => {
            serving.as_mut().graceful_shutdown();
            let _ = serving.await;
        }
    }
}
