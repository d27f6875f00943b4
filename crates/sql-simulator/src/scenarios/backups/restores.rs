//! Nodes share a restore, and die, hang or lack the location meanwhile.

use std::collections::BTreeSet;

use quorate_sql_schema::StorageId;
use quorate_sql_store::transfer;

use super::*;

/// At the lowest rate, its restore takes about nine seconds.
const LARGE_TABLE: &str = "CREATE TABLE t AS \
    SELECT id, repeat(md5(id::text), 60) body FROM generate_series(1, 300) id";
const RESTORE: &str = "SELECT quorate.restore('/b', 'postgres', 'copy')";
const PHASE: &str = "SELECT phase FROM quorate.backup_progress";
const COPIES: &str = "SELECT count(*) FROM pg_database WHERE datname = 'copy'";
/// The data outside of tables. It includes the rows of an unfinished restore.
const STORED: &str = "SELECT sum(bytes) FROM quorate.ranges WHERE table_name IS NULL";
/// Far less than the rows of ten files.
const BOOKKEEPING_BYTES_MAX: u64 = 30_000;

/// The full backup of the large table.
struct Backup {
    digest: String,
    files: usize,
    /// The result of [`STORED`] before any restore.
    stored_bytes: u64,
}

impl Trial<'_> {
    fn back_up_large_table(&mut self) -> Backup {
        self.query(1, LARGE_TABLE);
        self.query(1, BACKUP);
        self.set("rate", "64kB");
        let (digest, files) = (self.query(1, DIGEST), self.bucket.writers(".data").len());
        assert!(files > 30, "{files}");
        Backup { digest, files, stored_bytes: self.number(STORED) }
    }

    fn number(&mut self, query: &str) -> u64 {
        self.query(1, query).parse().unwrap_or(0)
    }

    /// Begins a restore on node 1, and waits until it has loaded ten files.
    fn begin_restore(&mut self, command: &str) -> Pending<Result<String>> {
        let restore = self.send(1, command);
        self.until(|trial| {
            trial.cluster.run_for(100 * MS).unwrap();
            trial.number("SELECT files FROM quorate.backup_progress") >= 10
        });
        restore
    }

    /// Kills all nodes during a restore.
    fn interrupt_restore(&mut self, command: &str) {
        self.begin_restore(command);
        for node in self.cluster.nodes() {
            self.cluster.kill(node, 0);
        }
        self.until_interrupted(1);
    }

    fn until_interrupted(&mut self, node: u32) {
        self.until(|trial| {
            trial.cluster.run_for(SECOND).unwrap();
            trial.query(node, PHASE) == "interrupted"
        });
        let is_partial = "SELECT bytes_done < bytes_total FROM quorate.backup_progress";
        assert_eq!(self.query(node, is_partial), "t");
        assert_eq!(self.query(node, COPIES), "0");
    }

    /// The nodes of the reads of data files since the last call.
    fn take_readers(&self) -> Vec<u32> {
        std::mem::take(&mut self.bucket.content().data_readers)
    }

    #[track_caller]
    fn until_stored_at_most(&mut self, bytes: u64) {
        self.until(|trial| {
            trial.cluster.run_for(SECOND).unwrap();
            trial.number(STORED) <= bytes + BOOKKEEPING_BYTES_MAX
        });
    }

    fn until_hung(&mut self, node: u32) {
        self.until(|trial| trial.bucket.content().hung.contains(&node));
    }
}

#[test]
fn all_nodes_load_and_together_keep_the_rate() {
    run(STEADY, short_history, |trial| {
        let backup = trial.back_up_large_table();
        let began = trial.cluster.now();
        let restore = trial.begin_restore(RESTORE);
        let workers = "SELECT node, phase, workers FROM quorate.backup_progress";
        trial.until(|trial| trial.query(2, workers) == "1|loading|{1,2,3}");
        assert_eq!(trial.query(2, COPIES), "0");
        trial.answer(&restore).unwrap();
        assert!(trial.cluster.now() - began > 300 * 1920 * SECOND / (64 << 10));
        assert_eq!(trial.query_in(3, "copy", DIGEST), backup.digest);
        // One read for the descriptors. Each file is verified once, and loaded once.
        let readers = trial.take_readers();
        assert!(readers.len() <= 2 * backup.files + 1, "{readers:?}");
        for helper in [2, 3] {
            assert!(readers.iter().filter(|node| **node == helper).count() > backup.files / 6);
        }
    });
}

#[test]
#[ignore = "slow"]
fn the_death_of_a_worker_costs_only_its_file() {
    run(STEADY, short_history, |trial| {
        let backup = trial.back_up_large_table();
        let restore = trial.begin_restore(RESTORE);
        // It has then finished a file, and has just read another.
        trial.until(|trial| {
            trial.bucket.content().data_readers.iter().filter(|node| **node == 2).count() > 1
        });
        trial.cluster.kill(NodeNumber(2), LONG);
        trial.answer(&restore).unwrap();
        assert_eq!(trial.query_in(3, "copy", DIGEST), backup.digest);
        assert!(trial.take_readers().len() <= 2 * backup.files + 2);
    });
}

