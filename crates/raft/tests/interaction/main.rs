//! Tests of several members together: golden scripts (one scenario per file under `tests/scripts`),
//! sentences from the Raft paper, and random inputs.
//!
//! To write a script, describe the scenario in the first line, write commands above a line `---`,
//! run with `UPDATE_GOLDENFILES=1`, and check the output before you keep it. `verbs.rs` documents
//! all commands.

/// Arguments of the commands.
mod arguments;
/// The members, their disks and their clock: the smallest possible host of a `Node`.
mod cluster;
/// Prepared and copied disks, and the questions of doubtful members.
mod disks;
/// The limits that a script can set.
mod limits;
/// A member with its disk.
mod member;
/// Messages under way, held messages and broken links.
mod network;
/// Members that have lost the end of their log, or their state.
mod owing;
/// The paper's claims, each quoted above its test.
mod paper;
/// Output of messages and states.
mod print;
/// Random inputs.
mod properties;
/// Random histories of a whole cluster.
mod random_cluster;
/// Starts from inconsistent disks.
mod recovery;
/// Checks after every step of every script.
mod safety;
/// Serialisation with the feature `serde`.
#[cfg(feature = "serde")]
mod serialised;
/// The commands of the scripts.
mod verbs;

use std::path::Path;

/// Runs every script of a directory, in alphabetical order.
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
fn election() {
    run_scripts("election");
}

#[test]
fn replication() {
    run_scripts("replication");
}

#[test]
fn persistence() {
    run_scripts("persistence");
}

#[test]
fn snapshot() {
    run_scripts("snapshot");
}

#[test]
fn read() {
    run_scripts("read");
}

#[test]
fn lease() {
    run_scripts("lease");
}

#[test]
fn priority() {
    run_scripts("priority");
}

#[test]
fn transfer() {
    run_scripts("transfer");
}

#[test]
fn proposal() {
    run_scripts("proposal");
}

#[test]
fn membership() {
    run_scripts("membership");
}

#[test]
fn failover() {
    run_scripts("failover");
}

#[test]
fn restart() {
    run_scripts("restart");
}

#[test]
fn quarantine() {
    run_scripts("quarantine");
}

#[test]
fn doubt() {
    run_scripts("doubt");
}

#[test]
fn fitness() {
    run_scripts("fitness");
}

#[test]
fn plain() {
    run_scripts("plain");
}
