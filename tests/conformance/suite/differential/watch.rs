//! Makes watch streams comparable, although their responses arrive at different times.
//!
//! Responses are collected until the stream is *settled*: until everything up to the latest
//! revision has certainly arrived. This does not depend on timeouts. Quorate sends a progress
//! notice only after all earlier events. etcd sends one only if every watcher of the stream is up
//! to date and none was ended by a compaction. Otherwise a *probe* replaces it: a watcher that
//! starts at the latest revision. etcd sends the event of the probe with its next round of catching
//! up, after everything from earlier rounds and writes.
//!
//! A client may rely on the events of each watcher and their order, and on one response per
//! revision unless it allows fragments. It may not rely on the order among watchers. If a watcher
//! catches up or several writes happen at once, it may not rely on how revisions are divided into
//! responses either. [`Comparison`] distinguishes these cases.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use testkit::cluster::proto::etcdserverpb as wire;
use testkit::cluster::proto::etcdserverpb::watch_client::WatchClient;
use testkit::cluster::proto::etcdserverpb::watch_request::RequestUnion;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

use super::auth::signed;
use super::clients::MESSAGE_BYTES_MAX;

/// Timeout for an expected response.
const PATIENCE: Duration = Duration::from_secs(8);
/// Interval for repeating a progress request, because etcd may drop it.
const ASK_AGAIN: Duration = Duration::from_millis(300);
/// The watcher ID of probes, which no sequence uses.
const PROBE: i64 = 1 << 40;
/// The watcher ID in a response that concerns no watcher, or all of the stream.
const NO_WATCHER: i64 = -1;

/// A request on one of the watch streams of a sequence.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct WatchCall {
    pub(super) stream: usize,
    pub(super) request: WatchRequest,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum WatchRequest {
    Create(wire::WatchCreateRequest),
    Cancel(i64),
    Progress,
    /// An empty request, which a request of a later version would look like.
    Unknown,
}

/// How exactly the responses since the last settling must be equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    /// Completely: there was one write, and all watchers were up to date.
    Responses,
    /// Events, and the revisions in the headers: there was no write, so watchers catch up at the
    /// same revision.
    Headers,
    /// Only events.
    Events,
}

/// The responses on all streams.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Settled {
    pub(super) comparison: Comparison,
    /// Responses by stream and watcher.
    pub(super) received: BTreeMap<(usize, i64), Vec<wire::WatchResponse>>,
    /// Responses that are always wrong.
    pub(super) remarks: Vec<String>,
}

/// A created watcher.
#[derive(Debug)]
struct Watcher {
    start: i64,
    fragment: bool,
    /// Whether a compaction has ended it. Its ID stays in use until it is cancelled.
    ended: bool,
    /// The revision of its last event.
    last: i64,
    /// Whether more events of that revision will follow.
    is_split: bool,
    /// The revision of the last progress notice.
    promised: i64,
}

/// The client's side of a stream.
pub(super) struct Stream {
    requests: mpsc::UnboundedSender<wire::WatchRequest>,
    responses: mpsc::UnboundedReceiver<Result<wire::WatchResponse, Status>>,
    reader: AbortHandle,
    watchers: BTreeMap<i64, Watcher>,
    received: BTreeMap<i64, Vec<wire::WatchResponse>>,
    remarks: Vec<String>,
    /// Whether a watcher that must catch up was created since the last settling.
    catching_up: bool,
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

impl Stream {
    /// Opens a stream. Responses are read at once, so that the server never has to wait.
    pub(super) fn open(channel: Channel, token: Option<&str>) -> Self {
        let (requests, receiver) = mpsc::unbounded_channel();
        let (sender, responses) = mpsc::unbounded_channel();
        let request = signed(token, UnboundedReceiverStream::new(receiver));
        let reader = tokio::spawn(async move {
            let mut client = WatchClient::new(channel)
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX);
            // etcd sends not even headers before its first response.
            let opened = client.watch(request).await;
            let mut stream = match opened {
                Ok(response) => response.into_inner(),
                Err(error) => return drop(sender.send(Err(error))),
            };
            loop {
                let next = stream.message().await;
                let next = next.and_then(|next| next.ok_or_else(|| Status::aborted("it ended")));
                let ended = next.is_err();
                if sender.send(next).is_err() || ended {
                    return;
                }
            }
        });
        Stream {
            requests,
            responses,
            reader: reader.abort_handle(),
            watchers: BTreeMap::new(),
            received: BTreeMap::new(),
            remarks: Vec::new(),
            catching_up: false,
        }
    }

