//! Finds out who sent a request: the user of a token in its headers, or the name in the client's
//! verified certificate. Also checks passwords and makes tokens.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http::HeaderMap;
use quorate_kv::auth::{AuthError, PasswordHash, Requester, User};
use quorate_net::rate_limit::RateLimit;
use tokio::sync::OnceCell;

use crate::auth::{Authentication, Passwords, TokenKind, random_letters, token_digest};
use crate::error::ServiceError;
use crate::gate::{Consistency, Gate};
use crate::machine::{Accounts, Author, Command, Digest, KvMachine, Token};

/// The metadata with a token, in the order in which etcd looks for it.
const TOKEN_HEADERS: [&str; 2] = ["token", "authorization"];
const BEARER: &str = "Bearer ";
/// Set by etcd's JSON gateway. The certificate of its connection is its own, not the client's.
const GATEWAY_HEADER: &str = "grpcgateway-accept";
/// The token for logins while authentication is off. It has the form of no real token, so clients
/// log in again once authentication is enabled.
const PLACEHOLDER_TOKEN: &str = "authentication-is-not-enabled";
/// How often a password is checked again because the users changed meanwhile.
const PASSWORD_CHECKS_MAX: usize = 5;
/// A login waits one election timeout for a leader, a third of what a stream waits. etcd's clients
/// give up on a login after two seconds.
const LOGIN_PATIENCE_DIVISOR: u32 = 3;

/// The common name in the verified certificate of a client's connection. The host adds it to the
/// extensions of each request if certificates name users: `--client-cert-auth`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateName(pub Arc<str>);

/// The simple token with which a stream was opened. As in etcd, each request on the stream counts as
/// a use, so a client that only renews a lease stays logged in.
#[derive(Clone, Debug)]
pub struct TokenInUse {
    accounts: Arc<Accounts>,
    digest: Digest,
}

impl TokenInUse {
    /// The token in these headers, if it has the form of a simple one.
    pub fn of(accounts: &Arc<Accounts>, headers: &HeaderMap) -> Option<Self> {
        let token = TOKEN_HEADERS.iter().find_map(|name| headers.get(*name))?.to_str().ok()?;
        let (letters, _index) = token.strip_prefix(BEARER).unwrap_or(token).split_once('.')?;
        Some(Self { accounts: Arc::clone(accounts), digest: token_digest(letters) })
    }

    /// Makes the token valid for its whole time again, unless it has ended.
    pub fn renew(&self) {
        self.accounts.use_token(&self.digest);
    }
}

/// Finds the users of requests, and makes their tokens.
pub struct Callers {
    gate: Arc<Gate>,
    config: Authentication,
    passwords: Passwords,
    refusals: RateLimit,
    accounts: OnceCell<Arc<Accounts>>,
}

impl Callers {
    /// For the member behind this gate.
    pub fn new(gate: Arc<Gate>, config: Authentication) -> Self {
        let passwords = Passwords::new(config.bcrypt_cost);
        Self { gate, config, passwords, refusals: RateLimit::default(), accounts: OnceCell::new() }
    }

    pub fn gate(&self) -> &Arc<Gate> {
        &self.gate
    }

    /// The cost of new hashes of passwords.
    pub fn password_cost(&self) -> u32 {
        self.passwords.cost()
    }

    /// Hashes a new password on another thread.
    ///
    /// # Errors
    /// It has more than 72 bytes, or too many passwords wait.
    pub async fn hash_password(&self, password: String) -> Result<PasswordHash, ServiceError> {
        Ok(self.passwords.hash(password).await?)
    }

    /// As [`Callers::hash_password`], but returns the user's current hash if the password and the cost
    /// are the same. The user's watchers can then tell that nothing has changed.
    ///
    /// # Errors
    /// As there.
    pub async fn hash_password_of(
        &self,
        user: &str,
        password: String,
    ) -> Result<PasswordHash, ServiceError> {
        let new = self.hash_password(password.clone()).await?;
        let current = self.accounts().await?.auth().user(user).and_then(User::password).cloned();
        match current.filter(|hash| self.passwords.has_current_cost(hash)) {
            Some(hash) if self.passwords.check(password, Some(hash.clone())).await? => Ok(hash),
            _ => Ok(new),
        }
    }

    /// As [`Gate::accounts`], with the configured lifetime of tokens.
    pub async fn accounts(&self) -> Result<&Arc<Accounts>, ServiceError> {
        let find = async || {
            let accounts = self.gate.accounts().await?;
            if let TokenKind::Simple { ttl } = self.config.tokens {
                accounts.set_token_ttl(ttl);
            }
            Ok(Arc::clone(accounts))
        };
        self.accounts.get_or_try_init(find).await
    }

