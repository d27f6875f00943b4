//! Keeps web pages of other sites from using an HTTP port through their visitors' browsers.
//!
//! A page can send requests to any address. The browser then names the page in `Origin`, or says in
//! `Sec-Fetch-Site` that it is foreign, and the page can change neither header. A site can also point
//! its own name at loopback (DNS rebinding). Its page then has our origin, but that name in `Host`.
//!
//! A client that is no browser passes, since it could send any headers.

use std::fmt::{self, Display, Formatter};
use std::net::IpAddr;

use hyper::header::{
    ACCEPT_LANGUAGE, AsHeaderName, CONTENT_TYPE, HOST, HeaderName, HeaderValue, ORIGIN, REFERER,
    USER_AGENT, X_CONTENT_TYPE_OPTIONS,
};
use hyper::http::uri::Authority;
use hyper::{HeaderMap, Method, Request, Response, StatusCode};

const ANY: &str = "*";
static FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
static FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
static FETCH_DESTINATION: HeaderName = HeaderName::from_static("sec-fetch-dest");
/// The first segments of the paths to which any site may link. A GET changes nothing there, and the
/// linking page cannot read the answer.
const PAGES: [&str; 9] =
    ["", "console", "ui", "health", "livez", "readyz", "metrics", "status", "version"];

/// The foreign sites that the operator has allowed.
#[derive(Clone, Debug, Default)]
pub struct Sites {
    /// Such as `https://app.example`, or `*` for all. Their names also count as `hosts`.
    pub origins: Vec<String>,
    /// Names under which a browser may reach loopback. `*` names none.
    pub hosts: Vec<String>,
    /// Where the operator lists an origin.
    pub setting: Option<&'static str>,
}

/// Whether a request has to use one of the port's own names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Names {
    /// Loopback without TLS.
    Own,
    /// A certificate proves the name, or the port cannot know its names.
    Any,
}

impl Names {
    /// For a connection without TLS that has arrived at this address.
    pub fn of_plain(local: IpAddr) -> Self {
        if local.to_canonical().is_loopback() { Self::Own } else { Self::Any }
    }
}

/// Why a browser's request is not served.
#[derive(Debug, thiserror::Error)]
pub struct Refusal {
    cause: Cause,
    setting: Option<&'static str>,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error("a page of {0:?} may not use this port")]
    Origin(String),
    #[error("a page of another site may not use this port")]
    Unnamed,
    #[error("a browser must call this port localhost or use an IP address, not {0:?}")]
    Host(String),
}

impl Sites {
    /// Applies the rule.
    ///
    /// # Errors
    /// A browser has sent the request for a site that is neither this port nor listed.
    pub fn check<B>(&self, request: &Request<B>, names: Names) -> Result<(), Refusal> {
        let headers = request.headers();
        if !is_browser(headers) || self.lists(ANY) {
            return Ok(());
        }
        let refuse = |cause| Err(Refusal { cause, setting: self.setting });
        // HTTP/2 has it in the URI.
        let target = request.uri().authority().map(Authority::as_str).or(text(headers, HOST));
        let target = target.unwrap_or_default();
        let is_own = |host: &str| is_fixed(host) || self.lists_host(host);
        if names == Names::Own && !host_of(target).is_some_and(|host| is_own(&host)) {
            return refuse(Cause::Host(target.into()));
        }
        // Without TLS and beyond loopback, only `Referer` shows the page behind a GET.
        let page = text(headers, ORIGIN).or_else(|| text(headers, REFERER).map(origin_of));
        let is_foreign = match text(headers, &FETCH_SITE) {
            // This also holds behind a proxy that changes `Host`. `none` is the user's own action.
            Some(site) => !matches!(site, "same-origin" | "none"),
            None => page.is_some_and(|page| {
                !authority_of(page).is_some_and(|named| named.eq_ignore_ascii_case(target))
            }),
        };
        match page {
            _ if !is_foreign || is_link_to_page(request) => Ok(()),
            Some(page) if self.lists(page) => Ok(()),
            Some(page) => refuse(Cause::Origin(page.into())),
            None => refuse(Cause::Unnamed),
        }
    }

    /// The value of `Access-Control-Allow-Origin`, with which a listed page can read the answer.
    pub fn allowed_origin(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        if self.lists(ANY) {
            return Some(HeaderValue::from_static(ANY));
        }
        headers.get(ORIGIN).filter(|it| it.to_str().is_ok_and(|it| self.lists(it))).cloned()
    }

    /// Whether the operator has allowed this host name.
    pub fn lists_host(&self, host: &str) -> bool {
        let is_it = |name: &str| name != ANY && name.eq_ignore_ascii_case(host);
        let mut of_origins = self.origins.iter().filter_map(|it| host_of(authority_of(it)?));
        self.hosts.iter().any(|name| is_it(name)) || of_origins.any(|name| is_it(&name))
    }

