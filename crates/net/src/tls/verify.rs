//! Certificate checks beyond the signature of a trusted authority.

use std::collections::BTreeSet;
use std::iter;
use std::path::Path;
use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
};
use x509_parser::num_bigint::BigUint;

use super::certificate::{Certificate, Usage};
use super::options::TlsOptions;
use super::unusual::{UnusualVerifier, require_hosts, verify_tls12, verify_tls13};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

/// The names of which a valid certificate must have one. An empty list allows all.
#[derive(Clone, Debug, Default)]
pub(super) struct AllowedNames {
    common_names: Vec<String>,
    hostnames: Vec<String>,
}

impl AllowedNames {
    pub(super) fn of(options: &TlsOptions) -> Self {
        Self {
            common_names: options.allowed_common_names.clone(),
            hostnames: options.allowed_hostnames.clone(),
        }
    }

    fn check(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let is_named = || {
            let parsed = Certificate::parse(certificate);
            let found = parsed.and_then(|parsed| parsed.common_name()).unwrap_or_default();
            self.common_names.iter().any(|name| name.as_bytes() == found)
        };
        if !self.common_names.is_empty() && !is_named() {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        if self.hostnames.is_empty() {
            return Ok(());
        }
        let parsed = ParsedCertificate::try_from(certificate)?;
        if self.hostnames.iter().any(|host| is_valid_for(&parsed, host)) {
            return Ok(());
        }
        Err(CertificateError::ApplicationVerificationFailure.into())
    }
}

/// Whether one of the certificate's alternative names matches this host name or IP address.
pub(super) fn is_valid_for(certificate: &ParsedCertificate<'_>, host: &str) -> bool {
    ServerName::try_from(host).is_ok_and(|name| verify_server_name(certificate, &name).is_ok())
}

/// The name that a server's certificate must have.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServerNames {
    /// The host that was dialled.
    Host,
    /// That host, or this name.
    HostOr(String),
    /// This name.
    Only(String),
    /// Any name. The signature of a trusted authority is enough.
    Any,
}

/// A certificate that outlasts its connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCertificate(pub(super) CertificateDer<'static>);

impl PeerCertificate {
    /// The first certificate of a file. `None` if it cannot be read.
    pub fn read(path: &Path) -> Option<Self> {
        CertificateDer::from_pem_slice(&std::fs::read(path).ok()?).ok().map(Self)
    }

    /// Whether one of its alternative names matches this host name or IP address.
    pub fn is_valid_for(&self, host: &str) -> bool {
        ParsedCertificate::try_from(&self.0).is_ok_and(|parsed| is_valid_for(&parsed, host))
    }
}

/// Whether a client must have a certificate. A certificate that it presents must always be valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientCertificates {
    Required,
    Optional,
}

/// Verifies clients, and members that connect to this one.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) verifier: Arc<dyn ClientCertVerifier>,
    pub(super) unusual: UnusualVerifier,
    pub(super) allowed: AllowedNames,
    /// The serial numbers of revoked certificates of all authorities.
    pub(super) revoked: BTreeSet<BigUint>,
    pub(super) clients: ClientCertificates,
}

impl ClientVerifier {
    /// Compares serial numbers only, as etcd does. One list may then serve several authorities.
    fn check_revocation(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        if self.revoked.is_empty() {
            return Ok(());
        }
        let parsed = Certificate::parse(certificate).ok_or(CertificateError::BadEncoding)?;
        match self.revoked.contains(parsed.serial()) {
            true => Err(CertificateError::Revoked.into()),
            false => Ok(()),
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.clients == ClientCertificates::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Err(error) = self.verifier.verify_client_cert(end_entity, intermediates, now) {
            self.unusual.verify(end_entity, Usage::Client, now, error)?;
        }
        self.allowed.check(end_entity)?;
        for certificate in iter::once(end_entity).chain(intermediates) {
            self.check_revocation(certificate)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12(message, cert, dss, &self.unusual.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13(message, cert, dss, &self.unusual.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}

/// Verifies the servers that this member or program connects to.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    /// Without it, every certificate is accepted: for members with self-signed certificates, and
    /// for `--insecure-skip-tls-verify`.
    verifier: Option<(Arc<WebPkiServerVerifier>, UnusualVerifier)>,
    allowed: AllowedNames,
    pub(super) names: ServerNames,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerVerifier {
    pub(super) fn new(
        verifier: Option<(Arc<WebPkiServerVerifier>, UnusualVerifier)>,
        allowed: AllowedNames,
        provider: &CryptoProvider,
    ) -> Self {
        let algorithms = provider.signature_verification_algorithms;
        Self { verifier, allowed, names: ServerNames::Host, algorithms }
    }

    fn check_name(
        &self,
        certificate: &CertificateDer<'_>,
        host: &ServerName<'_>,
    ) -> Result<(), Error> {
        let is_for = |name: &ServerName<'_>| {
            require_hosts(certificate)?;
            verify_server_name(&ParsedCertificate::try_from(certificate)?, name)
        };
        let has = |name: &str| {
            is_for(&ServerName::try_from(name).map_err(|_| CertificateError::NotValidForName)?)
        };
        match &self.names {
            ServerNames::Host => is_for(host),
            ServerNames::HostOr(name) => is_for(host).or_else(|_| has(name)),
            ServerNames::Only(name) => has(name),
            ServerNames::Any => Ok(()),
        }
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some((verifier, unusual)) = &self.verifier {
            match verifier.verify_server_cert(end_entity, intermediates, name, ocsp, now) {
                // The library checks the name last, so the chain is valid.
                Ok(_)
                | Err(Error::InvalidCertificate(
                    CertificateError::NotValidForName
                    | CertificateError::NotValidForNameContext { .. },
                )) => {}
                Err(error) => unusual.verify(end_entity, Usage::Server, now, error)?,
            }
            self.check_name(end_entity, name)?;
        }
        self.allowed.check(end_entity)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12(message, cert, dss, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    fn certificate(name: &str, host: &str) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(vec![host.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::OrganizationName, "an organization");
        params.distinguished_name.push(DnType::CommonName, name);
        params
            .self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
            .unwrap()
            .der()
            .clone()
    }

    #[test]
    fn the_common_name_is_read_from_a_certificate() {
        let common_name =
            |certificate: &[u8]| Certificate::parse(certificate)?.common_name().map(<[u8]>::to_vec);
        assert_eq!(common_name(&certificate("somebody", "h")), Some(b"somebody".to_vec()));
        let long = "x".repeat(300);
        assert_eq!(common_name(&certificate(&long, "h")), Some(long.into_bytes()));
        let whole = certificate("somebody", "h");
        for length in 0..whole.len() {
            // Truncated, it must not be read beyond its end.
            let _ = common_name(&whole[..length]);
        }
    }

    #[test]
    fn a_valid_certificate_with_another_name_is_refused() {
        let certificate = certificate("somebody", "host.example");
        let check = |allowed: AllowedNames| allowed.check(&certificate).is_ok();
        assert!(check(AllowedNames::default()));
        let named = |name: &str| AllowedNames {
            common_names: vec!["other".into(), name.into()],
            hostnames: vec![],
        };
        assert!(check(named("somebody")) && !check(named("some")));
        let hosts = |hosts: &[&str]| AllowedNames {
            common_names: Vec::new(),
            hostnames: hosts.iter().map(|&host| host.to_owned()).collect(),
        };
        assert!(check(hosts(&["other.example", "host.example"])));
        assert!(!check(hosts(&["other.example"])));
    }
}