    /// The author of a request while authentication is on. A token counts before a certificate.
    ///
    /// # Errors
    /// The token is invalid.
    pub async fn author(
        &self,
        accounts: &Accounts,
        headers: &HeaderMap,
        certificate: Option<CertificateName>,
    ) -> Result<Author, ServiceError> {
        let token = TOKEN_HEADERS.iter().find_map(|name| headers.get(*name));
        let Some(token) = token else {
            let is_own = !headers.contains_key(GATEWAY_HEADER);
            let name = certificate.filter(|CertificateName(name)| is_own && !name.is_empty());
            let auth_revision = accounts.auth().revision();
            let requester = name.map(|CertificateName(name)| Requester {
                user: name.as_ref().to_owned(),
                auth_revision,
            });
            return Ok(requester.into());
        };
        let token = token.to_str().map_err(|_| AuthError::InvalidToken)?;
        let token = token.strip_prefix(BEARER).unwrap_or(token);
        let requester = match &self.config.tokens {
            TokenKind::Simple { .. } => self.user_of_simple_token(accounts, token).await,
            TokenKind::Jwt(keys) => keys.verify(token, now_s()),
        };
        Ok(Author::User(requester.ok_or(AuthError::InvalidToken)?))
    }

    async fn user_of_simple_token(&self, accounts: &Accounts, token: &str) -> Option<Requester> {
        let (letters, index) = token.split_once('.')?;
        let (digest, index) = (token_digest(letters), index.parse::<u64>().ok()?);
        if let Some(requester) = accounts.use_token(&digest) {
            return Some(requester);
        }
        // Another member may have made the token a moment ago. If the read fails, the client has to
        // authenticate again.
        let has_entry = self.gate.status().applied.0 >= index;
        self.gate.read(Consistency::stale_if(has_entry), |_: &KvMachine| ()).await.ok()?;
        accounts.use_token(&digest)
    }

    /// Checks a password and makes a token.
    ///
    /// A member that has lost its leader checks the password that it knows, so that operators can
    /// diagnose the outage. Its simple token is valid only on this member. Like any token, it ends
    /// when the member learns of a newer password, and every write checks it again.
    ///
    /// # Errors
    /// The answer is the same for an unknown user, a user without a password, and a wrong password.
    pub async fn authenticate(&self, user: &str, password: &str) -> Result<String, ServiceError> {
        let leaderless = Duration::from_millis(self.gate.info().limits.leaderless_ms_max);
        tokio::select! {
            token = self.log_in(user, password, Consistency::Linearizable) => return token,
            () = self.gate.leader_lost(leaderless / LOGIN_PATIENCE_DIVISOR) => {}
        }
        self.log_in(user, password, Consistency::Stale).await
    }

    async fn log_in(
        &self,
        user: &str,
        password: &str,
        consistency: Consistency,
    ) -> Result<String, ServiceError> {
        // The latest password counts.
        self.gate.read(consistency, |_: &KvMachine| ()).await?;
        let accounts = self.accounts().await?;
        let mut checks = 0;
        loop {
            let auth = accounts.auth();
            if !auth.is_enabled() {
                if self.config.accepts_logins_while_off {
                    return Ok(PLACEHOLDER_TOKEN.to_owned());
                }
                return Err(AuthError::NotEnabled.into());
            }
            // An empty `--auth-token` leaves only certificates.
            if matches!(self.config.tokens, TokenKind::Simple { ttl: Duration::ZERO }) {
                return Err(AuthError::AuthenticationFailed.into());
            }
            let hash = auth.user(user).and_then(User::password).cloned();
            checks += 1;
            if !self.passwords.check(password.to_owned(), hash).await? {
                self.report_refusal(auth.user(user).map(|_| user));
                return Err(AuthError::AuthenticationFailed.into());
            }
            let requester = Requester { user: user.to_owned(), auth_revision: auth.revision() };
            match self.make_token(accounts, requester, consistency).await {
                // The password or the user changed during the check.
                Err(ServiceError::Kv(quorate_kv::KvError::Auth(
                    AuthError::OldRevision | AuthError::UserNotFound,
                ))) if checks < PASSWORD_CHECKS_MAX => {}
                made => return made,
            }
        }
    }

    async fn make_token(
        &self,
        accounts: &Accounts,
        requester: Requester,
        consistency: Consistency,
    ) -> Result<String, ServiceError> {
        if let TokenKind::Jwt(keys) = &self.config.tokens {
            accounts.auth().check_requester(Some(&requester))?;
            return keys.sign(&requester, now_s()).ok_or(ServiceError::NoSigningKey);
        }
        let letters = random_letters().ok_or(ServiceError::Stopped)?;
        let digest = token_digest(&letters);
        let token = Token { requester, digest };
        match consistency {
            Consistency::Linearizable => drop(self.gate.propose(&Command::Token(token)).await?),
            Consistency::Stale => {
                // Within a read, so that no change of the user comes between the two steps.
                let add = |machine: &KvMachine| {
                    machine.auth().check_requester(Some(&token.requester))?;
                    machine.hooks().accounts().add_token(0, token);
                    Ok::<_, AuthError>(())
                };
                self.gate.read(Consistency::Stale, add).await??;
            }
        }
        let index = accounts.index_of(&digest).ok_or(AuthError::OldRevision)?;
        Ok(format!("{letters}.{index}"))
    }

    /// A name that is not that of a user is not logged: it may be a password.
    fn report_refusal(&self, user: Option<&str>) {
        if let Some(unreported) = self.refusals.report() {
            tracing::warn!(user, unreported, "rejected a user name or password");
        }
    }
}

/// Seconds since 1970.
fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
