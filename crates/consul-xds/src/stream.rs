//! Carries a [`Session`] on gRPC's stream `StreamAggregatedResources`.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use futures_util::future::BoxFuture;
use futures_util::stream::try_unfold;
use http_body_util::BodyExt as _;
use quorate_consul_catalog::refusal::Refusal;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::server::Grpc;
use tonic::{Status, Streaming};
use tonic_prost::ProstCodec;

use crate::messages::discovery::{DiscoveryRequest, DiscoveryResponse};
use crate::resources::Resources;
use crate::session::{Rejection, Session};

const METHOD: &str =
    "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources";
/// Envoy's first request lists its extensions, in about a tenth of this.
const REQUEST_BYTES_MAX: usize = 512 << 10;
/// A stream must name its proxy within this time.
const FIRST_REQUEST_WAIT_MAX: Duration = Duration::from_secs(10);
/// Envoy tries a rejected resource again only when it gets it again. The first pause is short, since
/// a listener can wait for the port of a listener that the same response has removed.
const REPEAT_PAUSE_MIN: Duration = Duration::from_millis(100);
/// The pause doubles up to this.
const REPEAT_PAUSE_MAX: Duration = Duration::from_secs(5);
/// How often Envoy reads its files, in case they were overwritten in place.
const FILES_INTERVAL: Duration = Duration::from_secs(60);

/// The agent's side of a stream.
pub trait ResourceSource: Send + Sync {
    /// Keeps `resources` current for a proxy. Ends only with the reason to close the stream.
    /// `rejections` says what Envoy rejects at present, and why.
    fn follow(
        &self,
        proxy_id: String,
        resources: watch::Sender<Resources>,
        rejections: watch::Receiver<Option<String>>,
    ) -> BoxFuture<'static, Refusal>;
}

/// Answers a request to a port for gRPC. The body of the response drives the stream, so dropping it
/// ends all work.
pub async fn answer(request: Request<Body>, source: Arc<dyn ResourceSource>) -> Response<Body> {
    let (mut head, body) = call(request, source).await.into_parts();
    restore_spaces(&mut head.headers);
    let body = body.map_frame(|mut frame| {
        if let Some(trailers) = frame.trailers_mut() {
            restore_spaces(trailers);
        }
        frame
    });
    Response::from_parts(head, Body::new(body))
}

/// tonic escapes the spaces in an error, which gRPC does not require. Envoy logs the text as it is.
fn restore_spaces(headers: &mut HeaderMap) {
    if let Some(message) = headers.get_mut("grpc-message")
        && let Ok(text) = message.to_str()
        && let Ok(readable) = HeaderValue::from_str(text.replace("%20", " ").trim())
    {
        *message = readable;
    }
}

async fn call(request: Request<Body>, source: Arc<dyn ResourceSource>) -> Response<Body> {
    if request.uri().path() != METHOD {
        let text = "Quorate serves only StreamAggregatedResources of xDS v3, not incremental xDS or \
                    Consul's own gRPC services: start Envoy with Quorate's `consul connect envoy`";
        return Status::unimplemented(text).into_http();
    }
    let service = tower::service_fn(move |request: tonic::Request<Streaming<DiscoveryRequest>>| {
        let source = Arc::clone(&source);
        async move {
            let stream = Stream::open(request.into_inner(), &*source).await?;
            Ok::<_, Status>(tonic::Response::new(try_unfold(stream, |mut stream| async move {
                let response = stream.next_response().await?;
                Ok::<_, Status>(response.map(|response| (response, stream)))
            })))
        }
    });
    let codec = ProstCodec::<DiscoveryResponse, DiscoveryRequest>::default();
    let mut grpc = Grpc::new(codec).max_decoding_message_size(REQUEST_BYTES_MAX);
    grpc.streaming(service, request).await.map(Body::new)
}

