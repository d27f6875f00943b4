//! The paths of an application that its proxy serves without TLS, for checks and metrics.

use serde::{Deserialize, Serialize};

use super::proxy::is_unset;

/// Each can cost the proxy a listener.
const PATHS_MAX: usize = 64;
const PATH_BYTES_MAX: usize = 1024;

/// The block `Expose` of a proxy, or of defaults.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Expose {
    /// Whether the agent's HTTP and gRPC checks of the service go through the proxy.
    #[serde(skip_serializing_if = "is_unset")]
    pub checks: bool,
    #[serde(skip_serializing_if = "is_unset")]
    pub paths: Vec<ExposedPath>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ExposedPath {
    /// Where the proxy listens.
    pub listener_port: u16,
    /// Must equal the path of a request. A query in either does not count.
    pub path: String,
    /// Where the application listens.
    pub local_path_port: u16,
    /// What the application speaks: `http2`, or else `http`.
    #[serde(skip_serializing_if = "is_unset")]
    pub protocol: String,
    /// Go's clients send it. It has no effect.
    #[serde(skip_serializing_if = "is_unset")]
    pub parsed_from_check: bool,
}

impl Expose {
    /// Takes what this block does not set from a more general block.
    #[must_use]
    pub fn or(self, general: &Self) -> Self {
        let paths = if self.paths.is_empty() { general.paths.clone() } else { self.paths };
        Self { checks: self.checks || general.checks, paths }
    }

    /// The error names the invalid field.
    pub fn check(&self) -> Result<(), String> {
        if self.paths.len() > PATHS_MAX {
            return Err(format!("Expose can have at most {PATHS_MAX} paths"));
        }
        for (place, exposed) in self.paths.iter().enumerate() {
            let repeats = |earlier: &ExposedPath| {
                earlier.listener_port == exposed.listener_port && earlier.path == exposed.path
            };
            let problem = if !is_exposable(&exposed.path) {
                "Path must begin with /, and have only printable ASCII without #"
            } else if exposed.listener_port == 0 || exposed.local_path_port == 0 {
                "ListenerPort and LocalPathPort must be set"
            } else if !exposed.is_http2()
                && !["", "http"].contains(&&*exposed.protocol.to_lowercase())
            {
                "Protocol must be http or http2"
            } else if self.paths[..place].iter().any(repeats) {
                "an earlier item has the same Path and ListenerPort"
            } else {
                continue;
            };
            return Err(format!("Expose.Paths[{place}]: {problem}"));
        }
        Ok(())
    }
}

impl ExposedPath {
    pub fn is_http2(&self) -> bool {
        self.protocol.eq_ignore_ascii_case("http2")
    }

    /// The path without its query. Nomad copies both from a check, and requests match without it.
    pub fn bare_path(&self) -> &str {
        self.path.split_once('?').map_or(&self.path, |(path, _query)| path)
    }
}

/// Whether a request can have this path.
pub fn is_exposable(path: &str) -> bool {
    path.starts_with('/')
        && path.len() <= PATH_BYTES_MAX
        && path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#')
}
