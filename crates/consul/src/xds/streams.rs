//! Limits the streams of an agent, and shares them among tokens.

use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Instant;

use axum::http::StatusCode;
use quorate_catalog::refusal::Refusal;
use tokio::sync::oneshot;

use crate::consul::lock;
use crate::shares::{Claim, Holder, giving_way};

/// Only streams with sufficient rights count.
const STREAMS_MAX: usize = 1024;

#[derive(Default)]
pub(crate) struct Streams(Mutex<Vec<Stream>>);

struct Stream {
    holder: Holder,
    opened_at: Instant,
    /// Each end notices when the other is dropped.
    permit: oneshot::Sender<Infallible>,
}

/// A stream counts until this is dropped.
pub(super) struct Permit(oneshot::Receiver<Infallible>);

impl Permit {
    /// Waits until the stream must give way to another token's.
    pub(super) async fn displaced(&mut self) -> Refusal {
        let _ = (&mut self.0).await;
        too_many()
    }
}

impl Streams {
    pub(super) fn admit(&self, holder: Holder, now: Instant) -> Result<Permit, Refusal> {
        let mut streams = lock(&self.0);
        streams.retain(|stream| !stream.permit.is_closed());
        if streams.len() >= STREAMS_MAX {
            let claims = Vec::from_iter(streams.iter().enumerate().map(|(id, stream)| Claim {
                id,
                holder: &stream.holder,
                size: 1,
                is_in_use: true,
                requested_at: stream.opened_at,
            }));
            let leaving = giving_way(&claims, STREAMS_MAX, Some(&holder)).ok_or_else(too_many)?;
            streams.remove(leaving);
        }
        let (permit, receiver) = oneshot::channel();
        streams.push(Stream { holder, opened_at: now, permit });
        Ok(Permit(receiver))
    }
}

fn too_many() -> Refusal {
    let text = format!("An agent serves at most {STREAMS_MAX} Envoys: move some to another agent");
    Refusal::new(StatusCode::TOO_MANY_REQUESTS, text)
}

#[test]
fn a_token_with_all_streams_loses_one_to_another_token() {
    use futures_util::FutureExt as _;

    let (streams, now) = (Streams::default(), Instant::now());
    let admit = |token| streams.admit(Holder::token(token), now);
    let mut permits = Vec::from_iter((0..STREAMS_MAX).map(|_| admit("greedy").unwrap()));
    let other = admit("other").unwrap();
    permits.retain_mut(|permit| permit.displaced().now_or_never().is_none());
    assert_eq!(permits.len(), STREAMS_MAX - 1);
    assert_eq!(admit("greedy").err(), Some(too_many()));
    drop(other);
    assert!(admit("greedy").is_ok());
}
