//! The answers of endpoints.

use std::fmt::Display;

use axum::body::Body;
use axum::http::{HeaderValue, Response, StatusCode};
use quorate_registry::{NAME_BYTES_MAX, Operation, Scope};
use quorate_service::BackendError;
use thiserror::Error;

pub(crate) type Answer = Result<Reply, Refusal>;

/// An error, which Consul sends as plain text.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{text}")]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    text: String,
}

impl Refusal {
    pub(crate) fn new(status: StatusCode, text: impl Display) -> Self {
        Self { status, text: text.to_string() }
    }

    pub(crate) fn bad(text: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    /// Status 500, which Consul also uses for many mistakes of clients.
    pub(crate) fn failed(text: impl Display) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, text)
    }

    pub(crate) fn missing(text: impl Display) -> Self {
        Self::new(StatusCode::NOT_FOUND, text)
    }

    pub(crate) fn forbidden(text: impl Display) -> Self {
        Self::new(StatusCode::FORBIDDEN, text)
    }

    pub(crate) fn too_large(text: impl Display) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, text)
    }

    /// Never reaches the client: the endpoint runs again, with the current rights.
    pub(super) fn start_over() -> Self {
        Self::new(StatusCode::CONTINUE, "")
    }

    pub(crate) fn unsupported(feature: &str) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, format!("Quorate does not support {feature}"))
    }

    pub(crate) fn check_names(operations: &[Operation]) -> Result<(), Self> {
        if operations.iter().all(Operation::has_valid_names) {
            return Ok(());
        }
        Err(Self::bad(format!(
            "Keys, names and IDs must have at most {NAME_BYTES_MAX} bytes, and no NUL"
        )))
    }
}

impl From<BackendError> for Refusal {
    fn from(error: BackendError) -> Self {
        match error {
            BackendError::NoLeader => Self::failed("No cluster leader"),
            BackendError::Overload => Self::new(StatusCode::TOO_MANY_REQUESTS, error),
            BackendError::TooLarge => Self::new(StatusCode::PAYLOAD_TOO_LARGE, error),
            BackendError::Credentials(_) => Self::forbidden("ACL not found"),
            BackendError::NotUpgraded(_) | BackendError::Failed(_) => Self::failed(error),
        }
    }
}

/// The part of the registry from which a reply was made.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(super) scope: Scope,
    /// The index of the scope at that time.
    pub(super) seen: u64,
    /// The index for the client, usually the same.
    pub(crate) index: u64,
}

/// A response, and what a blocking query for it must wait for.
pub(crate) struct Reply {
    pub(super) response: Response<Body>,
    pub(super) origin: Option<Origin>,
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
        if let Ok(value) = HeaderValue::try_from(value.to_string()) {
            self.response.headers_mut().insert(name, value);
        }
        self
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
