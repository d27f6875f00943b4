//! The layer that serves clients on a node: SQL in the program, and plain workloads in tests.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use quorate_disk::Reserve;
use quorate_net::tls::ProtocolServer;
use quorate_process::browser::Sites;
use quorate_range_cluster::Node;
use quorate_range_placement::{FormatLevel, LevelTooLow, Span};
use quorate_range_txn::Task;
use serde::{Deserialize, Serialize};

use crate::error::NodeError;
use crate::{Address, HttpRequest, HttpResponse, MetricsPage, StartFlags, space};

/// Why a serving layer refuses its settings. The node prints it, and exits.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct ServingLayerError(pub(crate) NodeError);

impl ServingLayerError {
    /// The address in this flag is unusable.
    pub fn listen(flag: &'static str, address: Address, error: io::Error) -> Self {
        Self(NodeError::Listen { flag, address, error })
    }

    /// The file in this flag is unusable.
    pub fn file(flag: &'static str, path: &Path, error: io::Error) -> Self {
        Self(NodeError::File { flag, path: path.into(), error })
    }
}

/// Serves clients with a node's transactions.
pub trait ServingLayer: Send + Sync {
    /// Opens its ports. Runs once, on the main thread, before the node knows its cluster.
    fn listen(
        self: Arc<Self>,
        _node_settings: NodeSettings,
    ) -> Task<Result<(), ServingLayerError>> {
        Box::pin(async { Ok(()) })
    }

    /// Runs on the threads for tasks, each time the node has opened its data. When the node closes
    /// the data, it drops this task and all that it has spawned.
    fn run(self: Arc<Self>, node: Node) -> Task<()>;

    /// The format level from which on it serves. [`run`](Self::run) must wait for it. Meanwhile the
    /// node works for its ranges, and tells the operator what keeps the level down.
    fn lowest_level(&self) -> FormatLevel {
        FormatLevel::ONE
    }

    /// Learns what to tell its clients during that wait. `None` ends it.
    fn explain_wait(&self, _cause: Option<&LevelTooLow>) {}

    /// Where it listens for clients.
    fn address(&self) -> Option<Address> {
        None
    }

    /// Why it cannot serve, although the node could.
    fn obstacle(&self) -> Option<&'static str> {
        None
    }

    /// Ends its clients' work before a planned stop. Open transactions get this much time.
    fn drain(self: Arc<Self>, _timeout: Duration) -> Task<()> {
        Box::pin(async {})
    }

    /// Names each span for the operator. Runs on the threads for tasks, and must need no quorum.
    fn name_spans(&self, spans: &[Span]) -> Vec<SpanName> {
        spans.iter().map(SpanName::raw).collect()
    }

    /// Answers a request for a path that the node itself does not have; `None` becomes a 404. The main
    /// thread polls the task and the body, also while the data is closed. So they must pass all real
    /// work to the threads for tasks. Both are dropped when the client leaves.
    fn http(self: Arc<Self>, _request: HttpRequest) -> Task<Option<HttpResponse>> {
        Box::pin(async { None })
    }

    /// Adds its figures.
    fn metrics(&self, _page: &mut MetricsPage) {}

    /// Its stored settings, for a support bundle. Must need no quorum, and show no secret.
    fn settings(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// What the doctor should report. Must need no quorum.
    fn warnings(&self) -> Vec<Warning> {
        Vec::new()
    }

    /// The same for what only this node knows. Each problem continues a sentence that begins with the
    /// node's name.
    fn own_warnings(&self) -> Vec<Warning> {
        Vec::new()
    }
}

/// Something that may fail later.
#[derive(Debug)]
pub struct Warning {
    /// What is wrong.
    pub problem: String,
    /// What the operator can do.
    pub remedy: String,
}

/// Keys, as the operator knows them.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpanName {
    /// The tables and other objects that have keys among them.
    pub tables: Vec<String>,
    /// The first key.
    pub start: String,
    /// The first key after them.
    pub end: String,
}

impl SpanName {
    /// Shows only the bytes.
    pub fn raw(span: &Span) -> Self {
        let [start, end] = [&span.start, &span.end].map(|key| format!("/{}", key.escape_ascii()));
        Self { tables: Vec::new(), start, end }
    }
}

/// What a serving layer may know of the node's settings. Cheap to clone.
#[derive(Clone)]
pub struct NodeSettings {
    flags: Arc<StartFlags>,
    reserve: Arc<Reserve>,
}

impl NodeSettings {
    pub(crate) fn of(flags: Arc<StartFlags>, reserve: Arc<Reserve>) -> Self {
        Self { flags, reserve }
    }

    /// The data directory, which exists.
    pub fn directory(&self) -> &Path {
        &self.flags.data_dir
    }

    /// How long old versions and dropped data stay at least.
    pub fn history(&self) -> Duration {
        self.flags.history
    }

    /// Where others reach the peer port.
    pub fn peer_address(&self) -> &Address {
        self.flags.advertised()
    }

    /// The budget of the whole node.
    pub fn memory_bytes(&self) -> usize {
        self.flags.memory()
    }

    /// The files that the whole process may have open.
    pub fn open_files_max(&self) -> usize {
        crate::service::open_files_max()
    }

    /// The web sites of `--cors`.
    pub fn sites(&self) -> Sites {
        self.flags.sites()
    }

    /// Whether `--insecure` is set.
    pub fn is_insecure(&self) -> bool {
        self.flags.security.insecure
    }

    /// The TLS of a port for clients of this protocol. Fails if the address needs a certificate, and
    /// has none.
    pub fn tls(
        &self,
        address: &Address,
        protocol: &'static str,
    ) -> Result<Option<ProtocolServer>, ServingLayerError> {
        let options = self.flags.client_tls(address).map_err(ServingLayerError)?;
        let server = options.map(|mut options| {
            options.trusted_ca_file.clone_from(&self.flags.trusted_ca_file);
            options.crl_file.clone_from(&self.flags.client_crl_file);
            ProtocolServer::open(&options, protocol)
        });
        server.transpose().map_err(|error| ServingLayerError(error.into()))
    }

    /// The space for temporary files. They leave the disk half as much again as its reserve, so that
    /// no query brings the node to refuse all writes.
    pub fn spare_bytes(&self) -> u64 {
        let disk = self.reserve.space().ok().filter(|disk| disk.total > 0);
        disk.map_or(u64::MAX, |disk| {
            let reserve = space::reserve(self.flags.disk_reserve, disk);
            disk.free.saturating_sub(reserve.saturating_add(reserve / 2))
        })
    }
}

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn is_contained() -> bool {
    IS_CONTAINED.get()
}

/// Runs the work of one client, and returns `None` if it panics. Otherwise a statement that meets a
/// bug would stop one node after the other, as its client retries.
///
/// The work must change shared state only under mutexes. A panic there poisons the mutex, and the next
/// task of the node that takes it ends the process.
pub async fn contain_panic<T>(work: impl Future<Output = T>) -> Option<T> {
    let mut work = pin!(work);
    poll_fn(|context| {
        let outer = IS_CONTAINED.replace(true);
        let polled = catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context)));
        IS_CONTAINED.set(outer);
        polled.map_or(Poll::Ready(None), |poll| poll.map(Some))
    })
    .await
}
