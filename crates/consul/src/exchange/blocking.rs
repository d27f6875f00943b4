//! Blocking queries: a read with `?index` waits until its result has a higher index.

use std::time::Duration;

use futures_util::future::{OptionFuture, select_all};
use quorate_consul_catalog::formats::GoDuration;
use quorate_consul_catalog::refusal::Refusal;
use quorate_net::random_u64;
use quorate_process::duration::parse_duration;
use quorate_registry::{Registry, Scope};
use quorate_store_service::Consistency;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::call::Call;
use super::reply::Origin;
use crate::following::Followed;

const WAIT_DEFAULT: Duration = Duration::from_secs(300);
const WAIT_MAX: Duration = Duration::from_secs(600);
/// Up to this part of the wait is added, so that clients do not return all at once.
const JITTER_DIVISOR: u32 = 16;

pub(super) fn latest_index(registry: &Registry, scopes: &[Scope]) -> u64 {
    scopes.iter().map(|scope| registry.index_of(scope)).max().expect("a read has a scope")
}

/// The index that the client has, and how long it waits for a higher one.
pub(crate) struct Blocking {
    index: u64,
    deadline: Instant,
}

impl Blocking {
    pub(crate) fn of(call: &Call) -> Result<Self, Refusal> {
        let wait = match call.value("wait") {
            "" => Duration::ZERO,
            text => parse_duration(text).ok_or_else(|| Refusal::bad("Invalid wait time"))?,
        };
        let or = |setting: Option<GoDuration>, default| {
            setting.filter(|it| !it.is_zero()).map_or(default, |it| it.0)
        };
        let wait =
            if wait.is_zero() { or(call.settings.default_query_time, WAIT_DEFAULT) } else { wait };
        let wait = wait.min(or(call.settings.max_query_time, WAIT_MAX));
        let index = match call.value("index") {
            "" => 0,
            text => text.parse().map_err(|_| Refusal::bad("Invalid index"))?,
        };
        let jitter = (wait / JITTER_DIVISOR).mul_f64(random_u64() as f64 / u64::MAX as f64);
        Ok(Self { index, deadline: Instant::now() + wait + jitter })
    }

    pub(crate) fn has_index(&self) -> bool {
        self.index > 0
    }

    /// Whether a reply is not new to the client, and there is time to wait for a better one.
    pub(crate) fn holds(&self, call: &Call, origin: &Origin) -> bool {
        origin.index <= self.index
            && Instant::now() < self.deadline
            && !*call.consul.stopping.borrow()
    }

    /// Waits until the time is over, or the member stops.
    pub(crate) async fn ended(&self, call: &Call) {
        let mut stopping = call.consul.stopping.subscribe();
        tokio::select! {
            () = sleep_until(self.deadline) => {}
            _ = stopping.wait_for(|&stops| stops) => {}
        }
    }

    /// If the client has the latest value of a feed, waits for the next or until the wait has ended.
    /// Returns whether it has waited. Any other index is news, since a cluster can be rebuilt.
    pub(crate) async fn wait_for_feed<T>(
        &self,
        call: &Call,
        followed: &mut Followed<T>,
        index_of: fn(&T) -> u64,
    ) -> Result<bool, Refusal> {
        if self.index == 0 || index_of(&*followed.latest()?) != self.index {
            return Ok(false);
        }
        tokio::select! {
            () = followed.changed() => {}
            () = self.ended(call) => {}
        }
        Ok(true)
    }

    /// Waits until the origin has changed, or the wait has ended.
    pub(crate) async fn wait(&self, call: &Call, mut origin: Origin) -> Result<(), Refusal> {
        let backend = &call.store().backend;
        let mut subscriptions = Vec::with_capacity(origin.scopes.len());
        for scope in &origin.scopes {
            subscriptions.push(backend.subscribe(scope.clone()).await?);
        }
        let mut roles = backend.handle().role_changes();
        loop {
            // A member without a leader learns of no change. The holder of a lock must not take that
            // silence as good news, so the query then fails as a new one would.
            let is_cut_off = roles.borrow_and_update().leader.is_none() && !call.is_stale();
            let scopes = origin.scopes.clone();
            let index = move |registry: &Registry| latest_index(registry, &scopes);
            if backend.read_registry(Consistency::stale_if(!is_cut_off), index).await?
                != origin.seen
            {
                return Ok(());
            }
            let changes =
                select_all(subscriptions.iter_mut().map(|scope| Box::pin(scope.changed())));
            let signal = OptionFuture::from(origin.signal.as_mut().map(watch::Receiver::changed));
            tokio::select! {
                _ = changes => {}
                Some(_) = signal => return Ok(()),
                Ok(()) = roles.changed() => {}
                () = self.ended(call) => return Ok(()),
            }
        }
    }
}
