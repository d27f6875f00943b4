//! Asks a peer for single records of its store, in place of damaged ones. Each question has a
//! connection of its own, and each record a frame.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_kv::{KeyValue, LeaseId, RecordId, Revision};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::dial::Dialer;
use super::exchange::{ExchangeError, receive_within, send_within};
use super::handshake::Purpose;
use super::inbound::{Inbound, hex};
use crate::proto as wire;
use crate::tls::Stream;

/// Maximum records in a question. A store reads no more at once.
const RECORDS_MAX: usize = 1024;
/// An ID takes at most 19 bytes.
const QUESTION_BYTES_MAX: usize = RECORDS_MAX * 20;

/// A question for records. Dropping it means that there is no answer; dropping the receiver of the
/// answer cancels it.
#[derive(Debug)]
pub struct RecordsRequest {
    /// The records of puts, at most 1,024.
    pub ids: Vec<RecordId>,
    /// Takes one record for each ID, in order.
    pub respond: oneshot::Sender<Vec<KeyValue>>,
}

/// Passes a request to the dialer's peer.
pub(super) async fn ask(dialer: Dialer, RecordsRequest { ids, mut respond }: RecordsRequest) {
    let exchange = async {
        let (mut stream, _) = dialer.dial(Purpose::Records).await?;
        send_within(&mut stream, &encode_question(&ids), QUESTION_BYTES_MAX).await?;
        let (mut buffer, mut records) = (BytesMut::new(), Vec::new());
        for &id in &ids {
            let record = receive_within(&mut stream, &mut buffer, dialer.config.frame_bytes_max);
            records.push(decode_record(id, record.await?));
        }
        Ok::<_, ExchangeError>(records)
    };
    let answer = tokio::select! {
        answer = exchange => answer,
        () = respond.closed() => return,
    };
    match answer {
        Ok(records) => drop(respond.send(records)),
        Err(error) => tracing::debug!(peer = %hex(dialer.peer), %error, "peer sent no records"),
    }
}

/// Answers the question on a peer's connection, or closes it if there is no answer.
pub(super) async fn answer(mut stream: Stream, inbound: &Inbound) -> Result<(), ExchangeError> {
    let exchange = async {
        let question =
            receive_within(&mut stream, &mut BytesMut::new(), QUESTION_BYTES_MAX).await?;
        let Some(ids) = decode_question(&question) else { return Ok(()) };
        let (respond, response) = oneshot::channel();
        inbound.inbox.records_requested(RecordsRequest { ids, respond });
        for record in response.await.unwrap_or_default() {
            send_within(&mut stream, &encode_record(record), inbound.config.frame_bytes_max)
                .await?;
        }
        Ok(())
    };
    // A client's request waits for the answer, so a later one is of no use.
    let patience = Duration::from_millis(inbound.config.handshake_timeout_ms);
    timeout(patience, exchange).await.map_err(std::io::Error::from)?
}

fn encode_question(ids: &[RecordId]) -> wire::RecordsQuestion {
    let ids = ids.iter().map(|id| wire::RecordId { revision: id.main.0, sub: id.sub });
    wire::RecordsQuestion { ids: ids.collect() }
}

/// `None` beyond the limit.
fn decode_question(question: &wire::RecordsQuestion) -> Option<Vec<RecordId>> {
    let ids = question.ids.iter().map(|id| RecordId { main: Revision(id.revision), sub: id.sub });
    (ids.len() <= RECORDS_MAX).then(|| ids.collect())
}

fn encode_record(record: KeyValue) -> wire::Record {
    let KeyValue { key, create_revision, version, value, lease, .. } = record;
    let (key, value) = (Bytes::from(key), Bytes::from(value));
    wire::Record { key, create_revision: create_revision.0, version, lease: lease.0, value }
}

fn decode_record(id: RecordId, record: wire::Record) -> KeyValue {
    KeyValue {
        key: record.key.into(),
        create_revision: Revision(record.create_revision),
        mod_revision: id.main,
        version: record.version,
        value: record.value.into(),
        lease: LeaseId(record.lease),
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::super::handshake::Accepted;
    use super::*;

    const ID: RecordId = RecordId { main: Revision(7), sub: 1 };

    /// Members of other releases read these bytes.
    #[test]
    fn questions_and_answers_have_these_bytes() {
        assert_eq!(encode_question(&[ID]).encode_to_vec(), [10, 4, 8, 7, 16, 1]);
        let bytes = [10, 1, b'k', 16, 5, 24, 2, 32, 9, 42, 1, b'v'];
        let record = decode_record(ID, wire::Record::decode(&bytes[..]).unwrap());
        let expected = KeyValue {
            key: b"k".into(),
            create_revision: Revision(5),
            mod_revision: Revision(7),
            version: 2,
            value: b"v".into(),
            lease: LeaseId(9),
        };
        assert_eq!(record, expected);
        assert_eq!(encode_record(record).encode_to_vec(), bytes);
    }

    #[test]
    fn the_longest_question_fits_and_a_longer_one_is_refused() {
        let mut ids = vec![RecordId { main: Revision(i64::MAX), sub: u32::MAX }; RECORDS_MAX];
        assert!(encode_question(&ids).encoded_len() <= QUESTION_BYTES_MAX);
        assert_eq!(decode_question(&encode_question(&ids)).as_ref(), Some(&ids));
        ids.push(ID);
        assert_eq!(decode_question(&encode_question(&ids)), None);
    }

    #[test]
    fn fuzz_records_of_peers() {
        let record = [10, 1, b'k', 16, 5, 24, 2, 32, 9, 42, 1, b'v'].to_vec();
        quorate_fuzz::fuzz(1, &[encode_question(&[ID, ID]).encode_to_vec(), record], |input| {
            let ids = wire::RecordsQuestion::decode(input).ok().and_then(|it| decode_question(&it));
            let record = wire::Record::decode(input).map(|it| decode_record(ID, it));
            ids.is_some() | record.is_ok()
        });
    }

    #[test]
    fn earlier_versions_are_not_asked() {
        assert!(!Accepted { latest: 0, purposes: 8 }.supports(Purpose::Records));
    }
}
