//! The certificate of a proxy, the roots that it trusts, and the checks of its peers.
//!
//! A resumed TLS session skips the verification of certificates. So sessions last only as long as
//! one [`Credentials`], and [`Credentials::identify`] checks name and expiry after every handshake.

use std::sync::Arc;

use quorate_consul_authority::{IdentityError, Leaf, Roots, ServiceId};
use quorate_consul_client::{Client, Request};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{
    ParsedCertificate, ServerSessionMemoryCache, VerifierBuilderError, WebPkiClientVerifier,
};
use rustls::{
    CipherSuite, ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme,
};
use thiserror::Error;
use tokio_rustls::rustls;

use crate::following::{Followed, Renewal, Subject, json};

/// Sessions of all callers together. Each holds the caller's certificates.
const SERVER_SESSIONS_MAX: usize = 1024;
/// Sessions with one instance of an upstream.
const CLIENT_SESSIONS_MAX: usize = 16;

/// Why a certificate is of no use.
#[derive(Debug, Error)]
pub(crate) enum CertificateError {
    #[error("the certificate is missing or malformed")]
    Malformed,
    #[error("the certificate has expired")]
    Expired,
    #[error("the certificate is for the trust domain {0:?}")]
    Foreign(String),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Pem(#[from] pem::Error),
    #[error(transparent)]
    Roots(#[from] VerifierBuilderError),
    #[error(transparent)]
    Tls(#[from] rustls::Error),
}

/// The other end of a connection.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) id: ServiceId,
    /// The end of its certificate, in seconds since 1970.
    pub(crate) expiry: u64,
}

/// The TLS settings for one leaf and one set of roots.
pub(crate) struct Credentials {
    pub(crate) id: ServiceId,
    pub(crate) server: Arc<ServerConfig>,
    client: ClientConfig,
}

impl Credentials {
    pub(crate) fn follow(client: &Client, service: &str) -> Followed<Self> {
        let subject = |name, request| Subject { name, request, renewal: Renewal::Blocking };
        let mut roots = subject("the roots".to_owned(), Request::get("agent/connect/ca/roots"))
            .follow(client, json::<Roots>);
        let request = Request::get("agent/connect/ca/leaf").segment(service);
        let mut leaf = subject(format!("the certificate of {service:?}"), request)
            .follow(client, json::<Leaf>);
        Followed::spawn(async move |publisher| {
            loop {
                tokio::select! {
                    () = roots.changed() => {}
                    () = leaf.changed() => {}
                }
                let Some((roots, leaf)) = roots.catch_up().zip(leaf.catch_up()) else { continue };
                match Self::new(&roots.pem(), &leaf.cert_pem, &leaf.private_key_pem) {
                    Ok(credentials) => {
                        publisher.send_replace(Some(Arc::new(credentials)));
                        tracing::info!(
                            identity = %leaf.service_uri, serial = %leaf.serial_number,
                            expires = %leaf.valid_before, roots = roots.roots.len(),
                            "loaded certificates"
                        );
                    }
                    Err(error) => tracing::error!("cannot use the agent's certificates: {error}"),
                }
            }
        })
    }

    /// Takes three texts in PEM.
    pub(crate) fn new(roots: &str, chain: &str, key: &str) -> Result<Self, CertificateError> {
        let mut trusted = RootCertStore::empty();
        for root in CertificateDer::pem_slice_iter(roots.as_bytes()) {
            trusted.add(root?)?;
        }
        let chain: Vec<_> =
            CertificateDer::pem_slice_iter(chain.as_bytes()).collect::<Result<_, _>>()?;
        let id = ServiceId::of_certificate(chain.first().ok_or(CertificateError::Malformed)?)?;
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes())?;
        let (roots, provider) = (Arc::new(trusted), Arc::new(provider()));

        // Given the names of our roots, a Go client could withhold a certificate from a newer root.
        let callers = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .clear_root_hint_subjects()
            .build()?;
        // It offers no ALPN, because only the application knows its protocol.
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(callers)
            .with_single_cert(chain.clone(), key.clone_key())?;
        server.enable_secret_extraction = true;
        server.ignore_client_order = true;
        server.session_storage = ServerSessionMemoryCache::new(SERVER_SESSIONS_MAX);
        // Each connection uses up one ticket.
        server.send_tls13_tickets = 1;

        let algorithms = provider.signature_verification_algorithms;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(ChainVerifier { roots, algorithms }))
            .with_client_auth_cert(chain, key)?;
        client.enable_secret_extraction = true;
        Ok(Self { id, server: Arc::new(server), client })
    }

    /// Settings for calls to one instance. All instances of a service have the same server name,
    /// but cannot resume each other's sessions.
    pub(crate) fn new_client(&self) -> Arc<ClientConfig> {
        let mut client = self.client.clone();
        client.resumption = Resumption::in_memory_sessions(CLIENT_SESSIONS_MAX);
        Arc::new(client)
    }

    /// Takes the certificates of a completed handshake.
    pub(crate) fn identify(
        &self,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Peer, CertificateError> {
        let leaf = chain.first().ok_or(CertificateError::Malformed)?;
        let (_, parsed) =
            x509_parser::parse_x509_certificate(leaf).map_err(|_| CertificateError::Malformed)?;
        let expiry = u64::try_from(parsed.validity().not_after.timestamp()).unwrap_or(0);
        if now.as_secs() > expiry {
            return Err(CertificateError::Expired);
        }
        let id = ServiceId::of_certificate(leaf)?;
        if id.trust_domain != self.id.trust_domain {
            return Err(CertificateError::Foreign(id.trust_domain));
        }
        Ok(Peer { id, expiry })
    }
}

/// Prefers AES-128, which is as strong as the keys of the certificates, and faster than AES-256.
fn provider() -> CryptoProvider {
    const PREFERRED: [CipherSuite; 2] = [
        CipherSuite::TLS13_AES_128_GCM_SHA256,
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    ];
    #[expect(deprecated, reason = "the provider with post-quantum keys needs a large C library")]
    let mut provider = crypto::ring::default_provider();
    provider.cipher_suites.sort_by_key(|suite| !PREFERRED.contains(&suite.suite()));
    provider
}

/// Verifies all of a server's certificate except its name, which is a URI.
#[derive(Debug)]
struct ChainVerifier {
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for ChainVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let (leaf, all) = (ParsedCertificate::try_from(leaf)?, self.algorithms.all);
        verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, intermediates, now, all)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, leaf, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, leaf, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
