//! Reads the address of an agent, in the forms of `CONSUL_HTTP_ADDR`.

use http::Uri;
use percent_encoding::percent_decode_str;
use quorate_net::url::Url;

pub(crate) struct Address {
    pub(crate) socket: Url,
    pub(crate) is_secure: bool,
    /// The value of the header `Host`.
    pub(crate) host: String,
    /// The path before `/v1`, for an agent behind a reverse proxy.
    pub(crate) prefix: String,
    /// The `user:password` of the URL, or empty.
    pub(crate) credentials: String,
}

impl Address {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.trim().split_once("://").unwrap_or(("http", text.trim()));
        let is_secure = match &*scheme.to_ascii_lowercase() {
            "http" => false,
            "https" => true,
            "unix" => return Url::parse(text).ok().map(Self::of_socket),
            _ => return None,
        };
        // As in Go, a missing host is this machine.
        let implied_host = if rest.starts_with(':') { "localhost" } else { "" };
        let uri: Uri = format!("http://{implied_host}{rest}").parse().ok()?;
        let authority = uri.authority()?.as_str();
        let (credentials, host) = authority.rsplit_once('@').unwrap_or(("", authority));
        let name = uri.host().filter(|name| !name.is_empty())?;
        let port = match host.strip_prefix(name)? {
            "" if is_secure => 443,
            "" => 80,
            _ => uri.port_u16()?,
        };
        Some(Self {
            socket: Url::new(name.trim_matches(['[', ']']), port),
            is_secure,
            host: host.to_owned(),
            prefix: uri.path().trim_end_matches('/').to_owned(),
            credentials: percent_decode_str(credentials).decode_utf8_lossy().into_owned(),
        })
    }

    fn of_socket(socket: Url) -> Self {
        let host = "localhost".to_owned();
        Self { socket, is_secure: false, host, prefix: String::new(), credentials: String::new() }
    }
}

/// Omits the credentials, since messages end up in logs.
impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let scheme = match self.socket.socket_path() {
            Some(_) => "unix",
            None if self.is_secure => "https",
            None => "http",
        };
        write!(f, "{scheme}://{}{}", self.socket.address(), self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMS: [(&str, &str); 5] = [
        ("agent:8500", "http://agent:8500"),
        (":8500", "http://localhost:8500"),
        ("HTTPS://user:secret@agent/consul/", "https://agent:443/consul"),
        ("http://[::1]:1", "http://[::1]:1"),
        ("unix:///run/agent.sock", "unix:///run/agent.sock"),
    ];

    #[test]
    fn every_form_is_read_and_a_wrong_port_is_not_replaced() {
        for (text, expected) in FORMS {
            assert_eq!(Address::parse(text).unwrap().to_string(), expected);
        }
        for text in ["", "ftp://agent", "agent:85000", "agent:port", "two words"] {
            assert!(Address::parse(text).is_none(), "{text}");
        }
    }

    #[test]
    fn fuzz_addresses_of_agents() {
        quorate_fuzz::fuzz(2, &FORMS.map(|(text, _)| text), |bytes| {
            Address::parse(&String::from_utf8_lossy(bytes))
                .inspect(|address| assert!(!address.prefix.contains([' ', '\r', '\n'])))
                .is_some()
        });
    }
}
