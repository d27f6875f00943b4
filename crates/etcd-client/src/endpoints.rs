//! Finds the endpoints of the cluster. In order of precedence: the command line, quorate's
//! variables, etcdctl's variables, the running `quorate dev` cluster, and etcd's default address.

use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};

use quorate_net::url::{Url, UrlError};
use quorate_process::directories::state_directory;

use super::ClientError;

const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";
const VARIABLES: [&str; 2] = ["QUORATE_ENDPOINTS", "ETCDCTL_ENDPOINTS"];

/// The client URL of a member: `http://host:port`, or `unix://path` for a Unix socket; with TLS
/// `https` and `unixs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint(String);

impl Endpoint {
    /// Parses `host:port` with an optional scheme, or the URL of a Unix socket. The default scheme is
    /// https if `prefers_tls`, else http.
    ///
    /// # Errors
    /// An unsupported scheme, or a missing host or port.
    pub fn parse(text: &str, prefers_tls: bool) -> Result<Self, ClientError> {
        let wrong = |problem| ClientError::Endpoint { text: text.to_owned(), problem };
        if text.starts_with("unix:") || text.starts_with("unixs:") {
            return match Url::parse(text) {
                Ok(url) => Ok(Self(url.to_string())),
                Err(UrlError::LongSocket { .. }) => Err(wrong("the path is too long for a socket")),
                Err(_) => {
                    Err(wrong("expected the path of a socket, as in unix:///run/quorate.sock"))
                }
            };
        }
        if let Some((_, rest)) = text.rsplit_once('@') {
            let (text, problem) = (format!("...@{rest}"), "remove the user and the password");
            return Err(ClientError::Endpoint { text, problem });
        }
        let default = if prefers_tls { "https" } else { "http" };
        let (scheme, address) = text.split_once("://").unwrap_or((default, text));
        if !["http", "https"].contains(&scheme) {
            return Err(wrong("only http, https, unix and unixs are supported"));
        }
        let address = address.trim_end_matches('/');
        match address.rsplit_once(':') {
            Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => {
                Ok(Self(format!("{scheme}://{address}")))
            }
            _ => Err(wrong("expected host:port")),
        }
    }

    /// Parses an endpoint of a command line as etcdctl does: a missing host is this machine, and
    /// only the scheme, host and port of a URL count.
    ///
    /// # Errors
    /// An unsupported scheme, or a missing port.
    pub fn from_argument(text: &str, prefers_tls: bool) -> Result<Self, ClientError> {
        Self::parse(text, prefers_tls).or_else(|error| {
            let (scheme, address) = match text.split_once("://") {
                _ if text.starts_with("unix") => return Err(error),
                Some((scheme, rest)) => {
                    (format!("{scheme}://"), rest.split(['/', '?', '#']).next().unwrap_or(rest))
                }
                None => (String::new(), text),
            };
            let host = if address.starts_with(':') { "localhost" } else { "" };
            let url = format!("{}{host}{address}", scheme.to_ascii_lowercase());
            Self::parse(&url, prefers_tls).or(Err(error))
        })
    }

    /// Whether it uses TLS.
    pub fn is_secure(&self) -> bool {
        self.0.starts_with("https://") || self.0.starts_with("unixs://")
    }

    pub(super) fn is_socket(&self) -> bool {
        self.0.starts_with("unix")
    }

    /// The URL.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The sources of endpoints besides the command line.
pub struct Environment<'a> {
    /// Environment variables.
    pub variable: &'a dyn Fn(&str) -> Option<OsString>,
    /// Reads a file; `None` if it is missing or unreadable.
    pub read: &'a dyn Fn(&Path) -> Option<String>,
    /// Whether endpoints without a scheme use https, as in etcdctl if certificates are set.
    pub prefers_tls: bool,
}

/// The file in the state directory where `quorate dev` records its endpoints.
pub fn record_path(variable: &dyn Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    Some(state_directory(variable)?.join("endpoints"))
}

/// Returns the endpoints to try, at least one. `given` is the value of `--endpoints`.
///
/// # Errors
/// An endpoint is invalid, or `--endpoints` is empty.
pub fn find_endpoints(
    given: Option<&str>,
    environment: &Environment<'_>,
) -> Result<Vec<Endpoint>, ClientError> {
    let parse_list = |text: &str| parse_list(text, environment.prefers_tls);
    if let Some(text) = given {
        let endpoints = parse_list(text)?;
        if endpoints.is_empty() {
            return Err(ClientError::NoEndpoints);
        }
        return Ok(endpoints);
    }
    for name in VARIABLES {
        let text = (environment.variable)(name).map(|value| value.to_string_lossy().into_owned());
        let endpoints = parse_list(&text.unwrap_or_default())?;
        if !endpoints.is_empty() {
            return Ok(endpoints);
        }
    }
    let record = record_path(environment.variable).and_then(|path| (environment.read)(&path));
    // The user did not ask for the record, so a damaged one is ignored.
    match parse_list(&record.unwrap_or_default()) {
        Ok(endpoints) if !endpoints.is_empty() => Ok(endpoints),
        _ => parse_list(DEFAULT_ENDPOINT),
    }
}

