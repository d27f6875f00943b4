//! Reads certificates, keys and revocation lists from PEM files.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::{env, fs};

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer,
};
use tokio_rustls::rustls::sign::{CertifiedKey, SigningKey};
use tokio_rustls::rustls::{InconsistentKeys, RootCertStore};
use x509_parser::num_bigint::BigUint;

use super::certificate::{Certificate, SEQUENCE, Usage, revoked_serials};
use super::error::TlsError;

/// Where systems keep their trusted authorities.
const SYSTEM_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

const LIST: &str = "revocation list";

/// A flag and the file that it names.
type Named<'a> = (&'static str, Option<&'a Path>);

/// The files of a certificate chain and its key.
#[derive(Clone, Copy)]
pub(super) struct CertificateFiles<'a> {
    pub(super) cert: Named<'a>,
    pub(super) key: Named<'a>,
}

impl CertificateFiles<'_> {
    /// Reads the certificate and its key. Unlike the TLS library's own function, this accepts
    /// certificates before version 3.
    pub(super) fn read(
        self,
        usage: Usage,
        provider: &CryptoProvider,
    ) -> Result<Arc<CertifiedKey>, TlsError> {
        let (flag, path) = self.cert;
        let path = path.unwrap_or(Path::new(""));
        let chain = certificates(flag, path)?;
        let first = chain.first().and_then(|first| Certificate::parse(first));
        let first = first.ok_or(TlsError::Malformed { flag, path: path.into() })?;
        if usage == Usage::Server && first.version < 3 {
            tracing::warn!(
                flag,
                file = %path.display(),
                version = first.version,
                "clients will reject the certificate: its version has no subjectAltName; sign it \
                 again with `openssl x509 -req -extfile FILE ...`, where FILE contains \
                 subjectAltName=DNS:HOST or subjectAltName=IP:ADDRESS"
            );
        }
        let key = self.read_key(provider)?;
        if key.public_key().is_some_and(|key| key.as_ref() != first.public_key_info()) {
            let error = InconsistentKeys::KeyMismatch.into();
            return Err(TlsError::Pair { cert: self.cert.0, key: self.key.0, error });
        }
        Ok(Arc::new(CertifiedKey::new(chain, key)))
    }

    fn read_key(self, provider: &CryptoProvider) -> Result<Arc<dyn SigningKey>, TlsError> {
        let (flag, path) = self.key;
        let path = path.unwrap_or(Path::new(""));
        let key = PrivateKeyDer::from_pem_slice(&read(flag, path)?);
        let key = key.map_err(|_| TlsError::Content { flag, path: path.into(), what: "key" })?;
        provider.key_provider.load_private_key(key).map_err(|_| TlsError::Key { flag })
    }
}

fn read(flag: &'static str, path: &Path) -> Result<Vec<u8>, TlsError> {
    fs::read(path).map_err(|error| TlsError::Read { flag, path: path.into(), error })
}

/// All items in a PEM file; at least one.
fn read_all<T: PemObject>(
    flag: &'static str,
    path: &Path,
    pem: &[u8],
    what: &'static str,
) -> Result<Vec<T>, TlsError> {
    match T::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>() {
        Ok(items) if !items.is_empty() => Ok(items),
        _ => Err(TlsError::Content { flag, path: path.into(), what }),
    }
}

fn certificates(flag: &'static str, path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    read_all(flag, path, &read(flag, path)?, "certificate")
}

/// When the first certificate of a file expires, in seconds since 1970. `None` if it cannot be read.
pub fn certificate_expires(path: &Path) -> Option<i64> {
    let certificate = CertificateDer::from_pem_slice(&fs::read(path).ok()?).ok()?;
    let (_, parsed) = x509_parser::parse_x509_certificate(&certificate).ok()?;
    Some(parsed.validity().not_after.timestamp())
}

/// The trusted authorities in a file, or in all files of a directory.
pub(super) fn roots(flag: &'static str, path: &Path) -> Result<RootCertStore, TlsError> {
    let files = match path.read_dir() {
        Ok(entries) => entries.flatten().map(|it| it.path()).filter(|it| it.is_file()).collect(),
        Err(_) => vec![path.to_owned()],
    };
    let mut roots = RootCertStore::empty();
    for path in files {
        for certificate in certificates(flag, &path)? {
            let added = roots.add(certificate);
            added.map_err(|error| TlsError::Root { flag, path: path.clone(), error })?;
        }
    }
    Ok(roots)
}

/// The system's trusted authorities. There may be none.
pub(super) fn system_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    let named = env::var_os("SSL_CERT_FILE");
    let named = named.iter().map(Path::new);
    let mut bundles = named.chain(SYSTEM_BUNDLES.iter().map(Path::new));
    if let Some(pem) = bundles.find_map(|path| fs::read(path).ok()) {
        let certificates = CertificateDer::pem_slice_iter(&pem).filter_map(Result::ok);
        roots.add_parsable_certificates(certificates);
    }
    roots
}

/// The serial numbers in revocation lists in PEM, or in one in DER, which etcd requires.
pub(super) fn revoked(flag: &'static str, path: &Path) -> Result<BTreeSet<BigUint>, TlsError> {
    let bytes = read(flag, path)?;
    let lists = match bytes.first() {
        // PEM never starts with this byte.
        Some(&SEQUENCE) => vec![CertificateRevocationListDer::from(bytes)],
        _ => read_all(flag, path, &bytes, LIST)?,
    };
    let serials = lists.iter().map(|list| revoked_serials(list));
    let serials = serials.collect::<Option<Vec<_>>>();
    let serials = serials.ok_or(TlsError::Content { flag, path: path.into(), what: LIST })?;
    Ok(serials.into_iter().flatten().collect())
}
