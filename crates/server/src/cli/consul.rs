//! `quorate consul`, and the program under the name `consul`: the agent, or a client command.

mod agent;
mod arguments;
mod program;
mod translation;

use std::ffi::OsString;

use quorate_consul::{MemberSetup, Settings, SettingsError};
use quorate_process::go_flags::parse_bool;
use quorate_store_member::config::{Flags, ServerConfig};

use super::{EXIT_DONE, EXIT_REFUSED, EXIT_USAGE, complain, say};
use arguments::{Arguments, UsageError};

const HELP: &str = "\
Run an agent with Consul's API, flags and configuration files

Usage: quorate consul agent [flags] [-- flags of `quorate server`]

Options:
  -dev                    one server on 127.0.0.1, whose data is deleted when it stops
  -server                 be a member of the cluster; otherwise pass requests to the servers
  -data-dir DIRECTORY     data directory
  -bootstrap              found a cluster of one server
  -bootstrap-expect N     found a cluster once N servers have met
  -retry-join ADDRESS     a server, or a name for several; can be repeated
  -join ADDRESS           the same as -retry-join
  -bind ADDRESS           listen here for members and agents (default: 0.0.0.0)
  -advertise ADDRESS      address at which others reach this node
  -advertise-wan ADDRESS  the node's tagged address `wan`
  -serf-lan-bind ADDRESS  listen here for agents on -serf-lan-port (default: as -bind)
  -client ADDRESS         listen here for HTTP and DNS (default: 127.0.0.1)
  -http-port, -dns-port, -server-port, -serf-lan-port, -https-port PORT
                          ports (default: 8500, 8600, 8300, 8301, off); -1 turns one off
  -grpc-port, -grpc-tls-port PORT
                          ports for Envoy, without and with TLS (default: off; with -dev 8502, off)
  -encrypt KEY            protect the traffic between agents with this key
  -node NAME              name in the catalog (default: the host name)
  -node-id UUID           ID in the catalog
  -node-meta KEY:VALUE    label of the node
  -datacenter NAME        name of the only datacenter (default: dc1)
  -domain, -alt-domain NAME
                          domains for DNS (default: consul)
  -recursor ADDRESS       resolver for other names; can be repeated
  -enable-script-checks, -enable-local-script-checks
                          run programs as checks: of any client, or only of configuration files
  -config-file FILE, -config-dir DIRECTORY, -hcl TEXT
                          settings, services and checks, in HCL or JSON
  -config-format FORMAT   hcl or json: read all files of a directory, whatever their names
  -default-query-time, -max-query-time TIME
                          wait of a blocking query (default: 5m, at most 10m)
  -auto-reload-config     reload when these files change
  -log-level LEVEL        lowest level of log messages (default: info)
  -log-json               log in JSON
  -log-file FILE          also log here
  -log-rotate-bytes N, -log-rotate-duration TIME, -log-rotate-max-files N
                          when that file begins anew, and how many earlier ones stay
  -pid-file FILE          write the process ID here
  -ui                     serve the web page (default: true)
  -serf-lan-allowed-cidrs NETWORK
                          admit agents and servers only from here; can be repeated
  -protocol, -raft-protocol, -retry-interval, -retry-interval-wan, -retry-max, -retry-max-wan,
  -serf-wan-allowed-cidrs, -serf-wan-bind, -serf-wan-port
                          accepted with a value, but without effect
  -disable-host-node-id, -disable-keyring-file, -rejoin, -syslog
                          accepted, but without effect
  -check_output_max_size, -join-wan, -non-voting-server, -primary-gateway, -read-replica,
  -retry-join-wan, -segment, -ui-content-path, -ui-dir
                          refused, unless the value asks for what the agent does anyway

etcd's API is off unless `-- --listen-client-urls URL --advertise-client-urls URL` turns it on.
";

#[derive(Debug, thiserror::Error)]
enum ConsulError {
    #[error("{0}; run 'quorate consul agent --help' for a list of flags")]
    Usage(#[from] UsageError),
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error(transparent)]
    Tls(#[from] quorate_net::tls::TlsError),
    #[error(transparent)]
    Flag(#[from] quorate_store_member::config::FlagError),
    #[error("cannot create {}: {}", .0.display(), .1)]
    Create(std::path::PathBuf, std::io::Error),
    #[error(transparent)]
    System(#[from] std::io::Error),
    #[error("-data-dir is missing: set it, or use -dev")]
    NoDirectory,
    #[error(
        "{0} contains the data of Consul: choose another -data-dir, and move the data with `consul snapshot save` and `consul snapshot restore`"
    )]
    ForeignDirectory(String),
    #[error("-bootstrap and -bootstrap-expect need -server")]
    BootstrapsClient,

    #[error(
        "a server with peer URLs of its own cannot find the others: add --initial-cluster after `--`"
    )]
    NoMembers,
    #[error("serf_lan_allowed_cidrs: add {0}, the address of this node")]
    OutsideAllowedNetworks(std::net::IpAddr),
    #[error(
        "serf_lan_allowed_cidrs cannot guard peer URLs that are set after `--`: remove the setting, or those flags"
    )]
    UnguardedPeers,
    #[error(
        "--{0} cannot follow `--`: name files with Consul's settings in -config-file, before `--`"
    )]
    LateFile(&'static str),
    #[error("ports: turn on HTTP, HTTPS or DNS")]
    NoPorts,
    #[error("log_level: {0:?} is not a level: use trace, debug, info, warn or error")]
    Level(String),
}

/// Refuses settings of `--consul-config` that a member of `quorate server` would ignore.
pub(super) fn check_member(config: &ServerConfig, flags: &Flags) -> Result<(), SettingsError> {
    let Some(consul) = &config.consul else { return Ok(()) };
    Settings::load(&consul.sources)?.check_member(&MemberSetup {
        http: &consul.http_urls,
        dns: &consul.dns_addresses,
        peers: &config.listen_peer_urls,
        client_tls: &config.client_tls,
        peer_tls: &config.peer_tls,
        verifies_peer_identity: parse_bool(flags.value("peer-verify-identity")) == Some(true),
        data_directory: &config.data_directory,
    })
}

/// Runs the command and returns the exit status.
pub(super) fn run(words: Vec<OsString>) -> u8 {
    // A lossy conversion would store another value than the given one.
    let Ok(words) = words.into_iter().map(OsString::into_string).collect::<Result<Vec<_>, _>>()
    else {
        complain(
            "consul",
            "an argument is not UTF-8: pass binary data as @FILE or on standard input",
        );
        return EXIT_USAGE;
    };
    let Some((_, flags)) = words.split_first().filter(|(command, _)| *command == "agent") else {
        return quorate_consul_cli::run(&program::PROGRAM, &words);
    };
    if flags.iter().any(|word| ["-h", "-help", "--help"].contains(&word.as_str())) {
        say(HELP);
        return EXIT_DONE;
    }
    let ended = Arguments::parse(flags).map_err(Into::into).and_then(agent::run);
    ended.unwrap_or_else(|error| {
        complain("consul", &error);
        if matches!(error, ConsulError::Usage(_)) { EXIT_USAGE } else { EXIT_REFUSED }
    })
}
