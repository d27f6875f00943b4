//! The life of a connection: its login, its requests, and its end.

use std::io;
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::BytesMut;
use pgwire::messages::startup::{Authentication, BackendKeyData, ParameterStatus, SecretKey};
use quorate_net::socket::Socket;
use quorate_net::tls::ProtocolServer;
use quorate_sql_session::{Cause, Client as _, Login, Service, Session};
use quorate_sql_types::{Result, SqlError, SqlState};
use ring::digest::{SHA256, digest};
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep, timeout};

use crate::admission::Admission;
use crate::authentication::Authenticator;
use crate::connection::Connection;
use crate::failed_logins::Attempt;
use crate::incoming::Incoming;
use crate::registry::{Entry, Registration, Registry};
use crate::startup::{self, LATEST_MINOR_VERSION, Opened, Wish};
use crate::{FirstUser, RuleFile, lost, rescue, violation};

/// For the first packet, and again for the password.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(20);
/// For the last message, which a client may never read.
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(1);
const DRAIN_INTERVAL: Duration = Duration::from_millis(10);
const ABANDONED_INTERVAL: Duration = Duration::from_secs(1);
/// Seconds between TCP's probes. They free the locks of a client whose machine has vanished.
const KEEPALIVE_S: u32 = 15;
/// Sessions beyond the limit for superusers, so that an operator can always log in. A rescue has as
/// many again.
const RESERVED_SESSIONS: usize = 3;

/// How a [`Server`] treats its clients.
pub struct Settings {
    /// Its certificate.
    pub tls: Option<ProtocolServer>,
    /// Whether it refuses a login without TLS.
    pub requires_tls: bool,
    /// The way into a new cluster.
    pub first_user: FirstUser,
    /// Who may log in from where.
    pub rules: Option<Arc<RuleFile>>,
    /// Where it looks for a [`RescueKey`](crate::RescueKey).
    pub data_directory: Option<PathBuf>,
    /// Open sessions.
    pub connections_max: usize,
    /// The size of a message, below 2 GiB.
    pub message_bytes_max: usize,
}

/// Serves the connections of one port.
pub struct Server {
    settings: Settings,
    authenticator: Arc<Authenticator>,
    sessions: Registry,
    is_draining: AtomicBool,
    identity: Mutex<String>,
    /// Why there is no service, if the node knows.
    obstacle: Mutex<Option<String>>,
}

/// A connection before its login.
pub(crate) struct Visitor {
    pub(crate) connection: Connection,
    /// The server's, if the connection uses TLS.
    pub(crate) certificate: Option<Arc<[u8]>>,
    pub(crate) attempt: Attempt,
}

impl Server {
    pub fn new(settings: Settings) -> Self {
        Self {
            authenticator: Arc::new(Authenticator::new(&settings)),
            sessions: Registry::default(),
            is_draining: AtomicBool::new(false),
            identity: Mutex::default(),
            obstacle: Mutex::default(),
            settings,
        }
    }

    /// Sets the answer to the startup parameter `quorate.identify`. With it, commands find the peer
    /// port from a URL, also while logins fail for lack of a quorum.
    pub fn identify_as(&self, peer_address: &str, cluster: Option<u64>) {
        let cluster = cluster.map(|id| format!(" {id:016x}")).unwrap_or_default();
        *self.identity.lock().expect("nothing panics under this lock") =
            format!("{peer_address}{cluster}");
    }

    /// Sets the message of the error 57P03, which logins get while there is no service.
    pub fn set_obstacle(&self, message: Option<String>) {
        *self.obstacle.lock().expect("nothing panics under this lock") = message;
    }

    /// Lets another port admit the same users.
    pub fn authenticator(&self) -> Arc<Authenticator> {
        Arc::clone(&self.authenticator)
    }

    /// The clients that have logged in.
    pub fn session_count(&self) -> usize {
        self.sessions.len()
    }

    /// Serves a connection to its end. Without a service, the login fails with 57P03.
    pub async fn serve(&self, socket: TcpStream, service: Option<&Arc<Service>>) {
        let Ok(client) = socket.peer_addr() else { return };
        let attempt = Attempt::new("sql", client);
        match Box::pin(self.open(&socket)).await {
            Ok(Opened { stream, certificate, packet }) => {
                let visitor = Visitor { connection: Connection::new(stream), certificate, attempt };
                self.converse(visitor, packet, socket, service).await;
            }
            // Load balancers connect, and say nothing.
            Err(error) if error.code == SqlState::CONNECTION_FAILURE => {}
            Err(error) => self.authenticator.failures.record(&attempt, &error, None),
        }
    }

