//! Turns Consul's settings into the flags of `quorate server`.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};

use quorate_consul::Settings;
use quorate_member::config::own_address;
use thiserror::Error;

const SERVER_PORT: i32 = 8300;
/// Addresses to join usually name Consul's gossip port, or none.
const GOSSIP_PORT: u16 = 8301;
const HTTP_PORT: i32 = 8500;
const DNS_PORT: i32 = 8600;

#[derive(Debug, Error)]
pub(super) enum TranslationError {
    #[error("agents in client mode are not supported: add -server, or point clients at a member")]
    ClientMode,
    #[error("-data-dir is missing: set it, or use -dev")]
    NoDirectory,
    #[error(
        "{0} contains the data of Consul: choose another -data-dir, and move the keys with `consul kv export` and `consul kv import`"
    )]
    ForeignDirectory(String),
    #[error("{setting}: {value:?} is not an IP address; templates are not supported")]
    Address { setting: &'static str, value: String },
    #[error("{0} is not a port: use 1 to 65535")]
    Port(i32),
    #[error("tls_min_version: {0:?} is not a version of TLS: use TLSv1_2 or TLSv1_3")]
    TlsVersion(String),
    #[error("cannot find this machine's address: set -bind or -advertise")]
    NoAddress,
    #[error(
        "-retry-join: cannot resolve {0:?}: use an IP address or a host name, optionally with a port"
    )]
    Peer(String),
    #[error("-bootstrap-expect is {expected}, but this member and -retry-join name {}: list every initial member in -retry-join", .found.join(", "))]
    Members { expected: usize, found: Vec<String> },
    #[error(
        "set -bootstrap or -bootstrap-expect; to join a running cluster, run `quorate member add`, and pass --name, --initial-cluster and --initial-cluster-state=existing after `--`"
    )]
    NoCluster,
}

fn or<'a>(setting: &'a str, default: &'a str) -> &'a str {
    if setting.is_empty() { default } else { setting }
}

fn ip(setting: &'static str, value: &str) -> Result<IpAddr, TranslationError> {
    value
        .trim_matches(['[', ']'])
        .parse()
        .map_err(|_| TranslationError::Address { setting, value: value.to_owned() })
}

fn checked(port: i32) -> Result<u16, TranslationError> {
    u16::try_from(port).ok().filter(|&port| port > 0).ok_or(TranslationError::Port(port))
}

/// The flags for a member with these settings. `has_own_flags` if the user adds some.
pub(super) fn server_flags(
    settings: &Settings,
    has_own_flags: bool,
) -> Result<Vec<String>, TranslationError> {
    if !settings.server {
        return Err(TranslationError::ClientMode);
    }
    if settings.data_dir.is_empty() {
        return Err(TranslationError::NoDirectory);
    }
    if std::path::Path::new(&settings.data_dir).join("raft/raft.db").exists() {
        return Err(TranslationError::ForeignDirectory(settings.data_dir.clone()));
    }
    if !settings.bootstrap && settings.bootstrap_expect == 0 && !has_own_flags {
        return Err(TranslationError::NoCluster);
    }
    let level = match &*settings.log_level.to_lowercase() {
        "" => "info".to_owned(),
        "trace" => "debug".to_owned(),
        "err" => "error".to_owned(),
        level => level.to_owned(),
    };
    let mut flags = vec![
        ("data-dir", settings.data_dir.clone()),
        ("log-level", level),
        ("log-format", if settings.log_json { "json" } else { "console" }.to_owned()),
    ];
    flags.extend(cluster_flags(settings)?);
    flags.extend(client_flags(settings)?);
    flags.extend(protocol_flag(settings)?);
    Ok(flags.into_iter().map(|(name, value)| format!("--{name}={value}")).collect())
}

