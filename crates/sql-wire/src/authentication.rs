//! SCRAM-SHA-256, bound to the TLS channel if the client can do that.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::BytesMut;
use pgwire::api::auth::sasl::scram::{
    SCRAM_ITERATIONS, ScramSecret, ScramServerAuth, gen_salted_password,
};
use pgwire::messages::startup::{Authentication, SASLInitialResponse};
use quorate_sql::Password;
use quorate_sql_types::{Result, SqlError, SqlState};
use ring::digest::{SHA256, digest};
use ring::hmac;

use crate::connection::Connection;
use crate::incoming::{Incoming, read};
use crate::violation;

const FIRST_USER: &str = "postgres";
const MECHANISM: &str = "SCRAM-SHA-256";
const BOUND_MECHANISM: &str = "SCRAM-SHA-256-PLUS";
const SALT_BYTES: usize = 16;
/// A user can store any verifier. The node itself hashes a password this often at most.
const ITERATIONS_MAX: usize = 1_000_000;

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
    /// Salted.
    first_password: Option<Vec<u8>>,
    /// Derives a lasting salt from a name, so that an unknown user looks like a known one.
    salt_key: hmac::Key,
}

impl Authenticator {
    pub(crate) fn new(first_user: &FirstUser) -> Self {
        let mut authenticator = Self {
            trusts_first_user: matches!(first_user, FirstUser::Trusted),
            first_password: None,
            salt_key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
        };
        if let FirstUser::Password(password) = first_user {
            let salt = authenticator.salt(FIRST_USER);
            authenticator.first_password =
                Some(gen_salted_password(password, &salt, SCRAM_ITERATIONS));
        }
        authenticator
    }

    /// Whether a client of the SQL port needs no password for this user.
    pub fn trusts(&self, user: &str, password: &Password) -> bool {
        self.trusts_first_user && user == FIRST_USER && *password == Password::None
    }

    /// Checks a password that has arrived as text. That takes milliseconds, also for an unknown user.
    pub fn verifies(&self, user: &str, password: &Password, given: &str) -> bool {
        let ScramSecret::Verifier {
            salt,
            iterations: iterations @ 1..=ITERATIONS_MAX,
            stored_key,
            ..
        } = self.secret(user, password)
        else {
            return false;
        };
        let salted =
            hmac::Key::new(hmac::HMAC_SHA256, &gen_salted_password(given, &salt, iterations));
        let key = digest(&SHA256, hmac::sign(&salted, b"Client Key").as_ref());
        // This compares the keys in constant time.
        hmac::verify(&self.salt_key, &stored_key, hmac::sign(&self.salt_key, key.as_ref()).as_ref())
            .is_ok()
    }

    /// What the client must prove.
    pub(crate) fn secret(&self, user: &str, password: &Password) -> ScramSecret {
        let is_first = user == FIRST_USER && *password == Password::None;
        let stored = if let Password::Verifier(it) = password { parse_verifier(it) } else { None };
        stored.unwrap_or_else(|| {
            let unguessable = || rand::random::<[u8; 32]>().into();
            let password =
                self.first_password.clone().filter(|_| is_first).unwrap_or_else(unguessable);
            ScramSecret::verifier_from_salted_password(self.salt(user), password, SCRAM_ITERATIONS)
        })
    }

    fn salt(&self, user: &str) -> Vec<u8> {
        hmac::sign(&self.salt_key, user.as_bytes()).as_ref()[..SALT_BYTES].into()
    }
}

fn parse_verifier(text: &str) -> Option<ScramSecret> {
    let [MECHANISM, iterations, salt, stored, server] = Vec::from_iter(text.split(['$', ':']))[..]
    else {
        return None;
    };
    Some(ScramSecret::Verifier {
        iterations: iterations.parse().ok()?,
        salt: STANDARD.decode(salt).ok()?,
        stored_key: STANDARD.decode(stored).ok()?,
        server_key: STANDARD.decode(server).ok()?,
    })
}

impl Connection {
    pub(crate) async fn demand_proof(
        &mut self,
        user: &str,
        secret: ScramSecret,
        certificate: Option<&[u8]>,
    ) -> Result<()> {
        let (mut scram, mut mechanisms) = (ScramServerAuth::new(), vec![MECHANISM.to_owned()]);
        if let Some(text) = certificate.map(|der| STANDARD.encode(der)) {
            let pem = format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n");
            if scram.configure_certificate(pem.as_bytes()).is_ok() {
                mechanisms.insert(0, BOUND_MECHANISM.into());
            }
        }
        let first: SASLInitialResponse =
            read(self.ask(&Authentication::SASL(mechanisms)).await?, 1)?;
        let data = first.data.unwrap_or_default();
        if first.auth_method != if data.starts_with(b"p") { BOUND_MECHANISM } else { MECHANISM } {
            return Err(violation("the client selected an invalid SASL mechanism"));
        }
        let (challenge, waiting) =
            scram.on_client_first_message_with_secret(&data, secret).map_err(violation)?;
        let proof = self.ask(&Authentication::SASLContinue(challenge.into())).await?;
        let Ok(signature) = waiting.on_client_final_message(&proof) else {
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