    /// Ends the statements of clients that have gone. Never returns.
    pub async fn watch_clients(&self) {
        loop {
            sleep(ABANDONED_INTERVAL).await;
            self.sessions.raise_where(Cause::Disconnected, Entry::is_abandoned);
        }
    }

    /// Refuses logins, and ends each session after its transaction, or after `patience`. Returns at most
    /// a second later.
    pub async fn drain(&self, patience: Duration) {
        self.is_draining.store(true, Relaxed);
        let began = Instant::now();
        while self.session_count() > 0 && began.elapsed() < patience + FAREWELL_TIMEOUT {
            let is_late = began.elapsed() >= patience;
            self.sessions.raise_where(Cause::Shutdown, |it| is_late || !it.is_finishing());
            sleep(DRAIN_INTERVAL).await;
        }
    }

    async fn open(&self, socket: &TcpStream) -> Result<Opened> {
        let opening = startup::open(configure(socket).map_err(lost)?, self.settings.tls.as_ref());
        timeout(LOGIN_TIMEOUT, opening).await.map_err(lost)?
    }

    async fn converse(
        &self,
        mut visitor: Visitor,
        packet: BytesMut,
        socket: TcpStream,
        service: Option<&Arc<Service>>,
    ) {
        let began = Instant::now();
        let admitted = Box::pin(self.admit(&mut visitor, packet, socket, service)).await;
        let Visitor { connection, attempt, .. } = &mut visitor;
        let (result, _registration) = match admitted {
            Ok(Some((mut session, registration))) => {
                let result = self.answer(&mut session, connection, &registration.entry).await;
                (result.inspect_err(|error| self.log_end(&session, error)), Some(registration))
            }
            Ok(None) => (Ok(()), None),
            Err(error) => {
                // psql hangs up to ask for the password. PostgreSQL does not log that either.
                if error.code != SqlState::CONNECTION_FAILURE || began.elapsed() >= LOGIN_TIMEOUT {
                    self.authenticator.failures.record(attempt, &error, service.map(Arc::as_ref));
                }
                (Err(error), None)
            }
        };
        if let Err(error) = &result {
            connection.output.fatal(error);
        }
        let farewell = async {
            connection.write_queue().await?;
            connection.stream.shutdown().await.map_err(lost)
        };
        let _ = timeout(FAREWELL_TIMEOUT, farewell).await;
    }

    /// An idle session loses nothing when its client leaves, or when the node stops.
    fn log_end(&self, session: &Session, error: &SqlError) {
        let is_routine =
            error.code == SqlState::CONNECTION_FAILURE || self.is_draining.load(Relaxed);
        if !(is_routine && session.is_idle()) {
            session.log_end(error);
        }
    }

    /// `None` if the client wants no session.
    async fn admit(
        &self,
        visitor: &mut Visitor,
        packet: BytesMut,
        socket: TcpStream,
        service: Option<&Arc<Service>>,
    ) -> Result<Option<(Session, Registration<'_>)>> {
        let (mut login, key_bytes) = match startup::decode(packet, &mut visitor.connection.output)?
        {
            Wish::LogIn { login, minor_version: LATEST_MINOR_VERSION } => (*login, 32),
            Wish::LogIn { login, .. } => (*login, 4),
            Wish::Identify => {
                let identity =
                    self.identity.lock().expect("nothing panics under this lock").clone();
                visitor
                    .connection
                    .output
                    .push(&ParameterStatus::new("quorate.identify".into(), identity));
                return Ok(None);
            }
            Wish::Cancel(request) => {
                // Behind a load balancer, this request can reach any node.
                if let Some(service) = service {
                    service.cancel(request.pid, hash(&request.secret_key.to_bytes())).await;
                }
                return Ok(None);
            }
        };
        visitor.attempt.user = Some(login.user.clone());
        visitor.attempt.database = Some(login.database.clone());
        let Some(service) = service.filter(|_| !self.is_draining.load(Relaxed)) else {
            return Err(self.refusal());
        };
        (login.client, login.server) = (socket.peer_addr().ok(), socket.local_addr().ok());
        login.method = self.authenticate(visitor, &mut login, service).await?;
        let key = Vec::from_iter(rand::random_iter().take(key_bytes));
        login.cancel_hash = Some(hash(&key));
        login.offers_tls = self.settings.tls.is_some();
        login.encryption = startup::encryption(&visitor.connection.stream);
        let reserved = if login.is_rescue {
            2 * RESERVED_SESSIONS
        } else if service.is_superuser(&login.user) {
            RESERVED_SESSIONS
        } else {
            0
        };
        let registration =
            self.sessions.register(socket, self.settings.connections_max + reserved)?;
        let mut session = Session::open(service, login).await?;
        registration.entry.interrupt.get_or_init(|| Arc::clone(session.interrupt()));
        let key = SecretKey::Bytes(key.into());
        visitor.connection.output.push(&BackendKeyData::new(session.process_id(), key));
        visitor.connection.input.message_bytes_max = self.settings.message_bytes_max;
        visitor.connection.admission = Some(Admission::of(&session));
        session.send_ready(&mut visitor.connection);
        Ok(Some((session, registration)))
    }

