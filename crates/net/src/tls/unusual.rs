//! Verifies certificates that Go accepts but the TLS library rejects for their form. Usual commands
//! make them:
//!
//! - `openssl req -x509` gives a self-signed certificate `CA:TRUE`.
//! - `openssl x509 -req` without `-extfile` makes one of version 1, which has no extensions.
//!
//! A trusted authority must have signed such a certificate itself: intermediate authorities are
//! not supported. A self-signed certificate in the file of trusted authorities is its own authority.

use std::sync::Arc;

use thiserror::Error;
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore,
};

use super::certificate::{Certificate, Usage, is_signature};

/// Why a server's certificate is refused.
#[derive(Debug, Error)]
#[error(
    "the server's certificate{} has version {version}, so it has no subjectAltName and is valid for \
     no host: sign it again with `openssl x509 -req -extfile FILE ...`, where FILE contains \
     subjectAltName=DNS:HOST or subjectAltName=IP:ADDRESS",
    .common_name.as_ref().map(|name| format!(" (CN={name})")).unwrap_or_default()
)]
struct NoHosts {
    common_name: Option<String>,
    version: u8,
}

/// Refuses a server's certificate that cannot have alternative names.
pub(super) fn require_hosts(certificate: &CertificateDer<'_>) -> Result<(), Error> {
    let Some(old) = Certificate::parse(certificate).filter(|parsed| parsed.version < 3) else {
        return Ok(());
    };
    let common_name = old.common_name().map(|name| String::from_utf8_lossy(name).into_owned());
    Err(Error::Other(OtherError(Arc::new(NoHosts { common_name, version: old.version }))))
}

/// Verifies certificates of an unusual form.
#[derive(Debug)]
pub(super) struct UnusualVerifier {
    roots: Arc<RootCertStore>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl UnusualVerifier {
    pub(super) fn new(roots: &Arc<RootCertStore>, provider: &CryptoProvider) -> Self {
        let algorithms = provider.signature_verification_algorithms;
        Self { roots: Arc::clone(roots), algorithms }
    }

    /// Verifies a certificate that the TLS library has rejected with this error. Returns the same
    /// error if the form of the certificate is not the reason.
    pub(super) fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        usage: Usage,
        now: UnixTime,
        error: Error,
    ) -> Result<(), Error> {
        let Some(parsed) = Certificate::parse(certificate) else { return Err(error) };
        // The library has understood all critical extensions if it can parse the certificate.
        let is_unusual = parsed.version < 3
            || parsed.is_authority() && ParsedCertificate::try_from(certificate).is_ok();
        if !is_unusual {
            return Err(error);
        }
        let (first, last) = parsed.validity().ok_or(CertificateError::BadEncoding)?;
        if now < first {
            return Err(
                CertificateError::NotValidYetContext { time: now, not_before: first }.into()
            );
        }
        if now > last {
            return Err(CertificateError::ExpiredContext { time: now, not_after: last }.into());
        }
        if !parsed.is_for(usage) {
            return Err(CertificateError::InvalidPurpose.into());
        }
        let is_signed = self.roots.roots.iter().any(|root| {
            // The names that an authority is limited to are not checked here.
            root.name_constraints.is_none()
                && root.subject.as_ref() == parsed.issuer
                && parsed.is_signed_by(&root.subject_public_key_info, self.algorithms.all)
        });
        if is_signed { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) }
    }
}

/// Verifies the signature of a TLS 1.2 handshake, also with a certificate before version 3.
pub(super) fn verify_tls12(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let Some(old) = Certificate::parse(certificate).filter(|parsed| parsed.version < 3) else {
        return verify_tls12_signature(message, certificate, signed, algorithms);
    };
    let known = algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
    let mut known = known.flat_map(|(_, algorithms)| algorithms.iter());
    if known.any(|&known| is_signature(known, old.public_key, message, signed.signature())) {
        return Ok(HandshakeSignatureValid::assertion());
    }
    Err(CertificateError::BadSignature.into())
}

/// Verifies the signature of a TLS 1.3 handshake, also with a certificate before version 3.
pub(super) fn verify_tls13(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let Some(old) = Certificate::parse(certificate).filter(|parsed| parsed.version < 3) else {
        return verify_tls13_signature(message, certificate, signed, algorithms);
    };
    let key = SubjectPublicKeyInfoDer::from(old.public_key_info());
    verify_tls13_signature_with_raw_key(message, &key, signed, algorithms)
}
