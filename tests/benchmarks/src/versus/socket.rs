//! The connections of the light clients, with or without TLS.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// With such a buffer, a client needs few system calls for a long answer.
pub(super) const LIST_READ_BYTES: usize = 128 << 10;

pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

pub(super) async fn plain(address: &str) -> Result<TcpStream> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

/// Expects a certificate for `localhost`. The `protocol` is a name of ALPN.
pub(super) async fn tls(
    address: &str,
    authority: &Path,
    protocol: &str,
) -> Result<Box<dyn Socket>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(authority)?)?;
    #[expect(deprecated, reason = "the build has only one provider to choose from")]
    let mut config = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    // rustls reads in small pieces.
    let socket = BufReader::with_capacity(LIST_READ_BYTES, plain(address).await?);
    let connector = TlsConnector::from(Arc::new(config));
    Ok(Box::new(connector.connect("localhost".try_into()?, socket).await?))
}
