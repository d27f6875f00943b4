//! Full disks and flipped bits. A member that cannot write stops, and a member with damaged data
//! does not start. Neither loses or changes data.

use std::fs;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use testkit::cluster::proto::etcdserverpb::DeleteRangeRequest;
use testkit::cluster::{Cluster, put};
use testkit::process::until;
use testkit::quota::Quota;

use super::{FAULT, QUICK, REFUSED, assert_contains, assert_no_panic, refused, skipped};
use crate::upgrade::format_level;

/// The file that contains these bytes, and their position.
fn find(directory: &Path, wanted: &[u8]) -> (PathBuf, usize) {
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        let bytes = fs::read(&path).expect("a file");
        // Blocks of zeros are common and cannot match.
        for (number, block) in bytes.chunks(4096).enumerate() {
            if block.iter().any(|&byte| byte != 0)
                && let Some(at) = block.windows(wanted.len()).position(|found| found == wanted)
            {
                return (path, number * 4096 + at);
            }
        }
    }
    panic!("{} is nowhere in {}", String::from_utf8_lossy(wanted), directory.display());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_flipped_bit_in_acknowledged_data_is_reported_and_unchanged() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    let flipped = (cluster.leader().await + 1) % 3;
    for number in 0..5 {
        cluster.put(flipped, "key", &format!("acknowledged value {number}")).await;
    }
    cluster.wait_until_caught_up(flipped).await;
    cluster.kill(flipped);
    for number in [1, 3, 4] {
        let value = format!("acknowledged value {number}");
        let (file, at) = find(&cluster.data_directory(flipped).join("log"), value.as_bytes());
        let good = fs::read(&file).expect("a segment");
        let mut bad = good.clone();
        bad[at + 5] ^= 0x10;
        fs::write(&file, &bad).expect("written");
        let sector = format!("is damaged at byte {}", at / 512 * 512);
        let words = &[&file.display().to_string(), &sector, "checksum", "nothing was changed"];
        let mut command = cluster.command(flipped);
        command.arg("--auto-repair=false");
        refused(command, REFUSED, &words.map(|word| word as &str)).await;
        assert!(fs::read(&file).expect("there") == bad, "the file was changed");
        fs::write(&file, &good).expect("written");
    }
    let other = (flipped + 1) % 3;
    cluster.put(other, "meanwhile", "value").await;
    cluster.start_member(flipped);
    cluster.wait_until_it_serves(flipped).await;
    let value = cluster.get(flipped, "key").await.expect("served");
    assert_eq!(value, Some(b"acknowledged value 4".to_vec()));
    assert_no_panic(&cluster);
}

/// Each segment has two copies of its header. A damaged copy is rewritten and reported.
#[tokio::test]
async fn a_damaged_copy_of_a_header_is_restored_and_reported() {
    let mut cluster = Cluster::start_with(1, QUICK).await;
    cluster.put(0, "key", "value").await;
    cluster.kill(0);
    let log = cluster.data_directory(0).join("log");
    let segments = fs::read_dir(&log).expect("a log").map(|entry| entry.expect("an entry").path());
    let segment = segments
        .filter(|path| path.extension().is_some_and(|extension| extension == "segment"))
        .min()
        .expect("a segment");
    let good = fs::read(&segment).expect("a segment");
    let mut bad = good.clone();
    bad[20] ^= 0x10;
    fs::write(&segment, &bad).expect("written");
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    let words = [&segment.display().to_string(), "was damaged", "has been restored", "WARN"];
    assert_contains(&cluster.log(0), &words.map(|word| word as &str));
    assert_eq!(cluster.get(0, "key").await.expect("served"), Some(b"value".to_vec()));
    assert_eq!(fs::read(&segment).expect("a segment")[..512], good[..512], "it is restored");
}

