//! The work of a cluster follows what changes, and not what it stores.

use std::collections::BTreeMap;

use super::*;

const FEED: &str = "SELECT count(*) FROM quorate.feed('t, busy', progress => '1 h')";

#[derive(Debug)]
struct Work {
    messages: u64,
    entries: u64,
    /// By scans, readers of changes and collection.
    rows_read: u64,
    sent_bytes: u64,
}

impl Trial<'_> {
    fn work_of(&mut self, load: impl FnOnce(&mut Self)) -> Work {
        let counts = |trial: &Self| {
            let nodes = trial.cluster.nodes().into_iter().map(|node| {
                let node = trial.services.on(node).store().node().clone();
                let (status, stats) = (node.status(), node.transactions().stats());
                let rows_read = stats.scanned_keys + stats.examined_old_rows;
                [status.traffic.messages, status.host.proposals, rows_read, status.traffic.bytes]
            });
            nodes.fold([0; 4], |sum, node| std::array::from_fn(|place| sum[place] + node[place]))
        };
        let before = counts(self);
        load(self);
        let after = counts(self);
        let [messages, entries, rows_read, sent_bytes] =
            std::array::from_fn(|place| after[place] - before[place]);
        Work { messages, entries, rows_read, sent_bytes }
    }

    /// The most entries that one range applies during a load.
    fn entries_of_busiest_range(&mut self, load: impl FnOnce(&mut Self)) -> u64 {
        let applied = |trial: &Self| {
            let ranges = trial.services.on(NodeNumber(1)).store().node().states().all();
            BTreeMap::from_iter(
                ranges.iter().map(|range| (range.descriptor.id, range.last.index.0)),
            )
        };
        let before = applied(self);
        load(self);
        let entries =
            applied(self).into_iter().filter_map(|(id, last)| Some(last - before.get(&id)?));
        entries.max().unwrap()
    }

    /// Takes about twenty seconds.
    fn small_load(&mut self) {
        for _ in 0..4 {
            for _ in 0..10 {
                self.query(2, "UPDATE busy SET n = n + 1");
                self.cluster.run_for(SECOND / 2).unwrap();
            }
            self.query(2, "CREATE TABLE brief AS SELECT 1 n; ALTER TABLE brief ADD m int");
            self.query(2, "DROP TABLE brief");
            self.query(2, BACKUP);
        }
    }
}

/// The work of a small load with a feed, incremental backups, DDL and collection.
fn work_beside(idle_rows: u32, idle_tables: u32) -> Work {
    let mut work = None;
    let short_history = |config: &mut Config| {
        (config.history_ms, config.collection_interval_ms) = (2000, 1000);
    };
    run(Conditions::Steady(MS), short_history, |trial| {
        trial.query(1, "CREATE TABLE busy AS SELECT 0 n");
        // It comes first, since the records of a large full backup would split these tiny ranges.
        trial.query(1, BACKUP);
        trial.query(1, &TABLE.replace("(1, 60)", &format!("(1, {idle_rows})")));
        for number in 0..idle_tables {
            trial.query(1, &format!("CREATE TABLE idle{number} (id int PRIMARY KEY)"));
        }
        let is_split = format!("SELECT count(*) > {} FROM quorate.ranges", idle_rows / 9);
        trial.until(|trial| {
            trial.cluster.run_for(5 * SECOND).unwrap();
            trial.query(1, &is_split) == "t"
        });
        let feed = trial.send(3, FEED);
        // The first round collects what the set-up has left.
        trial.small_load();
        work = Some(trial.work_of(Trial::small_load));
        assert!(feed.is_running(), "{:?}", trial.answer(&feed));
    });
    work.unwrap()
}

#[test]
fn ten_times_the_idle_ranges_or_tables_add_at_most_half_of_the_work() {
    let few = work_beside(60, 10);
    for many in [work_beside(600, 10), work_beside(60, 100)] {
        let counts = |work: &Work| [work.messages, work.entries, work.rows_read];
        let mut pairs = counts(&few).into_iter().zip(counts(&many));
        println!("{few:?}, {many:?}");
        assert!(pairs.all(|(few, many)| 2 * many <= 3 * few));
    }
}

#[test]
fn ranges_drop_the_rows_beyond_a_limit_and_duplicates() {
    let one_range = |config: &mut Config| config.range_bytes_max = 1 << 30;
    run(Conditions::Steady(MS), one_range, |trial| {
        trial.query(1, "CREATE TABLE wide AS SELECT g id, g * 37 % 101 n, repeat(md5((g % 3)::text), 9) body FROM generate_series(1, 2000) g");
        trial.query(1, "ANALYZE wide");
        trial.cluster.lead_all(NodeNumber(1)).unwrap();
        for query in
            ["SELECT * FROM wide ORDER BY n DESC LIMIT 5", "SELECT DISTINCT body FROM wide"]
        {
            let [(rows, few_bytes), (all_rows, all_bytes)] = ["", "discard_at_range"].map(|rule| {
                let (text, mut rows) =
                    (format!("SET quorate.disabled_rules = '{rule}'; {query}"), String::new());
                let work = trial.work_of(|trial| rows = trial.query(2, &text));
                (rows, work.sent_bytes)
            });
            assert_eq!(rows, all_rows);
            assert!(10 * few_bytes < all_bytes, "{query}: {few_bytes} of {all_bytes} bytes");
        }
    });
}

#[test]
fn an_increment_divides_a_loaded_table_into_parts() {
    run(STEADY, short_history, |trial| {
        trial.query(1, BACKUP);
        let rows = "SELECT id, md5(id::text) body FROM generate_series(1, 2500) id";
        trial.query(1, &format!("CREATE TABLE t AS {rows}"));
        trial.until(|trial| {
            trial.cluster.run_for(SECOND).unwrap();
            trial.query(1, "SELECT count(*) > 12 FROM quorate.ranges") == "t"
        });
        let first_files = |trial: &Trial<'_>| trial.bucket.writers("-0001.data").len();
        let before = first_files(trial);
        trial.query(1, BACKUP);
        assert!(first_files(trial) - before >= 6, "{}", first_files(trial) - before);
    });
}

#[test]
fn hash_partitions_spread_the_inserts_of_ascending_keys() {
    run(STEADY, short_history, |trial| {
        trial.query(1, "CREATE TABLE plain (id int PRIMARY KEY, body text)");
        trial.query(1, "CREATE TABLE spread (LIKE plain INCLUDING ALL) PARTITION BY HASH (id)");
        for remainder in 0..4 {
            let bounds = format!("FOR VALUES WITH (MODULUS 4, REMAINDER {remainder})");
            trial.query(1, &format!("CREATE TABLE part{remainder} PARTITION OF spread {bounds}"));
        }
        let [plain, spread] = ["plain", "spread"].map(|table| {
            let rows = "SELECT id, repeat(md5(id::text), 8) FROM generate_series(1, 400) id";
            trial.query(1, &format!("INSERT INTO {table} {rows}"));
            trial.cluster.run_for(10 * SECOND).unwrap();
            trial.entries_of_busiest_range(|trial| {
                for id in 401..=440 {
                    trial.query(1, &format!("INSERT INTO {table} VALUES ({id})"));
                }
            })
        });
        assert!(plain > 30 && 2 * spread <= plain, "{spread} beside {plain}");
    });
}
