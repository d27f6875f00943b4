//! Collects sessions, locks and statistics from all nodes, and passes signals to them.
//!
//! Nothing here needs a quorum. A node that does not answer is left out. For a [whole list](super::census),
//! that is not enough.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::future::{Either, join_all, select};
use quorate_range_placement::{NodeNumber, RangeId, Span};
use quorate_range_txn::TransactionId;
use quorate_sql_schema::{AdvisoryKey, TableLock};
use quorate_sql_types::Oid;
use serde::{Deserialize, Serialize};

use super::limits::{Newcomer, SessionCounts};
use super::{
    Activity, ClusterEvent, Contention, DatabaseUsage, IDS_PER_NODE, Peers, RelationUsage,
    ResourceUse, SessionDetails, Signal, StatementKey, StatementTotals, Traffic, UsageReset,
    first_id, lock,
};
use crate::locks::CATALOG;
use crate::message::{Answer, Question};
use crate::placement::measure_slice;
use crate::store::Shared;
use crate::{errors, message};

/// An answer ends with the session that reaches this many sessions and locks.
const PAGE_ITEMS: usize = 2000;
/// Milliseconds after which a chart or a count leaves an overloaded node out.
const TRAFFIC_PATIENCE_MS: u64 = 1000;

/// A session at about one moment.
#[derive(Debug, Serialize, Deserialize)]
pub struct SessionReport {
    pub process_id: i32,
    pub database: Oid,
    /// The role that logged in.
    pub user: Oid,
    /// What it does.
    pub activity: Activity,
    /// The locks that it holds or awaits. Of rows, only the awaited ones.
    pub locks: Vec<LockReport>,
    pub(super) transaction: Option<TransactionId>,
}

/// A row of `pg_locks`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockReport {
    /// What is locked.
    pub target: LockTarget,
    /// Rows count as `Exclusive`, and advisory locks as that or `Share`.
    pub mode: TableLock,
    /// False while the session waits.
    pub is_granted: bool,
}

/// The subject of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockTarget {
    /// A relation or a database.
    Object(Oid),
    /// A row of this table, or else of the catalog.
    Row(Option<Oid>),
    /// An application's key.
    Advisory(AdvisoryKey),
}

