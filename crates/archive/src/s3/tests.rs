//! Requests to a server that gives prepared answers.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::{Archive, ArchiveError, PATIENCE};

const CHECKSUM: &str = "x-amz-checksum-sha256:";

#[derive(Default)]
struct Script {
    answers: VecDeque<String>,
    /// Without their bodies.
    requests: Vec<String>,
    connections: usize,
}

struct Server {
    address: String,
    script: Arc<Mutex<Script>>,
}

impl Server {
    async fn start(answers: &[String]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let script =
            Arc::new(Mutex::new(Script { answers: answers.to_vec().into(), ..Script::default() }));
        let server =
            Self { address: listener.local_addr().unwrap().to_string(), script: script.clone() };
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                script.lock().unwrap().connections += 1;
                tokio::spawn(serve(BufReader::new(socket), script.clone()));
            }
        });
        server
    }

    fn archive(&self) -> Archive {
        archive(&format!("http://{}", self.address), "")
    }

    /// The positions of the requests that contain this text.
    fn requests_with(&self, text: &str) -> Vec<usize> {
        let requests = &self.script.lock().unwrap().requests;
        (0..requests.len()).filter(|&position| requests[position].contains(text)).collect()
    }
}

/// Closes the connection at a `|` in an answer, and when no answer is left.
async fn serve(mut socket: BufReader<TcpStream>, script: Arc<Mutex<Script>>) -> Option<()> {
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            socket.read_line(&mut head).await.ok().filter(|count| *count > 0)?;
        }
        let length =
            head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        socket.read_exact(&mut vec![0; length.unwrap_or(0)]).await.ok()?;
        script.lock().unwrap().requests.push(head);
        let answer = script.lock().unwrap().answers.pop_front()?;
        socket.write_all(answer.split('|').next()?.as_bytes()).await.ok()?;
        if answer.contains('|') {
            return None;
        }
    }
}

fn archive(endpoint: &str, proxy: &str) -> Archive {
    let variables = [
        ("AWS_ACCESS_KEY_ID", "my-id"),
        ("AWS_SECRET_ACCESS_KEY", "my-secret"),
        ("ALL_PROXY", proxy),
    ];
    let location = format!("s3://b/p?endpoint={endpoint}").parse().unwrap();
    let variables = variables.map(|(name, value)| (name.into(), value.into()));
    Archive::new(&location, &variables).unwrap().with_patience(PATIENCE)
}

