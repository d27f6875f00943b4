//! A cluster and its clone use one location.
//!
//! The simulator is deterministic, so two runs with the same beginning are two clusters with the
//! same ID and the same past. Neither has any evidence of a copy.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::bucket::OTHER_CLUSTER;
use super::*;

const ROW: &str = "CREATE TABLE t AS SELECT 1 id, 'shared' body";
const RESTORE: &str = "SELECT quorate.restore('/b', 'postgres', 'copy')";

/// The names and contents of the files at the location.
type Stored = BTreeMap<String, Bytes>;

impl Trial<'_> {
    fn stored(&self) -> Stored {
        self.bucket.content().files.clone()
    }

    /// Shows this cluster the files of the other one. A write to one of their names then panics.
    fn meet(&self, others: &Stored) {
        let mut content = self.bucket.content();
        content.writers.extend(others.keys().map(|name| (name.clone(), OTHER_CLUSTER)));
        content.files.extend(others.clone());
    }

    /// The numbers of all series at the location.
    pub(super) fn series(&self) -> BTreeSet<u32> {
        let number = |name: &String| name.split('-').nth(3).unwrap().parse().unwrap();
        self.bucket.content().files.keys().map(number).collect()
    }

    /// Runs the schedule with the shortest retention, until it has had the chance to delete.
    fn run_schedule(&mut self) {
        let before = self.bucket.writers("full.manifest").len();
        for (name, value) in [("keep", "1"), ("interval", "1s"), ("full_interval", "1s")] {
            self.set(name, value);
        }
        self.set("to", "/b");
        self.until(|trial| trial.bucket.writers("full.manifest").len() >= before + 3);
        self.set("to", "");
        self.until(|trial| trial.query(1, "TABLE quorate.backup_progress").is_empty());
    }

    fn restart(&mut self) {
        self.cluster.kill(NodeNumber(1), 0);
        self.cluster.run_for(SECOND).unwrap();
    }

    /// Runs the schedule with its present settings for two backups, and their deletions.
    fn run_two_rounds(&mut self) {
        let before = self.bucket.writers(".manifest").len();
        self.set("to", "/b");
        self.until(|trial| trial.bucket.writers(".manifest").len() >= before + 3);
        self.set("to", "");
        self.until(|trial| trial.query(1, "TABLE quorate.backup_progress").is_empty());
    }

    /// The files of the finished backups.
    fn backups(&self) -> Stored {
        let (mut files, stored) = (self.stored(), self.stored());
        let is_finished = |stem: &str| stored.contains_key(&format!("{stem}.manifest"));
        files.retain(|name, _| name.split('.').next().is_some_and(is_finished));
        files
    }

    /// Checks that these backups outlast the shortest retention, until an operator deletes such notes.
    #[track_caller]
    fn assert_keeps_until_released(&mut self, backups: &Stored, note: &str) {
        self.run_schedule();
        self.assert_keeps(backups);
        self.bucket.content().files.retain(|name, _| !name.contains(note));
        self.run_schedule();
        assert!(backups.keys().all(|name| !self.stored().contains_key(name)), "some never expire");
    }

    /// Lets the interrupted backup continue up to its first data file.
    fn resume_until_data(&mut self) -> Pending<Result<String>> {
        self.cluster.run_for(3 * SECOND).unwrap();
        self.fault(1, Fault::Stalls(".data"));
        self.bucket.content().stalled.clear();
        self.until(|trial| trial.bucket.content().stalled.remove(&1));
        let backup = self.send(1, AWAIT);
        self.cluster.run_for(SECOND).unwrap();
        backup
    }

    #[track_caller]
    fn assert_restores_the_row(&mut self) {
        self.query(1, RESTORE);
        assert_eq!(self.query_in(1, "copy", "SELECT body FROM t"), "shared");
    }

    #[track_caller]
    fn assert_keeps(&self, others: &Stored) {
        let stored = self.stored();
        for (name, content) in others {
            assert!(stored.get(name) == Some(content), "{name} was deleted or replaced");
        }
    }
}