    fn lists(&self, origin: &str) -> bool {
        !origin.is_empty()
            && self.origins.iter().any(|it| it.trim_end_matches('/').eq_ignore_ascii_case(origin))
    }
}

impl Refusal {
    /// The answer, in plain text.
    pub fn response(&self) -> Response<String> {
        let status = match self.cause {
            Cause::Host(_) => StatusCode::MISDIRECTED_REQUEST,
            Cause::Origin(_) | Cause::Unnamed => StatusCode::FORBIDDEN,
        };
        let head = Response::builder()
            .status(status)
            .header(CONTENT_TYPE, "text/plain; charset=utf-8")
            .header(X_CONTENT_TYPE_OPTIONS, "nosniff");
        head.body(format!("{self}\n")).expect("the headers are valid")
    }
}

impl Display for Refusal {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.cause)?;
        match self.setting {
            Some(setting) => write!(f, ". If you trust that site, add its origin to {setting}"),
            None => Ok(()),
        }
    }
}

/// A listed site that no browser would name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is no origin: write https://HOST or http://HOST, perhaps with a port, or * for all")]
pub struct InvalidOrigin(String);

/// Spells a listed site as browsers do.
///
/// # Errors
/// It lacks its scheme, or has a path or a wildcard in its host.
pub fn parse_origin(text: &str) -> Result<String, InvalidOrigin> {
    let text = text.trim();
    let origin = text.trim_end_matches('/').to_ascii_lowercase();
    let is_valid = origin.split_once("://").is_some_and(|(scheme, authority)| {
        !scheme.is_empty() && !authority.contains('*') && host_of(authority).is_some()
    });
    // An unset variable or a trailing comma gives an empty text, which matches no page.
    if !is_valid && ![ANY, ""].contains(&text) {
        return Err(InvalidOrigin(text.into()));
    }
    let default_port = if origin.starts_with("https:") { ":443" } else { ":80" };
    Ok(origin.strip_suffix(default_port).unwrap_or(&origin).into())
}

/// Whether no site can point this host at an address. Browsers resolve `localhost` themselves.
pub fn is_fixed(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}

/// A rebound page's GET has neither `Origin` nor `Sec-Fetch-…`. Some browsers let it replace
/// `User-Agent`, but it cannot remove `Accept-Language`. Node's `fetch` sends that header too, with a
/// lone `Sec-Fetch-Mode`, which no page can add.
fn is_browser(headers: &HeaderMap) -> bool {
    headers.contains_key(ORIGIN)
        || headers.contains_key(&FETCH_SITE)
        || headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"))
        || (headers.contains_key(ACCEPT_LANGUAGE) && !headers.contains_key(&FETCH_MODE))
}

fn is_link_to_page<B>(request: &Request<B>) -> bool {
    let headers = request.headers();
    request.method() == Method::GET
        && !headers.contains_key(ORIGIN)
        && text(headers, &FETCH_DESTINATION).is_none_or(|destination| destination == "document")
        && request.uri().path().split('/').nth(1).is_some_and(|first| PAGES.contains(&first))
}

