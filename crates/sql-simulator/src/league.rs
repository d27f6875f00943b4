//! Random changes of teams and players, beside DDL and concurrent index builds.
//!
//! All keys come from a few numbers, so parents and children meet all the time. Nothing but the
//! constraints keeps these tables consistent.

use quorate_sql_types::Result;

use crate::client::Client;

/// Each `?` in a statement becomes a number below this.
pub(crate) const NUMBERS: u64 = 8;

pub(crate) const TABLES: &str = "DROP TABLE IF EXISTS teams, players; \
    CREATE TABLE teams (id int PRIMARY KEY, code int UNIQUE, wins int); \
    CREATE TABLE players (id int PRIMARY KEY, \
        team int CONSTRAINT member REFERENCES teams ON DELETE CASCADE ON UPDATE CASCADE, \
        rival int REFERENCES teams (code) INITIALLY DEFERRED, \
        mentor int REFERENCES players ON DELETE SET NULL ON UPDATE CASCADE, \
        seat int UNIQUE INITIALLY DEFERRED, shirt int, tags int[]); \
    INSERT INTO teams SELECT n, n FROM generate_series(0, 5) n; \
    INSERT INTO players (id, team) SELECT id, id FROM teams";
const MOVES: [&str; 14] = [
    "INSERT INTO teams VALUES (?, ?), (?, ?) ON CONFLICT DO NOTHING",
    "INSERT INTO players (id, team, shirt, tags) VALUES (?, ?, ?, '{?, ?}')",
    "INSERT INTO players (id, team) VALUES (?, ?) ON CONFLICT (id) DO UPDATE SET team = ?",
    "INSERT INTO players (id, seat, tags) VALUES (?, ?, '{?}') ON CONFLICT (id) DO NOTHING",
    "DELETE FROM teams WHERE id = ?",
    "DELETE FROM players WHERE id = ?",
    "UPDATE teams SET id = ? WHERE code = ?",
    "UPDATE teams SET code = ? WHERE id = ?",
    "UPDATE teams SET wins = ? WHERE id >= ?",
    "UPDATE players SET id = ?, seat = ? WHERE id = ?",
    "UPDATE players SET rival = ? WHERE id IN (?, ?)",
    "UPDATE players SET mentor = ?, rival = NULL WHERE id = ?",
    "UPDATE players SET shirt = ?, tags = '{?, ?}' WHERE id = ?",
    "SAVEPOINT s; DELETE FROM players WHERE id > ?; SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK TO s",
];
const MIGRATIONS: [&str; 7] = [
    "ALTER TABLE players DROP CONSTRAINT member, ADD CONSTRAINT member FOREIGN KEY (team) \
     REFERENCES teams ON DELETE CASCADE ON UPDATE CASCADE",
    "ALTER TABLE players DROP CONSTRAINT member, ADD CONSTRAINT member FOREIGN KEY (team) \
     REFERENCES teams ON DELETE SET NULL NOT VALID",
    "ALTER TABLE players VALIDATE CONSTRAINT member",
    "ALTER TABLE teams ALTER id TYPE bigint",
    "ALTER TABLE teams ALTER id TYPE int",
    "ALTER TABLE players RENAME TO moved; REINDEX TABLE moved; ALTER TABLE moved RENAME TO players",
    "ALTER TABLE players DROP IF EXISTS twice, ADD twice int GENERATED ALWAYS AS (team * 2) STORED",
];
/// Each has the word before INDEX, a name, and a definition.
const INDEXES: [[&str; 3]; 6] = [
    ["", "by_team", "(team, shirt)"],
    ["", "by_rival", "(rival) WHERE rival IS NOT NULL"],
    ["", "by_mentor", "USING hash (mentor)"],
    ["", "by_tags", "USING gin (tags)"],
    ["UNIQUE", "by_shirt", "(shirt) INCLUDE (team)"],
    ["UNIQUE", "by_sum", "((shirt + id)) WHERE id > 1"],
];
const ORPHANS: &str = "SELECT id FROM players WHERE team NOT IN (SELECT id FROM teams) AND team >= 0 \
    OR rival NOT IN (SELECT code FROM teams) AND rival >= 0 OR mentor NOT IN (SELECT id FROM players)";

impl Client {
    pub(crate) async fn play(&mut self) -> Result<()> {
        let statement = self.next_move();
        if self.rng.chance(300) && !statement.starts_with("SAVEPOINT") {
            return self.query(&statement).await.map(drop);
        }
        self.begin().await?;
        self.query(&statement).await?;
        while self.rng.chance(400) {
            self.pause().await;
            let statement = self.next_move();
            self.query(&statement).await?;
        }
        self.commit().await
    }

    fn next_move(&mut self) -> String {
        let letters = self.rng.pick(&MOVES).chars();
        letters
            .map(|it| if it == '?' { char::from(b'0' + self.rng.below(NUMBERS) as u8) } else { it })
            .collect()
    }

    pub(crate) async fn migrate(&mut self) -> Result<()> {
        self.begin().await?;
        let migration = self.rng.pick(&MIGRATIONS);
        self.query(migration).await?;
        self.commit().await
    }

    /// A timeout can end the build in any of its states.
    pub(crate) async fn build_concurrently(&mut self) -> Result<()> {
        let [unique, name, definition] = self.rng.pick(&INDEXES);
        self.query(&format!("DROP INDEX CONCURRENTLY IF EXISTS {name}")).await?;
        let ms = if self.rng.chance(200) { self.rng.below(400) } else { 0 };
        self.query(&format!("SET statement_timeout = {ms}")).await?;
        let create = format!(
            "CREATE {unique} INDEX CONCURRENTLY IF NOT EXISTS {name} ON players {definition}"
        );
        let built = self.query(&create).await;
        self.query("RESET statement_timeout").await.and(built).map(drop)
    }

    pub(crate) async fn check_league(&mut self) -> Result<()> {
        assert_eq!(self.numbers(ORPHANS).await?, [0; 0], "these players violate a foreign key");
        Ok(())
    }

    /// Ends once the cluster has removed all abandoned indexes.
    pub(crate) async fn await_cleanup(&mut self) -> Result<()> {
        while self.numbers("SELECT count(*) FROM pg_index WHERE NOT indisvalid").await? != [0] {
            self.pause().await;
        }
        Ok(())
    }
}
