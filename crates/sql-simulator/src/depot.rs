//! Parcels move between the partitions of a table, beside DDL on those partitions.
//!
//! No statement changes the number of parcels or their total weight, and each parcel keeps its label.
//! A writer that takes a moved row for deleted breaks the total.

use quorate_sql_types::Result;

use crate::client::Client;

/// Each `?` in a statement becomes a number below this, which serves as a parcel and as a bay.
const PARCELS: u64 = 6;

pub(crate) const TABLES: &str = "DROP TABLE IF EXISTS labels, parcels; \
    CREATE TABLE parcels (id int, bay int, weight int, PRIMARY KEY (id, bay)) PARTITION BY RANGE (bay); \
    CREATE TABLE near PARTITION OF parcels FOR VALUES FROM (0) TO (2); \
    CREATE TABLE far (weight int, bay int NOT NULL, id int NOT NULL); \
    ALTER TABLE parcels ATTACH PARTITION far FOR VALUES FROM (2) TO (4); \
    CREATE INDEX by_weight ON far (weight); \
    CREATE TABLE yard PARTITION OF parcels DEFAULT; \
    CREATE TABLE labels (id int, bay int, \
        FOREIGN KEY (id, bay) REFERENCES parcels ON UPDATE CASCADE ON DELETE CASCADE) \
        PARTITION BY LIST ((bay % 2)); \
    CREATE TABLE even PARTITION OF labels FOR VALUES IN (0); \
    CREATE TABLE odd PARTITION OF labels FOR VALUES IN (1); \
    INSERT INTO parcels SELECT n, n, 0 FROM generate_series(0, 5) n; \
    INSERT INTO labels SELECT id, bay FROM parcels";
const CHANGES: [&str; 4] = [
    "UPDATE parcels SET bay = ? WHERE id = ?",
    "UPDATE parcels SET bay = (bay + 3) % 6 WHERE bay <= ?",
    "UPDATE parcels SET weight = weight + 1 WHERE id = ?; \
     UPDATE parcels SET weight = weight - 1, bay = ? WHERE id = ?",
    "UPDATE parcels SET weight = weight + id % 2 * 2 - 1",
];
const MIGRATIONS: [&str; 3] = [
    "DROP INDEX by_weight; CREATE INDEX by_weight ON far (weight)",
    "ALTER TABLE labels DETACH PARTITION odd; ALTER TABLE labels ATTACH PARTITION odd FOR VALUES IN (1)",
    "LOCK labels; CREATE TABLE spare AS TABLE even; DROP TABLE even; \
     ALTER TABLE spare RENAME TO even; ALTER TABLE labels ATTACH PARTITION even FOR VALUES IN (0)",
];
const TOTALS: &str = "SELECT unnest(ARRAY[count(*), count(DISTINCT id), sum(weight)]) \
    FROM parcels JOIN labels USING (id, bay)";

impl Client {
    pub(crate) async fn move_parcels(&mut self) -> Result<()> {
        let choices = if self.rng.chance(100) { &MIGRATIONS[..] } else { &CHANGES };
        let mut statement = self.rng.pick(choices).to_owned();
        while statement.contains('?') {
            statement = statement.replacen('?', &self.rng.below(PARCELS).to_string(), 1);
        }
        // DDL copies the newest rows, so it runs at READ COMMITTED.
        if choices == MIGRATIONS || self.rng.chance(400) {
            self.query(&statement).await?;
        } else {
            self.begin().await?;
            self.query(&statement).await?;
            self.pause().await;
            self.commit().await?;
        }
        self.check_parcels().await
    }

    pub(crate) async fn check_parcels(&mut self) -> Result<()> {
        let count = PARCELS.cast_signed();
        assert_eq!(self.numbers(TOTALS).await?, [count, count, 0], "parcels, IDs and weight");
        Ok(())
    }
}
