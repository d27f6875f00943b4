//! Transactions that read an earlier moment, with the catalog of that moment.
//!
//! No DDL can change what they see. So they take no table locks, and their node need not be a member.

use std::sync::Arc;

use quorate_range_placement::Timestamp;
use quorate_range_txn::{Error, Isolation, Transaction};
use quorate_sql_resources::on_demand;
use quorate_sql_schema::{Acl, Catalog, CatalogVersion, Object, Privileges, Relation, RelationUse};
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use crate::errors::{Attempt, Fault};
use crate::format::keys;
use crate::schema::{Draft, Head};
use crate::store::Shared;
use crate::{PastRights, Reader, SqlTransaction, Store};

/// The moment that a transaction reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReadMode {
    /// The present. Only this mode can write.
    #[default]
    Current,
    /// A recent moment that the nearest replicas have.
    Stale {
        /// Its greatest age.
        bound_ms: u64,
    },
    /// This moment.
    At(Timestamp),
}

/// What a transaction knows about a moment other than the present.
#[derive(Default)]
pub(crate) struct Past {
    mode: ReadMode,
    /// Present if the user has chosen its moment.
    rights: Option<PastRights>,
}

on_demand!(Past);

/// The last catalog that such a transaction has needed.
#[derive(Clone)]
pub(crate) struct PastCatalog {
    at: Timestamp,
    /// The version that has supplied its roles.
    present: CatalogVersion,
    catalog: Arc<Catalog>,
}

impl SqlTransaction {
    /// The moment that it reads.
    pub fn read_mode(&self) -> ReadMode {
        self.past.mode
    }

    /// Its snapshot, once a statement has needed one.
    pub fn snapshot(&self) -> Option<Timestamp> {
        self.access.inner.current_snapshot()
    }

    /// Gives a new transaction its mode.
    ///
    /// # Errors
    /// 72000 before the kept history, 22023 in the future, and 58000 if no replica is recent enough.
    pub async fn with_read_mode(mut self, mode: ReadMode) -> Result<Self> {
        let transactions = self.access.shared.node.transactions();
        let begun = match mode {
            ReadMode::Current => return Ok(self),
            ReadMode::Stale { bound_ms } => transactions.begin_stale(bound_ms).await,
            ReadMode::At(at) => transactions.begin_at(at).await,
        };
        self.past.make().mode = mode;
        self.access.inner = begun.map_err(|error| self.explain(error))?;
        let catalog = self.access.shared.past_catalog(&mut self.access.inner).await;
        self.draft = Draft::new(catalog.map_err(|fault| self.explain(fault))?);
        // A stale read may have no quorum, and its user cannot choose the moment.
        if let ReadMode::At(at) = mode {
            let store = Store { shared: Arc::clone(&self.access.shared) };
            let catalog = self.catalog();
            let rights = PastRights::new(store, self.access.share.clone(), at, Arc::clone(catalog));
            self.past.make().rights = Some(rights);
        }
        Ok(self)
    }

    /// Gives a new transaction above READ COMMITTED the snapshot of another. It can still write.
    ///
    /// # Errors
    /// 72000 before the kept history, and 22023 in the future.
    pub async fn import_snapshot(&mut self, at: Timestamp) -> Result<()> {
        let probe = Self::new(
            Arc::clone(&self.access.shared),
            &self.access.share,
            Isolation::RepeatableRead,
            self.user(),
        );
        let mut probe = probe.with_read_mode(ReadMode::At(at)).await?;
        self.past.make().rights = probe.past.make().rights.take();
        self.enter().await?;
        self.access.inner.import_snapshot(at).await.map_err(|error| self.explain(error))?;
        // The exporter may have read the catalog for it.
        self.read_snapshot_catalog().await.map(drop)
    }

    /// A reader of the past needs its rights both now and then.
    pub(crate) fn check_present_rights(&self, relations: &[RelationUse]) -> Result<()> {
        let user = self.user();
        let present = self.access.shared.catalog();
        present.check_rights(user, relations)?;
        relations
            .iter()
            .try_for_each(|used| present.check_planned_policies(user, used, self.catalog()))
    }

    /// Checks the rights of a plan from the chosen moment to the present.
    pub(crate) async fn check_past_rights(&mut self, relations: &[RelationUse]) -> Result<()> {
        // Without table locks, nothing else tells the node of a REVOKE in time.
        if self.reads_past() && !relations.is_empty() {
            self.access.shared.refresh().await.map_err(|fault| self.explain(fault))?;
        }
        let user = self.user();
        let present = self.access.shared.catalog();
        let reader = self.reader_as(user);
        let Some(rights) = self.past.make().rights.as_mut().filter(|_| !present.is_superuser(user))
        else {
            return Ok(());
        };
        let objects =
            relations.iter().flat_map(|used| used.view_owner.into_iter().chain([used.oid]));
        rights.learn(reader, Vec::from_iter(objects), &present).await?;
        relations.iter().try_for_each(|used| rights.check_use(reader, used, &self.draft.catalog))
    }

    /// Whether a large object's grants fit the user's groups from the chosen moment to the present.
    pub(crate) async fn permits_past_large_object(
        &mut self,
        user: Oid,
        database: Oid,
        table: Oid,
        grants: &Acl,
    ) -> Result<bool> {
        let present = self.access.shared.catalog();
        let reader = self.reader_as(user);
        let Some(rights) = self.past.make().rights.as_mut() else { return Ok(true) };
        rights.learn(reader, [table, database], &present).await?;
        Ok(rights.permits_large_object(reader, database, table, grants))
    }