    fn refusal(&self) -> SqlError {
        let code = SqlState::CANNOT_CONNECT_NOW;
        match self.obstacle.lock().expect("nothing panics under this lock").clone() {
            Some(message) => SqlError::new(code, message),
            None => SqlError::new(code, "the node is starting or stopping").with_hint(
                "A new cluster waits for `quorate sql init`. The node's /health names other causes.",
            ),
        }
    }

    /// Returns the [method](Login::method).
    async fn authenticate(
        &self,
        visitor: &mut Visitor,
        login: &mut Login,
        service: &Service,
    ) -> Result<Option<&'static str>> {
        if self.settings.requires_tls && visitor.certificate.is_none() {
            return Err(SqlError::new(
                SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                "this node requires TLS",
            )
            .with_hint("Connect with sslmode=verify-full."));
        }
        // With this code, libpq tries its next host, and pg_isready reports the trouble.
        let catalog = service.login_catalog(login).await.map_err(|mut error| {
            error.code = SqlState::CANNOT_CONNECT_NOW;
            error
        })?;
        let password = service.password_of(catalog.role_named(&login.user).map(|role| &**role));
        let proof = self.authenticator.check(visitor, login, &password, &catalog);
        let method = timeout(LOGIN_TIMEOUT, proof).await.map_err(lost)??;
        if login.is_rescue {
            rescue::prepare(login, &catalog);
        }
        visitor.connection.output.push(&Authentication::Ok);
        Ok(method)
    }

    async fn answer(
        &self,
        session: &mut Session,
        connection: &mut Connection,
        entry: &Entry,
    ) -> Result<()> {
        let mut must_flush = false;
        loop {
            entry.is_busy.store(!session.is_idle(), Relaxed);
            if session.is_idle() && self.is_draining.load(Relaxed) {
                return Err(Cause::Shutdown.into());
            }
            let deadline = session.idle_deadline();
            connection.admission.iter_mut().for_each(|admission| admission.follow(session));
            let expired = async {
                sleep(deadline?.after).await;
                Some(deadline?.cause)
            };
            let (interrupt, idle) = (Arc::clone(session.interrupt()), &mut *session);
            let received = async {
                // A long pipeline must not fill the memory.
                if must_flush || connection.is_full() {
                    connection.write_queue().await?;
                }
                next_request(idle, connection).await
            };
            let incoming = tokio::select! {
                biased;
                cause = interrupt.ended() => return Err(cause.into()),
                incoming = received => incoming?,
                Some(cause) = expired => return Err(cause.into()),
            };
            must_flush = matches!(incoming, Incoming::Flush);
            match incoming {
                Incoming::Request(request) => {
                    entry.is_busy.store(true, Relaxed);
                    session.handle(request, connection).await?;
                    // The next statement may wait for something that the client does after this answer.
                    must_flush = session.is_ready();
                }
                Incoming::Terminate => return Ok(()),
                Incoming::Password(_) => return Err(violation("a password after the login")),
                // The client continues a COPY until it reads the error.
                Incoming::CopyData(_)
                | Incoming::CopyDone
                | Incoming::CopyFail(_)
                | Incoming::Flush => {}
            }
        }
    }
}

/// Sends the session's notifications while it waits.
async fn next_request(session: &mut Session, connection: &mut Connection) -> Result<Incoming> {
    loop {
        tokio::select! {
            biased;
            incoming = connection.receive() => return incoming,
            notified = session.notified() => notified?,
        }
        session.send_notifications(connection);
        connection.write_queue().await?;
    }
}

fn hash(cancel_key: &[u8]) -> [u8; 32] {
    digest(&SHA256, cancel_key).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

fn configure(socket: &TcpStream) -> io::Result<Socket> {
    socket.set_nonblocking(true)?;
    let socket = Socket::Tcp(tokio::net::TcpStream::from_std(socket.try_clone()?)?);
    socket.send_at_once()?;
    socket.probe_when_idle(KEEPALIVE_S)?;
    Ok(socket)
}