/// A limit on the size of files simulates a full disk without special permissions.
#[tokio::test]
async fn a_log_is_created_once_there_is_space() {
    const BYTES_MAX: libc::rlim_t = 1 << 20;
    let mut cluster = Cluster::prepare(1, QUICK);
    let mut limited = cluster.command(0);
    let limit = || {
        let limit = libc::rlimit { rlim_cur: BYTES_MAX, rlim_max: BYTES_MAX };
        // SAFETY: the call is async-signal-safe and reads only `limit`.
        match unsafe { libc::setrlimit(libc::RLIMIT_FSIZE, &limit) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    };
    // SAFETY: the closure allocates nothing and takes no lock.
    unsafe { limited.pre_exec(limit) };
    let shown = cluster.data_directory(0).display().to_string();
    refused(limited, FAULT, &["data directory", &shown, "File too large"]).await;
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    assert_no_panic(&cluster);
}

/// A small file system in memory, mounted until this is dropped.
struct SmallDisk {
    path: PathBuf,
}

impl SmallDisk {
    /// Returns `None` without the permission to mount.
    fn mount(path: &Path, mebibytes: u64) -> Option<Self> {
        fs::create_dir_all(path).expect("a directory");
        let disk = Self { path: path.to_owned() };
        disk.run(&["-t", "tmpfs", "-o", &format!("size={mebibytes}m"), "quorate"]).then_some(disk)
    }

    fn resize(&self, mebibytes: u64) {
        assert!(self.run(&["-o", &format!("remount,size={mebibytes}m")]), "the remount failed");
    }

    fn run(&self, arguments: &[&str]) -> bool {
        let mut mount = Command::new("mount");
        mount.args(arguments).arg(&self.path).stderr(Stdio::null());
        mount.status().is_ok_and(|status| status.success())
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let mut unmount = Command::new("umount");
        // Lazy, because a failed test can leave a member running for a moment.
        let _ = unmount.arg("-l").arg(&self.path).stderr(Stdio::null()).status();
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn without_auto_repair_a_full_disk_stops_the_member_and_loses_nothing() {
    // Less than a segment, then one segment and a part of the next.
    const TOO_SMALL: u64 = 8;
    const ONE_SEGMENT: u64 = 24;
    const ROOM: u64 = 300;
    let mut cluster = Cluster::prepare(1, &[QUICK, &["--auto-repair=false"]].concat());
    let Some(disk) = SmallDisk::mount(&cluster.data_directory(0), TOO_SMALL) else {
        skipped("only root can make a small disk");
        return;
    };
    let shown = cluster.data_directory(0).display().to_string();
    let words = ["data directory", &shown, "no space left", "free some space"];
    refused(cluster.command(0), FAULT, &words).await;

    // A new cluster flushes its format level at once. Without room, it could stop before any put.
    disk.resize(ROOM);
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    until("the level", async || format_level(&cluster.client_address(0)).await > 0).await;
    // An earlier flush may lack the level, so wait for a flush that has a later put.
    let empty_bytes = cluster.status(0).await.expect("it serves").db_size_in_use;
    cluster.kv(0).put(put("first".to_owned(), "x".repeat(10_000))).await.expect("it has room");
    until("a flush with the level", async || {
        cluster.status(0).await.is_ok_and(|status| status.db_size_in_use > empty_bytes + 5000)
    })
    .await;
    assert_eq!(cluster.stop(0).await, Some(0));
    let spare = cluster.data_directory(0).join("log/00000002.spare");
    fs::remove_file(spare).expect("the log has begun its next segment");

    disk.resize(ONE_SEGMENT);
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    let value = "x".repeat(1_500_000);
    let mut acknowledged = Vec::new();
    let error = loop {
        let key = format!("key{:03}", acknowledged.len());
        match cluster.kv(0).put(put(key.clone(), value.clone())).await {
            Ok(_) => acknowledged.push(key),
            Err(error) => break error,
        }
        assert!(acknowledged.len() < 100, "more than the disk has room for");
    };
    // The outcome of the last put is unknown.
    assert_eq!(error.code(), tonic::Code::Unavailable, "{error}");
    assert_eq!(cluster.ended(0).await, Some(FAULT));
    let log = cluster.log(0);
    let last = log.lines().last().unwrap_or_default();
    assert_contains(last, &["quorate server: stopped", &shown, "no space left", "free some space"]);
    assert_eq!(log.matches("cannot prepare the log").count(), 1, "{log}");

    disk.resize(ROOM);
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    until("the member to have applied its log", async || {
        let last = acknowledged.last().expect("some were acknowledged");
        cluster.get(0, last).await.is_ok_and(|value| value.is_some())
    })
    .await;
    for key in &acknowledged {
        let found = cluster.get(0, key).await.expect("served");
        assert!(found.as_deref() == Some(value.as_bytes()), "{key} was acknowledged");
    }
    cluster.put(0, "room", "again").await;
    assert_no_panic(&cluster);
    drop(cluster);
    drop(disk);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_continues_when_its_full_disk_has_room_again() {
    let mut cluster = Cluster::prepare(1, QUICK);
    let Some(disk) = SmallDisk::mount(&cluster.data_directory(0), 200) else {
        skipped("only root can make a small disk");
        return;
    };
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    cluster.put(0, "kept", "value").await;
    let filler = cluster.data_directory(0).join("filler");
    let mut file = fs::File::create(&filler).expect("a file");
    io::copy(&mut io::repeat(0), &mut file).expect_err("the disk is full");
    drop(file);
    // Deletes pass the alarm, and these ones fill the log.
    let delete = DeleteRangeRequest { key: vec![1; 1 << 20].into(), ..Default::default() };
    until("the member to wait", async || {
        let _ = cluster.kv(0).delete_range(delete.clone()).await;
        cluster.log(0).contains("continues as soon as there is room")
    })
    .await;
    fs::remove_file(filler).expect("removed");
    until("a put", async || cluster.kv(0).put(put("a".into(), "b".into())).await.is_ok()).await;
    assert_eq!(cluster.get(0, "kept").await.expect("served"), Some(b"value".to_vec()));
    assert_no_panic(&cluster);
    drop(cluster);
    drop(disk);
}

#[tokio::test]
#[ignore = "slow"]
async fn under_a_hidden_quota_reads_and_deletions_go_on() {
    let mut cluster = Cluster::prepare(1, QUICK);
    let Some(quota) = Quota::mount(&cluster.data_directory(0), 170) else {
        skipped("a quota needs root and btrfs-progs");
        return;
    };
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    cluster.put(0, "kept", "value").await;
    let (value, mut count) = ("x".repeat(1_400_000), 0);
    until("the alarm NOSPACE", async || {
        count += 1;
        let answer = cluster.kv(0).put(put(format!("key{count}"), value.clone())).await;
        answer.is_err_and(|status| status.code() == tonic::Code::ResourceExhausted)
    })
    .await;
    assert_eq!(cluster.metric(0, r#"quorate_disk_free_bytes{directory="data"}"#).await, 0);
    assert_eq!(cluster.get(0, "kept").await.expect("served"), Some(b"value".to_vec()));
    let delete = DeleteRangeRequest { key: b"kept".to_vec().into(), ..Default::default() };
    assert_eq!(cluster.kv(0).delete_range(delete).await.expect("served").get_ref().deleted, 1);
    quota.limit(1000);
    until("a put", async || cluster.kv(0).put(put("a".into(), "b".into())).await.is_ok()).await;
    assert_no_panic(&cluster);
    drop(cluster);
    drop(quota);
}
