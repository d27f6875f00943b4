//! The TLS options of one side: connections with clients, or between members.

use std::path::PathBuf;

use quorate_net::tls::{TlsOptions, TlsSide, TlsVersion};
use quorate_net::url::Url;

use super::super::flags::{Flags, default_value};
use super::error::ConfigError;
use super::values::choose;

/// Longer validity is shortened to this: in practice, such a certificate never expires.
const SELF_SIGNED_YEARS_LIMIT: u64 = 100;

pub(super) fn tls_options(flags: &Flags, side: TlsSide) -> Result<TlsOptions, ConfigError> {
    let file = |flag| flags.text(flag).filter(|path| !path.is_empty()).map(PathBuf::from);
    let pair = |cert: &'static str, key: &'static str| match (file(cert), file(key)) {
        (Some(_), None) => Err(ConfigError::TlsPair { given: cert, missing: key }),
        (None, Some(_)) => Err(ConfigError::TlsPair { given: key, missing: cert }),
        both => Ok(both),
    };
    let (cert_file, key_file) = pair(side.cert_flag(), side.key_flag())?;
    let (client_cert_file, client_key_file) =
        pair(side.client_cert_flag(), side.client_key_flag())?;
    let list = |flag| flags.list(flag, &[',', '|']);
    let common_names_flag = match side {
        TlsSide::Client => "client-cert-allowed-cn",
        TlsSide::Peer => "peer-cert-allowed-cn",
    };
    let allowed_common_names = list(common_names_flag);
    let allowed_hostnames = list(side.allowed_hostname_flag());
    if side == TlsSide::Peer && !allowed_common_names.is_empty() && !allowed_hostnames.is_empty() {
        return Err(ConfigError::TlsAllowedBoth);
    }
    let asks_for_certificates =
        file(side.trusted_ca_flag()).is_some() || flags.is_on(side.client_cert_auth_flag());
    let limits = [common_names_flag, side.allowed_hostname_flag(), side.crl_flag()];
    if let Some(&flag) = limits.iter().find(|flag| file(flag).is_some() && !asks_for_certificates) {
        return Err(ConfigError::TlsLimit { flag, authority: side.trusted_ca_flag() });
    }
    Ok(TlsOptions {
        side,
        automatic: flags.is_on(side.automatic_flag()) && cert_file.is_none(),
        cert_file,
        key_file,
        client_cert_file,
        client_key_file,
        trusted_ca_file: file(side.trusted_ca_flag()),
        crl_file: file(side.crl_flag()),
        client_cert_auth: flags.is_on(side.client_cert_auth_flag()),
        self_signed_years: flags
            .positive("self-signed-cert-validity")?
            .min(SELF_SIGNED_YEARS_LIMIT),
        allowed_common_names,
        allowed_hostnames,
        versions: versions(flags)?,
        cipher_suites: list("cipher-suites"),
    })
}

/// Rejects https URLs if no certificate is set.
pub(super) fn check_urls(
    options: &TlsOptions,
    flag: &'static str,
    urls: &[Url],
) -> Result<(), ConfigError> {
    match urls.iter().find(|url| url.is_secure() && !options.has_certificate()) {
        Some(url) => Err(ConfigError::TlsMissing {
            flag,
            url: url.clone(),
            cert: options.side.cert_flag(),
            key: options.side.key_flag(),
            automatic: options.side.automatic_flag(),
        }),
        None => Ok(()),
    }
}

/// What the certificate of a calling member must fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerCheck {
    /// `--peer-skip-client-san-verification`.
    Skipped,
    /// One of the member's peer URLs, or the caller's address.
    Host,
    /// One of the member's peer URLs: `--peer-verify-identity`.
    Identity,
}

/// If members must prove their identity, every peer port must require a certificate.
pub(super) fn peer_check(
    flags: &Flags,
    options: &TlsOptions,
    urls: &[Url],
) -> Result<PeerCheck, ConfigError> {
    if flags.is_on("peer-verify-identity") {
        let has_proof = options.trusted_ca_file.is_some() && urls.iter().all(Url::is_secure);
        return has_proof.then_some(PeerCheck::Identity).ok_or(ConfigError::TlsIdentity);
    }
    let skips = flags.is_on("peer-skip-client-san-verification");
    Ok(if skips { PeerCheck::Skipped } else { PeerCheck::Host })
}

fn versions(flags: &Flags) -> Result<(TlsVersion, TlsVersion), ConfigError> {
    let versions = [("TLS1.2", TlsVersion::V12), ("TLS1.3", TlsVersion::V13)];
    let version = |flag| {
        let given = flags.text(flag).filter(|value| !value.is_empty());
        choose(flag, given.unwrap_or(default_value(flag)), "TLS1.2, TLS1.3", &versions)
    };
    let (min, max) = (version("tls-min-version")?, version("tls-max-version")?);
    if max < min {
        return Err(ConfigError::TlsVersions);
    }
    if min == TlsVersion::V13 && !flags.value("cipher-suites").is_empty() {
        return Err(ConfigError::TlsSuites13);
    }
    Ok((min, max))
}
