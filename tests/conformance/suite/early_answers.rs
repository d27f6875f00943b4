//! An answer that needs no body leaves its HTTP connection usable, or says that it closes.

use std::time::{Duration, Instant};

use testkit::cluster::Cluster;
use testkit::http_client::ask;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Lets a server answer the head alone. Python's clients send the body separately.
const BODY_DELAY: Duration = Duration::from_millis(100);
/// How long a server waits for a body that it does not need.
const SERVER_WAIT: Duration = Duration::from_secs(1);

/// Reads a response, and returns whether it announces the end of the connection.
async fn closes(stream: &mut BufReader<TcpStream>, status: u16) -> bool {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(stream.read_line(&mut head).await.unwrap(), 0, "closed without notice");
    }
    assert!(head.starts_with(&format!("HTTP/1.1 {status}")), "{head}");
    head.make_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    stream.read_exact(&mut vec![0; length.parse().unwrap()]).await.unwrap();
    head.contains("connection: close")
}

/// `request` is a method and a path that get this status whatever their body is.
pub(crate) async fn check_early_answer(address: &str, request: &str, status: u16) {
    let connect = async || BufReader::new(TcpStream::connect(address).await.unwrap());
    let head = format!("{request} HTTP/1.1\r\nHost: {address}\r\nAuthorization: expired.1\r\n");
    let mut stream = connect().await;
    let sized = ("Content-Length: 2", "{}");
    for (framing, body) in [sized, ("Transfer-Encoding: chunked", "2\r\n{}\r\n0\r\n\r\n"), sized] {
        let began = Instant::now();
        stream.write_all(format!("{head}{framing}\r\n\r\n").as_bytes()).await.unwrap();
        let _ = timeout(BODY_DELAY, stream.fill_buf()).await;
        stream.write_all(body.as_bytes()).await.unwrap();
        if closes(&mut stream, status).await {
            assert!(began.elapsed() >= SERVER_WAIT, "{request} did not wait for its body");
            stream = connect().await;
        }
    }
    // The server can discard neither a missing body nor a very long body.
    for length in [2, 1 << 30] {
        let mut stream = connect().await;
        let head = format!("{head}Content-Length: {length}\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        assert!(closes(&mut stream, status).await, "{head}");
    }
}

#[tokio::test]
async fn a_connection_outlasts_a_refused_renewal() {
    let cluster = Cluster::start_with(1, &["--bcrypt-cost=4"]).await;
    let address = cluster.client_address(0);
    for (path, body) in [
        ("/v3/auth/user/add", r#"{"name": "root", "password": "secret"}"#),
        ("/v3/auth/user/grant", r#"{"user": "root", "role": "root"}"#),
        ("/v3/auth/enable", "{}"),
    ] {
        assert_eq!(ask(&address, "POST", path, &[], body).await.status, 200, "{path}");
    }
    tokio::join!(
        check_early_answer(&address, "POST /v3/lease/keepalive", 401),
        check_early_answer(&address, "POST /v3/unknown", 404),
        check_early_answer(&address, "GET /version", 200),
    );
}
