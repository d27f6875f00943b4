//! Programs that were written against an earlier build's libraries, byte for byte as they were then.
//! This test compiles and runs each: a change that breaks one of them breaks embedders.
#![warn(clippy::all, deprecated, unused)]

mod frozen_samples;
mod library_counter;
/// A program under test, with what it prints.
mod program;

use std::path::Path;

use program::{Program, run};
use testkit_core::free_address;

fn free_addresses(count: usize) -> Vec<String> {
    (0..count).map(|_| free_address()).collect()
}

/// Three members of an embedder's own state machine, over TCP, one of which is killed.
#[test]
fn a_replicated_counter() {
    let directory = tempfile::tempdir().unwrap();
    let addresses = free_addresses(3);
    let start = |number: usize| {
        let own = directory.path().join(number.to_string());
        let arguments = [&[number.to_string(), text(&own)], &addresses[..]].concat();
        Program::start("a857804-counter", &arguments)
    };
    let mut members: Vec<Program> = (1..=3).map(start).collect();
    let mut acknowledged = 0;
    for member in &mut members {
        increment(member);
        acknowledged += 1;
    }
    drop(members.remove(1));
    members.insert(1, start(2));
    increment(&mut members[1]);
    acknowledged += 1;
    // An increment of unknown outcome may count as well.
    for member in &mut members {
        assert!(count(member) >= acknowledged);
    }
}

fn increment(member: &mut Program) {
    member.type_line("increment");
    while !member.wait_for(&["incremented to ", "ended as "]).starts_with("incremented") {
        member.type_line("increment");
    }
}

fn count(member: &mut Program) -> u64 {
    loop {
        member.type_line("count");
        let line = member.wait_for(&["the count is ", "not counted"]);
        if let Some(count) = line.strip_prefix("the count is ") {
            return count.parse().unwrap();
        }
    }
}

/// A state machine of an embedder's own, under the simulator's faults.
#[test]
fn a_state_machine_in_the_simulator() {
    let program = "a857804-simulate_your_machine";
    let sound = run(program, &["--count", "2"]);
    assert!(sound.success && sound.output.contains("2 seeds: no promise was broken"), "{sound:?}");
    let buggy = run(program, &["--buggy"]);
    assert!(!buggy.success && buggy.output.contains("on all accounts, not 800"), "{buggy:?}");
}

/// A store that is filled, opened again and copied.
#[test]
fn a_store_on_disk() {
    let directory = tempfile::tempdir().unwrap();
    let (first, second) = (directory.path().join("first"), directory.path().join("second"));
    let (first, second) = (text(&first), text(&second));
    let program = "a857804-scale";
    for (arguments, expected) in [
        (["fill", &first, "3000"], "fill: "),
        (["copy", &first, &second], "install: "),
        (["open", &first, ""], "3000 keys, 3000 records"),
        (["open", &second, ""], "cold reads: 82 found"),
        (["churn", &second, "10000"], "churn: "),
    ] {
        let arguments: Vec<_> = arguments.into_iter().filter(|word| !word.is_empty()).collect();
        let ended = run(program, &arguments);
        assert!(ended.success && ended.output.contains(expected), "{arguments:?}: {ended:?}");
    }
}

/// A checkpoint of the key-value state machine, written and loaded.
#[test]
fn a_checkpoint_of_keys() {
    let directory = tempfile::tempdir().unwrap();
    let file = text(&directory.path().join("checkpoint"));
    for expected in ["2000 puts of new keys", "load of 2000 keys"] {
        let ended = run("a857804-load", &[&file, "2000"]);
        assert!(ended.success && ended.output.contains(expected), "{ended:?}");
    }
}

/// A binary that wraps the server and its client.
#[test]
fn a_binary_around_the_server() {
    let program = "a857804-own_binary";
    let directory = tempfile::tempdir().unwrap();
    let addresses = free_addresses(2);
    let [client, peer] = [0, 1].map(|place| format!("http://{}", addresses[place]));
    let mut member = Program::start(
        program,
        &[
            "server".to_owned(),
            format!("--data-dir={}", text(&directory.path().join("data"))),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=default={peer}"),
        ],
    );
    member.wait_for(&["ready to serve client requests"]);
    let put = run(program, &["put", "greeting", "hello", "--endpoints", &client]);
    assert!(put.success, "{put:?}");
    let got = run(program, &["get", "greeting", "--endpoints", &client]);
    assert!(got.success && got.output.contains("hello"), "{got:?}");
}

/// Each program names every public item, and every field and variant of the types that cannot grow.
/// A change that breaks one of them fails its build.
#[test]
fn every_released_item_exists() {
    for program in ["9dd7da5-surface", "46c79a4-surface", "8c0af90-surface"] {
        assert!(run(program, &[]).success, "{program}");
    }
}

fn text(path: &Path) -> String {
    path.to_str().expect("temporary directories have plain names").to_owned()
}