    fn send(&self, request: Option<RequestUnion>) {
        // If the stream has ended, the next read returns the error.
        let _ = self.requests.send(wire::WatchRequest { request_union: request });
    }

    async fn next(&mut self) -> Result<wire::WatchResponse, Status> {
        match timeout(PATIENCE, self.responses.recv()).await {
            Ok(Some(next)) => next,
            Ok(None) => Err(Status::aborted("the stream has ended")),
            Err(_) => Err(Status::deadline_exceeded("nothing came")),
        }
    }

    /// Returns the next matching response, and collects the ones before it.
    async fn wait(
        &mut self,
        mut is: impl FnMut(&wire::WatchResponse) -> bool,
    ) -> Result<wire::WatchResponse, Status> {
        loop {
            let next = self.next().await?;
            if is(&next) {
                return Ok(next);
            }
            self.gather(next);
        }
    }

    fn gather(&mut self, response: wire::WatchResponse) {
        if response.watch_id == PROBE {
            return;
        }
        if is_progress(&response) {
            let revision = revision(&response);
            let live = self.watchers.values_mut().filter(|watcher| !watcher.ended);
            live.for_each(|watcher| watcher.promised = revision);
            return;
        }
        let id = response.watch_id;
        match self.watchers.get_mut(&id) {
            Some(watcher) => {
                let remarks = watcher.remarks(&response);
                self.remarks
                    .extend(remarks.into_iter().map(|text| format!("watcher {id}: {text}")));
            }
            None => self.remarks.push(format!("there is no watcher {id}")),
        }
        self.received.entry(id).or_default().push(response);
    }

    /// Creates a watcher when the store is at revision `now`.
    pub(super) async fn create(
        &mut self,
        create: wire::WatchCreateRequest,
        now: i64,
    ) -> Result<wire::WatchResponse, Status> {
        let (start, fragment) = (create.start_revision, create.fragment);
        self.send(Some(RequestUnion::CreateRequest(create)));
        let response = self.wait(|response| response.created).await?;
        if !response.canceled {
            self.catching_up |= start != 0 && start <= now;
            let watcher =
                Watcher { start, fragment, ended: false, last: 0, is_split: false, promised: 0 };
            self.watchers.insert(response.watch_id, watcher);
        }
        Ok(response)
    }

    /// Whether a watcher that must catch up was created since the last settling.
    pub(super) fn is_catching_up(&self) -> bool {
        self.catching_up
    }

    /// Cancels a watcher. Returns `None` if it does not exist, because the server does not answer
    /// then.
    pub(super) async fn cancel(&mut self, id: i64) -> Result<Option<wire::WatchResponse>, Status> {
        let cancel = RequestUnion::CancelRequest(wire::WatchCancelRequest { watch_id: id });
        self.send(Some(cancel));
        if self.watchers.remove(&id).is_none() {
            return Ok(None);
        }
        Ok(Some(self.wait(|response| response.canceled && response.compact_revision == 0).await?))
    }

    /// Sends an empty request.
    pub(super) fn send_empty_request(&self) {
        self.send(None);
    }

    /// The watchers for which etcd suppresses progress notices, because they have ended or start
    /// after `now`.
    pub(super) fn silent(&self, now: i64) -> Vec<i64> {
        let silent = |watcher: &Watcher| watcher.ended || watcher.start > now;
        self.watchers.iter().filter(|(_, of)| silent(of)).map(|(id, _)| *id).collect()
    }

    /// Whether a compaction has ended a watcher of the stream.
    pub(super) fn has_ended(&self) -> bool {
        self.watchers.values().any(|watcher| watcher.ended)
    }

    fn ask_for_progress(&self) {
        self.send(Some(RequestUnion::ProgressRequest(wire::WatchProgressRequest {})));
    }

    /// Requests a progress notice on a settled stream of etcd. Returns its revision, if etcd sends
    /// one.
    pub(super) async fn progress_of_etcd(&mut self, now: i64) -> Result<Option<i64>, Status> {
        self.ask_for_progress();
        if !self.watchers.is_empty() && self.silent(now).is_empty() {
            let response = self.wait(is_progress).await?;
            let received = revision(&response);
            self.gather(response);
            return Ok(Some(received));
        }
        let mut received = None;
        self.probe(now, |response| received = Some(revision(response))).await?;
        Ok(received)
    }

    /// The same for quorate, which answers requests in order.
    pub(super) async fn progress_of_quorate(&mut self, now: i64) -> Result<Option<i64>, Status> {
        self.ask_for_progress();
        let mut received = None;
        self.probe(now, |response| received = Some(revision(response))).await?;
        Ok(received)
    }

