//! A session turns requests into statements, and statements into transactions.
//!
//! ```text
//!   request --> prepared --> portal --> statement --> query --> rows
//!                                           |           |
//!                                           +--> transaction
//! ```

mod activity;
mod constraints;
mod cursor;
mod explain;
mod login;
mod notifications;
mod plan_locks;
mod portal;
mod prepared;
mod query;
mod replication;
mod request;
mod rows;
mod slot_stream;
mod snapshot;
mod statement;
mod statements;
mod temporary;
mod transaction;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_sql_resources::Share;
use quorate_sql_store::SqlTransaction;
use quorate_sql_types::{Notice, Severity};

pub use self::login::Login;
use self::portal::Portal;
pub use self::query::CHANGED_RESULT_TYPE;
pub(crate) use self::query::check_columns;
pub(crate) use self::statement::Invocation;
pub(crate) use self::statements::{Prepared, PreparedStatements};
pub(crate) use self::temporary::remove_abandoned_schemas;
use self::transaction::Block;
use crate::environment::Environment;
use crate::settings::{REPORTED, Values};
use crate::supervision::Supervision;
use crate::{Cause, Client, Interrupt, Response, Status};

/// When a timeout expires.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline {
    /// The time from now.
    pub after: Duration,
    /// The timeout.
    pub cause: Cause,
}

/// The state of one client. Dropping it rolls its transaction back.
pub struct Session {
    pub(crate) environment: Environment,
    interrupt: Arc<Interrupt>,
    supervision: Arc<Supervision>,
    phase: Phase,
    status: Status,
    /// Present from the first request of a transaction to its end.
    block: Option<Block>,
    /// Present once a statement has needed it.
    transaction: Option<SqlTransaction>,
    /// Has the table locks of Parse and Bind until a statement begins. It then becomes the transaction,
    /// unless the session has turned to the past.
    lock_holder: Option<SqlTransaction>,
    portals: BTreeMap<String, Portal>,
    /// Numbers the portals, so that a rollback finds the newer ones.
    portals_opened: u64,
    /// The settings as the client knows them.
    reported: Option<Arc<Values>>,
}

/// The place within a series of requests, which ends with `Ready`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Ready,
    Running,
    /// After an error, only `Sync` counts.
    Skipping,
}

impl Session {
    /// Ends its statements from another task.
    pub fn interrupt(&self) -> &Arc<Interrupt> {
        &self.interrupt
    }

    /// Its part of the node's memory, which also covers its client's messages.
    pub fn share(&self) -> &Share {
        &self.environment.share
    }

    /// How long the next request may wait for memory before a timeout would end it.
    pub fn patience(&self) -> Option<Duration> {
        self.step_deadline().map(|deadline| deadline.after)
    }

    /// Whether its last message was `Ready`.
    pub fn is_ready(&self) -> bool {
        self.phase == Phase::Ready
    }

    /// Whether it is ready, and has no transaction.
    pub fn is_idle(&self) -> bool {
        self.block.is_none() && self.is_ready()
    }

    /// The session must end if no request arrives by then.
    pub fn idle_deadline(&self) -> Option<Deadline> {
        let timeouts = self.environment.settings.current.timeouts;
        match self.block {
            Some(_) => self.deadline(timeouts.idle_in_transaction, Cause::IdleInTransaction),
            None => self.deadline(timeouts.idle, Cause::Idle),
        }
    }

    /// This timeout, or that of the transaction if it expires first.
    fn deadline(&self, timeout_ms: Option<u64>, cause: Cause) -> Option<Deadline> {
        let Environment { settings, service, .. } = &self.environment;
        let own = timeout_ms.map(|ms| Deadline { after: Duration::from_millis(ms), cause });
        let whole = self.block.as_ref().zip(settings.current.timeouts.transaction);
        let whole = whole.map(|(block, ms)| Deadline {
            after: (block.began + Duration::from_millis(ms))
                .saturating_sub(service.platform.clock()),
            cause: Cause::TransactionTimeout,
        });
        own.into_iter().chain(whole).min()
    }

    /// Reports the changed settings, and asks for the next request.
    pub fn send_ready(&mut self, client: &mut dyn Client) {
        self.share_encoding(client);
        let current = &self.environment.settings.current;
        if !self.reported.as_ref().is_some_and(|reported| Arc::ptr_eq(reported, current)) {
            let before = self.reported.replace(Arc::clone(current));
            self.environment.connection.activity().application =
                current.get("application_name").unwrap_or_default().into();
            for name in REPORTED {
                let value = current.get(name).expect("a reported setting has a definition");
                if before.as_ref().and_then(|before| before.get(name)) != Some(value) {
                    client.send(Response::Setting { name, value });
                }
            }
        }
        self.phase = Phase::Ready;
        self.environment.statements.review_latest(&self.environment.share);
        self.report_ready();
        self.send_notifications(client);
        client.send(Response::Ready(self.status));
    }

    /// A SET or a rollback can change the encoding, also within a pipeline.
    fn share_encoding(&self, client: &mut dyn Client) {
        client.set_encoding(self.environment.settings.current.format.client_encoding);
    }

    fn notify(&self, notice: &Notice, client: &mut dyn Client) {
        match (self.environment.settings.current.get("client_min_messages"), notice.severity) {
            (Some("error"), Severity::Warning) | (Some("error" | "warning"), Severity::Notice) => {}
            _ => client.send(Response::Notice(notice)),
        }
    }

    /// Lets the next step see the latest catalog and settings.
    fn refresh(&mut self) {
        let own = self.transaction.as_ref().or(self.lock_holder.as_ref());
        self.environment.own_rows = own.map(SqlTransaction::own_rows).unwrap_or_default();
        let own = own.map(|transaction| Arc::clone(transaction.catalog()));
        self.environment.follow(own.unwrap_or_else(|| self.environment.service.store.catalog()));
    }
}
