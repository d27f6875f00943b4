//! The entry point, and the state that a node's sessions share.
//!
//! `Store` is the public handle of `Shared`, which has these parts:
//!
//! | part | owns |
//! |---|---|
//! | `Monitor` | the sessions and their statistics; `Peers` asks other nodes for theirs |
//! | `Counters` | the reserved and cached values of sequences |
//! | `IndexPrograms` | the compiled expressions of indexes |
//! | `Tickets` | advisory locks |
//! | `IdRegister` | the transaction IDs and writers that are open, or have lately committed |
//! | `KnownRollbacks` | when the cluster may have lost commits |
//! | `WriterMark` | how far the catalog knows the writers' numbers |
//! | `State` | the cached catalog, the membership, the table locks, and what follows the catalog |
//!
//! `Shared` itself has the protocols that need the catalog or the membership, and the background tasks.

mod facade;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use quorate_range_cluster::Node;
use quorate_range_txn::{Conflict, Epoch, Isolation, Task, Transaction};
use quorate_sql_schema::{Catalog, VirtualTable, oids};
use quorate_sql_types::work::{self, Locked};
use quorate_sql_types::{Oid, Result, SqlError};

use crate::advisory::Tickets;
use crate::errors::Attempt;
use crate::locks::{Listed, LockTable, RequestId};
use crate::notifications::NudgeHandler;
use crate::past::PastCatalog;
use crate::rollbacks::KnownRollbacks;
use crate::rows::IndexPrograms;
use crate::schema::Member;
use crate::sequences::Counters;
use crate::sessions::{Monitor, Peers};
use crate::slots::SlotState;
use crate::statistics::{Growth, SampleCache};
use crate::transaction_ids::IdRegister;
use crate::writer_numbers::WriterMark;
use crate::{Services, SqlTransaction, level};

/// The SQL data of a cluster, as one node sees it. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    pub(crate) shared: Arc<Shared>,
}

impl Store {
    /// Spawns the tasks that load the catalog, or create it in a new cluster. They end with the node.
    ///
    /// # Panics
    /// If the node already has a store, or does not know that the cluster has reached
    /// [`BASE_LEVEL`](quorate_sql_types::BASE_LEVEL).
    pub fn start(node: Node, tables: Vec<VirtualTable>, services: Services) -> Self {
        level::assert_base_level(&node);
        let built_in = Arc::new(Catalog::built_in(tables));
        let state = Mutex::new(State { catalog: built_in.clone(), ..State::default() });
        let shared = Arc::new(Shared {
            recovered: node.roster().recovered,
            programs: IndexPrograms::new(services.compiler),
            node,
            services,
            on_nudge: OnceLock::new(),
            settings_version: AtomicU64::new(0),
            has_tracking: AtomicBool::new(false),
            built_in,
            loading: futures_util::lock::Mutex::default(),
            last_number: AtomicU64::new(0),
            state,
            monitor: Monitor::default(),
            counters: Counters::default(),
            tickets: Mutex::default(),
            ids: Mutex::default(),
            rollbacks: KnownRollbacks::default(),
            writer_mark: WriterMark::default(),
        });
        shared.node.transactions().extend(Arc::<Shared>::downgrade(&shared));
        let tasks: [Task<()>; _] = [
            Box::pin(shared.clone().watch_contact()),
            Box::pin(shared.clone().sweep_queues()),
            Box::pin(shared.clone().stay_member()),
            Box::pin(shared.clone().watch_locks()),
            Box::pin(shared.clone().remove_abandoned_indexes()),
            Box::pin(shared.clone().keep_current()),
            Box::pin(shared.clone().renew_samples()),
            Box::pin(shared.clone().keep_slots()),
            Box::pin(shared.clone().erase_dropped_data()),
            Box::pin(shared.clone().publish_policy()),
            Box::pin(shared.clone().retire_excluded()),
        ];
        tasks.into_iter().for_each(|task| shared.node.runtime().spawn(task));
        Self { shared }
    }

    /// The node below it.
    pub fn node(&self) -> &Node {
        &self.shared.node
    }

