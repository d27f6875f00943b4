//! Keeps a connection of HTTP/1 usable after an answer that left the request's body unread.
//!
//! hyper closes such a connection without always saying so, and the client's next request fails. So,
//! like Go's server, this reads the rest of the body first, or else adds `Connection: close`.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http_body_util::{BodyExt as _, Limited};
use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use hyper::header::{CONNECTION, EXPECT, HeaderValue};
use hyper::{Request, Response, StatusCode, Version};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::timeout;

/// The most that is read only to keep a connection.
const DISCARDED_BYTES_MAX: usize = 2 << 20;
/// The longest that this delays an answer.
const DISCARD_WAIT_MAX: Duration = Duration::from_secs(1);

/// The body of a request. If it is dropped early, its [`Remainder`] gets the rest.
pub struct RequestBody {
    /// `None` after its end.
    body: Option<Incoming>,
    remainder: Option<oneshot::Sender<Incoming>>,
}

/// The part of a body that its handler leaves unread.
pub struct Remainder {
    body: oneshot::Receiver<Incoming>,
    /// The client waits for `100 Continue`, which a read would send.
    awaits_consent: bool,
}

/// Prepares a request for its handler. There is no remainder without a body, or with HTTP/2.
pub fn watch(request: Request<Incoming>) -> (Request<RequestBody>, Option<Remainder>) {
    let can_remain = request.version() < Version::HTTP_2 && !request.body().is_end_stream();
    let (sender, receiver) = can_remain.then(oneshot::channel).unzip();
    let remainder = receiver
        .map(|body| Remainder { body, awaits_consent: request.headers().contains_key(EXPECT) });
    (request.map(|body| RequestBody { body: Some(body), remainder: sender }), remainder)
}

impl Remainder {
    /// Discards the rest of the request, or marks the response as the last of its connection.
    pub async fn settle<B>(self, mut response: Response<B>) -> Response<B> {
        if timeout(DISCARD_WAIT_MAX, self.discard(response.status())).await != Ok(true) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    /// Returns whether the connection stays usable.
    async fn discard(mut self, status: StatusCode) -> bool {
        let unread = match self.body.try_recv() {
            // The task of a refused stream drops the body soon. That of an accepted one reads on.
            Err(TryRecvError::Empty) if status >= StatusCode::BAD_REQUEST => self.body.await.ok(),
            received => received.ok(),
        };
        let Some(body) = unread else { return true };
        if self.awaits_consent || body.size_hint().lower() > DISCARDED_BYTES_MAX as u64 {
            return false;
        }
        let mut body = Limited::new(body, DISCARDED_BYTES_MAX);
        while let Some(frame) = body.frame().await {
            if frame.is_err() {
                return false;
            }
        }
        true
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(context));
        if frame.is_none() {
            (self.body, self.remainder) = (None, None);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), Body::size_hint)
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if let Some(remainder) = self.remainder.take()
            && let Some(body) = self.body.take().filter(|body| !body.is_end_stream())
        {
            // This fails once the response has begun.
            let _ = remainder.send(body);
        }
    }
}
