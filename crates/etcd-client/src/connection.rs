//! Finds a member that answers, and sends requests to it.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use quorate_api::etcd::NOTES_HEADER;
use quorate_api::proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_api::proto::etcdserverpb::{StatusRequest, StatusResponse};
use quorate_net::socket::Socket;
use quorate_net::tls::{ClientTlsOptions, Stream, TlsClient};
use quorate_net::url::Url;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::codegen::http::Uri;
use tonic::codegen::{BoxFuture, Service};
use tonic::transport::{self, Channel};
use tonic::{Code, Response, Status};

use super::credentials::{Connection, Credentials, Token, authenticate};
use super::denial::{Caller, Need};
use super::outage::Contact;
use super::{ClientError, Endpoint, EndpointError, Result};

/// A member's answer if it could not forward a write to a leader: the write was not applied.
const NO_LEADER_TEXT: &str = "etcdserver: no leader";

/// A member's answer if a member change would lose the quorum: the change was not applied.
const UNHEALTHY_TEXT: &str = "etcdserver: unhealthy cluster";

/// The beginning of a member's answer before the switch from etcd: the request had no effect.
const FOLLOWING_TEXT: &str = "quorate: this cluster follows etcd";
/// A member's answer to peer URLs that it cannot use.
const INVALID_URLS_TEXT: &str = "etcdserver: given member URLs are invalid";
const URLS_HINT: &str = ": write each one as http://HOST:PORT, or https://HOST:PORT with TLS";

/// A member's answer to a request without a user, and to a wrong password.
const NO_USER_TEXT: &str = "etcdserver: user name is empty";
const NO_USER_HINT: &str = ": the cluster requires a user and a password; set --user";
const WRONG_PASSWORD_TEXT: &str = "etcdserver: authentication failed";
/// A member's answer to a token that has expired, or that it does not know.
pub(super) const INVALID_TOKEN_TEXT: &str = "etcdserver: invalid auth token";

/// The pause between attempts to connect, for a client that waits for its members.
const RECONNECT: Duration = Duration::from_millis(50);

/// Timeouts of the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConfig {
    pub connect_timeout_ms: u64,
    /// Milliseconds for a member to report its status, which is requested before anything else.
    pub probe_timeout_ms: u64,
    /// Milliseconds for a whole request, over all members. Must exceed the members' own request
    /// timeout, so that their error arrives.
    pub request_timeout_ms: u64,
    /// Milliseconds before a broken watch is retried after all members failed.
    pub watch_retry_ms: u64,
    /// Milliseconds without traffic before a member is pinged, and to wait for the answer. Members
    /// reject clients that ping more often than every five seconds.
    pub keep_alive_ms: u64,
}

impl Default for ClientConfig {
    fn default() -> Self {
        Self {
            connect_timeout_ms: 1000,
            probe_timeout_ms: 1000,
            request_timeout_ms: 10_000,
            watch_retry_ms: 500,
            keep_alive_ms: 10_000,
        }
    }
}

/// A client of the members at some endpoints.
pub struct Client {
    pub(super) config: ClientConfig,
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) tls_options: ClientTlsOptions,
    pub(super) credentials: Option<Credentials>,
    pub(super) tls: Option<TlsClient>,
    pub(super) extras: Extras,
    pub(super) contact: Contact,
}

/// Settings that only the command line uses.
#[derive(Clone, Default)]
pub(super) struct Extras {
    token: Token,
    is_patient: bool,
    pub(super) caller: Option<Caller>,
    pub(super) notify: Option<fn(&str)>,
}

/// A member that has just answered.
pub(super) struct Found {
    pub(super) endpoint: Endpoint,
    pub(super) channel: Connection,
}

impl Client {
    /// Creates a client without connecting.
    ///
    /// # Errors
    /// An endpoint uses https, and the certificates are invalid.
    pub fn new(
        config: ClientConfig,
        endpoints: Vec<Endpoint>,
        tls_options: &ClientTlsOptions,
    ) -> Result<Self, ClientError> {
        let secure = endpoints.iter().any(Endpoint::is_secure);
        let tls = if secure { Some(TlsClient::of_program(tls_options)?) } else { None };
        let tls_options = tls_options.clone();
        let (extras, contact) = (Extras::default(), Contact::default());
        Ok(Self { config, endpoints, tls_options, credentials: None, tls, extras, contact })
    }

