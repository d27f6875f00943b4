//! The URLs of members, in the forms that etcd accepts: a scheme with a host and a port, or with the
//! path of a Unix socket.

use std::fmt;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::Path;

use thiserror::Error;

/// `http://host:port`, or `unix://path` for a Unix socket; with TLS `https` and `unixs`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Url {
    is_secure: bool,
    target: Target,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Host { host: String, port: u16 },
    Socket(String),
}

/// The longest path of a Unix socket, without the zero at its end. On Linux it has 107 bytes
/// (unix(7)).
pub const SOCKET_PATH_BYTES_MAX: usize =
    size_of::<libc::sockaddr_un>() - std::mem::offset_of!(libc::sockaddr_un, sun_path) - 1;

/// Why a text is not a usable URL.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum UrlError {
    #[error("URL scheme must be http, https, unix, or unixs: {0}")]
    Scheme(String),
    /// Host or port is missing, or the port is not a number below 65536.
    #[error("URL address does not have the form \"host:port\": {0}")]
    HostPort(String),
    /// Port 0 means any free port, which peers could not find.
    #[error("{0}: port 0 is not allowed here; use a port from 1 to 65535")]
    PortZero(String),
    /// Something follows the port.
    #[error("URL must not contain a path: {0}")]
    Path(String),
    /// There is no file name after `unix:`.
    #[error("{0}: expected the path of a socket, as in unix:///run/quorate.sock")]
    NoSocket(String),
    /// The system cannot use the path of the Unix socket.
    #[error(
        "{url}: the path of the socket has {bytes} bytes, and this system allows {SOCKET_PATH_BYTES_MAX}: \
         use a shorter path, or one that is relative to the working directory, as in unix://name"
    )]
    LongSocket {
        url: String,
        /// The length of its path.
        bytes: usize,
    },
    /// A user or a password precedes the host. Contains only the text after them.
    #[error("URL must not contain a user or a password: remove the part before @{0}")]
    Credentials(String),
    #[error("the list of URLs is empty")]
    Empty,
}

