//! The errors of the API, as clients see them.

use std::fmt::Display;

use axum::http::StatusCode;
use quorate_registry::{NAME_BYTES_MAX, Operation};
use quorate_service::BackendError;
use thiserror::Error;

/// An error, which Consul sends as plain text.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{text}")]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    pub(crate) text: String,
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
    pub(crate) fn start_over() -> Self {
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
