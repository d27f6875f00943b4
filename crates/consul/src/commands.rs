//! Calls a running agent, for the commands that service units and images use.

use std::io;
use std::path::PathBuf;

use axum::body::Bytes;
use axum::http::{Method, Request};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_agent::probes::web::{Caller, address};
use quorate_net::tls::ClientTlsOptions;
use quorate_net::url::Url;
use thiserror::Error;

/// The longest answer lists the members.
const ANSWER_BYTES_MAX: usize = 256 << 20;

/// Where an agent listens, and how to be admitted. An empty text is not set.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct LocalAgent {
    /// A URL, or `unix://` and a path.
    pub address: String,
    /// The caller's token.
    pub token: String,
    /// The certificates.
    pub tls: ClientTlsOptions,
    /// The name in the agent's certificate, if it is not the host.
    pub server_name: String,
}

/// Why a command failed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum CommandError {
    /// The address or the token cannot be sent.
    #[error("the address {0:?} or the token is not valid")]
    Invalid(String),
    /// The agent does not answer.
    #[error("cannot reach the agent at {0}: {1}; check that it runs, and -http-addr")]
    Unreachable(String, io::Error),
    /// The agent refuses.
    #[error("Unexpected response code: {0} ({1})")]
    Refused(u16, String),
    /// A file cannot be read.
    #[error("cannot read {}: {}", .0.display(), .1)]
    File(PathBuf, io::Error),
}

impl LocalAgent {
    /// Reads a path below `/v1/`, and returns the body. Has no timeout.
    ///
    /// # Errors
    /// See [`CommandError`].
    pub async fn get(&self, path: &str) -> Result<String, CommandError> {
        self.call(Method::GET, path, Vec::new()).await
    }

    /// As [`LocalAgent::get`], for a write. `name` follows the path.
    ///
    /// # Errors
    /// The same.
    pub async fn put(&self, path: &str, name: &str, body: Vec<u8>) -> Result<String, CommandError> {
        self.call(
            Method::PUT,
            &format!("{path}{}", utf8_percent_encode(name, NON_ALPHANUMERIC)),
            body,
        )
        .await
    }

    async fn call(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> Result<String, CommandError> {
        let invalid = || CommandError::Invalid(self.address.clone());
        let socket = Url::parse(&self.address).ok().filter(|url| url.socket_path().is_some());
        let base =
            if socket.is_some() { "http://localhost" } else { self.address.trim_end_matches('/') };
        let uri = address(&format!("{base}/v1/{path}")).ok_or_else(invalid)?;
        let request =
            Request::builder().method(method).uri(uri).header("x-consul-token", &self.token);
        let server_name = Some(self.server_name.clone()).filter(|name| !name.is_empty());
        let caller = Caller { tls: self.tls.clone(), server_name, socket };
        let exchange = caller
            .exchange(request.body(Bytes::from(body)).map_err(|_| invalid())?, ANSWER_BYTES_MAX);
        let (head, body) = exchange
            .await
            .map_err(|error| CommandError::Unreachable(self.address.clone(), error))?
            .into_parts();
        if head.status.is_success() {
            Ok(body)
        } else {
            Err(CommandError::Refused(head.status.as_u16(), body))
        }
    }
}
