//! Members compare their data. To make it differ, they are restored from different backups.

use std::fs::File;
use std::path::Path;

use quorate_etcd_file::Database;
use quorate_store_machine::backup::Checked;
use quorate_store_member::config::{Flags, ServerConfig};
use testkit::cluster::proto::etcdserverpb::alarm_request::AlarmAction;
use testkit::cluster::proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, HashKvRequest, MemberRemoveRequest,
};
use testkit::cluster::{Cluster, put};
use testkit::http_client::ask;
use testkit::origin::save;
use testkit::process::{free_port, until};

use crate::bad_input::QUICK;

/// The member with the other backup.
const ODD: usize = 2;
const NOT_AT_START: &str = "--feature-gates=InitialCorruptCheck=false";

/// Uses the library, because by default `quorate snapshot restore` gives each backup its own cluster ID.
fn restore(cluster: &Cluster, index: usize, file: &Path) {
    let command = cluster.command(index);
    let flags = command.get_args().skip(1).map(|flag| flag.to_string_lossy().into_owned());
    let flags = Flags::parse(flags, []).expect("known flags");
    let config = ServerConfig::from_flags(&flags).expect("valid flags");
    let mut backup = Database::open(File::open(file).expect("it was saved")).expect("a backup");
    let backup = Checked::new(&mut backup, &mut |_, _| ()).expect("it is intact");
    let restored = quorate_store_member::restore(&config, backup, Vec::new(), 0, &mut |_, _| ());
    restored.expect("there is room");
}

