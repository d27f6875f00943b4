//! What the console demands beyond its port's [rule for browsers](quorate_process::browser).
//!
//! Even a listed site cannot call the console, because it cannot add a header to its requests without
//! our consent. A login without a password needs a host that no site can point at the node.

use hyper::header::{HOST, ORIGIN};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use quorate_process::browser::{Sites, is_fixed};

use crate::Peer;
use crate::reply::Refusal;

/// The checks and watches of a Consul agent never send it.
const OWN_PAGE_HEADER: &str = "quorate-console";
const PROXY_HEADERS: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];

/// What the operator has opened to other machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exposure {
    /// They need TLS and a password.
    Guarded,
    /// `--insecure`, with the SQL port on loopback. They need a password.
    Plaintext,
    /// `--insecure`, and they reach the SQL port too.
    Open,
}

/// Whether a request may log in as a user whom the SQL port admits without a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    AsSqlPort,
    NeedsPassword,
}

pub(crate) fn check_host(
    head: &Parts,
    peer: Peer,
    exposure: Exposure,
    sites: &Sites,
) -> Result<Trust, Refusal> {
    let authority = authority(head).ok_or(Refusal::Host)?;
    let host = authority.host();
    let is_fixed = is_fixed(host);
    let is_local = peer.address.ip().to_canonical().is_loopback();
    if !peer.is_encrypted && exposure == Exposure::Guarded {
        is_local.then_some(()).ok_or(Refusal::Plaintext)?;
        (is_fixed || sites.lists_host(host)).then_some(()).ok_or(Refusal::Host)?;
    }
    // The HTTP port is often open for metrics, while the SQL port relies on loopback.
    let is_direct = !PROXY_HEADERS.iter().any(|name| head.headers.contains_key(*name));
    let reaches_sql = exposure == Exposure::Open || is_local;
    Ok(if is_fixed && is_direct && reaches_sql { Trust::AsSqlPort } else { Trust::NeedsPassword })
}

pub(crate) fn check_own_page(head: &Parts, peer: Peer) -> Result<(), Refusal> {
    let is_own = |origin: &[u8]| {
        // A proxy may have removed the TLS.
        let plain = origin.strip_prefix(b"http://").filter(|_| !peer.is_encrypted);
        let named =
            origin.strip_prefix(b"https://").or(plain).and_then(|it| Authority::try_from(it).ok());
        named.is_some() && named == authority(head)
    };
    let is_same_origin = head.headers.get(ORIGIN).is_none_or(|origin| is_own(origin.as_bytes()));
    (is_same_origin && head.headers.contains_key(OWN_PAGE_HEADER))
        .then_some(())
        .ok_or(Refusal::OtherPage)
}

/// HTTP/2 has it in the URI.
fn authority(head: &Parts) -> Option<Authority> {
    head.uri.authority().cloned().or_else(|| head.headers.get(HOST)?.as_bytes().try_into().ok())
}

#[cfg(test)]
mod tests {
    use super::Exposure::{Guarded, Open, Plaintext};
    use super::Trust::{AsSqlPort, NeedsPassword};
    use super::*;

    fn head(headers: &[(&str, &str)]) -> Parts {
        let request = headers
            .iter()
            .fold(hyper::Request::builder(), |it, (name, value)| it.header(*name, *value));
        request.body(()).unwrap().into_parts().0
    }

    fn plain(address: &str) -> Peer {
        Peer { address: address.parse().unwrap(), is_encrypted: false, other_end: None }
    }

    #[test]
    fn only_a_client_of_the_sql_port_may_omit_the_password() {
        let (local, remote) = (plain("[::ffff:127.0.0.1]:1"), plain("192.0.2.1:1"));
        let secure = Peer { is_encrypted: true, ..remote };
        let sites = &Sites { origins: vec!["https://proxy.example".into()], ..Sites::default() };
        for (host, peer, exposure, expected) in [
            ("127.0.0.1:5481", local, Guarded, Some(AsSqlPort)),
            ("[::1]:5481", local, Guarded, Some(AsSqlPort)),
            ("LocalHost", local, Guarded, Some(AsSqlPort)),
            ("localhost.example", local, Guarded, None),
            ("proxy.example", local, Guarded, Some(NeedsPassword)),
            ("", local, Open, None),
            ("localhost", remote, Guarded, None),
            ("localhost", secure, Guarded, Some(NeedsPassword)),
            ("db.example", secure, Guarded, Some(NeedsPassword)),
            ("localhost", remote, Plaintext, Some(NeedsPassword)),
            ("localhost", remote, Open, Some(AsSqlPort)),
            ("db.example", local, Open, Some(NeedsPassword)),
        ] {
            let trust = check_host(&head(&[("host", host)]), peer, exposure, sites).ok();
            assert_eq!(trust, expected, "{host} {peer:?} {exposure:?}");
        }
        let proxied = head(&[("host", "localhost"), ("x-forwarded-for", "192.0.2.1")]);
        assert_eq!(check_host(&proxied, local, Guarded, sites).unwrap(), NeedsPassword);
    }

    #[test]
    fn a_call_needs_the_header_and_the_own_origin() {
        let passes = |origin, header| {
            let head = head(&[("host", "localhost:1"), ("origin", origin), (header, "1")]);
            check_own_page(&head, plain("127.0.0.1:9")).is_ok()
        };
        assert!(passes("http://localhost:1", OWN_PAGE_HEADER));
        assert!(!passes("http://localhost:1", "other"));
        for origin in ["http://localhost:2", "http://localhost", "https://site.example:1", "null"] {
            assert!(!passes(origin, OWN_PAGE_HEADER), "{origin}");
        }
    }
}
