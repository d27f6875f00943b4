//! TLS on the ports for clients and between members: certificates from files, and streams that are
//! either plaintext or TLS.
//!
//! Each connection checks whether the files have changed, and reloads them if so. A renewed
//! certificate therefore needs no restart. If the new files are unusable, the previous certificates
//! stay in use, and a warning is logged once.
//!
//! # Caveats
//!
//! - A trusted certificate proves no host, unless the server has [`TlsServer::checking_hosts`] or
//!   [`TlsServer::verifying_identity`].
//! - TLS 1.2 cannot renew its keys. With AES-GCM, a connection therefore ends with an error after
//!   2^24 records, as RFC 9325 (section 4.4) asks. TLS 1.3 renews them.
//! - Revocation lists are not verified, and their dates are ignored, as in etcd.

mod any_server;
mod broken;
mod certificate;
mod error;
mod files;
pub(crate) mod hosts;
mod options;
mod protocol_server;
mod reloading;
#[cfg(any(test, feature = "self-signed"))]
mod self_signed;
mod stream;
mod suites;
mod unusual;
mod verify;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{
    ClientConfig, DEFAULT_VERSIONS, RootCertStore, ServerConfig, SupportedProtocolVersion,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use any_server::AnyServer;
pub use broken::{explain, is_closed};
use certificate::Usage;
pub use error::TlsError;
use files::CertificateFiles;
pub use files::certificate_expires;
use hosts::HostCheck;
pub use hosts::{Fit, Hosts, Resolver};
pub use options::{ClientTlsOptions, TlsOptions, TlsSide, TlsVersion};
pub use protocol_server::{Accepted, ProtocolServer};
use reloading::Reloading;
#[cfg(any(test, feature = "self-signed"))]
pub use self_signed::{with_own_certificate, with_shared_key};
pub use stream::Stream;
use suites::provider;
use unusual::UnusualVerifier;
use verify::{AllowedNames, ClientCertificates, ClientVerifier, ServerVerifier};
pub use verify::{PeerCertificate, ServerNames};

use crate::audience::Audience;
use crate::socket::Socket;

/// The first byte of a TLS handshake: the type of its record (RFC 8446, section 5.1).
pub const HANDSHAKE_RECORD: u8 = 22;
/// The protocols that a server offers, the preferred one first.
const HTTP_PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// Accepts TLS connections. Cheap to clone.
#[derive(Clone)]
pub struct TlsServer {
    config: Reloading<ServerConfig>,
    proof: Proof,
    members_name: Option<Arc<str>>,
    admits_plain: Option<Arc<AtomicBool>>,
}

/// What the trusted certificate of a calling member must prove.
#[derive(Clone)]
pub(crate) enum Proof {
    Nothing,
    /// It fits one of the member's peer URLs, or the caller's address.
    Host(Arc<HostCheck>),
    /// It fits one of the member's peer URLs.
    Identity,
}

/// Opens TLS connections. Cheap to clone.
#[derive(Clone)]
pub struct TlsClient(Reloading<ClientConfig>);

impl TlsServer {
    /// Loads the certificates.
    ///
    /// # Errors
    /// A file is unusable. The error names its flag.
    pub fn open(options: &TlsOptions) -> Result<Self, TlsError> {
        Self::open_for(options, ClientCertificates::Required)
    }

    /// As [`TlsServer::open`], but also admits a client without a certificate.
    ///
    /// # Errors
    /// The same.
    pub fn open_to_all(options: &TlsOptions) -> Result<Self, TlsError> {
        Self::open_for(options, ClientCertificates::Optional)
    }

    fn open_for(options: &TlsOptions, clients: ClientCertificates) -> Result<Self, TlsError> {
        let options = options.clone();
        let flag = options.side.cert_flag();
        let paths =
            [&options.cert_file, &options.key_file, &options.trusted_ca_file, &options.crl_file];
        let paths = paths.into_iter().flatten().cloned().collect();
        let config = Reloading::new(flag, paths, move || Ok(server_config(&options, clients)?.0))?;
        Ok(Self { config, proof: Proof::Nothing, members_name: None, admits_plain: None })
    }

