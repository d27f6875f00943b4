//! What a client must prove, and its proof. SCRAM-SHA-256 is bound to the TLS channel if the client can do that.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::BytesMut;
use pgwire::messages::startup::{Authentication, SASLInitialResponse};
use quorate_net::socket::owner::{self, Stranger};
use quorate_net::tls::Stream;
use quorate_sql_schema::Catalog;
use quorate_sql_scram::{
    BOUND_MECHANISM, Challenge, ITERATIONS, MECHANISM, Verifier, certificate_hash, preparations,
};
use quorate_sql_session::{Login, Password};
use quorate_sql_types::{Result, SqlError, SqlState};
use ring::hmac;

use crate::connection::Connection;
use crate::failed_logins::FailedLogins;
use crate::incoming::{Incoming, read};
use crate::rules::{Applicant, CertificateCheck, Demand, Method, Remote, RuleFile};
use crate::server::Visitor;
use crate::{Settings, lost, rescue, unauthorized, violation};

pub(crate) const FIRST_USER: &str = "postgres";
const SALT_BYTES: usize = 16;
const NONCE_BYTES: usize = 18;

/// How the user `postgres` logs in while the database has no password for it.
pub enum FirstUser {
    /// Without a password.
    Trusted(Waiver),
    /// With this password.
    Password(String),
    /// Not at all.
    Refused,
}

/// The clients that need no password for a role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waiver {
    /// All that reach the port.
    Everyone,
    /// The programs of this process's user, and of root.
    OwnUser,
}

/// Decides what each user must prove.
pub struct Authenticator {
    rules: Option<Arc<RuleFile>>,
    data_directory: Option<PathBuf>,
    first_waiver: Option<Waiver>,
    /// One for each preparation of its password, because drivers differ in that.
    first_verifiers: Vec<Verifier>,
    /// Derives a lasting salt from a name, so that an unknown user looks like a known one.
    salt_key: hmac::Key,
    /// The logins that any port has refused.
    pub failures: FailedLogins,
}

impl Authenticator {
    pub(crate) fn new(Settings { first_user, rules, data_directory, .. }: &Settings) -> Self {
        let mut authenticator = Self {
            rules: rules.clone(),
            data_directory: data_directory.clone(),
            first_waiver: match first_user {
                FirstUser::Trusted(waiver) => Some(*waiver),
                FirstUser::Password(_) | FirstUser::Refused => None,
            },
            first_verifiers: Vec::new(),
            failures: FailedLogins::default(),
            salt_key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
        };
        if let FirstUser::Password(password) = first_user {
            let salt = authenticator.salt(FIRST_USER);
            let derive = |prepared: &str| Verifier::derive(prepared, &salt, ITERATIONS);
            authenticator
                .first_verifiers
                .extend(preparations(password).iter().map(|it| derive(it)));
        }
        authenticator
    }

    /// If there are rules, they alone decide what a client must prove.
    pub fn rules(&self) -> Option<&Arc<RuleFile>> {
        self.rules.as_ref()
    }