/// Parses endpoints separated by commas or white space, and drops duplicates.
fn parse_list(text: &str, prefers_tls: bool) -> Result<Vec<Endpoint>, ClientError> {
    let mut endpoints = Vec::new();
    for part in text.split([',', ' ', '\t', '\r', '\n']).filter(|part| !part.is_empty()) {
        let endpoint = Endpoint::from_argument(part, prefers_tls)?;
        if !endpoints.contains(&endpoint) {
            endpoints.push(endpoint);
        }
    }
    Ok(endpoints)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(given: Option<&str>, variables: &[(&str, &str)], record: &str, expected: &[&str]) {
        check_with(false, given, variables, record, expected);
    }

    fn check_with(
        prefers_tls: bool,
        given: Option<&str>,
        variables: &[(&str, &str)],
        record: &str,
        expected: &[&str],
    ) {
        let variable = |name: &str| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| OsString::from(value))
        };
        let read = |path: &Path| {
            (path == Path::new("/state/quorate/endpoints")).then(|| record.to_owned())
        };
        let environment = Environment { variable: &variable, read: &read, prefers_tls };
        let found = find_endpoints(given, &environment).unwrap();
        let found: Vec<&str> = found.iter().map(Endpoint::as_str).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn sources_are_used_in_order_of_precedence() {
        let state = ("XDG_STATE_HOME", "/state");
        let ours = ("QUORATE_ENDPOINTS", "b:1,http://b:2");
        let etcdctls = ("ETCDCTL_ENDPOINTS", "http://c:1/");
        let record = "http://d:1\nhttp://d:2\n";
        check(Some("a:1"), &[state, ours, etcdctls], record, &["http://a:1"]);
        check(None, &[state, ours, etcdctls], record, &["http://b:1", "http://b:2"]);
        check(None, &[state, etcdctls], record, &["http://c:1"]);
        check(None, &[state, ("QUORATE_ENDPOINTS", "")], record, &["http://d:1", "http://d:2"]);
        check(None, &[state], "https://", &["http://127.0.0.1:2379"]);
        check(None, &[], record, &["http://127.0.0.1:2379"]);
    }

    #[test]
    fn endpoints_default_to_https_if_certificates_are_set() {
        let ours = ("QUORATE_ENDPOINTS", "b:1,http://b:2");
        check_with(true, Some("a:1,http://a:2"), &[], "", &["https://a:1", "http://a:2"]);
        check_with(true, None, &[ours], "", &["https://b:1", "http://b:2"]);
        check_with(true, None, &[("XDG_STATE_HOME", "/state")], "http://d:1", &["http://d:1"]);
        check_with(true, None, &[], "", &["https://127.0.0.1:2379"]);
    }

    /// Only `http` and `https` were accepted.
    #[test]
    fn unix_sockets_are_accepted_in_all_of_etcds_forms() {
        let given = Some("unix:///run/a,unix:/run/a,unix:b,unixs://localhost:1");
        check(given, &[], "", &["unix:///run/a", "unix://b", "unixs://localhost:1"]);
        assert!(Endpoint::parse("unixs:a", false).unwrap().is_secure());
        assert!(!Endpoint::parse("unix:a", true).unwrap().is_secure());
    }

    #[test]
    fn the_record_is_in_the_users_state_directory() {
        let of = |variables: &[(&str, &str)]| {
            record_path(&|name| {
                let found = variables.iter().find(|(known, _)| *known == name);
                found.map(|(_, value)| OsString::from(value))
            })
        };
        let home = ("HOME", "/people/user");
        let path = |text: &str| Some(PathBuf::from(text));
        assert_eq!(of(&[home]), path("/people/user/.local/state/quorate/endpoints"));
        assert_eq!(of(&[home, ("XDG_STATE_HOME", "/s")]), path("/s/quorate/endpoints"));
        assert_eq!(
            of(&[home, ("XDG_STATE_HOME", "relative")]),
            path("/people/user/.local/state/quorate/endpoints")
        );
        assert_eq!(of(&[]), None);
    }

    #[test]
    fn invalid_endpoints_are_rejected() {
        let long = format!("unix:{}", "a".repeat(200));
        let problem = |text| Endpoint::parse(text, false).unwrap_err().to_string();
        assert!(Endpoint::parse("https://a:1", false).unwrap().is_secure());
        assert_eq!(
            problem("ftp://a:1"),
            "invalid endpoint \"ftp://a:1\": only http, https, unix and unixs are supported"
        );
        assert!(problem("unix://").contains("expected the path of a socket"));
        assert!(problem(&long).contains("too long"));
        for text in ["a", "a:", ":1", "a:70000", "http://"] {
            assert!(problem(text).ends_with("expected host:port"), "{text}");
        }
        assert_eq!(Endpoint::parse("[::1]:2379", false).unwrap().as_str(), "http://[::1]:2379");
        let nowhere = Environment { variable: &|_| None, read: &|_| None, prefers_tls: false };
        assert!(matches!(find_endpoints(Some(" ,"), &nowhere), Err(ClientError::NoEndpoints)));
    }

    #[test]
    fn endpoints_have_all_forms_of_etcdctl() {
        let expected = ["http://localhost:1", "https://localhost:2", "http://a:3", "http://a:4"];
        check(Some(":1,https://:2,HTTP://a:3,http://a:4/v3?b"), &[], "", &expected);
        for text in [":", ":70000", "http://:/a", "tcp://:1", "a:1/b"] {
            let error = Endpoint::from_argument(text, false).unwrap_err().to_string();
            assert!(error.contains(&format!("{text:?}")), "{error}");
        }
    }

    #[test]
    fn no_error_repeats_a_password() {
        for text in ["http://u:secret@a:1", "ftp://u:secret@a:1", "u:secret@a"] {
            let error = Endpoint::from_argument(text, false).expect_err(text).to_string();
            assert!(error.contains("@a") && !error.contains("secret"), "{error}");
        }
    }
}
