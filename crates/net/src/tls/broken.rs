//! What errors of a connection with TLS mean.

use std::fmt::{self, Display};
use std::io;

use tokio_rustls::rustls::{AlertDescription, CertificateError, Error};

/// The error, with an explanation if one side has rejected the other's certificate. With TLS 1.3, a
/// client may learn of that only after the handshake. The explanations include etcd's words for the
/// same error, which runbooks and alerts look for.
pub fn explain(error: &io::Error) -> impl Display {
    let explanation = match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(Error::AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::AccessDenied
            | AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown,
        )) => {
            ": the peer rejects this member's certificate; see its log (remote error: tls: bad \
             certificate)"
        }
        // Only the check of allowed names returns this.
        Some(Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure)) => {
            ": its name is not in --peer-cert-allowed-cn, --peer-cert-allowed-hostname, \
             --client-cert-allowed-cn or --client-cert-allowed-hostname (client certificate authentication failed)"
        }
        _ => "",
    };
    fmt::from_fn(move |f| write!(f, "{error}{explanation}"))
}

/// Whether the other side closed the connection without a reason. Clients do so when another
/// connection was faster, and load balancers to test a port.
pub fn is_closed(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::BrokenPipe
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The logs said only "ApplicationVerificationFailure" and "AccessDenied".
    #[test]
    fn both_sides_explain_a_name_that_is_not_allowed() {
        let said = |error: Error| explain(&io::Error::other(error)).to_string();
        let refusal = CertificateError::ApplicationVerificationFailure;
        let alert = Error::AlertReceived(refusal.clone().into());
        assert!(said(refusal.into()).contains("not in --peer-cert-allowed-cn"));
        assert!(said(alert).contains("the peer rejects this member's certificate"));
    }
}