    /// Words the logs about changed files for this audience.
    #[must_use]
    pub fn addressing(self, audience: Audience) -> Self {
        self.config.address(audience);
        self
    }

    /// Sets whether a peer port admits a member only if its certificate is valid for the host of one
    /// of its peer URLs. The options must require certificates, or every member is refused.
    #[must_use]
    pub fn verifying_identity(self, verifies_identity: bool) -> Self {
        Self { proof: if verifies_identity { Proof::Identity } else { Proof::Nothing }, ..self }
    }

    /// Makes a peer port refuse a certificate that fits neither the member's peer URLs nor, by the
    /// rules of [`Hosts`], the caller's address.
    #[must_use]
    pub fn checking_hosts(self, resolver: Arc<dyn Resolver>) -> Self {
        Self { proof: Proof::Host(Arc::new(HostCheck::new(resolver))), ..self }
    }

    /// Accepts a certificate for this name as the proof of any member's identity.
    #[must_use]
    pub fn with_members_name(self, name: &str) -> Self {
        Self { members_name: Some(name.into()), ..self }
    }

    /// Also accepts connections without TLS while the switch is on, so that a running cluster can
    /// change over member by member.
    #[must_use]
    pub fn admitting_plain_while(self, switch: Arc<AtomicBool>) -> Self {
        Self { admits_plain: Some(switch), ..self }
    }

    /// What the certificate of this connection must still prove.
    pub(crate) fn proof_for(&self, stream: &Stream) -> &Proof {
        match &self.members_name {
            Some(name) if stream.is_certified_for(name) => &Proof::Nothing,
            _ => &self.proof,
        }
    }

    /// Performs the server's part of a handshake.
    ///
    /// # Errors
    /// The handshake failed.
    pub async fn accept(&self, stream: Socket) -> io::Result<Stream> {
        if self.admits_plain.as_ref().is_some_and(|switch| switch.load(Ordering::Relaxed))
            && stream.peek().await? != Some(HANDSHAKE_RECORD)
        {
            return Ok(Stream::Plain(stream));
        }
        let stream = TlsAcceptor::from(self.config.current().await).accept(stream).await?;
        Ok(Stream::Tls(Box::new(stream.into())))
    }
}

impl TlsClient {
    /// Loads the certificates of a member that connects to others.
    ///
    /// # Errors
    /// As [`TlsServer::open`].
    pub fn open(options: &TlsOptions) -> Result<Self, TlsError> {
        Self::expecting(options, ServerNames::Host)
    }

    /// As [`TlsClient::open`], with another rule for the names of servers.
    ///
    /// # Errors
    /// The same.
    pub fn expecting(options: &TlsOptions, names: ServerNames) -> Result<Self, TlsError> {
        let options = options.clone();
        let flag = options.side.cert_flag();
        let CertificateFiles { cert, key } = client_files(&options);
        let paths = [cert.1, key.1, options.trusted_ca_file.as_deref()];
        let paths = paths.into_iter().flatten().map(ToOwned::to_owned).collect();
        Ok(Self(Reloading::new(flag, paths, move || member_config(&options, &names))?))
    }

    /// Loads the certificates of a program that is not a member.
    ///
    /// # Errors
    /// As [`TlsServer::open`].
    pub fn of_program(options: &ClientTlsOptions) -> Result<Self, TlsError> {
        let options = options.clone();
        let mut paths: Vec<_> = options.trusted_ca_file.iter().cloned().collect();
        if let Some((cert, key)) = &options.certificate {
            paths.extend([cert.clone(), key.clone()]);
        }
        Ok(Self(Reloading::new("cert", paths, move || program_config(&options))?))
    }

    /// As [`TlsClient::of_program`], for HTTP/1.1 instead of gRPC. Never reloads a file.
    ///
    /// # Errors
    /// As [`TlsServer::open`].
    pub fn for_http1(options: &ClientTlsOptions) -> Result<Self, TlsError> {
        Self::for_protocol(options, "http/1.1")
    }