/// Starts three members from backups in which one key had these values, one after the other.
async fn restored(usual: &[&str], odd: &[&str], flags: &[&'static str]) -> Cluster {
    let write = async |old: &mut Cluster, index| {
        for value in if index == ODD { odd } else { usual } {
            old.put(0, "key", value).await;
        }
    };
    restored_from(write, flags).await
}

/// Starts three members from two backups. `write` fills the source of each, and gets the first member
/// that restores it.
async fn restored_from(
    write: impl AsyncFn(&mut Cluster, usize),
    flags: &[&'static str],
) -> Cluster {
    let mut cluster = Cluster::prepare(3, &[QUICK, &["--auto-repair=false"], flags].concat());
    for members in [0..ODD, ODD..3] {
        let mut old = Cluster::start_with(1, QUICK).await;
        write(&mut old, members.start).await;
        let file = save(&old).await;
        for index in members {
            restore(&cluster, index, &file);
        }
    }
    // Two members that differ could not tell which of them is wrong, so the majority starts first.
    (0..ODD).for_each(|index| cluster.start_member(index));
    cluster.leader().await;
    cluster.start_member(ODD);
    until("the last member to start", async || cluster.status(ODD).await.is_ok()).await;
    cluster
}

/// The IDs of the members with the alarm CORRUPT.
async fn corrupt(cluster: &Cluster) -> Option<Vec<u64>> {
    let request = AlarmRequest { alarm: AlarmType::Corrupt.into(), ..AlarmRequest::default() };
    let alarms = cluster.maintenance(0).alarm(request).await.ok()?.into_inner().alarms;
    Some(alarms.iter().map(|alarm| alarm.member_id).collect())
}

async fn until_only_the_odd_member_is_corrupt(cluster: &Cluster) -> u64 {
    let odd = cluster.id(ODD).await;
    until("the alarm", async || corrupt(cluster).await == Some(vec![odd])).await;
    odd
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_with_another_value_is_found_at_its_start_and_can_be_removed() {
    let cluster = restored(&["right"], &["wrong"], &["--compact-hash-check-enabled=false"]).await;
    let id = until_only_the_odd_member_is_corrupt(&cluster).await;
    let refused = cluster.kv(0).put(put("a".into(), "b".into())).await.expect_err("the alarm");
    assert_eq!(refused.message(), "etcdserver: corrupt cluster");
    let refused = cluster.get(ODD, "key").await.expect_err("the wrong value is not served");
    assert_eq!(refused.message(), "etcdserver: corrupt cluster");
    assert_eq!(cluster.get(0, "key").await.expect("others serve"), Some(b"right".to_vec()));

    let hash = async |index| {
        let answer = cluster.maintenance(index).hash_kv(HashKvRequest::default()).await;
        answer.expect("it works during the alarm").into_inner().hash
    };
    assert_eq!(hash(0).await, hash(1).await);
    assert_ne!(hash(0).await, hash(ODD).await);

    cluster.cluster(0).member_remove(MemberRemoveRequest { id }).await.expect("a majority is left");
    until("the alarm to end", async || corrupt(&cluster).await == Some(Vec::new())).await;
    cluster.put(0, "a", "b").await;
}

#[tokio::test]
async fn a_member_with_another_value_is_rebuilt_and_clears_its_alarm() {
    let cluster = restored(&["right"], &["wrong"], &["--auto-repair=true"]).await;
    until("the rebuild", async || cluster.log(ODD).contains("cleared the alarm CORRUPT")).await;
    cluster.put(ODD, "a", "b").await;
    assert_eq!(cluster.get(ODD, "key").await.expect("it serves"), Some(b"right".to_vec()));
    assert!(cluster.data_directory(ODD).join("store.discarded").exists());
}

/// A call of the JSON API that must succeed.
async fn call(cluster: &Cluster, index: usize, path: &str, body: &str) -> String {
    let answer = ask(&cluster.client_address(index), "POST", path, &[], body).await;
    assert_eq!(answer.status, 200, "{}", answer.body);
    answer.body
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_with_other_roles_is_rebuilt() {
    let add_role = async |old: &mut Cluster, index| {
        call(old, 0, "/v3/auth/role/add", &format!(r#"{{"name": "of-{index}"}}"#)).await;
    };
    let cluster = restored_from(add_role, &["--auto-repair=true"]).await;
    until("the rebuild", async || cluster.log(ODD).contains("cleared the alarm CORRUPT")).await;
    assert!(call(&cluster, ODD, "/v3/auth/role/list", "{}").await.contains(r#"["of-0"]"#));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_with_another_lease_is_found() {
    let grant = async |old: &mut Cluster, index| {
        call(old, 0, "/v3/lease/grant", &format!(r#"{{"ID": 7, "TTL": {}}}"#, 600 + index)).await;
    };
    until_only_the_odd_member_is_corrupt(&restored_from(grant, &[]).await).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_with_other_keys_of_consul_is_found() {
    let write = async |old: &mut Cluster, index| {
        if index == ODD {
            let consul = format!("127.0.0.1:{}", free_port());
            old.kill(0);
            old.start_member_with(0, &[format!("--consul-http-addr={consul}")]);
            old.wait_until_it_serves(0).await;
            assert_eq!(ask(&consul, "PUT", "/v1/kv/a", &[], "odd").await.body.trim(), "true");
        }
    };
    until_only_the_odd_member_is_corrupt(&restored_from(write, &[]).await).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_leader_finds_an_older_backup_again_after_the_alarm_was_disarmed() {
    let flags = [NOT_AT_START, "--compact-hash-check-time=200ms"];
    let cluster = restored(&["1", "2"], &["1"], &flags).await;
    let member_id = until_only_the_odd_member_is_corrupt(&cluster).await;
    let (action, alarm) = (AlarmAction::Deactivate.into(), AlarmType::Corrupt.into());
    let disarmed = cluster.maintenance(0).alarm(AlarmRequest { action, member_id, alarm }).await;
    assert_eq!(disarmed.expect("it is disarmed").into_inner().alarms.len(), 1);
    until_only_the_odd_member_is_corrupt(&cluster).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_comparison_of_all_keys_works_alone() {
    let flags = [NOT_AT_START, "--compact-hash-check-enabled=false", "--corrupt-check-time=200ms"];
    until_only_the_odd_member_is_corrupt(&restored(&["right"], &["wrong"], &flags).await).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn different_histories_with_equal_contents_are_only_a_warning() {
    let cluster = restored(&["one", "same"], &["other", "same"], &[]).await;
    until("the warning", async || cluster.log(ODD).contains("different histories")).await;
    assert_eq!(corrupt(&cluster).await, Some(Vec::new()));
}

#[tokio::test]
#[ignore = "slow"]
async fn writes_compactions_and_kills_cause_no_false_alarm() {
    let flags = ["--compact-hash-check-time=10ms", "--corrupt-check-time=10ms"];
    let mut cluster = Cluster::start_with(3, &flags).await;
    for _ in 0..3 {
        let leader = cluster.leader().await;
        let mut revision = 0;
        for number in 0..200 {
            let follower = (leader + 1) % 3;
            match number {
                50 => cluster.kill(follower),
                100 => cluster.start_member(follower),
                _ => {}
            }
            match number % 20 {
                0 => call(&cluster, leader, "/v3/lease/grant", r#"{"ID": 7, "TTL": 600}"#).await,
                5 => call(&cluster, leader, "/v3/auth/role/add", r#"{"name": "a"}"#).await,
                10 => call(&cluster, leader, "/v3/lease/revoke", r#"{"ID": 7}"#).await,
                15 => call(&cluster, leader, "/v3/auth/role/delete", r#"{"role": "a"}"#).await,
                _ => String::new(),
            };
            let put = put(format!("key-{}", number % 9), number.to_string());
            let answer = cluster.kv(leader).put(put).await.expect("no alarm").into_inner();
            revision = answer.header.expect("a header").revision;
        }
        let compaction = CompactionRequest { revision, physical: false };
        cluster.kv(leader).compact(compaction).await.expect("no alarm");
        let field = format!("\"compact_revision\":{revision}");
        let is_check = |line: &str| line.contains("compaction hash check") && line.contains(&field);
        let is_checked = async || (0..3).any(|index| cluster.log(index).lines().any(is_check));
        until("a comparison of all members", is_checked).await;
    }
    for log in (0..3).map(|index| cluster.log(index)) {
        assert!(!log.contains("CORRUPT") && !log.contains("different histories"), "{log}");
    }
}
