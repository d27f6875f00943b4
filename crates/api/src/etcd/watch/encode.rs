//! Encodes watch responses. An event is encoded once, with and without its previous value, and the
//! bytes are kept beside it until every watcher has received them. The header is encoded once for
//! the watchers of a stream. It is the first field of a response, and events are the last, so the result
//! is what prost would write.

use std::sync::{Arc, OnceLock};

use bytes::{BufMut, Bytes};
use prost::Message as _;
use quorate_kv as kv;
use quorate_kv::{KvEvent, WatchContent, WatchEvent, WatchRefusal};
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

use crate::etcd::convert;
use crate::etcd::error::etcd_text;
use crate::proto::mvccpb::event::EventType;
use crate::proto::{etcdserverpb as wire, mvccpb};

/// The other fields of a message with events fit into this.
const HEAD_BYTES_MAX: usize = 64;
/// The first size of a stream's buffer, as by default.
const BUFFER_BYTES: usize = 8 << 10;
/// Waiting messages go to the connection together, until they reach this size.
const CHUNK_BYTES: usize = 64 << 10;

/// A response whose events can keep their encoding.
pub(super) type WatchResponse = kv::WatchResponse<Encoded>;

/// The encodings of an event as a field of a response, each made at its first use.
#[derive(Debug, Default)]
pub(in crate::etcd) struct Encoded {
    plain: OnceLock<Bytes>,
    with_previous: OnceLock<Bytes>,
}

/// A message for the client.
#[derive(Debug)]
pub(super) struct Message {
    /// Everything except the events.
    head: wire::WatchResponse,
    events: Vec<Arc<WatchEvent<Encoded>>>,
    with_previous: bool,
    /// The client accepts fragments.
    may_split: bool,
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
    /// The revision of the response replaces the revision in `header`.
    pub(super) fn new(response: WatchResponse, header: wire::ResponseHeader) -> Self {
        let header = Some(wire::ResponseHeader { revision: response.revision.0, ..header });
        let mut head =
            wire::WatchResponse { header, watch_id: response.id.0, ..Default::default() };
        match response.content {
            WatchContent::Created => head.created = true,
            WatchContent::Refused(refusal) => {
                (head.created, head.canceled) = (true, true);
                head.cancel_reason = refusal_text(refusal).to_owned();
            }
            WatchContent::Cancelled => head.canceled = true,
            WatchContent::Compacted(revision) => {
                head.canceled = true;
                head.compact_revision = revision.0;
            }
            WatchContent::Progress => {}
            WatchContent::Events { events, with_previous, fragment } => {
                return Self { head, events, with_previous, may_split: fragment };
            }
        }
        Self { head, events: Vec::new(), with_previous: false, may_split: false }
    }

    /// Sets why the client may not watch. Without an ID, the watcher was never created.
    pub(super) fn set_reason(&mut self, reason: String) {
        self.head.created = self.head.watch_id == kv::WatchId::NONE.0;
        self.head.cancel_reason = reason;
    }

    fn event_fields(&self) -> impl Iterator<Item = &Bytes> {
        self.events.iter().map(|event| event_field(event, self.with_previous))
    }

    fn event_bytes(&self) -> usize {
        self.event_fields().map(Bytes::len).sum()
    }

    fn encoded_len(&self) -> usize {
        self.head.encoded_len() + self.event_bytes()
    }

    /// Whether the message reaches the limit, and can be split.
    pub(super) fn needs_fragments(&self, bytes_max: usize) -> bool {
        self.may_split && self.events.len() > 1 && self.encoded_len() >= bytes_max
    }