    /// Sends all requests as this user. Clusters without authentication ignore it.
    #[must_use]
    pub fn with_credentials(self, credentials: Option<Credentials>) -> Self {
        Self { credentials, ..self }
    }

    pub fn config(&self) -> &ClientConfig {
        &self.config
    }

    /// Sends this token with all requests, unless the client has credentials.
    #[must_use]
    pub fn with_token(mut self, token: Token) -> Self {
        self.extras.token = token;
        self
    }

    /// Keeps connecting until a request's timeout if no member answers yet, as etcd's clients do.
    #[must_use]
    pub fn patient(mut self) -> Self {
        self.extras.is_patient = true;
        self
    }

    /// Explains refusals for lack of a permission, with [`ClientError::Denied`].
    #[must_use]
    pub fn with_caller(mut self, caller: Option<Caller>) -> Self {
        self.extras.caller = caller;
        self
    }

    /// Passes notes for the user to `notify`, such as that of an outage.
    #[must_use]
    pub fn with_notes(mut self, notify: fn(&str)) -> Self {
        self.extras.notify = Some(notify);
        self
    }

    /// Requests the status of every member, in the order of the endpoints.
    pub async fn status(&self) -> Vec<(Endpoint, Result<StatusResponse, EndpointError>)> {
        let mut deadline = self.deadline();
        let mut statuses = Vec::new();
        for endpoint in &self.endpoints {
            if self.extras.is_patient {
                deadline = self.deadline();
            }
            let status = self.reach(endpoint, deadline).await.and_then(|(_, status)| {
                let text = [NO_USER_TEXT, NO_USER_HINT].concat();
                status.ok_or_else(|| EndpointError::of_text(endpoint.clone(), &text))
            });
            statuses.push((endpoint.clone(), status));
        }
        statuses
    }

    /// Sends a request that can be repeated, to one member after the other until one answers.
    pub(super) async fn read<T>(
        &self,
        send: impl AsyncFn(Connection) -> Result<Response<T>, Status>,
    ) -> Result<T> {
        self.read_needing(&[], send).await
    }

    /// As [`read`](Self::read), for a request that needs these permissions instead of the role root.
    pub(super) async fn read_needing<T>(
        &self,
        needs: &[Need],
        send: impl AsyncFn(Connection) -> Result<Response<T>, Status>,
    ) -> Result<T> {
        let deadline = self.deadline();
        let mut attempts = Vec::new();
        let mut rest = self.endpoints.as_slice();
        let mut answered = false;
        while let Some(found) = self.find(&mut rest, deadline, &mut attempts).await {
            answered = true;
            match within(deadline, send(found.channel.clone())).await {
                Ok(answer) => return Ok(answer),
                Err(status) if is_no_answer(&status) => {
                    attempts.push(EndpointError::of_status(found.endpoint, &status));
                }
                Err(status) => {
                    return Err(self.explain(refused(&status), found.channel, needs).await);
                }
            }
        }
        Err(match answered {
            true => ClientError::NotServed { attempts },
            false => unavailable(attempts),
        })
    }

    /// Sends a request once, to the first member that answers.
    pub(super) async fn write<T>(
        &self,
        send: impl AsyncFnOnce(Connection) -> Result<Response<T>, Status>,
    ) -> Result<T> {
        self.write_needing(&[], send).await
    }

    /// As [`write`](Self::write), for a request that needs these permissions instead of the role root.
    pub(super) async fn write_needing<T>(
        &self,
        needs: &[Need],
        send: impl AsyncFnOnce(Connection) -> Result<Response<T>, Status>,
    ) -> Result<T> {
        let deadline = self.deadline();
        let mut attempts = Vec::new();
        let mut all = self.endpoints.as_slice();
        let Some(found) = self.find(&mut all, deadline, &mut attempts).await else {
            return Err(unavailable(attempts));
        };
        match within(deadline, send(found.channel.clone())).await {
            Ok(answer) => Ok(answer),
            Err(status) if is_no_answer(&status) => {
                let attempt = EndpointError::of_status(found.endpoint, &status);
                if attempt.text == NO_LEADER_TEXT {
                    attempts.push(attempt);
                    return Err(ClientError::NotServed { attempts });
                }
                Err(ClientError::Unknown { attempt })
            }
            Err(status) => Err(self.explain(refused(&status), found.channel, needs).await),
        }
    }

