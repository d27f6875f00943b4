//! `quorate doctor` with real members and their data directories.

use std::fs;
use std::process::Command;

use testkit::cluster::Cluster;
use testkit::process::{quorate, run, succeed, until};

use crate::bad_input::QUICK;
use crate::membership::members;
use crate::routes::Page;

/// The doctor with the flags of a member. The flags in `changed` override them.
fn doctor(cluster: &Cluster, index: usize, changed: &str) -> Command {
    let mut command = quorate();
    command.args(["doctor", "--"]).args(cluster.command(index).get_args().skip(1));
    command.args(changed.split_whitespace());
    command
}

/// Checks that the doctor has these findings and no others, and the status that belongs to them.
async fn check(command: Command, expected: &[&str]) {
    let ended = run(command).await;
    let shown = format!("expected {expected:?}\n{}{}", ended.stdout, ended.stderr);
    let found = ended.stdout.lines().skip(1).filter(|line| !line.starts_with(' '));
    // The disk of this machine may be full or slow.
    let found = found.filter(|line| !line.contains(" disk of ") && !line.contains("log writes"));
    let found: Vec<_> = found.collect();
    assert_eq!(found.len(), expected.len(), "{shown}");
    assert!(found.iter().zip(expected).all(|(line, start)| line.starts_with(start)), "{shown}");
    let has_failed = expected.iter().any(|start| start.starts_with("FAILURE"));
    assert_eq!(ended.status, Some(has_failed.into()), "{shown}");
}

#[tokio::test]
#[ignore = "slow"]
async fn flags_that_contradict_the_data_are_found() {
    let mut cluster = Cluster::start_with(2, QUICK).await;
    cluster.put(0, "key", &"v".repeat(90_000)).await;
    check(doctor(&cluster, 0, "--force-new-cluster"), &["WARNING: --force-new-cluster"]).await;
    cluster.stop(0).await;
    cluster.kill(1);
    check(doctor(&cluster, 0, ""), &[]).await;
    let elsewhere = format!("--wal-dir={}", cluster.directory().join("wal").display());
    let foreign = format!("--data-dir={}", cluster.data_directory(1).display());
    let alone = format!("--initial-cluster=m0={}", cluster.peer_url(0));
    for (flag, finding) in [
        ("--name=other", "WARNING: --name is other, but the data is that of m0"),
        ("--initial-advertise-peer-urls=http://127.0.0.1:1", "WARNING: the peer URLs in the flags"),
        ("--listen-peer-urls=http://127.0.0.1:1", "WARNING: --listen-peer-urls"),
        ("--advertise-client-urls=http://127.0.0.1:1", "WARNING: --advertise-client-urls"),
        (&alone, "WARNING: --initial-cluster lists other members"),
        ("--quota-backend-bytes=100000", "WARNING: this member has 90 kB"),
        ("--quota-backend-bytes=50000", "FAILURE: this member has 90 kB"),
        ("--force-new-cluster", "FAILURE: --force-new-cluster"),
        (&elsewhere, "FAILURE: the log of this member is in"),
        (&foreign, "FAILURE: the flags are those of m0="),
    ] {
        check(doctor(&cluster, 0, flag), &[finding]).await;
    }

    let (file, data) = (cluster.directory().join("settings"), cluster.data_directory(0));
    for (flag, text) in [
        ("--env-file", format!("ETCD_NAME=other\nETCD_DATA_DIR={}", data.display())),
        ("--config-file", format!("name: other\ndata-dir: {}", data.display())),
    ] {
        fs::write(&file, text).expect("there is room");
        let mut command = quorate();
        command.args(["doctor", flag]).arg(&file);
        check(command, &["WARNING: --name is other"]).await;
    }
    let mut command = quorate();
    command.args(["doctor", "--data-dir"]).arg(&data).env("ETCD_NAEM", "m0");
    check(command, &["WARNING: ETCD_NAEM is not a setting"]).await;
}

#[tokio::test]
async fn a_damaged_log_is_not_repaired() {
    let mut cluster = Cluster::start_with(1, QUICK).await;
    cluster.stop(0).await;
    // A start restores the first header from its copy.
    let segment = cluster.data_directory(0).join("log/00000001.segment");
    let mut bytes = fs::read(&segment).expect("it is there");
    bytes[20] ^= 1;
    fs::write(&segment, &bytes).expect("there is room");
    check(doctor(&cluster, 0, ""), &[]).await;
    assert!(fs::read(&segment).expect("it is there") == bytes);
}

#[tokio::test]
async fn a_running_member_reports_its_quota_and_its_certificate_for_peers() {
    let mut cluster = Cluster::prepare(1, QUICK);
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
    let mut expired = rcgen::CertificateParams::default();
    expired.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let write = |flag: &str, text: String| {
        let file = cluster.directory().join(flag);
        fs::write(&file, text).expect("there is room");
        format!("--{flag}={}", file.display())
    };
    let flags = [
        write("peer-cert-file", expired.self_signed(&key).expect("it is signed").pem()),
        write("peer-key-file", key.serialize_pem()),
        "--quota-backend-bytes=100000".to_owned(),
    ];
    cluster.start_member_with(0, &flags);
    cluster.wait_until_it_serves(0).await;
    let doctor = || {
        let mut command = quorate();
        command.args(["doctor", "--endpoints", &cluster.client_address(0)]);
        command
    };
    let certificate = "FAILURE: the certificate of m0 (--peer-cert-file) has expired";
    check(doctor(), &[certificate]).await;
    cluster.put(0, "key", &"v".repeat(90_000)).await;
    check(doctor(), &[certificate, "WARNING: m0 has 90 kB of data"]).await;
}

/// The doctor once told the operator to wait for an election that could not succeed.
#[tokio::test]
#[ignore = "slow"]
async fn after_most_disks_are_lost_its_command_recovers_the_cluster() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    cluster.put(1, "key", "value").await;
    // The doctor finds the emptied members by the URLs that they have published before.
    let has_urls = async || members(&cluster, 1).await.iter().all(|it| !it.client_urls.is_empty());
    until("all members to publish their URLs", has_urls).await;
    for index in [0, 2] {
        cluster.kill(index);
        fs::remove_dir_all(cluster.data_directory(index)).expect("it is ours");
    }
    cluster.start_member(0);
    cluster.start_member(2);
    for index in [0, 2] {
        until("an emptied member to answer", async || cluster.status(index).await.is_ok()).await;
    }
    // The first endpoint has lost its list of members.
    let mut doctor = quorate();
    doctor.args(["doctor", "--endpoints", &cluster.endpoints()]);
    let printed = run(doctor).await.stdout;
    let problem = "FAILURE: no quorum: 2 of 3 voters lost their data (m0 and m2)";
    assert!(printed.contains(problem), "{printed}");
    let (_, advice) = printed.split_once("On m1, run `quorate ").expect(&printed);
    let (words, _) = advice.split_once('`').expect(&printed);
    let mut console =
        Page::open(&cluster.client_address(1), "/console/api/stream", None, None).await;
    let frame = console.line().await.expect("a frame");
    assert!(frame.contains(&format!("On m1, run `quorate {words}`")), "{frame}");
    drop(console);

    (0..3).for_each(|index| cluster.kill(index));
    let mut recover = quorate();
    assert!(!words.contains("--force"), "a copied command must lose nothing: {words}");
    recover.args(words.split(' ')).arg("--force");
    succeed(recover).await;
    cluster.start_member(1);
    cluster.wait_until_it_serves(1).await;
    assert_eq!(cluster.get(1, "key").await.expect("it serves"), Some(b"value".to_vec()));
}
