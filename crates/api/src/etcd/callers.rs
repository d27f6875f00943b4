//! Finds out who sent a request, before any service gets it: the user of a token in the metadata, or
//! the name in the client's verified certificate. It wraps all services, so that a new method is
//! refused until [`Access`] says what it needs.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_store_service::{Callers, CertificateName, Consistency, Gate, ServiceError};
use tokio::time::timeout;
use tonic::Request;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;

use super::access::Access;
use super::error::to_status;
use super::migration;
use crate::machine::Author;
use quorate_store_service::TokenInUse;

/// The methods whose clients send further requests with the same token.
const STREAMS: [&str; 2] = ["/etcdserverpb.Lease/LeaseKeepAlive", "/etcdserverpb.Watch/Watch"];
/// How long a refusal waits for this member to catch up. After that, the rights that it knows decide.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// The author of a request, or why it has none.
#[derive(Clone, Debug)]
pub(super) struct Caller(Result<Author, ServiceError>);

impl Caller {
    /// Without authentication, requests have no author.
    pub(super) fn of<T>(request: &Request<T>) -> Self {
        request.extensions().get::<Self>().cloned().unwrap_or(Self(Ok(Author::Anonymous)))
    }

    pub(super) fn author(self) -> Result<Author, ServiceError> {
        self.0
    }
}

impl From<Author> for Caller {
    fn from(author: Author) -> Self {
        Self(Ok(author))
    }
}

/// Adds the author to a request, and checks whether it may call the method.
pub(super) async fn admit<B>(
    callers: &Callers,
    request: &mut http::Request<B>,
) -> Result<(), ServiceError> {
    let access = Access::of(request.uri().path());
    if access == Access::Open {
        return Ok(());
    }
    let accounts = callers.accounts().await?;
    if migration::is_closed(callers.gate(), request.uri().path(), request.headers()) {
        callers.gate().wait_for_switch(migration::SWITCH_PATIENCE).await?;
    }
    let (headers, name) = (request.headers(), request.extensions().get::<CertificateName>());
    let find_author = move || async move {
        if accounts.is_enabled() {
            callers.author(accounts, headers, name.cloned()).await
        } else {
            Ok(Author::Anonymous)
        }
    };
    let check = |author: &Author| access.check(&accounts.auth(), author.requester());
    let mut author = find_author().await;
    if access.is_checked_first() && check(author.as_ref().map_err(|error| *error)?).is_err() {
        // Another member may have acknowledged the missing right. Boxed, because this is rare.
        Box::pin(catch_up(callers.gate())).await;
        author = find_author().await;
        check(author.as_ref().map_err(|error| *error)?)?;
    }
    if STREAMS.contains(&request.uri().path())
        && let Some(token) = TokenInUse::of(accounts, request.headers())
    {
        request.extensions_mut().insert(token);
    }
    request.extensions_mut().insert(Caller(author));
    Ok(())
}

async fn catch_up(gate: &Gate) {
    if gate.handle().role().leader.is_some() {
        // A client must learn of its missing rights in an outage too.
        let _ = timeout(CATCH_UP_TIMEOUT, gate.revision(Consistency::Linearizable)).await;
    }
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

type Answer = BoxFuture<http::Response<Body>, !>;

impl<S> Service<http::Request<Body>> for Guarded<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = !, Future = Answer>
        + Clone
        + Send
        + 'static,
{
    type Response = http::Response<Body>;
    type Error = !;
    type Future = Answer;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), !>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Answer {
        // The message may arrive much later than the head. The gate checks the right again then.
        let access = Access::of(request.uri().path());
        if access.is_checked_first() {
            request.extensions_mut().insert(access);
        }
        if self.callers.gate().admits_all() {
            return self.service.call(request);
        }
        let (mut service, callers) = (self.service.clone(), Arc::clone(&self.callers));
        Box::pin(async move {
            match admit(&callers, &mut request).await {
                Ok(()) => service.call(request).await,
                Err(error) => Ok(to_status(error).into_http()),
            }
        })
    }
}