    fn reader_as(&self, user: Oid) -> Reader {
        Reader { user, login: self.access.session.get().map_or(user, |session| session.user) }
    }

    /// Whether it reads a moment that its user has chosen.
    pub fn reads_history(&self) -> bool {
        self.past.rights.is_some()
    }

    /// The catalog of a past moment has today's roles, which may have got their rights in another way.
    /// So `check_past_rights` alone judges the reads of its tables and views.
    pub(crate) fn check_own_catalog(&self, relations: &[RelationUse]) -> Result<()> {
        let user = self.user();
        let catalog = self.catalog();
        if !matches!(self.past.mode, ReadMode::At(_)) || catalog.is_superuser(user) {
            return catalog.check_rights(user, relations);
        }
        let has_no_history = |used: &&RelationUse| {
            !Privileges::SELECT.contains(used.privileges)
                || !matches!(
                    catalog.relation(used.oid),
                    Some(Relation::Table(_) | Relation::View(_))
                )
        };
        catalog
            .check_rights(user, &Vec::from_iter(relations.iter().filter(has_no_history).cloned()))
    }

    pub(crate) fn reads_past(&self) -> bool {
        self.past.mode != ReadMode::Current
    }
}

impl Store {
    /// The cached catalog, after a check that it is at most this old. That may need no quorum.
    ///
    /// # Errors
    /// 58000 if the node cannot show that.
    pub async fn recent_catalog(&self, bound_ms: u64) -> Result<Arc<Catalog>> {
        let probe = self.begin(Isolation::RepeatableRead, quorate_sql_schema::oids::FIRST_ROLE);
        let probe = probe.with_read_mode(ReadMode::Stale { bound_ms }).await?;
        if self.catalog().version().committed < probe.catalog().version().committed {
            return self.confirmed_catalog().await;
        }
        Ok(self.catalog())
    }
}

/// A moment before the first catalog belongs to another cluster, such as the source of a backup.
pub(crate) async fn past_head(transaction: &mut Transaction) -> Attempt<Head> {
    let head = Head::of(transaction.get(keys::head()).await?)?;
    if head.version == 0 { Err(Error::TooOld.into()) } else { Ok(head) }
}

impl Shared {
    async fn past_catalog(&self, transaction: &mut Transaction) -> Attempt<Arc<Catalog>> {
        let at = transaction.snapshot().await?;
        let present = self.catalog();
        let last = self.state().past.clone().filter(|last| last.present == present.version());
        if let Some(last) = last.as_ref().filter(|last| last.at == at) {
            return Ok(Arc::clone(&last.catalog));
        }
        let head @ Head { version, .. } = past_head(transaction).await?;
        let catalog = match last {
            _ if version == present.version().committed => Arc::clone(&present),
            Some(last) if version == last.catalog.version().committed => last.catalog,
            _ => {
                let mut past = self.load_version(transaction, &head, &present).await?;
                crate::zones::hide_indexes_of_other_zones(&mut past, &present);
                Arc::new(self.with_roles(past, &present))
            }
        };
        let last = PastCatalog { at, present: present.version(), catalog: Arc::clone(&catalog) };
        self.state().past = Some(last);
        Ok(catalog)
    }

    /// A user must not regain a former attribute or membership by reading the past.
    fn with_roles(&self, mut past: Catalog, present: &Catalog) -> Catalog {
        if past.version().committed < present.version().committed {
            let former =
                Vec::from_iter(past.roles().map(|role| Object::Role(Arc::clone(role)).id()));
            former.into_iter().for_each(|role| past.remove(role));
            present.roles().for_each(|role| past.put(Object::Role(Arc::clone(role))));
            past.set_version(CatalogVersion { private: self.new_number(), ..past.version() });
        }
        past
    }
}

impl ReadMode {
    /// The errors that mean something else in this mode.
    pub(crate) fn explain(self, fault: &Fault) -> Option<SqlError> {
        let Fault::Range(error) = fault else { return None };
        Some(match (self, error) {
            (Self::Current, _) => return None,
            (_, Error::TooOld) => {
                SqlError::new(SqlState::SNAPSHOT_TOO_OLD, "this moment is before the kept history")
                    .with_hint(
                        "Choose a later one, or restore a backup. --history sets its length.",
                    )
            }
            (_, Error::FutureTimestamp(_)) => {
                SqlError::invalid_parameter("cannot read a moment in the future")
                    .with_hint("A time without a zone is in the zone of the session.")
            }
            (_, Error::ReadOnly) => self.refuse("take locks or write"),
            (Self::Stale { bound_ms }, Error::Unavailable(range)) => {
                let message = format!("this node reaches no data from the last {bound_ms} ms");
                SqlError::new(SqlState::SYSTEM_ERROR, message)
                    .with_detail(format!("Reason: {range}."))
                    .with_hint("Use another node, or raise quorate.max_staleness.")
            }
            _ => return None,
        })
    }

    /// The error for an action that needs the present.
    pub fn refuse(self, action: &str) -> SqlError {
        let (setting, off) = match self {
            Self::At(_) => ("quorate.read_at", "''"),
            Self::Current | Self::Stale { .. } => ("quorate.max_staleness", "0"),
        };
        let message = format!("cannot {action} while {setting} is set");
        SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message)
            .with_hint(format!("SET {setting} = {off} returns to the present."))
    }
}