    /// Returns the first member that answers and knows a leader, else the first that answers.
    /// Removes the endpoints that were tried from `rest`, and adds their errors to `attempts`.
    pub(super) async fn find(
        &self,
        rest: &mut &[Endpoint],
        deadline: Instant,
        attempts: &mut Vec<EndpointError>,
    ) -> Option<Found> {
        let (all, earlier) = (*rest, attempts.len());
        loop {
            let found = self.find_now(rest, deadline, attempts).await;
            let is_refused = attempts[earlier..].iter().any(refuses_credentials);
            if found.is_some() || is_refused || !self.waits_to_reconnect(deadline).await {
                return found;
            }
            *rest = all;
            attempts.truncate(earlier);
        }
    }

    /// As [`probe`](Self::probe), but a patient client waits until the member answers.
    pub(super) async fn reach(
        &self,
        endpoint: &Endpoint,
        deadline: Instant,
    ) -> Result<(Connection, Option<StatusResponse>), EndpointError> {
        loop {
            match self.probe(endpoint, deadline).await {
                Err(error)
                    if !refuses_credentials(&error) && self.waits_to_reconnect(deadline).await => {}
                answer => return answer,
            }
        }
    }

    /// Pauses and returns true if the client is patient, and has time for another attempt.
    async fn waits_to_reconnect(&self, deadline: Instant) -> bool {
        let waits = self.extras.is_patient && Instant::now() + 2 * RECONNECT < deadline;
        if waits {
            sleep(RECONNECT).await;
        }
        waits
    }

    async fn find_now(
        &self,
        rest: &mut &[Endpoint],
        deadline: Instant,
        attempts: &mut Vec<EndpointError>,
    ) -> Option<Found> {
        let mut leaderless = None;
        while let Some((endpoint, others)) = rest.split_first() {
            *rest = others;
            match self.probe(endpoint, deadline).await {
                Ok((channel, status)) => {
                    let found = Found { endpoint: endpoint.clone(), channel };
                    if status.is_some_and(|status| status.leader != 0) {
                        return Some(found);
                    }
                    leaderless.get_or_insert(found);
                }
                Err(error) => attempts.push(error),
            }
        }
        leaderless
    }

    /// Connects to a member as the client's user, and requests its status. The status is `None` if
    /// the cluster requires a user and this client has none: it refuses other requests, too.
    pub(super) async fn probe(
        &self,
        endpoint: &Endpoint,
        deadline: Instant,
    ) -> Result<(Connection, Option<StatusResponse>), EndpointError> {
        let failed = |text| EndpointError::of_text(endpoint.clone(), text);
        if Instant::now() >= deadline {
            return Err(failed("not tried, because the timeout had expired"));
        }
        let channel = match timeout_at(deadline, self.connect(endpoint)).await {
            Ok(Ok(channel)) => channel,
            Ok(Err(error)) => return Err(EndpointError::of_connection(endpoint.clone(), &error)),
            Err(_elapsed) => return Err(failed("connection timed out")),
        };
        let connection = Connection::new(channel.clone(), self.extras.token.clone());
        let status = self.status_of(endpoint, connection.clone(), deadline).await?;
        self.contact.note_answer();
        let Some(credentials) = &self.credentials else { return Ok((connection, status)) };
        let token = match timeout_at(deadline, authenticate(&channel, credentials)).await {
            Ok(token) => {
                token.map_err(|status| EndpointError::of_status(endpoint.clone(), &status))?
            }
            Err(_elapsed) => return Err(failed("did not check the password in time")),
        };
        let connection = Connection::new(channel, token);
        let status = match status {
            Some(status) => Some(status),
            None => self.status_of(endpoint, connection.clone(), deadline).await?,
        };
        Ok((connection, status))
    }

