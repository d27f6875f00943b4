//! The answers of endpoints.

use std::fmt::Display;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, Response, StatusCode};
use quorate_consul_catalog::refusal::Refusal;
use quorate_registry::{Registry, Scope};
use tokio::sync::watch;

use super::blocking::latest_index;

pub(crate) type Answer = Result<Reply, Refusal>;

/// The part of the registry from which a reply was made.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(super) scopes: Vec<Scope>,
    /// The latest index of the scopes at that time.
    pub(super) seen: u64,
    /// The index for the client, usually the same.
    pub(crate) index: u64,
    /// Reports changes that no scope shows.
    pub(super) signal: Option<watch::Receiver<()>>,
}

impl Origin {
    pub(crate) fn of(registry: &Registry, scopes: Vec<Scope>) -> Self {
        let index = latest_index(registry, &scopes);
        Self { scopes, seen: index, index, signal: None }
    }

    /// Adds a source outside the scopes, whose last change had this index.
    pub(crate) fn with_signal(self, index: u64, signal: watch::Receiver<()>) -> Self {
        Self { index: self.index.max(index), signal: Some(signal), ..self }
    }

    /// Adds a scope, within the same read of the registry.
    pub(crate) fn add_scope(&mut self, registry: &Registry, scope: Scope) {
        let index = registry.index_of(&scope);
        (self.seen, self.index) = (self.seen.max(index), self.index.max(index));
        self.scopes.push(scope);
    }
}

/// A response, and what a blocking query for it must wait for.
pub(crate) struct Reply {
    pub(crate) response: Response<Body>,
    pub(crate) origin: Option<Origin>,
}

impl Reply {
    pub(crate) fn empty() -> Self {
        Self { response: Response::default(), origin: None }
    }

    pub(crate) fn new(content_type: &str, body: impl Into<Body>) -> Self {
        Self { response: Response::new(body.into()), origin: None }
            .header("content-type", content_type)
    }

    pub(crate) fn text(text: impl Into<Body>) -> Self {
        // Errors quote the client's input, which a browser must not run.
        Self::new("text/plain; charset=utf-8", text).header("x-content-type-options", "nosniff")
    }

    pub(crate) fn status(mut self, status: StatusCode) -> Self {
        *self.response.status_mut() = status;
        self
    }

    /// Adds a header, unless the value has characters that HTTP does not allow.
    pub(crate) fn header(mut self, name: &'static str, value: impl Display) -> Self {
        // As bytes, because `http` accepts only ASCII in a text.
        if let Ok(value) = HeaderValue::try_from(value.to_string().into_bytes()) {
            self.response.headers_mut().insert(name, value);
        }
        self
    }

    /// Adds how current the agent's copy is.
    pub(crate) fn aged(self, outage: Option<Duration>) -> Self {
        self.header("age", outage.unwrap_or_default().as_secs())
            .header("x-consul-knownleader", outage.is_none())
            .header("x-consul-lastcontact", outage.unwrap_or_default().as_millis())
    }

    pub(crate) fn read_at(self, origin: Origin) -> Self {
        Self { origin: Some(origin), ..self }
    }
}

impl From<Refusal> for Reply {
    fn from(Refusal { status, text }: Refusal) -> Self {
        if text.is_empty() { Self::empty() } else { Self::text(text) }.status(status)
    }
}

#[test]
fn a_header_may_have_any_letter() {
    let reason = "ServiceId z\u{fc}rich not found";
    let reply = Reply::empty().header("x-consul-reason", reason);
    assert_eq!(reply.response.headers()["x-consul-reason"].as_bytes(), reason.as_bytes());
}
