//! Puts at full speed or at a fixed rate. The load uses the same processors as the members, so the
//! figures include its cost.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::cluster::Cluster;
use testkit::cluster::proto::etcdserverpb::kv_client::KvClient;
use testkit::cluster::proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinSet;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use crate::arguments::Arguments;
use crate::content::Content;
use crate::latency::Sample;
use crate::ledger::Ledger;

/// Timeout of a call. At a fixed rate, it also limits the number of concurrent calls.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time to retry a request at full speed before the run is aborted.
const PATIENCE: Duration = Duration::from_secs(120);
/// Pause before a retry.
const PAUSE: Duration = Duration::from_millis(10);

/// A client with one connection.
pub(crate) type Client = KvClient<Channel>;

/// The concurrency at full speed.
#[derive(Clone, Copy)]
pub(crate) struct Width {
    connections: usize,
    in_flight: usize,
}

impl Width {
    pub(crate) fn from_arguments(arguments: &mut Arguments) -> Result<Self> {
        let connections = arguments.count("connections", 8)?;
        Ok(Self { connections, in_flight: arguments.count("in-flight", 32)? })
    }

    /// Opens the connections, distributed over these members.
    pub(crate) async fn connect(
        &self,
        cluster: &Cluster,
        members: &[usize],
    ) -> Result<Vec<Client>> {
        let mut clients = Vec::new();
        for &member in members.iter().cycle().take(self.connections.max(members.len())) {
            clients.push(connect(cluster, member).await?);
        }
        Ok(clients)
    }
}

/// Opens a new connection to a member.
pub(crate) async fn connect(cluster: &Cluster, member: usize) -> Result<Client> {
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.client_address(member)))?
        .connect_timeout(CALL_TIMEOUT)
        .timeout(CALL_TIMEOUT)
        .tcp_nodelay(true);
    let channel = endpoint.connect().await.with_context(|| format!("connecting to m{member}"))?;
    Ok(KvClient::new(channel).max_decoding_message_size(64 << 20))
}

/// The put with this number.
pub(crate) fn put(content: &Content, number: u64) -> PutRequest {
    let (key, value) = (content.key(number).into(), content.value(number).into());
    PutRequest { key, value, ..PutRequest::default() }
}

/// The figures of a load at full speed.
pub(crate) struct Done {
    pub(crate) requests: u64,
    pub(crate) seconds: f64,
    /// Number of retries. The failed request may have been applied.
    pub(crate) again: u64,
}

impl std::fmt::Display for Done {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { requests, seconds, again } = self;
        let rate = *requests as f64 / seconds;
        write!(f, "{requests} requests in {seconds:.1} s, {rate:.0} a second; {again} sent again")
    }
}

/// Sends the requests with these numbers, and retries each until it succeeds.
pub(crate) async fn full_speed<Request, Answer>(
    clients: &[Client],
    width: Width,
    numbers: Range<u64>,
    send: Request,
) -> Result<Done>
where
    Request: Fn(Client, u64) -> Answer + Clone + Send + Sync + 'static,
    Answer: Future<Output = Result<(), Status>> + Send,
{
    let began = Instant::now();
    let next = Arc::new(AtomicU64::new(numbers.start));
    let mut senders = JoinSet::new();
    for client in clients {
        for _ in 0..width.in_flight {
            let (client, send, next) = (client.clone(), send.clone(), Arc::clone(&next));
            let end = numbers.end;
            senders.spawn(async move {
                let mut again = 0;
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= end {
                        return anyhow::Ok(again);
                    }
                    again += until_done(|| send(client.clone(), number)).await?;
                }
            });
        }
    }
    let mut again = 0;
    while let Some(ended) = senders.join_next().await {
        again += ended??;
    }
    let requests = numbers.end - numbers.start;
    Ok(Done { requests, seconds: began.elapsed().as_secs_f64(), again })
}

/// Puts the first keys, in transactions.
pub(crate) async fn fill(
    clients: &[Client],
    width: Width,
    content: Content,
    keys: u64,
) -> Result<Done> {
    const PUTS_A_TRANSACTION: u64 = 100;
    let send = move |mut client: Client, transaction: u64| async move {
        let first = transaction * PUTS_A_TRANSACTION;
        let success = (first..keys.min(first + PUTS_A_TRANSACTION))
            .map(|key| request_op::Request::RequestPut(put(&content, key)))
            .map(|put| RequestOp { request: Some(put) })
            .collect();
        client.txn(TxnRequest { success, ..Default::default() }).await.map(drop)
    };
    full_speed(clients, width, 0..keys.div_ceil(PUTS_A_TRANSACTION), send).await
}

/// Retries a request until it succeeds, and returns the number of retries.
async fn until_done<Answer>(send: impl Fn() -> Answer) -> Result<u64>
where
    Answer: Future<Output = Result<(), Status>>,
{
    let began = Instant::now();
    let mut again = 0;
    while let Err(status) = send().await {
        ensure!(began.elapsed() < PATIENCE, "refused for {PATIENCE:?}: {status}");
        again += 1;
        tokio::time::sleep(PAUSE).await;
    }
    Ok(again)
}

/// Puts at a fixed rate until stopped, however slowly the members answer.
pub(crate) struct FixedRate {
    stop: Arc<AtomicBool>,
    pacer: JoinHandle<()>,
    samples: UnboundedReceiver<Sample>,
}

impl FixedRate {
    /// Starts to put numbers from the ledger, each once, with these clients in turn.
    ///
    /// A thread does the timing: tokio's timers have a resolution of a millisecond, which is as
    /// long as a put takes.
    pub(crate) fn start(
        clients: Vec<Client>,
        rate: u64,
        content: Content,
        ledger: Arc<Ledger>,
    ) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let (sender, samples) = unbounded_channel();
        let runtime = tokio::runtime::Handle::current();
        let stopped = Arc::clone(&stop);
        let pacer = std::thread::spawn(move || {
            let began = Instant::now();
            for (sent, client) in (0_u64..).zip(clients.iter().cycle()) {
                if stopped.load(Ordering::Relaxed) {
                    break;
                }
                let due = began + Duration::from_nanos(sent * 1_000_000_000 / rate);
                if let Some(early) = due.checked_duration_since(Instant::now()) {
                    std::thread::sleep(early);
                }
                let (mut client, ledger) = (client.clone(), Arc::clone(&ledger));
                let sender = sender.clone();
                runtime.spawn(async move {
                    let number = ledger.take(1).start;
                    let done = client.put(put(&content, number)).await.is_ok();
                    if done {
                        ledger.note(number);
                    }
                    let latency = done.then(|| due.elapsed());
                    // This fails only if the run has been aborted.
                    let _ = sender.send(Sample { due, latency });
                });
            }
        });
        Self { stop, pacer, samples }
    }

    /// Stops the load, and waits for the remaining answers.
    pub(crate) async fn stop(mut self) -> Result<Vec<Sample>> {
        self.stop.store(true, Ordering::Relaxed);
        let pacer = self.pacer;
        let ended = tokio::task::spawn_blocking(move || pacer.join()).await?;
        ensure!(ended.is_ok(), "the thread that paces the load has panicked");
        let mut samples = Vec::new();
        while let Some(sample) = self.samples.recv().await {
            samples.push(sample);
        }
        Ok(samples)
    }
}
