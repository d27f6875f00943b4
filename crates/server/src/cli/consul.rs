//! `quorate consul`, and the program under the name `consul`: an agent with Consul's flags and files.

mod agent;
mod arguments;
mod commands;
mod translation;

use quorate_consul::EMULATED_VERSION;

use super::{EXIT_DONE, EXIT_REFUSED, EXIT_USAGE, complain, say};
use arguments::{Arguments, UsageError};

pub(super) const HELP: &str = "\
Run an agent with Consul's API, flags and configuration files

Usage: quorate consul agent [flags] [-- flags of `quorate server`]
       quorate consul validate FILE|DIRECTORY...
       quorate consul keygen | version
       quorate consul members | reload | leave | join ADDRESS... | force-leave NODE
       quorate consul snapshot restore FILE

Flags of agent:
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
  -check_output_max_size, -grpc-port, -grpc-tls-port, -join-wan, -primary-gateway, -protocol,
  -raft-protocol, -retry-interval, -retry-interval-wan, -retry-join-wan, -retry-max, -retry-max-wan,
  -segment, -serf-lan-allowed-cidrs, -serf-wan-allowed-cidrs, -serf-wan-bind, -serf-wan-port,
  -ui-content-path, -ui-dir
                          accepted with a value, but without effect
  -disable-host-node-id, -disable-keyring-file, -non-voting-server, -read-replica, -rejoin, -syslog, -ui
                          accepted, but without effect

Flags of the commands that call an agent, each also as a variable such as CONSUL_HTTP_ADDR:
  -http-addr ADDRESS (default: 127.0.0.1:8500), -token TOKEN, -token-file FILE,
  -ca-file FILE, -ca-path DIRECTORY, -client-cert FILE, -client-key FILE, -tls-server-name NAME

etcd's API is off unless `-- --listen-client-urls URL --advertise-client-urls URL` turns it on.
For `kv`, `acl` and the other client commands, use Consul's own program.
";

#[derive(Debug, thiserror::Error)]
enum ConsulError {
    #[error("{0}; run 'quorate consul --help' for a list of flags")]
    Usage(#[from] UsageError),
    #[error(transparent)]
    Settings(#[from] quorate_consul::SettingsError),
    #[error(transparent)]
    Command(#[from] quorate_consul::CommandError),
    #[error(transparent)]
    Tls(#[from] quorate_node::tls::TlsError),
    #[error(transparent)]
    Flag(#[from] quorate_member::config::FlagError),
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
    #[error(
        "{0}/raft/peers.json is not supported: delete it. Servers at new addresses find each other through -retry-join. If most servers are lost for good, stop the others and run `quorate recover --data-dir {0}` (docs/operating/recovery.md)"
    )]
    PeersFile(String),
    #[error("-bootstrap and -bootstrap-expect need -server")]
    BootstrapsClient,

    #[error(
        "a server with peer URLs of its own cannot find the others: add --initial-cluster after `--`"
    )]
    NoMembers,
    #[error("ports: turn on HTTP, HTTPS or DNS")]
    NoPorts,
    #[error("log_level: {0:?} is not a level: use trace, debug, info, warn or error")]
    Level(String),
}

/// Runs the command and returns the exit status.
pub(super) fn run(words: &[String]) -> u8 {
    let asks_for_help = words.iter().any(|word| ["-h", "-help", "--help"].contains(&word.as_str()));
    let Some((command, words)) = words.split_first().filter(|_| !asks_for_help) else {
        say(HELP);
        return EXIT_DONE;
    };
    let ended = match command.as_str() {
        "version" | "-v" | "-version" | "--version" => {
            say(format_args!(
                "Consul v{EMULATED_VERSION}\nQuorate {}\n",
                env!("CARGO_PKG_VERSION")
            ));
            Ok(EXIT_DONE)
        }
        "agent" => Arguments::parse(words).map_err(Into::into).and_then(agent::run),
        command => commands::run(command, words).map(|()| EXIT_DONE),
    };
    ended.unwrap_or_else(|error| {
        complain("consul", &error);
        if matches!(error, ConsulError::Usage(_)) { EXIT_USAGE } else { EXIT_REFUSED }
    })
}
