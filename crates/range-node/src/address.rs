//! The address of a port.

use std::fmt;
use std::str::FromStr;

use quorate_net::url::Url;
use serde::{Deserialize, Serialize};

/// The longest name in DNS.
const HOST_BYTES_MAX: usize = 253;

/// `host:port`. Two names of one host are different addresses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Address(Url);

/// A text is no address.
#[derive(Debug, thiserror::Error)]
#[error("expected a host and a port above 0, such as 10.0.0.1:5480, db1:5480 or [::1]:5480")]
pub struct AddressError;

impl Address {
    /// The same with the scheme `http`.
    pub fn url(&self) -> &Url {
        &self.0
    }

    /// Whether only this machine can reach it.
    pub fn is_loopback(&self) -> bool {
        self.0.bind_address().is_some_and(|(ip, _)| ip.is_loopback())
    }

    /// Replaces a wildcard with the host of another address of the same machine.
    pub(crate) fn seen_like(&self, other: &Self) -> String {
        match (self.0.bind_address(), other.to_string().rsplit_once(':')) {
            (Some((_, port)), Some((host, _))) if self.is_wildcard() => format!("{host}:{port}"),
            _ => self.to_string(),
        }
    }

    pub(crate) fn is_wildcard(&self) -> bool {
        self.0.bind_address().is_some_and(|(ip, _)| ip.is_unspecified())
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let url = Url::parse(&format!("http://{}", text.trim().to_ascii_lowercase())).ok();
        url.filter(|url| url.host().len() <= HOST_BYTES_MAX).map(Self).ok_or(AddressError)
    }
}

impl TryFrom<String> for Address {
    type Error = AddressError;

    fn try_from(text: String) -> Result<Self, AddressError> {
        text.parse()
    }
}

impl From<Address> for String {
    fn from(address: Address) -> Self {
        address.to_string()
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.address())
    }
}
