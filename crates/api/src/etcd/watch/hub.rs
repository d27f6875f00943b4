//! The task that owns a hub. Only this task uses it, so there is no lock, and the task never
//! waits for a stream.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_kv::{NotPulled, Pull, Pulled, Revision, StreamId, WatchHub, WatchRead, WatchRequest};
use quorate_net::random_u64;
use quorate_store_group::runtime::ReadError;
use quorate_store_service::{Gate, ServiceError};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::StreamRequest;
use super::encode::Encoded;
use super::permissions::{Answer, Permissions};
use crate::etcd::callers::Caller;
use crate::machine::{KvMachine, WatchQuery};
use quorate_kv::{WatchContent, WatchResponse};
use quorate_store_service::activity::WatchCounts;

/// A handle to the task.
#[derive(Clone)]
pub(in crate::etcd) struct Hub {
    requests: mpsc::Sender<(StreamId, StreamRequest)>,
    notes: mpsc::UnboundedSender<Note>,
}

/// A stream's message to the hub besides requests. Their number is bounded: one for each part of
/// the outbox, and two more.
pub(super) enum Note {
    Open {
        responses: Sender,
        outbox: Arc<Outbox>,
        opened: oneshot::Sender<Option<StreamId>>,
    },
    /// This many bytes have left the outbox.
    Sent(StreamId, usize),
    Close(StreamId),
    /// From the console or a scrape, which waits for the answer.
    Count(oneshot::Sender<WatchCounts>),
}

/// Sends batches of responses to a stream, and finally the error that ends it. Bounded by the
/// outbox.
pub(super) type Sender = mpsc::UnboundedSender<Result<Vec<Answer>, ServiceError>>;
pub(super) type Receiver = mpsc::UnboundedReceiver<Result<Vec<Answer>, ServiceError>>;

/// Counts the bytes and events of responses that wait for a client.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    bytes: AtomicUsize,
    events: AtomicUsize,
    emptier: Notify,
}

impl Outbox {
    fn put(&self, answers: &[Answer]) {
        let responses = || answers.iter().map(|answer| &answer.response);
        self.bytes.fetch_add(responses().map(WatchResponse::weight_bytes).sum(), Ordering::Relaxed);
        self.events.fetch_add(responses().map(event_count).sum(), Ordering::Relaxed);
    }

    /// Returns the number of events that leave.
    pub(super) fn take(&self, response: &WatchResponse<Encoded>) -> usize {
        let events = event_count(response);
        self.bytes.fetch_sub(response.weight_bytes(), Ordering::Relaxed);
        self.events.fetch_sub(events, Ordering::Relaxed);
        self.emptier.notify_one();
        events
    }

    /// Waits until fewer than `bytes` are left.
    pub(super) async fn less_than(&self, bytes: usize) {
        while self.bytes.load(Ordering::Relaxed) >= bytes {
            self.emptier.notified().await;
        }
    }
}

fn event_count(response: &WatchResponse<Encoded>) -> usize {
    match &response.content {
        WatchContent::Events { events, .. } => events.len(),
        _ => 0,
    }
}

impl Hub {
    /// Starts the task. It ends with the member, or with the last handle. Each stream takes one
    /// of the permits.
    pub(super) fn start(gate: Arc<Gate>, permits: Arc<Semaphore>) -> Self {
        let limits = gate.info().limits.watch;
        let (requests, waiting) = mpsc::channel(limits.requests_waiting_max.max(1));
        let (notes, noted) = mpsc::unbounded_channel();
        tokio::spawn(run(gate, waiting, noted, permits));
        Self { requests, notes }
    }

    /// Opens a stream. Fails if there are too many.
    pub(super) async fn open(
        &self,
        responses: Sender,
        outbox: Arc<Outbox>,
    ) -> Result<StreamId, ServiceError> {
        let (opened, answer) = oneshot::channel();
        self.note(Note::Open { responses, outbox, opened });
        match answer.await {
            Ok(Some(id)) => Ok(id),
            Ok(None) => Err(ServiceError::TooManyRequests),
            Err(_ended) => Err(ServiceError::Stopped),
        }
    }