    /// Sends a probe and waits for its event. Passes progress notices that arrive meanwhile to
    /// `progress`.
    async fn probe(
        &mut self,
        now: i64,
        mut progress: impl FnMut(&wire::WatchResponse),
    ) -> Result<(), Status> {
        let everything = Bytes::from_static(&[0]);
        self.send(Some(RequestUnion::CreateRequest(wire::WatchCreateRequest {
            key: everything.clone(),
            range_end: everything,
            start_revision: now,
            watch_id: PROBE,
            ..Default::default()
        })));
        let mut is_probe_event = |response: &wire::WatchResponse| {
            if is_progress(response) {
                progress(response);
            }
            response.watch_id == PROBE && !response.events.is_empty()
        };
        self.wait(&mut is_probe_event).await?;
        let cancel = RequestUnion::CancelRequest(wire::WatchCancelRequest { watch_id: PROBE });
        self.send(Some(cancel));
        self.wait(|response| response.watch_id == PROBE && response.canceled).await?;
        Ok(())
    }

    /// Waits until everything has arrived from etcd.
    pub(super) async fn settle_etcd(&mut self, now: i64) -> Result<(), Status> {
        if self.watchers.is_empty() {
            return Ok(());
        }
        // Events within one round have no order, so only the next round proves that one is
        // complete.
        if std::mem::take(&mut self.catching_up) {
            self.probe(now, |_| {}).await?;
        }
        if !self.silent(now).is_empty() {
            return self.probe(now, |_| {}).await;
        }
        self.ask_for_progress();
        for tries in 0.. {
            match timeout(ASK_AGAIN, self.wait_for_progress(now)).await {
                Ok(received) => {
                    received?;
                    if tries > 0 {
                        // Answers to the repeated requests must not be mistaken for later ones.
                        self.probe(now, |_| {}).await?;
                    }
                    break;
                }
                Err(_) => self.ask_for_progress(),
            }
        }
        Ok(())
    }

    async fn wait_for_progress(&mut self, now: i64) -> Result<(), Status> {
        loop {
            let received = self.wait(is_progress).await?;
            let is_now = revision(&received) == now;
            self.gather(received);
            if is_now {
                return Ok(());
            }
        }
    }

