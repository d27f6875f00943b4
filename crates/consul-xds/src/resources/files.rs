//! Secrets in files on Envoy's host. Envoy reads the files of a cluster once, but reads those of a
//! secret again whenever a file is renamed into their directory.
//!
//! Envoy needs an inotify instance for each such secret, so all clusters with the same files share one.
//! Its name contains the paths, which lets us answer for a cluster that has left the resources.

use std::path::{Path, PathBuf};

use prost::Message as _;

use super::Kind;
use crate::messages::cluster::Cluster;
use crate::messages::common::DataSource;
use crate::messages::tls::{
    CertificateValidationContext, Secret, TlsCertificate, UpstreamTlsContext,
};
use crate::messages::{Any, Packed as _};

const PREFIX: &str = "files(";
/// The secret of an upstream can begin with anything, but ends with the trust domain.
const SUFFIX: &str = ")";
/// No [`plain`] path contains it.
const SEPARATOR: &str = "//";

/// What the entry of a terminating gateway says about the TLS of a cluster.
#[derive(PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) secrets: Vec<String>,
    server_name: String,
}

impl Link {
    /// `None` for a cluster without files.
    pub(crate) fn of(cluster: &Any) -> Option<Self> {
        let socket = Cluster::decode(&*cluster.value).ok()?.transport_socket?.typed_config?;
        let tls = UpstreamTlsContext::decode(&*socket.value).ok()?;
        let context = tls.common_tls_context?;
        let roots = context.combined_validation_context?.validation_context_sds_secret_config;
        let secrets = context.tls_certificate_sds_secret_configs.into_iter().chain(roots);
        Some(Self { secrets: secrets.map(|secret| secret.name).collect(), server_name: tls.sni })
    }
}

/// The name of the secret with these CA certificates.
pub(super) fn authorities(ca_file: &str) -> String {
    format!("{PREFIX}{}{SUFFIX}", plain(ca_file))
}

/// The name of the secret with this certificate and key.
pub(super) fn certificate(cert_file: &str, key_file: &str) -> String {
    format!("{PREFIX}{}{SEPARATOR}{}{SUFFIX}", plain(cert_file), plain(key_file))
}

/// The shortest spelling that has a directory, which Envoy needs to watch a file.
pub(crate) fn plain(file: &str) -> String {
    Path::new(".").join(file).components().collect::<PathBuf>().display().to_string()
}

pub(crate) fn is_secret(kind: Kind, name: &str) -> bool {
    kind == Kind::Secret && name.starts_with(PREFIX) && name.ends_with(SUFFIX)
}

/// The secret of a name. Each `spelling` gives other paths for the same files.
pub(crate) fn secret(name: &str, spelling: usize) -> Option<Any> {
    let file = |path: &str| {
        let detour = if path.starts_with('/') { "/." } else { "./" }.repeat(spelling);
        Some(DataSource { filename: detour + path, ..DataSource::default() })
    };
    let (paths, mut secret) = (name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?, Secret::default());
    name.clone_into(&mut secret.name);
    if let Some((chain, key)) = paths.split_once(SEPARATOR) {
        secret.tls_certificate =
            Some(TlsCertificate { certificate_chain: file(chain), private_key: file(key) });
    } else {
        secret.validation_context =
            Some(CertificateValidationContext { trusted_ca: file(paths), ..Default::default() });
    }
    Some(secret.pack())
}

/// Undoes the spellings of paths in a message of Envoy.
pub(crate) fn with_plain_paths(mut text: String) -> String {
    while text.contains("/./") {
        text = text.replace("/./", "/");
    }
    text
}
