//! An imitation of the requests of S3 that backups need, with faults. It checks no signatures.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Query, State};
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use tokio::task::JoinSet;

const FOLDER: &str = "/bucket/prod/";

#[derive(Default)]
pub(super) struct Content {
    pub(super) is_full: AtomicBool,
    /// Whether reads return other bytes than were written.
    pub(super) flips_bits: AtomicBool,
    files: Mutex<BTreeMap<String, Vec<u8>>>,
    parts: Mutex<Vec<u8>>,
}

/// Serves until it is dropped.
pub(super) struct Bucket {
    pub(super) state: Arc<Content>,
    port: u16,
    _server: JoinSet<std::io::Result<()>>,
}

impl Bucket {
    pub(super) async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind(("127.0.0.1", testkit::process::free_port()))
            .await
            .expect("a port");
        let (port, state) =
            (listener.local_addr().expect("an address").port(), Arc::<Content>::default());
        let routes = axum::Router::new()
            .fallback(answer)
            .layer(DefaultBodyLimit::disable())
            .with_state(Arc::clone(&state));
        let mut _server = JoinSet::new();
        _server.spawn(async { axum::serve(listener, routes).await });
        Self { state, port, _server }
    }

    pub(super) fn location(&self) -> String {
        format!("s3://bucket/prod?endpoint=http://127.0.0.1:{}", self.port)
    }

    pub(super) fn names(&self) -> BTreeSet<String> {
        self.state.files.lock().expect("no panic").keys().cloned().collect()
    }
}

async fn answer(
    State(content): State<Arc<Content>>,
    method: Method,
    uri: Uri,
    Query(query): Query<BTreeMap<String, String>>,
    body: Bytes,
) -> Response {
    let (mut files, mut parts) =
        (content.files.lock().expect("no panic"), content.parts.lock().expect("no panic"));
    let name = uri.path().strip_prefix(FOLDER).unwrap_or_default().to_owned();
    let is_part = query.contains_key("uploadId");
    let text = match method {
        Method::GET if name.is_empty() => {
            let listed = files.iter().map(|(name, bytes)| {
                let size = bytes.len();
                format!("<Contents><Key>prod/{name}</Key><Size>{size}</Size><LastModified>2027-01-01T00:00:00Z</LastModified></Contents>")
            });
            format!("<ListBucketResult>{}</ListBucketResult>", String::from_iter(listed))
        }
        Method::GET => {
            let Some(mut bytes) = files.get(&name).cloned() else {
                return StatusCode::NOT_FOUND.into_response();
            };
            bytes[0] ^= u8::from(content.flips_bits.load(Ordering::Relaxed));
            return ([("etag", "1"), ("last-modified", "Fri, 01 Jan 2027 00:00:00 GMT")], bytes)
                .into_response();
        }
        Method::DELETE => {
            files.remove(&name);
            return StatusCode::NO_CONTENT.into_response();
        }
        Method::PUT if content.is_full.load(Ordering::Relaxed) => {
            return StatusCode::INSUFFICIENT_STORAGE.into_response();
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
    ([("etag", "1")], text).into_response()
}
