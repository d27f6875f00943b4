//! Watchers on real members that check their events: every change, once, in order.
//!
//! This needs no record of the puts. A put creates one revision, so a watcher of everything must
//! see revisions without gaps. It creates one version of its key, so a watcher of one key must see
//! versions without gaps. And different watchers must see the same events of a key.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use testkit::cluster::Cluster;
use testkit::cluster::proto::etcdserverpb as wire;
use testkit::cluster::proto::etcdserverpb::watch_client::WatchClient;
use testkit::cluster::proto::etcdserverpb::watch_request::RequestUnion;
use testkit::cluster::proto::mvccpb::Event;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Duration, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

/// Timeout for the remaining events after the last put.
const PATIENCE: Duration = Duration::from_secs(60);
/// Flow-control window of a client that reads.
const WINDOW_BYTES: u32 = 1 << 20;
/// Flow-control window of a client that does not read: the member can always send this much.
pub(crate) const STALLED_WINDOW_BYTES: u32 = 64 << 10;
/// The watcher ID in a progress notice.
const NO_WATCHER: i64 = -1;

/// The events of a key so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeySeen {
    version: i64,
    /// CRC-32C of all values and revisions, in order.
    checksum: u32,
}

/// The events of a watcher so far.
#[derive(Debug)]
pub(crate) struct Seen {
    /// The watched key; `None` for all keys, in which case it must see every revision.
    key: Option<Bytes>,
    /// The revision of the last event, or of the creation of the watcher.
    revision: i64,
    keys: BTreeMap<Bytes, KeySeen>,
    pub(crate) events: u64,
    /// The puts that it saw: the first bytes of their values, which are distinct.
    values: Option<Vec<u64>>,
}

impl Seen {
    fn note(&mut self, event: &Event) -> Result<()> {
        let kv = event.kv.as_ref().context("an event without a key")?;
        ensure!(event.r#type == 0, "a deletion, and nothing was deleted");
        let next = self.revision + 1;
        let in_order = match &self.key {
            None => kv.mod_revision == next,
            Some(key) => kv.mod_revision >= next && *key == kv.key,
        };
        ensure!(in_order, "revision {} came after {}", kv.mod_revision, self.revision);
        self.revision = kv.mod_revision;
        self.events += 1;
        let seen = self.keys.entry(kv.key.clone()).or_default();
        // A watcher that started later has not seen the earlier versions.
        let known = seen.version > 0 || kv.version == 1;
        ensure!(
            !known || kv.version == seen.version + 1,
            "version {} of {:?} came after {}",
            kv.version,
            kv.key,
            seen.version
        );
        seen.version = kv.version;
        let revision = kv.mod_revision.to_le_bytes();
        seen.checksum = crc32c::crc32c_append(seen.checksum, &revision);
        seen.checksum = crc32c::crc32c_append(seen.checksum, &kv.value);
        if let Some(values) = &mut self.values {
            values.push(first_bytes(&kv.value));
        }
        Ok(())
    }
}

/// The first bytes of a value, which identify it.
pub(crate) fn first_bytes(value: &[u8]) -> u64 {
    value.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// Opens a new connection with this flow-control window per stream.
async fn channel(cluster: &Cluster, member: usize, stream_window_bytes: u32) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.client_address(member)))?
        .initial_stream_window_size(stream_window_bytes)
        // A stalled stream must not block the others of its connection.
        .initial_connection_window_size((1 << 31) - 1)
        .tcp_nodelay(true);
    endpoint.connect().await.with_context(|| format!("connecting to m{member}"))
}

/// A watch stream with its watchers.
pub(crate) struct Stream {
    requests: mpsc::UnboundedSender<wire::WatchRequest>,
    responses: Streaming<wire::WatchResponse>,
    /// Indexed by watcher ID.
    watchers: Vec<Seen>,
}

impl Stream {
    /// Opens a stream with one watcher for each of these keys, or one for all keys if there are
    /// none. Waits until the watchers are created.
    async fn open(channel: Channel, keys: &[Vec<u8>]) -> Result<Self> {
        let (requests, receiver) = mpsc::unbounded_channel();
        let everything = vec![0];
        let of = |key: &[u8], range_end: &[u8]| wire::WatchCreateRequest {
            key: key.to_vec().into(),
            range_end: range_end.to_vec().into(),
            ..Default::default()
        };
        let mut creates: Vec<_> = keys.iter().map(|key| of(key, &[])).collect();
        let mut watched: Vec<_> =
            keys.iter().map(|key| Some(Bytes::copy_from_slice(key))).collect();
        if watched.is_empty() {
            creates.push(of(&everything, &everything));
            watched.push(None);
        }
        for create in creates {
            let request_union = Some(RequestUnion::CreateRequest(create));
            requests.send(wire::WatchRequest { request_union })?;
        }
        let mut client = WatchClient::new(channel).max_decoding_message_size(64 << 20);
        let watch = client.watch(UnboundedReceiverStream::new(receiver));
        let mut stream =
            Self { requests, responses: watch.await?.into_inner(), watchers: Vec::new() };
        for key in watched {
            let response = stream.next().await?;
            ensure!(response.created && !response.canceled, "not created: {response:?}");
            let revision = response.header.context("a header")?.revision;
            let (keys, values) = (BTreeMap::new(), None);
            stream.watchers.push(Seen { key, revision, keys, events: 0, values });
        }
        Ok(stream)
    }

