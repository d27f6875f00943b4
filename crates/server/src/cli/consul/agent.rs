//! `consul agent`: runs an agent, or takes a server from its first start to its cluster, and back
//! there after a removal.

use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use quorate_consul::{Admission, Links, Network, Security, Settings, Source};
use quorate_net::random_u64;
use quorate_store_group::runtime::StopReason;
use quorate_store_member::config::{Flags, ServerConfig};
use quorate_store_member::{
    JoinError, StartError, discard_removed_member, find_cluster, run_agent, superseded,
    will_have_data,
};

use super::ConsulError;
use super::arguments::Arguments;
use super::translation::{level, member_flags};
use crate::cli::server::{configure, status_after};
use crate::logging::{self, Rotation};

/// A file or directory that is removed when the agent stops.
struct Temporary(PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0).or_else(|_| std::fs::remove_dir_all(&self.0));
    }
}

/// Only `-dev` opens a port for gRPC by default.
const DEV_GRPC_PORT: u16 = 8502;

/// Checks what a start would refuse, without using the data directory or any port.
pub(super) fn check(settings: &Settings) -> Result<(Network, Security), ConsulError> {
    level(settings)?;
    let (network, security) = (settings.network()?, settings.security()?);
    Err(match settings {
        Settings { server: false, bootstrap: true, .. }
        | Settings { server: false, bootstrap_expect: 1.., .. } => ConsulError::BootstrapsClient,

        _ if settings.data_dir.is_empty() => ConsulError::NoDirectory,
        _ if network.http.is_empty() && network.dns.is_empty() => ConsulError::NoPorts,
        _ => return Ok((network, security)),
    })
}

pub(super) fn run(
    Arguments { mut sources, is_dev, server_flags }: Arguments,
) -> Result<u8, ConsulError> {
    let given = Flags::parse(server_flags.iter().cloned(), [])?;
    // The ports and their protection are derived below, from the sources alone.
    if let Some(flag) =
        ["consul-config", "config-file"].into_iter().find(|it| given.text(it).is_some())
    {
        return Err(ConsulError::LateFile(flag));
    }
    let mut defaults = serde_json::json!({ "node_name": host_name() });
    if is_dev {
        (defaults["server"], defaults["bind_addr"]) = (true.into(), "127.0.0.1".into());
    }
    sources.insert(0, Source::Text(defaults.to_string()));
    if is_dev {
        add_dev_grpc_port(&mut sources)?;
    }
    let (mut settings, mut temporary) = (Settings::load(&sources)?, Vec::new());
    if is_dev {
        let directory = std::env::temp_dir().join(format!("quorate-consul-{:016x}", random_u64()));
        let created = std::fs::DirBuilder::new().mode(0o700).create(&directory);
        created.map_err(|error| ConsulError::Create(directory.clone(), error))?;
        settings.data_dir = directory.display().to_string();
        temporary.push(Temporary(directory));
        if settings.server && settings.bootstrap_expect == 0 {
            settings.bootstrap = true;
            sources.push(Source::Text("bootstrap = true".to_owned()));
        }
    }
    let (network, security) = check(&settings)?;
    // The other servers have the same list, and would shut this node out.
    if !network.admits(network.advertised.ip()) {
        return Err(ConsulError::OutsideAllowedNetworks(network.advertised.ip()));
    }
    if settings.server && Path::new(&settings.data_dir).join("raft/raft.db").exists() {
        return Err(ConsulError::ForeignDirectory(settings.data_dir));
    }
    if !settings.log_file.is_empty() {
        let rotation = Rotation::of(&settings);
        logging::also_write_to(rotation)
            .map_err(|error| ConsulError::Create(settings.log_file.clone().into(), error))?;
    }
    if !settings.pid_file.is_empty() {
        let path = PathBuf::from(&settings.pid_file);
        std::fs::write(&path, std::process::id().to_string())
            .map_err(|error| ConsulError::Create(path.clone(), error))?;
        temporary.push(Temporary(path));
    }
    let mut links = Links::new(&settings, network, security)?;
    // Links share the port for members, so they must not be a way around its protection.
    let has_own_protection = !links.protects_peers()
        && given.text("listen-peer-urls").is_some_and(|it| !it.starts_with("http://"));
    let takes_links = !has_own_protection && given.text("initial-advertise-peer-urls").is_none();
    let lists_members = given.text("initial-cluster").is_some();
    if settings.server && !takes_links && !lists_members && !is_alone(&settings) {
        return Err(ConsulError::NoMembers);
    }
    if settings.server && !takes_links && links.network.limits_callers() {
        return Err(ConsulError::UnguardedPeers);
    }
    links.returns = takes_links && !lists_members;
    given
        .text("initial-cluster-token")
        .inspect(|token| (*token).clone_into(&mut links.cluster_token));
    let agent = Agent { settings, sources, links, server_flags, takes_links };
    Ok(agent.run().unwrap_or_else(|status| status))
}

