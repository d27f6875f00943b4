//! Carries notices from a running statement to its client.
//!
//! A routine runs deep inside the executor, which has no access to the client. So it queues its notice
//! and yields. The outermost statement then sends the queue, at the client's pace.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::Poll;

use quorate_sql_resources::{Reservation, Share};
use quorate_sql_types::work::{self, yield_now};
use quorate_sql_types::{Notice, Report, Result, Severity};

use crate::environment::Environment;
use crate::{Client, Response};

/// Built-in functions add nothing to a longer queue.
const UNSENT_MAX: usize = 16;

/// Only its session's task uses it, so the flags need no ordering.
#[derive(Default)]
pub(crate) struct Outbox {
    queue: Mutex<Queue>,
    has_notices: AtomicBool,
    /// The statement has yielded only for them. So no request is in flight while the client reads.
    awaits_delivery: AtomicBool,
}

#[derive(Default)]
struct Queue {
    notices: Vec<Notice>,
    memory: Reservation,
}

impl Outbox {
    fn push(&self, notice: Notice, share: &Share) {
        let report = &notice.report;
        let texts = [&report.detail, &report.hint, &report.context].into_iter().flatten();
        let bytes = texts.chain([&report.message]).map(String::len).sum::<usize>();
        let Queue { notices, memory } = &mut *work::lock(&self.queue);
        memory.record(memory.bytes() + size_of::<Report>() + bytes, share);
        notices.push(notice);
        self.has_notices.store(true, Relaxed);
    }

    /// Whether the queue is short, and lacks this message.
    fn accepts_once(&self, notice: &Notice) -> bool {
        let queue = work::lock(&self.queue);
        queue.notices.len() < UNSENT_MAX
            && queue.notices.iter().all(|known| known.report.message != notice.report.message)
    }

    pub(crate) fn count(&self) -> usize {
        if self.has_notices.load(Relaxed) { work::lock(&self.queue).notices.len() } else { 0 }
    }

    /// Drops the notices of an attempt that is repeated.
    pub(crate) fn truncate(&self, count: usize) {
        work::lock(&self.queue).notices.truncate(count);
        self.has_notices.store(count > 0, Relaxed);
    }

    pub(crate) fn send(&self, client: &mut dyn Client) {
        if self.has_notices.load(Relaxed) {
            self.has_notices.store(false, Relaxed);
            self.awaits_delivery.store(false, Relaxed);
            let queue = std::mem::take(&mut *work::lock(&self.queue));
            queue.notices.iter().for_each(|notice| client.send(Response::Notice(notice)));
        }
    }

    /// Runs a part of a statement, and sends its notices as they come.
    pub(crate) async fn deliver_during<T>(
        &self,
        mut work: Pin<&mut impl Future<Output = Result<T>>>,
        client: &mut dyn Client,
    ) -> Result<T> {
        loop {
            let progress = poll_fn(|context| match work.as_mut().poll(context) {
                Poll::Pending if self.awaits_delivery.load(Relaxed) => Poll::Ready(None),
                polled => polled.map(Some),
            });
            let result = progress.await;
            self.send(client);
            match result {
                Some(result) => return result,
                None => client.flush().await?,
            }
            // A flush need not wait, and other sessions must get their turn.
            yield_now().await;
        }
    }
}

impl Environment {
    /// Logs a notice, and queues it if `client_min_messages` admits it.
    pub(crate) fn notify(&self, notice: Notice) {
        self.logger().log_notice(&notice);
        if self.admits(notice.severity) {
            self.outbox.push(notice, &self.share);
        }
    }

    /// For a built-in function, which may run for each row, and cannot wait for the client.
    pub(crate) fn notify_once(&self, notice: Notice) {
        if self.outbox.accepts_once(&notice) {
            self.notify(notice);
        }
    }

    pub(crate) fn admits(&self, severity: Severity) -> bool {
        let least = self.settings.current.least_notice;
        severity == Severity::Info || least.is_some_and(|least| severity >= least)
    }

    /// Lets the outermost statement send the queue. Fails if that cannot, and memory runs out.
    pub(crate) async fn deliver_notices(&mut self) -> Result<()> {
        if !self.outbox.has_notices.load(Relaxed) {
            return Ok(());
        }
        // A second attempt would show the client the same notices again.
        self.step.has_lasting_effect = true;
        self.outbox.awaits_delivery.store(true, Relaxed);
        yield_now().await;
        let memory = &mut work::lock(&self.outbox.queue).memory;
        let bytes = std::mem::take(memory).bytes();
        memory.grow(bytes, &self.share)
    }
}