/// What must be true of a session for a signal to reach it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Permit {
    /// Its cancel key has this hash.
    CancelHash([u8; 32]),
    /// It belongs to this role, which the sender may signal.
    User(Oid),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SessionQuestion {
    // Only 0.5.0 asks this.
    List { from: i32 },
    Blockers(TransactionId),
    Signal { process_id: i32, signal: Signal, permit: Permit },
    Statements { slowest: usize },
    Traffic { slots: Range<u64>, unix_ms: u64 },
    ResetStatements(StatementKey),
    Contention,
    Resources { within_ms: u64 },
    Events,
    Measure { range: RangeId, span: Span },
    Usage { database: Oid },
    ResetUsage(UsageReset),
    DetailedList { from: i32 },
    Count(Newcomer),
    Reload,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SessionAnswer {
    Page { sessions: Vec<SessionReport>, next: Option<i32> },
    Blockers(Vec<TransactionId>),
    Statements(Vec<(StatementKey, StatementTotals)>),
    Traffic(Vec<(u64, Traffic)>),
    Done,
    Refused,
    Contention(Vec<(StatementKey, Contention)>),
    Resources(Vec<(u64, ResourceUse)>),
    Events(Vec<(u64, ClusterEvent)>),
    Measured { bytes: u64, rest: Span },
    Usage { databases: Vec<(Oid, DatabaseUsage)>, relations: Vec<(Oid, RelationUsage)> },
    DetailedPage { sessions: Vec<(SessionReport, Option<SessionDetails>)>, next: Option<i32> },
    Counts(SessionCounts),
    Reloaded { problem: Option<String> },
}

impl Shared {
    pub(crate) async fn answer_about_sessions(&self, question: SessionQuestion) -> SessionAnswer {
        match question {
            SessionQuestion::List { from } => {
                let (sessions, next) = self.page(from);
                SessionAnswer::Page { sessions, next }
            }
            SessionQuestion::DetailedList { from } => {
                let (sessions, next) = self.page(from);
                let sessions = sessions.into_iter().map(|mut session| {
                    let details = session.activity.details.take();
                    (session, details)
                });
                SessionAnswer::DetailedPage { sessions: sessions.collect(), next }
            }
            SessionQuestion::Count(newcomer) => {
                SessionAnswer::Counts(self.monitor.count_ahead_of(&self.node, newcomer))
            }
            SessionQuestion::Reload => self.reload().await,
            SessionQuestion::Usage { database } => self.monitor.report_usage(database),
            SessionQuestion::ResetUsage(reset) => {
                self.monitor.reset_usage(reset);
                SessionAnswer::Done
            }
            SessionQuestion::Blockers(id) => {
                SessionAnswer::Blockers(self.node.transactions().blockers(id).await)
            }
            SessionQuestion::Signal { process_id, signal, permit } => {
                let session = lock(&self.monitor.sessions).open.get(&process_id).cloned();
                let Some(session) = session.filter(|session| match permit {
                    // Comparing hashes takes a time that says nothing about the key.
                    Permit::CancelHash(hash) => session.cancel_hash == Some(hash),
                    Permit::User(user) => session.user == user,
                }) else {
                    return SessionAnswer::Refused;
                };
                (session.on_signal)(signal);
                SessionAnswer::Done
            }
            SessionQuestion::Statements { slowest } => {
                SessionAnswer::Statements(lock(&self.monitor.statements).list(slowest))
            }
            SessionQuestion::Traffic { slots, unix_ms } => {
                let lead_ms = self.node.runtime().unix_ms() as f64 - unix_ms as f64;
                SessionAnswer::Traffic(lock(&self.monitor.traffic).list(slots, lead_ms))
            }
            SessionQuestion::ResetStatements(pattern) => {
                lock(&self.monitor.statements).reset(pattern);
                SessionAnswer::Done
            }
            SessionQuestion::Contention => {
                SessionAnswer::Contention(lock(&self.monitor.statements).list_contention())
            }
            SessionQuestion::Resources { within_ms } => SessionAnswer::Resources(
                lock(&self.monitor.resources).with_ages(self.now_ms(), within_ms),
            ),
            SessionQuestion::Events => SessionAnswer::Events(
                lock(&self.monitor.cluster_events).with_ages(self.now_ms(), u64::MAX),
            ),
            SessionQuestion::Measure { range, span } => {
                measure_slice(&self.node, range, span).unwrap_or(SessionAnswer::Refused)
            }
        }
    }

    /// Also returns where the next page begins.
    fn page(&self, from: i32) -> (Vec<SessionReport>, Option<i32>) {
        let open = Vec::from_iter(
            lock(&self.monitor.sessions).open.range(from..).map(|(_, session)| session.clone()),
        );
        let mut of_tables = self.table_locks();
        let mut advisory = lock(&self.tickets).reports();
        let mut sessions = Vec::new();
        let mut items = 0;
        for session in open {
            let process_id = session.process_id;
            let transaction = *lock(&session.transaction);
            if items >= PAGE_ITEMS {
                return (sessions, Some(process_id));
            }
            let mut locks = advisory.remove(&process_id).unwrap_or_default();
            if let Some(id) = transaction {
                locks.extend(of_tables.remove(&id).into_iter().flatten());
                locks.extend(self.awaited_rows(id));
            }
            items += 1 + locks.len();
            let database = session.database;
            let user = session.user;
            let activity = lock(&session.activity).clone();
            sessions.push(SessionReport {
                process_id,
                database,
                user,
                activity,
                locks,
                transaction,
            });
        }
        (sessions, None)
    }

    pub(super) fn awaited_rows(&self, id: TransactionId) -> Vec<LockReport> {
        let keys = self.node.transactions().awaited_keys(id);
        Vec::from_iter(keys.iter().map(|key| LockReport {
            target: LockTarget::Row(
                errors::owner(&self.catalog(), key).map(|(table, _)| table.oid),
            ),
            mode: TableLock::Exclusive,
            is_granted: false,
        }))
    }

    /// The requests of this node's transactions.
    pub(super) fn table_locks(&self) -> BTreeMap<TransactionId, Vec<LockReport>> {
        self.table_locks_of(|_| true)
    }

    pub(super) fn table_locks_of(
        &self,
        is_wanted: impl Fn(TransactionId) -> bool,
    ) -> BTreeMap<TransactionId, Vec<LockReport>> {
        let state = self.state();
        let strong =
            state.own_requests.iter().filter(|(id, _)| id.object != CATALOG).map(|(id, listed)| {
                (
                    id.owner,
                    LockReport {
                        target: LockTarget::Object(id.object),
                        mode: listed.request.mode,
                        is_granted: listed.is_firm,
                    },
                )
            });
        let mut all = BTreeMap::<_, Vec<_>>::new();
        state
            .locks
            .weak_requests()
            .chain(strong)
            .filter(|(id, _)| is_wanted(*id))
            .for_each(|(id, report)| all.entry(id).or_default().push(report));
        all
    }

    async fn reload(&self) -> SessionAnswer {
        let problem = self.monitor.on_reload.get().and_then(|reload| reload());
        match Box::pin(self.refresh()).await {
            Ok(_) => SessionAnswer::Reloaded { problem },
            Err(_) => SessionAnswer::Refused,
        }
    }
}

impl Peers<'_> {
    pub(crate) async fn sessions(&self) -> Vec<SessionReport> {
        let lists = join_all(self.nodes().map(|node| self.sessions_of(node))).await;
        lists.into_iter().flatten().collect()
    }

    pub(super) async fn sessions_of(&self, node: NodeNumber) -> Vec<SessionReport> {
        self.list_sessions(node).await.unwrap_or_default()
    }

    /// `None` if the node misses a question.
    pub(super) async fn list_sessions(&self, node: NodeNumber) -> Option<Vec<SessionReport>> {
        let mut all = Vec::new();
        let mut rest = Some(0);
        while let Some(from) = rest {
            let answer = self.ask(node, SessionQuestion::DetailedList { from }).await?;
            let SessionAnswer::DetailedPage { sessions, next } = answer else { return None };
            for (mut session, details) in sessions {
                session.activity.details = details;
                all.push(session);
            }
            rest = next;
        }
        Some(all)
    }

    pub(crate) async fn blockers(&self, waiter: &SessionReport, all: &[SessionReport]) -> Vec<i32> {
        let waits = waiter.locks.iter().any(|request| !request.is_granted);
        let Some(id) = waiter.transaction.filter(|_| waits) else { return Vec::new() };
        let answer = self.ask(id.coordinator.node, SessionQuestion::Blockers(id)).await;
        let Some(SessionAnswer::Blockers(found)) = answer else { return Vec::new() };
        let blocking =
            all.iter().filter(|session| session.transaction.is_some_and(|id| found.contains(&id)));
        blocking.map(|session| session.process_id).collect()
    }

    pub(crate) async fn signal(&self, process_id: i32, signal: Signal, permit: Permit) -> bool {
        let first = process_id - process_id % IDS_PER_NODE.cast_signed();
        let Some(node) = self.nodes().filter(|node| first_id(*node) == first).max() else {
            return false;
        };
        let answer = self.ask(node, SessionQuestion::Signal { process_id, signal, permit }).await;
        matches!(answer, Some(SessionAnswer::Done))
    }

    pub(crate) async fn statements(
        &self,
        slowest: usize,
    ) -> BTreeMap<StatementKey, StatementTotals> {
        let mut all = BTreeMap::<_, StatementTotals>::new();
        for answer in join_all(
            self.nodes().map(|node| self.ask(node, SessionQuestion::Statements { slowest })),
        )
        .await
        {
            let Some(SessionAnswer::Statements(listed)) = answer else { continue };
            for (key, totals) in listed {
                all.entry(key).and_modify(|sum| sum.add(&totals)).or_insert(totals);
            }
        }
        all
    }

    pub(crate) async fn traffic(&self, slots: Range<u64>) -> BTreeMap<u64, Traffic> {
        let unix_ms = self.node.runtime().unix_ms();
        let mut all = BTreeMap::<_, Traffic>::new();
        let ask = |node| {
            let answer = self.ask(node, SessionQuestion::Traffic { slots: slots.clone(), unix_ms });
            select(Box::pin(answer), self.node.runtime().sleep(TRAFFIC_PATIENCE_MS))
        };
        for answer in join_all(self.nodes().map(ask)).await {
            let Either::Left((Some(SessionAnswer::Traffic(listed)), _)) = answer else { continue };
            listed.iter().for_each(|(slot, traffic)| all.entry(*slot).or_default().add(traffic));
        }
        all
    }

    pub(crate) async fn reset_statements(&self, pattern: StatementKey) {
        join_all(
            self.nodes().map(|node| self.ask(node, SessionQuestion::ResetStatements(pattern))),
        )
        .await;
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeNumber> + use<> {
        Vec::from_iter(self.node.roster().members().map(|node| node.number)).into_iter()
    }

    /// Asks all nodes, and leaves out those that do not answer in time.
    pub(super) async fn ask_all(
        &self,
        question: impl Fn() -> SessionQuestion,
    ) -> Vec<(NodeNumber, SessionAnswer)> {
        self.ask_briefly(self.nodes().collect(), question).await
    }

    /// Leaves out the nodes that do not answer in time.
    pub(super) async fn ask_briefly(
        &self,
        nodes: Vec<NodeNumber>,
        question: impl Fn() -> SessionQuestion,
    ) -> Vec<(NodeNumber, SessionAnswer)> {
        let asked = Vec::from_iter(nodes.iter().map(|node| {
            select(
                Box::pin(self.ask(*node, question())),
                self.node.runtime().sleep(TRAFFIC_PATIENCE_MS),
            )
        }));
        let answers = join_all(asked).await.into_iter().zip(nodes);
        let timely = answers.filter_map(|(answer, node)| match answer {
            Either::Left((answer, _)) => Some((node, answer?)),
            Either::Right(_) => None,
        });
        timely.collect()
    }

    pub(crate) async fn ask(
        &self,
        node: NodeNumber,
        question: SessionQuestion,
    ) -> Option<SessionAnswer> {
        match message::ask(self.node, node, &Question::Sessions(question)).await? {
            Answer::Sessions(answer) => Some(answer),
            _ => None,
        }
    }
}
