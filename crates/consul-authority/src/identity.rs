//! The identity of a service, in the notation of SPIFFE.

use std::fmt;
use std::str::FromStr;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use thiserror::Error;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

const NAME_BYTES_MAX: usize = 256;

/// What Go escapes in a path, and `/`. Clients in Go compare identities as text.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b',')
    .remove(b':')
    .remove(b';')
    .remove(b'=')
    .remove(b'@');

/// Written as `spiffe://TRUST_DOMAIN/ns/default/dc/DATACENTER/svc/SERVICE`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServiceId {
    /// Names the authority, in lower case.
    pub trust_domain: String,
    pub datacenter: String,
    /// The name of the service, without escapes.
    pub service: String,
}

/// Why a text or a certificate names no service.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum IdentityError {
    /// The URI has another form.
    #[error("expected a URI such as spiffe://TRUST_DOMAIN/ns/default/dc/DATACENTER/svc/NAME")]
    Form,
    /// The URI belongs to Consul Enterprise.
    #[error("the URI has a namespace or a partition other than default")]
    Division,
    /// No certificate can have this name.
    #[error(
        "the name of a service in the mesh must have 1 to {NAME_BYTES_MAX} bytes, and no *, / or control character"
    )]
    Name,
    /// The certificate is invalid, or its identity is missing or ambiguous.
    #[error("expected a certificate with exactly one URI")]
    Certificate,
}

impl ServiceId {
    /// Reads the identity of a certificate in DER. Does not verify the certificate.
    pub fn of_certificate(der: &[u8]) -> Result<Self, IdentityError> {
        let (_, parsed) = parse_x509_certificate(der).map_err(|_| IdentityError::Certificate)?;
        let extension = parsed.subject_alternative_name().ok().flatten();
        let names = &extension.ok_or(IdentityError::Certificate)?.value.general_names;
        let mut uris = names.iter().filter_map(|name| match name {
            GeneralName::URI(uri) => Some(*uri),
            _ => None,
        });
        match (uris.next(), uris.next()) {
            (Some(uri), None) => uri.parse(),
            _ => Err(IdentityError::Certificate),
        }
    }

    /// Refuses names that an intention or another program could take for a different service.
    pub fn check_name(service: &str) -> Result<(), IdentityError> {
        let is_special = |letter: char| letter.is_control() || matches!(letter, '*' | '/');
        if service.is_empty() || service.len() > NAME_BYTES_MAX || service.contains(is_special) {
            return Err(IdentityError::Name);
        }
        Ok(())
    }

    /// The identities that a caller of this service accepts.
    ///
    /// The catalog finds `web` under the name `Web`, so the name in lower case counts too. No other
    /// spelling does: a token that may write only `WEB` must not get the calls to `web`.
    pub fn accepted_callees(&self) -> Vec<Self> {
        let lower = Self { service: self.service.to_ascii_lowercase(), ..self.clone() };
        if lower == *self { vec![lower] } else { vec![self.clone(), lower] }
    }

    /// The name that a caller of this service sends in TLS (SNI).
    pub fn server_name(&self) -> String {
        format!("{}.default.{}.internal.{}", self.service, self.datacenter, self.trust_domain)
    }
}

impl fmt::Display for ServiceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let datacenter = utf8_percent_encode(&self.datacenter, ESCAPED);
        let service = utf8_percent_encode(&self.service, ESCAPED);
        write!(f, "spiffe://{}/ns/default/dc/{datacenter}/svc/{service}", self.trust_domain)
    }
}

impl FromStr for ServiceId {
    type Err = IdentityError;

    fn from_str(uri: &str) -> Result<Self, IdentityError> {
        /// One more than the longest form has.
        const PARTS_MAX: usize = 10;
        let rest = uri.strip_prefix("spiffe://").filter(|rest| !rest.contains(['?', '#']));
        let parts = Vec::from_iter(rest.ok_or(IdentityError::Form)?.splitn(PARTS_MAX, '/'));
        match parts[..] {
            _ if parts.contains(&"") => Err(IdentityError::Form),
            [domain, "ns", "default", "dc", datacenter, "svc", service]
            | [domain, "ap", "default", "ns", "default", "dc", datacenter, "svc", service] => {
                let (datacenter, service) = (unescape(datacenter)?, unescape(service)?);
                Self::check_name(&service)?;
                Ok(Self { trust_domain: domain.to_ascii_lowercase(), datacenter, service })
            }
            [_, "ns", _, "dc", _, "svc", _] | [_, "ap", _, "ns", _, "dc", _, "svc", _] => {
                Err(IdentityError::Division)
            }
            _ => Err(IdentityError::Form),
        }
    }
}

pub(crate) fn agent_uri(trust_domain: &str, datacenter: &str, node: &str) -> String {
    let [datacenter, node] = [datacenter, node].map(|part| utf8_percent_encode(part, ESCAPED));
    format!("spiffe://{trust_domain}/agent/client/dc/{datacenter}/id/{node}")
}

fn unescape(part: &str) -> Result<String, IdentityError> {
    Ok(percent_decode_str(part).decode_utf8().map_err(|_| IdentityError::Form)?.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_escaped_as_in_go() {
        let uri = "spiffe://a.consul/ns/default/dc/dc1/svc/a%20b%3F%25:@%C3%A9";
        let id: ServiceId = uri.parse().unwrap();
        assert_eq!(id.service, "a b?%:@\u{e9}");
        assert_eq!(id.to_string(), uri);
        assert_eq!(uri.replace("a.consul", "A.Consul/ap/default").parse(), Ok(id));
    }

    #[test]
    fn other_uris_name_no_service() {
        for (path, error) in [
            ("agent/client/dc/dc1/id/web", IdentityError::Form),
            ("ns/default/dc/dc1/svc/web/more", IdentityError::Form),
            ("ns/default/dc/dc1/svc/web?db", IdentityError::Form),
            ("ns/default/dc//svc/web", IdentityError::Form),
            ("ns/default/dc/dc1/svc/%ff", IdentityError::Form),
            ("ns/other/dc/dc1/svc/web", IdentityError::Division),
            ("ap/other/ns/default/dc/dc1/svc/web", IdentityError::Division),
            ("ns/default/dc/dc1/svc/*", IdentityError::Name),
            ("ns/default/dc/dc1/svc/a%2Fsvc%2Fdb", IdentityError::Name),
        ] {
            assert_eq!(format!("spiffe://a.consul/{path}").parse::<ServiceId>(), Err(error));
        }
    }
}
