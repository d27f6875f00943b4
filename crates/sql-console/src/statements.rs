//! The statistics of all statements, searched and sorted on the node. Unlike `pg_stat_statements`,
//! they need no quorum, and have waits and retries.

use std::collections::BTreeMap;

use futures_util::future::join;
use quorate_sql_schema::{Catalog, Rights};
use quorate_sql_store::{Contention, StatementKey, StatementTotals, Store};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::activity::may_watch;

const ROWS_MAX: usize = 100;

#[derive(Deserialize)]
pub(crate) struct Search {
    /// A part of the text, the user or the database.
    search: String,
    order: Order,
    /// Selects one statement.
    id: Option<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Order {
    TotalMs,
    Calls,
    MeanMs,
    MaxMs,
    Rows,
    WaitMs,
    Retries,
    Conflicts,
}

pub(crate) struct Workload {
    totals: BTreeMap<StatementKey, StatementTotals>,
    contention: BTreeMap<StatementKey, Contention>,
}

struct Row<'a> {
    key: StatementKey,
    user: Option<&'a str>,
    database: Option<&'a str>,
    totals: &'a StatementTotals,
    contention: Contention,
}

impl Workload {
    pub(crate) async fn of(store: &Store) -> Self {
        let (totals, contention) = join(store.statements(usize::MAX), store.contention()).await;
        Self { totals, contention }
    }

    /// Hidden statements are left out before the search, which would otherwise reveal their text.
    pub(crate) fn find(&self, wish: &Search, catalog: &Catalog, rights: &Rights<'_>) -> Value {
        let visible = self.totals.iter().filter(|(key, _)| may_watch(rights, key.user));
        let mut rows = Vec::from_iter(visible.map(|(key, totals)| Row {
            key: *key,
            user: catalog.role(key.user).map(|role| &*role.name),
            database: catalog.database(key.database).map(|database| &*database.name),
            totals,
            contention: self.contention.get(key).copied().unwrap_or_default(),
        }));
        let hidden = self.totals.len() - rows.len();
        let total_ms: f64 = rows.iter().map(|row| row.totals.total_ms).sum();
        let search = wish.search.trim().to_lowercase();
        rows.retain(|row| wish.id.as_ref().map_or_else(|| row.has(&search), |id| *id == row.id()));
        rows.sort_by(|one, other| other.figure(wish.order).total_cmp(&one.figure(wish.order)));
        json!({
            "count": rows.len(),
            "hidden": hidden,
            "total_ms": total_ms,
            "rows": Vec::from_iter(rows.iter().take(ROWS_MAX).map(Row::to_json)),
        })
    }
}

impl Row<'_> {
    fn id(&self) -> String {
        format!("{}.{}.{}", self.key.database, self.key.user, self.key.fingerprint)
    }

    fn has(&self, search: &str) -> bool {
        let texts = [Some(&*self.totals.text), self.user, self.database];
        texts.into_iter().flatten().any(|text| text.to_lowercase().contains(search))
    }

    fn figure(&self, order: Order) -> f64 {
        match order {
            Order::TotalMs => self.totals.total_ms,
            Order::Calls => self.totals.calls as f64,
            Order::MeanMs => self.totals.mean_ms(),
            Order::MaxMs => self.totals.max_ms,
            Order::Rows => self.totals.rows as f64,
            Order::WaitMs => self.contention.wait_ms as f64,
            Order::Retries => self.contention.retries as f64,
            Order::Conflicts => self.contention.conflicts as f64,
        }
    }

    fn to_json(&self) -> Value {
        let Self { user, database, totals, contention, .. } = self;
        json!({
            "id": self.id(),
            "text": totals.text,
            "user": user,
            "database": database,
            "calls": totals.calls,
            "rows": totals.rows,
            "total_ms": totals.total_ms,
            "min_ms": totals.min_ms,
            "mean_ms": totals.mean_ms(),
            "max_ms": totals.max_ms,
            "wait_ms": contention.wait_ms,
            "retries": contention.retries,
            "conflicts": contention.conflicts,
        })
    }
}
