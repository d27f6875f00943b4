//! `quorate consul`, and the program under the name `consul`: a member with Consul's flags and files.

mod arguments;
mod translation;

use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use quorate_consul::{EMULATED_VERSION, Settings, Source};
use quorate_member::config::Flags;
use quorate_node::random_u64;

use super::{EXIT_DONE, EXIT_REFUSED, EXIT_USAGE, complain, say, server};
use arguments::Arguments;

pub(super) const HELP: &str = "\
Run one member with Consul's API, flags and configuration files

Usage: quorate consul agent [flags] [-- flags of `quorate server`]
       quorate consul version

  -dev                    one member on 127.0.0.1, whose data is deleted when it stops
  -server                 required without -dev: there are no agents in client mode
  -data-dir DIRECTORY     data directory
  -bootstrap              create a cluster of one member
  -bootstrap-expect N     create a cluster of N members: this one, and those of -retry-join
  -retry-join ADDRESS     an initial member; repeat it for each
  -join ADDRESS           the same as -retry-join
  -bind ADDRESS           listen here for members (default: 0.0.0.0)
  -advertise ADDRESS      address at which others reach this node
  -client ADDRESS         listen here for HTTP and DNS (default: 127.0.0.1)
  -http-port, -dns-port, -server-port, -https-port PORT
                          ports (default: 8500, 8600, 8300, off); -1 turns one off
  -node NAME              name in the catalog (default: the host name)
  -node-id UUID           ID in the catalog
  -node-meta KEY:VALUE    label of the node
  -datacenter NAME        name of the only datacenter (default: dc1)
  -domain NAME            domain for DNS (default: consul)
  -enable-script-checks, -enable-local-script-checks
                          run programs as checks: of any client, or only of configuration files
  -config-file FILE, -config-dir DIRECTORY, -hcl TEXT
                          settings, services and checks, in HCL or JSON
  -log-level LEVEL        lowest level of log messages (default: info)
  -log-json               log in JSON
  -pid-file FILE          write the process ID here
  -encrypt, -grpc-port, -serf-lan-port, -serf-wan-port, -retry-interval, -retry-max
                          accepted with a value, but without effect
  -disable-host-node-id, -rejoin, -ui
                          accepted, but without effect

etcd's API is off unless `-- --listen-client-urls URL --advertise-client-urls URL` turns it on.
For `kv`, `members` and the other client commands, use Consul's own program.
";

/// Runs the command and returns the exit status.
pub(super) fn run(words: &[String]) -> u8 {
    let asks_for_help = words.iter().any(|word| ["-h", "-help", "--help"].contains(&word.as_str()));
    match words.first().map(String::as_str) {
        _ if asks_for_help || words.is_empty() => say(HELP),
        Some("version" | "-v" | "-version" | "--version") => {
            say(format_args!(
                "Consul v{EMULATED_VERSION}\nQuorate {}\n",
                env!("CARGO_PKG_VERSION")
            ));
        }
        Some("agent") => return agent(&words[1..]),
        _ => {
            complain(
                "consul",
                format_args!(
                    "{:?} is not supported: this program is only the agent; use Consul's own program as the client",
                    words[0]
                ),
            );
            return EXIT_USAGE;
        }
    }
    EXIT_DONE
}

/// A file or directory that is removed when the member stops.
struct Temporary(PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0).or_else(|_| std::fs::remove_dir_all(&self.0));
    }
}

fn agent(words: &[String]) -> u8 {
    let arguments = match Arguments::parse(words) {
        Ok(arguments) => arguments,
        Err(error) => {
            complain(
                "consul",
                format_args!("{error}; run 'quorate consul --help' for a list of flags"),
            );
            return EXIT_USAGE;
        }
    };
    start(arguments).unwrap_or_else(|error| {
        complain("consul", error);
        EXIT_REFUSED
    })
}

#[derive(Debug, thiserror::Error)]
enum AgentError {
    #[error(transparent)]
    Settings(#[from] quorate_consul::SettingsError),
    #[error(transparent)]
    Translation(#[from] translation::TranslationError),
    #[error(transparent)]
    Flag(#[from] quorate_member::config::FlagError),
    #[error("cannot create {}: {}", .0.display(), .1)]
    Create(PathBuf, std::io::Error),
}

fn start(Arguments { mut sources, is_dev, server_flags }: Arguments) -> Result<u8, AgentError> {
    let mut defaults = serde_json::json!({ "node_name": host_name() });
    if is_dev {
        (defaults["server"], defaults["bootstrap"], defaults["bind_addr"]) =
            (true.into(), true.into(), "127.0.0.1".into());
    }
    sources.insert(0, Source::Text(defaults.to_string()));
    let (mut settings, mut temporary) = (Settings::load(&sources)?, Vec::new());
    if is_dev {
        let directory = std::env::temp_dir().join(format!("quorate-consul-{:016x}", random_u64()));
        let created = std::fs::DirBuilder::new().mode(0o700).create(&directory);
        created.map_err(|error| AgentError::Create(directory.clone(), error))?;
        settings.data_dir = directory.display().to_string();
        temporary.push(Temporary(directory));
    }
    let flags = translation::server_flags(&settings, !server_flags.is_empty())?;
    let flags = Flags::parse(flags.into_iter().chain(server_flags), [])?;
    if !settings.pid_file.is_empty() {
        let path = PathBuf::from(&settings.pid_file);
        std::fs::write(&path, std::process::id().to_string())
            .map_err(|error| AgentError::Create(path.clone(), error))?;
        temporary.push(Temporary(path));
    }
    Ok(server::run_with(&flags, |config| {
        if flags.text("listen-client-urls").is_none() {
            (config.listen_client_urls, config.advertise_client_urls) = (Vec::new(), Vec::new());
        }
        if let Some(consul) = &mut config.consul {
            consul.sources.splice(..0, sources);
        }
    }))
}

fn host_name() -> String {
    let mut name = [0_u8; 256];
    // SAFETY: the call writes at most the given number of bytes.
    unsafe { libc::gethostname(name.as_mut_ptr().cast(), name.len() - 1) };
    String::from_utf8_lossy(&name).trim_end_matches('\0').to_owned()
}
