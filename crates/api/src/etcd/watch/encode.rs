//! Encodes watch responses. An event is encoded once, with and without its previous value, and the
//! bytes are kept beside it until every watcher has received them. A message consists of a head of
//! its own and these bytes. Events are the last field of a response, so the result is what prost
//! would write.

use std::sync::OnceLock;

use bytes::{BufMut, Bytes};
use prost::Message as _;
use quorate_kv as kv;
use quorate_kv::{KvEvent, WatchContent, WatchEvent, WatchRefusal};
use tonic::Status;
use tonic::codec::{Codec, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

use crate::etcd::convert;
use crate::etcd::error::etcd_text;
use crate::proto::mvccpb::event::EventType;
use crate::proto::{etcdserverpb as wire, mvccpb};

/// A response whose events can keep their encoding.
pub(super) type WatchResponse = kv::WatchResponse<Encoded>;

/// The encodings of an event as a field of a response, each made at its first use.
#[derive(Debug, Default)]
pub(in crate::etcd) struct Encoded {
    plain: OnceLock<Bytes>,
    with_previous: OnceLock<Bytes>,
}

/// A message for the client: everything except the events, and the encoded events.
#[derive(Debug)]
pub(super) struct Message {
    head: wire::WatchResponse,
    events: Vec<Bytes>,
}

/// Converts a response to messages. It is split only if the client allows it and it would be longer
/// than `fragment_bytes_max`.
pub(super) fn messages(
    response: &WatchResponse,
    header: Option<wire::ResponseHeader>,
    fragment_bytes_max: usize,
) -> Vec<Message> {
    let mut head = wire::WatchResponse { header, watch_id: response.id.0, ..Default::default() };
    match &response.content {
        WatchContent::Created => head.created = true,
        WatchContent::Refused(refusal) => {
            (head.created, head.canceled) = (true, true);
            head.cancel_reason = refusal_text(*refusal).to_owned();
        }
        WatchContent::Cancelled => head.canceled = true,
        WatchContent::Compacted(revision) => {
            head.canceled = true;
            head.compact_revision = revision.0;
        }
        WatchContent::Progress => {}
        WatchContent::Events { events, with_previous, fragment } => {
            let events = events.iter().map(|event| event_field(event, *with_previous)).collect();
            let message = Message { head, events };
            return if *fragment { message.fragments(fragment_bytes_max) } else { vec![message] };
        }
    }
    vec![Message { head, events: Vec::new() }]
}

fn refusal_text(refusal: WatchRefusal) -> &'static str {
    match refusal {
        WatchRefusal::NegativeStart => etcd_text(kv::KvError::Compacted),
        WatchRefusal::EmptyRange => "mvcc: watcher range is empty",
        WatchRefusal::DuplicateId => "mvcc: duplicate watch ID provided on the WatchStream",
        WatchRefusal::TooMany => "quorate: the stream has as many watchers as it may",
    }
}

impl Message {
    /// Sets why the client may not watch. Without an ID, the watcher was never created.
    pub(super) fn set_reason(&mut self, reason: String) {
        self.head.created = self.head.watch_id == kv::WatchId::NONE.0;
        self.head.cancel_reason = reason;
    }

    fn encoded_len(&self) -> usize {
        self.head.encoded_len() + self.events.iter().map(Bytes::len).sum::<usize>()
    }

    /// Splits the message as etcd does: each part is shorter than the limit, or has a single event.
    fn fragments(self, bytes_max: usize) -> Vec<Message> {
        if self.encoded_len() < bytes_max || self.events.len() < 2 {
            return vec![self];
        }
        let head = wire::WatchResponse { fragment: true, ..self.head };
        let head_bytes = head.encoded_len();
        let mut parts: Vec<Message> = Vec::new();
        let mut part_bytes = 0;
        for event in self.events {
            match parts.last_mut() {
                Some(part) if part_bytes + event.len() < bytes_max => {
                    part_bytes += event.len();
                    part.events.push(event);
                }
                _ => {
                    part_bytes = head_bytes + event.len();
                    parts.push(Message { head: head.clone(), events: vec![event] });
                }
            }
        }
        if let Some(last) = parts.last_mut() {
            last.head.fragment = false;
        }
        parts
    }
}

