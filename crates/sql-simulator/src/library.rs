//! Books have a text that is stored in pieces, and a small column that describes it.
//!
//! Every statement keeps the two in step. So a reader notices the pieces of another version.

use quorate_sql_types::Result;

use crate::client::Client;

/// Each `?` in a statement becomes a number below this. Text 0 stays in its row, and text 2 has two pieces.
const CHOICES: u64 = 3;

pub(crate) const TABLES: &str = "DROP TABLE IF EXISTS books; \
    CREATE OR REPLACE FUNCTION prose(n int) RETURNS text IMMUTABLE RETURN repeat(md5(n::text), n % 3 * 1030); \
    CREATE TABLE books (id int PRIMARY KEY, loans int, edition int, body text); \
    INSERT INTO books VALUES (1, 0, 1, prose(1))";
const CHANGES: [&str; 8] = [
    "INSERT INTO books SELECT ?, 0, n, prose(n) FROM (VALUES (?)) v (n) \
     ON CONFLICT (id) DO UPDATE SET edition = excluded.edition, body = excluded.body",
    "UPDATE books SET edition = edition + 1, body = prose(edition + 1) WHERE id = ?",
    "UPDATE books SET loans = loans + 1 WHERE id = ?",
    "UPDATE books SET loans = loans + 1 WHERE id >= ? RETURNING (body = prose(edition))::int",
    "UPDATE books SET id = ? WHERE id = ?",
    "DELETE FROM books WHERE id = ? AND loans > 0 RETURNING (body = prose(edition))::int",
    "SELECT (body = prose(edition))::int FROM books FOR KEY SHARE",
    "DO $$ BEGIN DELETE FROM books; RAISE 'undone'; EXCEPTION WHEN raise_exception THEN END $$",
];
const READS: [&str; 2] = [
    "SELECT (body = prose(edition))::int FROM books WHERE id = ?",
    "SELECT (body = prose(edition))::int FROM books WHERE id <= ?",
];

impl Client {
    pub(crate) async fn lend_books(&mut self) -> Result<()> {
        if self.rng.chance(500) {
            self.use_books(&CHANGES).await?;
            return self.use_books(&READS).await;
        }
        self.begin().await?;
        self.use_books(&CHANGES).await?;
        self.pause().await;
        self.use_books(&CHANGES).await?;
        self.use_books(&READS).await?;
        self.commit().await
    }

    async fn use_books(&mut self, statements: &[&'static str]) -> Result<()> {
        let mut statement = self.rng.pick(statements).to_owned();
        while statement.contains('?') {
            statement = statement.replacen('?', &self.rng.below(CHOICES).to_string(), 1);
        }
        for row in self.query(&statement).await?.rows {
            assert_eq!(row[0].as_deref(), Some("1"), "a book has another text: {statement}");
        }
        Ok(())
    }
}
