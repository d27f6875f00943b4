//! What the applications of a service speak.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::refusal::Refusal;

const KEY: &str = "protocol";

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
        Self::named(Self::in_config(config)?.as_str()?)
    }

    /// The value of its key, which can have any letter case. An empty value sets nothing.
    pub fn in_config(config: &Map<String, Value>) -> Option<&Value> {
        let spellings = config.iter().filter(|(key, _)| Self::is_key(key)).map(|(_, value)| value);
        config.get(KEY).into_iter().chain(spellings).find(|value| !value.is_null() && *value != "")
    }

    /// Whether this key of a `Config` sets the protocol.
    pub fn is_key(key: &str) -> bool {
        key.eq_ignore_ascii_case(KEY)
    }

    /// Whether proxies see its requests.
    pub fn is_http(self) -> bool {
        self != Self::Tcp
    }

    pub fn needs_http2(self) -> bool {
        matches!(self, Self::Http2 | Self::Grpc)
    }

    /// Gives a field its stored form. It may be empty.
    pub fn normalize(name: &mut str) -> Result<(), Refusal> {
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
