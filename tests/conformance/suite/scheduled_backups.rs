//! `--backup-to` on real members: to a directory, to an imitation of S3, and to a real server.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::Ordering;

use testkit::cluster::Cluster;
use testkit::database::S3_CREDENTIALS;
use testkit::origin::restore;
use testkit::process::{Process, quorate, run, until};

use crate::bad_input::QUICK;

/// Members that back up every two seconds, and keep two backups.
async fn start(count: usize, target: &str) -> Cluster {
    let mut cluster = Cluster::prepare(count, QUICK);
    for index in 0..count {
        let mut member = cluster.command(index);
        member
            .args(["--backup-to", target, "--backup-interval=2s", "--backup-keep=2"])
            .envs(S3_CREDENTIALS);
        cluster.server(index).spawn(&mut member);
    }
    cluster.wait_until_it_serves(0).await;
    cluster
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
    until("the metrics", async || cluster.metric(other, "quorate_backup_bytes").await > 9_000_000)
        .await;
    assert_eq!(cluster.metric(other, "quorate_backup_interval_seconds").await, 2);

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

/// The clone of a virtual machine has no evidence of a copy.
#[tokio::test]
#[ignore = "slow"]
async fn a_clone_deletes_no_backup_of_its_original() {
    let mut cluster = Cluster::prepare(1, QUICK);
    let target = cluster.directory().join("backups");
    let write_and_back_up = async |cluster: &mut Cluster| {
        let mut member = cluster.command(0);
        member.args(["--backup-interval=1s", "--backup-keep=1", "--backup-to"]).arg(&target);
        cluster.server(0).spawn(&mut member);
        cluster.wait_until_it_serves(0).await;
        cluster.put(0, "k", "v").await;
        let mut seen = BTreeSet::from_iter(verified(&list(&target)));
        let expected = seen.len() + 3;
        until("three backups", async || {
            seen.extend(verified(&list(&target)));
            seen.len() >= expected
        })
        .await;
        cluster.kill(0);
        list(&target)
    };
    let of_shared_past = write_and_back_up(&mut cluster).await;
    let image = testkit::DiskImage::take(&cluster.data_directory(0));
    let of_original = write_and_back_up(&mut cluster).await;
    // A restart continues the series, so its earlier backups expire.
    assert!(verified(&of_shared_past).iter().all(|name| !of_original.contains(name)));
    image.roll_back();
    let all = write_and_back_up(&mut cluster).await;
    assert!(all.is_superset(&of_original), "{of_original:?} in {all:?}");
}

/// Runs the only member for a write and three backups. Returns the files at the target.
async fn back_up_thrice(cluster: &mut Cluster, target: &Path, keep: &str) -> BTreeSet<String> {
    let (mut member, mut seen) = (cluster.command(0), BTreeSet::from_iter(verified(&list(target))));
    member.args(["--backup-interval=1s", "--backup-keep", keep, "--backup-to"]).arg(target);
    cluster.server(0).spawn(&mut member);
    cluster.wait_until_it_serves(0).await;
    cluster.put(0, "k", "v").await;
    seen.extend(verified(&list(target)));
    let expected = seen.len() + 3;
    until("three backups", async || {
        seen.extend(verified(&list(target)));
        seen.len() >= expected
    })
    .await;
    cluster.kill(0);
    list(target)
}

/// Checks that these backups outlast the shortest retention, until an operator deletes such notes.
async fn assert_keeps_until_released(
    cluster: &mut Cluster,
    target: &Path,
    backups: &[String],
    note: &str,
) {
    let files = back_up_thrice(cluster, target, "1").await;
    assert!(backups.iter().all(|name| files.contains(name)), "{backups:?} in {files:?}");
    for name in files.iter().filter(|name| name.contains(note)) {
        std::fs::remove_file(target.join(name)).expect("it was listed");
    }
    let files = back_up_thrice(cluster, target, "1").await;
    assert!(backups.iter().all(|name| !files.contains(name)), "{backups:?} in {files:?}");
}

/// A clone has the inputs of a restart, so this protects an original that has not noticed it yet.
#[tokio::test]
#[ignore = "slow"]
async fn a_shorter_retention_spares_the_earlier_backups() {
    let mut cluster = Cluster::prepare(1, QUICK);
    let target = cluster.directory().join("backups");
    let earlier = verified(&back_up_thrice(&mut cluster, &target, "48").await);
    assert_keeps_until_released(&mut cluster, &target, &earlier, "-keep-").await;
}

/// The first cluster to back up keeps the series, and may well be the clone.
#[tokio::test]
#[ignore = "slow"]
async fn the_backups_from_before_a_split_stay_until_an_operator_releases_them() {
    let mut cluster = Cluster::prepare(1, QUICK);
    let (target, directory) = (cluster.directory().join("backups"), cluster.data_directory(0));
    let shared = verified(&back_up_thrice(&mut cluster, &target, "all").await);
    let at_split = testkit::DiskImage::take(&directory);
    // A directory has only one image at a time, so this stamp stands for the keeper's first backup.
    let (series, _) = shared[0].rsplit_once('-').expect("it has a time");
    let stamp = target.join(format!("{series}.entry-99-999-0000000000000001"));
    std::fs::write(&stamp, "").expect("a file");
    // Only the split is to protect those backups.
    for name in back_up_thrice(&mut cluster, &target, "all").await {
        if name.contains("-keep-") {
            std::fs::remove_file(target.join(name)).expect("it was listed");
        }
    }
    std::fs::remove_file(stamp).expect("it stays");
    at_split.roll_back();
    assert_keeps_until_released(&mut cluster, &target, &shared, "-split-").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_bad_target_raises_the_metric_and_harms_nothing() {
    let bucket = testkit::s3::Bucket::start().await;
    let cluster = start(1, &bucket.location()).await;
    cluster.put_all((0..9).map(|number| format!("k/{number}")), &"x".repeat(1_000_000)).await;
    let is_failing = async || cluster.metric(0, "quorate_backup_failing").await == 1;
    until("an upload in parts", async || {
        cluster.metric(0, "quorate_backup_bytes").await > 9_000_000
    })
    .await;
    for fault in [&bucket.state.is_full, &bucket.state.flips_bits] {
        fault.store(true, Ordering::Relaxed);
        until("the failure", is_failing).await;
        let kept = verified(&bucket.names());
        until("the age to grow", async || {
            cluster.metric(0, "quorate_backup_age_seconds").await > 3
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
        ("--backup-to=backups --backup-recipients=age1typo", "public keys of age"),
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

#[tokio::test]
#[ignore = "slow"]
async fn an_encrypted_backup_restores_from_a_locked_bucket_and_no_plain_one_follows() {
    let (bucket, mut cluster) = (testkit::s3::Bucket::start().await, Cluster::prepare(1, QUICK));
    bucket.state.refuses_deletions.store(true, Ordering::Relaxed);
    let [wrong, right] = ["wrong", "right"].map(|name| cluster.directory().join(name));
    let mut public = String::new();
    for file in [&wrong, &right] {
        let mut command = quorate();
        command.arg("backup-key").arg(file);
        public = run(command).await.stdout;
    }
    let start = async |cluster: &mut Cluster, flags: &[&str]| {
        let mut member = cluster.command(0);
        member.args(["--backup-to", &bucket.location(), "--backup-interval=1s", "--backup-keep=1"]);
        cluster.server(0).spawn(member.args(flags).envs(S3_CREDENTIALS));
        cluster.wait_until_it_serves(0).await;
    };
    start(&mut cluster, &["--backup-recipients", &public]).await;
    cluster.put(0, "k/1", &"x".repeat(300_000)).await;
    let (expected, before) = (cluster.everything(0, "k/").await, verified(&bucket.names()).len());
    until("backups", async || verified(&bucket.names()).len() >= before + 3).await;
    assert_eq!(cluster.metric(0, "quorate_backup_failing").await, 0);
    cluster.kill(0);
    start(&mut cluster, &[]).await;
    until("the refusal", async || cluster.metric(0, "quorate_backup_failing").await == 1).await;

    let newest = verified(&bucket.names()).pop().expect("a backup");
    assert!(newest.ends_with(".db.age"), "{newest}");
    let mut restored = Cluster::prepare(1, QUICK);
    for (file, status) in [(&wrong, 1), (&right, 0)] {
        assert!(!restored.data_directory(0).exists());
        let mut command =
            restore(&restored, 0, bucket.location().replace('?', &format!("/{newest}?")));
        command.arg("--backup-key-file").arg(file).envs(S3_CREDENTIALS);
        let ended = run(command).await;
        assert_eq!(ended.status, Some(status), "{}", ended.stderr);
        assert_eq!(ended.stderr.contains("wrong key"), status == 1);
    }
    restored.start_member(0);
    restored.wait_until_it_serves(0).await;
    assert!(restored.everything(0, "k/").await == expected);
}

#[tokio::test]
#[ignore = "needs SeaweedFS: cargo xtask s3-backups"]
async fn backups_in_a_real_bucket_outlast_the_leader() {
    let weed = testkit::seaweed::Seaweed::start().await;
    let fetch = async |name: &str| weed.fetch(name).await;
    outlasts_the_leader(&weed.location(), async || weed.names().await, fetch).await;
}
