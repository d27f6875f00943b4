//! Why a call fails.

use std::io;

use quorate_net::tls::TlsError;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The agent's address is malformed.
    #[error("the address {0:?} is not valid: use HOST:PORT, an http or https URL, or unix://PATH")]
    Address(String),
    /// A certificate or key is unusable.
    #[error("{}", with_own_flags(.0))]
    Tls(Box<TlsError>),
    /// HTTP cannot carry the request, for example because the token has a line break.
    #[error("cannot encode the request: {0}; check the token and the arguments")]
    Unsendable(String),
    /// No complete answer arrived. A write may have taken effect.
    #[error("cannot reach the agent at {address}: {cause}; {}", remedy(.cause))]
    Unreachable { address: String, cause: io::Error },
    /// The agent refused. Scripts look for this wording of Consul's.
    #[error("Unexpected response code: {status} ({body})")]
    Refused {
        status: u16,
        /// The agent's reason.
        body: String,
    },
    /// The answer exceeds this number of bytes.
    #[error("the agent's answer exceeds {0} bytes; ask for less")]
    TooLarge(usize),
    /// The answer is not the expected JSON.
    #[error("cannot decode the agent's answer: {0}; check that -http-addr leads to an agent")]
    Malformed(serde_json::Error),
}

impl Error {
    /// Omits the credentials, since messages end up in logs.
    pub(crate) fn invalid_address(address: &str) -> Self {
        Self::Address(match address.rsplit_once('@') {
            Some((_, host)) => format!("...@{host}"),
            None => address.to_owned(),
        })
    }

    /// The HTTP status, if the agent refused.
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Refused { status, .. } => Some(*status),
            _ => None,
        }
    }

    /// Whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::Refused { status: 429 | 500.., .. })
    }
}

/// A [`TlsError`] names the flags of etcd's client.
fn with_own_flags(error: &TlsError) -> String {
    if matches!(error, TlsError::Pair { .. }) {
        return "-client-key is not the key of the certificate in -client-cert".to_owned();
    }
    let text = error.to_string();
    match text.split_once(": ") {
        Some(("--cacert", problem)) => format!("-ca-file or -ca-path: {problem}"),
        Some(("--cert", problem)) => format!("-client-cert: {problem}"),
        Some(("--key", problem)) => format!("-client-key: {problem}"),
        _ => text,
    }
}

/// The errors of TLS arrive as text, through several layers.
fn remedy(cause: &io::Error) -> &'static str {
    match cause.to_string() {
        text if text.contains("invalid peer certificate") => "check -ca-file and -tls-server-name",
        text if text.contains("fatal alert") => "check -client-cert and -client-key",
        text if text.contains("invalid HTTP version") => "check whether -http-addr needs https://",
        text if text.contains("InvalidContentType") => "check whether -http-addr needs http://",
        _ => "check that it runs, and -http-addr",
    }
}
