//! The HTTP/1 client of the program: `hyper-util`'s pool, on streams that the caller opens.
//!
//! The client repeats a request only if none of it was sent. The caller decides about other retries,
//! because only it knows which requests are idempotent.

mod connection;

use std::error::Error as StdError;
use std::io;
use std::iter::successors;
use std::pin::Pin;
use std::time::Duration;

use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Bytes, Incoming};
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::client::legacy::{self, connect::capture_connection};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tower::util::{BoxCloneSyncService, ServiceExt as _, service_fn};

pub use self::connection::Connection;

// Bodies and streams are boxed, so that hyper's client is compiled once, and not for each caller.
type AnyBody = UnsyncBoxBody<Bytes, Box<dyn StdError + Send + Sync>>;
type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;
type Connector = BoxCloneSyncService<Uri, TokioIo<Connection>, io::Error>;

/// Which connections wait for another request.
#[derive(Clone, Copy, Debug)]
pub struct Reuse {
    /// For each server.
    pub idle_connections_max: usize,
    /// Should be shorter than the time after which the server closes an idle connection.
    pub idle_time_max: Duration,
    /// Whether a connection is used again after an answer with this status.
    pub after: fn(StatusCode) -> bool,
}

impl Reuse {
    pub const NEVER: Self =
        Self { idle_connections_max: 0, idle_time_max: Duration::ZERO, after: |_| false };
}

/// Why a request got no answer.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Nothing was sent.
    #[error(transparent)]
    Connect(io::Error),
    /// The request may have taken effect.
    #[error(transparent)]
    Exchange(io::Error),
}

impl From<legacy::Error> for Error {
    fn from(error: legacy::Error) -> Self {
        // The pool's own message names only the step that failed.
        let cause = with_causes(error.source().unwrap_or(&error));
        if error.is_connect() { Self::Connect(cause) } else { Self::Exchange(cause) }
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let (Error::Connect(cause) | Error::Exchange(cause)) = error;
        cause
    }
}

/// Joins the messages of an error and its causes. Hyper's own message omits the cause, such as a
/// refused certificate.
pub fn with_causes(error: &(dyn StdError + 'static)) -> io::Error {
    let kind = error.downcast_ref().map_or(io::ErrorKind::Other, io::Error::kind);
    let messages = successors(Some(error), |&error| error.source()).map(ToString::to_string);
    io::Error::new(kind, Vec::from_iter(messages).join(": "))
}

/// Sends requests. Clones share their connections.
#[derive(Clone, Debug)]
pub struct Client {
    pool: legacy::Client<Connector, AnyBody>,
    reuse: Reuse,
}

impl Client {
    /// `connect` gets the scheme and authority of a request. It must bound its own time.
    pub fn new<F>(reuse: Reuse, connect: impl Fn(Uri) -> F + Clone + Send + Sync + 'static) -> Self
    where
        F: Future<Output = io::Result<Connection>> + Send + 'static,
    {
        Self::with_connector(reuse, Connector::new(service_fn(connect).map_response(TokioIo::new)))
    }

    fn with_connector(reuse: Reuse, connector: Connector) -> Self {
        let pool = legacy::Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(reuse.idle_connections_max)
            .pool_idle_timeout(reuse.idle_time_max)
            // Without vectored writes, hyper would copy a whole snapshot into its buffer.
            .http1_writev(true)
            .build(connector);
        Self { pool, reuse }
    }

    /// Sends a request with a whole URL, and waits for the head of the answer. A user and password in
    /// the URL are not sent: they need a header.
    pub fn send<B>(&self, request: Request<B>) -> Pending<Result<Response<Incoming>, Error>>
    where
        B: Body<Data = Bytes, Error: StdError + Send + Sync> + Send + 'static,
    {
        self.send_boxed(request.map(|body| body.map_err(Into::into).boxed_unsync()))
    }

    fn send_boxed(
        &self,
        mut request: Request<AnyBody>,
    ) -> Pending<Result<Response<Incoming>, Error>> {
        if let Some(url) = without_user(request.uri()) {
            *request.uri_mut() = url;
        }
        let (used, is_reusable) = (capture_connection(&mut request), self.reuse.after);
        let answer = self.pool.request(request);
        Box::pin(async move {
            let answer = answer.await?;
            if !is_reusable(answer.status())
                && let Some(connection) = &*used.connection_metadata()
            {
                connection.poison();
            }
            Ok(answer)
        })
    }
}

/// `None` if the URL has no user. The pool writes the authority of a URL to the log, with its password.
fn without_user(url: &Uri) -> Option<Uri> {
    let (_, server) = url.authority()?.as_str().rsplit_once('@')?;
    let mut parts = url.clone().into_parts();
    parts.authority = Some(server.parse().ok()?);
    Uri::from_parts(parts).ok()
}

#[cfg(test)]
mod tests {
    use http_body_util::Empty;

    use super::*;

    /// The pool passes its key, which it also logs, to the function that connects.
    #[tokio::test]
    async fn the_pool_gets_no_password() {
        let client = Client::new(Reuse::NEVER, |server: Uri| async move {
            Err::<Connection, _>(io::Error::other(server.to_string()))
        });
        let request = Request::get("https://user:hidden@keys.test:8443/keys");
        let error = client.send(request.body(Empty::<Bytes>::new()).unwrap()).await.unwrap_err();
        assert_eq!(error.to_string(), "https://keys.test:8443/");
    }
}
