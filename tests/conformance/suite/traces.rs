//! Traces of requests, sent to a collector in this process.

use std::sync::{Arc, Mutex};

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use testkit::cluster::{Cluster, put};
use testkit::process::{free_port, until};
use tokio::net::TcpListener;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

/// The trace and the span of a sampled client.
const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const PARENT: &str = "b7ad6b7169203331";

/// A collector that stores what it receives.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<ExportTraceServiceRequest>>>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.0.lock().expect("no panic").push(request.into_inner());
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    /// Serves until the test ends. Returns the address.
    async fn start(&self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let service = TraceServiceServer::new(self.clone());
        let incoming = TcpIncoming::from(listener);
        tokio::spawn(Server::builder().add_service(service).serve_with_incoming(incoming));
        address
    }

    fn spans(&self) -> Vec<Span> {
        let received = self.0.lock().expect("no panic");
        let of_resources = received.iter().flat_map(|request| &request.resource_spans);
        let of_scopes = of_resources.flat_map(|resource| &resource.scope_spans);
        of_scopes.flat_map(|scope| scope.spans.clone()).collect()
    }
}

/// The attributes as `key=value`.
fn texts(attributes: &[KeyValue]) -> Vec<String> {
    let text = |attribute: &KeyValue| {
        let value = match attribute.value.as_ref().and_then(|value| value.value.as_ref()) {
            Some(Value::StringValue(text)) => text.clone(),
            Some(Value::IntValue(number)) => number.to_string(),
            other => format!("{other:?}"),
        };
        format!("{}={value}", attribute.key)
    };
    attributes.iter().map(text).collect()
}

/// Sends a put whose client is in a trace.
async fn traced_put(cluster: &Cluster, is_sampled: bool) {
    let flags = if is_sampled { "01" } else { "00" };
    let header = format!("00-{TRACE}-{PARENT}-{flags}").parse().expect("text");
    let mut request = Request::new(put("key".to_owned(), "value".to_owned()));
    request.metadata_mut().insert("traceparent", header);
    cluster.kv(0).put(request).await.expect("it leads");
}

#[tokio::test]
async fn a_sampled_request_has_the_spans_that_etcds_users_expect() {
    let collector = Collector::default();
    let mut cluster = Cluster::prepare(1, &[]);
    let address = format!("--distributed-tracing-address={}", collector.start().await);
    let flags = ["--enable-distributed-tracing", "--distributed-tracing-instance-id=m0", &address];
    cluster.start_member_with(0, &flags.map(str::to_owned));
    cluster.leader().await;
    // By default, only the client decides.
    cluster.put(0, "key", "value").await;
    traced_put(&cluster, false).await;
    traced_put(&cluster, true).await;
    // A stopping member does not wait for the next batch.
    assert_eq!(cluster.stop(0).await, Some(0));

    let spans = collector.spans();
    let is_request = |span: &&Span| span.name == "etcdserverpb.KV/Put";
    let request = spans.iter().find(is_request).unwrap_or_else(|| panic!("{spans:?}"));
    assert_eq!(
        (&*hex::encode(&request.trace_id), &*hex::encode(&request.parent_span_id)),
        (TRACE, PARENT)
    );
    let attributes = texts(&request.attributes);
    let expected = [
        "rpc.system.name=grpc".to_owned(),
        "rpc.method=etcdserverpb.KV/Put".to_owned(),
        "server.address=127.0.0.1".to_owned(),
        format!("server.port={}", cluster.client_address(0).trim_start_matches("127.0.0.1:")),
        "rpc.response.status_code=OK".to_owned(),
    ];
    assert_eq!(attributes, expected);
    let is_stage = |span: &&Span| span.parent_span_id == request.span_id;
    let stages: Vec<_> = spans.iter().filter(is_stage).map(|span| &*span.name).collect();
    assert_eq!(stages, ["replicating", "waiting for earlier commands", "applying"]);
    assert_eq!(spans.len(), 4, "{spans:?}");

    let received = collector.0.lock().expect("no panic");
    let resource = received[0].resource_spans[0].resource.as_ref().expect("a resource");
    let resource = texts(&resource.attributes);
    for attribute in ["service.name=etcd", "service.instance.id=m0"] {
        assert!(resource.iter().any(|known| known == attribute), "{resource:?}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_collector_that_is_down_costs_one_line_and_no_request() {
    /// More spans than fit into one message.
    const PUTS: usize = 400;
    let mut cluster = Cluster::prepare(1, &[]);
    let address = format!("--distributed-tracing-address=127.0.0.1:{}", free_port());
    let flags =
        ["--enable-distributed-tracing", "--distributed-tracing-sampling-rate=1000000", &address];
    cluster.start_member_with(0, &flags.map(str::to_owned));
    cluster.leader().await;
    let lines = |cluster: &Cluster| cluster.log(0).matches("cannot send traces").count();
    for _ in 0..PUTS {
        cluster.put(0, "key", "value").await;
    }
    until("the failure", async || lines(&cluster) > 0).await;
    for _ in 0..PUTS {
        cluster.put(0, "key", "value").await;
    }
    assert_eq!(cluster.stop(0).await, Some(0));
    assert_eq!(lines(&cluster), 1, "{}", cluster.log(0));
}
