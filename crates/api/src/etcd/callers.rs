//! Finds out who sent a request, before any service gets it: the user of a token in the metadata, or
//! the name in the client's verified certificate. It wraps all services, so that a new method is
//! refused until [`Access`] says what it needs.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_kv::auth::{AuthError, Requester, User};
use quorate_node::rate_limit::RateLimit;
use tokio::sync::OnceCell;
use tonic::body::Body;
use tonic::codegen::http::{self, HeaderMap};
use tonic::codegen::{BoxFuture, Service};
use tonic::server::NamedService;
use tonic::{Request, Status};

use super::access::Access;
use super::error::ApiError;
use super::gate::Gate;
use crate::auth::{Authentication, Passwords, TokenKind, random_letters, token_digest};
use crate::machine::{Accounts, Author, Command, KvMachine, Token};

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

/// The common name in the verified certificate of a client's connection. The host adds it to the
/// extensions of each request if certificates name users: `--client-cert-auth`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateName(pub Arc<str>);

/// The author of a request, or why it has none.
#[derive(Clone, Debug)]
pub(super) struct Caller(Result<Author, ApiError>);

impl Caller {
    /// Without authentication, requests have no author.
    pub(super) fn of<T>(request: &Request<T>) -> Self {
        request.extensions().get::<Self>().cloned().unwrap_or(Self(Ok(Author::Anonymous)))
    }

    pub(super) fn author(self) -> Result<Author, ApiError> {
        self.0
    }
}

impl From<Author> for Caller {
    fn from(author: Author) -> Self {
        Self(Ok(author))
    }
}

/// Finds the users of requests, and makes their tokens.
pub(super) struct Callers {
    gate: Arc<Gate>,
    config: Authentication,
    passwords: Passwords,
    refusals: RateLimit,
    accounts: OnceCell<Arc<Accounts>>,
}

impl Callers {
    pub(super) fn new(gate: Arc<Gate>, config: Authentication) -> Self {
        let passwords = Passwords::new(config.bcrypt_cost);
        Self { gate, config, passwords, refusals: RateLimit::default(), accounts: OnceCell::new() }
    }

    pub(super) fn gate(&self) -> &Arc<Gate> {
        &self.gate
    }

    pub(super) fn passwords(&self) -> &Passwords {
        &self.passwords
    }

    /// Adds the author to a request, and checks whether it may call the method.
    pub(super) async fn admit<B>(&self, request: &mut http::Request<B>) -> Result<(), ApiError> {
        let access = Access::of(request.uri().path());
        if access == Access::Open {
            return Ok(());
        }
        let accounts = self.accounts().await?;
        let author = if accounts.is_enabled() {
            let name = request.extensions().get::<CertificateName>().cloned();
            self.author(accounts, request.headers(), name).await
        } else {
            Ok(Author::Anonymous)
        };
        if access.is_checked_first() {
            access.check(&accounts.auth(), author.as_ref().map_err(|error| *error)?.requester())?;
        }
        request.extensions_mut().insert(Caller(author));
        Ok(())
    }

    pub(super) async fn accounts(&self) -> Result<&Arc<Accounts>, ApiError> {
        let find = async || {
            let accounts = self.gate.accounts().await?;
            if let TokenKind::Simple { ttl } = self.config.tokens {
                accounts.set_token_ttl(ttl);
            }
            Ok(Arc::clone(accounts))
        };
        self.accounts.get_or_try_init(find).await
    }

    pub(super) async fn author(
        &self,
        accounts: &Accounts,
        headers: &HeaderMap,
        certificate: Option<CertificateName>,
    ) -> Result<Author, ApiError> {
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
        self.gate.read(has_entry, |_: &KvMachine| ()).await.ok()?;
        accounts.use_token(&digest)
    }

    /// Checks a password and makes a token.
    ///
    /// # Errors
    /// The answer is the same for an unknown user, a user without a password, and a wrong password.
    pub(super) async fn authenticate(
        &self,
        user: &str,
        password: &str,
    ) -> Result<String, ApiError> {
        // The latest password counts.
        self.gate.read(false, |_: &KvMachine| ()).await?;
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
            let hash = auth.user(user).and_then(User::password).cloned();
            checks += 1;
            if !self.passwords.check(password.to_owned(), hash).await? {
                self.report_refusal(auth.user(user).map(|_| user));
                return Err(AuthError::AuthenticationFailed.into());
            }
            let requester = Requester { user: user.to_owned(), auth_revision: auth.revision() };
            match self.make_token(accounts, requester).await {
                // The password or the user changed during the check.
                Err(ApiError::Kv(quorate_kv::KvError::Auth(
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
    ) -> Result<String, ApiError> {
        if let TokenKind::Jwt(keys) = &self.config.tokens {
            accounts.auth().check_requester(Some(&requester))?;
            return keys.sign(&requester, now_s()).ok_or(ApiError::NoSigningKey);
        }
        let letters = random_letters().ok_or(ApiError::Stopped)?;
        let digest = token_digest(&letters);
        self.gate.propose(&Command::Token(Token { requester, digest })).await?;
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

/// A service that gets only requests of callers who may call the method.
#[derive(Clone)]
pub(super) struct Guarded<S> {
    service: S,
    callers: Arc<Callers>,
}

impl<S> Guarded<S> {
    pub(super) fn new(service: S, callers: &Arc<Callers>) -> Self {
        Self { service, callers: Arc::clone(callers) }
    }
}

impl<S: NamedService> NamedService for Guarded<S> {
    const NAME: &'static str = S::NAME;
}

type Answer = BoxFuture<http::Response<Body>, Infallible>;

impl<S> Service<http::Request<Body>> for Guarded<S>
where
    S: Service<
            http::Request<Body>,
            Response = http::Response<Body>,
            Error = Infallible,
            Future = Answer,
        > + Clone
        + Send
        + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Answer;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Answer {
        // The message may arrive much later than the head. The gate checks the right again then.
        let access = Access::of(request.uri().path());
        if access.is_checked_first() {
            request.extensions_mut().insert(access);
        }
        if self.callers.gate.is_open() {
            return self.service.call(request);
        }
        let (mut service, callers) = (self.service.clone(), Arc::clone(&self.callers));
        Box::pin(async move {
            match callers.admit(&mut request).await {
                Ok(()) => service.call(request).await,
                Err(error) => Ok(Status::from(error).into_http()),
            }
        })
    }
}
