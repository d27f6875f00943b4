//! The HTTP/1.1 pages of a member, on the ports for clients and for metrics.

use std::time::Duration;

use testkit::cluster::proto::etcdserverpb::RangeRequest;
use testkit::cluster::proto::etcdserverpb::kv_client::KvClient;
use testkit::cluster::{Cluster, put};
use testkit::http_client::{ask, get};
use testkit::process::{PATIENCE, free_port, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Code;
use tonic::codec::CompressionEncoding;

use crate::bad_input::QUICK;

const WELL: &str = r#"{"health":"true","reason":""}"#;

async fn one_member(flags: &[String]) -> Cluster {
    let mut cluster = Cluster::prepare(1, &[]);
    cluster.start_member_with(0, flags);
    cluster.leader().await;
    cluster
}

#[tokio::test]
async fn one_port_speaks_grpc_and_http() {
    let cluster = Cluster::start(1).await;
    let address = cluster.client_address(0);
    cluster.put(0, "a", "1").await;
    let answer = get(&address, "/health").await;
    assert_eq!((answer.status, answer.body.as_str()), (200, WELL));
    let answer = get(&address, "/version").await;
    assert_eq!(answer.header("content-type"), Some("application/json"));
    assert_eq!(answer.body, r#"{"etcdserver":"3.7.1","etcdcluster":"3.7.0","storage":"3.7.0"}"#);
    let answer = get(&address, "/debug/vars").await;
    assert_eq!(answer.status, 200);
    assert!(answer.body.contains("\"raft.status\""), "{}", answer.body);
    assert!(answer.body.contains("\"known\": 7"), "{}", answer.body);
    let json = |text: &str| serde_json::from_str::<serde_json::Value>(text).expect("JSON");
    let log = cluster.log(0);
    let first_line = json(log.lines().next().expect("a line"));
    assert_eq!(first_line["msg"], "starting quorate");
    assert!(first_line["commit"].is_string(), "{first_line}");
    let vars = json(&answer.body);
    assert_eq!(vars["cmdline"].as_array().map(Vec::len), Some(1), "arguments may be secret");
    assert_eq!(vars["raft.status"]["lead"], vars["raft.status"]["id"], "it leads alone");
    assert_eq!(vars["quorate.build"]["commit"], first_line["commit"]);
    let answer = get(&address, "/nowhere").await;
    assert_eq!((answer.status, answer.body.as_str()), (404, "404 page not found\n"));
    let answer = ask(&address, "POST", "/health", &[], "").await;
    assert_eq!((answer.status, answer.body.as_str()), (405, "Method Not Allowed\n"));
    assert_eq!(answer.header("allow"), Some("GET"));
}

#[tokio::test]
#[ignore = "slow"]
async fn health_checks_report_each_check() {
    let mut cluster = Cluster::start(3).await;
    let address = cluster.client_address(0);
    assert_eq!(get(&address, "/livez").await.body, "ok\n");
    assert_eq!(get(&address, "/livez?verbose").await.body, "[+]serializable_read ok\nok\n");
    assert_eq!(get(&address, "/readyz/linearizable_read").await.body, "ok\n");
    assert_eq!(get(&address, "/readyz/nothing").await.status, 404);
    assert_eq!(
        get(&address, "/readyz?verbose&exclude=data_corruption&exclude=unknown").await.body,
        "[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n"
    );

    cluster.kill(1);
    cluster.kill(2);
    until("the member to know of no leader", async || {
        get(&address, "/health").await.body.contains("RAFT NO LEADER")
    })
    .await;
    let answer = get(&address, "/health").await;
    let unwell = "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n";
    assert_eq!((answer.status, answer.body.as_str()), (503, unwell));
    // The process itself is alive and need not be restarted.
    assert_eq!(get(&address, "/health?serializable=true").await.body, WELL);
    assert_eq!(get(&address, "/livez").await.status, 200);
    let answer = get(&address, "/readyz").await;
    assert_eq!(answer.status, 503);
    let failed = "[-]linearizable_read failed: etcdserver: ";
    assert!(answer.body.contains(failed), "{}", answer.body);
    assert_eq!(get(&address, "/readyz?exclude=linearizable_read").await.status, 200);
}

#[tokio::test]
async fn http_and_metrics_can_have_their_own_ports() {
    let (http, metrics) = (free_port(), free_port());
    let cluster = one_member(&[
        format!("--listen-client-http-urls=http://127.0.0.1:{http}"),
        format!("--listen-metrics-urls=http://127.0.0.1:{metrics}"),
    ])
    .await;
    cluster.put(0, "a", "1").await;
    assert_eq!(get(&cluster.client_address(0), "/health").await.status, 404);
    let (http, metrics) = (format!("127.0.0.1:{http}"), format!("127.0.0.1:{metrics}"));
    assert_eq!(get(&http, "/health").await.body, WELL);
    assert_eq!(get(&http, "/version").await.status, 200);
    assert_eq!(get(&metrics, "/health").await.body, WELL);
    assert_eq!(get(&metrics, "/readyz").await.body, "ok\n");
    assert!(get(&metrics, "/metrics").await.body.contains("\netcd_server_has_leader 1\n"));
    assert_eq!(get(&metrics, "/version").await.status, 404);
}

#[tokio::test]
async fn unknown_hosts_and_origins_are_rejected() {
    let flags = ["--host-whitelist=good.example", "--cors=http://good.example"];
    let cluster = one_member(&flags.map(str::to_owned)).await;
    let address = cluster.client_address(0);
    let answer = ask(&address, "GET", "/health", &[("Host", "evil.example:2379")], "").await;
    assert_eq!(answer.status, 421);
    assert!(answer.body.contains("--host-whitelist \"evil.example\""), "{}", answer.body);
    let from = |origin| [("Host", "good.example:2379"), ("Origin", origin)];
    let answer = ask(&address, "OPTIONS", "/v3/kv/put", &from("http://good.example"), "").await;
    assert_eq!(answer.status, 200);
    let allowed = "access-control-allow-origin";
    assert_eq!(answer.header(allowed), Some("http://good.example"));
    let answer = ask(&address, "GET", "/health", &from("http://evil.example"), "").await;
    assert_eq!((answer.status, answer.header(allowed)), (403, None));
}

#[tokio::test]
async fn the_compose_file_admits_only_its_own_hosts() {
    let compose = include_str!("../../../deploy/compose.yaml");
    let hosts = compose.lines().find_map(|line| line.trim().strip_prefix("ETCD_HOST_WHITELIST: "));
    let cluster = one_member(&[format!("--host-whitelist={}", hosts.expect("a list"))]).await;
    for (host, status) in [("127.0.0.1", 200), ("localhost", 200), ("m1", 200), ("a.example", 421)]
    {
        let answer =
            ask(&cluster.client_address(0), "GET", "/version", &[("Host", host)], "").await;
        assert_eq!(answer.status, status, "{host}");
    }
}

#[tokio::test]
async fn by_default_no_port_serves_a_foreign_page() {
    let metrics = format!("127.0.0.1:{}", free_port());
    let cluster = one_member(&[format!("--listen-metrics-urls=http://{metrics}")]).await;
    let address = cluster.client_address(0);
    let rebound = [("Host", "site.example"), ("User-Agent", "Mozilla/5.0")];
    for port in [&address, &metrics] {
        let refused = ask(port, "GET", "/health", &[("Origin", "https://site.example")], "").await;
        assert!(refused.status == 403 && refused.body.contains("--cors"), "{refused:?}");
        assert_eq!(ask(port, "GET", "/health", &rebound, "").await.status, 421);
        assert_eq!(ask(port, "GET", "/health", &rebound[..1], "").await.status, 200);
    }
    let put = async |headers: &[(&str, &str)]| {
        ask(&address, "POST", "/v3/kv/put", headers, r#"{"key":"YQ=="}"#).await.status
    };
    assert_eq!(put(&[("Origin", "null")]).await, 403);
    assert_eq!(put(&[rebound[0], rebound[1], ("Content-Type", "application/grpc")]).await, 421);
    assert_eq!(put(&[("Origin", &format!("http://{address}"))]).await, 200);
}

/// Clients that send half a request, or nothing, must not delay others. Their connections end after
/// 30 seconds, which is too long for this test.
#[tokio::test]
async fn slow_clients_do_not_delay_others() {
    let cluster = Cluster::start(1).await;
    let address = cluster.client_address(0);
    let mut slow = Vec::new();
    for bytes in [&b""[..], b"GET /health HTT", b"GET /health HTTP/1.1\r\nHost: x\r\n"] {
        let mut stream = TcpStream::connect(&address).await.expect("it listens");
        stream.write_all(bytes).await.expect("it reads");
        slow.push(stream);
    }
    assert_eq!(get(&address, "/health").await.body, WELL);
    for mut stream in slow {
        let answered = timeout(Duration::from_millis(10), stream.read_u8()).await;
        assert!(answered.is_err(), "{answered:?}");
    }
}

#[tokio::test]
async fn the_number_of_concurrent_calls_is_limited() {
    use tonic_health::pb::HealthCheckRequest;
    use tonic_health::pb::health_client::HealthClient;
    let cluster = one_member(&["--max-concurrent-streams=1".to_owned()]).await;
    let url = format!("http://{}", cluster.client_address(0));
    let channel = tonic::transport::Endpoint::from_shared(url).expect("a URI");
    let channel = channel.connect().await.expect("it listens");
    let mut health = HealthClient::new(channel);
    let request = || HealthCheckRequest { service: String::new() };
    // The watch lasts as long as it is held.
    let mut watch = health.watch(request()).await.expect("a stream").into_inner();
    watch.message().await.expect("it says how it is").expect("it does not end");
    let mut second = std::pin::pin!(health.check(request()));
    let waited = timeout(Duration::from_millis(200), second.as_mut()).await;
    assert!(waited.is_err(), "a second call must wait for the first to end");
    drop(watch);
    timeout(PATIENCE, second).await.expect("its turn comes").expect("it answers");
}

/// Tokens in the headers can be long. gRPC's library in Go accepts 16 MiB.
#[tokio::test]
async fn requests_may_have_large_headers() {
    let cluster = Cluster::start_with(1, QUICK).await;
    let mut request = tonic::Request::new(put("key".to_owned(), "value".to_owned()));
    let token = "x".repeat(100 << 10).parse().expect("metadata");
    request.metadata_mut().insert("token", token);
    cluster.kv(0).put(request).await.expect("it is served");
}

/// Clients cancel many calls at once after the member was paused. Their connection ended then, and
/// with it all watches.
#[tokio::test]
async fn cancelled_calls_do_not_end_the_connection() {
    const CALLS: u32 = 200;
    const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
    const PING: &[u8] = &[0, 0, 8, 6, 0, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8];
    const PONG: &[u8] = &[0, 0, 8, 6, 1, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8];
    // POST, http and / from the table of RFC 7541, appendix A.
    const HEADERS: &[u8] = &[0x83, 0x86, 0x84];
    let cluster = Cluster::start_with(1, QUICK).await;
    let mut stream = TcpStream::connect(cluster.client_address(0)).await.expect("it listens");
    let mut sent = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", SETTINGS].concat();
    for call in 0..CALLS {
        let id = (call * 2 + 1).to_be_bytes();
        sent.extend([&[0, 0, 3, 1, 4], &id[..], HEADERS].concat());
        sent.extend([&[0, 0, 4, 3, 0], &id[..], &[0, 0, 0, 8]].concat());
    }
    sent.extend(PING);
    stream.write_all(&sent).await.expect("it is read");
    let mut received = Vec::new();
    until("the answer to the ping", async || {
        let read = stream.read_buf(&mut received).await.expect("the connection is open");
        assert!(read > 0, "it was closed: {:?}", String::from_utf8_lossy(&received));
        received.windows(PONG.len()).any(|bytes| bytes == PONG)
    })
    .await;
}

/// The size limit holds for the decompressed message. The response is compressed, too.
#[tokio::test]
async fn messages_may_be_compressed() {
    let cluster = Cluster::start_with(1, QUICK).await;
    let mut kv = KvClient::new(cluster.channel(0))
        .send_compressed(CompressionEncoding::Gzip)
        .accept_compressed(CompressionEncoding::Gzip);
    let value = "x".repeat(1 << 20);
    kv.put(put("key".to_owned(), value.clone())).await.expect("it is decompressed");
    let request = || RangeRequest { key: "key".into(), ..RangeRequest::default() };
    let response = kv.range(request()).await.expect("it is served");
    assert!(response.metadata().get("grpc-encoding").is_some_and(|encoding| encoding == "gzip"));
    assert_eq!(response.into_inner().kvs[0].value, value.as_bytes());
    let refused = kv.put(put("key".to_owned(), "x".repeat(3 << 20))).await.expect_err("too large");
    assert_eq!(refused.code(), Code::ResourceExhausted);
    let text = "grpc: received message after decompression larger than max 2097152";
    assert_eq!(refused.message(), text);

    let mut kv = KvClient::new(cluster.channel(0)).accept_compressed(CompressionEncoding::Gzip);
    let response = kv.range(request()).await.expect("it is served");
    assert!(response.metadata().get("grpc-encoding").is_none(), "nothing asked for it");
}

/// The limit and the reason are those of etcd. The reason makes gRPC clients ping less often.
#[tokio::test]
async fn a_client_that_pings_too_often_is_disconnected_with_a_reason() {
    const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
    const PING: &[u8] = &[0, 0, 8, 6, 0, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8];
    let cluster = Cluster::start_with(1, QUICK).await;
    let mut stream = TcpStream::connect(cluster.client_address(0)).await.expect("it listens");
    let begin = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", SETTINGS, &PING.repeat(4)].concat();
    stream.write_all(&begin).await.expect("it is read");
    let mut received = Vec::new();
    // Closing a connection that still has unread data can reset it.
    let _ = timeout(PATIENCE, stream.read_to_end(&mut received)).await.expect("it ends");
    let received = String::from_utf8_lossy(&received);
    assert!(received.ends_with("too_many_pings"), "{received:?}");
}