    async fn status_of(
        &self,
        endpoint: &Endpoint,
        connection: Connection,
        deadline: Instant,
    ) -> Result<Option<StatusResponse>, EndpointError> {
        let limit = Instant::now() + Duration::from_millis(self.config.probe_timeout_ms);
        let mut maintenance = MaintenanceClient::new(connection);
        let mut request = tonic::Request::new(StatusRequest {});
        request.metadata_mut().insert(NOTES_HEADER, 1.into());
        match timeout_at(limit.min(deadline), maintenance.status(request)).await {
            Ok(Ok(status)) => Ok(Some(status.into_inner())),
            Ok(Err(status)) if status.message() == NO_USER_TEXT => Ok(None),
            Ok(Err(status)) => Err(EndpointError::of_first_status(endpoint.clone(), &status)),
            Err(_elapsed) => Err(EndpointError::of_text(
                endpoint.clone(),
                "accepts connections but does not answer; a starting member waits a few seconds for a \
                 majority, and a new cluster for all its founders",
            )),
        }
    }

    pub(super) async fn connect(&self, endpoint: &Endpoint) -> Result<Channel, transport::Error> {
        let tls = self.tls.clone().filter(|_| endpoint.is_secure());
        let needs_connector = tls.is_some() || endpoint.is_socket();
        let connector = Connector { endpoint: endpoint.clone(), tls };
        let url = match endpoint.is_socket() {
            // gRPC requires the name of a host. Our connector does not use it.
            true => "http://localhost".to_owned(),
            // Our connector adds TLS, so tonic must not.
            false => endpoint.as_str().replacen("https", "http", 1),
        };
        // Pings detect a member that has gone silently during a long request, such as a watch.
        let keep_alive = Duration::from_millis(self.config.keep_alive_ms);
        let endpoint = transport::Endpoint::from_shared(url)?
            .connect_timeout(Duration::from_millis(self.config.connect_timeout_ms))
            .http2_keep_alive_interval(keep_alive)
            .keep_alive_timeout(keep_alive);
        match needs_connector {
            true => endpoint.connect_with_connector(connector).await,
            false => endpoint.connect().await,
        }
    }

    /// The deadline of a request that starts now.
    pub(super) fn deadline(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.config.request_timeout_ms)
    }
}

/// Opens connections with TLS or to Unix sockets.
#[derive(Clone)]
struct Connector {
    endpoint: Endpoint,
    tls: Option<TlsClient>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _uri: Uri) -> Self::Future {
        let Self { endpoint, tls } = self.clone();
        Box::pin(async move {
            let url = Url::parse(endpoint.as_str()).map_err(io::Error::other)?;
            let socket = Socket::connect(&url).await?;
            Ok(TokioIo::new(match tls {
                Some(tls) => tls.connect(url.host(), socket).await?,
                None => Stream::Plain(socket),
            }))
        })
    }
}

pub(super) async fn within<T>(
    deadline: Instant,
    answer: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    match timeout_at(deadline, answer).await {
        Ok(answer) => answer.map(Response::into_inner),
        Err(_elapsed) => Err(Status::deadline_exceeded("request timed out")),
    }
}

/// The error if no member could be used. All members refuse missing or wrong credentials alike, so
/// that is the answer of the cluster.
pub fn unavailable(attempts: Vec<EndpointError>) -> ClientError {
    match attempts.iter().find(|attempt| refuses_credentials(attempt)) {
        Some(attempt) => ClientError::Refused { text: attempt.text.clone() },
        None => ClientError::Unavailable { attempts },
    }
}

/// Whether the member has refused a missing or wrong password or token.
pub(super) fn refuses_credentials(attempt: &EndpointError) -> bool {
    let texts = [NO_USER_TEXT, WRONG_PASSWORD_TEXT, INVALID_TOKEN_TEXT];
    texts.iter().any(|text| attempt.text.starts_with(text))
}

