//! Opens a connection: TLS, the startup message, and SCRAM.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use md5::{Digest as _, Md5};
use pgwire::messages::startup::{
    Authentication, Password, PasswordMessageFamily, SASLInitialResponse, SASLResponse, Startup,
};
use quorate_net::socket::Socket;
use quorate_net::tls::Stream;
use quorate_net::url::Url;
use quorate_sql_scram::{BOUND_MECHANISM, Binding, Claim, certificate_hash, preparations};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::encryption::{ChannelBinding, Mode};
use crate::{Backend, ClientError, Connection, Frontend, Report, Target};

/// The time for a host to answer before the next is tried too.
const HEAD_START: Duration = Duration::from_secs(2);
/// Probes end the wait for a server whose machine has died.
const KEEPALIVE_S: u32 = 10;
const NONCE_BYTES: usize = 18;
const INVALID_PASSWORD: &str = "28P01";
/// The server's rules do not admit this connection.
const NOT_ADMITTED: &str = "28000";

/// How far a login has come. That decides whether TLS can be the cause of its failure.
#[derive(Clone, Copy)]
pub(crate) enum Progress {
    Plain,
    Handshake,
    Encrypted,
    Authenticated,
}

impl Connection {
    /// Logs in at the first host that serves.
    ///
    /// # Errors
    /// A refusal of the user. Otherwise the answer of a node, which says more than a silent host.
    pub async fn open(target: &Target) -> Result<Self, ClientError> {
        first_answer(target, |host, target| async move { Self::open_at(&host, &target).await })
            .await
    }

    async fn open_at(host: &Url, target: &Target) -> Result<Self, ClientError> {
        let mut progress = Progress::Plain;
        let error = match Self::try_passwords(host, target, &mut progress).await {
            Ok(connection) => return Ok(connection),
            Err(error) => error,
        };
        let Some(plain) = fallback(target, progress, &error) else { return Err(error) };
        match Self::try_passwords(host, &plain, &mut progress).await {
            // That the server also refuses plain text would hide the cause.
            Err(second) if second.sqlstate() == Some(NOT_ADMITTED) => Err(error),
            Err(ClientError::Lost(_)) => Err(error),
            decided => decided,
        }
    }

    /// A few passwords have two preparations, and the server's verifier can have either.
    async fn try_passwords(
        host: &Url,
        target: &Target,
        progress: &mut Progress,
    ) -> Result<Self, ClientError> {
        let passwords = target.password.as_deref().map(preparations).unwrap_or_default();
        let mut passwords = passwords.iter().map(|password| &**password);
        loop {
            match Self::log_in(host, target, passwords.next(), progress).await {
                Err(error) if error.sqlstate() == Some(INVALID_PASSWORD) && passwords.len() > 0 => {
                }
                decided => return decided,
            }
        }
    }

    async fn log_in(
        host: &Url,
        target: &Target,
        password: Option<&str>,
        progress: &mut Progress,
    ) -> Result<Self, ClientError> {
        let stream = connect(host, target, progress).await?;
        let (demand, mut hash) = (target.encryption.binding, server_hash(&stream));
        let mut connection = Self::new(host.clone(), stream);
        let mut startup = Startup::new();
        startup.parameters.clone_from(&target.parameters);
        // A role or a database can have another default.
        startup.parameters.entry("client_encoding".into()).or_insert("UTF8".into());
        connection.send(&Frontend::Startup(startup))?;
        let (mut needs_binding, mut reported) =
            (demand == ChannelBinding::Require, BTreeMap::new());
        loop {
            match connection.next_step().await? {
                Backend::Authentication(Authentication::SASL(offers)) => {
                    let binding = choose_binding(demand, hash.take(), &offers)?;
                    connection.prove(password.ok_or(ClientError::NoPassword)?, binding).await?;
                    needs_binding = false;
                }
                Backend::Authentication(_) | Backend::ReadyForQuery(_) if needs_binding => {
                    return Err(ClientError::NoBinding);
                }
                Backend::Authentication(
                    request @ (Authentication::MD5Password(_) | Authentication::CleartextPassword),
                ) if target.allows_older_logins => {
                    connection.send(&older_login(target, &request)?)?;
                }
                Backend::BackendKeyData(key) => connection.key = Some(key),
                Backend::ParameterStatus(status) => {
                    reported.insert(status.name, status.value);
                }
                Backend::ReadyForQuery(_) if target.wanted.fits(&reported) => {
                    return Ok(connection);
                }
                Backend::ReadyForQuery(_) => {
                    return Err(io::Error::other("it does not fit target_session_attrs").into());
                }
                Backend::Authentication(Authentication::Ok) => *progress = Progress::Authenticated,
                Backend::NoticeResponse(_) => {}
                _ => return Err(ClientError::Protocol),
            }
        }
    }

