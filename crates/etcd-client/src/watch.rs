//! Watches keys. If a member fails, the watch continues on another one after the last revision that
//! was shown.

use std::ops::ControlFlow;
use std::time::Duration;

use quorate_api::proto::etcdserverpb as wire;
use quorate_api::proto::etcdserverpb::watch_client::WatchClient;
use quorate_api::proto::etcdserverpb::watch_request::RequestUnion;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status, Streaming};

use super::connection::{Client, Found, is_no_answer, refused, unavailable};
use super::credentials::Connection;
use super::denial::Need;
use super::{ClientError, EndpointError, PAUSE_MAX, Result};

/// A member's answer to a read at a compacted revision.
const COMPACTED_TEXT: &str = "etcdserver: mvcc: required revision has been compacted";
/// Metadata that makes a member end the stream when it has no leader.
const NEEDS_LEADER: &str = "hasleader";

impl Client {
    /// Passes on the answer to a read. If the requested revision was compacted, the error names the
    /// oldest one that is left. Members report that one only to watches, so this starts one.
    pub(super) async fn with_oldest_revision<T>(&self, answer: Result<T>) -> Result<T> {
        match answer {
            Err(ClientError::Refused { text }) if text == COMPACTED_TEXT => {}
            answer => return answer,
        }
        let create = wire::WatchCreateRequest {
            key: b"\0".as_slice().into(),
            start_revision: 1,
            ..Default::default()
        };
        let watch = self.watch(create, |_| Ok(ControlFlow::Break(())));
        let limit = Duration::from_millis(self.config.probe_timeout_ms);
        match timeout(limit, watch).await {
            Ok(Err(error @ ClientError::Compacted { .. })) => Err(error),
            _ => Err(ClientError::Refused { text: COMPACTED_TEXT.to_owned() }),
        }
    }

    /// Passes every response of the watch to `show`, until that returns `Break`.
    ///
    /// # Errors
    /// No member answers at first, a member refuses or cancels the watch, or `show` fails.
    pub async fn watch(
        &self,
        create: wire::WatchCreateRequest,
        mut show: impl FnMut(&wire::WatchResponse) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        self.watch_with(create, async |response: &wire::WatchResponse| show(response)).await
    }

    /// As [`watch`](Self::watch), and waits for `show` before it reads the next response.
    pub async fn watch_with(
        &self,
        mut create: wire::WatchCreateRequest,
        mut show: impl AsyncFnMut(&wire::WatchResponse) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        let (mut has_begun, mut backoff) = (false, self.backoff(PAUSE_MAX));
        let needs = [Need::reading(&create.key, &create.range_end)];
        loop {
            let (deadline, mut attempts) = (self.deadline(), Vec::new());
            let mut all = self.endpoints.as_slice();
            while let Some(found) = self.find(&mut all, deadline, &mut attempts).await {
                let Found { endpoint, channel } = found;
                let on_created = || {
                    has_begun = true;
                    self.end_outage(&mut backoff);
                };
                let refusal =
                    match follow(channel.clone(), &mut create, on_created, &mut show).await? {
                        Ended::Done => return Ok(()),
                        Ended::Failed(status) if is_no_answer(&status) => {
                            attempts.push(EndpointError::of_status(endpoint, &status));
                            continue;
                        }
                        Ended::Failed(status) => refused(&status),
                        Ended::Canceled(text) => ClientError::Refused { text },
                    };
                if !(has_begun && self.is_transient(&refusal)) {
                    return Err(self.explain(refusal, channel, &needs).await);
                }
                attempts.push(EndpointError::of_text(endpoint, &refusal.to_string()));
            }
            if !has_begun || self.is_locked_out(&attempts) {
                return Err(unavailable(attempts));
            }
            self.wait_out(&ClientError::Unavailable { attempts }, &mut backoff).await;
        }
    }
}

enum Ended {
    /// The caller has seen enough.
    Done,
    Failed(Status),
    /// The member canceled the watch, for this reason.
    Canceled(String),
}

/// Watches on one member until `show` returns `Break` or the member fails with a status. Keeps
/// `create` up to date, so that another member can continue.
async fn follow(
    channel: Connection,
    create: &mut wire::WatchCreateRequest,
    mut on_created: impl FnMut(),
    show: &mut impl AsyncFnMut(&wire::WatchResponse) -> Result<ControlFlow<()>>,
) -> Result<Ended> {
    // Dropping the sender would end the stream.
    let (_requests, mut responses) = match open(channel, create.clone()).await {
        Ok(opened) => opened,
        Err(status) => return Ok(Ended::Failed(status)),
    };
    loop {
        let response = match responses.message().await {
            Ok(Some(response)) => response,
            Ok(None) => {
                return Ok(Ended::Failed(Status::unavailable("the member closed the stream")));
            }
            Err(status) => return Ok(Ended::Failed(status)),
        };
        if response.canceled {
            if response.compact_revision > 0 {
                return Err(ClientError::Compacted { oldest: response.compact_revision });
            }
            let text = match response.cancel_reason.as_str() {
                "" => "the member canceled the watch",
                reason => reason,
            };
            return Ok(Ended::Canceled(text.to_owned()));
        }
        if response.created {
            on_created();
        }
        create.start_revision = next_revision(create.start_revision, &response);
        if !response.created && show(&response).await?.is_break() {
            return Ok(Ended::Done);
        }
    }
}

/// The revision to continue from after a response. An incomplete fragmented response is repeated
/// from its start.
fn next_revision(next: i64, response: &wire::WatchResponse) -> i64 {
    let header = response.header.map_or(0, |header| header.revision);
    let last = response.events.last().and_then(|event| event.kv.as_ref());
    match last {
        _ if response.fragment => next,
        Some(kv) => next.max(kv.mod_revision + 1),
        // A watch of future changes starts after the revision of its creation.
        None if response.created && next > 0 => next,
        None => next.max(header + 1),
    }
}

type Opened = (mpsc::Sender<wire::WatchRequest>, Streaming<wire::WatchResponse>);

async fn open(channel: Connection, create: wire::WatchCreateRequest) -> Result<Opened, Status> {
    let (requests, receiver) = mpsc::channel(1);
    let mut request = Request::new(ReceiverStream::new(receiver));
    request.metadata_mut().insert(NEEDS_LEADER, MetadataValue::from_static("true"));
    let create = wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    // The channel has room for one request.
    let _ = requests.send(create).await;
    let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
    Ok((requests, client.watch(request).await?.into_inner()))
}

#[cfg(test)]
mod tests {
    use quorate_api::proto::mvccpb;

    use super::*;

    fn response(revision: i64, events: &[i64]) -> wire::WatchResponse {
        let event = |&mod_revision| mvccpb::Event {
            kv: Some(mvccpb::KeyValue { mod_revision, ..Default::default() }),
            ..Default::default()
        };
        wire::WatchResponse {
            header: Some(wire::ResponseHeader { revision, ..Default::default() }),
            events: events.iter().map(event).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn a_watch_continues_after_the_last_shown_revision() {
        let created = wire::WatchResponse { created: true, ..response(7, &[]) };
        assert_eq!(next_revision(0, &created), 8, "from now on");
        assert_eq!(next_revision(3, &created), 3, "from the past");
        assert_eq!(next_revision(20, &created), 20, "from the future");
        assert_eq!(next_revision(3, &response(9, &[4, 6])), 7, "later events may follow");
        assert_eq!(next_revision(7, &response(9, &[])), 10, "a progress notice");
        let part = wire::WatchResponse { fragment: true, ..response(9, &[8]) };
        assert_eq!(next_revision(7, &part), 7);
    }
}
