//! `--backup-to` on real members: to a directory, to an imitation of S3, and to a real server.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::Ordering;

use testkit::cluster::Cluster;
use testkit::http_client::get;
use testkit::origin::restore;
use testkit::process::{Process, free_port, program, quorate, run, until};

use crate::bad_input::QUICK;

const CREDENTIALS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "test"), ("AWS_SECRET_ACCESS_KEY", "secret")];

/// Members that back up every two seconds, and keep two backups.
async fn start(count: usize, target: &str) -> Cluster {
    let mut cluster = Cluster::prepare(count, QUICK);
    for index in 0..count {
        let mut member = cluster.command(index);
        member
            .args(["--backup-to", target, "--backup-interval=2s", "--backup-keep=2"])
            .envs(CREDENTIALS);
        cluster.server(index).spawn(&mut member);
    }
    cluster.wait_until_it_serves(0).await;
    cluster
}

async fn metric(cluster: &Cluster, index: usize, name: &str) -> u64 {
    let page = get(&cluster.client_address(index), "/metrics").await.body;
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("no {name}"))
}

/// The verified backups among these names, the newest last.
fn verified(names: &BTreeSet<String>) -> Vec<String> {
    names.iter().filter_map(|name| name.strip_suffix(".sha256")).map(str::to_owned).collect()
}

/// Kills the leader, and restores a backup of the next one. `fetch` returns the content of a file.
async fn outlasts_the_leader(
    target: &str,
    names: impl AsyncFn() -> BTreeSet<String>,
    fetch: impl AsyncFn(&str) -> Option<Vec<u8>>,
) {
    let mut cluster = start(3, target).await;
    // More than one part of an upload.
    cluster.put_all((0..9).map(|number| format!("k/{number}")), &"x".repeat(1_000_000)).await;
    let mut seen = BTreeSet::new();
    let mut wait_for_more = async |count| {
        let before = seen.len();
        until("more backups", async || {
            seen.extend(verified(&names().await));
            seen.len() >= before + count
        })
        .await;
    };
    wait_for_more(1).await;
    let leader = cluster.leader().await;
    let other = (leader + 1) % 3;
    cluster.kill(leader);
    until("a new leader", async || {
        cluster.kv(other).put(testkit::cluster::put("k/new".into(), "1".into())).await.is_ok()
    })
    .await;
    wait_for_more(3).await;
    let seconds = seen
        .iter()
        .map(|name| name[name.len() - 10..name.len() - 4].parse::<u32>().expect("a time"));
    assert_eq!(
        BTreeSet::from_iter(seconds.map(|time| time / 2)).len(),
        seen.len(),
        "one in each interval: {seen:?}"
    );
    until("old backups to go", async || {
        names().await.iter().filter(|it| it.contains("Z.db")).count() == 4
    })
    .await;
    until("the metrics", async || {
        metric(&cluster, other, "quorate_backup_bytes").await > 9_000_000
    })
    .await;
    assert_eq!(metric(&cluster, other, "quorate_backup_interval_seconds").await, 2);

    let mut content = None;
    until("a backup to read", async || {
        content = fetch(&verified(&names().await).pop().expect("a backup")).await;
        content.is_some()
    })
    .await;
    let (expected, file) =
        (cluster.everything(other, "k/").await, cluster.directory().join("fetched.db"));
    (0..3).for_each(|index| cluster.kill(index));
    std::fs::write(&file, content.expect("it was read")).expect("a file");
    let mut restored = Cluster::prepare(1, QUICK);
    assert_eq!(run(restore(&restored, 0, file.to_str().expect("UTF-8"))).await.status, Some(0));
    restored.start_member(0);
    restored.wait_until_it_serves(0).await;
    assert!(restored.everything(0, "k/").await == expected);
}

fn list(directory: &Path) -> BTreeSet<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

#[tokio::test]
#[ignore = "slow"]
async fn backups_in_a_directory_outlast_the_leader() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path();
    std::fs::write(path.join("notes.db"), "not ours").expect("a file");
    let fetch = async |name: &str| std::fs::read(path.join(name)).ok();
    outlasts_the_leader(path.to_str().expect("UTF-8"), async || list(path), fetch).await;
    assert!(list(path).contains("notes.db"));
}

