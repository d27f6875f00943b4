//! Opens the ports for gRPC.

use std::io;
use std::path::Path;

use quorate_net::socket::Listener;
use quorate_net::tls::{TlsServer, with_own_certificate};
use quorate_net::url::Url;

use crate::StartError;
use crate::settings::{GrpcPort, Settings};

/// An open port for gRPC. Pass its requests to [`crate::Consul::answer_grpc`].
#[non_exhaustive]
pub struct GrpcListener {
    /// The bound socket.
    pub listener: Listener,
    /// `None` without TLS.
    pub tls: Option<TlsServer>,
}

/// The numbers of the ports that are open.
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
    ) -> Result<Vec<GrpcListener>, StartError> {
        let mut listeners = Vec::new();
        for GrpcPort { urls, tls, number } in settings.grpc_ports()? {
            let mut bound = Vec::new();
            for url in &urls {
                let failed = |error| StartError::GrpcPort { url: url.clone(), error };
                bound.push(bind(settings, url).await.map_err(failed)?);
            }
            // Only now, because it can write a certificate.
            let open =
                |given| TlsServer::open(&with_own_certificate(&given, data_directory, &urls)?);
            let tls = tls.map(open).transpose().map_err(StartError::GrpcTls)?;
            let noted = if tls.is_some() { &mut self.secure } else { &mut self.plain };
            *noted = Some(number);
            urls.iter().for_each(|url| tracing::info!(%url, "serving xDS"));
            listeners.extend(
                bound.into_iter().map(|listener| GrpcListener { listener, tls: tls.clone() }),
            );
        }
        Ok(listeners)
    }
}

async fn bind(settings: &Settings, url: &Url) -> io::Result<Listener> {
    let listener = Listener::bind(url).await?;
    if let Some(path) = url.socket_path() {
        settings.unix_sockets.apply(path)?;
    }
    Ok(listener)
}
