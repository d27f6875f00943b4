//! Mutual TLS, which also enforces the intentions.
//!
//! The public listener accepts only the certificates of allowed callers. Envoy's filter `rbac` would
//! not do: it decides when the caller's first byte arrives, so a denied caller that stays silent can
//! read all that the application sends.

use quorate_consul_mesh::Action;

use super::complement;
use crate::messages::Packed;
use crate::messages::common::{ConfigSource, DataSource, TransportSocket};
use crate::messages::tls::{
    CertificateValidationContext, CommonTlsContext, DownstreamTlsContext, RegexMatcher, SAN_URI,
    SdsSecretConfig, Secret, StringMatcher, SubjectAltNameMatcher, TLS_1_2, TLS_1_3,
    TlsCertificate, TlsParameters, UpstreamTlsContext,
};
use crate::state::ProxyState;

/// The names of secrets. Each upstream has another, with the name of its cluster.
const OWN_CERTIFICATE: &str = "leaf";
const CALLERS: &str = "callers";
/// No certificate of the mesh has this URI.
const NO_SERVICE: &str = "spiffe://no-service.invalid";
const DNS_NAME_BYTES_MAX: usize = 253;
const DNS_LABEL_BYTES_MAX: usize = 63;

/// For the public listener. A resumed session would skip the check of the caller's certificate.
pub(super) fn inbound() -> TransportSocket {
    transport(&DownstreamTlsContext {
        common_tls_context: Some(context(CALLERS)),
        require_client_certificate: Some(true),
        disable_stateless_session_resumption: true,
        disable_stateful_session_resumption: true,
    })
}

/// For the cluster of an upstream. It resumes no session either.
pub(super) fn outbound(cluster: &str) -> TransportSocket {
    transport(&UpstreamTlsContext {
        common_tls_context: Some(context(cluster)),
        // A service can have any name, but servers refuse a handshake with an invalid one.
        sni: if is_dns_name(cluster) { cluster.to_owned() } else { String::new() },
        max_session_keys: Some(0),
    })
}

fn is_dns_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=DNS_LABEL_BYTES_MAX).contains(&label.len())
            && label.trim_matches('-') == label
            && label.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter))
    };
    name.len() <= DNS_NAME_BYTES_MAX && name.split('.').all(is_label)
}

fn transport(context: &impl Packed) -> TransportSocket {
    TransportSocket { name: "tls".to_owned(), typed_config: Some(context.pack()) }
}

fn context(peers: &str) -> CommonTlsContext {
    let secret = |name: &str| SdsSecretConfig {
        name: name.to_owned(),
        sds_config: Some(ConfigSource::same_stream()),
    };
    CommonTlsContext {
        tls_params: Some(TlsParameters {
            tls_minimum_protocol_version: TLS_1_2,
            tls_maximum_protocol_version: TLS_1_3,
        }),
        tls_certificate_sds_secret_configs: vec![secret(OWN_CERTIFICATE)],
        validation_context_sds_secret_config: Some(secret(peers)),
    }
}

pub(super) fn own_certificate(state: &ProxyState<'_>) -> Secret {
    Secret {
        name: OWN_CERTIFICATE.to_owned(),
        tls_certificate: Some(TlsCertificate {
            certificate_chain: Some(inline(state.chain)),
            private_key: Some(inline(state.key)),
        }),
        validation_context: None,
    }
}

/// Accepts the services that the intentions allow.
pub(super) fn callers(state: &ProxyState<'_>) -> Secret {
    let exceptions = Vec::from_iter(state.callers.exceptions().map(|name| state.uri_of(name)));
    let uris = match state.callers.otherwise() {
        Action::Deny => exceptions.into_iter().map(exactly).collect(),
        Action::Allow => {
            let prefix = state.uri_of("");
            let denied = Vec::from_iter(exceptions.iter().map(|uri| &uri[prefix.len()..]));
            complement::patterns(&prefix, &denied).into_iter().map(matching).collect()
        }
    };
    accepting(state.roots, CALLERS, uris)
}

pub(super) fn no_callers(roots: &str) -> Secret {
    accepting(roots, CALLERS, Vec::new())
}

/// Accepts only the service to which an upstream leads.
pub(super) fn callee(state: &ProxyState<'_>, cluster: &str, service: &str) -> Secret {
    let callees = state.identity_of(service).accepted_callees();
    accepting(state.roots, cluster, callees.iter().map(ToString::to_string).map(exactly).collect())
}

fn accepting(roots: &str, name: &str, mut uris: Vec<StringMatcher>) -> Secret {
    // To Envoy, an empty list means any name.
    if uris.is_empty() {
        uris.push(exactly(NO_SERVICE.to_owned()));
    }
    let names =
        uris.into_iter().map(|uri| SubjectAltNameMatcher { san_type: SAN_URI, matcher: Some(uri) });
    Secret {
        name: name.to_owned(),
        tls_certificate: None,
        validation_context: Some(CertificateValidationContext {
            trusted_ca: Some(inline(roots)),
            match_typed_subject_alt_names: names.collect(),
        }),
    }
}

fn exactly(exact: String) -> StringMatcher {
    StringMatcher { exact, safe_regex: None }
}

fn matching(regex: String) -> StringMatcher {
    StringMatcher { exact: String::new(), safe_regex: Some(RegexMatcher { regex }) }
}

fn inline(text: &str) -> DataSource {
    DataSource { inline_string: text.to_owned() }
}
