//! A reader that rebuilds all tables from the feed, and panics at a wrong transaction.
//!
//! Each old row must be in its copy, and the copy must end equal to the tables. So it notices a missing
//! or repeated change. The bank's sums reveal a torn transaction.

use std::collections::{BTreeMap, BTreeSet};

use quorate_sql_types::{Result, SqlState};

use crate::client::{Client, OWNERS};

/// Clients replace the column `note`, which changes all rows without an event for each.
const COLUMNS: &str = "position, operation, table_name, old - 'note', new - 'note'";

/// The feed reports the rows of a partition as those of its parent.
const TABLES: &str = "SELECT relname FROM pg_class \
    WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p') AND NOT relispartition";

/// It outlasts the reader's connections and nodes.
#[derive(Default)]
pub(crate) struct Mirror {
    position: Option<u64>,
    /// Rows as JSON.
    tables: BTreeMap<String, Vec<String>>,
    /// Whether a fault can outlast the history.
    pub(crate) may_expire: bool,
}

struct Change {
    position: u64,
    operation: String,
    table: String,
    old: Option<String>,
    new: Option<String>,
}

impl Change {
    fn of(row: Vec<Option<String>>) -> Self {
        let [position, operation, table, old, new] = row.try_into().expect("five columns");
        let position = position.and_then(|it| it.parse().ok()).expect("a position");
        let [operation, table] = [operation, table].map(Option::unwrap_or_default);
        Self { position, operation, table, old, new }
    }
}

impl Mirror {
    fn commit(&mut self, position: u64, changes: Vec<Change>) {
        assert!(Some(position) > self.position, "the feed returns to {position}");
        self.position = Some(position);
        for change in changes {
            assert_eq!(change.position, position, "transactions are mixed");
            let rows = self.tables.entry(change.table).or_default();
            match &*change.operation {
                "alter" => {}
                "truncate" | "drop" => rows.clear(),
                _ => {
                    if let Some(old) = change.old {
                        let place = rows.iter().position(|row| *row == old);
                        rows.swap_remove(place.unwrap_or_else(|| panic!("the copy lacks {old}")));
                    }
                    rows.extend(change.new);
                }
            }
            let codes = self.column("accounts", "code");
            assert_eq!(BTreeSet::from_iter(&codes).len(), codes.len(), "a unique key repeats");
        }
        let balances = self.column("accounts", "balance");
        assert_eq!((balances.len() as u64, balances.iter().sum()), (OWNERS, 0), "at {position}");
        let hits: i64 = self.column("tally", "hits").iter().sum();
        assert_eq!(2 * hits, self.column("events", "token").len() as i64, "at {position}");
    }

    fn column(&self, table: &str, name: &str) -> Vec<i64> {
        let label = format!("\"{name}\": ");
        let number =
            |row: &String| row.split_once(&label)?.1.split([',', '}']).next()?.parse().ok();
        let rows = self.tables.get(&format!("public.{table}")).into_iter().flatten();
        rows.map(|row| number(row).expect(row)).collect()
    }
}

impl Client {
    /// Reads for a while, and often leaves within a transaction.
    pub(crate) async fn follow_feed(&mut self) -> Result<()> {
        let fetches = 1 + self.rng.below(16);
        self.read_feed("progress => '300 ms'", fetches).await
    }

    /// All other clients have ended.
    pub(crate) async fn check_mirror(&mut self) -> Result<()> {
        // The locks wait for commits whose outcome was unknown.
        let tables = self.query(TABLES).await?;
        let tables = Vec::from_iter(tables.rows.into_iter().flatten().flatten());
        self.query(&format!("BEGIN; LOCK {}; COMMIT", tables.join(", "))).await?;
        self.read_feed("until => quorate.current_position()", u64::MAX).await?;
        for table in tables {
            let stored =
                self.query(&format!("SELECT to_jsonb(it) - 'note' FROM {table} it")).await?;
            let mut stored = Vec::from_iter(stored.rows.into_iter().flatten().flatten());
            let mirror = &mut self.ledger.borrow_mut().mirror;
            let copied = mirror.tables.entry(format!("public.{table}")).or_default();
            stored.sort();
            copied.sort();
            assert_eq!(*copied, stored, "the feed's copy of {table} differs");
        }
        Ok(())
    }

    async fn read_feed(&mut self, argument: &str, fetches: u64) -> Result<()> {
        let position = self.ledger.borrow().mirror.position;
        let start = position.map_or("initial => true".into(), |it| format!("after => {it}"));
        self.query(&format!(
            "BEGIN; SET LOCAL statement_timeout = '6 s'; \
             DECLARE feed CURSOR FOR SELECT {COLUMNS} FROM quorate.feed({start}, {argument})"
        ))
        .await?;
        let mut unfinished = Vec::new();
        for _ in 0..fetches {
            let count = self.rng.pick(&["ALL", "ALL", "3"]);
            let fetched = self.query(&format!("FETCH {count} feed")).await;
            let mut ledger = self.ledger.borrow_mut();
            if fetched.as_ref().is_err_and(|error| error.code == SqlState::SNAPSHOT_TOO_OLD) {
                assert!(ledger.mirror.may_expire, "the feed has expired within the history");
                ledger.mirror = Mirror { may_expire: true, ..Mirror::default() };
            }
            let rows = fetched?.rows;
            if rows.is_empty() {
                break;
            }
            for change in rows.into_iter().map(Change::of) {
                ledger.count(format!("feed: {}", change.operation));
                match &*change.operation {
                    "commit" => ledger.mirror.commit(change.position, unfinished.split_off(0)),
                    "progress" => {
                        let former = ledger.mirror.position.replace(change.position);
                        assert!(unfinished.is_empty() && former <= Some(change.position));
                    }
                    _ => unfinished.push(change),
                }
            }
        }
        self.query("COMMIT").await.map(drop)
    }
}
