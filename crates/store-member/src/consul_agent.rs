//! Runs `consul agent` while it has no member: as an agent that is no server, or as a server that
//! looks for its cluster. One thread does all its work, because its requests share one link.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use quorate_consul::{Admission, Consul, Links};
use quorate_net::threads::Spawner;
use quorate_process::notify::{self, Notice};
use quorate_raft_runtime::{OldData, clear_directory, remove_directory};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::clients::serve_consul;
use super::connections::ConnectionLimit;
use super::consul::{self, ConsulApi, Doors};
use super::data_directory::{LOG_DIRECTORY, STORE_DIRECTORY};
use super::ports::{Bound, KeptPorts};
use super::serving::DRAIN_MS_MAX;
use super::{DataDirectoryError, StartError, new_runtime, stop_requested, survive_file_size_limit};
use crate::config::{ServerConfig, TlsOptions, TlsSide};

/// Consul's ports, without a member behind them.
struct Lobby {
    consul: Arc<Consul>,
    tasks: JoinSet<()>,
    servers: JoinSet<()>,
    stopping: watch::Sender<bool>,
    _locked: File,
}

impl Lobby {
    async fn open(config: &ServerConfig, links: &Links) -> Result<Self, StartError> {
        survive_file_size_limit();
        let (mut config, mut kept) = (config.clone(), KeptPorts::default());
        (config.listen_peer_urls, config.listen_client_urls) = (Vec::new(), Vec::new());
        (config.http.listen_urls, config.http.metrics_urls) = (Vec::new(), Vec::new());
        config.peer_tls = TlsOptions::new(TlsSide::Peer);
        let bound = Bound::bind(&config, &mut kept).await?;
        let (prepared, side_ports) =
            ConsulApi::prepare(&config, &mut kept, None).await?.api.expect("the API is on");
        let locked = lock(&config.data_directory)?;
        let ports = bound.secure(&config, None)?;
        let mut limit = ConnectionLimit::of_system();
        let consul = prepared
            .with_check_descriptors(limit.set_aside_for_checks())
            .start_without_member(links.clone())?;
        let (mut tasks, mut servers, stopping) =
            (JoinSet::new(), JoinSet::new(), watch::Sender::new(false));
        consul::serve(&consul, &config, side_ports, &limit, &Spawner::default(), &mut tasks);
        for port in ports.clients {
            servers.spawn(
                serve_consul(
                    Arc::clone(&consul),
                    port,
                    limit.clone(),
                    config.clone(),
                    stopping.subscribe(),
                )
                .boxed(),
            );
        }
        // A Unix socket's file lasts as long as these.
        tasks.spawn(async move {
            let _kept = kept;
            std::future::pending::<()>().await;
        });
        // Hosts must finish booting while the servers are down.
        notify::send(&[Notice::Ready]);
        Ok(Self { consul, tasks, servers, stopping, _locked: locked })
    }

    /// Finishes the current requests.
    async fn close(mut self) {
        self.tasks.shutdown().await;
        self.consul.stop();
        self.stopping.send_replace(true);
        let _ = timeout(Duration::from_millis(DRAIN_MS_MAX), self.servers.join_all()).await;
    }
}

/// Creates the data directory, and keeps other agents out of it.
pub(crate) fn lock(directory: &Path) -> io::Result<File> {
    let open = || {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let file = File::open(directory)?;
        file.try_lock().map_err(|_| io::Error::other("another agent uses it")).map(|()| file)
    };
    open().map_err(|error| io::Error::other(format!("-data-dir {}: {error}", directory.display())))
}

/// Runs an agent that is no server, until a signal or a client stops it. Of the configuration, only
/// Consul's part counts.
///
/// # Errors
/// The agent did not start.
pub fn run_agent(config: &ServerConfig, links: &Links) -> Result<(), StartError> {
    new_runtime()?.block_on(async {
        let signal = stop_requested();
        let mut lobby = Lobby::open(config, links).await?;
        lobby.tasks.spawn(Arc::clone(&lobby.consul).run().boxed());
        tokio::select! {
            signal = signal => {
                tracing::info!(signal, "stopping");
                if lobby.consul.settings_changes().borrow().leaves_on(signal) {
                    lobby.consul.leave().await;
                }
            }
            () = lobby.consul.stopped() => {}
        }
        lobby.close().await;
        Ok(())
    })
}

/// Waits until a server may found or join a cluster. `None` if a signal or a client stops it first.
///
/// # Errors
/// It cannot listen, or write to its data directory.
pub fn find_cluster(config: &ServerConfig, links: &Links) -> Result<Option<Admission>, StartError> {
    let links = &mut links.clone();
    if let Ok(superseded) = super::superseded(config.directories())
        && superseded.is_deliberate()
    {
        // The settings of a separated copy may still name its original.
        links.join_only(superseded.earlier());
        links.never_found();
    }
    let runtime = new_runtime()?;
    let found = runtime.block_on(async {
        let signal = stop_requested();
        let mut doors = Doors::open(links).await?;
        doors.add(&links.peer_url(links.network.bound)).await?;
        let mut lobby = Lobby::open(config, links).await?;
        let arrivals = doors.start(&mut lobby.tasks);
        let found = tokio::select! {
            admission = lobby.consul.find_cluster(arrivals) => admission.map(Some),
            _ = signal => Ok(None),
            () = lobby.consul.stopped() => Ok(None),
        };
        lobby.close().await;
        Ok(found.map_err(quorate_consul::StartError::from)?)
    });
    // The look-up of a name may hang for long.
    runtime.shutdown_background();
    found
}

/// Sets aside the data of a removed member, whose server its cluster has added again. Keeps only
/// this one copy, because a server may leave and return at every restart.
///
/// # Errors
/// The disk fails.
pub fn discard_removed_member(config: &ServerConfig) -> Result<(), StartError> {
    let directories = config.directories();
    // The store goes first, because a store without a log is refused.
    for (parent, name) in
        [(directories.data, STORE_DIRECTORY), (directories.log_parent, LOG_DIRECTORY)]
    {
        let (old, kept) = (parent.join(name), parent.join(format!("{name}.removed")));
        if old.exists() {
            remove_directory(&kept).map_err(DataDirectoryError::from)?;
            std::fs::rename(old, kept)?;
            clear_directory(parent, name, OldData::Remove).map_err(DataDirectoryError::from)?;
        }
    }
    Ok(())
}
