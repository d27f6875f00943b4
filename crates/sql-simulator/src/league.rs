//! Random changes of teams and players, beside DDL and concurrent index builds.
//!
//! Most changes concern the first team, so new children keep meeting a parent that disappears. No key
//! returns, so an orphan would stay one.

use quorate_sql_types::Result;

use crate::audit::check_indexes;
use crate::client::Client;

/// Each `?` in a statement becomes a number below this. `#` becomes a new key, and `@` the ID of
/// the first team.
pub(crate) const NUMBERS: u64 = 5;

pub(crate) const TABLES: &str = "DROP TABLE IF EXISTS teams, players; \
    CREATE TABLE teams (id int PRIMARY KEY, code int UNIQUE, wins int); \
    CREATE TABLE players (id int PRIMARY KEY, \
        team int CONSTRAINT member REFERENCES teams ON DELETE CASCADE ON UPDATE CASCADE, \
        rival int REFERENCES teams (code) INITIALLY DEFERRED, \
        mentor int REFERENCES players ON DELETE SET NULL ON UPDATE CASCADE, \
        seat int UNIQUE INITIALLY DEFERRED, shirt int, tags int[]); \
    INSERT INTO teams SELECT n, n FROM generate_series(0, 3) n; \
    INSERT INTO players (id, team) SELECT id, id FROM teams";
/// With their weights.
const MOVES: [(&str, usize); 11] = [
    ("INSERT INTO players (id, team, shirt, tags) VALUES (#, @, # % 50, '{?, ?}')", 6),
    ("INSERT INTO players (id, rival, seat) SELECT #, min(code), ? FROM teams", 1),
    ("INSERT INTO players (id, team, mentor) SELECT #, @, max(id) FROM players", 1),
    ("DELETE FROM teams WHERE id = @; INSERT INTO teams VALUES (#, #)", 3),
    ("UPDATE teams SET id = # WHERE id = @", 2),
    ("UPDATE teams SET code = # WHERE code = (SELECT min(code) FROM teams)", 1),
    ("UPDATE teams SET wins = # WHERE id = @", 1),
    ("DELETE FROM players WHERE seat >= 0 OR id % 9 = ?", 2),
    ("UPDATE players SET id = # WHERE id = (SELECT min(id) FROM players)", 1),
    ("UPDATE players SET shirt = (id + #) % 50, tags = '{?, ?}' WHERE id % 5 = ?", 4),
    (
        "SAVEPOINT s; DELETE FROM teams WHERE id = @; SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK TO s",
        1,
    ),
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
    ["", "by_digit", "USING hash ((shirt % 5))"],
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
        if self.rng.chance(500) {
            // This takes a snapshot, which the pause makes old.
            self.check_league().await?;
            self.pause().await;
        }
        self.query(&statement).await?;
        self.pause().await;
        while self.rng.chance(300) {
            let statement = self.next_move();
            self.query(&statement).await?;
        }
        self.commit().await
    }

    fn next_move(&mut self) -> String {
        self.ledger.borrow_mut().moves += 1;
        let key = (NUMBERS + self.ledger.borrow().moves).to_string();
        let statement =
            self.rng.pick(&MOVES.map(|(statement, weight)| vec![statement; weight]).concat());
        let statement = statement.replace('#', &key).replace('@', "(SELECT min(id) FROM teams)");
        let letters = statement.chars();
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
        self.query("RESET statement_timeout").await.and(built)?;
        check_indexes(&self.service).await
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
