//! Converts messages between JSON and protobuf, by their descriptors. Large ones are converted on
//! another thread.

use axum::body::Bytes;
use prost::Message as _;
use prost_reflect::{DeserializeOptions, DynamicMessage, MessageDescriptor};
use serde_json::Deserializer;
use tonic::Status;

use super::answer;
use crate::etcd::ListLimit;
use crate::off_thread::off_thread;

/// Bytes of a text or message that are converted on a client thread.
const QUICK_BYTES_MAX: usize = 16 << 10;

async fn convert<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    if bytes <= QUICK_BYTES_MAX { work() } else { off_thread(work).await }
}

/// As [`to_message`], unless the arrays of the text exceed the limit. The outer error says that.
pub(super) async fn request(
    kind: MessageDescriptor,
    text: Bytes,
    limit: ListLimit,
) -> Result<Result<Bytes, Status>, Status> {
    let bytes = text.len();
    let work = move || {
        limit.check_count(&kind, array_elements(&text))?;
        Ok(to_message(kind, &text))
    };
    convert(bytes, work).await
}

/// As [`from_message`].
pub(super) async fn response(kind: MessageDescriptor, bytes: Bytes) -> Result<Vec<u8>, Status> {
    convert(bytes.len(), move || from_message(&kind, &bytes)).await
}

/// As [`result_line`].
pub(super) async fn line(kind: MessageDescriptor, bytes: Bytes) -> Result<Vec<u8>, Status> {
    convert(bytes.len(), move || result_line(&kind, &bytes)).await
}

/// The number of elements of all arrays in a text, which need not be valid.
fn array_elements(text: &[u8]) -> usize {
    // The open brackets and braces, and the last character outside strings that is no space.
    let (mut open, mut last) = (Vec::new(), 0);
    let (mut count, mut rest) = (0, text.iter().copied());
    while let Some(byte) = rest.find(|byte| !byte.is_ascii_whitespace()) {
        let is_next = last == b'[' || (last == b',' && open.last() == Some(&b'['));
        count += usize::from(is_next && byte != b']');
        match byte {
            b'[' | b'{' => open.push(byte),
            b']' | b'}' => drop(open.pop()),
            b'"' => {
                while rest.find(|byte| matches!(byte, b'"' | b'\\')) == Some(b'\\') {
                    rest.next();
                }
            }
            _ => {}
        }
        last = byte;
    }
    count
}

/// Converts the first JSON value of a text to a message; without a value, to an empty one.
///
/// # Errors
/// The value is not a message of this kind.
fn to_message(kind: MessageDescriptor, text: &[u8]) -> Result<Bytes, Status> {
    if text.iter().all(u8::is_ascii_whitespace) {
        return Ok(Bytes::new());
    }
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let mut value = Deserializer::from_slice(text);
    let message = DynamicMessage::deserialize_with_options(kind, &mut value, &options);
    let message = message.map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(message.encode_to_vec().into())
}

/// Converts a message to JSON.
///
/// # Errors
/// The bytes are not a message of this kind, which is a bug.
fn from_message(kind: &MessageDescriptor, message: &[u8]) -> Result<Vec<u8>, Status> {
    enclosed("", kind, message, "")
}

/// A response in a stream.
///
/// # Errors
/// As [`from_message`].
fn result_line(kind: &MessageDescriptor, message: &[u8]) -> Result<Vec<u8>, Status> {
    enclosed("{\"result\":", kind, message, "}\n")
}

fn enclosed(
    before: &str,
    kind: &MessageDescriptor,
    message: &[u8],
    after: &str,
) -> Result<Vec<u8>, Status> {
    // Room for large values in base64, so that they are not copied again.
    let mut text = Vec::with_capacity(message.len() / 2 * 3 + 256);
    text.extend_from_slice(before.as_bytes());
    let defect = || Status::internal(format!("the answer is no {}", kind.name()));
    answer::write(kind, message, &mut text).ok_or_else(defect)?;
    text.extend_from_slice(after.as_bytes());
    Ok(text)
}

/// The error of a call.
pub(super) fn error(status: &Status) -> Vec<u8> {
    error_value(status).to_string().into_bytes()
}

/// The error that ends a stream.
pub(super) fn error_line(status: &Status) -> Vec<u8> {
    let line = serde_json::json!({ "error": error_value(status) });
    format!("{line}\n").into_bytes()
}

