//! What the applications of a service speak.

use std::fmt;

use quorate_consul_catalog::refusal::Refusal;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    #[default]
    Tcp,
    Http,
    Http2,
    Grpc,
}

impl Protocol {
    const ALL: [Self; 4] = [Self::Tcp, Self::Http, Self::Http2, Self::Grpc];

    pub fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Http => "http",
            Self::Http2 => "http2",
            Self::Grpc => "grpc",
        }
    }

    /// `None` for an empty or unknown name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }

    /// The protocol in the `Config` of a proxy or an upstream.
    pub fn of_config(config: &Map<String, Value>) -> Option<Self> {
        Self::named(config.get("protocol")?.as_str()?)
    }

    /// Whether proxies see its requests.
    pub fn is_http(self) -> bool {
        self != Self::Tcp
    }

    pub fn needs_http2(self) -> bool {
        matches!(self, Self::Http2 | Self::Grpc)
    }

    /// Gives a field its stored form. It may be empty.
    pub(crate) fn normalize(name: &mut str) -> Result<(), Refusal> {
        name.make_ascii_lowercase();
        if name.is_empty() || Self::named(name).is_some() {
            return Ok(());
        }
        let known = Self::ALL.map(Self::name).join(", ");
        Err(Refusal::failed(format!("invalid protocol {name:?}: use {known}")))
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}
