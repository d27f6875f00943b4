//! HTTP checks of unusual servers have the results of Consul 1.8.7.

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::{Agents, Client};

/// Starts a server that never closes a connection, and returns its address. It answers a request
/// with 204 if it contains `wanted`, and else with `response`.
async fn server(wanted: &'static str, response: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while stream.read_line(&mut head).await.is_ok_and(|bytes| bytes > 2) {}
            let response = if head.contains(wanted) { "HTTP/1.1 204\r\n\r\n" } else { &response };
            let _ = stream.write_all(response.as_bytes()).await;
            let _ = stream.fill_buf().await;
        }
    });
    address
}

async fn assert_results(client: &Client, checks: Vec<Value>, status: &str) {
    let count = checks.len();
    for (number, mut check) in checks.into_iter().enumerate() {
        check["Name"] = format!("{status}{number}").into();
        check["Interval"] = "1s".into();
        check["Status"] = "warning".into();
        client.put("agent/check/register", check).await;
    }
    for number in 0..count {
        client.until("agent/checks", &format!("/{status}{number}/Status"), status).await;
    }
}

async fn assert_responses(responses: &[&str], status: &str) {
    let (agents, mut checks) = (Agents::start(1, &[], "").await, Vec::new());
    for &response in responses {
        let address = server("no request", response.to_owned()).await;
        checks.push(json!({"HTTP": format!("http://{address}")}));
    }
    assert_results(&agents.clients[0], checks, status).await;
}

#[tokio::test]
async fn sloppy_and_unfinished_responses_pass() {
    let many = format!("HTTP/1.1 200 OK\r\n{}\r\n", "A: b\r\n".repeat(500));
    let long = format!("HTTP/1.1 200 OK\r\nA: {}\r\n\r\n", "b".repeat(900_000));
    let responses = [
        "HTTP/1.1 200 OK\r\n\r\nok",
        "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nok",
        "HTTP/1.1  200  OK\r\nA : b\r\n c\r\nD e: \x01\r\nContent-Length: \r\n\r\n",
        "HTTP/2.0 200 OK\n\n",
        "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        &many,
        &long,
    ];
    assert_responses(&responses, "passing").await;
}

#[tokio::test]
async fn errors_and_malformed_responses_are_critical() {
    let responses = [
        "HTTP/1.1 500 Error\r\n\r\nunfinished",
        "HTTP/1.1 200 OK\r\nno colon\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n",
        "HTTP/1.1 302 Found\r\nLocation: /\r\n\r\n",
        "SMTP 200\r\n\r\n",
    ];
    assert_responses(&responses, "critical").await;
}

#[tokio::test]
async fn requests_and_redirects_are_those_of_go() {
    let (agents, mut checks) = (Agents::start(1, &[], "").await, Vec::new());
    for (method, location, wanted) in [
        ("GET", "./../c", "GET /c "),
        ("GET", "?c", "GET /a/b?c "),
        ("GET", "/\u{f6}|?|", "GET /%C3%B6%7C?| "),
        ("HEAD", "c", "HEAD /a/c "),
        ("POST", "/", "Content-Length: 0\r\n"),
        ("GET", "/", "Host: 127.0.0.1:"),
        ("GET", "/", "Authorization: Basic dTo=\r\n"),
        ("GET", "/", "Connection: close\r\n"),
    ] {
        let address = server(wanted, format!("HTTP/1.1 302\r\nLocation: {location}\r\n\r\n")).await;
        let url = format!("http://u@{address}/a/b");
        checks.push(json!({"HTTP": url, "Method": method, "Header": {"Host": [""]}}));
    }
    assert_results(&agents.clients[0], checks, "passing").await;
}
