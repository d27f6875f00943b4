//! The requests that backups, restores and the retention send.

use super::*;

impl Trial<'_> {
    fn requests_of(&mut self, statement: &str) -> usize {
        self.bucket.content().requests = 0;
        self.query(1, statement);
        self.bucket.content().requests
    }

    /// Adds files to the folders of the first full backups.
    fn add_ballast(&self, backups: usize, files: usize) {
        let content = &mut *self.bucket.content();
        let stems = content.files.keys().filter_map(|name| name.strip_suffix("full.manifest"));
        content
            .ballast
            .extend(stems.take(backups).map(|stem| (format!("{stem}full.files/"), files)));
        assert_eq!(content.ballast.len(), backups);
    }

    fn ballast(&self) -> usize {
        self.bucket.content().ballast.values().sum()
    }

    fn until_next_backup(&mut self) {
        let before = self.bucket.writers(".manifest").len();
        self.until(|trial| trial.bucket.writers(".manifest").len() > before);
    }
}

#[test]
fn a_million_files_in_older_backups_cost_no_request() {
    run(
        Conditions::Alone,
        |config| config.range_bytes_max = 1 << 20,
        |trial| {
            trial.query(1, "CREATE TABLE t AS SELECT 1 id");
            for _ in 0..9 {
                trial.query(1, FULL_BACKUP);
            }
            trial.add_ballast(8, 125_000);
            let restore = "SELECT quorate.restore('/b', 'postgres', 'copy')";
            let requests =
                [BACKUP, FULL_BACKUP, restore].map(|statement| trial.requests_of(statement));
            // A list of only one of those folders would take 125 requests.
            assert!(requests.iter().all(|count| *count <= 35), "{requests:?}");
        },
    );
}

#[test]
#[ignore = "slow"]
fn the_retention_outlasts_a_lock_and_a_kill_and_lets_backups_pass() {
    run(
        Conditions::Alone,
        |config| config.range_bytes_max = 1 << 20,
        |trial| {
            let first = trial.query(1, FULL_BACKUP);
            trial.query(1, FULL_BACKUP);
            trial.add_ballast(1, 12_000);
            trial.bucket.content().refuses_deletions = true;
            for (name, value) in [("keep", "1"), ("interval", "2s"), ("to", "/b")] {
                trial.set(name, value);
            }
            trial.until_next_backup();
            trial.until_next_backup();
            trial.query(1, AWAIT);
            assert_eq!(trial.ballast(), 12_000);

            trial.bucket.content().refuses_deletions = false;
            trial.until(|trial| trial.ballast() < 11_000);
            trial.until_next_backup();
            assert!(trial.ballast() > 0, "the deletions have delayed a backup");
            trial.cluster.kill(NodeNumber(1), 0);
            trial.until(|trial| trial.ballast() == 0);
            trial.until(|trial| {
                trial.bucket.content().files.keys().all(|name| !name.contains(&first))
            });
            trial.set("to", "");
        },
    );
}

/// One key cannot split, so its versions make many files without many ranges.
#[test]
#[ignore = "slow"]
fn one_table_reads_only_its_own_indexes_and_files() {
    run(
        Conditions::Alone,
        |config| config.range_bytes_max = 2 << 10,
        |trial| {
            trial.query(1, "CREATE TABLE small (n int); CREATE TABLE t AS SELECT 1 id, '' body");
            trial.query(1, BACKUP);
            trial.query(1, "INSERT INTO small VALUES (7)");
            let updates = "DO $$ BEGIN FOR n IN 1..1030 LOOP \
            UPDATE t SET body = lpad(n::text, 2100); COMMIT; END LOOP; END $$";
            trial.query(1, updates);
            let position = trial.query(1, BACKUP);
            assert_eq!(trial.bucket.writers("000002-0.index").len(), 1);

            trial.bucket.content().reads.clear();
            let restore =
                "SELECT quorate.restore_table('postgres', 'small', 'again', location => '/b')";
            let requests = trial.requests_of(restore);
            assert!(requests < 30, "{requests}");
            assert!(
                trial.bucket.content().reads.iter().all(|name| !name.ends_with("000002-0.index"))
            );
            assert_eq!(trial.query(1, "TABLE again"), "7");
            assert_eq!(trial.restored(1, &position), trial.query(1, DIGEST));
        },
    );
}
