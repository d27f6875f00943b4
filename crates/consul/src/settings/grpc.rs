//! The ports for gRPC, at which Envoy gets its configuration.

use quorate_net::tls::TlsOptions;
use quorate_net::url::Url;

use super::{Settings, SettingsError, invalid};

/// A port at which an agent serves xDS.
pub(crate) struct GrpcPort {
    /// Its addresses. Their schemes tell only a Unix socket from TCP.
    pub(crate) urls: Vec<Url>,
    /// `None` without TLS.
    pub(crate) tls: Option<TlsOptions>,
    /// As in `ports`, which needs a number also for a Unix socket.
    pub(crate) number: i32,
}

impl Settings {
    /// Whether `ports.grpc` may open. Before Consul 1.14, the settings for TLS also covered this port,
    /// which carries private keys. So beside them, `ports.grpc_tls` must show that the user knows.
    pub fn allows_plain_grpc(&self) -> bool {
        let has_https = self.ports.https > Some(0) && self.has_https_certificate();
        !(has_https || self.tls.grpc.is_some()) || self.ports.grpc_tls.is_some()
    }

    /// The ports that are on. Reads and writes no file.
    pub(crate) fn grpc_ports(&self) -> Result<Vec<GrpcPort>, SettingsError> {
        let mut ports = Vec::new();
        if let Some(number @ 1..) = self.ports.grpc {
            if !self.allows_plain_grpc() {
                let remedy = "this port has no TLS: set it to -1 and use ports.grpc_tls, or set \
                              that to -1 to confirm plain text";
                return Err(invalid("ports.grpc", remedy));
            }
            let urls = self.urls("http", &self.addresses.grpc, number)?;
            ports.push(GrpcPort { urls, tls: None, number });
        }
        if let Some(number @ 1..) = self.ports.grpc_tls.filter(|_| !self.is_test_server()) {
            let urls = self.urls("https", &self.addresses.grpc_tls, number)?;
            ports.push(GrpcPort { urls, tls: Some(self.tls_of_grpc()?), number });
        }
        Ok(ports)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Source;

    fn load(text: &str) -> Result<Settings, SettingsError> {
        Settings::load(&[r#"bind_addr = "127.0.0.1""#, text].map(|it| Source::Text(it.to_owned())))
    }

    #[test]
    fn an_unusable_port_stops_the_start() {
        for (text, problem) in [
            (r#"ports { grpc = "8502" }"#, "ports.grpc: invalid type"),
            ("ports { grpc = 70000 }", "not a port"),
            (r#"ports { grpc = 1 } addresses { grpc = "a.example" }"#, "not an IP address"),
            ("ports { grpc = 1 } tls { grpc { verify_incoming = true } }", "has no TLS"),
            (r#"ports { grpc = 1, https = 2 } cert_file = "c" key_file = "k""#, "has no TLS"),
            ("ports { grpc_tls = 1 }", "needs cert_file"),
            ("ports { grpc_tls = 1 } tls { grpc { verify_incoming = 3 } }", "expected a boolean"),
            (
                r#"ports { grpc_tls = 1 } tls { grpc { cert_file = "c", key_file = "k", verify_incoming = true } }"#,
                "needs ca_file",
            ),
        ] {
            let error = load(text).and_then(|settings| settings.network()).unwrap_err();
            assert!(error.to_string().contains(problem), "{text}: {error}");
        }
    }

    #[test]
    fn the_port_has_the_addresses_for_clients_or_its_own() {
        for (text, urls) in [
            ("", ""),
            (
                r#"client_addr = "10.0.0.1 ::1" Ports { GRPC = 7 }"#,
                "http://10.0.0.1:7,http://[::1]:7",
            ),
            (r#"ports { grpc = 7 } addresses { grpc = "unix:///a" }"#, "unix:///a"),
            (
                "ports { grpc = 7, grpc_tls = -1 } tls { grpc { verify_incoming = true } }",
                "http://127.0.0.1:7",
            ),
        ] {
            let settings = load(text).unwrap();
            let found = settings.grpc_ports().unwrap().into_iter().flat_map(|port| port.urls);
            assert_eq!(Url::list(&Vec::from_iter(found)), urls);
            assert_eq!(settings.warnings().count(), 0, "{text}");
        }
    }

    #[test]
    fn a_test_server_of_the_go_library_starts_without_certificates() {
        let settings = load("ports { https = 1, grpc = 2, grpc_tls = 3 }").unwrap();
        assert_eq!(Vec::from_iter(settings.grpc_ports().unwrap().iter().map(|it| it.number)), [2]);
        assert_eq!(settings.ignored, ["ports.grpc_tls"]);
    }
}
