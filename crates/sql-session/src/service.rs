//! What the sessions of a node share.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::{BoxFuture, Either, join, select};
use quorate_range_cluster::Node;
use quorate_range_placement::RangeId;
use quorate_sql_constraints::{compile_generated, compile_index};
use quorate_sql_exec::load_program;
use quorate_sql_feed::{Feeds, Notifier};
use quorate_sql_parser::{Parsed, parse_within};
use quorate_sql_plan::partition_for;
use quorate_sql_resources::{Account, Budget, TemporaryStorage};
use quorate_sql_schema::{Catalog, Role};
use quorate_sql_store::{Permit, Services, Signal, Store};
use quorate_sql_types::work::Upcoming;
use quorate_sql_types::{Result, SqlError, SqlState, Timestamp};

use crate::cache::StatementCache;
use crate::session::{remove_abandoned_schemas, until_schemas_are_removed};
use crate::{Latencies, LogThrottle, Login, views};

/// About twice the memory of a statement's tree and plan, for each token.
const TOKEN_BYTES: usize = 375;
/// A login waits this long for a quorum. Then its client should try another node.
const QUORUM_PATIENCE: Duration = Duration::from_secs(1);

/// Clocks, randomness and files, from the operating system or the simulator.
pub trait Platform: Send + Sync {
    /// A monotonic clock.
    fn clock(&self) -> Duration;

    /// Microseconds since 1970.
    fn unix_micros(&self) -> i64;

    /// 64 unpredictable bits.
    fn random(&self) -> u64;

    /// Serves a checkpoint of a long statement. May block the thread for the sake of other work,
    /// but not for long once the statement is interrupted.
    fn share_processor(&self, _next: Upcoming, _is_interrupted: &dyn Fn() -> bool) {}

    /// Whether the node is closing its data, and waits for all statements to end.
    fn is_closing(&self) -> bool {
        false
    }

    /// The bytes that the calling thread has allocated, less the bytes it has freed. Only differences
    /// have a meaning. Without it, only the estimates of rows count towards a session's memory.
    fn thread_bytes(&self) -> isize {
        0
    }

    /// The place for rows that do not fit into memory.
    fn temporary_storage(&self) -> Arc<dyn TemporaryStorage>;
}

/// The resources of all sessions together.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Memory and temporary files. The server enforces the number of sessions.
    pub budget: Budget,
    /// Further memory, for the statements that sessions share. The samples of tables get as much.
    pub cache_bytes: usize,
    /// Further memory, for the definitions of permanent objects.
    pub definition_bytes: usize,
}

/// What a login is checked against.
#[derive(Clone, PartialEq, Eq)]
pub enum Password {
    /// There is no such user, or it has no password.
    None,
    /// Its VALID UNTIL has passed.
    Expired,
    /// For SCRAM.
    Verifier(String),
}

/// Counts since the service started.
#[derive(Debug, Default)]
pub struct Counters {
    /// Statements that were run.
    pub statements: AtomicU64,
    /// Requests that failed.
    pub errors: AtomicU64,
    /// Plans that were made, and not found in a cache.
    pub plans: AtomicU64,
    /// Statements that the node repeated by itself.
    pub retries: AtomicU64,
    /// The times of the statements that succeeded.
    pub statement_times: Latencies,
    /// The times of the commits that wrote.
    pub commit_times: Latencies,
}

pub(crate) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

/// SQL on one node.
pub struct Service {
    pub(crate) store: Store,
    pub(crate) platform: Arc<dyn Platform>,
    pub(crate) backups: OnceLock<Arc<dyn crate::Backups>>,
    pub(crate) rules: OnceLock<Arc<dyn crate::AccessRules>>,
    pub(crate) founding_locale: OnceLock<String>,
    pub(crate) limits: Limits,
    pub(crate) account: Account,
    pub(crate) cache: StatementCache,
    pub(crate) started: Timestamp,
    pub(crate) log_throttle: LogThrottle,
    pub(crate) fails_first_attempts: AtomicBool,
    feeds: Feeds,
    notifier: Notifier,
    pub counters: Counters,
}

impl Service {
    /// Every node needs one, even without clients: it takes part in table locks, and runs filters.
    pub fn start(node: Node, platform: Arc<dyn Platform>, limits: Limits) -> Arc<Self> {
        let mut tables = quorate_sql_catalog::virtual_tables();
        tables.extend(views::descriptors());
        tables.extend(crate::backups::descriptors());
        let account = Account::new(limits.budget, platform.temporary_storage());
        let services = Services {
            evaluator: load_program,
            compiler: compile_index,
            generator: compile_generated,
            index_inputs: quorate_sql_bind::index_inputs,
            partition_for,
            share: account.open_share(),
            sample_bytes: limits.cache_bytes,
        };
        let store = Store::start(node, tables, services);
        let service = Arc::new(Self {
            feeds: Feeds::new(store.clone(), account.open_share()),
            notifier: Notifier::new(store.clone(), account.open_share()),
            store,
            started: Timestamp::from_unix_micros(platform.unix_micros()),
            platform,
            limits,
            backups: OnceLock::new(),
            rules: OnceLock::new(),
            founding_locale: OnceLock::new(),
            account,
            cache: StatementCache::new(limits.cache_bytes),
            counters: Counters::default(),
            fails_first_attempts: AtomicBool::new(false),
            log_throttle: LogThrottle::by("user"),
        });
        service
            .store
            .node()
            .runtime()
            .spawn(Box::pin(remove_abandoned_schemas(Arc::downgrade(&service))));
        service
    }

