//! The sessions of a node, as the whole cluster can see and interrupt them.

mod ages;
mod census;
mod contention;
mod details;
mod limits;
mod monitor;
mod progress;
mod recent;
mod reload;
mod report;
mod statistics;
mod traffic;
mod usage;
mod waits;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};

use quorate_range_placement::NodeNumber;
use quorate_range_txn::{Isolation, TransactionId};
use quorate_sql_resources::Share;
use quorate_sql_schema::{Database, Role, Schema, TableLock, Wait, oids};
use quorate_sql_types::work::Locked;
pub(crate) use quorate_sql_types::work::lock;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};
use serde::{Deserialize, Serialize};

pub use self::ages::OpenTransaction;
pub use self::contention::Contention;
pub use self::details::{Encryption, SessionDetails};
use self::limits::Limits;
pub(crate) use self::monitor::{Monitor, Peers};
pub use self::progress::{Progress, ReportedTask, Task};
pub use self::recent::{ClusterEvent, Recorded, ResourceUse};
pub(crate) use self::reload::ReloadHandler;
pub use self::report::{LockReport, LockTarget, Permit, SessionReport};
pub(crate) use self::report::{SessionAnswer, SessionQuestion};
pub use self::statistics::{StatementKey, StatementTotals};
pub use self::traffic::{Effect, Traffic};
pub use self::usage::{DatabaseUsage, Ending, RelationUsage, StateTimes, Usage, UsageReset};
use crate::advisory::SessionLocks;
use crate::locks::HeldLocks;
use crate::{SqlTransaction, Store, StreamReport};

/// The bytes of a statement that reports keep.
const TEXT_BYTES_MAX: usize = 1024;
/// A process ID is the node's number, followed by six digits.
const IDS_PER_NODE: u32 = 1_000_000;

/// What another task can ask of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signal {
    /// End the running statement.
    Cancel,
    /// End the session.
    Terminate,
    /// End the session, because others may now get its advisory locks.
    LostLocks,
}

/// Who connects, and how to reach the new session.
pub struct Visitor<'a> {
    /// The name of its database.
    pub database: &'a str,
    /// Its user.
    pub role: &'a Role,
    /// Its first report.
    pub activity: Activity,
    /// A hash of the key with which its client can cancel statements.
    pub cancel_hash: Option<[u8; 32]>,
    /// Must not block, or call the store.
    pub on_signal: Box<dyn Fn(Signal) + Send + Sync>,
}

/// What a session reports about itself. Times are microseconds since 2000.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Activity {
    pub client: Option<SocketAddr>,
    /// The setting `application_name`.
    pub application: String,
    /// When it began.
    pub started: i64,
    /// When its open transaction began.
    pub transaction_started: Option<i64>,
    /// When its latest statement began.
    pub query_started: Option<i64>,
    /// When `state` was last set.
    pub state_changed: i64,
    /// What it is doing.
    pub state: SessionState,
    /// The start of its latest statement.
    pub query: String,
    /// The [`StatementKey::fingerprint`] of that statement.
    pub fingerprint: Option<i64>,
    /// Present while it streams from a slot.
    pub stream: Option<StreamReport>,
    /// Where the waits and retries of its latest statement count. Only its own node knows it.
    #[serde(skip)]
    pub statement: Option<StatementKey>,
    /// The time that its database's counts do not include yet. Only its own node knows it.
    #[serde(skip)]
    pub times: StateTimes,
    /// It travels beside the report, whose format is frozen.
    #[serde(skip)]
    pub details: Option<SessionDetails>,
    /// The start of a transaction that is meant to last. Only its own node knows it.
    #[serde(skip)]
    pub excused_transaction: Option<i64>,
}

