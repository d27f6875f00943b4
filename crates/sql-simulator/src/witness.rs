//! Checks what transactions learn before a commit that may still fail.
//!
//! These answers go wrong only in the moments after a failover or a pause. So each node has a client for
//! each of these jobs, and no DDL makes them wait.
//!
//! - `meter` has one row, whose number rises by one.
//! - `scales` has two rows, whose numbers add up to zero. The lock on the first guards both.

use quorate_sql_types::Result;

use crate::client::Client;

pub(crate) const TABLES: &str = "DROP TABLE IF EXISTS meter, scales; \
    CREATE TABLE meter (id int PRIMARY KEY, number int); INSERT INTO meter VALUES (1, 0); \
    CREATE TABLE scales (id int PRIMARY KEY, number int); INSERT INTO scales VALUES (1, 0), (2, 0)";
/// Long enough for a new leader to give the lock to a waiter.
const LONG_HOLD_MS: u64 = 1500;

impl Client {
    /// An update of an outdated row divides by zero, or returns a number that a commit has reached.
    pub(crate) async fn tick(&mut self) -> Result<()> {
        let (before, is_alone) = (self.ledger.borrow().meter, self.rng.chance(400));
        if !is_alone {
            self.query("BEGIN").await?;
        }
        let step =
            self.rng.pick(&["1", "1 / (number >= $)::int"]).replace('$', &before.to_string());
        let update =
            format!("UPDATE meter SET number = number + {step} WHERE id = 1 RETURNING number");
        let number = self.numbers(&update).await?[0];
        assert!(number > before, "an update returns {number} after a commit of {before}");
        if !is_alone {
            self.query("COMMIT").await?;
        }
        let meter = &mut self.ledger.borrow_mut().meter;
        *meter = number.max(*meter);
        Ok(())
    }

    /// Another transaction's commit beside the own write would change the sum.
    pub(crate) async fn shift(&mut self) -> Result<()> {
        self.query("BEGIN; UPDATE scales SET number = number - 1 WHERE id = 1").await?;
        if self.rng.chance(400) {
            self.service.store().node().runtime().sleep(LONG_HOLD_MS).await;
        }
        assert_eq!(self.numbers("SELECT sum(number) FROM scales").await?, [-1], "within a shift");
        self.query("UPDATE scales SET number = number + 1 WHERE id = 2; COMMIT").await.map(drop)
    }
}
