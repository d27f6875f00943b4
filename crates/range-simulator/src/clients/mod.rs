//! Clients run scripts against a node, and record what they see in the history.

mod script;
mod session;
mod workload;

use std::cell::RefCell;
use std::fmt;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{Either, select};
use quorate_range_cluster::Node;
use quorate_range_placement::{Span, Timestamp, Unavailable};
use quorate_range_txn::Error;

pub(crate) use self::script::{Script, Step, Write};
use self::session::Session;
pub(crate) use self::workload::Workload;
use crate::checks::{ChangesRead, History, Interval};
use crate::journal::Journal;
use crate::world::{Handle, Micros};

/// Every value contains it, so that a fault can find entries in the log.
pub(crate) const VALUE_MARK: &str = " by c";

#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Refused(#[from] Error),
    #[error("the client dropped the call")]
    Abandoned,
}

pub(crate) struct Client {
    pub(crate) node: Node,
    pub(crate) runtime: Handle,
    pub(crate) history: Rc<RefCell<History>>,
    pub(crate) journal: Rc<Journal>,
}

impl Client {
    /// Runs one transaction. Returns its timestamp if it committed a lock or a write.
    pub(crate) async fn run(&self, script: Script) -> Result<Option<Timestamp>, Failure> {
        Session::begin(self, &script).await?.run(script).await
    }

    pub(crate) async fn timestamp(&self) -> Result<Timestamp, Unavailable> {
        let began = self.tick();
        let at = self.node.timestamp().await?;
        self.record_timestamp(Interval { client: began, began, ended: self.tick() }, at);
        Ok(at)
    }

    /// Reads the changes up to now, and returns their number.
    pub(crate) async fn read_changes(&self, span: Span, after: Timestamp) -> Result<usize, Error> {
        let (until, mut found) = (self.timestamp().await?, Vec::new());
        let mut changes = self.node.transactions().changes(vec![span.clone()], after, until);
        while let Some(page) = changes.next_page().await? {
            found.extend(page);
        }
        found.sort_by(|one, other| one.key.cmp(&other.key));
        let count = found.len();
        self.journal.count("transactions: changes read", count as u64);
        self.history.borrow_mut().changes.push(ChangesRead { span, after, until, found });
        Ok(count)
    }

    fn record_timestamp(&self, call: Interval, at: Timestamp) {
        self.note(call.client, format_args!("has the timestamp {at}"));
        self.history.borrow_mut().timestamps.push((call, at));
    }

    fn tick(&self) -> u64 {
        self.history.borrow_mut().tick()
    }

    fn note(&self, client: u64, event: fmt::Arguments<'_>) {
        self.journal.note(format_args!("n{} c{client} {event}", self.node.process().node));
    }

    /// Drops the call if it takes longer than `patience`.
    async fn within<T>(
        &self,
        patience: Option<Micros>,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Failure> {
        let Some(patience) = patience else { return Ok(call.await?) };
        match select(pin!(call), self.runtime.wait(patience)).await {
            Either::Left((result, _)) => Ok(result?),
            Either::Right(_) => Err(Failure::Abandoned),
        }
    }
}