#[test]
#[ignore = "slow"]
fn another_node_continues_after_the_death_of_the_coordinator() {
    run(STEADY, short_history, |trial| {
        let backup = trial.back_up_large_table();
        trial.begin_restore(RESTORE);
        // The others would load all the rest before the cluster gives the job up.
        trial.fault(2, Fault::SeesNothing);
        trial.fault(3, Fault::SeesNothing);
        trial.cluster.kill(NodeNumber(1), LONG);
        trial.until_interrupted(2);
        trial.bucket.content().faults.clear();
        trial.query(2, RESTORE);
        assert_eq!(trial.query_in(3, "copy", DIGEST), backup.digest);
        // The second command reads the descriptors again, and the dead node's file.
        assert!(trial.take_readers().len() <= 2 * backup.files + 3);
    });
}

#[test]
#[ignore = "slow"]
fn a_restore_continues_after_a_kill_of_all_and_a_backup_meanwhile_has_its_rows() {
    run(STEADY, short_history, |trial| {
        // Its counter is in the first file, and is no loaded row.
        trial.query(1, "CREATE SEQUENCE s; SELECT setval('s', 5000)");
        let backup = trial.back_up_large_table();
        let position = trial.query(1, AWAIT);
        let command = format!("SELECT quorate.restore('/b', 'postgres', 'copy', '{position}')");
        trial.interrupt_restore(&command);
        trial.set("rate", "1GB");
        trial.query(2, FULL_BACKUP);
        trial.query(3, &command);
        assert_eq!(trial.query_in(3, "copy", DIGEST), backup.digest);
        assert!(trial.take_readers().len() <= 2 * backup.files + 5);

        trial.query(1, BACKUP);
        trial.query(1, "SELECT quorate.restore('/b', 'copy', 'third')");
        assert_eq!(trial.query_in(1, "third", DIGEST), backup.digest);
        assert_eq!(trial.query_in(1, "third", "SELECT nextval('s') > 5000"), "t");
    });
}

#[test]
#[ignore = "slow"]
fn a_long_loss_of_the_quorum_fails_the_command_but_keeps_the_rows() {
    run(STEADY, short_history, |trial| {
        let backup = trial.back_up_large_table();
        let restore = trial.begin_restore(RESTORE);
        trial.cluster.kill(NodeNumber(2), LONG);
        trial.cluster.kill(NodeNumber(3), LONG);
        let error = trial.answer(&restore).unwrap_err();
        assert!(format!("{error:?}").contains("Repeat the command to continue"), "{error:?}");
        trial.cluster.heal().unwrap();
        trial.until_interrupted(1);
        trial.query(1, RESTORE);
        assert_eq!(trial.query_in(3, "copy", DIGEST), backup.digest);
        assert!(trial.take_readers().len() <= 2 * backup.files + 5);
    });
}

#[test]
fn a_repeated_command_continues_to_a_newer_backup() {
    run(Conditions::Alone, short_history, |trial| {
        let backup = trial.back_up_large_table();
        trial.interrupt_restore(RESTORE);
        trial.query(1, "DELETE FROM t WHERE id < 5; UPDATE t SET body = '' WHERE id % 50 = 0");
        trial.query(1, BACKUP);
        // Neither a dry run nor a refused command discards the rows.
        trial.attempt(1, "SELECT quorate.restore('/b', 'postgres')").unwrap_err();
        trial.query(1, "SELECT quorate.restore('/b', 'postgres', 'copy', dry_run => true)");
        trial.bucket.content().reads.clear();
        trial.query(1, RESTORE);
        assert_eq!(trial.query_in(1, "copy", DIGEST), trial.query(1, DIGEST));
        let reads = std::mem::take(&mut trial.bucket.content().reads);
        let rows = reads.iter().filter(|name| name.contains("full.") && name.ends_with(".data"));
        // One read is for the descriptors.
        assert!(rows.count() <= backup.files - 10 + 1, "{reads:?}");
    });
}

#[test]
#[ignore = "slow"]
fn a_restore_that_stopped_in_an_increment_gives_the_moment_of_the_next_command() {
    run(Conditions::Alone, short_history, |trial| {
        trial.query(1, "CREATE TABLE t AS SELECT id, '' body FROM generate_series(1, 60) id");
        trial.query(1, BACKUP);
        let states = Vec::from_iter((0..3).map(|round| {
            trial.query(1, &format!("UPDATE t SET body = repeat('{round}', 3000)"));
            trial.query(1, &format!("DELETE FROM t WHERE id % 10 = {round}"));
            [trial.query(1, "SELECT quorate.current_position()"), trial.query(1, DIGEST)]
        }));
        trial.query(1, BACKUP);
        trial.set("rate", "64kB");
        let command = |at| format!("SELECT quorate.restore('/b', 'postgres', 'copy', '{at}')");
        for [position, digest] in &states {
            trial.interrupt_restore(&command(&states[1][0]));
            trial.query(1, &command(position));
            assert_eq!(trial.query_in(1, "copy", DIGEST), *digest);
            trial.query(1, "DROP DATABASE copy");
        }
    });
}

