//! Errors in TLS settings. Each text names the flag and the file.

use std::io;
use std::path::PathBuf;

use thiserror::Error;
use tokio_rustls::rustls;

/// Why the TLS settings are unusable.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum TlsError {
    #[error("--{flag}: cannot read {}: {error}", path.display())]
    Read { flag: &'static str, path: PathBuf, error: io::Error },
    /// A file contains something else than `what`.
    #[error("--{flag}: {} contains no PEM-encoded {what}", path.display())]
    Content { flag: &'static str, path: PathBuf, what: &'static str },
    /// A trusted authority's certificate is invalid.
    #[error("--{flag}: {} contains an invalid certificate: {error}", path.display())]
    Root { flag: &'static str, path: PathBuf, error: rustls::Error },
    #[error("--{flag}: {} contains an invalid certificate", path.display())]
    Malformed { flag: &'static str, path: PathBuf },
    /// The TLS library cannot use the key.
    #[error("--{flag}: unsupported key (P-521, or RSA under 2048 bits); create a P-256 key")]
    Key { flag: &'static str },
    /// The key belongs to another certificate.
    #[error("--{key} is not the key of the certificate in --{cert}")]
    Pair { cert: &'static str, key: &'static str, error: rustls::Error },
    /// There is nothing to verify certificates with.
    #[error("--{flag}: {error}")]
    Verifier { flag: &'static str, error: rustls::server::VerifierBuilderError },
    /// There is no such cipher suite.
    #[error("unexpected TLS cipher suite {0:?} (--cipher-suites)")]
    UnknownSuite(String),
    /// None of the cipher suites is supported. `known` is a supported one.
    #[error("--cipher-suites lists no secure suite that quorate supports: add {known}")]
    NoSuite { known: &'static str },
    /// The cipher suites and the versions exclude each other.
    #[error(
        "--cipher-suites, --tls-min-version and --tls-max-version allow no common cipher suite and \
         TLS version: {error}"
    )]
    Suites { error: rustls::Error },
    /// A self-signed certificate cannot be created.
    #[error("--{flag}: cannot create a self-signed certificate: {error}")]
    Make { flag: &'static str, error: String },
    /// A self-signed certificate cannot be saved.
    #[error("--{flag}: cannot save the self-signed certificate in {}: {error}", path.display())]
    Keep { flag: &'static str, path: PathBuf, error: io::Error },
}
