//! Runs one node of the RaftNode API. Without a data directory, its log is in memory.

use std::path::Path;

use quorate_net::identity::{Incarnation, cluster_id};
use quorate_net::url::Url;
use quorate_raft::NodeId;
use quorate_raft_node::{RaftNode, RaftNodeConfig};
use quorate_store_group::runtime::StopReason;
use quorate_store_member::connections::{ConnectionLimit, PingIntervals, Security, accept};
use quorate_store_member::{
    DataDirectory, StartError, describe_stop, stop_requested, survive_file_size_limit,
};
use tokio::net::TcpListener;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Server;

const HOST: &str = "127.0.0.1";

/// Runs a node until it is asked to stop, or fails.
pub(crate) fn run(
    port: u16,
    directory: Option<&Path>,
    config: &RaftNodeConfig,
) -> Result<StopReason, StartError> {
    survive_file_size_limit();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let node = runtime.block_on(async {
        let failed = |error| StartError::Listen { url: Url::new(HOST, port), error };
        let listener = TcpListener::bind((HOST, port)).await.map_err(failed)?;
        let node = match directory {
            None => RaftNode::start_in_memory(config)?,
            Some(directory) => start_durable(directory, config)?,
        };
        serve(&node, listener).await;
        Ok::<_, StartError>(node)
    })?;
    drop(runtime);
    Ok(node.stop())
}

fn start_durable(directory: &Path, config: &RaftNodeConfig) -> Result<RaftNode, StartError> {
    let configuration = config.configuration();
    let ids: Vec<NodeId> = configuration.voters.iter().copied().collect();
    let identity = (cluster_id(&ids).0, config.id().0);
    let data =
        DataDirectory::open_or_create(directory, identity, (configuration, Incarnation::fresh()))?;
    let reader = data.log.reader();
    Ok(RaftNode::start(config, data.recovered, data.log, reader)?)
}

/// Serves the port with the connection limit and the handshake deadline of a member's client port.
async fn serve(node: &RaftNode, listener: TcpListener) {
    let security = Security { tls: None, plain: true, names_users: false };
    let (limit, pings) =
        (ConnectionLimit::of_system(), PingIntervals { plain_min_ms: 0, tls_min_ms: 0 });
    let accepted = accept(listener.into(), security, limit, pings, std::future::pending());
    let incoming = ReceiverStream::new(accepted).map(Ok::<_, !>);
    let served = Server::builder().add_routes(node.routes()).serve_with_incoming(incoming);
    tokio::select! {
        served = served => {
            if let Err(error) = served {
                tracing::error!(%error, "stopped serving calls");
            }
        }
        signal = stop_requested() => tracing::info!(signal, "stopping"),
        reason = node.running().handle().stopped() => {
            tracing::error!(reason = %describe_stop(&reason), "node stopped");
        }
    }
}
