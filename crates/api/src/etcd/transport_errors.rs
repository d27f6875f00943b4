//! Wraps each service, so that its transport behaves as Go's gRPC library, which etcd uses. Errors
//! of the transport get the wording that etcd's clients know: the transport itself refuses messages
//! that are too long, and gives up a request at the client's deadline.

use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_kv::KvError;
use quorate_store_service::admission::RequestBudget;
use tokio::time::{Instant, timeout_at};
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;
use tonic::{Code, Status};

use super::error::to_status;
use super::messages::{MessageLimits, prepare};

/// The header with the client's timeout: digits, and a letter for the unit.
pub(crate) const TIMEOUT_HEADER: &str = "grpc-timeout";
/// Most digits that the protocol allows in it.
const TIMEOUT_DIGITS_MAX: usize = 8;

/// Go's text for a deadline that has passed.
const DEADLINE_TEXT: &str = "context deadline exceeded";

/// When the client of a request stops waiting.
#[derive(Clone, Copy)]
pub(crate) struct Deadline(pub(crate) Instant);

impl Deadline {
    /// For a request that arrives now. An invalid header is ignored, as by tonic.
    pub(super) fn of(headers: &http::HeaderMap) -> Option<Self> {
        let patience = parse_timeout(headers.get(TIMEOUT_HEADER)?.to_str().ok()?)?;
        Some(Self(Instant::now() + patience))
    }
}

/// Gives up the work at the deadline, if there is one. The work is pinned by the caller, so that
/// this future stays small.
pub(crate) async fn within<T>(
    deadline: Option<Deadline>,
    work: impl Future<Output = T> + Unpin,
) -> Result<T, Status> {
    let Some(Deadline(at)) = deadline else { return Ok(work.await) };
    timeout_at(at, work).await.map_err(|_elapsed| Status::deadline_exceeded(DEADLINE_TEXT))
}

/// Parses a timeout in the protocol's notation: "100m" is a tenth of a second.
pub(crate) fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.len() > TIMEOUT_DIGITS_MAX {
        return None;
    }
    let amount = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(amount * 60 * 60)),
        "M" => Some(Duration::from_secs(amount * 60)),
        "S" => Some(Duration::from_secs(amount)),
        "m" => Some(Duration::from_millis(amount)),
        "u" => Some(Duration::from_micros(amount)),
        "n" => Some(Duration::from_nanos(amount)),
        _ => None,
    }
}

/// A service whose requests may be compressed, and whose transport errors have etcd's wording.
#[derive(Clone)]
pub(super) struct InEtcdWords<S> {
    service: S,
    limits: MessageLimits,
    budget: RequestBudget,
}

impl<S> InEtcdWords<S> {
    pub(super) fn new(service: S, limits: MessageLimits, budget: &RequestBudget) -> Self {
        Self { service, limits, budget: budget.clone() }
    }
}

impl<S: NamedService> NamedService for InEtcdWords<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for InEtcdWords<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = !>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = !;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let deadline = request.extensions().get::<Deadline>().copied();
        let bytes = self.budget.begin();
        let request = match prepare(request, bytes.clone(), self.limits) {
            Ok(mut request) => {
                request.extensions_mut().insert(bytes.clone());
                request
            }
            Err(status) => return Box::pin(async move { Ok(status.into_http()) }),
        };
        let answer = self.service.call(request);
        Box::pin(async move {
            // The request counts until it is answered.
            let _bytes = bytes;
            let response = match within(deadline, pin!(answer)).await {
                Ok(answer) => answer?,
                Err(late) => return Ok(late.into_http()),
            };
            // Only a call that fails at once has its status in the headers.
            let refused = Status::from_header_map(response.headers()).as_ref().and_then(reword);
            Ok(refused.map_or(response, Status::into_http))
        })
    }
}

/// Gives an error in a stream of requests etcd's wording.
pub(super) fn in_etcd_words(status: Status) -> Status {
    reword(&status).unwrap_or(status)
}

/// The error in etcd's words, if they differ.
fn reword(status: &Status) -> Option<Status> {
    reword_too_large(status).or_else(|| reword_too_deep(status))
}

/// The decoder's limit of nested transactions is below the depth that etcd's limit of operations
/// allows. Both are refused with the same error.
fn reword_too_deep(status: &Status) -> Option<Status> {
    const DECODERS_TEXT: &str = "recursion limit reached";
    let too_deep = status.code() == Code::Internal && status.message().ends_with(DECODERS_TEXT);
    too_deep.then(|| to_status(KvError::TooManyOperations))
}

fn reword_too_large(status: &Status) -> Option<Status> {
    const TONICS_TEXT: &str = "Error, decoded message length too large: found ";
    if status.code() != Code::OutOfRange {
        return None;
    }
    let (found, rest) = status.message().strip_prefix(TONICS_TEXT)?.split_once(' ')?;
    let limit = rest.strip_prefix("bytes, the limit is: ")?.strip_suffix(" bytes")?;
    Some(Status::resource_exhausted(format!(
        "grpc: received message larger than max ({found} vs. {limit})"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TONICS: &str =
        "Error, decoded message length too large: found 99 bytes, the limit is: 9 bytes";

    #[test]
    fn a_message_that_is_too_long_is_refused_in_gos_words() {
        let ours = reword(&Status::out_of_range(TONICS)).unwrap();
        assert_eq!(ours.code(), Code::ResourceExhausted);
        assert_eq!(ours.message(), "grpc: received message larger than max (99 vs. 9)");
    }

    #[test]
    fn a_timeout_is_read_as_the_protocol_writes_it() {
        let read = [
            ("1H", Duration::from_secs(3600)),
            ("2M", Duration::from_secs(120)),
            ("3S", Duration::from_secs(3)),
            ("99999999m", Duration::from_millis(99_999_999)),
            ("5u", Duration::from_micros(5)),
            ("6n", Duration::from_nanos(6)),
        ];
        for (text, patience) in read {
            assert_eq!(parse_timeout(text), Some(patience), "{text}");
        }
        for text in ["", "S", "5", "5x", "100000000m", "-1S", "1\u{b5}"] {
            assert_eq!(parse_timeout(text), None, "{text}");
        }
    }

    /// What the decoder says is held against the decoder itself, so that another version's words
    /// are noticed.
    #[test]
    fn transactions_too_deep_for_the_decoder_are_too_many_operations() {
        use crate::proto::etcdserverpb as wire;
        use prost::Message;
        let deeper = |inner, _| wire::TxnRequest {
            success: vec![wire::RequestOp {
                request: Some(wire::request_op::Request::RequestTxn(inner)),
            }],
            ..Default::default()
        };
        let bytes = (0..60).fold(wire::TxnRequest::default(), deeper).encode_to_vec();
        let error = wire::TxnRequest::decode(&bytes[..]).unwrap_err();
        // tonic's own words around it.
        let ours = reword(&Status::internal(error.to_string())).unwrap();
        assert_eq!(ours.code(), Code::InvalidArgument);
        assert_eq!(ours.message(), "etcdserver: too many operations in txn request");
    }

    #[test]
    fn other_errors_stay_as_they_are() {
        assert!(reword(&Status::out_of_range("etcdserver: mvcc: odd")).is_none());
        assert!(reword(&Status::internal(TONICS)).is_none());
    }
}
