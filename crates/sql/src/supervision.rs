//! Runs the steps of a session until they end, or are interrupted.
//!
//! A waiting step ends by the drop of its future. A computing step ends at its next
//! [checkpoint](quorate_sql_types::work). A commit must end in neither way, because it could still
//! succeed after the client has read an error.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use quorate_sql_types::Result;
use quorate_sql_types::work::{self, Supervisor, Upcoming};

use crate::{Cause, Deadline, Interrupt, Service};

pub(crate) struct Supervision {
    service: Arc<Service>,
    interrupt: Arc<Interrupt>,
    /// The timeout of the running step. A computing step polls no timer, so it reads the clock.
    expiry: Mutex<Option<Expiry>>,
}

#[derive(Clone, Copy)]
struct Expiry {
    /// On the monotonic clock.
    at: Duration,
    cause: Cause,
}

impl Supervision {
    pub(crate) fn new(service: &Arc<Service>, interrupt: &Arc<Interrupt>) -> Arc<Self> {
        let (service, interrupt) = (Arc::clone(service), Arc::clone(interrupt));
        Arc::new(Self { service, interrupt, expiry: Mutex::default() })
    }

    /// Runs a step that never waits.
    pub(crate) fn compute<T>(
        self: &Arc<Self>,
        deadline: Option<Deadline>,
        step: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        self.begin(deadline);
        self.watch(step)?
    }

    /// Runs any step.
    pub(crate) async fn run<T>(
        self: &Arc<Self>,
        deadline: Option<Deadline>,
        mut step: Pin<&mut impl Future<Output = Result<T>>>,
    ) -> Result<T> {
        self.begin(deadline);
        let mut timer = deadline.map(|it| (self.service.sleep(it.after), it.cause));
        poll_fn(|context| {
            self.interrupt.wake_on_raise(context.waker());
            if let Some((_, cause)) = timer.take_if(|it| it.0.as_mut().poll(context).is_ready()) {
                self.interrupt.raise(cause);
            }
            match self.interrupt.due_cause() {
                Some(cause) => Poll::Ready(Err(cause.into())),
                None => self.watch(|| step.as_mut().poll(context))?,
            }
        })
        .await
    }

    fn begin(&self, deadline: Option<Deadline>) {
        self.interrupt.permit();
        *work::lock(&self.expiry) = deadline.map(|Deadline { after, cause }| Expiry {
            at: self.service.platform.clock() + after,
            cause,
        });
    }

    fn watch<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> Result<T> {
        work::supervise(Arc::<Self>::clone(self), work)
    }

    fn due_cause(&self) -> Option<Cause> {
        let platform = &self.service.platform;
        if let Some(expiry) = work::lock(&self.expiry).take_if(|it| it.at <= platform.clock()) {
            self.interrupt.raise(expiry.cause);
        }
        if platform.is_closing() {
            self.interrupt.raise(Cause::Shutdown);
        }
        self.interrupt.due_cause()
    }
}

impl Supervisor for Supervision {
    fn check(&self, next: Upcoming) -> Result<()> {
        self.service.platform.share_processor(next, &|| self.due_cause().is_some());
        self.due_cause().map_or(Ok(()), |cause| Err(cause.into()))
    }
}