fn answer(status: &str, body: &str) -> String {
    format!("HTTP/1.1 {status}\r\netag: 1\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

fn ok(body: &str) -> String {
    answer("200 OK", body)
}

fn error(status: &str, code: &str) -> String {
    answer(status, &format!("<Error><Code>{code}</Code><Message>for my-id</Message></Error>"))
}

#[tokio::test]
async fn passing_errors_are_repeated_and_a_refusal_is_not() {
    let answers = [
        error("503", "SlowDown"),
        error("400", "RequestTimeout"),
        "|".into(),
        error("403", "AccessDenied"),
        ok(""),
    ];
    match Server::start(&answers).await.archive().delete("f").await {
        Err(ArchiveError::Refused(cause)) => {
            assert!(cause.ends_with("AccessDenied</Code><Message>for ***"), "{cause}");
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_connection_is_left_after_an_error_of_the_server() {
    let server = Server::start(&[error("503", "SlowDown"), ok("")]).await;
    server.archive().delete("f").await.unwrap();
    assert_eq!(server.script.lock().unwrap().connections, 2);
}

#[tokio::test]
async fn a_cut_download_continues_at_its_next_byte() {
    let server =
        Server::start(&[ok("abc|.."), answer("206\r\ncontent-range: bytes 3-5/6", "def")]).await;
    let mut content = Vec::new();
    server.archive().read("f", |bytes| content.extend_from_slice(bytes)).await.unwrap();
    assert_eq!(content, b"abcdef");
    assert_eq!(server.requests_with("range: bytes=3-"), [1]);
}

#[tokio::test]
async fn a_listing_repeats_only_its_failed_page_and_keeps_its_connection() {
    let server = Server::start(&[
        ok("<R><CommonPrefixes><Prefix>p/d/e/</Prefix></CommonPrefixes>\
            <NextContinuationToken>next</NextContinuationToken></R>"),
        error("429", "TooManyRequests"),
        ok("<R><Contents><Key>p/d/f</Key><Size>1</Size>\
            <LastModified>2027-01-01T00:00:00Z</LastModified></Contents></R>"),
    ])
    .await;
    let mut names = Vec::new();
    server.archive().visit("d/", &mut |entry| names.push(entry.name)).await.unwrap();
    assert_eq!(names, ["e/", "f"]);
    assert_eq!(server.requests_with("continuation-token=next"), [1, 2]);
    assert_eq!(server.script.lock().unwrap().connections, 1);
}

#[tokio::test]
async fn a_listing_passes_over_names_that_no_backup_has() {
    let file = |key| {
        format!(
            "<Contents><Key>{key}</Key><Size>1</Size>\
             <LastModified>2027-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    let folder = |prefix| format!("<CommonPrefixes><Prefix>{prefix}</Prefix></CommonPrefixes>");
    let files = ["p/..", "p/a", "p/tab&#x9;bed", "p/new&#10;line", "p/it&#39;s", "p/raw\ttab"];
    let (files, folders) = (files.map(file), ["p//", "p/./", "p/d/"].map(folder));
    let page = format!("<R><Prefix>p/</Prefix>{}{}</R>", files.concat(), folders.concat());
    let mut names = Vec::new();
    let archive = Server::start(&[ok(&page)]).await.archive();
    archive.visit("", &mut |entry| names.push(entry.name)).await.unwrap();
    assert_eq!(names, ["a", "it's", "d/"]);
}

/// Opening an archive sends no request.
#[test]
fn incomplete_credentials_are_refused() {
    let open = |names: &[&str]| {
        let variables = Vec::from_iter(names.iter().map(|&name| (name.into(), "x".into())));
        Archive::new(&"s3://b/p".parse().unwrap(), &variables).map(drop)
    };
    for pair in [
        ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
        ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
        ["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
    ] {
        assert!(open(&pair).is_ok());
        for [present, missing] in [pair, [pair[1], pair[0]]] {
            let error = open(&[present]).unwrap_err().to_string();
            assert!(error.ends_with(&format!("{present} is set, but {missing} is not")), "{error}");
        }
    }
    assert!(open(&["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_FULL_URI"]).is_err());
}

#[tokio::test]
async fn uploads_get_checksums_once_the_bucket_demands_them() {
    let (created, done) = (|| ok("<R><UploadId>1</UploadId></R>"), || ok("<R><ETag>1</ETag></R>"));
    let refused = [created(), error("400", "InvalidRequest"), done()];
    let parts = [created(), done(), error("500", "InternalError"), done()];
    let completion_and_file = [error("200", "InternalError"), done(), done()];
    let server = Server::start(&[&refused[..], &parts, &completion_and_file].concat()).await;
    let archive = server.archive();
    let mut upload = archive.create("large", 9 << 20).await.unwrap();
    upload.write(vec![0; 9 << 20].into()).await.unwrap();
    upload.finish().await.unwrap();
    archive.put("small", "x".into()).await.unwrap();
    assert_eq!(server.requests_with("DELETE"), [2]);
    assert_eq!(server.requests_with("partNumber=2"), [5, 6]);
    assert_eq!(server.requests_with(CHECKSUM), [4, 5, 6, 9]);
}

#[tokio::test]
async fn after_a_lost_answer_to_a_completion_the_file_decides() {
    let content = "x".repeat(9 << 20);
    let finish = async |found: String| {
        let created = ok("<R><UploadId>1</UploadId></R>");
        let (lost, gone) = ("|".to_owned(), error("404", "NoSuchUpload"));
        let server = Server::start(&[created, ok(""), ok(""), lost, gone, found, ok("")]).await;
        let mut upload = server.archive().create("large", 9 << 20).await.unwrap();
        upload.write(content.clone().into()).await.unwrap();
        upload.finish().await
    };
    finish(ok(&content)).await.unwrap();
    for found in [ok("an earlier file"), error("404", "NoSuchKey")] {
        let refusal = finish(found).await.unwrap_err().to_string();
        assert!(refusal.contains("NoSuchUpload"), "{refusal}");
    }
}

#[tokio::test]
async fn after_a_lost_answer_a_locked_file_counts_if_it_has_the_content() {
    for (found, is_stored) in [("new", true), ("old", false)] {
        // Each attempt is made with and without a checksum.
        let locked = || error("403", "AccessDenied");
        let server = Server::start(&["|".into(), locked(), locked(), locked(), ok(found)]).await;
        assert_eq!(server.archive().put("f", "new".into()).await.is_ok(), is_stored);
        assert_eq!(server.requests_with("GET /b/p/f "), [4]);
    }
}

#[tokio::test]
async fn a_proxy_gets_the_whole_url_and_its_password() {
    let (bucket, proxy) = (Server::start(&[]).await, Server::start(&[ok("")]).await);
    let archive =
        archive(&format!("http://{}", bucket.address), &format!("http://u:p@{}", proxy.address));
    archive.delete("f").await.unwrap();
    assert_eq!(proxy.requests_with(&format!("DELETE http://{}/b/p/f ", bucket.address)), [0]);
    assert_eq!(proxy.requests_with("proxy-authorization: Basic dTpw"), [0]);
}

/// Deletes a file through a proxy that fails, although the bucket would answer. Returns the error.
async fn error_through(scheme: &str, proxy: &str) -> String {
    let bucket = Server::start(&[ok("")]).await;
    let archive = archive(&format!("{scheme}://{}", bucket.address), proxy);
    let error = archive.delete("f").await.unwrap_err().to_string();
    assert!(error.contains("in ALL_PROXY") && error.contains("127.0.0.1 to NO_PROXY"), "{error}");
    assert!(!error.contains("hidden"), "{error}");
    assert_eq!(bucket.script.lock().unwrap().connections, 0, "{error}");
    error
}

#[tokio::test]
async fn a_failed_proxy_is_an_error_and_is_never_left_out() {
    let check = async |scheme, reply: String, expected| {
        let proxy = Server::start(&vec![reply; 20]).await;
        let error = error_through(scheme, &format!("http://u:hidden@{}", proxy.address)).await;
        assert!(error.contains(&format!("proxy {} in", proxy.address)), "{error}");
        assert!(error.contains::<&str>(expected), "{error}");
    };
    tokio::join!(
        check("http", answer("403", &"long page ".repeat(500)), "403"),
        check("http", answer("407", ""), "407"),
        check("http", answer("502", ""), "502"),
        check("http", "|".into(), "connection closed"),
        check("https", answer("403", ""), "CONNECT got 403"),
    );
}

#[tokio::test]
async fn an_unusable_url_of_a_proxy_is_an_error() {
    let proxy = Server::start(&[]).await;
    let check = async |beginning: &str| {
        let error = error_through("http", &format!("{beginning}@{}", proxy.address)).await;
        assert!(error.contains("must be http://"), "{error}");
    };
    tokio::join!(
        check("socks5://u:hidden"),
        check("https://u:hidden"),
        check("ftp://u:hidden"),
        check("http://u:hidden word"),
        check("http://127.0.0.1:0/hidden"),
    );
}

#[tokio::test]
async fn a_wrong_address_fails_without_the_password_of_the_proxy() {
    let proxy = Server::start(&vec![answer("502", ""); 20]).await;
    // It holds the port, and does not listen.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let server = closed.local_addr().unwrap();
    let archive =
        archive(&format!("https://{server}"), &format!("http://u:hidden@{}", proxy.address));
    let error = archive.list().await.unwrap_err().to_string();
    assert!(error.contains("CONNECT got 502") && !error.contains("hidden"), "{error}");
    assert!(proxy.requests_with(&format!("CONNECT {server} ")).contains(&0));
}
