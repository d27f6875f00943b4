//! An imitation of the requests of S3 that backups need, with faults. It checks no signatures.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

const FOLDER: &str = "/bucket/prod/";

/// The files and the faults of a bucket.
#[derive(Default)]
pub struct Content {
    /// Whether writes fail.
    pub is_full: AtomicBool,
    /// Whether reads return other bytes than were written.
    pub flips_bits: AtomicBool,
    /// Whether all requests fail, with an error that repeats their credentials.
    pub denies_access: AtomicBool,
    /// Whether all requests fail with `SlowDown`.
    pub is_busy: AtomicBool,
    /// Whether deletions fail, as for locked files.
    pub refuses_deletions: AtomicBool,
    files: Mutex<BTreeMap<String, Vec<u8>>>,
    parts: Mutex<Vec<u8>>,
}

/// Serves until it is dropped.
pub struct Bucket {
    /// What it serves.
    pub state: Arc<Content>,
    port: u16,
    _server: JoinSet<()>,
}

impl Bucket {
    /// Listens on loopback.
    pub async fn start() -> Self {
        let (port, state) = (crate::process::free_port(), Arc::<Content>::default());
        let listener = TcpListener::bind(("127.0.0.1", port)).await.expect("a port");
        let mut _server = JoinSet::new();
        _server.spawn(serve(listener, Arc::clone(&state)));
        Self { state, port, _server }
    }

    /// Its URL for backups.
    pub fn location(&self) -> String {
        format!("s3://bucket/prod?endpoint=http://127.0.0.1:{}", self.port)
    }

    /// The names of its files.
    pub fn names(&self) -> BTreeSet<String> {
        self.state.files.lock().expect("no panic").keys().cloned().collect()
    }
}

async fn serve(listener: TcpListener, content: Arc<Content>) {
    // Clients keep their connections, which must end with the bucket too.
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let Ok((socket, _)) = listener.accept().await else { continue };
        let content = Arc::clone(&content);
        let service = service_fn(move |request| respond(Arc::clone(&content), request));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
    }
}

async fn respond(
    content: Arc<Content>,
    request: Request<Incoming>,
) -> hyper::Result<Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let (status, bytes) = answer(&content, &head, body.collect().await?.to_bytes());
    let response = Response::builder()
        .status(status)
        .header("etag", "1")
        .header("last-modified", "Fri, 01 Jan 2027 00:00:00 GMT");
    Ok(response.body(bytes.into()).expect("valid headers"))
}

/// One folder, on one page.
fn list(files: &BTreeMap<String, Vec<u8>>, query: &str) -> String {
    let prefix = query.split('&').find_map(|pair| pair.strip_prefix("prefix="));
    let prefix = prefix.unwrap_or_default().replace("%2F", "/");
    let entries = BTreeSet::from_iter(files.iter().filter_map(|(name, bytes)| {
        let (key, size) = (format!("prod/{name}"), bytes.len());
        Some(match key.strip_prefix(&prefix)?.split_once('/') {
            Some((folder, _)) => {
                format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>")
            }
            None => format!(
                "<Contents><Key>{key}</Key><Size>{size}</Size>\
                 <LastModified>2027-01-01T00:00:00Z</LastModified></Contents>"
            ),
        })
    }));
    format!("<ListBucketResult>{}</ListBucketResult>", String::from_iter(entries))
}

fn answer(content: &Content, head: &Parts, body: Bytes) -> (StatusCode, Vec<u8>) {
    if content.is_busy.load(Ordering::Relaxed) {
        return (StatusCode::SERVICE_UNAVAILABLE, "<Error><Code>SlowDown</Code></Error>".into());
    }
    if content.denies_access.load(Ordering::Relaxed) {
        let signed = head.headers["authorization"].to_str().expect("ASCII");
        let error = format!(
            "<Error><Message>Denied: {signed}</Message><Request>{signed}</Request></Error>"
        );
        return (StatusCode::FORBIDDEN, error.into());
    }
    let (mut files, mut parts) =
        (content.files.lock().expect("no panic"), content.parts.lock().expect("no panic"));
    let name = head.uri.path().strip_prefix(FOLDER).unwrap_or_default().to_owned();
    let is_part = head.uri.query().is_some_and(|query| query.contains("uploadId="));
    let text = match head.method {
        Method::GET if name.is_empty() => list(&files, head.uri.query().unwrap_or_default()),
        Method::GET => {
            let Some(mut bytes) = files.get(&name).cloned() else {
                return (StatusCode::NOT_FOUND, Vec::new());
            };
            if let Some(first) = bytes.first_mut() {
                *first ^= u8::from(content.flips_bits.load(Ordering::Relaxed));
            }
            return (StatusCode::OK, bytes);
        }
        Method::DELETE if content.refuses_deletions.load(Ordering::Relaxed) => {
            return (StatusCode::FORBIDDEN, Vec::new());
        }
        Method::DELETE => {
            files.remove(&name);
            return (StatusCode::NO_CONTENT, Vec::new());
        }
        Method::PUT if content.is_full.load(Ordering::Relaxed) => {
            return (StatusCode::INSUFFICIENT_STORAGE, Vec::new());
        }
        Method::PUT if is_part => {
            parts.extend(body);
            String::new()
        }
        Method::PUT => {
            files.insert(name, body.into());
            String::new()
        }
        _ if is_part => {
            files.insert(name, std::mem::take(&mut parts));
            "<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>"
                .to_owned()
        }
        _ => {
            parts.clear();
            "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>"
                .to_owned()
        }
    };
    (StatusCode::OK, text.into())
}
