//! The listen URLs of a member, and the URLs that it advertises.

use std::net::Ipv4Addr;

use quorate_net::url::Url;

use super::super::flags::{Flags, default_value};
use super::error::ConfigError;
use quorate_net::interfaces::own_address;

/// All IPv4 addresses, as the host of a listen URL.
const ANY_HOST: &str = "0.0.0.0";

/// The URLs of a flag, sorted. As in etcd, each counts once: templates often list the address of the
/// machine beside 127.0.0.1, which can be the same.
pub(super) fn urls(flags: &Flags, flag: &'static str) -> Result<Vec<Url>, ConfigError> {
    // Peers must know the port in advance, so only other URLs may leave its choice to the system.
    let is_of_peers = matches!(flag, "listen-peer-urls" | "initial-advertise-peer-urls");
    let parse = if is_of_peers { Url::parse_list } else { Url::parse_client_list };
    let mut urls = parse(flags.value(flag)).map_err(|error| ConfigError::Url { flag, error })?;
    urls.dedup();
    Ok(urls)
}

pub(super) fn listen_urls(flags: &Flags, flag: &'static str) -> Result<Vec<Url>, ConfigError> {
    let urls = urls(flags, flag)?;
    let is_name = |url: &&Url| url.bind_address().is_none() && url.socket_path().is_none();
    match urls.iter().find(is_name) {
        Some(url) => Err(ConfigError::BindName { flag, url: url.clone() }),
        None => Ok(urls),
    }
}

/// The URLs of a flag that may be empty.
pub(super) fn optional_urls(flags: &Flags, flag: &'static str) -> Result<Vec<Url>, ConfigError> {
    if flags.value(flag).is_empty() { Ok(Vec::new()) } else { listen_urls(flags, flag) }
}

/// Rejects two flags that listen on the same port or Unix socket.
pub(super) fn check_ports(flags: &[(&'static str, &[Url])]) -> Result<(), ConfigError> {
    for (place, &(first, before)) in flags.iter().enumerate() {
        for &(second, urls) in &flags[place + 1..] {
            let shared = urls.iter().find(|url| before.iter().any(|one| one.shares_port(url)));
            if let Some(url) = shared {
                return Err(ConfigError::SamePort { first, second, url: url.clone() });
            }
        }
    }
    Ok(())
}

pub(super) fn advertise_client_urls(flags: &Flags) -> Result<Vec<Url>, ConfigError> {
    if flags.text("listen-client-urls").is_some() && flags.text("advertise-client-urls").is_none() {
        return Err(ConfigError::AdvertiseMissing);
    }
    let advertised = urls(flags, "advertise-client-urls")?;
    let outside =
        seen_from_outside(flags, "advertise-client-urls", "listen-client-urls", own_address)?;
    Ok(outside.map_or(advertised, |url| vec![url]))
}

/// The URL to advertise instead of the default one, which has the host `localhost`. As in etcd, that
/// is the address of this machine if the member listens on all IPv4 addresses. `None` if the flags
/// say something else.
pub(super) fn seen_from_outside(
    flags: &Flags,
    advertised: &'static str,
    listening: &'static str,
    own_address: impl FnOnce() -> Option<Ipv4Addr>,
) -> Result<Option<Url>, ConfigError> {
    let is_default = Url::list(&urls(flags, advertised)?) == default_value(advertised);
    let listening = urls(flags, listening)?;
    let any = listening.first().filter(|url| is_default && url.host() == ANY_HOST);
    Ok(any.and_then(|url| Some(Url::new(own_address()?.to_string(), url.port()))))
}