type Flags = Vec<(&'static str, String)>;

/// TLS 1.3 has no choice of suites, and versions before 1.2 are never accepted.
fn protocol_flag(settings: &Settings) -> Result<Option<(&'static str, String)>, TranslationError> {
    let suites = &settings.tls_cipher_suites;
    match &*settings.tls_min_version.to_lowercase() {
        "tls13" | "tlsv1_3" => Ok(Some(("tls-min-version", "TLS1.3".to_owned()))),
        "" | "tls_auto" | "tls10" | "tls11" | "tls12" | "tlsv1_0" | "tlsv1_1" | "tlsv1_2" => {
            Ok((!suites.is_empty()).then(|| ("cipher-suites", suites.clone())))
        }
        _ => Err(TranslationError::TlsVersion(settings.tls_min_version.clone())),
    }
}

fn cluster_flags(settings: &Settings) -> Result<Flags, TranslationError> {
    let port = checked(settings.ports.server.unwrap_or(SERVER_PORT))?;
    let bound = ip("bind_addr", or(&settings.bind_addr, "0.0.0.0"))?;
    let own = match &*settings.advertise_addr {
        "" if bound.is_unspecified() => own_address().ok_or(TranslationError::NoAddress)?.into(),
        "" => bound,
        address => ip("advertise_addr", address)?,
    };
    let own = SocketAddr::new(own, port);
    let is_secure = settings.verify_outgoing
        || settings.verify_incoming
        || settings.verify_incoming_rpc
        || settings.verify_server_hostname;
    let scheme = if is_secure { "https" } else { "http" };
    // Members know only each other's addresses, so these are their names.
    let (name, cluster) = if settings.bootstrap_expect > 1 {
        let peers = settings.retry_join.iter().map(|peer| resolve(peer, port));
        let members = peers.chain([Ok(own)]).collect::<Result<BTreeSet<_>, _>>()?;
        let found = Vec::from_iter(members.iter().map(ToString::to_string));
        if found.len() != settings.bootstrap_expect {
            return Err(TranslationError::Members { expected: settings.bootstrap_expect, found });
        }
        (
            own.to_string(),
            Vec::from_iter(found.iter().map(|it| format!("{it}={scheme}://{it}"))).join(","),
        )
    } else {
        ("consul".to_owned(), format!("consul={scheme}://{own}"))
    };
    let mut flags = vec![
        ("name", name),
        ("listen-peer-urls", format!("{scheme}://{}", SocketAddr::new(bound, port))),
        ("initial-advertise-peer-urls", format!("{scheme}://{own}")),
        ("initial-cluster", cluster),
        ("initial-cluster-token", settings.datacenter.clone()),
    ];
    if is_secure {
        flags.extend([
            ("peer-cert-file", settings.cert_file.clone()),
            ("peer-key-file", settings.key_file.clone()),
            ("peer-trusted-ca-file", settings.ca_file.clone()),
            ("peer-client-cert-auth", "true".to_owned()),
        ]);
    }
    if settings.verify_server_hostname {
        flags.push(("peer-verify-identity", "true".to_owned()));
    }
    Ok(flags)
}

fn resolve(peer: &str, server_port: u16) -> Result<SocketAddr, TranslationError> {
    let found = peer
        .to_socket_addrs()
        .or_else(|_| (peer.trim_matches(['[', ']']), GOSSIP_PORT).to_socket_addrs());
    // Every member must choose the same address of a name.
    let mut address = found
        .ok()
        .and_then(Iterator::min)
        .ok_or_else(|| TranslationError::Peer(peer.to_owned()))?;
    if address.port() == GOSSIP_PORT {
        address.set_port(server_port);
    }
    Ok(address)
}

fn client_flags(settings: &Settings) -> Result<Flags, TranslationError> {
    let (addresses, ports) = (&settings.addresses, &settings.ports);
    let list = |scheme: &str, given: &str, port: i32| {
        let local = Ipv4Addr::LOCALHOST.to_string();
        let hosts =
            or(given, or(&settings.client_addr, &local)).split_whitespace().filter(|_| port > 0);
        let url = |host: &str| match host.starts_with("unix://") {
            true => Ok(host.to_owned()),
            false => Ok(format!(
                "{scheme}://{}",
                SocketAddr::new(ip("client_addr", host)?, checked(port)?)
            )),
        };
        hosts.map(url).collect::<Result<Vec<_>, _>>()
    };
    let (mut http, mut flags) =
        (list("http", &addresses.http, ports.http.unwrap_or(HTTP_PORT))?, Vec::new());
    // Consul's test servers name this port without having a certificate.
    if !settings.cert_file.is_empty()
        && let Some(port @ 1..) = ports.https
    {
        http.extend(list("https", &addresses.https, port)?);
        flags.push(("cert-file", settings.cert_file.clone()));
        flags.push(("key-file", settings.key_file.clone()));
        // A trusted authority makes a port require certificates, so this port gets it only for that.
        if settings.verify_incoming || settings.verify_incoming_https {
            flags.push(("trusted-ca-file", settings.ca_file.clone()));
            flags.push(("client-cert-auth", "true".to_owned()));
        }
    }
    flags.push(("consul-http-addr", http.join(",")));
    flags.push((
        "consul-dns-addr",
        list("http", &addresses.dns, ports.dns.unwrap_or(DNS_PORT))?.join(","),
    ));
    Ok(flags)
}

#[cfg(test)]
mod tests {
    use quorate_consul::Source;

    use super::*;

    fn flags(text: &str) -> Result<Vec<String>, TranslationError> {
        let usual = r#"server = true, bootstrap = true, data_dir = "d", bind_addr = "127.0.0.1""#;
        let sources = [usual, text].map(|text| Source::Text(text.to_owned()));
        server_flags(&Settings::load(&sources).expect("valid settings"), false)
    }

    #[test]
    fn settings_that_restrict_tls_take_effect() {
        for (text, flag) in [
            ("verify_server_hostname = true", "--listen-peer-urls=https://127.0.0.1:8300"),
            ("verify_server_hostname = true", "--peer-verify-identity=true"),
            (r#"tls_min_version = "TLSv1_3""#, "--tls-min-version=TLS1.3"),
            (r#"tls_min_version = "tls12", tls_cipher_suites = "a,b""#, "--cipher-suites=a,b"),
        ] {
            assert!(flags(text).expect("valid").iter().any(|it| it == flag), "{text}");
        }
        assert!(matches!(
            flags(r#"tls_min_version = "1.3""#),
            Err(TranslationError::TlsVersion(_))
        ));
    }
}