impl Url {
    /// A plaintext URL.
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self { is_secure: false, target: Target::Host { host: host.into(), port } }
    }

    /// Parses a URL.
    ///
    /// # Errors
    /// See [`UrlError`].
    pub fn parse(text: &str) -> Result<Self, UrlError> {
        let url = Self::parse_any_port(text)?;
        match url.target {
            Target::Host { port: 0, .. } => Err(UrlError::PortZero(text.trim().to_owned())),
            _ => Ok(url),
        }
    }

    fn parse_any_port(text: &str) -> Result<Self, UrlError> {
        let text = text.trim();
        if let Some(url) = Self::parse_socket(text) {
            return url;
        }
        // First, because the other errors repeat the whole text.
        if let Some((_, rest)) = text.rsplit_once('@') {
            return Err(UrlError::Credentials(rest.to_owned()));
        }
        let (scheme, rest) =
            text.split_once("://").ok_or_else(|| UrlError::Scheme(text.to_owned()))?;
        let is_secure = match scheme {
            "http" => false,
            "https" => true,
            _ => return Err(UrlError::Scheme(text.to_owned())),
        };
        let host_port = || UrlError::HostPort(text.to_owned());
        let address = match rest.split_once('/') {
            None | Some((_, "")) => rest.trim_end_matches('/'),
            Some(_) => return Err(UrlError::Path(text.to_owned())),
        };
        let (host, port) = address.rsplit_once(':').ok_or_else(host_port)?;
        let port = port.parse().map_err(|_| host_port())?;
        let host = match host.strip_prefix('[').map(|inner| inner.strip_suffix(']')) {
            Some(inner) => inner.ok_or_else(host_port)?,
            None if host.contains(':') => return Err(host_port()),
            None => host,
        };
        if host.is_empty() {
            return Err(host_port());
        }
        Ok(Self { is_secure, target: Target::Host { host: host.to_owned(), port } })
    }

    /// Parses the URL of a Unix socket, with or without `//`. Returns `None` for any other scheme.
    /// As in etcd, the path is relative unless it begins with `/`: `unix://name:1` is the file
    /// `name:1` in the working directory.
    fn parse_socket(text: &str) -> Option<Result<Self, UrlError>> {
        let (is_secure, rest) = match text.split_once(':')? {
            ("unix", rest) => (false, rest),
            ("unixs", rest) => (true, rest),
            _ => return None,
        };
        let path = rest.strip_prefix("//").unwrap_or(rest);
        if path.is_empty() || path.ends_with('/') {
            return Some(Err(UrlError::NoSocket(text.to_owned())));
        }
        if path.len() > SOCKET_PATH_BYTES_MAX {
            let (url, bytes) = (text.to_owned(), path.len());
            return Some(Err(UrlError::LongSocket { url, bytes }));
        }
        Some(Ok(Self { is_secure, target: Target::Socket(path.to_owned()) }))
    }

    /// Parses a comma-separated list, and sorts it as etcd does.
    ///
    /// # Errors
    /// The list is empty or contains an invalid URL.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, UrlError> {
        Self::parse_each(text, Self::parse)
    }

    /// As [`Url::parse_list`], for the URLs of clients, whose port may be 0. As in etcd, that means
    /// any free port: a user can look it up, but peers cannot.
    ///
    /// # Errors
    /// As [`Url::parse_list`].
    pub fn parse_client_list(text: &str) -> Result<Vec<Self>, UrlError> {
        Self::parse_each(text, Self::parse_any_port)
    }

    fn parse_each(
        text: &str,
        parse: impl Fn(&str) -> Result<Self, UrlError>,
    ) -> Result<Vec<Self>, UrlError> {
        if text.trim().is_empty() {
            return Err(UrlError::Empty);
        }
        let mut urls = text.split(',').map(parse).collect::<Result<Vec<_>, _>>()?;
        urls.sort_by_key(Self::to_string);
        Ok(urls)
    }

    /// Formats a list for [`Url::parse_list`].
    pub fn list(urls: &[Self]) -> String {
        urls.iter().map(Self::to_string).collect::<Vec<_>>().join(",")
    }

    /// Whether the scheme is `https` or `unixs`.
    pub fn is_secure(&self) -> bool {
        self.is_secure
    }

    /// The host, without brackets. A certificate must be valid for it. As in etcd, the host of a
    /// Unix socket is the name of its file without anything that follows a colon.
    pub fn host(&self) -> &str {
        match &self.target {
            Target::Host { host, .. } => host,
            Target::Socket(path) => {
                let name = path.rsplit('/').next().unwrap_or(path);
                name.split(':').next().unwrap_or(name)
            }
        }
    }

    /// The port; 0 for a Unix socket.
    pub fn port(&self) -> u16 {
        match self.target {
            Target::Host { port, .. } => port,
            Target::Socket(_) => 0,
        }
    }

    /// The path of a Unix socket, or `None` for any other URL.
    pub fn socket_path(&self) -> Option<&Path> {
        match &self.target {
            Target::Host { .. } => None,
            Target::Socket(path) => Some(Path::new(path)),
        }
    }

    /// Whether both lists lead to the same addresses. Like etcd, this resolves host names, so it can
    /// block. A name that cannot be resolved only equals itself.
    pub fn lead_to_same(one: &[Self], other: &[Self]) -> bool {
        // Resolving names takes time, so equal URLs come first.
        let is_in = |url: &Self, list: &[Self]| {
            list.contains(url) || list.iter().any(|known| url.leads_to_same(known))
        };
        one.len() == other.len()
            && one.iter().all(|url| is_in(url, other))
            && other.iter().all(|url| is_in(url, one))
    }

    /// Whether both URLs lead to the same address. Can block, as [`Url::lead_to_same`].
    pub fn leads_to_same(&self, other: &Self) -> bool {
        if self == other {
            return true;
        }
        let (Target::Host { host, port }, Target::Host { host: other_host, port: other_port }) =
            (&self.target, &other.target)
        else {
            return false;
        };
        if (self.is_secure, port) != (other.is_secure, other_port) {
            return false;
        }
        let addresses = |host: &str| (host, *port).to_socket_addrs();
        let (Ok(mut own), Ok(others)) = (addresses(host), addresses(other_host)) else {
            return false;
        };
        let others: Vec<SocketAddr> = others.collect();
        own.any(|address| others.contains(&address))
    }

    /// The address to listen on, or `None` if the host is neither an IP address nor `localhost`, or
    /// the URL is that of a Unix socket.
    pub fn bind_address(&self) -> Option<(IpAddr, u16)> {
        match &self.target {
            Target::Host { host, port } if host == "localhost" => {
                Some((IpAddr::from([127, 0, 0, 1]), *port))
            }
            Target::Host { host, port } => Some((host.parse().ok()?, *port)),
            Target::Socket(_) => None,
        }
    }

    /// Whether a program cannot listen on both URLs at once, because they have the same port or
    /// socket. `0.0.0.0` and `::` include every other address.
    pub fn shares_port(&self, other: &Self) -> bool {
        if self.socket_path().is_some() || other.socket_path().is_some() {
            return self.socket_path() == other.socket_path();
        }
        let any = |url: &Self| url.bind_address().is_some_and(|(ip, _)| ip.is_unspecified());
        let same_host = self.bind_address() == other.bind_address();
        self.port() == other.port() && self.port() != 0 && (same_host || any(self) || any(other))
    }

    /// The part after the scheme: `host:port`, or the path of a Unix socket.
    pub fn address(&self) -> impl fmt::Display {
        fmt::from_fn(|f| match &self.target {
            Target::Host { host, port } if host.contains(':') => write!(f, "[{host}]:{port}"),
            Target::Host { host, port } => write!(f, "{host}:{port}"),
            Target::Socket(path) => f.write_str(path),
        })
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match (&self.target, self.is_secure) {
            (Target::Host { .. }, false) => "http",
            (Target::Host { .. }, true) => "https",
            (Target::Socket(_), false) => "unix",
            (Target::Socket(_), true) => "unixs",
        };
        write!(f, "{scheme}://{}", self.address())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_hosts_of_all_kinds_and_prints_them_back() {
        for text in ["http://localhost:2379", "https://10.0.0.1:1", "http://[::1]:2380"] {
            assert_eq!(Url::parse(text).map(|url| url.to_string()), Ok(text.to_owned()));
        }
        assert_eq!(Url::parse("http://a:1/"), Ok(Url::new("a", 1)));
        assert_eq!(Url::parse("http://[::1]:2").expect("a URL").host(), "::1");
    }

    #[test]
    fn says_what_is_wrong() {
        let cases = [
            ("127.0.0.1:2379", "URL scheme must be http, https, unix, or unixs: 127.0.0.1:2379"),
            ("ftp://a:1", "URL scheme must be http, https, unix, or unixs: ftp://a:1"),
            ("unix://", "unix://: expected the path of a socket, as in unix:///run/quorate.sock"),
            ("http://a", "URL address does not have the form \"host:port\": http://a"),
            ("http://a:x", "URL address does not have the form \"host:port\": http://a:x"),
            ("http://a:65536", "URL address does not have the form \"host:port\": http://a:65536"),
            ("http://a:0", "http://a:0: port 0 is not allowed here; use a port from 1 to 65535"),
            ("http://:1", "URL address does not have the form \"host:port\": http://:1"),
            ("http://::1:1", "URL address does not have the form \"host:port\": http://::1:1"),
            ("http://[::1:1", "URL address does not have the form \"host:port\": http://[::1:1"),
            ("http://a:1/path", "URL must not contain a path: http://a:1/path"),
        ];
        for (text, message) in cases {
            let error = Url::parse(text).expect_err(text);
            assert_eq!(error.to_string(), message);
        }
        assert_eq!(Url::parse_list(" "), Err(UrlError::Empty));
    }

    #[test]
    fn lists_are_sorted() {
        let urls = Url::parse_list("http://b:1,http://a:2").expect("a list");
        assert_eq!(urls, [Url::new("a", 2), Url::new("b", 1)]);
        assert_eq!(Url::list(&urls), "http://a:2,http://b:1");
    }

    #[test]
    fn one_address_can_be_written_in_several_ways() {
        let list = |text: &str| Url::parse_list(text).expect("URLs");
        let same = |one: &str, other: &str| Url::lead_to_same(&list(one), &list(other));
        assert!(same("http://[::1]:1", "http://[0:0:0:0:0:0:0:1]:1"));
        assert!(same("http://localhost:1,http://[::2]:1", "http://[0::2]:1,http://127.0.0.1:1"));
        assert!(!same("http://127.0.0.1:1", "http://127.0.0.1:2"));
        assert!(!same("http://127.0.0.1:1", "https://127.0.0.1:1"));
        assert!(!same("http://127.0.0.1:1", "http://127.0.0.1:1,http://127.0.0.2:1"));
    }

    #[test]
    fn clients_may_be_served_at_any_port() {
        let urls = Url::parse_client_list("http://a:0").expect("a list");
        assert_eq!(urls, [Url::new("a", 0)]);
        let refused = UrlError::PortZero("http://a:0".to_owned());
        assert_eq!(Url::parse_list("http://a:0"), Err(refused));
    }

    #[test]
    fn only_addresses_can_be_bound() {
        assert!(Url::new("0.0.0.0", 1).bind_address().is_some());
        assert!(Url::new("localhost", 1).bind_address().is_some());
        assert!(Url::new("example.com", 1).bind_address().is_none());
    }

    /// `unix` URLs were refused.
    #[test]
    fn unix_sockets_have_paths() {
        for (text, printed, path, host) in [
            ("unix:///run/q.sock", "unix:///run/q.sock", "/run/q.sock", "q.sock"),
            ("unix:/run/q.sock", "unix:///run/q.sock", "/run/q.sock", "q.sock"),
            ("unixs://localhost:1", "unixs://localhost:1", "localhost:1", "localhost"),
            ("unix:a/b", "unix://a/b", "a/b", "b"),
        ] {
            let url = Url::parse(text).expect(text);
            assert_eq!(url.to_string(), printed);
            assert_eq!(url.socket_path(), Some(Path::new(path)));
            assert_eq!((url.host(), url.port(), url.bind_address()), (host, 0, None));
            assert_eq!(url.is_secure(), text.starts_with("unixs"));
        }
        let longest = format!("unix://{}", "a".repeat(SOCKET_PATH_BYTES_MAX));
        assert!(Url::parse(&longest).is_ok());
        let error = Url::parse(&format!("{longest}b")).expect_err("too long").to_string();
        assert!(error.contains("use a shorter path"), "{error}");
        assert!(Url::parse("unix:///run/").is_err());
    }

    #[test]
    fn two_urls_share_a_port_or_a_socket() {
        let url = |text: &str| Url::parse_any_port(text).expect("a URL");
        let share = |one: &str, other: &str| url(one).shares_port(&url(other));
        assert!(share("unix://a:1", "unixs://a:1"));
        assert!(!share("unix://a:1", "unix://a:2"));
        assert!(!share("http://127.0.0.1:0", "unix://a:1"));
        assert!(share("http://0.0.0.0:1", "https://127.0.0.1:1"));
        assert!(!share("http://127.0.0.1:0", "https://127.0.0.1:0"));
    }
}
