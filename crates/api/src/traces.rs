//! Traces of gRPC requests, as spans of OpenTelemetry. Each request has a span with the names and
//! attributes that etcd's have, and a child for each of its stages (`quorate_store_service::stages`).
//!
//! A write has the stages `replicating`, `waiting for earlier commands` and `applying`. A read has
//! `confirming the leader` and `reading`.

use std::sync::Arc;

use axum::body::Body;
use opentelemetry::propagation::{Extractor, TextMapPropagator};
use opentelemetry::trace::{
    SpanKind, Status as SpanStatus, TraceContextExt, Tracer, TracerProvider,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{SdkTracer, SdkTracerProvider};
use quorate_net::socket::Address;
use quorate_store_service::stages::StageTracer;
use tonic::codegen::http::{HeaderMap, Request};
use tonic::{Code, Status};

/// The address at which a client's connection arrived, if it is known. A server that adds it to the
/// extensions of its requests has it in their spans.
#[derive(Clone, Debug)]
pub struct ServedAt(pub Option<Address>);

/// Creates the spans of requests. Cheap to clone.
#[derive(Clone, Debug)]
pub struct RequestTracer(Arc<SdkTracer>);

/// The span of a request in progress. If it is dropped before [`end`](Self::end), the client has
/// cancelled the request.
pub(crate) struct RequestSpan {
    context: Context,
    has_ended: bool,
}

impl RequestTracer {
    /// Sends the spans to this provider, which decides about sampling.
    pub fn new(provider: &SdkTracerProvider) -> Self {
        Self(Arc::new(provider.tracer("quorate")))
    }

    /// Begins the span of a request. Its parent is that of the header `traceparent`, if there is one.
    pub(crate) fn begin(&self, request: &Request<Body>) -> RequestSpan {
        let parent = TraceContextPropagator::new()
            .extract_with_context(&Context::new(), &Headers(request.headers()));
        let method = request.uri().path().trim_start_matches('/').to_owned();
        let mut attributes = vec![
            KeyValue::new("rpc.system.name", "grpc"),
            KeyValue::new("rpc.method", method.clone()),
        ];
        if let Some(ServedAt(Some(address))) = request.extensions().get() {
            attributes.extend(address_attributes(address));
        }
        let span = self.0.span_builder(method).with_kind(SpanKind::Server);
        let span = span.with_attributes(attributes).start_with_context(&*self.0, &parent);
        let context = parent.with_span(span).with_value(StageTracer(Arc::clone(&self.0)));
        RequestSpan { context, has_ended: false }
    }
}

fn address_attributes(address: &Address) -> Vec<KeyValue> {
    match address {
        Address::Tcp(address) => vec![
            KeyValue::new("server.address", address.ip().to_string()),
            KeyValue::new("server.port", i64::from(address.port())),
        ],
        Address::Unix(path) => vec![KeyValue::new("server.address", path.display().to_string())],
    }
}

impl RequestSpan {
    /// The context in which the request must run, so that its stages find the span.
    pub(crate) fn context(&self) -> Context {
        self.context.clone()
    }

    /// Ends the span with the status of the request. Only the first call has an effect.
    pub(crate) fn end(&mut self, status: &Status) {
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        let span = self.context.span();
        span.set_attribute(KeyValue::new("rpc.response.status_code", name_of(status.code())));
        if is_of_server(status.code()) {
            span.set_status(SpanStatus::error(status.message().to_owned()));
        }
        span.end();
    }
}

impl Drop for RequestSpan {
    fn drop(&mut self) {
        self.end(&Status::cancelled(""));
    }
}

/// Whether the server is at fault, by OpenTelemetry's conventions for gRPC.
fn is_of_server(code: Code) -> bool {
    matches!(
        code,
        Code::Unknown
            | Code::DeadlineExceeded
            | Code::Unimplemented
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
    )
}

/// The name of a status code in gRPC's specification.
fn name_of(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

/// The headers of a request, as the source of its trace.
struct Headers<'a>(&'a HeaderMap);

impl Extractor for Headers<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.to_str().ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(|name| name.as_str()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::{Duration, Instant};

    use opentelemetry::trace::{FutureExt, SpanId, TraceId};
    use opentelemetry_sdk::error::OTelSdkResult;
    use opentelemetry_sdk::trace::{SpanData, SpanExporter};
    use quorate_store_service::stages::add_stages;

    use super::*;

    /// The header of a sampled request, from the W3C's recommendation.
    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    /// The SDK's own exporter for tests needs features that the program does not have.
    #[derive(Debug)]
    struct ToChannel(mpsc::Sender<Vec<SpanData>>);

    impl SpanExporter for ToChannel {
        async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
            self.0.send(batch).expect("the test still listens");
            Ok(())
        }
    }

    async fn spans_of(status: Option<Status>) -> Vec<SpanData> {
        let (sender, batches) = mpsc::channel();
        let provider = SdkTracerProvider::builder().with_simple_exporter(ToChannel(sender)).build();
        let address = Address::Unix(std::path::Path::new("socket").into());
        let request = Request::builder().uri("/etcdserverpb.KV/Put").header("traceparent", PARENT);
        let request = request.extension(ServedAt(Some(address))).body(Body::empty());
        let mut span = RequestTracer::new(&provider).begin(&request.expect("a request"));
        let ended = Instant::now();
        let began = ended - Duration::from_millis(5);
        let stages = [("replicating", began), ("applying", ended)];
        async { add_stages(began, &stages) }.with_context(span.context()).await;
        if let Some(status) = status {
            span.end(&status);
        }
        drop(span);
        // Outside a request, there is no span for stages.
        add_stages(began, &stages);
        batches.try_iter().flatten().collect()
    }

    #[tokio::test]
    async fn a_request_has_a_span_with_its_stages_in_the_trace_of_its_client() {
        let spans = spans_of(Some(Status::unavailable("no leader"))).await;
        let [replicating, applying, request] = &spans[..] else { panic!("{spans:?}") };
        assert_eq!(
            (&*request.name, &request.span_kind),
            ("etcdserverpb.KV/Put", &SpanKind::Server)
        );
        assert_eq!(request.parent_span_id, SpanId::from_hex("b7ad6b7169203331").expect("an ID"));
        assert_eq!(request.status, SpanStatus::error("no leader"));
        let attributes: Vec<_> = request
            .attributes
            .iter()
            .map(|attribute| format!("{}={}", attribute.key, attribute.value))
            .collect();
        let expected = [
            "rpc.system.name=grpc",
            "rpc.method=etcdserverpb.KV/Put",
            "server.address=socket",
            "rpc.response.status_code=UNAVAILABLE",
        ];
        assert_eq!(attributes, expected);
        let trace = TraceId::from_hex("0af7651916cd43dd8448eb211c80319c").expect("an ID");
        for (span, name, ms) in [(replicating, "replicating", 0), (applying, "applying", 5)] {
            assert_eq!((&*span.name, span.span_context.trace_id()), (name, trace));
            assert_eq!(span.parent_span_id, request.span_context.span_id());
            let took = span.end_time.duration_since(span.start_time).expect("it ends later");
            assert_eq!(took, Duration::from_millis(ms));
        }
    }

    #[tokio::test]
    async fn the_span_of_a_dropped_request_ends_as_cancelled() {
        let spans = spans_of(None).await;
        let request = spans.last().expect("a span");
        assert_eq!(request.status, SpanStatus::Unset);
        let code = request.attributes.last().expect("a status code");
        assert_eq!(code.value.as_str(), "CANCELLED");
    }
}