    /// As [`TlsClient::for_http1`], for the protocol with this ALPN name.
    ///
    /// # Errors
    /// As [`TlsServer::open`].
    pub fn for_protocol(
        options: &ClientTlsOptions,
        protocol: &'static str,
    ) -> Result<Self, TlsError> {
        let options = options.clone();
        let load = move || {
            let mut config = program_config(&options)?;
            config.alpn_protocols = vec![protocol.into()];
            Ok(config)
        };
        Ok(Self(Reloading::new("cert", Vec::new(), load)?))
    }

    /// Trusts only these authorities, which come from `setting`. Offers no protocol or certificate.
    ///
    /// # Errors
    /// There is no authority.
    pub fn trusting(setting: &'static str, roots: Arc<RootCertStore>) -> Result<Self, TlsError> {
        let load = move || {
            let provider = Arc::new(provider(&[])?);
            let verifier = verifier_with_roots(setting, Arc::clone(&roots), &provider)?;
            let verifier = ServerVerifier::new(Some(verifier), AllowedNames::default(), &provider);
            let files = CertificateFiles { cert: ("cert", None), key: ("key", None) };
            client_config(provider, verifier, DEFAULT_VERSIONS, files)
        };
        Ok(Self(Reloading::new(setting, Vec::new(), load)?))
    }

    /// For the targets of health checks, which need not know ALPN. If the options take any
    /// certificate, its key can be of a kind that is otherwise refused.
    ///
    /// # Errors
    /// As [`TlsServer::open`].
    pub fn for_check(
        options: ClientTlsOptions,
        protocol: Option<&'static str>,
    ) -> Result<Self, TlsError> {
        let load = move || {
            let mut config = program_config(&options)?;
            config.alpn_protocols = Vec::from_iter(protocol.map(Vec::from));
            if options.takes_any {
                let verifier = AnyServer::new(config.crypto_provider());
                config.dangerous().set_certificate_verifier(Arc::new(verifier));
            }
            Ok(config)
        };
        Ok(Self(Reloading::new("cert", Vec::new(), load)?))
    }

    /// Words the logs about changed files for this audience.
    #[must_use]
    pub fn addressing(self, audience: Audience) -> Self {
        self.0.address(audience);
        self
    }

    /// Performs the client's part of a handshake. The server's certificate must be valid for
    /// `host`.
    ///
    /// # Errors
    /// The handshake failed.
    pub async fn connect(&self, host: &str, stream: Socket) -> io::Result<Stream> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let stream = TlsConnector::from(self.0.current().await).connect(name, stream).await?;
        Ok(Stream::Tls(Box::new(stream.into())))
    }
}

fn versions(options: &TlsOptions) -> Vec<&'static SupportedProtocolVersion> {
    match options.versions {
        (TlsVersion::V12, TlsVersion::V12) => vec![&TLS12],
        (TlsVersion::V12, TlsVersion::V13) => vec![&TLS13, &TLS12],
        (TlsVersion::V13, _) => vec![&TLS13],
    }
}

/// Also returns the certificate that the server will present.
fn server_config(
    options: &TlsOptions,
    clients: ClientCertificates,
) -> Result<(ServerConfig, Arc<CertifiedKey>), TlsError> {
    let side = options.side;
    let files = CertificateFiles {
        cert: (side.cert_flag(), options.cert_file.as_deref()),
        key: (side.key_flag(), options.key_file.as_deref()),
    };
    let provider = Arc::new(provider(&options.cipher_suites)?);
    let certificate = files.read(Usage::Server, &provider)?;
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&versions(options))
        .map_err(|error| TlsError::Suites { error })?;
    // As in etcd, trusted authorities imply that clients must have a certificate.
    let builder = if options.trusted_ca_file.is_some() || options.client_cert_auth {
        let verifier = client_verifier(options, &provider, clients)?;
        builder.with_client_cert_verifier(Arc::new(verifier))
    } else {
        builder.with_no_client_auth()
    };
    let mut config =
        builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&certificate))));
    config.alpn_protocols = HTTP_PROTOCOLS.map(<[u8]>::to_vec).to_vec();
    Ok((config, certificate))
}

