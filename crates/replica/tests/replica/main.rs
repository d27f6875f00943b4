//! Golden scripts of members with clients, on simulated time: one scenario per file under
//! `tests/scripts`. `raft_node` holds the scenarios of the RaftNode API: five members with plain
//! policies, a proxy before each, and every message shown. `member` is about proposals, reads and
//! leadership. `store` is about state machines with a disk: flushes, log truncation, snapshots, and
//! clients that must wait.
//!
//! To write a script, run with `UPDATE_GOLDENFILES=1`, and check the output before you keep it.
//! `verbs.rs` documents the commands.

/// Members on simulated time, and their host.
mod host;
/// The log on a member's disk.
mod log_disk;
/// The scripts' state machine, a map from keys to numbers.
mod map;
/// Output of messages and states.
mod print;
/// Lost and delayed messages.
mod proxy;
/// Each path of a repair, with peers that the test plays.
mod repair;
/// Snapshots between members.
mod snapshots;
/// The commands of the scripts.
mod verbs;

use std::path::Path;

fn run_scripts(directory: &str) {
    let path = Path::new("tests/scripts").join(directory);
    let mut scripts: Vec<_> = std::fs::read_dir(&path)
        .expect("the directory exists")
        .map(|entry| entry.expect("the directory can be read").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    scripts.sort();
    assert!(!scripts.is_empty(), "{} has scripts", path.display());
    for script in scripts {
        // Shown when the test fails.
        println!("{}", script.display());
        goldenscript::run(&mut verbs::Script::default(), &script).expect("the script runs");
    }
}

#[test]
fn raft_node() {
    run_scripts("raft_node");
}

#[test]
fn store() {
    run_scripts("store");
}

#[test]
fn member() {
    run_scripts("member");
}