impl Activity {
    /// Ends the present state at this time.
    pub fn enter(&mut self, state: SessionState, time: i64) {
        let total = match self.state {
            SessionState::Active => &mut self.times.active,
            SessionState::Idle => &mut self.times.idle,
            SessionState::IdleInTransaction | SessionState::Aborted => {
                &mut self.times.idle_in_transaction
            }
        };
        *total += u64::try_from(time - self.state_changed).unwrap_or(0);
        (self.state, self.state_changed) = (state, time);
    }

    /// Keeps the start of the text.
    pub fn set_query(&mut self, text: &str) {
        shortened(text).clone_into(&mut self.query);
    }
}

/// The values of `pg_stat_activity.state`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionState {
    /// It waits for its client.
    #[default]
    Idle,
    /// It runs a statement.
    Active,
    /// It waits for its client within a transaction.
    IdleInTransaction,
    /// It waits for the ROLLBACK after an error.
    Aborted,
}

impl SessionState {
    /// As PostgreSQL calls it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Active => "active",
            Self::IdleInTransaction => "idle in transaction",
            Self::Aborted => "idle in transaction (aborted)",
        }
    }
}

/// A session's place on its node. DROP DATABASE fails while it lives.
pub struct Connection {
    store: Store,
    session: Arc<Session>,
    _locks: HeldLocks,
}

pub(crate) struct Session {
    pub(crate) process_id: i32,
    database: Oid,
    pub(crate) user: Oid,
    /// Its place among the logins that compete under a limit. Zero once it is admitted.
    rank: AtomicU64,
    temporary_schema: Arc<str>,
    cancel_hash: Option<[u8; 32]>,
    pub(crate) on_signal: Box<dyn Fn(Signal) + Send + Sync>,
    activity: Mutex<Activity>,
    tally: Mutex<usage::Tally>,
    /// Its latest transaction, which may have ended.
    pub(crate) transaction: Mutex<Option<TransactionId>>,
    pub(crate) advisory: Mutex<SessionLocks>,
    /// Once this is set, no further transaction of the session reaches a range.
    pub(crate) has_lost_locks: AtomicBool,
}

/// The session of a transaction, where its use of tables and its progress count. The node's own
/// transactions have none.
#[derive(Default)]
pub(crate) struct SessionLink(Option<Arc<Session>>);

impl SessionLink {
    pub(crate) fn get(&self) -> Option<&Arc<Session>> {
        self.0.as_ref()
    }
}

#[derive(Default)]
struct Sessions {
    open: BTreeMap<i32, Arc<Session>>,
    /// Counts the IDs that this process has tried.
    drawn: u64,
    /// The highest rank that this node has given or seen.
    last_rank: u64,
}

impl Store {
    /// Opens a database of the cached catalog. Waits for a DROP DATABASE in progress.
    ///
    /// # Errors
    /// 3D000, 53300 beyond a limit of connections, and those of
    /// [`confirmed_catalog`](Self::confirmed_catalog).
    pub async fn connect(&self, visitor: Visitor<'_>) -> Result<Connection> {
        let name = visitor.database;
        let mut transaction = self.begin(Isolation::ReadCommitted, oids::FIRST_ROLE);
        if let Some(database) =
            transaction.catalog().database_for_login(name).map(|database| database.oid)
        {
            transaction.lock_object(database, TableLock::AccessShare, Wait::Block).await?;
            if let Some(database) = transaction.catalog().database(database)
                && database.name == name
            {
                let limits = Limits::of(visitor.role, database, transaction.catalog());
                let user = &visitor.role.name;
                let session = self.register(visitor, database);
                let connection =
                    Connection { store: self.clone(), session, _locks: transaction.locks };
                self.shared
                    .monitor
                    .admit(self.node(), &connection.session, limits, user, name)
                    .await?;
                lock(&self.shared.monitor.usage).database(connection.database()).sessions += 1;
                return Ok(connection);
            }
        }
        let message = format!("database \"{name}\" does not exist");
        Err(SqlError::new(SqlState::INVALID_CATALOG_NAME, message))
    }

