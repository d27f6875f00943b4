//! Files, answers and refusals, with the headers that protect them.

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use hyper::header::{self, HeaderValue};
use hyper::{Response, StatusCode};
use serde_json::{Value, json};

/// The page loads only its own files, cannot be framed, and cannot turn text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'; require-trusted-types-for 'script'";

/// A response. Polling its body does the work for each part.
pub type Reply = Response<BoxStream<'static, Bytes>>;

/// Why the console did not serve a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error(
        "without TLS, open the console by an IP address or as localhost, or add its origin to --cors"
    )]
    Host,
    #[error("the console requires TLS")]
    Plaintext,
    #[error("only the console's own page may send this request")]
    OtherPage,
    #[error("the console has no such path or method")]
    NoRoute,
    #[error("the request is incomplete, or longer than {bytes_max} bytes")]
    Body { bytes_max: usize },
    #[error("invalid request: {0}")]
    Invalid(#[from] serde_json::Error),
    #[error("the node is starting, or waits for `quorate sql init`: see /health")]
    Starting,
    #[error("this node has no copy of the roles yet: see /health, or try another node")]
    NoCatalog,
    #[error("the user or the password is wrong")]
    Password,
    #[error(
        "postgres has no password, so only the node's own user and root may log in: set a password \
         with ALTER USER, or start the node with --password-file"
    )]
    OtherUser,
    #[error("this role is not permitted to log in, or to connect to any database")]
    NoLogin,
    #[error("no pg_hba.conf entry admits this user to the console from host \"{0}\"")]
    Rule(std::net::IpAddr),
    #[error("the login has ended")]
    LoggedOut,
    #[error("too many attempts: try again in a minute")]
    Throttled,
    #[error("too many consoles are open on this node")]
    TooManyPages,
    #[error("this node is stopping, or runs too many queries of consoles")]
    TooManyQueries,
    #[error("another query of this login is still running")]
    StillRunning,
    #[error("another backup from this node's console is still running")]
    BackupRuns,
    #[error("this needs {0}")]
    NoRight(&'static str),
}

impl Refusal {
    pub(crate) fn into_reply(self) -> Reply {
        let mut reply = json(&json!({ "message": self.to_string() }));
        *reply.status_mut() = match self {
            Self::Host => StatusCode::MISDIRECTED_REQUEST,
            Self::Plaintext | Self::OtherPage | Self::NoRight(_) => StatusCode::FORBIDDEN,
            Self::NoRoute => StatusCode::NOT_FOUND,
            Self::Body { .. } | Self::Invalid(_) => StatusCode::BAD_REQUEST,
            Self::Starting | Self::NoCatalog => StatusCode::SERVICE_UNAVAILABLE,
            Self::Password | Self::OtherUser | Self::NoLogin | Self::Rule(_) | Self::LoggedOut => {
                StatusCode::UNAUTHORIZED
            }
            Self::Throttled
            | Self::TooManyPages
            | Self::TooManyQueries
            | Self::StillRunning
            | Self::BackupRuns => StatusCode::TOO_MANY_REQUESTS,
        };
        reply
    }
}

pub(crate) fn file(path: &str) -> Option<Reply> {
    let (kind, text) = match path {
        "/console" => ("text/html; charset=utf-8", include_str!("../dist/sql.html")),
        "/console/sql.js" => ("text/javascript; charset=utf-8", include_str!("../dist/sql.js")),
        "/console/sql-style.css" => {
            ("text/css; charset=utf-8", include_str!("../dist/sql-style.css"))
        }
        "/console/icon.svg" => ("image/svg+xml", include_str!("../dist/icon.svg")),
        "/" | "/console/" => {
            let mut reply = whole("text/plain", Bytes::from("See /console\n"));
            *reply.status_mut() = StatusCode::TEMPORARY_REDIRECT;
            reply.headers_mut().insert(header::LOCATION, HeaderValue::from_static("/console"));
            return Some(reply);
        }
        _ => return None,
    };
    Some(whole(kind, text.into()))
}

pub(crate) fn json(value: &Value) -> Reply {
    whole("application/json", value.to_string().into())
}

fn whole(kind: &'static str, body: Bytes) -> Reply {
    let length = body.len();
    let mut reply = streamed(kind, stream::iter([body]).boxed());
    reply.headers_mut().insert(header::CONTENT_LENGTH, length.into());
    reply
}

pub(crate) fn streamed(kind: &'static str, body: BoxStream<'static, Bytes>) -> Reply {
    let head = Response::builder()
        .header(header::CONTENT_TYPE, kind)
        .header(header::CONTENT_SECURITY_POLICY, POLICY)
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
        .header(header::REFERRER_POLICY, "same-origin")
        .header(header::CACHE_CONTROL, "no-store");
    head.body(body).expect("the headers are valid")
}
