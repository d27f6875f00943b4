//! From `envoy.extensions.transport_sockets.tls.v3` and `envoy.type.matcher.v3`.

use super::common::{ConfigSource, DataSource};

pub(crate) const TLS_1_2: i32 = 3;
pub(crate) const TLS_1_3: i32 = 4;
pub(crate) const SAN_DNS: i32 = 2;
pub(crate) const SAN_URI: i32 = 3;
pub(crate) const SAN_IP_ADDRESS: i32 = 4;

messages! {
    DownstreamTlsContext {
        1 common_tls_context: Option<CommonTlsContext> = [message],
        2 require_client_certificate: Option<bool> = [message],
        7 disable_stateless_session_resumption: bool = [bool],
        10 disable_stateful_session_resumption: bool = [bool],
    }
    UpstreamTlsContext {
        1 common_tls_context: Option<CommonTlsContext> = [message],
        2 sni: String = [string],
        4 max_session_keys: Option<u32> = [message],
        6 auto_host_sni: Option<bool> = [bool, optional],
        7 auto_sni_san_validation: Option<bool> = [bool, optional],
    }
    CommonTlsContext {
        1 tls_params: Option<TlsParameters> = [message],
        4 alpn_protocols: Vec<String> = [string, repeated],
        6 tls_certificate_sds_secret_configs: Vec<SdsSecretConfig> = [message, repeated],
        7 validation_context_sds_secret_config: Option<SdsSecretConfig> = [message],
        8 combined_validation_context: Option<CombinedCertificateValidationContext> = [message],
    }
    CombinedCertificateValidationContext {
        1 default_validation_context: Option<CertificateValidationContext> = [message],
        2 validation_context_sds_secret_config: Option<SdsSecretConfig> = [message],
    }
    TlsParameters {
        1 tls_minimum_protocol_version: i32 = [int32],
        2 tls_maximum_protocol_version: i32 = [int32],
    }
    SdsSecretConfig {
        1 name: String = [string],
        2 sds_config: Option<ConfigSource> = [message],
    }
    Secret {
        1 name: String = [string],
        2 tls_certificate: Option<TlsCertificate> = [message],
        4 validation_context: Option<CertificateValidationContext> = [message],
    }
    TlsCertificate {
        1 certificate_chain: Option<DataSource> = [message],
        2 private_key: Option<DataSource> = [message],
    }
    CertificateValidationContext {
        1 trusted_ca: Option<DataSource> = [message],
        15 match_typed_subject_alt_names: Vec<SubjectAltNameMatcher> = [message, repeated],
    }
    SubjectAltNameMatcher {
        1 san_type: i32 = [int32],
        2 matcher: Option<StringMatcher> = [message],
    }
    StringMatcher {
        1 exact: String = [string],
        2 prefix: String = [string],
        3 suffix: String = [string],
        5 safe_regex: Option<RegexMatcher> = [message],
    }
    RegexMatcher {
        2 regex: String = [string],
    }
}

impl StringMatcher {
    pub(crate) fn exactly(exact: String) -> Self {
        Self { exact, ..Self::default() }
    }

    pub(crate) fn matching(regex: String) -> Self {
        Self { safe_regex: Some(RegexMatcher { regex }), ..Self::default() }
    }
}
