//! Finds how Envoy reaches its agent.

use std::io;
use std::path::Path;

use quorate_consul_client::Request;
use quorate_consul_xds::{AgentTls, ClientCertificate, Place};
use quorate_net::url::Url;
use serde::Deserialize;

use super::launch;
use crate::frame::{Agent, Context as _, Failure, Line, output};

const USUAL_PORT: i32 = 8502;
const USUAL_TLS_PORT: i32 = 8503;
const FORBIDDEN: u16 = 403;

#[derive(Deserialize)]
struct AgentSelf {
    #[serde(rename = "DebugConfig")]
    ports: Ports,
}

/// A closed port is -1.
#[derive(Deserialize)]
struct Ports {
    #[serde(rename = "GRPCPort")]
    plain: i32,
    #[serde(rename = "GRPCTLSPort", default)]
    secure: i32,
}

/// The agent's port for gRPC.
pub(super) fn url(line: &Line, agent: &Agent) -> Result<Url, Failure> {
    if let Some(address) = line.value("grpc-addr") {
        return parse(address).context("-grpc-addr");
    }
    let address = line.options()?.address;
    // The address for HTTP may lack a port.
    let http = parse(&address).or_else(|_| parse(&format!("{}:1", address.trim_end_matches('/'))));
    let http = http.context("Cannot derive -grpc-addr from -http-addr")?;
    let wants_tls = http.is_secure() || own_authorities(line).is_some();
    let ports = if line.is_on("no-central-config") { None } else { open_ports(agent)? };
    let ports = ports.unwrap_or(Ports { plain: USUAL_PORT, secure: USUAL_TLS_PORT });
    let host = match http.host() {
        _ if http.socket_path().is_some() => "127.0.0.1".to_owned(),
        host if host.contains(':') => format!("[{host}]"),
        host => host.to_owned(),
    };
    match ports {
        Ports { secure: port @ 1.., plain } if wants_tls || plain < 1 => parse(&format!("https://{host}:{port}")),
        Ports { plain: port @ 1.., .. } if wants_tls => {
            return Err(Failure::new(format_args!(
                "The agent has no port for gRPC with TLS: set ports.grpc_tls, or pass \
                 -grpc-addr http://{host}:{port} to send the token and keys in plain text"
            )));
        }
        Ports { plain: port @ 1.., .. } => parse(&format!("{host}:{port}")),
        _ => {
            return Err(Failure::new(
                "The agent has no open port for gRPC: set ports.grpc or ports.grpc_tls, and check its log",
            ));
        }
    }
    .map_err(Failure::new)
}

/// `None` if the token may not ask, as is usual for that of a service.
fn open_ports(agent: &Agent) -> Result<Option<Ports>, Failure> {
    match agent.json::<AgentSelf>(Request::get("agent/self")) {
        Err(error) if error.status() == Some(FORBIDDEN) => {
            output::warn(
                "The token lacks agent:read, so Envoy tries the usual port for gRPC. Set -grpc-addr for another.",
            );
            Ok(None)
        }
        answer => Ok(Some(answer.context("Error looking up the agent's port for gRPC")?.ports)),
    }
}

fn parse(address: &str) -> Result<Url, quorate_net::url::UrlError> {
    if address.contains("://") {
        Url::parse(address)
    } else {
        Url::parse(&format!("http://{address}"))
    }
}

pub(super) fn place(url: &Url) -> Place {
    match url.socket_path() {
        Some(path) => Place::Socket { path: path.display().to_string(), mode: 0 },
        None => Place::Port { host: url.host().to_owned(), port: url.port() },
    }
}

fn own_authorities(line: &Line) -> Option<&str> {
    line.value("grpc-ca-file").or_else(|| line.value("grpc-ca-path"))
}

/// An address has TLS if it says `https://`. Unless it says `http://`, an authority for gRPC also
/// turns TLS on: Nomad passes a Unix socket in that way.
pub(super) fn tls(line: &Line, url: &Url) -> Result<Option<AgentTls>, Failure> {
    let is_undecided =
        line.value("grpc-addr").is_some_and(|address| !address.starts_with("http://"));
    let has_tls = url.is_secure() || (is_undecided && own_authorities(line).is_some());
    if !has_tls {
        return Ok(None);
    }
    // Without an authority, Envoy would send the token to any server.
    let path =
        own_authorities(line).or_else(|| line.value("ca-file")).or_else(|| line.value("ca-path"));
    let path = path.ok_or_else(|| {
        Failure::new("Envoy must verify the agent's certificate: set -grpc-ca-file or -ca-file")
    })?;
    let client_secret_file = match [line.value("grpc-client-cert"), line.value("grpc-client-key")] {
        [Some(cert), Some(key)] => {
            let files = ClientCertificate { cert_file: cert.to_owned(), key_file: key.to_owned() };
            Some(secret_file(line, &files)?)
        }
        [None, None] => None,
        _ => {
            return Err(Failure::usage(
                "Set both -grpc-client-cert and -grpc-client-key, or neither",
            ));
        }
    };
    let host = url.socket_path().is_none().then(|| url.host());
    Ok(Some(AgentTls {
        authorities: certificates(Path::new(path)).context(format_args!("Error reading {path}"))?,
        server_name: line.value("tls-server-name").or(host).map(str::to_owned),
        client_secret_file,
    }))
}

/// Writes the file that makes Envoy follow renewals of its certificate, and returns its path.
fn secret_file(line: &Line, files: &ClientCertificate) -> Result<String, Failure> {
    // Envoy never recovers if it cannot watch a directory. With -bootstrap, it may run elsewhere.
    for file in [&files.cert_file, &files.key_file] {
        if !line.is_on("bootstrap") && !Path::new(".").join(file).parent().is_some_and(Path::is_dir)
        {
            return Err(Failure::new(format_args!(
                "Envoy cannot watch {file}: create its directory first"
            )));
        }
    }
    let text = files.to_json().to_string();
    match line.value("grpc-client-secret-file") {
        Some(path) => {
            std::fs::write(path, text).context(format_args!("Error writing {path}"))?;
            Ok(path.to_owned())
        }
        None if line.is_on("bootstrap") => Err(Failure::new(
            "Envoy needs a second file to follow renewals of -grpc-client-cert: set \
             -grpc-client-secret-file to a path that this command can write, and Envoy can read",
        )),
        None => launch::inherited(&text).context("Error writing a temporary file for Envoy"),
    }
}

/// The certificates in a file or directory, in PEM. Keys beside them must not reach the bootstrap.
fn certificates(path: &Path) -> io::Result<String> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    let mut files = vec![path.to_owned()];
    if path.is_dir() {
        files = path.read_dir()?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?;
        files.retain(|file| file.is_file());
        files.sort();
    }
    let mut all = String::new();
    for file in files {
        for rest in String::from_utf8_lossy(&std::fs::read(file)?).split(BEGIN).skip(1) {
            all.extend(rest.split_once(END).map(|(body, _)| format!("{BEGIN}{body}{END}\n")));
        }
    }
    if all.is_empty() { Err(io::Error::other("it has no certificate in PEM")) } else { Ok(all) }
}