    fn register(&self, visitor: Visitor<'_>, database: &Database) -> Arc<Session> {
        let process = self.node().process();
        let role = visitor.role;
        let mut sessions = lock(&self.shared.monitor.sessions);
        sessions.last_rank += 1;
        // Each run begins elsewhere, so that an ID from before a restart seldom names a session.
        let process_id = loop {
            sessions.drawn += 1;
            let offset = process.boot.wrapping_add(sessions.drawn) % u64::from(IDS_PER_NODE);
            let id = first_id(process.node) + offset as i32;
            if !sessions.open.contains_key(&id) {
                break id;
            }
        };
        let session = Arc::new(Session {
            process_id,
            database: database.oid,
            user: role.oid,
            rank: AtomicU64::new(sessions.last_rank),
            temporary_schema: format!(
                "{}{}_{:x}_{}",
                Schema::TEMPORARY_PREFIX,
                process.node,
                process.boot,
                sessions.drawn
            )
            .into(),
            cancel_hash: visitor.cancel_hash,
            on_signal: visitor.on_signal,
            activity: Mutex::new(visitor.activity),
            tally: Mutex::default(),
            transaction: Mutex::default(),
            advisory: Mutex::default(),
            has_lost_locks: AtomicBool::new(false),
        });
        sessions.open.insert(process_id, session.clone());
        session
    }

    /// The temporary schemas of this node's former sessions, also from before a restart. The leader of
    /// the system range adds those of nodes that have left the cluster.
    pub fn abandoned_schemas(&self) -> Vec<Arc<Schema>> {
        let catalog = self.catalog();
        let roster = self.node().roster();
        let number = self.node().process().node;
        let leads = self.node().led_policy().is_some();
        let is_own = |node| node == number || (leads && roster.excludes(node));
        let own = catalog.temporary_schemas().filter(|schema| node_of(schema).is_some_and(is_own));
        let mut own = BTreeMap::from_iter(own.map(|schema| (schema.name.as_str(), schema)));
        for session in lock(&self.shared.monitor.sessions).open.values() {
            own.remove(&*session.temporary_schema);
        }
        own.into_values().cloned().collect()
    }
}

/// The node of a temporary schema.
fn node_of(schema: &Schema) -> Option<NodeNumber> {
    let (number, _) = schema.name.strip_prefix(Schema::TEMPORARY_PREFIX)?.split_once('_')?;
    number.parse().ok().map(NodeNumber)
}

impl Connection {
    pub fn database(&self) -> Oid {
        self.session.database
    }

    /// Names the session in the whole cluster.
    pub fn process_id(&self) -> i32 {
        self.session.process_id
    }

    /// A name that no other session has had.
    pub fn temporary_schema(&self) -> &Arc<str> {
        &self.session.temporary_schema
    }

    /// What other sessions see of this one.
    pub fn activity(&self) -> Locked<'_, Activity> {
        lock(&self.session.activity)
    }

    /// Begins the session's next transaction. That sends no message.
    pub fn begin(&self, share: &Share, isolation: Isolation, user: Oid) -> SqlTransaction {
        let mut transaction =
            SqlTransaction::new(self.store.shared.clone(), share, isolation, user);
        *lock(&self.session.transaction) = Some(transaction.access.inner.id());
        transaction.access.session = SessionLink(Some(self.session.clone()));
        transaction
    }

    /// Frees the advisory locks that outlast transactions.
    pub fn unlock_all(&self) {
        lock(&self.session.advisory).clear();
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.unlock_all();
        self.store.shared.monitor.collect_times(&self.session);
        lock(&self.store.shared.monitor.sessions).open.remove(&self.session.process_id);
    }
}

fn first_id(node: NodeNumber) -> i32 {
    (node.0 % (i32::MAX.cast_unsigned() / IDS_PER_NODE) * IDS_PER_NODE).cast_signed()
}

fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
