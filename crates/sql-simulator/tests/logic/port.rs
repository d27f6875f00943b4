//! The shipped SQL port on a simulated node. Only the client's socket is real, so records of the
//! protocol run like all others.
//!
//! The client and the cluster take turns on one thread. So a slow machine causes no timeout of a
//! statement and no election.

use std::net::{Ipv4Addr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;

use quorate_range_placement::NodeNumber;
use quorate_range_simulator::{Cluster, MS, Micros, Pending};
use quorate_sql_client::Target;
use quorate_sql_session::Service;
use quorate_sql_wire::{FirstUser, Server, Settings, Waiver};

/// The simulated time between two turns of the client.
const TURN: Micros = MS;
/// The simulated time after which a client counts as stuck.
const PATIENCE: Micros = 120_000 * MS;

pub(crate) struct Port {
    node: NodeNumber,
    service: Arc<Service>,
    server: Rc<Server>,
    listener: TcpListener,
}

impl Port {
    pub(crate) fn open(node: NodeNumber, service: Arc<Service>) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let server = Server::new(Settings {
            tls: None,
            requires_tls: false,
            first_user: FirstUser::Trusted(Waiver::Everyone),
            rules: None,
            data_directory: None,
            connections_max: 100,
            message_bytes_max: 5 << 20,
        });
        Self { node, service, server: Rc::new(server), listener }
    }

    pub(crate) fn target(&self) -> Target {
        let address = self.listener.local_addr().unwrap();
        format!("postgres://{address}/postgres?sslmode=disable&connect_timeout=0").parse().unwrap()
    }

    /// Runs the cluster until the client and all its sessions have ended.
    pub(crate) fn serve<T>(&self, cluster: &mut Cluster<'_>, client: impl Future<Output = T>) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let mut sessions = Vec::new();
        runtime.block_on(async {
            let serving = async {
                loop {
                    sessions.extend(self.accept(cluster));
                    self.take_turn(cluster).await;
                }
            };
            let result = tokio::select! {
                biased;
                result = client => result,
                never = serving => never,
            };
            while sessions.iter().any(Pending::is_running) {
                self.take_turn(cluster).await;
            }
            result
        })
    }

    fn accept(&self, cluster: &mut Cluster<'_>) -> Option<Pending<()>> {
        let (socket, _) = self.listener.accept().ok()?;
        let (server, service) = (Rc::clone(&self.server), Arc::clone(&self.service));
        Some(cluster.spawn(self.node, async move { server.serve(socket, Some(&service)).await }))
    }

    /// Panics at a violation, because the client then names its current record.
    async fn take_turn(&self, cluster: &mut Cluster<'_>) {
        assert!(cluster.now() < PATIENCE, "a session is stuck");
        // A new task makes the node also schedule the tasks that a socket has woken.
        cluster.spawn(self.node, async {});
        cluster.run_for(TURN).unwrap_or_else(|violation| panic!("{violation}"));
        tokio::task::yield_now().await;
    }
}
