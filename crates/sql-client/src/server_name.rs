//! Compares the host with the names in a server's certificate. Unlike the TLS library, libpq also
//! reads the common name, and PostgreSQL's manual makes certificates that have no other.

use std::net::IpAddr;

use quorate_net::tls::Stream;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// Whether the certificate is for this host. The handshake has verified its chain.
pub(crate) fn is_certified(stream: &Stream, host: &str) -> bool {
    if stream.peer_certificate().is_some_and(|certificate| certificate.is_valid_for(host)) {
        return true;
    }
    let Stream::Tls(stream) = stream else { return false };
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().iter();
    let chain: Option<Vec<_>> =
        chain.map(|der| Some(parse_x509_certificate(der).ok()?.1)).collect();
    let Some([own, authorities @ ..]) = chain.as_deref() else { return false };
    // The library has compared only the alternative names with an authority's limits.
    authorities.iter().all(|authority| matches!(authority.name_constraints(), Ok(None)))
        && common_name(own, host).is_some_and(|name| fits(name, host))
}

/// It counts only if no alternative name is of the host's kind.
fn common_name<'a>(certificate: &'a X509Certificate<'_>, host: &str) -> Option<&'a str> {
    let is_address = host.parse::<IpAddr>().is_ok();
    let alternatives = certificate.subject_alternative_name().ok()?;
    let is_overridden =
        alternatives.iter().flat_map(|list| &list.value.general_names).any(|name| match name {
            GeneralName::IPAddress(_) => is_address,
            GeneralName::DNSName(_) => !is_address,
            _ => false,
        });
    certificate.subject().iter_common_name().next().filter(|_| !is_overridden)?.as_str().ok()
}

/// A leading asterisk stands for one label of a host's name.
fn fits(name: &str, host: &str) -> bool {
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((label, rest))) if host.parse::<IpAddr>().is_err() => {
            !label.is_empty() && !domain.is_empty() && domain.eq_ignore_ascii_case(rest)
        }
        _ => name.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_asterisk_stands_for_one_label() {
        assert!(fits("DB.example", "db.example") && fits("*.example", "db.Example"));
        for host in ["example", ".example", "a.db.example", "db.example.org"] {
            assert!(!fits("*.example", host), "{host}");
        }
        assert!(!fits("*.0.0.1", "127.0.0.1"));
    }
}
