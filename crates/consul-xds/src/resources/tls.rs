//! TLS within the mesh and at its gateways. For TCP, it also enforces the intentions.
//!
//! A TCP listener accepts only the certificates of allowed callers. Envoy's network filter `rbac`
//! would not do: it decides when the caller's first byte arrives, so a denied caller that stays
//! silent can read all that the application sends.

use std::collections::BTreeSet;

use quorate_consul_authority::Leaf;
use quorate_consul_mesh::gateways::{LinkedService, is_dns_name};
use quorate_consul_mesh::{Action, Callers, Protocol};

use super::{complement, files, guards};
use crate::messages::Packed;
use crate::messages::common::{ConfigSource, DataSource, TransportSocket};
use crate::messages::tls::{
    CertificateValidationContext, CombinedCertificateValidationContext, CommonTlsContext,
    DownstreamTlsContext, SAN_DNS, SAN_IP_ADDRESS, SAN_URI, SdsSecretConfig, Secret, StringMatcher,
    SubjectAltNameMatcher, TLS_1_2, TLS_1_3, TlsCertificate, TlsParameters, UpstreamTlsContext,
};
use crate::state::{Place, Pool, ProxyState};

/// The name of a secret. Each target of an upstream has another, with the name of its cluster.
pub(super) const OWN_CERTIFICATE: &str = "leaf";
/// No certificate of the mesh has this URI.
const NO_SERVICE: &str = "spiffe://no-service.invalid";

/// For calls from the mesh. A resumed session would skip the check of the caller's certificate.
pub(super) fn inbound(leaf_secret: &str, callers_secret: &str) -> TransportSocket {
    transport(&DownstreamTlsContext {
        common_tls_context: Some(mutual(leaf_secret, callers_secret)),
        require_client_certificate: Some(true),
        disable_stateless_session_resumption: true,
        disable_stateful_session_resumption: true,
    })
}

/// For the cluster of a target. It resumes no session either.
pub(super) fn outbound(cluster: &str, server_name: &str) -> TransportSocket {
    transport(&UpstreamTlsContext {
        common_tls_context: Some(mutual(OWN_CERTIFICATE, cluster)),
        // A service can have any name, but servers refuse a handshake with an invalid one.
        sni: if is_dns_name(server_name) { server_name.to_owned() } else { String::new() },
        max_session_keys: Some(0),
        ..UpstreamTlsContext::default()
    })
}

/// For the clients of an ingress gateway, which have no certificate.
pub(super) fn from_outside(protocol: Protocol) -> TransportSocket {
    let context = CommonTlsContext {
        tls_certificate_sds_secret_configs: vec![secret(OWN_CERTIFICATE)],
        alpn_protocols: offers(protocol),
        ..versions()
    };
    transport(&DownstreamTlsContext {
        common_tls_context: Some(context),
        ..DownstreamTlsContext::default()
    })
}

/// For the instances behind a terminating gateway; `None` without TLS.
pub(super) fn to_outside(
    link: &LinkedService,
    protocol: Protocol,
    pool: &Pool,
) -> Option<TransportSocket> {
    if link.ca_file.is_empty() {
        return None;
    }
    let own = (!link.cert_file.is_empty())
        .then(|| secret(&files::certificate(&link.cert_file, &link.key_file)));
    let context = CommonTlsContext {
        tls_certificate_sds_secret_configs: Vec::from_iter(own),
        combined_validation_context: Some(CombinedCertificateValidationContext {
            default_validation_context: Some(CertificateValidationContext {
                trusted_ca: None,
                match_typed_subject_alt_names: names_of_instances(link, pool),
            }),
            validation_context_sds_secret_config: Some(secret(&files::authorities(&link.ca_file))),
        }),
        alpn_protocols: offers(protocol).into_iter().take(1).collect(),
        ..versions()
    };
    // Envoy then asks each instance for its own name, and accepts no other. It cannot do that for an
    // IP address.
    let by_host = link.sni.is_empty()
        && !pool.instances.is_empty()
        && pool.instances.iter().all(|instance| instance.place.needs_dns());
    Some(transport(&UpstreamTlsContext {
        common_tls_context: Some(context),
        sni: link.sni.clone(),
        max_session_keys: None,
        auto_host_sni: by_host.then_some(true),
        auto_sni_san_validation: by_host.then_some(true),
    }))
}

