//! The ports for gRPC, at which Envoy gets its configuration.
//!
//! Earlier releases ignored these settings, so none of them may stop a start. They are therefore
//! decoded only when the ports open, and a port with a problem stays closed.

use std::path::Path;

use quorate_consul_catalog::formats::json::{decode, is_same_name};
use quorate_net::tls::{TlsServer, with_own_certificate};
use quorate_net::url::Url;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Settings, SettingsError, invalid};

/// An address at which an agent serves xDS.
pub(crate) struct GrpcPort {
    /// Its scheme tells only a Unix socket from TCP.
    pub(crate) url: Url,
    /// `None` without TLS.
    pub(crate) tls: Option<TlsServer>,
    /// As in `ports`, which needs a number also for a Unix socket.
    pub(crate) number: i32,
}

/// The entries `grpc` and `grpc_tls` of three blocks.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Grpc {
    ports: Entries,
    addresses: Entries,
    tls: Entries,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entries {
    grpc: Value,
    grpc_tls: Value,
}

/// Moves the entries of a source to where [`Grpc`] finds them.
pub(super) fn gather(source: &mut Value) {
    let mut gathered = Value::Null;
    for (name, block) in source.as_object_mut().into_iter().flatten() {
        let name =
            ["ports", "addresses", "tls"].into_iter().find(|known| is_same_name(known, name));
        let (Some(name), Some(block)) = (name, block.as_object_mut()) else { continue };
        block.retain(|key, value| {
            let key = ["grpc", "grpc_tls"].into_iter().find(|known| is_same_name(known, key));
            key.inspect(|&key| gathered[name][key] = value.take()).is_none()
        });
    }
    source["grpc_entries"] = gathered;
}

fn read<T: DeserializeOwned + Default>(setting: &str, value: &Value) -> Result<T, SettingsError> {
    let (decoded, _) =
        decode::<Option<T>>(value.clone()).map_err(|error| invalid(setting, error))?;
    Ok(decoded.unwrap_or_default())
}

impl Settings {
    /// The usable ports. Logs why any other stays closed.
    pub(crate) fn grpc_ports(&self, data_directory: &Path) -> Vec<GrpcPort> {
        let mut usable = Vec::new();
        // TLS comes first, so that it wins if both have the same number.
        for ports in [self.secure_grpc_ports(data_directory), self.plain_grpc_ports()] {
            match ports {
                Ok(ports) => usable.extend(ports),
                Err(error) => tracing::warn!(%error, "a port for gRPC stays closed"),
            }
        }
        usable
    }

    fn plain_grpc_ports(&self) -> Result<Vec<GrpcPort>, SettingsError> {
        let Grpc { ports, addresses, tls } = &self.grpc_entries;
        let number = read("ports.grpc", &ports.grpc)?;
        // Before Consul 1.14, these settings put TLS on this port, which carries private keys.
        let expects_tls =
            !tls.grpc.is_null() || (self.ports.https > Some(0) && self.has_https_certificate());
        if number > 0 && expects_tls && ports.grpc_tls.is_null() {
            let remedy =
                "this port has no TLS: use ports.grpc_tls, or set that to -1 to confirm plain text";
            return Err(invalid("ports.grpc", remedy));
        }
        let urls =
            self.urls("http", &read::<String>("addresses.grpc", &addresses.grpc)?, number)?;
        Ok(urls.into_iter().map(|url| GrpcPort { url, tls: None, number }).collect())
    }

    fn secure_grpc_ports(&self, data_directory: &Path) -> Result<Vec<GrpcPort>, SettingsError> {
        let Grpc { ports, addresses, tls } = &self.grpc_entries;
        let number = read("ports.grpc_tls", &ports.grpc_tls)?;
        let urls = self.urls(
            "https",
            &read::<String>("addresses.grpc_tls", &addresses.grpc_tls)?,
            number,
        )?;
        if urls.is_empty() {
            return Ok(Vec::new());
        }
        let options =
            self.tls_of_grpc(&read("tls.grpc", &tls.grpc)?, &read("tls.grpc", &tls.grpc)?)?;
        let server = with_own_certificate(&options, data_directory, &urls)
            .and_then(|options| TlsServer::open(&options))
            .map_err(|error| invalid("tls.grpc", error))?;
        Ok(urls
            .into_iter()
            .map(|url| GrpcPort { url, tls: Some(server.clone()), number })
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Source;

    fn load(text: &str) -> Settings {
        let settings = Settings::load(&[Source::Text(text.to_owned())]).unwrap();
        assert!(settings.security().is_ok() && settings.ignored.is_empty(), "{text}");
        settings
    }

    #[test]
    fn an_unusable_port_stays_closed_and_stops_no_start() {
        for (text, problem) in [
            (r#"ports { grpc = "8502" }"#, "ports.grpc: "),
            ("ports { grpc = 70000 }", "not a port"),
            (r#"ports { grpc = 1 } addresses { grpc = "a.example" }"#, "not an IP address"),
            ("ports { grpc = 1 } tls { grpc { verify_incoming = true } }", "has no TLS"),
            (r#"ports { grpc = 1, https = 2 } cert_file = "c" key_file = "k""#, "has no TLS"),
            ("ports { grpc_tls = 1 }", "needs cert_file"),
            ("ports { grpc_tls = 1 } tls { grpc { verify_incoming = 3 } }", "tls.grpc: "),
            (
                r#"ports { grpc_tls = 1 } tls { grpc { cert_file = "c", key_file = "k", verify_incoming = true } }"#,
                "needs ca_file",
            ),
        ] {
            let settings = load(text);
            let error = settings
                .plain_grpc_ports()
                .and(settings.secure_grpc_ports(Path::new("")))
                .err()
                .unwrap();
            assert!(error.to_string().contains(problem), "{text}: {error}");
            assert!(settings.grpc_ports(Path::new("")).is_empty());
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
            let found = Vec::from_iter(
                load(text).grpc_ports(Path::new("")).into_iter().map(|port| port.url),
            );
            assert_eq!(Url::list(&found), urls);
        }
    }
}
