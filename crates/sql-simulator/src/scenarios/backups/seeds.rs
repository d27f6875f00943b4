//! Backups and restores under random faults. Each must restore what its position showed.

use quorate_range_simulator::Rng;

use super::*;
use crate::scenarios::seeds::chosen_seeds;

/// Seeds have tiny logs and buffers.
const SMALL_TABLE: &str = "CREATE TABLE IF NOT EXISTS t AS \
    SELECT id, repeat(md5(id::text), 6) body FROM generate_series(1, 40) id";
const WRITES: [&str; 4] = [
    "UPDATE t SET body = md5(body) || left(body, 160) WHERE random() < 0.1",
    "UPDATE t SET id = id + 100 WHERE random() < 0.05",
    "DELETE FROM t WHERE id = (SELECT min(id) FROM t); INSERT INTO t SELECT max(id) + 1, '' FROM t",
    "CREATE TABLE u AS TABLE t; DROP TABLE t; ALTER TABLE u RENAME TO t",
];

fn small_ranges(config: &mut Config) {
    config.range_bytes_max = 8 << 10;
    config.history_ms = 48 * 3_600_000;
    config.transactions = quorate_range_txn::Config { load_keys_min: 4, ..Default::default() };
}

fn disturb(trial: &mut Trial<'_>, rng: &mut Rng) {
    let (nodes, end) = (trial.cluster.nodes(), trial.cluster.now() + 10 * SECOND);
    let (mut backup, mut write) = (trial.send(1, BACKUP), trial.send(1, WRITES[0]));
    while trial.cluster.now() < end {
        if !backup.is_running() {
            backup = trial.send(rng.pick(&nodes).0, rng.pick(&[BACKUP, FULL_BACKUP]));
        }
        if !write.is_running() {
            write = trial.send(rng.pick(&nodes).0, rng.pick(&WRITES));
        }
        if rng.chance(150) {
            trial.cluster.kill(rng.pick(&nodes), rng.below(SECOND));
        }
        let gap = trial.cluster.strike();
        trial.cluster.run_for(gap).unwrap();
    }
    trial.cluster.heal().unwrap();
    println!("healed at {} s", trial.cluster.now() / SECOND);
    trial.until(|trial| {
        trial.cluster.run_for(SECOND).unwrap();
        println!("progress: {}", trial.query(1, "TABLE quorate.backup_progress"));
        !backup.is_running() && !write.is_running()
    });
}

#[test]
#[ignore = "takes seconds for each seed: cargo xtask sql-seeds"]
fn seeds_pass() {
    // A fifth of the seeds keeps this shorter than the main run.
    for seed in chosen_seeds().filter(|seed| seed % 5 == 4) {
        run(Conditions::Seeded(seed), small_ranges, |trial| {
            println!("seed {seed}");
            trial.query(1, SMALL_TABLE);
            trial.set("rate", "64kB");
            disturb(trial, &mut Rng::new(!seed));
            trial.set("rate", "1GB");
            trial.query(1, BACKUP);
            assert_eq!(trial.series(), [1].into(), "seed {seed}: no fault begins a series");
            let names = Vec::from_iter(trial.bucket.content().files.keys().cloned());
            for manifest in names.iter().filter(|name| name.ends_with(".manifest")) {
                println!("restoring {manifest} at {} s", trial.cluster.now() / SECOND);
                let position = manifest.split('-').nth(5).unwrap();
                let past = format!("BEGIN; SET LOCAL quorate.read_at = '{position}'; {DIGEST}");
                assert_eq!(trial.restored(1, position), trial.query(1, &past), "seed {seed}");
            }
        });
    }
}

#[test]
#[ignore = "takes seconds for each seed: cargo xtask sql-seeds"]
fn seeds_pass_for_restores() {
    for seed in chosen_seeds().filter(|seed| seed % 5 == 3) {
        run(Conditions::Seeded(seed), small_ranges, |trial| {
            println!("seed {seed}");
            trial.query(1, &SMALL_TABLE.replace("40", "200"));
            trial.query(1, BACKUP);
            for write in &WRITES[..3] {
                trial.query(1, write);
                trial.query(1, WRITES[0]);
                trial.query(1, BACKUP);
            }
            trial.set("rate", "64kB");
            let copies = disturb_restores(trial, &mut Rng::new(!seed));
            let digest = trial.query(1, DIGEST);
            for copy in 0..copies {
                assert_eq!(
                    trial.query_in(1, &format!("copy{copy}"), DIGEST),
                    digest,
                    "seed {seed}"
                );
            }
        });
    }
}

/// Repeats each restore until its database exists. Returns their number.
fn disturb_restores(trial: &mut Trial<'_>, rng: &mut Rng) -> u32 {
    let (nodes, end) = (trial.cluster.nodes(), trial.cluster.now() + 20 * SECOND);
    let command = |copy| format!("SELECT quorate.restore('/b', 'postgres', 'copy{copy}')");
    let is_there = |answer: Option<Result<String>>| {
        answer.is_some_and(|it| it.err().is_none_or(|error| error.code.as_str() == "42P04"))
    };
    let (mut copy, mut restore) = (0, trial.send(1, &command(0)));
    while trial.cluster.now() < end {
        if !restore.is_running() {
            copy += u32::from(is_there(trial.cluster.join(&restore).unwrap()));
            restore = trial.send(rng.pick(&nodes).0, &command(copy));
        }
        if rng.chance(150) {
            trial.cluster.kill(rng.pick(&nodes), rng.below(SECOND));
        }
        let gap = trial.cluster.strike();
        trial.cluster.run_for(gap).unwrap();
    }
    trial.cluster.heal().unwrap();
    trial.until(|trial| {
        if restore.is_running() {
            return false;
        }
        let is_done = is_there(trial.cluster.join(&restore).unwrap());
        if !is_done {
            restore = trial.send(1, &command(copy));
        }
        is_done
    });
    trial.until(|trial| trial.query(1, "TABLE quorate.backup_progress").is_empty());
    copy + 1
}
