//! A session turns requests into statements, and statements into transactions.
//!
//! ```text
//!   request --> prepared --> portal --> statement --> query --> rows
//!                                           |           |
//!                                           +--> transaction
//! ```

mod cursor;
mod explain;
mod portal;
mod prepared;
mod query;
mod request;
mod rows;
mod statement;
mod transaction;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_sql_exec::SequenceValues;
use quorate_sql_store::{Connection, SqlTransaction};
use quorate_sql_types::{Notice, Result, Severity, SqlError, SqlState};

use self::portal::Portal;
use self::prepared::PreparedStatements;
pub use self::query::CHANGED_RESULT_TYPE;
pub(crate) use self::statement::Invocation;
use self::transaction::Block;
use crate::environment::Environment;
use crate::settings::{REPORTED, Settings, Values, on_off};
use crate::{Cause, Client, Interrupt, Response, Service, Status};

/// An authenticated client.
pub struct Login {
    /// Its role.
    pub user: String,
    /// Its database.
    pub database: String,
    /// The result of `pg_backend_pid()`.
    pub process_id: i32,
    /// Names and values of settings. The last value counts.
    pub settings: Vec<(String, String)>,
}

impl Login {
    /// A user in the database of the same name.
    pub fn new(user: &str) -> Self {
        Self { user: user.into(), database: user.into(), process_id: 0, settings: Vec::new() }
    }
}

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
    phase: Phase,
    status: Status,
    /// Present from the first request of a transaction to its end.
    block: Option<Block>,
    /// Present once a statement has needed it.
    transaction: Option<SqlTransaction>,
    statements: PreparedStatements,
    portals: BTreeMap<String, Portal>,
    /// Numbers the portals, so that a rollback finds the newer ones.
    portals_opened: u64,
    /// The settings as the client knows them.
    reported: Option<Arc<Values>>,
    /// Keeps the database from being dropped.
    _connection: Connection,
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
    /// # Errors
    /// 28000 if the user may not log in, 3D000 for an unknown database, and the errors of SET.
    pub async fn open(service: &Arc<Service>, login: Login) -> Result<Self> {
        let connection = service.store.connect(&login.database).await?;
        let catalog = service.store.catalog();
        let Some(role) = catalog.role_named(&login.user).filter(|role| role.can_login) else {
            let message = format!("role \"{}\" is not permitted to log in", login.user);
            return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message));
        };
        let mut values = Values::new([
            ("is_superuser", on_off(role.is_superuser).into()),
            ("max_connections", service.limits.connections_max.to_string()),
            ("quorate.node_id", service.store.node().process().node.to_string()),
            ("session_authorization", login.user.clone()),
        ]);
        login.settings.iter().try_for_each(|(name, value)| values.set(name, value))?;
        let settings = Settings::new(values);
        let values = Arc::clone(&settings.current);
        let environment = Environment {
            service: Arc::clone(service),
            user: role.oid,
            sequences: SequenceValues::default(),
            statement_time: service.now(),
            path: catalog.search_path(connection.database(), role.oid, "", &values.search_path),
            temporary_schema: format!("pg_temp_{}", login.process_id).into(),
            format: values.format.clone(),
            followed: values,
            login,
            settings,
            catalog,
        };
        Ok(Self {
            environment,
            interrupt: Arc::default(),
            phase: Phase::Ready,
            status: Status::Idle,
            block: None,
            transaction: None,
            statements: PreparedStatements::default(),
            portals: BTreeMap::new(),
            portals_opened: 0,
            reported: None,
            _connection: connection,
        })
    }

    /// Ends its statements from another task.
    pub fn interrupt(&self) -> &Arc<Interrupt> {
        &self.interrupt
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
        let current = &self.environment.settings.current;
        if !self.reported.as_ref().is_some_and(|reported| Arc::ptr_eq(reported, current)) {
            let before = self.reported.replace(Arc::clone(current));
            for name in REPORTED {
                let value = current.get(name).expect("a reported setting has a definition");
                if before.as_ref().and_then(|before| before.get(name)) != Some(value) {
                    client.send(Response::Setting { name, value });
                }
            }
        }
        self.phase = Phase::Ready;
        client.send(Response::Ready(self.status));
    }

    fn notify(&self, notice: &Notice, client: &mut dyn Client) {
        match (self.environment.settings.current.get("client_min_messages"), notice.severity) {
            (Some("error"), Severity::Warning) | (Some("error" | "warning"), Severity::Notice) => {}
            _ => client.send(Response::Notice(notice)),
        }
    }

    /// Lets the next step see the latest catalog and settings.
    fn refresh(&mut self) {
        let own = self.transaction.as_ref().map(|transaction| Arc::clone(transaction.catalog()));
        self.environment.follow(own.unwrap_or_else(|| self.environment.service.store.catalog()));
    }
}