/// A value that is no text counts as present, and matches nothing.
fn text(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

fn origin_of(url: &str) -> &str {
    url.match_indices('/').nth(2).map_or(url, |(path, _)| &url[..path])
}

/// `None` for the origin `null`, which files and sandboxed frames have.
fn authority_of(origin: &str) -> Option<&str> {
    let origin = origin_of(origin);
    origin.strip_prefix("https://").or_else(|| origin.strip_prefix("http://"))
}

fn host_of(authority: &str) -> Option<String> {
    authority.parse::<Authority>().ok().map(|authority| authority.host().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listed_site_is_spelled_as_by_a_browser_or_refused() {
        assert_eq!(parse_origin(" HTTPS://App.example:443/").unwrap(), "https://app.example");
        for text in ["*", "", "http://[::1]:8080", "https://app.example:80"] {
            assert_eq!(parse_origin(text).unwrap(), text);
        }
        for text in ["app.example", "https://*.example", "https://app.example/path", "https://"] {
            assert!(parse_origin(text).is_err(), "{text}");
        }
    }

    /// The status for a request, given as its method, its path and its headers.
    fn status(sites: &Sites, names: Names, request: &str) -> u16 {
        let mut words = request.split(' ');
        let (method, path) = (words.next().unwrap(), words.next().unwrap());
        let mut request = Request::builder().method(method).uri(path).body(()).unwrap();
        for header in ["host=localhost:1"].into_iter().chain(words) {
            let (name, value) = header.split_once('=').unwrap();
            let name = name.parse::<HeaderName>().unwrap();
            request.headers_mut().insert(name, value.parse().unwrap());
        }
        sites.check(&request, names).map_or_else(|it| it.response().status().as_u16(), |()| 200)
    }

    #[test]
    fn a_foreign_page_can_only_link_to_our_pages() {
        for (expected, request) in [
            (200, "POST /v3/kv/put"),
            (200, "POST /v3/kv/put origin=http://localhost:1"),
            (403, "POST /v3/kv/put origin=http://localhost:2"),
            (403, "POST /v3/kv/put origin=https://a.example"),
            (403, "POST /v3/kv/put origin=null"),
            (403, "OPTIONS /v3/kv/put origin=https://a.example"),
            (403, "GET /v3/watch origin=https://a.example upgrade=websocket"),
            (403, "GET /health origin=https://a.example"),
            (403, "GET /health sec-fetch-site=cross-site sec-fetch-dest=image"),
            (403, "GET /console sec-fetch-site=same-site sec-fetch-dest=iframe"),
            (403, "POST /console sec-fetch-site=cross-site sec-fetch-dest=document"),
            (403, "GET /v1/kv/a sec-fetch-site=cross-site sec-fetch-dest=document"),
            (200, "GET /console sec-fetch-site=cross-site sec-fetch-dest=document"),
            (200, "GET /ui/dc1/services sec-fetch-site=cross-site sec-fetch-dest=document"),
            (200, "GET /v1/kv/a sec-fetch-site=none"),
            (403, "GET /v1/kv/a user-agent=Mozilla/5.0 referer=http://a.example/b"),
            (200, "GET /v1/kv/a user-agent=Mozilla/5.0 referer=http://localhost:1/ui/"),
            (200, "GET / user-agent=Mozilla/5.0 referer=http://a.example/"),
            // Go's client after a redirect.
            (200, "GET /v1/kv/a user-agent=Go-http-client/1.1 referer=http://a.example/b"),
            // A proxy has changed the host.
            (200, "POST /v3/kv/put origin=https://a.example sec-fetch-site=same-origin"),
        ] {
            for names in [Names::Own, Names::Any] {
                assert_eq!(status(&Sites::default(), names, request), expected, "{request}");
            }
        }
    }

    #[test]
    fn on_loopback_a_browser_needs_a_fixed_name() {
        let sites = Sites { hosts: vec![ANY.into()], ..Sites::default() };
        for (expected, request) in [
            (421, "POST / host=a.example:1 origin=http://a.example:1"),
            (421, "GET / host=a.example:1 user-agent=Mozilla/5.0"),
            (421, "GET / host=a.example:1 user-agent=node accept-language=*"),
            (421, "GET / host=localhost.example user-agent=Mozilla/5.0"),
            (421, "GET http://a.example/ user-agent=Mozilla/5.0"),
            (200, "GET / host=[::1]:1 user-agent=Mozilla/5.0"),
            (200, "GET / host=127.0.0.1 user-agent=Mozilla/5.0"),
            (200, "GET / host=a.example user-agent=curl/8"),
            (200, "GET / host=a.example user-agent=node accept-language=* sec-fetch-mode=cors"),
        ] {
            assert_eq!(status(&sites, Names::Own, request), expected, "{request}");
            assert_eq!(status(&sites, Names::Any, request), 200, "{request}");
        }
        assert_eq!(Names::of_plain("::ffff:127.0.0.1".parse().unwrap()), Names::Own);
        assert_eq!(Names::of_plain("192.0.2.1".parse().unwrap()), Names::Any);
    }

    #[test]
    fn a_listed_site_passes() {
        let (origins, hosts) = (vec!["https://a.example/".into()], vec!["b.example".into()]);
        let some = Sites { origins, hosts, setting: None };
        let all = Sites { origins: vec![ANY.into()], ..Sites::default() };
        for (expected, request) in [
            (200, "POST / origin=https://a.example sec-fetch-site=cross-site"),
            (200, "POST / host=a.example origin=https://a.example"),
            (200, "POST / host=b.example origin=http://b.example"),
            (403, "POST / origin=http://a.example"),
            (403, "POST / origin=https://a.example.org"),
            (403, "POST / origin=http://b.example"),
            (403, "POST / origin=null"),
            (421, "POST / host=c.example origin=https://a.example"),
        ] {
            assert_eq!(status(&some, Names::Own, request), expected, "{request}");
            assert_eq!(status(&all, Names::Own, request), 200, "{request}");
        }
        let from = |origin| HeaderMap::from_iter([(ORIGIN, HeaderValue::from_static(origin))]);
        assert_eq!(some.allowed_origin(&from("https://a.example")).unwrap(), "https://a.example");
        assert_eq!(some.allowed_origin(&from("https://c.example")), None);
        assert_eq!(all.allowed_origin(&HeaderMap::new()).unwrap(), ANY);
        assert_eq!(Sites::default().allowed_origin(&from("https://a.example")), None);
    }
}