/// Whether the status leaves the outcome of the request open. A member that refuses a request uses
/// other codes.
pub(super) fn is_no_answer(status: &Status) -> bool {
    match status.code() {
        Code::Unavailable => {
            status.message() != UNHEALTHY_TEXT && !status.message().starts_with(FOLLOWING_TEXT)
        }
        Code::DeadlineExceeded | Code::Cancelled | Code::Internal => true,
        // tonic's code for a broken connection. Messages of a member start with this prefix.
        Code::Unknown => !status.message().starts_with("etcdserver: "),
        _ => false,
    }
}

pub(super) fn refused(status: &Status) -> ClientError {
    let mut text = describe(status);
    match text.as_str() {
        INVALID_URLS_TEXT => text.push_str(URLS_HINT),
        NO_USER_TEXT => text.push_str(NO_USER_HINT),
        _ => {}
    }
    ClientError::Refused { text }
}

pub(super) fn describe(status: &Status) -> String {
    match status.message() {
        "" => status.code().description().to_owned(),
        text => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use quorate_api::proto::etcdserverpb::{PutRequest, RangeRequest};
    use testkit_core::{PATIENCE, free_address};
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn a_refusal_counts_as_an_answer_and_a_broken_connection_does_not() {
        let silent = [
            Status::unavailable("etcdserver: request timed out"),
            Status::deadline_exceeded("request timed out"),
            Status::unknown("transport error"),
            Status::internal("h2 protocol error"),
        ];
        assert!(silent.iter().all(is_no_answer));
        let answered = [
            Status::invalid_argument("etcdserver: key is not provided"),
            Status::out_of_range("etcdserver: mvcc: required revision has been compacted"),
            Status::unknown("etcdserver: too many requests"),
            Status::unavailable("etcdserver: unhealthy cluster"),
            Status::unimplemented(""),
        ];
        assert!(!answered.iter().any(is_no_answer));
        assert!(!describe(&answered[4]).is_empty());
    }

    /// One port refuses connections, the other accepts them and never answers.
    #[tokio::test]
    async fn the_error_lists_every_member_that_did_not_answer() {
        let closed = free_address().parse().unwrap();
        let mute = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let silent = mute.local_addr().unwrap();
        let endpoints: Vec<Endpoint> = [closed, silent]
            .iter()
            .map(|at| Endpoint::parse(&at.to_string(), false).unwrap())
            .collect();
        let config = ClientConfig { probe_timeout_ms: 50, ..ClientConfig::default() };
        let client = Client::new(config, endpoints, &ClientTlsOptions::default()).unwrap();

        let error = client.range(&RangeRequest::default()).await.unwrap_err();
        let ClientError::Unavailable { attempts } = &error else { panic!("unexpected {error}") };
        assert_eq!(attempts.len(), 2);
        assert!(attempts[0].to_string().contains("refused"), "{error}");
        assert!(attempts[1].text.contains("does not answer"), "{error}");
        assert_eq!(error.exit_status(), 3);
        // Nothing was sent, so the outcome of a write is known.
        let error = client.put(PutRequest::default()).await.unwrap_err();
        assert!(matches!(error, ClientError::Unavailable { .. }));
    }

    /// Three members never answer, and each alone could use up the whole timeout.
    #[tokio::test]
    async fn one_deadline_bounds_all_attempts_together() {
        const HOUR_MS: u64 = 3_600_000;
        let mute = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::parse(&mute.local_addr().unwrap().to_string(), false).unwrap();
        let config = ClientConfig {
            connect_timeout_ms: HOUR_MS,
            probe_timeout_ms: HOUR_MS,
            request_timeout_ms: 100,
            ..ClientConfig::default()
        };
        let client = Client::new(config, vec![endpoint; 3], &ClientTlsOptions::default()).unwrap();
        let answer = tokio::time::timeout(PATIENCE, client.range(&RangeRequest::default())).await;
        let error = answer.unwrap().unwrap_err();
        let ClientError::Unavailable { attempts } = &error else { panic!("unexpected {error}") };
        assert_eq!(attempts.len(), 3);
        assert_eq!(attempts[2].text, "not tried, because the timeout had expired");
        assert_eq!(tokio::time::timeout(PATIENCE, client.status()).await.unwrap().len(), 3);
    }
}
