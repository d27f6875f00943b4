//! Options of Consul's API.

use std::net::SocketAddr;

use quorate_consul::Source;
use quorate_net::url::Url;
use quorate_registry::NAME_BYTES_MAX;

use super::super::flags::{FlagError, Flags};
use super::error::ConfigError;

pub(super) const HTTP_FLAG: &str = "consul-http-addr";
const DNS_FLAG: &str = "consul-dns-addr";
const PREFIX_FLAG: &str = "consul-kv-prefix";
const CONFIG_FLAG: &str = "consul-config";

/// Where and how to serve Consul's API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsulOptions {
    /// URLs to listen on for HTTP: `--consul-http-addr`.
    pub http_urls: Vec<Url>,
    /// Addresses to listen on for DNS, over UDP and TCP: `--consul-dns-addr`.
    pub dns_addresses: Vec<SocketAddr>,
    /// Consul's configuration: `--consul-config`.
    pub sources: Vec<Source>,
    /// The prefix for copies of Consul's keys among etcd's; empty to remove the copies, `None` to
    /// leave them as they are: `--consul-kv-prefix`.
    pub kv_prefix: Option<String>,
}

impl ConsulOptions {
    /// `None` if the API is off.
    pub(super) fn from_flags(flags: &Flags) -> Result<Option<Self>, ConfigError> {
        let (http_urls, dns_urls) = (urls(flags, HTTP_FLAG)?, urls(flags, DNS_FLAG)?);
        if http_urls.is_empty() && dns_urls.is_empty() {
            let given =
                [PREFIX_FLAG, CONFIG_FLAG].into_iter().find(|flag| !flags.value(flag).is_empty());
            return given.map_or(Ok(None), |flag| Err(ConfigError::ConsulOff(flag)));
        }
        let invalid = |flag, value: String, expected| {
            ConfigError::from(FlagError::Value { flag, value, expected })
        };
        let dns_addresses = dns_urls.iter().map(|url| {
            let address = url.bind_address().filter(|_| !url.is_secure());
            address
                .map(SocketAddr::from)
                .ok_or_else(|| invalid(DNS_FLAG, url.to_string(), "an IP address and a port"))
        });
        let kv_prefix = match flags.value(PREFIX_FLAG) {
            "" => None,
            "off" => Some(String::new()),
            long if long.len() > NAME_BYTES_MAX => {
                return Err(invalid(PREFIX_FLAG, long.to_owned(), "at most 4096 bytes"));
            }
            prefix => Some(prefix.to_owned()),
        };
        Ok(Some(Self {
            http_urls,
            dns_addresses: dns_addresses.collect::<Result<_, _>>()?,
            sources: flags
                .list(CONFIG_FLAG, &[','])
                .into_iter()
                .map(|path| Source::Path(path.into()))
                .collect(),
            kv_prefix,
        }))
    }
}

/// As in `CONSUL_HTTP_ADDR`, the scheme is optional.
fn urls(flags: &Flags, flag: &'static str) -> Result<Vec<Url>, ConfigError> {
    let parse = |text: String| {
        let text = if text.contains("://") { text } else { format!("http://{text}") };
        let url = Url::parse(&text).map_err(|error| ConfigError::Url { flag, error })?;
        if url.bind_address().is_none() && url.socket_path().is_none() {
            return Err(ConfigError::BindName { flag, url });
        }
        Ok(url)
    };
    flags.list(flag, &[',']).into_iter().map(parse).collect()
}