    async fn prove(&mut self, password: &str, binding: Binding) -> Result<(), ClientError> {
        use PasswordMessageFamily as Step;
        let claim = Claim::new(&rand::random::<[u8; NONCE_BYTES]>()).with_binding(binding);
        let first =
            SASLInitialResponse::new(claim.mechanism().into(), Some(claim.message().into()));
        let first = Step::SASLInitialResponse(first);
        self.send(&Frontend::PasswordMessageFamily(first))?;
        let Backend::Authentication(Authentication::SASLContinue(salt)) = self.next_step().await?
        else {
            return Err(ClientError::Protocol);
        };
        let proof = claim.prove(&salt, password)?;
        let last = Step::SASLResponse(SASLResponse::new(proof.message().to_owned().into()));
        self.send(&Frontend::PasswordMessageFamily(last))?;
        match self.next_step().await? {
            Backend::Authentication(Authentication::SASLFinal(it))
                if proof.is_confirmed_by(&it) =>
            {
                Ok(())
            }
            _ => Err(ClientError::Protocol),
        }
    }

    async fn next_step(&mut self) -> Result<Backend, ClientError> {
        match self.receive().await? {
            Backend::ErrorResponse(error) => Err(ClientError::Server(Report(error.fields))),
            message => Ok(message),
        }
    }
}

/// The target of a second attempt without TLS, which only `sslmode=prefer` allows. A wrong password
/// causes no such attempt, so that a typing mistake does not send the next exchange in plain text.
pub(crate) fn fallback(target: &Target, progress: Progress, error: &ClientError) -> Option<Target> {
    let may_be_tls = matches!(
        (progress, error.sqlstate()),
        (Progress::Handshake, _) | (Progress::Encrypted, Some(NOT_ADMITTED))
    );
    (may_be_tls && target.encryption.may_fall_back()).then(|| {
        let mut plain = target.clone();
        plain.encryption.mode = Mode::Disable;
        plain
    })
}

/// `None` without TLS, or for a certificate whose signature has no hash.
fn server_hash(stream: &Stream) -> Option<Vec<u8>> {
    let Stream::Tls(stream) = stream else { return None };
    certificate_hash(stream.get_ref().1.peer_certificates()?.first()?)
}

fn choose_binding(
    demand: ChannelBinding,
    hash: Option<Vec<u8>>,
    offers: &[String],
) -> Result<Binding, ClientError> {
    let is_offered = offers.iter().any(|offer| offer == BOUND_MECHANISM);
    match (demand, hash) {
        (ChannelBinding::Disable, _) | (ChannelBinding::Prefer, None) => Ok(Binding::Declined),
        (_, Some(hash)) if is_offered => Ok(Binding::Certificate(hash)),
        (ChannelBinding::Prefer, _) => Ok(Binding::NotOffered),
        (ChannelBinding::Require, _) => Err(ClientError::NoBinding),
    }
}

fn older_login(target: &Target, request: &Authentication) -> Result<Frontend, ClientError> {
    let password = target.password.as_deref().ok_or(ClientError::NoPassword)?;
    let hash = |text: &str, salt: &[u8]| hex::encode(Md5::digest([text.as_bytes(), salt].concat()));
    let answer = match request {
        Authentication::MD5Password(salt) => {
            format!("md5{}", hash(&hash(password, target.user().as_bytes()), salt))
        }
        _ if target.encryption.effective_mode() == Mode::VerifyFull => password.into(),
        _ => return Err(ClientError::Unverified),
    };
    Ok(Frontend::PasswordMessageFamily(PasswordMessageFamily::Password(Password::new(answer))))
}

/// Asks the hosts in order. A frozen one delays the next only by [`HEAD_START`].
pub(crate) async fn first_answer<T, F>(
    target: &Target,
    ask: fn(Url, Target) -> F,
) -> Result<T, ClientError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, ClientError>> + Send + 'static,
{
    let (mut hosts, mut attempts, mut errors) = (target.hosts.iter(), JoinSet::new(), Vec::new());
    loop {
        if let Some(host) = hosts.next() {
            let address = host.address().to_string();
            let attempt = timeout(target.timeout, ask(host.clone(), target.clone()));
            attempts.spawn(async move { (address, attempt.await) });
        }
        let ended = tokio::select! {
            ended = attempts.join_next() => ended,
            () = sleep(HEAD_START), if hosts.len() > 0 => continue,
        };
        let Some(ended) = ended else { return Err(errors.swap_remove(0)) };
        let (address, answer) = ended.map_err(io::Error::from)?;
        match answer.unwrap_or(Err(ClientError::Lost(io::ErrorKind::TimedOut.into()))) {
            Err(ClientError::Lost(error)) => errors.push(ClientError::Connect { address, error }),
            // Class 5 has the troubles of one node, such as a start or too many connections.
            Err(error) if error.sqlstate().is_some_and(|code| code.starts_with('5')) => {
                errors.insert(0, error);
            }
            decided => return decided,
        }
    }
}

pub(crate) async fn connect(
    host: &Url,
    target: &Target,
    progress: &mut Progress,
) -> Result<Stream, ClientError> {
    let socket = Socket::connect(host).await?;
    socket.send_at_once()?;
    socket.probe_when_idle(KEEPALIVE_S)?;
    target.encryption.start(host, socket, progress).await
}