/// Runs the original and then its clone, each after the shared past. The clone receives the files
/// that the original has left.
fn twins(
    shared: impl Fn(&mut Trial<'_>),
    original: impl FnOnce(&mut Trial<'_>),
    clone: impl FnOnce(&mut Trial<'_>, &Stored),
) {
    let mut stored = Stored::new();
    run(
        Conditions::Alone,
        |_| {},
        |trial| {
            shared(trial);
            original(trial);
            stored = trial.stored();
        },
    );
    run(
        Conditions::Alone,
        |_| {},
        |trial| {
            shared(trial);
            // The positions of its own backups must differ from the original's.
            trial.cluster.run_for(SECOND / 2).unwrap();
            clone(trial, &stored);
        },
    );
}

fn back_up_a_row(trial: &mut Trial<'_>) {
    trial.query(1, ROW);
    trial.query(1, BACKUP);
}

fn back_up_a_change(trial: &mut Trial<'_>) {
    trial.query(1, "UPDATE t SET body = 'original'");
    trial.query(1, BACKUP);
}

#[test]
fn a_clone_begins_its_own_series_and_expires_only_that() {
    let before_any_backup: fn(&mut Trial<'_>) = |trial| drop(trial.query(1, ROW));
    for shared in [before_any_backup, back_up_a_row] {
        twins(shared, back_up_a_change, |trial, of_original| {
            trial.meet(of_original);
            trial.query(1, "UPDATE t SET body = 'clone'");
            trial.run_schedule();
            trial.assert_keeps(of_original);
            assert_eq!(trial.series(), [1, 2001].into());
            assert!(trial.stored().len() < trial.bucket.writers("").len(), "nothing has expired");
            trial.query(1, RESTORE);
            assert_eq!(trial.query_in(1, "copy", "SELECT body FROM t"), "clone");
        });
    }
}

#[test]
fn a_restore_does_not_take_the_backup_of_a_clone_for_its_own() {
    twins(back_up_a_row, back_up_a_change, |trial, of_original| {
        trial.meet(of_original);
        let error = trial.attempt(1, RESTORE).unwrap_err();
        assert!(error.message.contains("this cluster has not written"), "{error}");
        // It has left the series, but has written its own only to another location.
        trial.query(1, BACKUP);
        trial.bucket.content().files.retain(|name, _| of_original.contains_key(name));
        let error = trial.attempt(1, RESTORE).unwrap_err();
        assert!(error.message.contains("this cluster has not written"), "{error}");
    });
}

/// Both schedules are due at the same time, so both clusters first list a location without news.
#[test]
fn of_two_backups_that_begin_together_only_one_continues_the_series() {
    twins(back_up_a_row, back_up_a_change, |trial, of_original| {
        // The original has not yet sealed its incremental backup.
        let of_original = &mut of_original.clone();
        of_original.retain(|name, _| !(name.contains("-on-") && name.ends_with(".manifest")));
        let backup = trial.stall_at(".marker");
        trial.meet(of_original);
        trial.bucket.content().faults.clear();
        let position = trial.answer(&backup).unwrap();
        trial.assert_keeps(of_original);
        let mut own = trial.stored();
        own.retain(|name, _| !of_original.contains_key(name));
        let split = own.pop_first().unwrap().0;
        assert!(split.contains("-1-split-"), "{split}");
        assert!(own.keys().all(|name| name.contains("-2001-") && name.contains(&position)));
    });
}

#[test]
fn a_backup_of_a_clone_that_arrives_late_stops_the_retention() {
    twins(back_up_a_row, back_up_a_change, |trial, of_original| {
        trial.fault(1, Fault::Stalls("full.manifest"));
        for (name, value) in [("keep", "1"), ("interval", "1s"), ("full_interval", "1s")] {
            trial.set(name, value);
        }
        trial.set("to", "/b");
        trial.until(|trial| trial.bucket.content().stalled.remove(&1));
        trial.meet(of_original);
        trial.bucket.content().faults.clear();
        trial.run_schedule();
        trial.assert_keeps(of_original);
    });
}

/// The first cluster to back up keeps the series, and may well be the clone.
#[test]
fn the_backups_from_before_a_split_stay_until_an_operator_releases_them() {
    let mut after_split = Stored::new();
    twins(back_up_a_row, back_up_a_change, |trial, of_keeper| {
        trial.meet(of_keeper);
        trial.query(1, BACKUP);
        after_split = trial.stored();
    });
    run(
        Conditions::Alone,
        |_| {},
        |trial| {
            back_up_a_row(trial);
            let shared = trial.backups();
            back_up_a_change(trial);
            trial.meet(&after_split);
            trial.assert_keeps_until_released(&shared, "-split-");
            assert_eq!(trial.series(), [1, 2001].into());
        },
    );
}

/// The cluster's series is the same at all locations, also where it has not met the clone.
#[test]
fn a_cluster_notes_its_split_at_each_location_that_it_returns_to() {
    let back_up_twice = |trial: &mut Trial<'_>| {
        trial.query(1, "SELECT quorate.backup('/other')");
        back_up_a_row(trial);
    };
    twins(back_up_twice, back_up_a_change, |trial, of_keeper| {
        let without_keeper = trial.stored();
        trial.meet(of_keeper);
        trial.query(1, BACKUP);
        // The simulator has only one bucket, which now stands for the other location.
        trial.bucket.content().files = without_keeper;
        trial.query(1, "SELECT quorate.backup('/other')");
        assert!(trial.stored().keys().any(|name| name.contains("-1-split-")));
    });
}

/// A clone has the inputs of a restart, so this protects an original that has not noticed it yet.
#[test]
fn after_a_restart_a_shorter_retention_spares_the_earlier_backups() {
    run(
        Conditions::Alone,
        |_| {},
        |trial| {
            trial.set("interval", "1s");
            trial.run_two_rounds();
            let earlier = trial.backups();
            trial.restart();
            trial.assert_keeps_until_released(&earlier, "-keep-");
        },
    );
}

#[test]
fn after_a_restart_the_first_schedule_spares_the_manual_backups() {
    run(
        Conditions::Alone,
        |_| {},
        |trial| {
            back_up_a_row(trial);
            let manual = trial.backups();
            trial.restart();
            trial.assert_keeps_until_released(&manual, "-keep-");
        },
    );
}

#[test]
fn after_a_shorter_retention_the_earlier_backups_and_their_note_expire() {
    run(
        Conditions::Alone,
        |_| {},
        |trial| {
            for (name, value) in [("keep", "30"), ("interval", "1s"), ("full_interval", "1s")] {
                trial.set(name, value);
            }
            trial.run_two_rounds();
            let (earlier, with_note) = (trial.backups(), trial.stored());
            trial.restart();
            trial.run_schedule();
            trial.assert_keeps(&earlier);
            trial.cluster.run_for(30 * SECOND).unwrap();
            trial.run_schedule();
            assert!(with_note.keys().all(|name| !trial.stored().contains_key(name)));
        },
    );
}

#[test]
fn after_a_restart_further_full_backups_displace_no_earlier_chain() {
    run(
        Conditions::Alone,
        |_| {},
        |trial| {
            trial.set("keep", "1");
            trial.set("interval", "1s");
            trial.run_two_rounds();
            let earlier = trial.backups();
            trial.restart();
            trial.query(1, FULL_BACKUP);
            trial.run_two_rounds();
            trial.assert_keeps(&earlier);
            trial.assert_keeps_until_released(&earlier, "-keep-");
        },
    );
}

#[test]
fn without_a_restart_a_shorter_retention_applies_at_once() {
    run(
        Conditions::Alone,
        |_| {},
        |trial| {
            trial.set("interval", "1s");
            trial.run_two_rounds();
            let earlier = trial.stored();
            trial.run_schedule();
            assert!(earlier.keys().all(|name| !trial.stored().contains_key(name)));
        },
    );
}

/// The machine is cloned during a backup, so both clusters have the same run.
fn interrupt_a_backup(trial: &mut Trial<'_>) {
    trial.query(1, ROW);
    trial.stall_at(".data");
    trial.fault(1, Fault::NoCredentials);
    trial.restart();
}

fn finish(trial: &mut Trial<'_>) {
    trial.bucket.content().faults.clear();
    trial.query(1, AWAIT);
}

/// The clone resumes the backup before the original has got further.
#[test]
fn of_two_continuations_the_second_leaves_the_backup_of_the_first_intact() {
    for file_key in [None, Some(1)] {
        twins(interrupt_a_backup, finish, |trial, of_original| {
            trial.bucket.content().file_key = file_key;
            let backup = trial.resume_until_data();
            trial.meet(of_original);
            trial.bucket.content().faults.clear();
            let error = trial.answer(&backup).unwrap_err();
            assert!(error.message.contains("has continued the same backup"), "{error}");
            trial.assert_keeps(of_original);
            assert_eq!(trial.bucket.writers(".manifest"), [OTHER_CLUSTER]);
            trial.assert_restores_the_row();
            trial.query(1, BACKUP);
            trial.assert_keeps(of_original);
            assert_eq!(trial.series(), [1, 2001].into());
        });
    }
}

#[test]
fn the_files_of_another_continuation_do_not_get_into_a_backup() {
    twins(interrupt_a_backup, finish, |trial, of_original| {
        trial.bucket.content().file_key = Some(1);
        let backup = trial.resume_until_data();
        trial.fault(1, Fault::Stalls(".manifest"));
        trial.until(|trial| !trial.bucket.writers(".index").is_empty());
        let mut late = of_original.clone();
        late.retain(|name, _| name.ends_with(".data") || name.ends_with(".index"));
        trial.meet(&late);
        trial.bucket.content().faults.clear();
        trial.answer(&backup).unwrap();
        trial.assert_restores_the_row();
    });
}

#[test]
fn a_continuation_that_fails_does_not_discard_the_backup_of_the_other() {
    twins(interrupt_a_backup, finish, |trial, of_original| {
        let backup = trial.resume_until_data();
        trial.meet(of_original);
        trial.fault(1, Fault::ReadOnly);
        trial.answer(&backup).unwrap_err();
        trial.cluster.run_for(SECOND).unwrap();
        trial.assert_keeps(of_original);
    });
}

#[test]
fn a_canceled_backup_stays_if_the_other_cluster_finishes_it_during_the_deletion() {
    twins(interrupt_a_backup, finish, |trial, of_original| {
        trial.query(1, "SELECT quorate.cancel_backup()");
        let mut files = of_original.clone();
        files.retain(|name, _| !name.ends_with(".manifest"));
        trial.meet(&files);
        trial.bucket.content().faults.clear();
        let backup = trial.send(1, BACKUP);
        trial.until(|trial| files.keys().any(|name| !trial.stored().contains_key(name)));
        let mut manifest = of_original.clone();
        manifest.retain(|name, _| name.ends_with(".manifest"));
        trial.meet(&manifest);
        trial.answer(&backup).unwrap();
        files.retain(|name, _| !name.ends_with(".marker"));
        trial.assert_keeps(&files);
    });
}

#[test]
fn a_backup_fails_if_the_other_cluster_has_begun_to_delete_it() {
    for statement in [BACKUP, FULL_BACKUP] {
        run(
            Conditions::Alone,
            |_| {},
            |trial| {
                trial.query(1, ROW);
                // A full backup is then the second stage of its run.
                if statement == FULL_BACKUP {
                    trial.query(1, BACKUP);
                }
                trial.fault(1, Fault::Stalls("full.manifest"));
                let backup = trial.send(1, statement);
                trial.until(|trial| trial.bucket.content().stalled.remove(&1));
                let finished = trial.backups();
                trial.bucket.content().files = finished.clone();
                trial.bucket.content().faults.clear();
                trial.answer(&backup).unwrap_err();
                assert!(trial.stored() == finished);
            },
        );
    }
}

#[test]
fn a_clone_gives_up_a_backup_that_its_original_has_continued() {
    for has_finished in [false, true] {
        twins(interrupt_a_backup, finish, |trial, of_original| {
            let mut of_original = of_original.clone();
            of_original.retain(|name, _| has_finished || !name.ends_with(".manifest"));
            trial.meet(&of_original);
            trial.bucket.content().faults.clear();
            let error = trial.attempt(1, AWAIT).unwrap_err();
            assert!(error.message.ends_with("of which this one is a copy"), "{error}");
            trial.query(1, BACKUP);
            trial.assert_keeps(&of_original);
        });
    }
}

#[test]
fn a_write_with_an_unknown_outcome_begins_no_series() {
    run(
        Conditions::Alone,
        |_| {},
        |trial| {
            back_up_a_row(trial);
            for ending in [".marker", ".data", ".manifest"] {
                // The file lands, but the node dies before it learns that.
                trial.query(1, "UPDATE t SET id = id + 1");
                let written = trial.bucket.writers(ending).len();
                trial.send(1, BACKUP);
                trial.until(|trial| trial.bucket.writers(ending).len() > written);
                trial.fault(1, Fault::NoCredentials);
                trial.cluster.kill(NodeNumber(1), 0);
                trial.cluster.run_for(SECOND).unwrap();
                trial.query(1, "SELECT quorate.cancel_backup()");
                trial.bucket.content().faults.clear();
                trial.query(1, BACKUP);
                assert_eq!(trial.series(), [1].into(), "{ending}");
            }
        },
    );
}

/// Below format level 4, a cluster stores no record of its backups.
#[test]
fn a_series_from_before_the_record_continues() {
    run(
        Conditions::Alone,
        |_| {},
        |trial| {
            back_up_a_row(trial);
            let earlier = trial.stored();
            // This marker belongs to no run, so nothing else in the cluster names it.
            trial.send(1, BACKUP);
            trial.until(|trial| trial.bucket.writers(".marker").len() > 1);
            trial.cluster.kill(NodeNumber(1), 0);
            trial.cluster.run_for(SECOND).unwrap();
            let node = trial.services.on(NodeNumber(1)).store().node().clone();
            let forget = trial.cluster.spawn(NodeNumber(1), async move {
                let key = [&quorate_sql_store::transfer::ledger_key()[..], &[10]].concat();
                let mut transaction =
                    node.transactions().begin(quorate_range_txn::Isolation::ReadCommitted);
                transaction.delete_blind(Bytes::from(key)).await.unwrap();
                transaction.commit().await.unwrap();
            });
            trial.cluster.join(&forget).unwrap();
            // A release without the record has written no notes either.
            trial.bucket.content().files.retain(|name, _| !name.ends_with(".note"));
            trial.query(1, BACKUP);
            assert_eq!(trial.bucket.writers("full.manifest").len(), 1);
            trial.run_schedule();
            assert_eq!(trial.series(), [1].into());
            assert!(earlier.keys().all(|name| !trial.stored().contains_key(name)));
        },
    );
}
