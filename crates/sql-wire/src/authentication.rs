//! SCRAM-SHA-256, bound to the TLS channel if the client can do that.

use bytes::BytesMut;
use pgwire::messages::startup::{Authentication, SASLInitialResponse};
use quorate_sql::Password;
use quorate_sql_scram::{
    BOUND_MECHANISM, Challenge, ITERATIONS, MECHANISM, Verifier, certificate_hash, preparations,
};
use quorate_sql_types::{Result, SqlError, SqlState};
use ring::hmac;

use crate::connection::Connection;
use crate::failed_logins::FailedLogins;
use crate::incoming::{Incoming, read};
use crate::violation;

const FIRST_USER: &str = "postgres";
const SALT_BYTES: usize = 16;
const NONCE_BYTES: usize = 18;

/// How the user `postgres` logs in while the database has no password for it.
pub enum FirstUser {
    /// Without a password.
    Trusted,
    /// With this password.
    Password(String),
    /// Not at all.
    Refused,
}

/// Decides what each user must prove.
pub struct Authenticator {
    trusts_first_user: bool,
    /// One for each preparation of its password, because drivers differ in that.
    first_verifiers: Vec<Verifier>,
    /// Derives a lasting salt from a name, so that an unknown user looks like a known one.
    salt_key: hmac::Key,
    /// The logins that any port has refused.
    pub failures: FailedLogins,
}

impl Authenticator {
    pub(crate) fn new(first_user: &FirstUser) -> Self {
        let mut authenticator = Self {
            trusts_first_user: matches!(first_user, FirstUser::Trusted),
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

    /// Whether a client of the SQL port needs no password for this user.
    pub fn trusts(&self, user: &str, password: &Password) -> bool {
        self.trusts_first_user && user == FIRST_USER && *password == Password::None
    }

    /// Checks a password that has arrived as text. That takes milliseconds, also for an unknown user.
    pub fn verifies(&self, user: &str, password: &Password, given: &str) -> bool {
        self.verifiers(user, password).iter().any(|verifier| verifier.accepts(given))
    }

    /// The client must prove one of these. There is at least one, and all have the same salt.
    pub(crate) fn verifiers(&self, user: &str, password: &Password) -> Vec<Verifier> {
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

impl Connection {
    pub(crate) async fn demand_proof(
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
            let message = format!("password authentication failed for user \"{user}\"");
            return Err(SqlError::new(SqlState::INVALID_PASSWORD, message));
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