    /// Waits until quorate has sent as much as etcd and, if possible, until nothing more can
    /// arrive.
    pub(super) async fn settle_quorate(&mut self, etcd: &Stream, now: i64) -> Result<(), Status> {
        self.catching_up = false;
        while self.lacks(etcd) {
            match self.next().await {
                Ok(response) => self.gather(response),
                // The comparison will show what is missing.
                Err(error) if error.code() == tonic::Code::DeadlineExceeded => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        let mut live = self.watchers.values().filter(|watcher| !watcher.ended).peekable();
        if live.peek().is_some() && live.all(|watcher| watcher.start <= now) {
            self.ask_for_progress();
            match self.wait_for_progress(now).await {
                Err(error) if error.code() == tonic::Code::DeadlineExceeded => {
                    self.remarks.push(format!("no progress notice for revision {now}"));
                }
                received => received?,
            }
        }
        Ok(())
    }

    fn lacks(&self, etcd: &Stream) -> bool {
        let count = |of: &Stream, id: &i64| -> usize {
            let received = of.received.get(id).into_iter().flatten();
            received.map(|response| response.events.len() + usize::from(response.canceled)).sum()
        };
        etcd.received.keys().any(|id| count(self, id) < count(etcd, id))
    }

    /// Returns everything collected since the last call.
    pub(super) fn take_responses(
        &mut self,
    ) -> (BTreeMap<i64, Vec<wire::WatchResponse>>, Vec<String>) {
        (std::mem::take(&mut self.received), std::mem::take(&mut self.remarks))
    }
}

impl Watcher {
    /// Describes errors in a response that are wrong in any case.
    fn remarks(&mut self, response: &wire::WatchResponse) -> Vec<String> {
        let mut remarks = Vec::new();
        if response.canceled {
            self.ended = true;
            return remarks;
        }
        if response.events.is_empty() {
            remarks.push("the response has no events".to_owned());
        }
        if response.fragment && !self.fragment {
            remarks.push("fragments were not asked for".to_owned());
        }
        for (index, event) in response.events.iter().enumerate() {
            let received = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
            let goes_on = index > 0 || self.is_split;
            if received < self.last || (received == self.last && !goes_on) {
                remarks.push(format!("revision {received} comes after {}", self.last));
            }
            if received <= self.promised {
                remarks
                    .push(format!("revision {received} comes after progress to {}", self.promised));
            }
            if received > revision(response) {
                remarks.push(format!("revision {received} is after the header's"));
            }
            self.last = received;
        }
        self.is_split = response.fragment;
        remarks
    }
}

fn revision(response: &wire::WatchResponse) -> i64 {
    response.header.map_or(0, |header| header.revision)
}

fn is_progress(response: &wire::WatchResponse) -> bool {
    let says_more = response.created || response.canceled || !response.events.is_empty();
    response.watch_id == NO_WATCHER && !says_more
}

impl Settled {
    /// The comparable form: without headers, and without the division into responses, where these
    /// may differ.
    pub(super) fn comparable(&self) -> Self {
        let mut comparable = self.clone();
        if self.comparison != Comparison::Responses {
            for received in comparable.received.values_mut() {
                *received = received.drain(..).flat_map(one_event_each).collect();
            }
        }
        let responses = comparable.received.values_mut().flatten();
        for header in responses.filter_map(|response| response.header.as_mut()) {
            let is_compared = self.comparison != Comparison::Events;
            let revision = if is_compared { header.revision } else { header.revision.signum() };
            *header = wire::ResponseHeader {
                cluster_id: header.cluster_id.min(1),
                member_id: header.member_id.min(1),
                revision,
                raft_term: header.raft_term.min(1),
            };
        }
        comparable
    }
}

fn one_event_each(response: wire::WatchResponse) -> Vec<wire::WatchResponse> {
    if response.events.is_empty() {
        return vec![response];
    }
    let events = response.events.clone();
    let with =
        |event| wire::WatchResponse { events: vec![event], fragment: false, ..response.clone() };
    events.into_iter().map(with).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use testkit::cluster::proto::mvccpb::{Event, KeyValue};

    fn response(header: i64, revisions: &[i64], fragment: bool) -> wire::WatchResponse {
        let event = |&mod_revision: &i64| Event {
            kv: Some(KeyValue { mod_revision, ..Default::default() }),
            ..Default::default()
        };
        let header = wire::ResponseHeader { revision: header, ..Default::default() };
        wire::WatchResponse {
            header: Some(header),
            events: revisions.iter().map(event).collect(),
            fragment,
            ..Default::default()
        }
    }

    fn settled(comparison: Comparison, received: &[wire::WatchResponse]) -> Settled {
        let received = BTreeMap::from([((0, 0), received.to_vec())]);
        Settled { comparison, received, remarks: Vec::new() }
    }

    #[test]
    fn only_allowed_differences_are_ignored() {
        let whole = [response(7, &[5, 6], false)];
        let parts = [response(7, &[5], false), response(7, &[6], false)];
        let earlier = [response(6, &[5, 6], false)];
        let other = [response(7, &[5, 7], false)];
        let same = |comparison, a: &[wire::WatchResponse], b: &[wire::WatchResponse]| {
            settled(comparison, a).comparable() == settled(comparison, b).comparable()
        };
        assert!(!same(Comparison::Responses, &whole, &parts));
        assert!(same(Comparison::Headers, &whole, &parts));
        assert!(!same(Comparison::Headers, &whole, &earlier));
        assert!(same(Comparison::Events, &whole, &earlier));
        assert!(!same(Comparison::Events, &whole, &other));
        assert!(!same(Comparison::Events, &whole, &whole[..0]));
    }

    #[test]
    fn invalid_responses_are_noticed() {
        let remarks = |fragment, responses: &[wire::WatchResponse]| -> Vec<String> {
            let mut watcher =
                Watcher { start: 0, fragment, ended: false, last: 0, is_split: false, promised: 4 };
            responses.iter().flat_map(|response| watcher.remarks(response)).collect()
        };
        let one = |revisions: &[i64]| response(9, revisions, false);
        assert!(remarks(false, &[one(&[5, 5, 6]), one(&[7])]).is_empty());
        assert!(remarks(true, &[response(9, &[5], true), one(&[5, 6])]).is_empty());
        let wrong: [&[wire::WatchResponse]; 6] = [
            &[one(&[5]), one(&[5])],
            &[one(&[6]), one(&[5])],
            &[one(&[10])],
            &[one(&[4])],
            &[one(&[])],
            &[response(9, &[5], true)],
        ];
        for received in wrong {
            assert_eq!(remarks(false, received).len(), 1, "{received:?}");
        }
    }
}