    /// Returns the [method](Login::method).
    pub(crate) async fn check(
        &self,
        visitor: &mut Visitor,
        login: &Login,
        password: &Password,
        catalog: &Catalog,
    ) -> Result<Option<&'static str>> {
        let Login { user, database, .. } = login;
        let Visitor { connection, certificate, attempt } = visitor;
        let certificate = certificate.as_deref();
        if login.is_rescue {
            let key = self.data_directory.as_ref().and_then(|path| rescue::verifier(path, login));
            let key = key.ok_or_else(|| {
                unauthorized("this node has no rescue key for this login")
                    .with_hint("Run `quorate sql rescue` on the node's machine, as the node's user or as root.")
            })?;
            return connection
                .demand_proof(user, &[key], certificate)
                .await
                .map(|()| Some("rescue"));
        }
        // The handshake has verified the client's certificate.
        let is_named = connection.stream.client_name().as_ref() == Some(user);
        let only = |method| Demand { method, certificate: CertificateCheck::None };
        let demand = match &self.rules {
            Some(rules) => {
                let client = login.client.ok_or_else(|| lost("it has no address"))?;
                let remote = &Remote::new(client.ip(), certificate.is_some());
                rules
                    .demand(Applicant { remote, user, database, catalog }, &mut attempt.detail)
                    .await?
            }
            None if is_named => only(Method::Certificate),
            None => match self.waiver(user, password) {
                Some(Waiver::Everyone) => only(Method::Trust),
                Some(Waiver::OwnUser) => {
                    owner::check(connection.stream.socket())
                        .await
                        .map_err(|it| not_own_user(&it))?;
                    only(Method::Trust)
                }
                None => only(Method::Password),
            },
        };
        if demand.certificate != CertificateCheck::None && !has_certificate(&connection.stream) {
            return Err(unauthorized("connection requires a valid client certificate"));
        }
        if demand.certificate == CertificateCheck::OfUser && !is_named {
            return Err(failure(demand.method, user));
        }
        Ok(match demand.method {
            Method::Trust => None,
            Method::Certificate => Some("cert"),
            Method::Password => {
                connection.demand_proof(user, &self.verifiers(user, password), certificate).await?;
                Some("scram-sha-256")
            }
        })
    }

    /// Which clients of a SQL port without rules need no password for this user.
    pub fn waiver(&self, user: &str, password: &Password) -> Option<Waiver> {
        self.first_waiver.filter(|_| user == FIRST_USER && *password == Password::None)
    }

    /// Checks a password that has arrived as text. That takes milliseconds, also for an unknown user.
    pub fn verifies(&self, user: &str, password: &Password, given: &str) -> bool {
        self.verifiers(user, password).iter().any(|verifier| verifier.accepts(given))
    }

    /// The client must prove one of these. There is at least one, and all have the same salt.
    fn verifiers(&self, user: &str, password: &Password) -> Vec<Verifier> {
        let mut verifiers = match password {
            Password::Verifier(stored) => Vec::from_iter(Verifier::parse(stored)),
            Password::None if user == FIRST_USER => self.first_verifiers.clone(),
            _ => Vec::new(),
        };
        if verifiers.is_empty() {
            verifiers.push(Verifier::decoy(&self.salt(user), rand::random()));
        }
        verifiers
    }

    fn salt(&self, user: &str) -> Vec<u8> {
        hmac::sign(&self.salt_key, user.as_bytes()).as_ref()[..SALT_BYTES].into()
    }
}

fn has_certificate(stream: &Stream) -> bool {
    matches!(stream, Stream::Tls(tls) if tls.get_ref().1.peer_certificates().is_some_and(|chain| !chain.is_empty()))
}

/// No password could succeed, so the client gets the remedy instead of a prompt.
fn not_own_user(stranger: &Stranger) -> SqlError {
    unauthorized(format!(
        "postgres has no password, so only the node's own user and root may log in, but {stranger}"
    ))
    .with_hint("Set a password with ALTER USER, or start the node with --password-file.")
}

fn failure(method: Method, user: &str) -> SqlError {
    let message = |name| format!("{name} authentication failed for user \"{user}\"");
    match method {
        Method::Trust => unauthorized(message("\"trust\"")),
        Method::Certificate => unauthorized(message("certificate")),
        Method::Password => SqlError::new(SqlState::INVALID_PASSWORD, message("password")),
    }
}

impl Connection {
    async fn demand_proof(
        &mut self,
        user: &str,
        verifiers: &[Verifier],
        certificate: Option<&[u8]>,
    ) -> Result<()> {
        let hash = certificate.and_then(certificate_hash);
        let mechanisms = hash.iter().map(|_| BOUND_MECHANISM).chain([MECHANISM]);
        let offer = Authentication::SASL(mechanisms.map(String::from).collect());
        let SASLInitialResponse { auth_method, data, .. } = read(self.ask(&offer).await?, 1)?;
        let (claim, nonce) = (data.unwrap_or_default(), rand::random::<[u8; NONCE_BYTES]>());
        let challenge =
            Challenge::new(&auth_method, &claim, hash.as_deref(), &verifiers[0], &nonce)
                .map_err(violation)?;
        let question = Authentication::SASLContinue(challenge.message().to_owned().into());
        let proof = self.ask(&question).await?;
        let Some(signature) = verifiers.iter().find_map(|it| challenge.check(&proof, it)) else {
            return Err(failure(Method::Password, user));
        };
        self.output.push(&Authentication::SASLFinal(signature.into()));
        Ok(())
    }

    async fn ask(&mut self, question: &Authentication) -> Result<BytesMut> {
        self.output.push(question);
        match self.receive().await? {
            Incoming::Password(answer) => Ok(answer),
            _ => Err(violation("expected a SASL response")),
        }
    }
}
