//! Counts and traces the calls of gRPC clients. It wraps all services, because the status of a call
//! is in the trailers, which no service sees.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use http_body::{Frame, SizeHint};
use opentelemetry::trace::FutureExt;
use quorate_store_service::CertificateName;
use quorate_store_service::admission::{RequestBudget, RequestBytes};
use quorate_store_service::metrics::{Call, Metrics};
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{BoxFuture, Service};
use tonic::{Code, Status};

use super::direct::{DirectCalls, DirectRequest, Peeked, success};
use super::lists::ListLimit;
use super::transport_errors::{Deadline, within};
use crate::traces::{RequestSpan, RequestTracer, ServedAt};

/// All services of the client port, with metrics and traces of their calls. Cheap to clone.
#[derive(Clone)]
pub struct CountedServices {
    services: Router,
    direct: Option<Arc<DirectCalls>>,
    metrics: Arc<Metrics>,
    tracer: Option<RequestTracer>,
    /// That of the services, if they came with direct calls.
    budget: RequestBudget,
}

impl CountedServices {
    /// Counts the calls of `services` in `metrics`.
    pub fn new(services: Router, metrics: Arc<Metrics>) -> Self {
        Self { services, direct: None, metrics, tracer: None, budget: RequestBudget::default() }
    }

    /// Also traces the calls.
    #[must_use]
    pub fn traced(self, tracer: Option<RequestTracer>) -> Self {
        Self { tracer, ..self }
    }

    /// Lets [`serve`](Self::serve) answer frequent calls without the router, unless calls are traced.
    #[must_use]
    pub fn with_direct_calls(self, direct: DirectCalls) -> Self {
        Self { budget: direct.budget.clone(), direct: Some(Arc::new(direct)), ..self }
    }

    /// The limit of the services for lists; the default if they did not come with direct calls.
    pub(crate) fn list_limit(&self) -> ListLimit {
        let limits = self.direct.as_ref().map(|direct| direct.kv.gate.info().limits.kv);
        ListLimit::of(&limits.unwrap_or_default())
    }

    /// Starts to count the bytes of a request that is converted to a call.
    pub(crate) fn request_bytes(&self) -> RequestBytes {
        self.budget.begin()
    }

    /// Answers a gRPC request from a client's connection, within the client's deadline.
    pub async fn serve(
        &self,
        request: Request<Body>,
        served_at: &ServedAt,
        certificate: &CertificateName,
    ) -> Response<Body> {
        let deadline = Deadline::of(request.headers());
        let mut request = request.map(Peeked::new);
        if let (Some(direct), None) = (&self.direct, &self.tracer) {
            let read = within(deadline, pin!(DirectRequest::read(&mut request))).await;
            if let Ok(Some((message, bytes))) = read {
                let call = self.metrics.grpc.begin(request.uri().path());
                call.received(bytes);
                let answer = pin!(direct.answer(request.map(drop), certificate, message));
                return end_direct_call(call, within(deadline, answer).await.flatten());
            }
        }
        let extensions = request.extensions_mut();
        extensions.insert(served_at.clone());
        extensions.insert(certificate.clone());
        if let Some(deadline) = deadline {
            extensions.insert(deadline);
        }
        let Ok(response) = self.clone().call(request.map(Body::new)).await;
        response
    }
}

fn end_direct_call(mut call: Call, answer: Result<Bytes, Status>) -> Response<Body> {
    match answer {
        Ok(message) => {
            call.sent(message.len());
            call.end(Code::Ok.into());
            success(message)
        }
        Err(status) => {
            call.end(status.code().into());
            status.into_http()
        }
    }
}

/// What is known of a call in progress.
struct Record {
    call: Call,
    span: Option<RequestSpan>,
}

impl Record {
    fn end(&mut self, status: &Status) {
        self.call.end(status.code().into());
        if let Some(span) = &mut self.span {
            span.end(status);
        }
    }
}

impl Service<Request<Body>> for CountedServices {
    type Response = Response<Body>;
    type Error = !;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        // A router is always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let call = self.metrics.grpc.begin(request.uri().path());
        let received_bytes = call.received_bytes();
        let span = self.tracer.as_ref().map(|tracer| tracer.begin(&request));
        let mut record = Record { call, span };
        let count_request = move |frame: &FrameResult| {
            received_bytes.inc_by(data_bytes(frame) as u64);
        };
        let request = request.map(|body| Body::new(Observed { body, observe: count_request }));
        let response = self.services.call(request);
        Box::pin(async move {
            let response = match &record.span {
                Some(span) => response.with_context(span.context()).await?,
                None => response.await?,
            };
            // A call that fails at once has its status in the headers.
            if let Some(status) = Status::from_header_map(response.headers()) {
                record.end(&status);
                return Ok(response);
            }
            let count_response = move |frame: &FrameResult| {
                record.call.sent(data_bytes(frame));
                let unknown = || Status::unknown("");
                match frame.as_ref().map(Frame::trailers_ref) {
                    Ok(None) => {}
                    Ok(Some(trailers)) => {
                        record.end(&Status::from_header_map(trailers).unwrap_or_else(unknown));
                    }
                    Err(_) => record.end(&unknown()),
                }
            };
            Ok(response.map(|body| Body::new(Observed { body, observe: count_response })))
        })
    }
}

type FrameResult = Result<Frame<Bytes>, axum::Error>;

fn data_bytes(frame: &FrameResult) -> usize {
    frame.as_ref().ok().and_then(Frame::data_ref).map_or(0, Bytes::len)
}

/// A body that shows each of its frames to `observe`.
struct Observed<F> {
    body: Body,
    observe: F,
}

impl<F: FnMut(&FrameResult) + Unpin> HttpBody for Observed<F> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<FrameResult>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(frame) = &frame {
            (self.observe)(frame);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
