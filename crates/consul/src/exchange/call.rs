//! A request, as endpoints see it.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, Request, header};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use quorate_consul_catalog::acl::Rights;
use quorate_consul_catalog::formats::filter::Filter;
use quorate_consul_catalog::formats::json;
use quorate_consul_catalog::limits::{BODY_BYTES_MAX, check_count};
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::store::Store;
use quorate_process::duration::parse_duration;
use quorate_registry::{Registry, Scope};
use quorate_store_service::{CertificateName, Consistency};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::ser::{PrettyFormatter, Serializer};

use super::reply::{Answer, Origin, Reply};
use crate::access;
use crate::consul::{Consul, TokenKind, lock};
use crate::settings::Settings;

/// How long a client may pause within a body.
const BODY_PAUSE_MAX: Duration = Duration::from_secs(30);
/// Parameters in a URL. Some are compared with every item of a list.
const PARAMETERS_MAX: usize = 256;
/// After a longer wait, the rights of a request are resolved again.
pub(crate) const RIGHTS_AGE_MAX: Duration = Duration::from_millis(10);

enum Content {
    Unread(Body),
    /// Kept for an endpoint that starts over.
    Read(Bytes),
}

/// Marks a request that the agent of this node has passed on.
#[derive(Clone)]
pub(crate) struct Relayed(pub(crate) Arc<str>);

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) consul: Arc<Consul>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) relayed: Option<Relayed>,
    /// The decoded path after that of the route: a key, a name or an ID.
    pub(crate) name: String,
    pub(crate) headers: Arc<HeaderMap>,
    pub(crate) certificate: Option<CertificateName>,
    pub(crate) rights: Rights,
    /// Whether the request has a path that works without a leader.
    pub(crate) is_local: bool,
    /// Whether calls between services wait for the request, so that it must not wait for a leader.
    pub(crate) serves_proxies: bool,
    /// Whether the member's data is older than `?max_stale`, so that the read needs a leader.
    pub(crate) exceeds_max_stale: bool,
    query: Arc<[(String, String)]>,
    body: Arc<Mutex<Content>>,
}

impl Call {
    pub(crate) fn new(
        consul: Arc<Consul>,
        request: Request<Body>,
        name: String,
        is_local: bool,
    ) -> Result<Self, Refusal> {
        let (mut head, body) = request.into_parts();
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        if query.count() > PARAMETERS_MAX {
            return Err(Refusal::bad(format!(
                "A URL can have at most {PARAMETERS_MAX} parameters"
            )));
        }
        Ok(Self {
            settings: consul.settings(),
            relayed: head.extensions.remove(),
            consul,
            name,
            query: query.into_owned().collect(),
            certificate: head.extensions.remove(),
            headers: Arc::new(head.headers),
            rights: Rights::default(),
            is_local,
            serves_proxies: false,
            exceeds_max_stale: false,
            body: Arc::new(Mutex::new(Content::Unread(body))),
        })
    }