    /// Waits until there is room for the request. Returns whether the task still runs.
    pub(super) async fn request(&self, stream: StreamId, request: StreamRequest) -> bool {
        self.requests.send((stream, request)).await.is_ok()
    }

    /// Requests the task's figures. The receiver fails if the task has ended.
    pub(super) fn count(&self) -> oneshot::Receiver<WatchCounts> {
        let (respond, answer) = oneshot::channel();
        self.note(Note::Count(respond));
        answer
    }

    pub(super) fn note(&self, note: Note) {
        // A task that has ended has ended its streams too.
        let _ = self.notes.send(note);
    }
}

struct OpenStream {
    responses: Sender,
    outbox: Arc<Outbox>,
    _permit: OwnedSemaphorePermit,
}

struct Task {
    gate: Arc<Gate>,
    hub: WatchHub<Encoded>,
    revisions: watch::Receiver<Revision>,
    permissions: Permissions,
    streams: BTreeMap<StreamId, OpenStream>,
    permits: Arc<Semaphore>,
    pulls: JoinSet<Result<Pulled, NotPulled>>,
    /// The hub's times are milliseconds since this moment.
    began: Instant,
}

async fn run(
    gate: Arc<Gate>,
    mut requests: mpsc::Receiver<(StreamId, StreamRequest)>,
    mut notes: mpsc::UnboundedReceiver<Note>,
    permits: Arc<Semaphore>,
) {
    let Some(revisions) = revisions(&gate).await else { return };
    let revision = *revisions.borrow();
    let hub = WatchHub::new(gate.info().limits.watch.hub, revision);
    let Ok(accounts) = gate.accounts().await else { return };
    let permissions = Permissions::new(accounts.changes());
    let (streams, pulls, began) = (BTreeMap::new(), JoinSet::new(), Instant::now());
    let mut task = Task { gate, hub, revisions, permissions, streams, permits, pulls, began };
    loop {
        let tick = task.hub.next_tick_ms().map(|at_ms| task.began + Duration::from_millis(at_ms));
        tokio::select! {
            note = notes.recv() => match note {
                Some(note) => task.take_note(note),
                None => return,
            },
            Some((stream, request)) = requests.recv() => task.take_request(stream, request),
            // Without streams, commands need not wake this thread.
            changed = task.revisions.changed(), if !task.streams.is_empty() => {
                if changed.is_err() {
                    return task.end(ServiceError::Stopped);
                }
                let revision = *task.revisions.borrow_and_update();
                task.hub.announce(revision);
            }
            // Watchers may have lost their permission.
            Ok(()) = task.permissions.changes.changed() => {}
            Some(pulled) = task.pulls.join_next() => match pulled {
                Ok(Ok(pulled)) => task.hub.pulled(pulled),
                // Also after damage, which a repair removes. A final stop ends `revisions`.
                Ok(Err(ticket)) => task.hub.not_pulled(ticket),
                // The read panicked, and its watchers would wait forever.
                Err(_) => return task.end(ServiceError::Stopped),
            },
            () = sleep_until(tick.unwrap_or_else(Instant::now)), if tick.is_some() => {
                task.hub.tick(task.now_ms());
            }
        }
        task.exchange();
    }
}

/// Subscribes to the store's revision. `None` once the member has stopped.
async fn revisions(gate: &Gate) -> Option<watch::Receiver<Revision>> {
    let retry = Duration::from_millis(gate.info().limits.watch.pull_retry_ms);
    loop {
        match gate.handle().read_shared(|machine: &KvMachine| machine.hooks().revisions()).await {
            Ok(revisions) => return Some(revisions),
            Err(ReadError::Stopped) => return None,
            Err(_busy) => sleep(retry).await,
        }
    }
}

impl Task {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn counts(&self) -> WatchCounts {
        let pending = self.streams.values().map(|it| it.outbox.events.load(Ordering::Relaxed));
        WatchCounts {
            streams: self.hub.stream_count(),
            watchers: self.hub.watcher_count(),
            lagging: self.hub.lagging_count(),
            pending_events: pending.sum(),
        }
    }