fn client_verifier(
    options: &TlsOptions,
    provider: &Arc<CryptoProvider>,
    clients: ClientCertificates,
) -> Result<ClientVerifier, TlsError> {
    let flag = options.side.trusted_ca_flag();
    let roots = Arc::new(roots(flag, &options.trusted_ca_file)?);
    let unusual = UnusualVerifier::new(&roots, provider);
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(provider)).build();
    let verifier = verifier.map_err(|error| TlsError::Verifier { flag, error })?;
    let revoked = options.crl_file.as_deref();
    let revoked = revoked.map(|path| files::revoked(options.side.crl_flag(), path)).transpose()?;
    let (allowed, revoked) = (AllowedNames::of(options), revoked.unwrap_or_default());
    Ok(ClientVerifier { verifier, unusual, allowed, revoked, clients })
}

/// The certificate that a member presents when it connects to others.
fn client_files(options: &TlsOptions) -> CertificateFiles<'_> {
    let side = options.side;
    match options.client_cert_file.as_deref() {
        Some(cert) => CertificateFiles {
            cert: (side.client_cert_flag(), Some(cert)),
            key: (side.client_key_flag(), options.client_key_file.as_deref()),
        },
        None => CertificateFiles {
            cert: (side.cert_flag(), options.cert_file.as_deref()),
            key: (side.key_flag(), options.key_file.as_deref()),
        },
    }
}

fn member_config(options: &TlsOptions, names: &ServerNames) -> Result<ClientConfig, TlsError> {
    let provider = Arc::new(provider(&options.cipher_suites)?);
    // With `automatic`, the other members have self-signed certificates too, which prove nothing.
    let verifier = match options.automatic {
        true => None,
        false => {
            let flag = options.side.trusted_ca_flag();
            Some(server_verifier(flag, &options.trusted_ca_file, &provider)?)
        }
    };
    let mut verifier = ServerVerifier::new(verifier, AllowedNames::of(options), &provider);
    verifier.names = names.clone();
    client_config(provider, verifier, &versions(options), client_files(options))
}

fn program_config(options: &ClientTlsOptions) -> Result<ClientConfig, TlsError> {
    let provider = Arc::new(provider(&[])?);
    let verifier = match options.takes_any {
        true => None,
        false => Some(server_verifier("cacert", &options.trusted_ca_file, &provider)?),
    };
    let verifier = ServerVerifier::new(verifier, AllowedNames::default(), &provider);
    let (cert, key) = options.certificate.as_ref().map(|(cert, key)| (&**cert, &**key)).unzip();
    let files = CertificateFiles { cert: ("cert", cert), key: ("key", key) };
    let mut config = client_config(provider, verifier, DEFAULT_VERSIONS, files)?;
    config.alpn_protocols = vec![HTTP_PROTOCOLS[0].to_vec()];
    Ok(config)
}

fn client_config(
    provider: Arc<CryptoProvider>,
    verifier: ServerVerifier,
    versions: &[&'static SupportedProtocolVersion],
    files: CertificateFiles<'_>,
) -> Result<ClientConfig, TlsError> {
    let certificate =
        files.cert.1.is_some().then(|| files.read(Usage::Client, &provider)).transpose()?;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)
        .map_err(|error| TlsError::Suites { error })?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    Ok(match certificate {
        Some(certificate) => {
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(certificate)))
        }
        None => builder.with_no_client_auth(),
    })
}

fn server_verifier(
    flag: &'static str,
    trusted_ca_file: &Option<PathBuf>,
    provider: &Arc<CryptoProvider>,
) -> Result<(Arc<WebPkiServerVerifier>, UnusualVerifier), TlsError> {
    verifier_with_roots(flag, Arc::new(roots(flag, trusted_ca_file)?), provider)
}

fn verifier_with_roots(
    flag: &'static str,
    roots: Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
) -> Result<(Arc<WebPkiServerVerifier>, UnusualVerifier), TlsError> {
    let unusual = UnusualVerifier::new(&roots, provider);
    let verifier = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(provider)).build();
    Ok((verifier.map_err(|error| TlsError::Verifier { flag, error })?, unusual))
}

fn roots(flag: &'static str, file: &Option<PathBuf>) -> Result<RootCertStore, TlsError> {
    match file {
        Some(path) => files::roots(flag, path),
        None => Ok(files::system_roots()),
    }
}

#[cfg(test)]
mod tests;