    /// All values of a parameter.
    pub(crate) fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    /// Whether a parameter is given, even without a value.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.values(name).next().is_some()
    }

    /// The first value of a parameter; empty if it is missing.
    pub(crate) fn value<'a>(&'a self, name: &'a str) -> &'a str {
        self.values(name).next().unwrap_or_default()
    }

    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, Refusal> {
        let parse = |text: &str| {
            let is_long = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
            let problem = if is_long { "value out of range" } else { "invalid syntax" };
            text.parse().map_err(|_| {
                Refusal::failed(format!("strconv.ParseUint: parsing {text:?}: {problem}"))
            })
        };
        self.values(name).next().map(parse).transpose()
    }

    /// The value of a parameter, with the spellings of Go's `ParseBool`; `None` for any other.
    pub(crate) fn boolean(&self, name: &str) -> Option<bool> {
        match &*self.value(name).to_ascii_lowercase() {
            "1" | "t" | "true" => Some(true),
            "0" | "f" | "false" => Some(false),
            _ => None,
        }
    }

    /// Whether a switch is given, and not turned off by its value.
    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.has(name) && self.boolean(name) != Some(false)
    }

    /// Whether `?near` names this node. Without gossip, no other node is known to be near it.
    pub(crate) fn is_near(&self, node: &str) -> bool {
        node.eq_ignore_ascii_case(match self.value("near") {
            "_agent" => self.node_name(),
            name => name,
        })
    }

    /// The age of data that the client accepts, if it names one above zero.
    pub(crate) fn max_stale(&self) -> Option<Duration> {
        self.values("max_stale").next().and_then(parse_duration).filter(|age| !age.is_zero())
    }

    /// Refuses a request with several of these parameters.
    pub(crate) fn check_exclusive(&self, names: &[&str]) -> Result<(), Refusal> {
        if names.iter().filter(|name| self.has(name)).count() < 2 {
            return Ok(());
        }
        let mut pairs = Vec::from_iter(self.query.iter().filter(|(name, _)| name != "token"));
        pairs.sort();
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        Err(Refusal::bad(format!("Conflicting flags: {query}")))
    }

    /// The name in the path, which must not be empty.
    pub(crate) fn required(&self, what: &str) -> Result<String, Refusal> {
        if self.name.is_empty() {
            Err(Refusal::bad(format!("Missing {what}")))
        } else {
            Ok(self.name.clone())
        }
    }

    pub(crate) fn is_stale(&self) -> bool {
        (self.has("stale") || self.max_stale().is_some()) && !self.exceeds_max_stale
    }

    pub(crate) fn consistency(&self) -> Consistency {
        Consistency::stale_if(self.is_stale())
    }

    /// The token that a request presents; empty for none.
    pub(crate) fn secret(&self) -> &str {
        let header = |name| self.headers.get(name).and_then(|value| value.to_str().ok());
        let bearer = header("authorization").and_then(|value| value.split_once(' '));
        let bearer = bearer
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
            .map(|(_, token)| token);
        let mut given =
            [Some(self.value("token")), header("x-consul-token"), bearer].into_iter().flatten();
        given.find(|token| !token.is_empty()).unwrap_or_default().trim()
    }

    /// The token that a request presents, or else the default token of the agent that got it.
    pub(crate) fn token(&self) -> String {
        match self.secret() {
            "" if self.relayed.is_none() => self.consul.token(TokenKind::Default),
            secret => secret.to_owned(),
        }
    }

    /// The node of the agent that got the request.
    pub(crate) fn node_name(&self) -> &str {
        self.relayed.as_ref().map_or(self.consul.node_name(), |Relayed(node)| node)
    }

    pub(crate) fn store(&self) -> &Store {
        self.consul.store()
    }

    /// The user of etcd's API whose certificate stands in for a token.
    pub(crate) async fn user(&self) -> Result<Option<&CertificateName>, Refusal> {
        let counts = self.certificate.as_ref().is_some_and(|name| !name.0.is_empty())
            && self.secret().is_empty()
            && self.consul.is_server()
            && self.store().backend.auth().await?.is_enabled();
        Ok(self.certificate.as_ref().filter(|_| counts))
    }

    /// Resolves the rights of the request anew.
    pub(crate) async fn current_rights(&self) -> Result<Rights, Refusal> {
        let (consul, token) = (&self.consul, self.token());
        if self.is_local
            && self.relayed.is_none()
            && let Some(rights) = access::of_recovery(consul, &token)
        {
            return Ok(rights);
        }
        if self.serves_proxies && self.user().await?.is_none() {
            return Box::pin(consul.known_rights(&token)).await;
        }
        if let Some(client) = consul.client() {
            return Box::pin(access::ask_server(consul, client, &token)).await;
        }
        // The agent's own paths work without a leader, with the tokens that the member knows.
        let is_stale = self.is_stale() || (self.is_local && !self.store().knows_leader());
        let user = self.certificate.clone().filter(|_| self.secret().is_empty());
        access::resolve(consul, &token, user, Consistency::stale_if(is_stale)).await
    }

    /// Takes the body, to pass it on.
    pub(crate) fn unread_body(&self) -> Body {
        match std::mem::replace(&mut *lock(&self.body), Content::Read(Bytes::new())) {
            Content::Unread(body) => body,
            Content::Read(bytes) => bytes.into(),
        }
    }

    /// The expression of `?filter`, for values with the fields of `sample`.
    pub(crate) fn filter(&self, sample: &Value) -> Result<Filter, Refusal> {
        let refuse = |error| {
            Refusal::failed(format!("Failed to create boolean expression evaluator: {error}"))
        };
        Filter::parse(self.value("filter"), sample).map_err(refuse)
    }

    /// Takes the body. A client can send it slowly while its token is revoked, so after a wait the
    /// endpoint starts over. It must have had no effect yet.
    pub(crate) async fn body(&self, bytes_max: usize) -> Result<Bytes, Refusal> {
        let replace = |content| std::mem::replace(&mut *lock(&self.body), content);
        let body = match replace(Content::Read(Bytes::new())) {
            Content::Read(bytes) => return Ok(bytes),
            Content::Unread(body) => body,
        };
        let began = Instant::now();
        let bytes = self.receive(body, bytes_max).await?;
        if began.elapsed() <= RIGHTS_AGE_MAX {
            return Ok(bytes);
        }
        replace(Content::Read(bytes));
        Err(Refusal::start_over())
    }

    /// Puts a body back, for the next run of the endpoint.
    pub(crate) fn keep_body(&self, bytes: Bytes) {
        *lock(&self.body) = Content::Read(bytes);
    }

    /// Takes a body in JSON, without decoding it.
    pub(crate) async fn json_body(&self, bytes_max: usize) -> Result<Bytes, Refusal> {
        let body = self.body(bytes_max).await?;
        check_count("values in the body", json::count_values(&body), json::VALUES_MAX)?;
        Ok(body)
    }

    async fn receive(&self, body: Body, bytes_max: usize) -> Result<Bytes, Refusal> {
        let announced = self
            .headers
            .get(header::CONTENT_LENGTH)
            .and_then(|it| it.to_str().ok()?.parse::<usize>().ok());
        let too_large = || {
            let size = announced.map(|bytes| format!("({bytes} bytes)")).unwrap_or_default();
            Refusal::too_large(format!(
                "Request body{size} too large, max size: {bytes_max} bytes."
            ))
        };
        let (mut body, mut bytes) = (Limited::new(body, bytes_max), Vec::new());
        loop {
            match tokio::time::timeout(BODY_PAUSE_MAX, body.frame()).await {
                Ok(None) => return Ok(bytes.into()),
                Ok(Some(Ok(frame))) => {
                    bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
                }
                Ok(Some(Err(error))) if error.is::<LengthLimitError>() => return Err(too_large()),
                _ => return Err(Refusal::bad("The request body is incomplete")),
            }
        }
    }

    /// Decodes the body, and ignores unknown fields. An empty body has no fields.
    pub(crate) async fn decode<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        Ok(self.decode_with_unknown().await?.0)
    }

    /// Decodes the body, and refuses unknown fields.
    pub(crate) async fn decode_exactly<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        let (decoded, unknown) = self.decode_with_unknown().await?;
        match unknown.first() {
            Some(name) => {
                Err(Refusal::bad(format!("Request decode failed: json: unknown field {name:?}")))
            }
            None => Ok(decoded),
        }
    }

    async fn decode_with_unknown<T: DeserializeOwned>(&self) -> Result<(T, Vec<String>), Refusal> {
        let body = self.json_body(BODY_BYTES_MAX).await?;
        // Only UTF-8: `json_body` has counted the values in the bytes.
        let (body, is_malformed) = encoding_rs::UTF_8.decode_with_bom_removal(&body);
        let body = match body.trim_ascii() {
            _ if is_malformed => return Err(Refusal::bad("Request decode failed: invalid UTF-8")),
            "" | "null" => "{}",
            body => body,
        };
        serde_json::from_str(body)
            .and_then(json::decode_request)
            .map_err(|error| Refusal::bad(format!("Request decode failed: {error}")))
    }

    /// Reads a scope of the registry with the consistency that the client asked for.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        scope: Scope,
        read: impl FnOnce(&Registry) -> T + Send + 'static,
    ) -> Result<(T, Origin), Refusal> {
        self.read_all(vec![scope], read).await
    }

    /// Reads a result that depends on several scopes.
    pub(crate) async fn read_all<T: Send + 'static>(
        &self,
        scopes: Vec<Scope>,
        read: impl FnOnce(&Registry) -> T + Send + 'static,
    ) -> Result<(T, Origin), Refusal> {
        let read = |registry: &Registry| (read(registry), Origin::of(registry, scopes));
        Ok(self.store().backend.read_registry(self.consistency(), read).await?)
    }

    /// A reply in JSON, indented for `?pretty`.
    pub(crate) fn json(&self, value: &impl Serialize) -> Reply {
        let mut bytes = Vec::new();
        self.write_json(&mut bytes, value).expect("all maps have texts as keys");
        Reply::new("application/json", bytes)
    }

    pub(super) fn write_json(
        &self,
        mut to: impl io::Write,
        value: &impl Serialize,
    ) -> io::Result<()> {
        if !self.has("pretty") {
            return Ok(serde_json::to_writer(to, value)?);
        }
        value.serialize(&mut Serializer::with_formatter(
            &mut to,
            PrettyFormatter::with_indent(b"    "),
        ))?;
        to.write_all(b"\n")
    }

    /// The reply to a read.
    pub(crate) fn found(&self, value: &impl Serialize, origin: Origin) -> Answer {
        Ok(self.json(value).read_at(origin))
    }
}

/// Adds how current the member's data is.
pub(crate) fn with_leader_headers(call: &Call, reply: Reply) -> Reply {
    let leaderless = if call.is_stale() { call.consul.server().data_age() } else { None };
    let reply = reply.header("x-consul-knownleader", leaderless.is_none());
    reply.header("x-consul-lastcontact", leaderless.unwrap_or_default().as_millis())
}