    fn take_note(&mut self, note: Note) {
        match note {
            Note::Count(respond) => drop(respond.send(self.counts())),
            Note::Open { responses, outbox, opened } => {
                // Jitter spreads the notifications of streams that were opened together.
                let interval_ms = self.gate.info().limits.watch.progress_interval_ms;
                let jitter_ms = random_u64() % (interval_ms / 10).max(1);
                let interval_ms = interval_ms.saturating_add(jitter_ms);
                let permit = Arc::clone(&self.permits).try_acquire_owned().ok();
                let id = permit.and_then(|_permit| {
                    let id = self.hub.open_stream(self.now_ms(), interval_ms)?;
                    self.streams.insert(id, OpenStream { responses, outbox, _permit });
                    Some(id)
                });
                if opened.send(id).is_err()
                    && let Some(id) = id
                {
                    self.close(id);
                }
            }
            Note::Sent(stream, bytes) => self.hub.sent(stream, bytes),
            Note::Close(stream) => self.close(stream),
        }
    }

    fn close(&mut self, stream: StreamId) {
        self.streams.remove(&stream);
        self.permissions.close(stream);
        self.hub.close_stream(stream);
    }

    fn take_request(&mut self, stream: StreamId, request: StreamRequest) {
        // At least the revision of every command that was answered.
        let revision = *self.revisions.borrow();
        match request {
            StreamRequest::Create(caller, request) => {
                self.create(stream, caller, request, revision);
            }
            StreamRequest::Cancel(id) => self.hub.cancel(stream, id, revision),
            StreamRequest::Progress => self.hub.request_progress(stream, revision),
        }
    }

    fn create(
        &mut self,
        stream: StreamId,
        caller: Caller,
        request: WatchRequest,
        revision: Revision,
    ) {
        // As in etcd, the start revision is checked first.
        if request.start >= Revision(0)
            && let Err(error) = self.permissions.create(stream, caller, &request.range)
        {
            return self.send(stream, vec![Answer::denied(error, revision)]);
        }
        self.hub.create(stream, request, revision);
    }

    /// Starts the reads that the hub needs, and sends its responses.
    fn exchange(&mut self) {
        for (stream, watcher) in self.permissions.take_denied() {
            self.hub.cancel(stream, watcher, *self.revisions.borrow());
        }
        self.start_pulls();
        let mut withheld = false;
        let mut responses = self.hub.take_responses().into_iter();
        while let Some(&(stream, _)) = responses.as_slice().first() {
            let count = responses.as_slice().iter().take_while(|(of, _)| *of == stream).count();
            let mut answers = Vec::with_capacity(count);
            for (_, response) in responses.by_ref().take(count) {
                let weight_bytes = response.weight_bytes();
                match self.permissions.judge(stream, response) {
                    Some(answer) => answers.push(answer),
                    None => {
                        self.hub.sent(stream, weight_bytes);
                        withheld = true;
                    }
                }
            }
            self.send(stream, answers);
        }
        if withheld {
            // There may be room for others now.
            self.start_pulls();
        }
    }

    fn start_pulls(&mut self) {
        while let Some(pull) = self.hub.next_pull() {
            self.pulls.spawn(read(Arc::clone(&self.gate), pull));
        }
    }

    fn send(&self, stream: StreamId, answers: Vec<Answer>) {
        if let Some(OpenStream { responses, outbox, .. }) = self.streams.get(&stream) {
            outbox.put(&answers);
            // A stream that is gone closes itself.
            let _ = responses.send(Ok(answers));
        }
    }

    fn end(self, error: ServiceError) {
        for OpenStream { responses, .. } in self.streams.values() {
            let _ = responses.send(Err(error));
        }
    }
}

/// Reads a slice of events. If that fails, it waits a little before it returns, so that
/// the read is not repeated at once.
async fn read(gate: Arc<Gate>, pull: Pull) -> Result<Pulled, NotPulled> {
    let ticket = pull.ticket();
    let mut read = WatchRead::new(pull);
    while !read.is_done() {
        read = match gate.handle().query_shared(WatchQuery::new(read)).await {
            Ok(read) => read,
            Err(_) => {
                sleep(Duration::from_millis(gate.info().limits.watch.pull_retry_ms)).await;
                return Err(ticket);
            }
        };
    }
    Ok(read.into_pulled())
}