    /// The cached catalog. It may be outdated, and is empty just after the start.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.shared.catalog()
    }

    /// Rises when the cached catalog gets other results of ALTER SYSTEM, or other time zones. It takes no lock.
    pub fn settings_version(&self) -> u64 {
        self.shared.settings_version.load(Ordering::Acquire)
    }

    /// Whether the node's last look at the catalog found no quorum. It looks each second.
    pub fn is_catalog_lost(&self) -> bool {
        self.shared.state().is_catalog_lost
    }

    /// A catalog with every change that has committed before this call.
    ///
    /// # Errors
    /// 57P03 or 58000 if the catalog's range does not answer.
    pub async fn confirmed_catalog(&self) -> Result<Arc<Catalog>> {
        let mut transaction = self.begin(Isolation::ReadCommitted, oids::FIRST_ROLE);
        transaction.confirm_catalog().await?;
        Ok(transaction.catalog().clone())
    }

    /// Begins a transaction with the rights of a role. That sends no message.
    pub fn begin(&self, isolation: Isolation, user: Oid) -> SqlTransaction {
        SqlTransaction::new(self.shared.clone(), &self.shared.services.share, isolation, user)
    }

    pub(crate) fn peers(&self) -> Peers<'_> {
        Peers { node: self.node() }
    }
}

pub(crate) struct Shared {
    pub(crate) node: Node,
    /// The last forced recovery before the node opened its data.
    pub(crate) recovered: u32,
    pub(crate) services: Services,
    pub(crate) on_nudge: OnceLock<NudgeHandler>,
    pub(crate) settings_version: AtomicU64,
    /// Whether the cached catalog tracks the `xmin` of any table. Writers ask this without a lock.
    pub(crate) has_tracking: AtomicBool,
    pub(crate) writer_mark: WriterMark,
    pub(crate) built_in: Arc<Catalog>,
    /// One task at a time loads the catalog.
    pub(crate) loading: futures_util::lock::Mutex<()>,
    last_number: AtomicU64,
    state: Mutex<State>,
    pub(crate) monitor: Monitor,
    pub(crate) counters: Counters,
    pub(crate) programs: IndexPrograms,
    pub(crate) tickets: Mutex<Tickets>,
    pub(crate) ids: Mutex<IdRegister>,
    pub(crate) rollbacks: KnownRollbacks,
}

/// One mutex covers all of this, so that a statement reads the catalog together with the epoch under
/// which it may trust it.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) past: Option<PastCatalog>,
    /// The epoch of new transactions. `None` while the node joins.
    pub(crate) serving: Option<Epoch>,
    /// The last epoch that the node has received.
    pub(crate) joined: Epoch,
    /// Whether the node is about to stop, and must not join again.
    pub(crate) has_resigned: bool,
    /// Why the last attempt to join has failed.
    pub(crate) join_failure: Option<SqlError>,
    /// The members at the last look.
    pub(crate) members: Vec<Member>,
    /// Whether that look has shown former members that some range may still admit.
    pub(crate) has_departed: bool,
    /// When that look ended, in milliseconds.
    pub(crate) head_read_ms: u64,
    pub(crate) is_catalog_lost: bool,
    pub(crate) locks: LockTable,
    /// The strong locks that this node's transactions hold or await.
    pub(crate) own_requests: BTreeMap<RequestId, Listed>,

    pub(crate) slots: SlotState,
    pub(crate) growth: Growth,
    pub(crate) samples: SampleCache,
}

impl Shared {
    pub(crate) fn state(&self) -> Locked<'_, State> {
        work::lock(&self.state)
    }

    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.state().catalog.clone()
    }

    /// Above zero, and unique within this process.
    pub(crate) fn new_number(&self) -> u64 {
        self.last_number.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Makes all later numbers higher than this.
    pub(crate) fn skip_numbers(&self, last: u64) {
        self.last_number.fetch_max(last, Ordering::Relaxed);
    }

    /// A transaction of the store's own, which no ban affects.
    pub(crate) fn side_transaction(&self) -> Transaction {
        self.node.transactions().begin(Isolation::ReadCommitted)
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.node.runtime().now_ms()
    }

    pub(crate) fn sleep(&self, ms: u64) -> Task<()> {
        self.node.runtime().sleep(ms)
    }
}

impl State {
    /// Fails if the node has lost the membership under which the transaction began.
    pub(crate) fn check_epoch(&self, transaction: &Transaction) -> Attempt {
        match transaction.pass() {
            Some(pass) if self.serving != Some(pass.epoch) => Err(Conflict::Banned.into()),
            _ => Ok(()),
        }
    }
}