/// The event as a field of a response.
fn event_field(event: &WatchEvent<Encoded>, with_previous: bool) -> Bytes {
    let previous = event.previous.as_deref().filter(|_| with_previous);
    let place = if previous.is_some() { &event.form.with_previous } else { &event.form.plain };
    place.get_or_init(|| encode_event(&event.event, previous)).clone()
}

fn encode_event(event: &KvEvent, previous: Option<&kv::KeyValue>) -> Bytes {
    let (kind, kv) = match event {
        KvEvent::Put(record) => (EventType::Put, convert::key_value(kv::KeyValue::clone(record))),
        KvEvent::Delete { key, mod_revision } => {
            let (key, mod_revision) = (key.to_vec().into(), mod_revision.0);
            (EventType::Delete, mvccpb::KeyValue { key, mod_revision, ..Default::default() })
        }
    };
    let prev_kv = previous.cloned().map(convert::key_value);
    let event = mvccpb::Event { r#type: kind.into(), kv: Some(kv), prev_kv };
    // A response that contains nothing else is this one field.
    wire::WatchResponse { events: vec![event], ..Default::default() }.encode_to_vec().into()
}

/// Decodes requests with prost, and writes messages whose events are encoded already.
#[derive(Clone, Copy, Debug)]
pub(super) struct WatchCodec;

impl Codec for WatchCodec {
    type Encode = Message;
    type Decode = wire::WatchRequest;
    type Encoder = Self;
    type Decoder = ProstDecoder<wire::WatchRequest>;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::default()
    }
}

impl Encoder for WatchCodec {
    type Item = Message;
    type Error = Status;

    fn encode(&mut self, message: Message, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.encoded_len());
        message.head.encode_raw(buffer);
        message.events.iter().for_each(|event| buffer.put_slice(event));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_kv::{LeaseId, Revision, WatchId};

    use super::*;

    const HEADER: Option<wire::ResponseHeader> = Some(wire::ResponseHeader {
        cluster_id: u64::MAX,
        member_id: 2,
        revision: 9,
        raft_term: 4,
    });

    fn record(key: &str, value: usize, lease: i64) -> kv::KeyValue {
        kv::KeyValue {
            key: key.as_bytes().to_vec(),
            create_revision: Revision(2),
            mod_revision: Revision(300),
            version: 5,
            value: vec![7; value],
            lease: LeaseId(lease),
        }
    }

    fn event(event: KvEvent, previous: Option<kv::KeyValue>) -> Arc<WatchEvent<Encoded>> {
        Arc::new(WatchEvent { event, previous: previous.map(Arc::new), form: Encoded::default() })
    }

    fn response(content: WatchContent<Encoded>) -> WatchResponse {
        WatchResponse { id: WatchId(-1), revision: Revision(9), content }
    }

    fn bytes(message: &Message) -> Vec<u8> {
        let mut bytes = message.head.encode_to_vec();
        message.events.iter().for_each(|event| bytes.extend_from_slice(event));
        assert_eq!(bytes.len(), message.encoded_len());
        bytes
    }

    fn on_the_wire(record: &kv::KeyValue) -> mvccpb::KeyValue {
        mvccpb::KeyValue {
            key: record.key.clone().into(),
            create_revision: record.create_revision.0,
            mod_revision: record.mod_revision.0,
            version: record.version,
            value: record.value.clone().into(),
            lease: record.lease.0,
        }
    }

