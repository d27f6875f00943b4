//! A listening port with optional TLS, and a limit on the connections that it serves.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_net::rate_limit::RateLimit;
use quorate_net::socket::{self, Listener, Socket};
use quorate_net::tls::{Stream, TlsOptions, TlsServer};
use tokio::task::JoinHandle;

use crate::address::Address;
use crate::error::NodeError;

/// A further connection closes the oldest, so silent clients cannot block the port.
const CONNECTIONS_MAX: usize = 128;
/// The pause after a failure to accept, which usually means that descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct Port {
    listener: Listener,
    tls: Option<TlsServer>,
}

/// A connection before its TLS handshake.
pub(crate) struct Visitor {
    pub(crate) from: socket::Address,
    socket: Socket,
    tls: Option<TlsServer>,
}

impl Port {
    pub(crate) async fn bind(
        flag: &'static str,
        address: &Address,
        tls: Option<&TlsOptions>,
    ) -> Result<Self, NodeError> {
        let tls = tls.map(TlsServer::open).transpose()?;
        if tls.is_none() && !address.is_loopback() {
            tracing::warn!("--insecure: {flag} {address} has no encryption or authentication");
        }
        let failed = |error| NodeError::Listen { flag, address: address.clone(), error };
        Ok(Self { listener: Listener::bind(address.url()).await.map_err(failed)?, tls })
    }

    /// Spawns a task for each connection. Never returns.
    pub(crate) async fn serve<S: Clone, F>(self, state: S, handle: fn(S, Visitor) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (mut tasks, failures) = (VecDeque::<JoinHandle<()>>::new(), RateLimit::default());
        loop {
            match self.listener.accept().await {
                Ok((socket, from)) => {
                    tasks.retain(|task| !task.is_finished());
                    if tasks.len() == CONNECTIONS_MAX {
                        tasks.pop_front().expect("it is full").abort();
                    }
                    let visitor = Visitor { from, socket, tls: self.tls.clone() };
                    tasks.push_back(tokio::spawn(handle(state.clone(), visitor)));
                }
                Err(error) => {
                    if failures.report().is_some() {
                        tracing::warn!("cannot accept connections: {error}");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

impl Visitor {
    pub(crate) async fn into_stream(self) -> std::io::Result<Stream> {
        self.socket.send_at_once()?;
        match self.tls {
            Some(tls) => tls.accept(self.socket).await,
            None => Ok(Stream::Plain(self.socket)),
        }
    }
}
