//! The client's commands for administrators, as real processes.

use std::process::Command;

use testkit::cluster::Cluster;
use testkit::process::{Process, quorate, until};

use crate::bad_input::QUICK;

fn client(endpoint: &str) -> Command {
    let mut command = quorate();
    command.args(["--endpoints", endpoint]);
    command
}

/// Runs a command that must succeed, and returns what it printed.
fn ok(endpoint: &str, line: &str) -> String {
    let output = client(endpoint).args(line.split(' ')).output().expect("the program was built");
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[tokio::test]
#[ignore = "slow"]
async fn maintenance_commands_reach_all_members() {
    let cluster = Cluster::start_with(3, QUICK).await;
    let first = cluster.client_address(0);
    ok(&first, "put a 1");
    ok(&first, "put a 2");

    let health = ok(&first, "endpoint health --cluster");
    assert_eq!(health.matches(" is healthy: ").count(), 3, "{health}");
    let hashes = ok(&first, "endpoint hashkv --cluster --rev 3");
    let hash = |line: &str| line.split_whitespace().nth(1).map(str::to_owned);
    let hashes: Vec<_> = hashes.lines().skip(1).map(hash).collect();
    assert!(hashes.len() == 3 && hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");

    assert_eq!(ok(&first, "compaction 3"), "compacted revision 3\n");
    let old = client(&first).args(["get", "a", "--rev", "2"]).output().expect("it was built");
    assert_eq!(old.status.code(), Some(1), "{old:?}");
    assert_eq!(ok(&first, "defrag --cluster").matches(": defragmented\n").count(), 3);

    let leader = cluster.leader().await;
    let next = cluster.id((leader + 1) % 3).await;
    let moved = ok(&cluster.client_address((leader + 2) % 3), &format!("move-leader {next:x}"));
    assert!(moved.ends_with(&format!(" to {next:x}\n")), "{moved}");
}

#[tokio::test]
async fn a_mirror_copies_keys_and_then_changes() {
    let (source, destination) =
        tokio::join!(Cluster::start_with(1, QUICK), Cluster::start_with(1, QUICK));
    let (from, to) = (source.client_address(0), destination.client_address(0));
    for line in ["put /a/1 x", "put /a/2 x", "put /a/3 x", "put /b x"] {
        ok(&from, line);
    }
    let line = format!("make-mirror {to} --prefix /a/ --dest-prefix /copy/ --max-txn-ops 2");
    let mut mirror = client(&from);
    mirror.args(line.split(' '));
    let mut mirror = Process::start(&mut mirror);
    let copied = async |expected: &str| {
        until("the mirror to catch up", async || ok(&to, "get / --prefix") == expected).await;
    };
    copied("/copy/1\tx\n/copy/2\tx\n/copy/3\tx\n").await;
    ok(&from, "del /a/1");
    ok(&from, "put /a/2 y");
    copied("/copy/2\ty\n/copy/3\tx\n").await;
    assert!(mirror.is_running());
}