    async fn next(&mut self) -> Result<wire::WatchResponse> {
        let next = timeout(PATIENCE, self.responses.message()).await;
        next.context("nothing came")??.context("the stream has ended")
    }

    /// Reads until `until` has a value and everything up to that revision has arrived. Returns the
    /// events.
    async fn follow(mut self, mut until: watch::Receiver<Option<i64>>) -> Result<Vec<Seen>> {
        let mut last = None;
        loop {
            let response = tokio::select! {
                changed = until.changed(), if last.is_none() => {
                    changed?;
                    last = *until.borrow_and_update();
                    let progress = RequestUnion::ProgressRequest(wire::WatchProgressRequest {});
                    let request_union = Some(progress);
                    self.requests.send(wire::WatchRequest { request_union })?;
                    continue;
                }
                response = self.responses.message() => response?.context("the stream has ended")?,
            };
            if self.note(&response)? && last.is_some() {
                return Ok(self.watchers);
            }
        }
    }

    /// Records a response. Returns whether it was a progress notice.
    fn note(&mut self, response: &wire::WatchResponse) -> Result<bool> {
        ensure!(!response.canceled, "ended by the server: {response:?}");
        if response.watch_id == NO_WATCHER && response.events.is_empty() {
            return Ok(true);
        }
        let index = usize::try_from(response.watch_id)?;
        let watcher = self.watchers.get_mut(index).context("no such watcher")?;
        for event in &response.events {
            watcher.note(event).with_context(|| format!("watcher {index} of its stream"))?;
        }
        Ok(false)
    }

    /// Reads everything up to a revision, and returns the number of events.
    pub(crate) async fn read_on(mut self, revision: i64) -> Result<u64> {
        while self.watchers[0].revision < revision {
            let response = self.next().await?;
            self.note(&response)?;
        }
        Ok(self.watchers[0].events)
    }
}

/// Opens streams that watch everything on a member, and then never read.
pub(crate) async fn stalled(cluster: &Cluster, member: usize, count: usize) -> Result<Vec<Stream>> {
    let channel = channel(cluster, member, STALLED_WINDOW_BYTES).await?;
    let mut streams = Vec::new();
    for _ in 0..count {
        streams.push(Stream::open(channel.clone(), &[]).await?);
    }
    Ok(streams)
}

/// Watchers that read all events.
pub(crate) struct Watchers {
    readers: JoinSet<Result<Vec<Seen>>>,
    until: watch::Sender<Option<i64>>,
}

/// The combined events of all watchers.
pub(crate) struct Received {
    pub(crate) watchers: usize,
    pub(crate) events: u64,
    /// The first bytes of all values, in the order of their revisions.
    pub(crate) values: Vec<u64>,
}

impl Watchers {
    /// Opens one watcher for each of these keys, on `streams` streams, and `whole` watchers of all
    /// keys, each on its own stream. Distributes them over all members. The store must be empty.
    pub(crate) async fn open(
        cluster: &Cluster,
        keys: &[Vec<u8>],
        streams: usize,
        whole: usize,
    ) -> Result<Self> {
        let mut readers = JoinSet::new();
        let (until, receiver) = watch::channel(None);
        let parts = keys.chunks(keys.len().div_ceil(streams).max(1));
        let all = parts.chain(std::iter::repeat_n(&keys[..0], whole));
        let mut first_whole = true;
        for (number, keys) in all.enumerate() {
            let channel = channel(cluster, number % cluster.count(), WINDOW_BYTES).await?;
            let mut stream = Stream::open(channel, keys).await?;
            if keys.is_empty() && std::mem::take(&mut first_whole) {
                stream.watchers[0].values = Some(Vec::new());
            }
            readers.spawn(stream.follow(receiver.clone()));
        }
        Ok(Self { readers, until })
    }

    /// Fails if a watcher has found an error.
    pub(crate) fn check(&mut self) -> Result<()> {
        match self.readers.try_join_next() {
            None => Ok(()),
            Some(ended) => {
                ended??;
                bail!("a watcher has ended by itself")
            }
        }
    }

    /// Waits until all watchers have received everything up to this revision, the last one.
    /// Compares their events with each other and with the versions of the keys.
    pub(crate) async fn finish(
        mut self,
        revision: i64,
        versions: &BTreeMap<Bytes, i64>,
    ) -> Result<Received> {
        self.until.send(Some(revision))?;
        let mut seen = Vec::new();
        while let Some(ended) =
            timeout(PATIENCE, self.readers.join_next()).await.context("events are missing")?
        {
            seen.extend(ended??);
        }
        let reference = seen.iter().position(|seen| seen.values.is_some());
        let reference = &seen[reference.context("no watcher of all keys")?];
        ensure!(
            reference.revision == revision,
            "received events up to {}, not {revision}",
            reference.revision
        );
        let received: BTreeMap<_, _> =
            reference.keys.iter().map(|(key, seen)| (key.clone(), seen.version)).collect();
        ensure!(received == *versions, "the keys have other versions than the events");
        for watcher in &seen {
            let complete = match &watcher.key {
                None => watcher.revision == revision && watcher.keys == reference.keys,
                Some(key) => watcher.keys.get(key) == reference.keys.get(key),
            };
            ensure!(complete, "a watcher of {:?} has missed events", watcher.key);
        }
        let events = seen.iter().map(|seen| seen.events).sum();
        let watchers = seen.len();
        let values = reference.values.clone().unwrap_or_default();
        Ok(Received { watchers, events, values })
    }
}
