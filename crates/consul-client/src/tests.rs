//! The client against an agent that follows a script.

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::{Client, Error, Options, Request, Watch};

const FIRST: &str = "HTTP/1.1 200 OK\r\nX-Consul-Index: 7\r\nContent-Length: 1\r\n\r\na";
const UNCHANGED: &str = "HTTP/1.1 200 OK\r\nX-Consul-Index: 8\r\nContent-Length: 1\r\n\r\na";
const FAILED: &str = "HTTP/1.1 500 Error\r\nContent-Length: 0\r\n\r\n";
const MISSING: &str = "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n";
const TRUNCATED: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\na";
const NO_ANSWER: &str = "";

/// Gives the listed answers on each connection, and then closes it. The task returns the requests.
async fn scripted(connections: &'static [&[&str]]) -> (Client, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://user:secret@{}/behind", listener.local_addr().unwrap());
    let serve = async move {
        let mut requests = Vec::new();
        for answers in connections {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            for answer in *answers {
                let mut head = String::new();
                while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}
                requests.push(head);
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
        }
        requests
    };
    (Client::new(&Options { address, ..Options::default() }).unwrap(), tokio::spawn(serve))
}

#[tokio::test]
async fn a_broken_connection_repeats_a_read_but_no_write() {
    let (client, _) = scripted(&[&[FIRST, NO_ANSWER], &[FIRST, NO_ANSWER], &[FIRST]]).await;
    client.send(&Request::get("a")).await.unwrap();
    client.send(&Request::get("a")).await.unwrap();
    assert!(matches!(client.send(&Request::put("a")).await, Err(Error::Unreachable { .. })));
}

#[tokio::test]
async fn a_truncated_body_is_an_error() {
    let (client, _) = scripted(&[&[TRUNCATED]]).await;
    assert!(matches!(client.send(&Request::get("a")).await, Err(Error::Unreachable { .. })));
}

#[tokio::test]
async fn a_watch_reports_changes_and_forgets_its_index_after_an_error() {
    let (client, agent) = scripted(&[&[FIRST, UNCHANGED, FAILED], &[MISSING]]).await;
    let mut watch = Watch::new(client, Request::get("a"));
    assert_eq!(watch.next().await.unwrap().text(), "a");
    assert_eq!(watch.next().await.unwrap_err().status(), Some(500));
    assert!(watch.next().await.unwrap().is_missing());
    for (request, index) in agent.await.unwrap().iter().zip([0, 7, 8, 0]) {
        assert!(request.starts_with(&format!("GET /behind/v1/a?index={index}&")), "{request}");
        assert!(request.contains("authorization: Basic dXNlcjpzZWNyZXQ="), "{request}");
    }
}