fn error_value(status: &Status) -> serde_json::Value {
    serde_json::json!({ "code": status.code() as i32, "message": status.message() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::{descriptors, etcdserverpb as wire, mvccpb};

    fn kind(name: &str) -> MessageDescriptor {
        descriptors().get_message_by_name(name).unwrap()
    }

    #[test]
    fn requests_are_read_by_either_name_of_a_field() {
        let text = br#"{"key":"YQ==","range_end":"Yg==","sortTarget":"MOD","limit":"3",
            "sort_order":1,"revision":4,"unknown":{"a":[1]},"keys_only":true} {"ignored":1}"#;
        let bytes = to_message(kind("etcdserverpb.RangeRequest"), text).unwrap();
        let request = wire::RangeRequest::decode(bytes).unwrap();
        assert_eq!((&request.key[..], &request.range_end[..]), (&b"a"[..], &b"b"[..]));
        assert_eq!((request.limit, request.revision, request.keys_only), (3, 4, true));
        assert_eq!((request.sort_order, request.sort_target), (1, 3));
        let text = br#"{"ID":"7","TTL":5}"#;
        let bytes = to_message(kind("etcdserverpb.LeaseGrantRequest"), text).unwrap();
        let request = wire::LeaseGrantRequest::decode(bytes).unwrap();
        assert_eq!((request.id, request.ttl), (7, 5));
        assert_eq!(to_message(kind("etcdserverpb.RangeRequest"), b" \n").unwrap(), Bytes::new());
    }

    #[test]
    fn nonsense_is_an_invalid_argument() {
        for text in [&b"{"[..], b"[]", b"{\"key\":5}", b"{\"key\":\"?\"}", b"{\"limit\":\"x\"}"] {
            let error = to_message(kind("etcdserverpb.RangeRequest"), text).unwrap_err();
            assert_eq!(error.code(), tonic::Code::InvalidArgument, "{error}");
        }
    }

    #[test]
    fn answers_have_etcds_names_and_leave_out_what_is_empty() {
        let kv = mvccpb::KeyValue { key: "a".into(), mod_revision: 5, ..Default::default() };
        let header = wire::ResponseHeader { cluster_id: u64::MAX, ..Default::default() };
        let response = wire::RangeResponse {
            header: Some(header),
            kvs: vec![kv],
            count: 1,
            ..Default::default()
        };
        let bytes = Bytes::from(response.encode_to_vec());
        let text = from_message(&kind("etcdserverpb.RangeResponse"), &bytes).unwrap();
        assert_eq!(
            String::from_utf8(text).unwrap(),
            "{\"header\":{\"cluster_id\":\"18446744073709551615\"},\
             \"kvs\":[{\"key\":\"YQ==\",\"mod_revision\":\"5\"}],\"count\":\"1\"}"
        );
        let event = mvccpb::Event { r#type: 1, ..Default::default() };
        let bytes = Bytes::from(event.encode_to_vec());
        let text = result_line(&kind("mvccpb.Event"), &bytes).unwrap();
        assert_eq!(text, b"{\"result\":{\"type\":\"DELETE\"}}\n");
    }

    #[test]
    fn only_the_elements_of_arrays_count() {
        let text =
            br#"{"a":[ ],"b":[1, {"c":2,"d":[[],"e,[\\\",f"]}, null],"g":"[1,2]\\","h":[3]}"#;
        assert_eq!(array_elements(text), 6);
    }

    #[test]
    fn errors_have_their_number_and_text() {
        let status = Status::not_found("gone");
        assert_eq!(error(&status), b"{\"code\":5,\"message\":\"gone\"}");
        assert_eq!(error_line(&status), b"{\"error\":{\"code\":5,\"message\":\"gone\"}}\n");
    }

    #[test]
    fn fuzz_json() {
        use super::super::values::{Value, Values};
        let sample =
            br#"{"compare":[{"key":"YQ==","target":"MOD","mod_revision":"3"}],"x":[1.5,"\u00e9"],
        "success":[{"request_txn":{"failure":[{"requestRange":{"limit":2,"keys_only":true}}]}}]}"#;
        let kind = kind("etcdserverpb.TxnRequest");
        quorate_fuzz::fuzz(5, &[sample], |input| {
            let mut values = Values::default();
            for piece in input.chunks(50) {
                values.push(piece);
                if matches!(values.next(1000), Value::TooLong | Value::Nonsense) {
                    break;
                }
            }
            assert!(array_elements(input) <= input.len());
            to_message(kind.clone(), input).is_ok()
        });
    }
}
