//! Bad input must cause a clear error and nothing else. These tests start the real program and
//! then, for example, damage a file. One line must describe the problem, the exit status must be
//! the documented one, and no data may change.

/// Client commands.
mod client;
/// `quorate dev`.
mod dev;
/// Data directories of other members, and members that lost their data.
mod directories;
/// Full disks and flipped bits.
mod disk;
/// Command lines and environment variables.
mod flags;
/// Garbage and silence on the ports of a member.
mod ports;
/// Invalid messages of the RaftNode API.
mod raft_node;
/// Invalid requests of etcd's API.
mod requests;
/// Stopping members.
mod stopping;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use testkit::cluster::Cluster;
use testkit::cluster::quick::{ELECTION, HEARTBEAT};
use testkit::process::{Ended, run, skipped};

/// Exit statuses, as documented in `docs/reference/configuration.md`.
pub(crate) const REFUSED: i32 = 1;
const USAGE: i32 = 2;
const FAULT: i32 = 3;

/// Short timers, but long enough for a busy machine.
pub(crate) const QUICK: &[&str] = &[HEARTBEAT, ELECTION, "--log-format=console"];

/// Runs the command. It must end with this status, and print one line with these words.
pub(crate) async fn refused(command: Command, status: i32, words: &[&str]) -> Ended {
    let shown = format!("{command:?}");
    let ended = run(command).await;
    assert_eq!(ended.status, Some(status), "{shown}: {}", ended.stderr);
    let lines: Vec<&str> = ended.stderr.lines().collect();
    let [line] = lines[..] else { panic!("{shown} says not one line but: {}", ended.stderr) };
    assert_contains(line, words);
    assert_eq!(ended.stdout, "", "{shown}");
    ended
}

/// Checks that the text contains all the words and no panic.
fn assert_contains(text: &str, words: &[&str]) {
    for word in words {
        assert!(text.contains(word), "{word:?} is not in: {text}");
    }
    assert!(!text.contains("panicked"), "{text}");
}

/// Checks that no member has panicked.
pub(crate) fn assert_no_panic(cluster: &Cluster) {
    for index in 0..cluster.count() {
        let log = cluster.log(index);
        assert!(!log.contains("panicked"), "m{index}: {log}");
    }
}

/// All files in the directory with their contents, to detect changes.
pub(crate) fn contents(directory: &Path) -> BTreeMap<std::path::PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.extend(contents(&path));
        } else {
            let bytes = std::fs::read(&path).expect("a file");
            files.insert(path, bytes);
        }
    }
    files
}
