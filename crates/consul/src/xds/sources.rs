//! The feeds of a proxy that depend on other feeds: a chain names targets, and an entry services.
//!
//! Each translation asks for all that it needs. The first request starts to follow a value, and a
//! translation that no longer asks for it ends that. A value without an answer delays no other.

use std::any::Any;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, unfold};
use futures_util::{FutureExt as _, StreamExt as _};
use quorate_consul_authority::Leaf;
use quorate_consul_catalog::refusal::Refusal;
use quorate_net::rate_limit::RateLimit;
use tokio::time::sleep;

use super::{Subscriber, is_lasting};
use crate::following::{Followed, Known, LeafUse};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// `None` until a server has answered. Only a lasting refusal replaces a value.
pub(super) type Latest<V> = Option<Result<Arc<V>, Refusal>>;
type Update = Result<Arc<dyn Any + Send + Sync>, Refusal>;

pub(super) struct Sources {
    pub(super) subscriber: Subscriber,
    slots: BTreeMap<Key, Slot>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    /// Tells apart the conversions of one answer.
    view: &'static str,
    subject: String,
}

struct Slot {
    latest: Option<Update>,
    updates: BoxStream<'static, Update>,
    is_used: bool,
}

impl Sources {
    pub(super) fn new(subscriber: &Subscriber) -> Self {
        Self { subscriber: subscriber.clone(), slots: BTreeMap::new() }
    }

    /// Follows an escaped path below `/v1/`. Calls with the same path and `view` must convert alike.
    pub(super) fn answer<V: PartialEq + Send + Sync + 'static>(
        &mut self,
        path: String,
        view: &'static str,
        convert: impl Fn(&Known) -> Result<Arc<V>, Refusal> + Send + 'static,
    ) -> Latest<V> {
        let (subscriber, subject) = (self.subscriber.clone(), path.clone());
        let join = move || {
            let (Subscriber { consul, token }, path) = (subscriber.clone(), path.clone());
            async move { consul.follow(&path, &token).await }.boxed()
        };
        self.get(Key { view, subject }, Box::new(join), Box::new(move |known| convert(&known)))
    }

    pub(super) fn leaf(&mut self, service: &str, purpose: LeafUse) -> Latest<Leaf> {
        let key = Key { view: "leaf", subject: purpose.subject(service) };
        let (subscriber, service) = (self.subscriber.clone(), service.to_owned());
        let join = move || {
            let (Subscriber { consul, token }, service) = (subscriber.clone(), service.clone());
            async move { consul.follow_leaf_for(purpose, &service, &token).await }.boxed()
        };
        self.get(key, Box::new(join), Box::new(Ok))
    }

    fn get<T: Send + Sync + 'static, V: PartialEq + Send + Sync + 'static>(
        &mut self,
        key: Key,
        join: Join<T>,
        convert: Convert<T, V>,
    ) -> Latest<V> {
        let slot =
            self.slots.entry(key).or_insert_with_key(|key| {
                let (subject, warnings) = (key.subject.clone(), RateLimit::default());
                let follower = Follower {
                    subject,
                    join,
                    convert,
                    feed: None,
                    has_tried: false,
                    last: None,
                    warnings,
                };
                let updates = unfold(follower, |mut follower| async move {
                    Some((follower.next().await, follower))
                });
                Slot { latest: None, updates: updates.boxed(), is_used: false }
            });
        // Only once in a translation: a later poll could take news that an earlier reader has missed.
        if !std::mem::replace(&mut slot.is_used, true) {
            // `changed` polls again, with the task's own waker.
            slot.poll(&mut Context::from_waker(Waker::noop()));
        }
        let downcast =
            |value: Arc<dyn Any + Send + Sync>| value.downcast().expect("a view has one type");
        slot.latest.clone().map(|update| update.map(downcast))
    }

    /// Call it after each translation.
    pub(super) fn drop_unused(&mut self) {
        self.slots.retain(|_, slot| std::mem::take(&mut slot.is_used));
    }

    /// Safe to cancel.
    pub(super) async fn changed(&mut self) {
        poll_fn(|context| {
            let has_news = self.slots.values_mut().any(|slot| slot.poll(context));
            if has_news { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

impl Slot {
    /// Returns whether it has a new value.
    fn poll(&mut self, context: &mut Context<'_>) -> bool {
        let Poll::Ready(Some(update)) = self.updates.poll_next_unpin(context) else { return false };
        self.latest = Some(update);
        true
    }
}

type Join<T> = Box<dyn Fn() -> BoxFuture<'static, Result<Followed<T>, Refusal>> + Send>;
type Convert<T, V> = Box<dyn Fn(Arc<T>) -> Result<Arc<V>, Refusal> + Send>;

/// Reads one feed, and joins it again after an error.
struct Follower<T, V> {
    subject: String,
    join: Join<T>,
    convert: Convert<T, V>,
    feed: Option<Followed<T>>,
    has_tried: bool,
    last: Option<Result<Arc<V>, Refusal>>,
    warnings: RateLimit,
}

impl<T: Send + Sync, V: PartialEq + Send + Sync + 'static> Follower<T, V> {
    /// Skips equal values. All entries share an index, so most answers bring no news.
    async fn next(&mut self) -> Update {
        loop {
            let found = self.next_answer().await;
            if let Err(error) = &found {
                if self.warnings.report().is_some() {
                    tracing::warn!(
                        subject = self.subject, %error, "cannot give Envoy all that it needs"
                    );
                }
                if !is_lasting(error) {
                    continue;
                }
            }
            if self.last.as_ref() != Some(&found) {
                return self.last.insert(found).clone().map(|value| value as _);
            }
        }
    }

    async fn next_answer(&mut self) -> Result<Arc<V>, Refusal> {
        let latest = if let Some(feed) = &mut self.feed {
            feed.changed().await;
            feed.latest()
        } else {
            if std::mem::replace(&mut self.has_tried, true) {
                sleep(RETRY_PAUSE).await;
            }
            let joining = (self.join)();
            self.feed.insert(joining.await?).latest()
        };
        // A feed with an error has left the agent's table, so the next attempt needs another.
        let latest = latest.inspect_err(|_| self.feed = None)?;
        (self.convert)(latest)
    }
}