    /// Prepares a planned stop, once the sessions have ended. Other nodes then need not wait for this
    /// one, or ban it. Without a quorum, it does not end.
    pub async fn withdraw(&self) {
        // A node that has resigned could not drop them.
        until_schemas_are_removed(self).await;
        join(self.store.withdraw_tickets(), self.store.resign()).await;
    }

    /// Its tables.
    pub fn store(&self) -> &Store {
        &self.store
    }

    pub fn feeds(&self) -> &Feeds {
        &self.feeds
    }

    /// Its part in LISTEN and NOTIFY.
    pub fn notifier(&self) -> &Notifier {
        &self.notifier
    }

    /// The memory and files that its sessions hold.
    pub fn account(&self) -> &Account {
        &self.account
    }

    /// The errors and notices that got no line in the log, because their user flooded it.
    pub fn omitted_lines(&self) -> u64 {
        self.log_throttle.omitted()
    }

    /// Logs their number for each user. Call it regularly.
    pub fn report_omitted_lines(&self) {
        self.log_throttle.report_omitted(self.platform.clock());
    }

    /// Counts a commit that began at this time of the monotonic clock.
    pub(crate) fn count_commit(&self, began: Duration) {
        self.counters.commit_times.record(self.platform.clock().saturating_sub(began));
    }

    /// Ends the statement of a session on any node, if the hash is that of its login.
    pub async fn cancel(&self, process_id: i32, hash: [u8; 32]) {
        self.store.signal(process_id, Signal::Cancel, Permit::CancelHash(hash)).await;
    }

    /// What a client must prove.
    ///
    /// # Errors
    /// If the catalog's range does not answer.
    pub async fn password(&self, login: &Login) -> Result<Password> {
        let catalog = self.login_catalog(login).await?;
        Ok(self.password_of(catalog.role_named(&login.user).map(|role| &**role)))
    }

    /// The roles against which a login is checked.
    ///
    /// # Errors
    /// If the catalog's range does not answer.
    pub async fn login_catalog(&self, login: &Login) -> Result<Arc<Catalog>> {
        match select(pin!(self.catalog_for(login)), pin!(self.lost_quorum())).await {
            Either::Left((catalog, _)) => catalog,
            Either::Right((error, _)) => Err(error),
        }
    }

    /// By the catalog that [`login_catalog`](Self::login_catalog) has loaded.
    pub fn is_superuser(&self, user: &str) -> bool {
        self.store.catalog().role_named(user).is_some_and(|role| role.is_superuser)
    }

    /// A client that accepts stale data can log in without a quorum.
    pub(crate) async fn catalog_for(&self, login: &Login) -> Result<Arc<Catalog>> {
        match login.staleness_ms(&self.store.catalog()) {
            Some(bound_ms) => Box::pin(self.store.recent_catalog(bound_ms)).await,
            None => self.store.confirmed_catalog().await,
        }
    }

    /// The password of a role at this moment.
    pub fn password_of(&self, role: Option<&Role>) -> Password {
        match role {
            Some(role) if role.valid_until.is_some_and(|until| until < self.now().0) => {
                Password::Expired
            }
            role => role
                .and_then(|role| role.verifier.clone())
                .map_or(Password::None, Password::Verifier),
        }
    }

    async fn lost_quorum(&self) -> SqlError {
        loop {
            self.sleep(QUORUM_PATIENCE).await;
            // The system range comes first. The catalog is in the first range of keys.
            let lost = self.store.node().status().without_quorum;
            if let Some(range) = lost.first().filter(|lost| lost.range <= RangeId::FIRST) {
                return SqlError::new(SqlState::SYSTEM_ERROR, range.to_string());
            }
        }
    }

    pub(crate) fn parse(&self, text: &str) -> Result<Vec<Parsed>> {
        parse_within(text, self.limits.budget.common_bytes / TOKEN_BYTES)
    }

    /// Also returns the memory of the result.
    pub(crate) fn measure<T>(&self, make: impl FnOnce() -> T) -> (T, usize) {
        let before = self.platform.thread_bytes();
        let made = make();
        (made, self.platform.thread_bytes().wrapping_sub(before).try_into().unwrap_or(0))
    }

    pub(crate) fn now(&self) -> Timestamp {
        Timestamp::from_unix_micros(self.platform.unix_micros())
    }

    /// Waits for at least this time, but for no more than 49 days.
    pub(crate) fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        let ms = u32::try_from(time.as_micros().div_ceil(1000)).unwrap_or(u32::MAX);
        self.store.node().runtime().sleep(ms.into())
    }
}
