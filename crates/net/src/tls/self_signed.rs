//! Self-signed certificates. They encrypt connections but do not prove who the member is. They are
//! kept in the data directory, at the same place as etcd's, so that a restart does not change them.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose, date_time_ymd,
};

use super::error::TlsError;
use super::options::{TlsOptions, TlsSide};
use crate::url::Url;

const CERT_FILE: &str = "cert.pem";
const KEY_FILE: &str = "key.pem";
const SECONDS_A_DAY: u64 = 86_400;
/// Certificates cannot contain a year after 9999.
const YEARS_MAX: u64 = 7900;

/// Completes options that request a self-signed certificate, if one of the URLs is `https`. Creates
/// the certificate unless the data directory has one.
///
/// # Errors
/// The certificate cannot be created or saved.
pub fn with_own_certificate(
    options: &TlsOptions,
    data_directory: &Path,
    urls: &[Url],
) -> Result<TlsOptions, TlsError> {
    let mut options = options.clone();
    if options.automatic && urls.iter().any(Url::is_secure) {
        let (cert, key) = own_certificate(&options, data_directory, urls)?;
        (options.cert_file, options.key_file) = (Some(cert), Some(key));
    }
    Ok(options)
}

/// Options for mutual TLS between all programs that know a secret. Each derives the same key from it,
/// and trusts only a certificate of that key. Writes both below the data directory.
///
/// # Errors
/// The certificate cannot be created or saved.
pub fn with_shared_key(secret: &[u8; 32], data_directory: &Path) -> Result<TlsOptions, TlsError> {
    /// What precedes an Ed25519 key in PKCS #8 (RFC 8410, section 7).
    const KEY_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    let flag = "encrypt";
    let make = || {
        let key = KeyPair::try_from([KEY_PREFIX, secret].concat())?;
        // The defaults are valid for all time, so no clock matters.
        let certificate = CertificateParams::new(["shared-key".to_owned()])?.self_signed(&key)?;
        Ok::<_, rcgen::Error>((certificate.pem(), key.serialize_pem()))
    };
    let (cert_pem, key_pem) =
        make().map_err(|error| TlsError::Make { flag, error: error.to_string() })?;
    let directory = data_directory.join("fixtures/shared-key");
    let (cert, key) = (directory.join(CERT_FILE), directory.join(KEY_FILE));
    // Running connections reload a file that changes.
    let update = |path: &Path, text: &str| match fs::read_to_string(path) {
        Ok(present) if present == text => Ok(()),
        _ => write(path, text),
    };
    let saved = create_directories(&directory)
        .and_then(|()| update(&key, &key_pem))
        .and_then(|()| update(&cert, &cert_pem));
    saved.map_err(|error| TlsError::Keep { flag, path: directory, error })?;
    Ok(TlsOptions {
        cert_file: Some(cert.clone()),
        key_file: Some(key),
        trusted_ca_file: Some(cert),
        client_cert_auth: true,
        ..TlsOptions::new(TlsSide::Peer)
    })
}

fn own_certificate(
    options: &TlsOptions,
    data_directory: &Path,
    urls: &[Url],
) -> Result<(PathBuf, PathBuf), TlsError> {
    let flag = options.side.automatic_flag();
    let side = match options.side {
        TlsSide::Client => "client",
        TlsSide::Peer => "peer",
    };
    let directory = data_directory.join("fixtures").join(side);
    let (cert, key) = (directory.join(CERT_FILE), directory.join(KEY_FILE));
    if cert.exists() && key.exists() {
        return Ok((cert, key));
    }
    let mut hosts: Vec<String> = urls.iter().map(|url| url.host().to_owned()).collect();
    hosts.sort();
    hosts.dedup();
    let (cert_pem, key_pem) = create(&hosts, options.self_signed_years)
        .map_err(|error| TlsError::Make { flag, error: error.to_string() })?;
    let saved = create_directories(&directory)
        .and_then(|()| write(&key, &key_pem))
        // Last, so that a certificate always has its key.
        .and_then(|()| write(&cert, &cert_pem));
    saved.map_err(|error| TlsError::Keep { flag, path: directory, error })?;
    tracing::info!(flag, cert = %cert.display(), "created a self-signed certificate");
    Ok((cert, key))
}

/// Creates a directory and its parents, which only their owner can access.
fn create_directories(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    const OWNER_ALONE: u32 = 0o700;
    fs::DirBuilder::new().recursive(true).mode(OWNER_ALONE).create(path)
}

/// Writes a file that only its owner can read.
fn write(path: &Path, text: &str) -> io::Result<()> {
    use std::os::unix::fs::OpenOptionsExt;
    const OWNER_ALONE: u32 = 0o600;
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(OWNER_ALONE);
    let mut file = options.open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

fn create(hosts: &[String], years: u64) -> Result<(String, String), rcgen::Error> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = parameters(hosts, now / SECONDS_A_DAY, years)?.self_signed(&key)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

/// `today` is the number of days since 1970.
fn parameters(hosts: &[String], today: u64, years: u64) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "etcd");
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let start_of = |day| date_time_ymd(1970, 1, 1) + Duration::from_secs(day * SECONDS_A_DAY);
    // Yesterday, for peers whose clock is a little behind.
    params.not_before = start_of(today.saturating_sub(1));
    params.not_after = start_of(today + 1 + years.min(YEARS_MAX) * 365);
    Ok(params)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_valid_from_yesterday_for_the_given_years() {
        let validity = |today, years| {
            let params = parameters(&[], today, years).unwrap();
            (params.not_before, params.not_after)
        };
        let date = date_time_ymd;
        assert_eq!(validity(0, 0), (date(1970, 1, 1), date(1970, 1, 2)));
        assert_eq!(validity(59, 0), (date(1970, 2, 28), date(1970, 3, 2)));
        assert_eq!(validity(11_017, 0), (date(2000, 2, 29), date(2000, 3, 2)));
        assert_eq!(validity(20_454, 1), (date(2025, 12, 31), date(2027, 1, 2)));
        assert_eq!(validity(20_454, u64::MAX), validity(20_454, YEARS_MAX));
    }
}
