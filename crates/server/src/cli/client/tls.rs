//! The client's TLS options, with etcdctl's flags and environment variables.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use quorate_etcd_client::{ClientError, Result};
use quorate_net::tls::ClientTlsOptions;

/// Prefixes of the environment variables, in order of precedence.
pub(super) const PREFIXES: [&str; 2] = ["QUORATE_", "ETCDCTL_"];

/// The TLS options on the command line. `None` means not given.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct TlsArguments {
    /// CA certificates that verify the server [default: the system's]
    ///
    /// Can also be set with QUORATE_CACERT or ETCDCTL_CACERT.
    #[arg(id = "tls-cacert", long = "cacert", value_name = "FILE", verbatim_doc_comment)]
    cacert: Option<PathBuf>,
    /// Client certificate; requires --key
    ///
    /// Can also be set with QUORATE_CERT or ETCDCTL_CERT.
    #[arg(id = "tls-cert", long = "cert", value_name = "FILE", verbatim_doc_comment)]
    cert: Option<PathBuf>,
    /// Private key of the client certificate
    ///
    /// Can also be set with QUORATE_KEY or ETCDCTL_KEY.
    #[arg(id = "tls-key", long = "key", value_name = "FILE", verbatim_doc_comment)]
    key: Option<PathBuf>,
    /// Skip certificate checks (insecure: allows interception)
    ///
    /// Can also be set with QUORATE_INSECURE_SKIP_TLS_VERIFY=true or
    /// ETCDCTL_INSECURE_SKIP_TLS_VERIFY=true.
    #[arg(long, verbatim_doc_comment)]
    insecure_skip_tls_verify: bool,
}

impl TlsArguments {
    /// The first TLS option that was given.
    pub(super) fn given(&self) -> Option<&'static str> {
        let flags = [
            self.cacert.is_some().then_some("--cacert"),
            self.cert.is_some().then_some("--cert"),
            self.key.is_some().then_some("--key"),
            self.insecure_skip_tls_verify.then_some("--insecure-skip-tls-verify"),
        ];
        flags.into_iter().flatten().next()
    }

    /// Fills in options that were given before the command's name.
    pub(super) fn or(self, before: Self) -> Self {
        Self {
            cacert: self.cacert.or(before.cacert),
            cert: self.cert.or(before.cert),
            key: self.key.or(before.key),
            insecure_skip_tls_verify: self.insecure_skip_tls_verify
                || before.insecure_skip_tls_verify,
        }
    }

    /// Fills in options from the environment.
    ///
    /// # Errors
    /// Only one of certificate and key is set.
    pub(super) fn resolve(
        &self,
        variable: &dyn Fn(&str) -> Option<OsString>,
    ) -> Result<ClientTlsOptions> {
        let found = |name: &str| {
            let values = PREFIXES.iter().filter_map(|prefix| variable(&format!("{prefix}{name}")));
            values.filter(|value| !value.is_empty()).map(PathBuf::from).next()
        };
        let file = |given: &Option<PathBuf>, name| given.clone().or_else(|| found(name));
        let certificate = match (file(&self.cert, "CERT"), file(&self.key, "KEY")) {
            (Some(cert), Some(key)) => Some((cert, key)),
            (None, None) => None,
            (certificate, _) => {
                let problem = match certificate {
                    Some(_) => "--cert requires --key: add the private key of the certificate",
                    None => "--key requires --cert: add the certificate of the key",
                };
                return Err(ClientError::Usage { problem });
            }
        };
        let takes_any = self.insecure_skip_tls_verify
            || found("INSECURE_SKIP_TLS_VERIFY").is_some_and(|value| value.as_os_str() == "true");
        Ok(ClientTlsOptions {
            trusted_ca_file: file(&self.cacert, "CACERT"),
            certificate,
            takes_any,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_precede_variables_and_quorates_precede_etcdctls() {
        let variable = |name: &str| {
            let value = match name {
                "QUORATE_CACERT" => "ours",
                "ETCDCTL_CACERT" | "ETCDCTL_CERT" | "ETCDCTL_KEY" => "theirs",
                _ => return None,
            };
            Some(OsString::from(value))
        };
        let key = Some(PathBuf::from("given"));
        let arguments = TlsArguments { key: key.clone(), ..TlsArguments::default() };
        let options = arguments.resolve(&variable).unwrap();
        assert_eq!(options.trusted_ca_file, Some(PathBuf::from("ours")));
        assert_eq!(options.certificate, Some((PathBuf::from("theirs"), PathBuf::from("given"))));
        assert!(!options.takes_any);
        let alone = TlsArguments { key, ..TlsArguments::default() };
        assert!(matches!(alone.resolve(&|_| None), Err(ClientError::Usage { .. })));
    }
}