#[test]
#[ignore = "slow"]
fn the_late_commit_of_a_deposed_worker_changes_nothing() {
    run(STEADY, short_history, |trial| {
        trial.back_up_large_table();
        trial.query(1, "UPDATE t SET body = 'new'");
        trial.query(1, BACKUP);
        trial.fault(2, Fault::Hangs);
        let restore = trial.send(1, RESTORE);
        trial.until_hung(2);
        // It gets its file only now, and keeps trying to commit.
        trial.cluster.isolate(NodeNumber(2), LONG);
        trial.bucket.content().faults.clear();
        trial.answer(&restore).unwrap();
        trial.cluster.heal().unwrap();
        trial.cluster.run_for(10 * SECOND).unwrap();
        assert_eq!(trial.query_in(1, "copy", DIGEST), trial.query(1, DIGEST));
    });
}

#[test]
#[ignore = "slow"]
fn nodes_without_the_location_leave_the_files_to_the_coordinator() {
    run(STEADY, short_history, |trial| {
        let backup = trial.back_up_large_table();
        trial.fault(2, Fault::SeesNothing);
        trial.fault(3, Fault::Hangs);
        let restore = trial.send(1, RESTORE);
        trial.until_hung(3);
        trial.answer(&restore).unwrap();
        assert_eq!(trial.query_in(2, "copy", DIGEST), backup.digest);
        assert_eq!(BTreeSet::from_iter(trial.take_readers()), [1].into());
    });
}

#[test]
#[ignore = "slow"]
fn the_rows_of_a_restore_that_is_not_continued_are_erased() {
    run(Conditions::Alone, short_history, |trial| {
        trial.query(1, "CREATE TABLE small AS SELECT 7 n");
        let backup = trial.back_up_large_table();
        trial.interrupt_restore(RESTORE);
        trial.cluster.run_for(30 * SECOND).unwrap();
        assert!(trial.number(STORED) > backup.stored_bytes + BOOKKEEPING_BYTES_MAX);
        trial.set("hold", "0");
        trial.until_stored_at_most(backup.stored_bytes);
        assert_eq!(trial.query(1, PHASE), "");

        // Another restore takes its place.
        trial.set("hold", "1h");
        trial.interrupt_restore(RESTORE);
        trial.query(1, "SELECT quorate.restore_table('postgres', 'small', 'u', location => '/b')");
        assert_eq!(trial.query(1, "TABLE u"), "7");
        trial.until(|trial| trial.query(1, PHASE).is_empty());
        trial.set("hold", "0");
        trial.until_stored_at_most(backup.stored_bytes);

        // A command that is canceled keeps nothing.
        trial.set("hold", "1h");
        let restore = trial.begin_restore(RESTORE);
        let others = "FROM pg_stat_activity WHERE pid <> pg_backend_pid()";
        trial.query(1, &format!("SELECT pg_cancel_backend(pid) {others}"));
        assert_eq!(trial.answer(&restore).unwrap_err().code.as_str(), "57014");
        trial.until(|trial| trial.query(1, PHASE).is_empty());
        trial.set("hold", "0");
        trial.until_stored_at_most(backup.stored_bytes);
    });
}

#[test]
fn the_rows_of_a_restore_that_died_below_level_3_are_erased() {
    // One restore of node 1, in the phase `Loading`, whose job owns the storages 20000..20001.
    const LEDGER: &[u8] =
        b"\x01\x01\x07\x01\x01\x07\x02/b\x07\x04\0\0\x01\xa0\x9c\x01\xa1\x9c\x01\0\0\0\0";
    run(Conditions::Alone, short_history, |trial| {
        trial.query(1, "SELECT");
        let node = trial.services.on(NodeNumber(1)).store().node().clone();
        let erased = trial.cluster.spawn(NodeNumber(1), async move {
            let key = [&transfer::storage_span(StorageId(20_000)).start[..], b"row"].concat();
            node.transactions().put(key.clone(), "value").await.unwrap();
            node.transactions().put(transfer::ledger_key(), LEDGER).await.unwrap();
            while node.transactions().get(key.clone()).await.unwrap().is_some() {
                node.runtime().sleep(1000).await;
            }
        });
        trial.until(|_| !erased.is_running());
        assert_eq!(trial.query(1, PHASE), "");
    });
}

#[test]
fn a_location_that_vanishes_keeps_the_rows() {
    run(Conditions::Alone, short_history, |trial| {
        let backup = trial.back_up_large_table();
        let restore = trial.begin_restore(RESTORE);
        trial.fault(1, Fault::SeesNothing);
        let error = trial.answer(&restore).unwrap_err();
        assert!(format!("{error:?}").contains("Repeat the command to continue"), "{error:?}");
        trial.bucket.content().faults.clear();
        trial.until_interrupted(1);
        trial.query(1, RESTORE);
        assert_eq!(trial.query_in(1, "copy", DIGEST), backup.digest);
    });
}
