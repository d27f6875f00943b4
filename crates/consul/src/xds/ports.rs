//! Opens the ports for gRPC.

use std::io;
use std::path::Path;

use quorate_net::socket::Listener;
use quorate_net::tls::TlsServer;
use quorate_net::url::Url;

use crate::settings::{GrpcPort, Settings};

/// An open port for gRPC. Pass its requests to [`crate::Consul::answer_grpc`].
#[non_exhaustive]
pub struct GrpcListener {
    /// The bound socket.
    pub listener: Listener,
    /// `None` without TLS.
    pub tls: Option<TlsServer>,
}

/// The numbers of the ports that did open.
#[derive(Clone, Copy, Default)]
pub(crate) struct OpenPorts {
    pub(crate) plain: Option<i32>,
    pub(crate) secure: Option<i32>,
}

impl OpenPorts {
    pub(crate) async fn open(
        &mut self,
        settings: &Settings,
        data_directory: &Path,
    ) -> Vec<GrpcListener> {
        let mut listeners = Vec::new();
        for GrpcPort { url, tls, number } in settings.grpc_ports(data_directory) {
            match bind(settings, &url).await {
                Ok(listener) => {
                    tracing::info!(%url, "serving xDS");
                    let noted = if tls.is_some() { &mut self.secure } else { &mut self.plain };
                    *noted = Some(number);
                    listeners.push(GrpcListener { listener, tls });
                }
                Err(error) => tracing::warn!(%url, %error, "a port for gRPC stays closed"),
            }
        }
        listeners
    }
}

async fn bind(settings: &Settings, url: &Url) -> io::Result<Listener> {
    let listener = Listener::bind(url).await?;
    if let Some(path) = url.socket_path() {
        settings.unix_sockets.apply(path)?;
    }
    Ok(listener)
}
