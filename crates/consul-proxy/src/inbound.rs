//! Carries a connection from another service to the application, if the intentions allow it.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use quorate_consul_client::{Client, Request};
use quorate_consul_mesh::Callers;
use quorate_net::socket::{Address, Socket};
use thiserror::Error;
use tokio::time::timeout;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::server::UnbufferedServerConnection;

use crate::admission::{Count, Counted, Handshakes};
use crate::credentials::{CertificateError, Credentials};
use crate::following::{Followed, Renewal, Subject, json};
use crate::plan::Public;
use crate::tunnel::Tunnel;
use crate::warning::Warning;

#[derive(Debug, Error)]
enum Refusal {
    #[error("{0}")]
    Handshake(io::Error),
    #[error("no TLS handshake within handshake_timeout_ms")]
    Slow,
    #[error("its TLS handshake was the oldest of too many")]
    Displaced,
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error("the intentions are unknown: check the agent, and that the token has service:write")]
    UnknownIntentions,
    #[error("{caller:?} may not call this service: {reason}")]
    Denied { caller: String, reason: String },
    #[error("at max_inbound_connections")]
    Full,
    #[error("cannot reach the application at {address}: {cause}")]
    Application { address: String, cause: io::Error },
}

#[derive(Default)]
struct Warnings {
    certificate: Warning,
    handshake: Warning,
    intentions: Warning,
    denied: Warning,
    full: Warning,
    application: Warning,
}

pub(crate) fn follow_callers(client: &Client, service: &str) -> Followed<Callers> {
    let name = format!("the intentions of {service:?}");
    let request = Request::get("agent/connect/callers").segment(service);
    Subject { name, request, renewal: Renewal::BlockingWhilePermitted }.follow(client, json)
}

/// What the connections of the public listener share.
pub(crate) struct Inbound {
    pub(crate) public: Public,
    credentials: Followed<Credentials>,
    callers: Followed<Callers>,
    warnings: Warnings,
}

struct Admitted {
    tunnel: Tunnel<UnbufferedServerConnection>,
    application: Socket,
    counted: Counted,
    caller: String,
}

impl Inbound {
    pub(crate) fn new(
        credentials: Followed<Credentials>,
        callers: Followed<Callers>,
        public: Public,
    ) -> Self {
        Self { public, credentials, callers, warnings: Warnings::default() }
    }

    /// `open` counts the admitted connections of the port.
    pub(crate) async fn serve(
        &self,
        socket: Socket,
        from: &Address,
        open: &Count,
        handshakes: &Handshakes,
    ) {
        // Boxed, so that an open connection does not keep the memory of its setup.
        let Admitted { mut tunnel, application, counted: _counted, caller } =
            match Box::pin(self.admit(socket, open, handshakes)).await {
                Ok(admitted) => admitted,
                Err(refusal) => return self.report(from, &refusal),
            };
        // With a waker of its own, so that traffic takes no lock that all connections share.
        let mut denial = FuturesUnordered::from_iter([self.until_denied(&caller)]);
        if let Err(broken) = tunnel.relay_until(application, denial.select_next_some()).await {
            tracing::debug!("the connection from {from} broke: {}", broken.cause);
        }
    }

    /// Unknown intentions close nothing: a replaced token must not end the calls in progress.
    async fn until_denied(&self, caller: &str) -> io::Error {
        let mut callers = self.callers.clone();
        while callers.catch_up().is_none_or(|callers| callers.allows(caller)) {
            callers.changed().await;
        }
        self.warnings
            .denied
            .log(format_args!("closed a connection: {caller:?} may no longer call this service"));
        ErrorKind::PermissionDenied.into()
    }

    async fn admit(
        &self,
        socket: Socket,
        open: &Count,
        handshakes: &Handshakes,
    ) -> Result<Admitted, Refusal> {
        let handshake = timeout(self.public.handshake_timeout, async {
            let credentials = self.credentials.known().await;
            let side = UnbufferedServerConnection::new(Arc::clone(&credentials.server));
            Ok((Tunnel::handshake(socket, side.map_err(io::Error::other)?).await?, credentials))
        });
        let outcome = handshakes.run(handshake).await.ok_or(Refusal::Displaced)?;
        let (tunnel, credentials) =
            outcome.map_err(|_| Refusal::Slow)?.map_err(Refusal::Handshake)?;

        let peer = credentials.identify(tunnel.peer_certificates(), UnixTime::now());
        let connected = async {
            let caller = peer?.id.service;
            self.authorize(&caller)?;
            let counted = open.admit(self.public.connections_max).ok_or(Refusal::Full)?;
            Ok((self.connect().await?, counted, caller))
        };
        match connected.await {
            Ok((application, counted, caller)) => {
                Ok(Admitted { tunnel, application, counted, caller })
            }
            Err(refusal) => {
                tunnel.refuse();
                Err(refusal)
            }
        }
    }

    fn authorize(&self, caller: &str) -> Result<(), Refusal> {
        let callers = self.callers.latest().ok_or(Refusal::UnknownIntentions)?;
        if callers.allows(caller) {
            return Ok(());
        }
        Err(Refusal::Denied { reason: callers.decide(caller).reason, caller: caller.to_owned() })
    }

    async fn connect(&self) -> Result<Socket, Refusal> {
        let Public { application, connect_timeout, .. } = &self.public;
        let connected = timeout(*connect_timeout, Socket::connect(application)).await;
        connected.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|cause| {
            Refusal::Application { address: application.address().to_string(), cause }
        })
    }

    fn report(&self, from: &Address, refusal: &Refusal) {
        let warning = match refusal {
            // Each TCP health check ends like this.
            Refusal::Handshake(cause) if cause.kind() != ErrorKind::InvalidData => {
                return tracing::debug!("the connection from {from} ended: {cause}");
            }
            Refusal::Handshake(_) | Refusal::Certificate(_) => &self.warnings.certificate,
            Refusal::Slow | Refusal::Displaced => &self.warnings.handshake,
            Refusal::UnknownIntentions => &self.warnings.intentions,
            Refusal::Denied { .. } => &self.warnings.denied,
            Refusal::Full => &self.warnings.full,
            Refusal::Application { .. } => &self.warnings.application,
        };
        warning.log(format_args!("refused a connection from {from}: {refusal}"));
    }
}