/// Leaves the port off where the start would refuse it: the user has not asked for it.
fn add_dev_grpc_port(sources: &mut Vec<Source>) -> Result<(), ConsulError> {
    if Settings::load(sources)?.allows_plain_grpc() {
        sources.insert(0, Source::Text(format!("ports {{ grpc = {DEV_GRPC_PORT} }}")));
    }
    Ok(())
}

/// Whether a server founds a cluster without asking any other.
fn is_alone(settings: &Settings) -> bool {
    settings.retry_join.is_empty() && settings.founders() == 1
}

struct Agent {
    settings: Settings,
    sources: Vec<Source>,
    links: Links,
    /// The flags of `quorate server` after `--`.
    server_flags: Vec<String>,
    takes_links: bool,
}

impl Agent {
    /// Both results are exit statuses.
    fn run(&self) -> Result<u8, u8> {
        let failed = |error: StartError| status_after(Err(error));
        let mut config = self.configure(None)?;
        if !self.settings.server {
            return Ok(status_after(run_agent(&config, &self.links).map(|()| StopReason::Asked)));
        }

        let mut needs_cluster = self.links.returns
            && !is_alone(&self.settings)
            && !will_have_data(config.directories());
        loop {
            if needs_cluster {
                let Some(admission) = find_cluster(&config, &self.links).map_err(failed)? else {
                    return Ok(status_after(Ok(StopReason::Asked)));
                };
                discard_removed_member(&config).map_err(failed)?;
                config = self.configure(Some(&admission))?;
            }
            match quorate_store_member::run(config.clone()) {
                Ok(reason) if self.links.should_return(&reason) => {
                    tracing::warn!(
                        "the cluster removed this server while it was away; joining again"
                    );
                }
                Err(StartError::Join(JoinError::Expected { .. })) if self.links.returns => {
                    tracing::warn!(
                        "this server has lost its data, and its cluster still runs; joining again"
                    );
                }
                Err(StartError::Join(JoinError::NotAdded { .. }))
                    if self.links.returns && superseded(config.directories()).is_ok() =>
                {
                    tracing::warn!(
                        "the first cluster does not know this server; asking it to add one"
                    );
                }
                ended => return Ok(status_after(ended)),
            }
            self.links.never_found();
            needs_cluster = true;
        }
    }

    fn configure(&self, admission: Option<&Admission>) -> Result<ServerConfig, u8> {
        let flags = member_flags(&self.settings, &self.links, admission).and_then(|flags| {
            Ok(Flags::parse(flags.into_iter().chain(self.server_flags.iter().cloned()), [])?)
        });
        let flags = flags.map_err(|error| crate::cli::finish("consul", Err(error)))?;
        let mut config = configure(&flags)?;
        if flags.text("listen-client-urls").is_none() {
            (config.listen_client_urls, config.advertise_client_urls) = (Vec::new(), Vec::new());
        }
        if let Some(consul) = &mut config.consul {
            consul.sources.clone_from(&self.sources);
        }
        // The flags have one choice of versions for both ports.
        if ["tls-min-version", "tls-max-version", "cipher-suites"]
            .iter()
            .all(|flag| flags.text(flag).is_none())
        {
            let security = &self.links.security;
            let peers = security.peer_options().ok().flatten();
            for (options, wanted) in [
                (&mut config.client_tls, Some(&security.https)),
                (&mut config.peer_tls, peers.as_ref()),
            ] {
                wanted.inspect(|it| {
                    (options.versions, options.cipher_suites) =
                        (it.versions, it.cipher_suites.clone());
                });
            }
        }
        config.consul_links = self.takes_links.then(|| self.links.clone());
        if !self
            .server_flags
            .iter()
            .any(|flag| flag.trim_start_matches('-').starts_with("log-level"))
        {
            config.on_consul_reload = Some(|settings| match level(settings) {
                Ok(level) => logging::set_level(level),
                Err(error) => tracing::warn!(%error, "the level of the log stays"),
            });
        }
        Ok(config)
    }
}

fn host_name() -> String {
    let mut name = [0_u8; 256];
    // SAFETY: the call writes at most the given number of bytes.
    unsafe { libc::gethostname(name.as_mut_ptr().cast(), name.len() - 1) };
    String::from_utf8_lossy(&name).trim_end_matches('\0').to_owned()
}

#[test]
fn the_grpc_port_of_dev_gives_way_to_https() {
    let https = r#"ports { https = 8501 } cert_file = "c" key_file = "k""#;
    for (text, has_port) in [("ports { http = 8500 }", true), (https, false)] {
        let given = [r#"bind_addr = "127.0.0.1""#, text].map(|it| Source::Text(it.to_owned()));
        let mut sources = Vec::from(given);
        add_dev_grpc_port(&mut sources).unwrap();
        assert_eq!(sources.len() == 3, has_port, "{text}");
        assert!(Settings::load(&sources).unwrap().network().is_ok(), "{text}");
    }
}