    /// Compares each kind of event with prost's encoding of the whole response.
    #[test]
    fn messages_are_encoded_as_prost_would() {
        let records = [record("key", 3, 0), record("k", 0, -7), record("key", 100_000, i64::MAX)];
        let mut events: Vec<_> = records
            .iter()
            .map(|put| event(KvEvent::Put(Arc::new(put.clone())), Some(record("old", 200, 1))))
            .collect();
        let deleted = KvEvent::Delete { key: Arc::from(&b"gone"[..]), mod_revision: Revision(8) };
        events.push(event(deleted.clone(), None));
        events.push(event(deleted, Some(record("old", 0, 0))));
        for with_previous in [false, true] {
            let expected = events.iter().map(|event| mvccpb::Event {
                r#type: i32::from(matches!(event.event, KvEvent::Delete { .. })),
                kv: Some(match &event.event {
                    KvEvent::Put(record) => on_the_wire(record),
                    KvEvent::Delete { key, mod_revision } => mvccpb::KeyValue {
                        key: key.to_vec().into(),
                        mod_revision: mod_revision.0,
                        ..Default::default()
                    },
                }),
                prev_kv: event.previous.as_deref().filter(|_| with_previous).map(on_the_wire),
            });
            let expected = wire::WatchResponse {
                header: HEADER,
                watch_id: -1,
                events: expected.collect(),
                ..Default::default()
            };
            let content =
                WatchContent::Events { events: events.clone(), with_previous, fragment: false };
            let messages = messages(&response(content), HEADER, 1);
            assert_eq!(messages.len(), 1, "it was not to be split");
            assert_eq!(bytes(&messages[0]), expected.encode_to_vec());
        }
    }

    #[test]
    fn an_event_is_encoded_once() {
        let event = event(KvEvent::Put(Arc::new(record("key", 10, 0))), None);
        let (first, second) = (event_field(&event, false), event_field(&event, true));
        assert_eq!(first.as_ptr(), second.as_ptr());
    }

    #[test]
    fn a_response_is_split_where_the_client_allows_it() {
        let events: Vec<_> =
            (0..5).map(|_| event(KvEvent::Put(Arc::new(record("key", 100, 0))), None)).collect();
        let whole = |fragment| {
            response(WatchContent::Events {
                events: events.clone(),
                with_previous: false,
                fragment,
            })
        };
        let parts = |limit| messages(&whole(true), HEADER, limit);
        assert_eq!(messages(&whole(false), HEADER, 1).len(), 1);
        assert_eq!(parts(10_000).len(), 1);
        assert!(!parts(10_000)[0].head.fragment);
        for (limit, counts) in [(1, vec![1; 5]), (300, vec![2, 2, 1]), (500, vec![3, 2])] {
            let parts = parts(limit);
            let found: Vec<usize> = parts.iter().map(|part| part.events.len()).collect();
            assert_eq!(found, counts, "with a limit of {limit}");
            let (last, first) = parts.split_last().unwrap();
            assert!(!last.head.fragment);
            assert!(first.iter().all(|part| part.head.fragment));
            assert!(limit == 1 || parts.iter().all(|part| part.encoded_len() < limit));
        }
    }

    #[test]
    fn responses_without_events_have_etcds_fields() {
        let of = |content| messages(&response(content), HEADER, 1).remove(0).head;
        let plain = wire::WatchResponse { header: HEADER, watch_id: -1, ..Default::default() };
        assert_eq!(of(WatchContent::Progress), plain);
        let created = wire::WatchResponse { created: true, ..plain.clone() };
        assert_eq!(of(WatchContent::Created), created);
        let canceled = wire::WatchResponse { canceled: true, ..plain };
        assert_eq!(of(WatchContent::Cancelled), canceled);
        let compacted = wire::WatchResponse { compact_revision: 5, ..canceled.clone() };
        assert_eq!(of(WatchContent::Compacted(Revision(5))), compacted);
        let texts = [
            (WatchRefusal::NegativeStart, "etcdserver: mvcc: required revision has been compacted"),
            (WatchRefusal::EmptyRange, "mvcc: watcher range is empty"),
            (WatchRefusal::DuplicateId, "mvcc: duplicate watch ID provided on the WatchStream"),
        ];
        for (refusal, text) in texts {
            let refused = wire::WatchResponse {
                created: true,
                cancel_reason: text.to_owned(),
                ..canceled.clone()
            };
            assert_eq!(of(WatchContent::Refused(refusal)), refused);
        }
    }
}
