//! Cipher suites by the names that Go uses, which are mostly those of the IANA registry.

use tokio_rustls::rustls::SupportedCipherSuite;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::crypto::ring;

use super::error::TlsError;

/// A secure suite to suggest.
const SUGGESTED: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";

/// The suites that Go supports but this program does not, because they are insecure, and those of
/// TLS 1.3, which are always enabled.
const IGNORED: [&str; 19] = [
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
];

/// Whether this is a suite of TLS 1.2 with this name. Go also accepts the ChaCha20 suites without
/// the hash at the end.
fn is_named(suite: &SupportedCipherSuite, name: &str) -> bool {
    let known = suite.suite().as_str().unwrap_or_default();
    let is_short = known.strip_suffix("_SHA256") == Some(name) && name.ends_with("_POLY1305");
    suite.tls13().is_none() && (known == name || is_short)
}

/// The cryptography for TLS, with these suites of TLS 1.2, or with all if the list is empty.
///
/// # Errors
/// A suite does not exist, or none of them is supported.
pub(super) fn provider(suites: &[String]) -> Result<CryptoProvider, TlsError> {
    #[expect(deprecated, reason = "the provider with post-quantum keys needs a large C library")]
    let mut provider = ring::default_provider();
    if suites.is_empty() {
        return Ok(provider);
    }
    for name in suites {
        let is_supported = provider.cipher_suites.iter().any(|suite| is_named(suite, name));
        if !is_supported && !IGNORED.contains(&name.as_str()) {
            return Err(TlsError::UnknownSuite(name.clone()));
        }
    }
    provider
        .cipher_suites
        .retain(|suite| suite.tls13().is_some() || suites.iter().any(|name| is_named(suite, name)));
    if provider.cipher_suites.iter().all(|suite| suite.tls13().is_some()) {
        return Err(TlsError::NoSuite { known: SUGGESTED });
    }
    Ok(provider)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_requested_suites_are_enabled() {
        let count = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
            let suites = provider(&names).map(|provider| provider.cipher_suites);
            suites.map(|suites| suites.iter().filter(|suite| suite.tls13().is_none()).count())
        };
        assert_eq!(count(&[]).unwrap(), 6);
        let gcm = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
        // Go's two names of one suite.
        let chacha = "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305";
        assert_eq!(count(&[chacha, &format!("{chacha}_SHA256")]).unwrap(), 1);
        assert_eq!(count(&[gcm, "TLS_RSA_WITH_AES_128_CBC_SHA"]).unwrap(), 1);
        assert!(matches!(count(&["TLS_X"]), Err(TlsError::UnknownSuite(_))));
        assert!(matches!(count(&[IGNORED[0]]), Err(TlsError::NoSuite { .. })));
    }
}
