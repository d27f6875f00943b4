//! Random changes of a table whose triggers keep an audit table and a counter.
//!
//! - `journal` has one row for each change of an item. An item's rows add up to its stock, and their
//!   number is its version.
//! - `totals` has the number of items, from a statement trigger, and their stock, from a deferred one.
//! - The function `edition` returns a number that rises with each replacement.
//!
//! The audit trigger swallows every error that it can, as many real ones do.

use quorate_sql_types::Result;

use crate::client::Client;
use crate::ledger::Fate;

const ITEMS: u64 = 8;
const SCHEMA: &str = include_str!("shop.sql");
/// Each `?` becomes the ID of an item.
const CHANGES: [&str; 11] = [
    "INSERT INTO items (id, shelf, stock) VALUES (?, ? % 2, 3), (?, NULL, 4) ON CONFLICT DO NOTHING",
    "INSERT INTO items (id, stock) VALUES (?, 1) ON CONFLICT (id) DO UPDATE SET stock = items.stock + 1",
    "UPDATE items SET stock = stock + 2 WHERE id = ?",
    "UPDATE items SET stock = stock - 1 WHERE id >= ?",
    "UPDATE items SET stock = stock + 1 WHERE id IN (?, ?)",
    "DELETE FROM items WHERE id = ?",
    "MERGE INTO items USING (VALUES (?)) wanted (id) ON items.id <= wanted.id \
     WHEN MATCHED AND stock < 0 THEN DELETE WHEN MATCHED THEN UPDATE SET stock = stock + 1",
    "DELETE FROM shelves WHERE id = 0; INSERT INTO shelves VALUES (0) ON CONFLICT DO NOTHING",
    "SELECT restock(?)",
    "SELECT restock(?), restock(?)",
    "DO 'BEGIN DELETE FROM items WHERE id >= ?; RAISE ''undone''; \
     EXCEPTION WHEN raise_exception THEN NULL; END'",
];

impl Client {
    pub(crate) async fn open_shop(&mut self) -> Result<()> {
        self.query(crate::depot::TABLES).await?;
        self.query(crate::library::TABLES).await?;
        self.query(SCHEMA).await.map(drop)
    }

    pub(crate) async fn trade(&mut self) -> Result<()> {
        let mut statement = self.rng.pick(&CHANGES).to_owned();
        while statement.contains('?') {
            statement = statement.replacen('?', &self.rng.below(ITEMS).to_string(), 1);
        }
        // The session repeats such a statement by itself after a failover.
        if self.rng.chance(500) {
            return self.query(&statement).await.map(drop);
        }
        self.begin().await?;
        self.query(&statement).await?;
        if self.rng.chance(300) {
            self.pause().await;
            self.check_journal().await?;
        }
        self.commit().await
    }

    /// The procedure adds two rows, with a commit between them for odd tokens.
    pub(crate) async fn deliver(&mut self) -> Result<()> {
        let token = self.ledger.borrow().deliveries.len();
        self.ledger.borrow_mut().deliveries.push(Fate::Unknown);
        let item = self.rng.below(ITEMS);
        let result = self.query(&format!("CALL deliver({token}, {item})")).await;
        self.ledger.borrow_mut().deliveries[token] = Fate::of(&result);
        result.map(drop)
    }

    async fn check_journal(&mut self) -> Result<()> {
        assert_eq!(
            self.numbers("TABLE unexplained").await?,
            [0; 0],
            "these items differ from the journal"
        );
        Ok(())
    }

    pub(crate) async fn check_shop(&mut self) -> Result<()> {
        self.check_journal().await?;
        // Each function is a statement of its own, but a stable one must share the caller's snapshot.
        let differences = "SELECT items - item_count(), stock - total_stock() FROM totals";
        assert_eq!(self.numbers(differences).await?, [0, 0], "the totals differ from the items");

        let before = self.ledger.borrow().deliveries.clone();
        let delivered = self.numbers("SELECT token FROM deliveries").await?;
        for (fate, token) in before.into_iter().zip(0..) {
            match (fate, delivered.iter().filter(|other| **other == token).count()) {
                (Fate::Committed | Fate::Unknown, 2) | (Fate::Failed | Fate::Unknown, 0) => {}
                (Fate::Failed | Fate::Unknown, 1) if token % 2 == 1 => {}
                (_, rows) => panic!("delivery {token} is {fate:?}, and has {rows} rows"),
            }
        }
        Ok(())
    }

    pub(crate) async fn read_edition(&mut self) -> Result<i64> {
        let before = self.ledger.borrow().edition;
        let query = self.rng.pick(&["SELECT edition()", "SELECT edition() FROM totals"]);
        let edition = self.numbers(query).await?[0];
        assert!(edition >= before, "the function returns {edition} after {before}");
        self.note_edition(edition);
        Ok(edition)
    }

    pub(crate) async fn raise_edition(&mut self) -> Result<()> {
        self.query("BEGIN; LOCK generation").await?;
        let next = self.read_edition().await? + 1;
        let body = self.rng.pick(&["RETURN #", "LANGUAGE plpgsql AS 'BEGIN RETURN #; END'"]);
        let body = body.replace('#', &next.to_string());
        self.query(&format!("CREATE OR REPLACE FUNCTION edition() RETURNS int {body}")).await?;
        self.commit().await.map(|()| self.note_edition(next))
    }

    fn note_edition(&self, number: i64) {
        let edition = &mut self.ledger.borrow_mut().edition;
        *edition = number.max(*edition);
    }
}