    /// Splits the message as etcd does: each part is shorter than the limit, or has a single event.
    pub(super) fn fragments(self, bytes_max: usize) -> Vec<Message> {
        let head = wire::WatchResponse { fragment: true, ..self.head };
        let head_bytes = head.encoded_len();
        let mut parts: Vec<Message> = Vec::new();
        let mut part_bytes = 0;
        for event in self.events {
            let event_bytes = event_field(&event, self.with_previous).len();
            match parts.last_mut() {
                Some(part) if part_bytes + event_bytes < bytes_max => {
                    part_bytes += event_bytes;
                    part.events.push(event);
                }
                _ => {
                    part_bytes = head_bytes + event_bytes;
                    parts.push(Message { head: head.clone(), events: vec![event], ..self });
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
fn event_field(event: &WatchEvent<Encoded>, with_previous: bool) -> &Bytes {
    let previous = event.previous.as_deref().filter(|_| with_previous);
    let place = if previous.is_some() { &event.form.with_previous } else { &event.form.plain };
    place.get_or_init(|| encode_event(&event.event, previous))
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
    type Encoder = WatchEncoder;
    type Decoder = ProstDecoder<wire::WatchRequest>;

    fn encoder(&mut self) -> WatchEncoder {
        WatchEncoder::default()
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::default()
    }
}

/// Writes the messages of one stream.
#[derive(Debug, Default)]
pub(super) struct WatchEncoder {
    /// The header of the previous message.
    header: Option<wire::ResponseHeader>,
    /// That header as a field of a response.
    header_field: Vec<u8>,
}

impl WatchEncoder {
    fn write(&mut self, mut message: Message, buffer: &mut impl BufMut) {
        let header = message.head.header.take();
        if header != self.header {
            self.header = header;
            self.header_field.clear();
            wire::WatchResponse { header, ..Default::default() }.encode_raw(&mut self.header_field);
        }
        buffer.put_slice(&self.header_field);
        message.head.encode_raw(buffer);
        message.event_fields().for_each(|event| buffer.put_slice(event));
    }
}

impl Encoder for WatchEncoder {
    type Item = Message;
    type Error = Status;

    fn encode(&mut self, message: Message, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(HEAD_BYTES_MAX + message.event_bytes());
        self.write(message, buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, CHUNK_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use quorate_kv::{LeaseId, Revision, WatchId};

    use super::*;

    const HEADER: wire::ResponseHeader =
        wire::ResponseHeader { cluster_id: u64::MAX, member_id: 2, revision: 9, raft_term: 4 };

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

    fn bytes(encoder: &mut WatchEncoder, message: Message) -> Vec<u8> {
        let (mut bytes, length) = (Vec::new(), message.encoded_len());
        encoder.write(message, &mut bytes);
        assert_eq!(bytes.len(), length);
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
                header: Some(HEADER),
                watch_id: -1,
                events: expected.collect(),
                ..Default::default()
            };
            let content =
                WatchContent::Events { events: events.clone(), with_previous, fragment: false };
            let message = Message::new(response(content), HEADER);
            assert_eq!(bytes(&mut WatchEncoder::default(), message), expected.encode_to_vec());
        }
    }

    #[test]
    fn a_header_is_reused_only_while_it_stays_the_same() {
        let mut encoder = WatchEncoder::default();
        for (revision, raft_term) in [(9, 4), (9, 4), (300, 4), (300, 5), (0, 5)] {
            let header = wire::ResponseHeader { raft_term, ..HEADER };
            let progress =
                WatchResponse { revision: Revision(revision), ..response(WatchContent::Progress) };
            let sent = bytes(&mut encoder, Message::new(progress, header));
            let received = wire::WatchResponse::decode(&*sent).unwrap();
            assert_eq!(received.header, Some(wire::ResponseHeader { revision, ..header }));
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
            let content =
                WatchContent::Events { events: events.clone(), with_previous: false, fragment };
            Message::new(response(content), HEADER)
        };
        assert!(!whole(false).needs_fragments(1));
        assert!(!whole(true).needs_fragments(10_000));
        assert!(!whole(true).head.fragment);
        for (limit, counts) in [(1, vec![1; 5]), (300, vec![2, 2, 1]), (500, vec![3, 2])] {
            assert!(whole(true).needs_fragments(limit));
            let parts = whole(true).fragments(limit);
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
        let of = |content| Message::new(response(content), HEADER).head;
        let plain =
            wire::WatchResponse { header: Some(HEADER), watch_id: -1, ..Default::default() };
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
