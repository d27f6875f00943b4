//! The examples of the last release's manual and READMEs, as they were then. Building this test
//! compiles all of them: a change that breaks one breaks embedders.
#![warn(clippy::all, deprecated, unused)]

mod frozen_samples;
mod library_counter;
/// A program under test, with what it prints.
mod program;

use program::run;

/// These check their own results. The other examples need a cluster, or files of etcd.
#[test]
fn the_examples_of_the_readmes_run() {
    for name in [
        "consul",
        "disk",
        "kv",
        "quorate",
        "raft",
        "raft_node",
        "registry",
        "replica",
        "simulator",
        "store",
        "store_group",
        "store_machine",
        "wal",
    ] {
        let ended = run(&format!("6215571-readme_{name}"), &[]);
        assert!(ended.success, "{name}: {}", ended.output);
    }
}

#[test]
fn a_group_in_a_test_outlasts_its_leader() {
    let ended = run("6215571-manual", &[]);
    assert!(ended.success, "{}", ended.output);
}

/// A state machine of an embedder's own, under the simulator's faults.
#[test]
fn a_state_machine_in_the_simulator() {
    let program = "6215571-simulate_your_machine";
    let sound = run(program, &["--count", "2"]);
    assert!(sound.success && sound.output.contains("2 seeds: no promise was broken"), "{sound:?}");
    let buggy = run(program, &["--buggy", "--seed", "2"]);
    assert!(!buggy.success && buggy.output.contains("on all accounts, not 800"), "{buggy:?}");
}
