//! Nodes share a backup, and die, hang or lack the location meanwhile.

use std::collections::BTreeSet;

use super::*;

impl Trial<'_> {
    /// Begins a backup on node 1, which then hangs in its first write of such a file.
    pub(super) fn stall_at(&mut self, ending: &'static str) -> Pending<Result<String>> {
        self.fault(1, Fault::Stalls(ending));
        let backup = self.send(1, BACKUP);
        self.until(|trial| trial.bucket.content().stalled.remove(&1));
        backup
    }

    fn until_data_files(&mut self, count: usize) {
        self.until(|trial| trial.bucket.writers(".data").len() >= count);
    }

    /// The data files that a restore has not read.
    fn wasted_files(&self) -> usize {
        let content = self.bucket.content();
        let names = content.writers.keys().filter(|name| name.ends_with(".data"));
        names.filter(|name| !content.reads.contains(name)).count()
    }
}

#[test]
#[ignore = "slow"]
fn all_nodes_write_and_a_kill_of_all_loses_neither_files_nor_the_snapshot() {
    run(STEADY, short_history, |trial| {
        let digest = trial.fill();
        trial.set("hold", "0");
        trial.set("rate", "64kB");
        trial.stall_at(".data");
        trial.until_data_files(5);
        assert_eq!(BTreeSet::from_iter(trial.bucket.writers(".data")), [2, 3].into());
        let progress = "SELECT node, 1 = ANY (workers), files > 2 FROM quorate.backup_progress";
        assert_eq!(trial.query(2, progress), "1|t|t");
        for node in 1..=3 {
            trial.fault(node, Fault::NoCredentials);
            trial.cluster.kill(NodeNumber(node), 0);
        }
        trial.cluster.run_for(SECOND).unwrap();
        trial.query(2, "UPDATE t SET body = ''");
        trial.cluster.run_for(8 * SECOND).unwrap();
        assert_eq!(
            trial.query(3, "SELECT phase FROM quorate.backup_progress"),
            "waiting to resume"
        );

        trial.bucket.content().faults.clear();
        let position = trial.query(2, AWAIT);
        assert_eq!(trial.restored(3, &position), digest);
        assert!(trial.wasted_files() <= 2);
        // The hold ends with the backup.
        trial.cluster.run_for(4 * SECOND).unwrap();
        let past = format!("BEGIN; SET LOCAL quorate.read_at = '{position}'; TABLE t");
        assert_eq!(trial.attempt(1, &past).unwrap_err().code.as_str(), "72000");
    });
}

#[test]
fn a_part_resumes_between_two_versions_of_a_key() {
    run(
        Conditions::Alone,
        |_| {},
        |trial| {
            trial.query(
                1,
                "CREATE TABLE t (id int PRIMARY KEY, body text); INSERT INTO t VALUES (1, '')",
            );
            trial.query(1, BACKUP);
            let states = Vec::from_iter((0..9).map(|round| {
                trial.query(1, &format!("UPDATE t SET body = repeat('{round}', 6000)"));
                [trial.query(1, "SELECT quorate.current_position()"), trial.query(1, DIGEST)]
            }));
            trial.stall_at("-0002.data");
            trial.cluster.kill(NodeNumber(1), 0);
            trial.bucket.content().faults.clear();
            trial.cluster.run_for(SECOND).unwrap();
            trial.query(1, AWAIT);
            for [position, digest] in &states {
                assert_eq!(trial.restored(1, position), *digest);
            }
            assert_eq!(trial.bucket.writers("-2-0002.data").len(), 1);
            assert_eq!(trial.bucket.writers("-0004.data").len() + trial.wasted_files(), 0);
        },
    );
}

#[test]
#[ignore = "slow"]
fn the_late_writes_of_a_deposed_node_spoil_nothing_and_its_session_gets_the_result() {
    for ending in [".data", ".manifest"] {
        run(
            STEADY,
            |_| {},
            |trial| {
                trial.query(1, "CREATE TABLE t AS SELECT 1 id, 'one' body");
                let digest = trial.query(1, DIGEST);
                let backup = trial.stall_at(ending);
                trial.cluster.isolate(NodeNumber(1), LONG);
                let position = trial.query(2, AWAIT);
                trial.bucket.content().faults.clear();
                trial.until(|trial| trial.bucket.writers(ending).contains(&1));
                trial.cluster.heal().unwrap();
                assert_eq!(trial.answer(&backup).unwrap(), position);
                assert_eq!(trial.restored(1, &position), digest);
            },
        );
    }
}