/// The certificate of an instance must have one of these. Never empty, which would accept any name.
fn names_of_instances(link: &LinkedService, pool: &Pool) -> Vec<SubjectAltNameMatcher> {
    const NO_INSTANCE: &str = "no-instance.invalid";
    let matcher = |san_type, name: &str| SubjectAltNameMatcher {
        san_type,
        matcher: Some(StringMatcher::exactly(name.to_owned())),
    };
    if !link.sni.is_empty() {
        return vec![matcher(SAN_DNS, &link.sni)];
    }
    let (mut names, mut seen) = (Vec::new(), BTreeSet::new());
    for instance in &pool.instances {
        if let Place::Port { host, .. } = &instance.place
            && seen.insert(host)
        {
            let san_type = if instance.place.needs_dns() { SAN_DNS } else { SAN_IP_ADDRESS };
            names.push(matcher(san_type, &host.trim_end_matches('.').to_ascii_lowercase()));
        }
    }
    if names.is_empty() { vec![matcher(SAN_DNS, NO_INSTANCE)] } else { names }
}

/// The names for ALPN, the preferred one first.
fn offers(protocol: Protocol) -> Vec<String> {
    let names: &[&str] = match protocol {
        Protocol::Tcp => &[],
        Protocol::Http => &["http/1.1"],
        Protocol::Http2 | Protocol::Grpc => &["h2", "http/1.1"],
    };
    names.iter().map(ToString::to_string).collect()
}

fn transport(context: &impl Packed) -> TransportSocket {
    TransportSocket { name: "tls".to_owned(), typed_config: Some(context.pack()) }
}

fn secret(name: &str) -> SdsSecretConfig {
    SdsSecretConfig { name: name.to_owned(), sds_config: Some(ConfigSource::same_stream()) }
}

fn versions() -> CommonTlsContext {
    let versions = TlsParameters {
        tls_minimum_protocol_version: TLS_1_2,
        tls_maximum_protocol_version: TLS_1_3,
    };
    CommonTlsContext { tls_params: Some(versions), ..CommonTlsContext::default() }
}

fn mutual(own: &str, peers: &str) -> CommonTlsContext {
    CommonTlsContext {
        tls_certificate_sds_secret_configs: vec![secret(own)],
        validation_context_sds_secret_config: Some(secret(peers)),
        ..versions()
    }
}

pub(super) fn own_certificate(name: &str, leaf: &Leaf) -> Secret {
    Secret {
        name: name.to_owned(),
        tls_certificate: Some(TlsCertificate {
            certificate_chain: Some(inline(&leaf.cert_pem)),
            private_key: Some(inline(&leaf.private_key_pem)),
        }),
        validation_context: None,
    }
}

/// Accepts the services that the intentions allow.
pub(super) fn callers(state: &ProxyState<'_>, name: &str, callers: &Callers) -> Secret {
    let exceptions = Vec::from_iter(callers.exceptions().map(|name| state.uri_of(name)));
    let uris = match callers.otherwise() {
        Action::Deny => exceptions.into_iter().map(StringMatcher::exactly).collect(),
        Action::Allow => {
            let prefix = state.uri_of("");
            let denied = Vec::from_iter(exceptions.iter().map(|uri| &uri[prefix.len()..]));
            complement::patterns(&prefix, &denied)
                .into_iter()
                .map(StringMatcher::matching)
                .collect()
        }
    };
    accepting(state.roots, name, uris)
}

/// Accepts every service of the mesh, but no agent.
pub(super) fn any_caller(state: &ProxyState<'_>) -> Secret {
    let services = StringMatcher { prefix: state.uri_of(""), ..StringMatcher::default() };
    accepting(state.roots, guards::ANY_CALLER, vec![services])
}

pub(super) fn no_callers(roots: &str, name: &str) -> Secret {
    accepting(roots, name, Vec::new())
}

/// Accepts only the service to which an upstream leads.
pub(super) fn callee(state: &ProxyState<'_>, cluster: &str, service: &str) -> Secret {
    let callees = state.identity_of(service).accepted_callees();
    accepting(
        state.roots,
        cluster,
        callees.iter().map(ToString::to_string).map(StringMatcher::exactly).collect(),
    )
}

fn accepting(roots: &str, name: &str, mut uris: Vec<StringMatcher>) -> Secret {
    // To Envoy, an empty list means any name.
    if uris.is_empty() {
        uris.push(StringMatcher::exactly(NO_SERVICE.to_owned()));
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

fn inline(text: &str) -> DataSource {
    DataSource { inline_string: text.to_owned(), ..DataSource::default() }
}
