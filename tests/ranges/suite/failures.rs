//! A node whose task panics, or whose disk fills up.

use ranges::protocol::ADDRESS_VARIABLE;
use testkit::process::{self, assert_ended};

use crate::operator::new_node;

#[tokio::test]
async fn a_panic_in_a_task_stops_the_node() {
    let node = new_node();
    let mut command = node.command();
    // The task of the workloads panics if its port is taken.
    command.env(ADDRESS_VARIABLE, &node.http);
    assert_ended(&process::run(command).await, 3, "panicked");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_full_disk_refuses_writes_and_the_node_recovers_by_itself() {
    use std::fs;
    use std::io::Write as _;
    use std::process::Command;

    use ranges::protocol::Request;
    use testkit::process::skipped;

    use crate::operator::Keys as _;

    let mut node = new_node();
    fs::create_dir(node.data_directory()).unwrap();
    let on_small_disk = |inner: Command| {
        let mut command = Command::new("unshare");
        command.args(["-rm", "sh", "-c", r#"mount -t tmpfs -o size=160m tmpfs "$0" && exec "$@""#]);
        command.arg(node.data_directory()).arg(inner.get_program()).args(inner.get_args());
        command
    };
    if !on_small_disk(Command::new("true")).status().is_ok_and(|status| status.success()) {
        return skipped("this system offers no mount namespaces");
    }
    let mut command = on_small_disk(node.command());
    command.env(ADDRESS_VARIABLE, node.client_address());
    node.spawn(&mut command);
    node.put("kept").await;
    let id = node.process.as_ref().unwrap().id();
    let mut ballast =
        fs::File::create(format!("/proc/{id}/root{}/ballast", node.data_directory().display()))
            .unwrap();
    let chunk = vec![1; 8 << 20];
    while node.metric("disk_free_bytes").await >= 60 << 20 {
        ballast.write_all(&chunk).unwrap();
    }
    node.until_health(503, "the disk is nearly full").await;
    let client = node.client().await;
    let refusal = client.ask(Request::Put("refused".into(), "v".into())).await.unwrap_err();
    assert_eq!(refusal.sqlstate, "53100");
    assert!(node.has("kept").await);

    assert!((0..20).any(|_| ballast.write_all(&chunk).is_err()), "the disk is small");
    // A split is still allowed, and needs a flush.
    let _ = client.ask(Request::Split("m".into())).await;
    node.until_health(503, "the disk is full").await;
    ballast.set_len(0).unwrap();
    node.put("later").await;
    assert!(node.has("kept").await && !node.has("refused").await);
    assert!(node.metric("reopenings_total").await > 0);
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "slow"]
async fn under_a_hidden_quota_a_node_reports_a_full_disk_and_serves_reads() {
    use std::fs;

    use ranges::protocol::Request;
    use testkit::process::{skipped, until};
    use testkit::quota::Quota;

    use crate::operator::Keys as _;

    let mut node = new_node();
    let Some(quota) = Quota::mount(&node.data_directory(), 330) else {
        return skipped("a quota needs root and btrfs-progs");
    };
    let mut command = node.command();
    command.env(ADDRESS_VARIABLE, node.client_address());
    node.spawn(&mut command);
    node.put("kept").await;
    let files = format!("/proc/{}/fd", node.process.as_ref().unwrap().id());
    until("the reserve", async || {
        let mut open = fs::read_dir(&files).unwrap().flatten();
        open.any(|file| fs::metadata(file.path()).is_ok_and(|it| it.len() == 64 << 20))
    })
    .await;
    let mut ballast = fs::File::create(node.data_directory().join("ballast")).unwrap();
    std::io::copy(&mut std::io::repeat(1), &mut ballast).unwrap_err();
    // Btrfs gives a little room back once it has written the file.
    quota.limit(325);
    let client = node.client().await;
    let _ = client.ask(Request::Split("m".into())).await;
    node.until_health(503, "the disk is nearly full").await;
    assert_eq!(node.metric("disk_free_bytes").await, 0);
    assert!(node.has("kept").await);
    quota.limit(1000);
    node.put("later").await;
}
