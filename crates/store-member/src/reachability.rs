//! Warns if other members probably cannot reach this one.

use quorate_net::description::Description;
use quorate_raft::{Configuration, NodeId};

use crate::config::{ServerConfig, Url};

/// Warns if the member's flags have other peer URLs than the configuration, which the other members
/// use. The flags of a member with data may have none.
pub(super) fn warn_if_moved(config: &ServerConfig, member: NodeId, known: &Configuration) {
    let own = config.peer_urls(config.member);
    let urls = known.members.get(&member).map(|known| Description::of(known).peer_urls);
    if let Some(urls) = urls
        && !urls.is_empty()
        && !own.is_empty()
        && !any_leads_to_same(&own, &urls)
    {
        let (id, known, own) = (format!("{:x}", member.0), Url::list(&urls), Url::list(&own));
        tracing::warn!(
            cluster_peer_urls = known,
            own_peer_urls = own,
            "the peer URLs in this member's flags differ from those that the other members use: \
             correct --initial-advertise-peer-urls, or update the cluster (quorate member update \
             {id} --peer-urls={own}). Without a quorum, see docs/runbooks/store-copies.md"
        );
    }
}

/// Whether a URL of one list leads to the address of one in the other.
pub fn any_leads_to_same(one: &[Url], other: &[Url]) -> bool {
    let any =
        |same: fn(&Url, &Url) -> bool| one.iter().any(|url| other.iter().any(|o| same(url, o)));
    // Resolving names takes time.
    any(Url::eq) || any(Url::leads_to_same)
}

/// Warns if this member advertises peer URLs at which it does not listen.
pub(super) fn warn_if_not_listening(config: &ServerConfig) {
    let (advertised, listening) =
        (config.peer_urls(config.member), config.listen_peer_urls.clone());
    let check = move || {
        if !advertised.is_empty() && !advertised.iter().any(|url| is_served(url, &listening)) {
            tracing::warn!(
                advertised = Url::list(&advertised),
                listening = Url::list(&listening),
                "no URL in --listen-peer-urls matches --initial-advertise-peer-urls: other members \
                 cannot reach this one, unless a proxy or a port mapping forwards their connections"
            );
        }
    };
    // Resolving names must delay neither the start nor the end of the member. Without a thread,
    // only the warning is missing.
    let _ = std::thread::Builder::new().spawn(check);
}

/// Whether the member listens where an advertised URL leads.
pub fn is_served(advertised: &Url, listening: &[Url]) -> bool {
    listening.iter().any(|listening| {
        let is_any = listening.bind_address().is_some_and(|(ip, _)| ip.is_unspecified());
        let is_same_port = (listening.port(), listening.is_secure())
            == (advertised.port(), advertised.is_secure());
        is_same_port && (is_any || listening.leads_to_same(advertised))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_serves_the_urls_that_lead_to_it() {
        let url = |text: &str| Url::parse(text).expect("a URL");
        let served =
            |advertised: &str, listening: &str| is_served(&url(advertised), &[url(listening)]);
        assert!(served("http://127.0.0.1:1", "http://localhost:1"));
        assert!(served("http://10.0.0.1:1", "http://0.0.0.0:1"));
        assert!(served("https://member.invalid:1", "https://[::]:1"));
        assert!(!served("http://10.0.0.1:1", "http://localhost:1"));
        assert!(!served("http://10.0.0.1:1", "http://0.0.0.0:2"));
        assert!(!served("https://10.0.0.1:1", "http://0.0.0.0:1"));
    }
}