/// Such a cluster has the same ID as before, and no data.
#[tokio::test]
#[ignore = "slow"]
async fn a_cluster_that_lost_all_disks_deletes_no_earlier_backup() {
    let cluster = Cluster::prepare(1, QUICK);
    let target = cluster.directory().join("backups");
    let back_up_twice = async || {
        let mut member = cluster.command(0);
        member.args(["--backup-interval=1s", "--backup-keep=1", "--backup-to"]).arg(&target);
        let mut seen = BTreeSet::from_iter(verified(&list(&target)));
        let expected = seen.len() + 2;
        let _member = Process::start(member.stderr(Stdio::null()));
        until("two backups", async || {
            seen.extend(verified(&list(&target)));
            seen.len() >= expected
        })
        .await;
    };
    back_up_twice().await;
    let earlier = list(&target);
    std::fs::remove_dir_all(cluster.data_directory(0)).expect("the member has data");
    back_up_twice().await;
    assert!(list(&target).is_superset(&earlier), "{earlier:?} in {:?}", list(&target));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_bad_target_raises_the_metric_and_harms_nothing() {
    let bucket = testkit::s3::Bucket::start().await;
    let cluster = start(1, &bucket.location()).await;
    cluster.put_all((0..9).map(|number| format!("k/{number}")), &"x".repeat(1_000_000)).await;
    let is_failing = async || metric(&cluster, 0, "quorate_backup_failing").await == 1;
    until("an upload in parts", async || {
        metric(&cluster, 0, "quorate_backup_bytes").await > 9_000_000
    })
    .await;
    for fault in [&bucket.state.is_full, &bucket.state.flips_bits] {
        fault.store(true, Ordering::Relaxed);
        until("the failure", is_failing).await;
        let kept = verified(&bucket.names());
        until("the age to grow", async || {
            metric(&cluster, 0, "quorate_backup_age_seconds").await > 3
        })
        .await;
        cluster.put(0, "k/more", "1").await;
        assert!(!kept.is_empty() && verified(&bucket.names()) == kept);
        fault.store(false, Ordering::Relaxed);
        until("the recovery", async || !is_failing().await).await;
    }
    drop(bucket);
    until("the failure", is_failing).await;
    cluster.put(0, "k/more", "2").await;
    let mut doctor = quorate();
    doctor.args(["--endpoints", &cluster.endpoints(), "doctor"]);
    assert!(run(doctor).await.stdout.contains("m0 cannot use the target of its backups"));
}

#[tokio::test]
async fn wrong_settings_are_refused_at_the_start() {
    let cluster = Cluster::prepare(1, QUICK);
    for (flags, cause) in [
        ("--backup-to=s3://bucket?endpoint=http://127.0.0.1:1", "AWS_ACCESS_KEY_ID"),
        ("--backup-to=gs://bucket", "gs:// is not supported"),
        ("--backup-to=backups --backup-interval=0s", "at least 1s"),
        ("--backup-to=backups --backup-keep=0", "a number of backups"),
        ("--backup-keep=3", "without --backup-to"),
    ] {
        let mut member = cluster.command(0);
        member.env_clear().args(flags.split(' '));
        let ended = run(member).await;
        assert!(
            ended.status == Some(1) && ended.stderr.contains(cause),
            "{flags}: {}",
            ended.stderr
        );
    }
    assert!(!cluster.data_directory(0).exists());
}

/// SeaweedFS checks the signatures.
#[tokio::test]
#[ignore = "needs weed in PATH: cargo xtask s3-backups"]
async fn backups_in_a_real_bucket_outlast_the_leader() {
    let directory = tempfile::tempdir().expect("a directory");
    let users = directory.path().join("users.json");
    let keys =
        serde_json::json!([{ "accessKey": CREDENTIALS[0].1, "secretKey": CREDENTIALS[1].1 }]);
    let user = serde_json::json!({ "name": "test", "credentials": keys, "actions": ["Admin", "Read", "Write", "List"] });
    std::fs::write(&users, serde_json::json!({ "identities": [user] }).to_string())
        .expect("a file");
    let port = free_port();
    let mut weed = program(Path::new("weed"));
    weed.args([
        "server",
        "-ip=127.0.0.1",
        "-s3",
        "-master.telemetry=false",
        "-master.volumeSizeLimitMB=200",
        "-volume.max=50",
    ]);
    weed.args([
        format!("-dir={}", directory.path().display()),
        format!("-s3.config={}", users.display()),
        format!("-s3.port={port}"),
    ]);
    for name in [
        "master.port",
        "volume.port",
        "filer.port",
        "master.port.grpc",
        "volume.port.grpc",
        "filer.port.grpc",
        "s3.port.grpc",
    ] {
        weed.arg(format!("-{name}={}", free_port()));
    }
    let _weed = Process::start(
        weed.current_dir(directory.path()).stdout(Stdio::null()).stderr(Stdio::null()),
    );
    let curl = async |arguments: &[&str], path: &str| {
        let mut curl = program(Path::new("curl"));
        curl.args(["-sf", "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", "test:secret"])
            .args(arguments);
        curl.args([
            "-H",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
            &format!("http://127.0.0.1:{port}/{path}"),
        ]);
        Some(run(curl).await).filter(|ended| ended.status == Some(0)).map(|ended| ended.stdout)
    };
    until("the bucket", async || curl(&["-X", "PUT"], "backups").await.is_some()).await;
    let names = async || {
        let listing = curl(&[], "backups").await.expect("a listing");
        listing
            .split("<Key>prod/")
            .skip(1)
            .filter_map(|rest| Some(rest.split_once('<')?.0.to_owned()))
            .collect()
    };
    let file = directory.path().join("fetched");
    let fetch = async |name: &str| {
        curl(&["-o", file.to_str().expect("UTF-8")], &format!("backups/prod/{name}")).await?;
        std::fs::read(&file).ok()
    };
    outlasts_the_leader(
        &format!("s3://backups/prod?endpoint=http://127.0.0.1:{port}"),
        names,
        fetch,
    )
    .await;
}