struct Stream {
    proxy_id: String,
    requests: Streaming<DiscoveryRequest>,
    session: Session,
    resources: watch::Receiver<Resources>,
    following: BoxFuture<'static, Refusal>,
    rejections: watch::Sender<Option<String>>,
    repeat_at: Option<Instant>,
    repeat_pause: Duration,
    renew_files_at: Instant,
}

impl Stream {
    async fn open(
        mut requests: Streaming<DiscoveryRequest>,
        source: &dyn ResourceSource,
    ) -> Result<Self, Status> {
        let unnamed =
            || Status::invalid_argument("the first request must have the proxy's ID as node.id");
        let first = timeout(FIRST_REQUEST_WAIT_MAX, requests.message()).await;
        let mut first = first.map_err(|_| unnamed())??.ok_or_else(unnamed)?;
        let proxy_id = first.node.take().filter(|node| !node.id.is_empty()).ok_or_else(unnamed)?.id;
        let (sender, resources) = watch::channel(Resources::default());
        let rejections = watch::Sender::new(None);
        let following = source.follow(proxy_id.clone(), sender, rejections.subscribe());
        let mut stream = Self {
            proxy_id,
            requests,
            session: Session::default(),
            resources,
            following,
            rejections,
            repeat_at: None,
            repeat_pause: REPEAT_PAUSE_MIN,
            renew_files_at: Instant::now() + FILES_INTERVAL,
        };
        stream.receive(first)?;
        Ok(stream)
    }

    /// `None` once Envoy has closed its side.
    async fn next_response(&mut self) -> Result<Option<DiscoveryResponse>, Status> {
        loop {
            let response = self.session.respond(&self.resources.borrow_and_update());
            self.note_rejections();
            if response.is_some() {
                return Ok(response);
            }
            let repeat_at = self.repeat_at;
            tokio::select! {
                // A flood of requests must not put off the loss of rights.
                biased;
                refusal = &mut self.following => return Err(status_of(refusal)),
                Ok(()) = self.resources.changed() => {}
                () = sleep_until(repeat_at.unwrap_or_else(Instant::now)), if repeat_at.is_some() => {
                    self.repeat_pause = REPEAT_PAUSE_MAX.min(self.repeat_pause * 2);
                    self.repeat_at = Some(Instant::now() + self.repeat_pause);
                    self.session.repeat_rejected();
                }
                () = sleep_until(self.renew_files_at), if self.session.has_files() => {
                    self.renew_files_at = Instant::now() + FILES_INTERVAL;
                    self.session.renew_files();
                }
                request = self.requests.message() => match request? {
                    Some(request) => self.receive(request)?,
                    None => return Ok(None),
                },
            }
            // Requests that arrive in one frame would otherwise keep the thread.
            tokio::task::yield_now().await;
        }
    }

    fn receive(&mut self, request: DiscoveryRequest) -> Result<(), Status> {
        match self.session.receive(request) {
            Ok(None) => {}
            Ok(Some(Rejection { kind, reason })) => {
                tracing::warn!(
                    proxy = self.proxy_id,
                    ?kind,
                    reason,
                    "Envoy rejected its configuration"
                );
            }
            Err(violation) => return Err(Status::invalid_argument(violation.to_string())),
        }
        Ok(())
    }

    fn note_rejections(&mut self) {
        let summary = self.session.summary_of_rejections();
        if summary.is_some() {
            self.repeat_at.get_or_insert(Instant::now() + self.repeat_pause);
        } else {
            (self.repeat_at, self.repeat_pause) = (None, REPEAT_PAUSE_MIN);
        }
        if *self.rejections.borrow() != summary {
            self.rejections.send_replace(summary);
        }
    }
}

fn status_of(Refusal { status, text }: Refusal) -> Status {
    match status {
        StatusCode::FORBIDDEN => Status::permission_denied(text),
        StatusCode::NOT_FOUND => Status::not_found(text),
        StatusCode::BAD_REQUEST => Status::invalid_argument(text),
        StatusCode::TOO_MANY_REQUESTS => Status::resource_exhausted(text),
        _ => Status::unavailable(text),
    }
}