#[test]
#[ignore = "slow"]
fn nodes_without_the_location_leave_the_work_to_the_coordinator() {
    run(
        STEADY,
        |_| {},
        |trial| {
            let digest = trial.fill();
            trial.set("rate", "64kB");
            trial.fault(2, Fault::SeesNothing);
            trial.fault(3, Fault::ReadOnly);
            let position = trial.query(1, BACKUP);
            assert_eq!(BTreeSet::from_iter(trial.bucket.writers("")), [1].into());

            trial.fault(3, Fault::Stalls(".data"));
            trial.query(1, FULL_BACKUP);
            assert!(trial.bucket.content().stalled.remove(&3));

            trial.fault(3, Fault::LosesData);
            let error = trial.attempt(1, FULL_BACKUP).unwrap_err();
            assert!(error.message.ends_with("data is missing"), "{error}");
            assert_eq!(trial.restored(1, &position), digest);
        },
    );
}

#[test]
#[ignore = "slow"]
fn a_backup_in_the_directory_of_a_dead_node_yields_to_a_new_one() {
    run(
        STEADY,
        |_| {},
        |trial| {
            trial.fault(2, Fault::SeesNothing);
            trial.fault(3, Fault::ReadOnly);
            trial.query(3, "SELECT");
            trial.stall_at(".data");
            let waiting = trial.send(3, AWAIT);
            trial.cluster.run_for(SECOND).unwrap();
            trial.cluster.kill(NodeNumber(1), LONG);
            trial.query(2, BACKUP);
            let error = trial.answer(&waiting).unwrap_err();
            assert!(error.message.ends_with("no running node can use that location"), "{error}");
        },
    );
}

#[test]
fn a_canceled_backup_does_not_resume_and_the_next_one_removes_its_files() {
    run(
        Conditions::Alone,
        |_| {},
        |trial| {
            assert_eq!(trial.query(1, "SELECT quorate.cancel_backup()"), "f");
            assert_eq!(trial.attempt(1, AWAIT).unwrap_err().message, "no backup is running");
            let backup = trial.stall_at(".data");
            assert_eq!(trial.query(1, "SELECT quorate.cancel_backup()"), "t");
            assert_eq!(trial.answer(&backup).unwrap_err().code.as_str(), "57014");
            assert_eq!(trial.query(1, "TABLE quorate.backup_progress"), "");
            trial.bucket.content().faults.clear();
            let position = trial.query(1, BACKUP);
            assert!(trial.bucket.content().files.keys().all(|name| name.contains(&position)));
        },
    );
}

#[test]
fn a_waiting_backup_uses_the_keys_that_are_set_at_its_turn() {
    run(
        Conditions::Alone,
        |_| {},
        |trial| {
            trial.query(1, "SELECT");
            trial.stall_at(".data");
            let waiting = trial.send(1, BACKUP);
            trial.cluster.run_for(SECOND).unwrap();
            trial.set(
                "recipients",
                "age1l58vn5f7mf7zy7gmgn4htjv5kl9k8s6lf9d5zg5sjsldct5sh54q6srewp",
            );
            trial.bucket.content().faults.clear();
            trial.answer(&waiting).unwrap();
            // Other keys begin another chain.
            assert_eq!(trial.bucket.writers("full.manifest").len(), 2);
        },
    );
}

#[test]
#[ignore = "slow"]
fn the_only_node_with_the_location_resumes_a_backup_twice() {
    run(
        STEADY,
        |_| {},
        |trial| {
            let is_orphan = |trial: &mut Trial<'_>| {
                trial.cluster.run_for(5 * SECOND).unwrap();
                trial.query(2, "SELECT phase FROM quorate.backup_progress") == "waiting to resume"
            };
            trial.fault(2, Fault::NoCredentials);
            trial.fault(3, Fault::NoCredentials);
            trial.query(1, "CREATE TABLE t AS SELECT 1 id, 'one' body");
            trial.stall_at(".data");
            trial.cluster.kill(NodeNumber(1), 0);
            // Each coordinator writes a marker.
            trial.until(|trial| trial.bucket.writers(".marker").len() > 1);
            assert!(!is_orphan(trial));
            trial.cluster.isolate(NodeNumber(1), LONG);
            trial.until(is_orphan);
            trial.cluster.heal().unwrap();
            trial.bucket.content().faults.remove(&1);
            let position = trial.query(2, AWAIT);
            assert_eq!(trial.restored(1, &position), trial.query(1, DIGEST));
        },
    );
}
