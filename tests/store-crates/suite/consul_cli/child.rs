//! Stopping the program that `lock` or `watch` runs.

use std::process::Stdio;
use std::time::Duration;

use quorate_consul_cli::parts::stop_within;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

/// A zombie has ended, although it is still listed.
fn is_running(id: u32) -> bool {
    std::fs::read_to_string(format!("/proc/{id}/stat")).is_ok_and(|status| !status.contains(") Z "))
}

#[tokio::test]
async fn a_grandchild_that_ignores_the_request_is_killed() {
    let script = r#"sh -c 'trap "" TERM; echo $$; exec sleep 60'; true"#;
    let mut child = Command::new("sh").args(["-c", script]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let grandchild: u32 = lines.next_line().await.unwrap().unwrap().parse().unwrap();
    assert!(is_running(grandchild));
    stop_within(&mut child, Duration::ZERO).await;
    assert!(!is_running(grandchild));
}
