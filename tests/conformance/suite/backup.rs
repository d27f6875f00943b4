//! `quorate snapshot` with real processes: from a running cluster to a new one.

use std::fs;
use std::os::unix::process::CommandExt as _;

use testkit::cluster::Cluster;
use testkit::origin::{restore, save};
use testkit::process::{quorate, run, succeed, until};

use crate::bad_input::QUICK;

#[tokio::test]
async fn a_backup_becomes_a_new_cluster() {
    let old = Cluster::start_with(1, QUICK).await;
    for number in 0..20 {
        old.put(0, &format!("key-{}", number % 7), &number.to_string()).await;
    }
    let file = &save(&old).await;

    let mut new = Cluster::prepare(3, QUICK);
    for index in 0..3 {
        succeed(restore(&new, index, file)).await;
        new.start_member(index);
    }
    new.leader().await;
    assert_eq!(new.everything(2, "key-").await, old.everything(0, "key-").await);
    // No revision is used twice, and a watcher that resumes learns of the restore.
    let revision = old.revision(0).await;
    for index in 0..3 {
        new.wait_until_it_serves(index).await;
        assert_eq!(new.revision(index).await, revision + 1_000_000_000);
    }
    let mut watch = quorate();
    watch.args(["--endpoints", &new.client_address(0), "watch", "key-0"]);
    watch.arg(format!("--rev={}", revision + 5));
    let resumed = run(watch).await;
    assert!(resumed.stderr.contains("compacted"), "{}", resumed.stderr);
    new.put(1, "key-new", "1").await;

    // A member that is added later gets the restored keys, too.
    let added = new.prepare_another();
    until("m0 to be connected to both peers", async || {
        let mut add = quorate();
        add.args(["--endpoints", &new.client_address(0), "member", "add", "added"]);
        add.args(["--peer-urls", &new.peer_url(added)]);
        let ended = run(add).await;
        let is_added = ended.status == Some(0);
        assert!(is_added || ended.stderr.contains("unhealthy cluster"), "{}", ended.stderr);
        is_added
    })
    .await;
    new.start_member(added);
    new.wait_until_caught_up(added).await;
    assert_eq!(new.everything(added, "key-").await.len(), 8);

    // The directory of a running member stays as it is.
    let refused = run(restore(&new, 0, file)).await;
    assert_eq!(refused.status, Some(1));
    assert!(refused.stderr.contains("is not empty"), "{}", refused.stderr);
}

#[tokio::test]
async fn a_truncated_backup_leaves_nothing_behind() {
    let old = Cluster::start_with(1, QUICK).await;
    old.put(0, "key", "value").await;
    let file = save(&old).await;
    let bytes = fs::read(&file).expect("it was saved");
    let new = Cluster::prepare(1, QUICK);
    for length in [0, 100, 4096, bytes.len() / 2, bytes.len() - 1] {
        fs::write(&file, &bytes[..length]).expect("there is room");
        let refused = run(restore(&new, 0, file.to_str().expect("UTF-8"))).await;
        assert_eq!(refused.status, Some(1), "{length}");
        assert!(refused.stderr.starts_with("quorate snapshot: "), "{}", refused.stderr);
        assert!(!new.data_directory(0).exists(), "{length}");
        if length == bytes.len() / 2 {
            assert!(refused.stderr.contains("is truncated"), "{}", refused.stderr);
        }
    }
}

/// A cluster with one key, and its backup.
async fn saved() -> (Cluster, String) {
    let old = Cluster::start_with(1, QUICK).await;
    old.put(0, "key", &"v".repeat(300_000)).await;
    let file = save(&old).await.display().to_string();
    (old, file)
}

#[tokio::test]
async fn a_changed_value_is_refused() {
    let (_old, file) = saved().await;
    let mut bytes = fs::read(&file).expect("it was saved");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&file, bytes).expect("there is room");
    let new = Cluster::prepare(1, QUICK);
    let refused = run(restore(&new, 0, &file)).await;
    assert!(refused.stderr.contains("checksum of the snapshot is wrong"), "{}", refused.stderr);
    assert!(!new.data_directory(0).exists());
}

#[tokio::test]
async fn a_restore_without_room_leaves_nothing_behind() {
    const BYTES_MAX: u64 = 200_000;
    let (_old, file) = saved().await;
    let new = Cluster::prepare(1, QUICK);
    let mut limited = restore(&new, 0, &file);
    let limit = libc::rlimit { rlim_cur: BYTES_MAX, rlim_max: BYTES_MAX };
    // SAFETY: the closure makes one call, which is async-signal-safe and reads only `limit`.
    unsafe {
        limited.pre_exec(move || match libc::setrlimit(libc::RLIMIT_FSIZE, &limit) {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()),
        });
    }
    let refused = run(limited).await;
    assert_eq!(refused.status, Some(1), "{}", refused.stderr);
    assert!(!new.data_directory(0).exists());
}

#[tokio::test]
async fn a_restore_for_members_with_tls_needs_no_certificates() {
    let (old, file) = saved().await;
    let mut command = quorate();
    command.args(["snapshot", "restore", &file, "--data-dir"]).arg(old.directory().join("new"));
    command.args(["--name=a", "--initial-cluster=a=https://127.0.0.1:1"]);
    succeed(command).await;
}

#[tokio::test]
async fn a_name_that_the_list_of_members_lacks_is_reported() {
    let (old, file) = saved().await;
    let mut command = quorate();
    command.args(["snapshot", "restore", &file, "--name=a"]).current_dir(old.directory());
    let refused = run(command).await;
    assert!(refused.stderr.contains("--initial-cluster"), "{}", refused.stderr);
}

#[tokio::test]
async fn a_backup_begins_again_if_its_connection_breaks() {
    use tokio::io::{AsyncReadExt as _, copy};
    use tokio::net::{TcpListener, TcpStream};
    let cluster = Cluster::start(1).await;
    cluster.put(0, "key", &"x".repeat(1_000_000)).await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let mut command = quorate();
    command.arg(format!("--endpoints={}", proxy.local_addr().expect("a port")));
    command.args(["snapshot", "save"]).arg(cluster.directory().join("backup.db"));
    let mut connections = 0;
    let relay = async {
        for bytes_max in [500_000, u64::MAX] {
            let (mut client, _) = proxy.accept().await.expect("a client");
            let mut member = TcpStream::connect(cluster.client_address(0)).await.expect("it is up");
            connections += 1;
            let ((mut requests, mut to_client), (answers, mut to_member)) =
                (client.split(), member.split());
            let mut answers = answers.take(bytes_max);
            tokio::select! {
                _ = copy(&mut requests, &mut to_member) => {}
                _ = copy(&mut answers, &mut to_client) => {}
            }
        }
        std::future::pending().await
    };
    let saved = tokio::select! { saved = run(command) => saved, never = relay => never };
    assert_eq!((saved.status, connections), (Some(0), 2), "{}", saved.stderr);
}
