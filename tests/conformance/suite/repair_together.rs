//! Damage together with a second trouble: more damage, or a member that is down.

use std::fs;
use std::os::unix::fs::FileExt as _;

use testkit::cluster::Cluster;
use testkit::cluster::proto::etcdserverpb::LeaseTimeToLiveRequest;
use testkit::process::{quorate, run, until};

use crate::bad_input::assert_no_panic;
use crate::lease::grant;
use crate::repair::{FLAGS, MARK, REPAIRED, flip, flip_text, old_value, with_an_old_value};

const MEMBERS: [usize; 3] = [0, 1, 2];

fn text(number: usize) -> String {
    format!("the damaged value {number} of three")
}

/// Three members with three marked values, each in pages of its own, and no longer in memory.
async fn with_three_values() -> Cluster {
    let (mut cluster, padding) = (Cluster::start_with(3, FLAGS).await, ".".repeat(9000));
    for number in MEMBERS {
        let value = format!("{padding}{}{padding}{}{padding}", text(number), text(number));
        cluster.put(0, &format!("key{number}"), &value).await;
    }
    for number in 0..40 {
        cluster.put(0, &format!("filler{number}"), &"x".repeat(100_000)).await;
    }
    for member in MEMBERS {
        let is_flushed =
            async || cluster.status(member).await.is_ok_and(|it| it.db_size_in_use > 4_000_000);
        until("a flush", is_flushed).await;
    }
    for member in MEMBERS {
        cluster.stop(member).await;
    }
    cluster
}

async fn start_all(cluster: &mut Cluster) {
    MEMBERS.into_iter().for_each(|member| cluster.start_member(member));
    cluster.leader().await;
}

async fn assert_has_all_values(cluster: &Cluster, member: usize) {
    for number in MEMBERS {
        let value = cluster.get(member, &format!("key{number}")).await.expect("the first read");
        let value = String::from_utf8(value.expect("it exists")).expect("text");
        assert_eq!(value.matches(&text(number)).count(), 2);
    }
}

async fn until_all_are_repaired(cluster: &Cluster) {
    for member in MEMBERS {
        until("the repair", async || cluster.log(member).contains(REPAIRED)).await;
        cluster.wait_until_it_serves(member).await;
        assert_has_all_values(cluster, member).await;
        assert!(!cluster.log(member).contains("unusable"), "{}", cluster.log(member));
    }
    cluster.put(0, "after", "value").await;
    // The leader may have got its state only after its election.
    grant(cluster, 0, 1, 1).await;
    let request = LeaseTimeToLiveRequest { id: 1, keys: false };
    let time_left = async || cluster.lease(1).lease_time_to_live(request).await;
    until("the expiry", async || time_left().await.is_ok_and(|it| it.get_ref().ttl == -1)).await;
    assert_no_panic(cluster);
}

/// Leaves each value intact on one member.
fn damage_all(cluster: &Cluster, part: &str) {
    for member in MEMBERS {
        let others = MEMBERS.into_iter().filter(|&number| number != member);
        others.for_each(|number| flip_text(cluster, member, part, &text(number)));
    }
}

/// One read ended all three members.
#[tokio::test]
async fn three_damaged_stores_repair_each_other() {
    let mut cluster = with_three_values().await;
    start_all(&mut cluster).await;
    for member in MEMBERS {
        cluster.wait_until_it_serves(member).await;
    }
    damage_all(&cluster, "store");
    for member in MEMBERS {
        assert_has_all_values(&cluster, member).await;
    }
    cluster.put(0, "after", "value").await;
    assert_no_panic(&cluster);
}

/// Such members never returned.
#[tokio::test]
#[ignore = "slow"]
async fn three_damaged_logs_and_stores_repair_each_other_at_the_start() {
    let mut cluster = with_three_values().await;
    damage_all(&cluster, "log");
    damage_all(&cluster, "store");
    start_all(&mut cluster).await;
    until_all_are_repaired(&cluster).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn three_damaged_logs_replace_three_lost_stores() {
    let mut cluster = with_three_values().await;
    damage_all(&cluster, "log");
    for member in MEMBERS {
        fs::remove_dir_all(cluster.data_directory(member).join("store")).expect("removed");
    }
    start_all(&mut cluster).await;
    until_all_are_repaired(&cluster).await;
}

/// The member left its cluster for the repair, which ended the quorum.
#[tokio::test]
#[ignore = "slow"]
async fn a_repair_keeps_the_quorum_while_a_member_is_down() {
    let mut cluster = with_an_old_value().await;
    cluster.kill(1);
    cluster.leader().await;
    flip(&cluster, 0, "store");
    let read = cluster.kv(0).range(old_value()).await.expect("the peer has it").into_inner();
    assert_eq!(read.kvs[0].value, MARK.as_bytes());
    until("the repair", async || {
        cluster.put(2, "key", "meanwhile").await;
        cluster.log(0).contains(REPAIRED)
    })
    .await;
}

/// The roles in a cluster whose last write only two members have.
struct Roles {
    leader: usize,
    damaged: usize,
    behind: usize,
}

/// Ends all members. One of them lacks the marked value, which is the last write.
async fn with_one_member_behind() -> (Cluster, Roles) {
    let mut cluster = Cluster::start_with(3, FLAGS).await;
    let leader = cluster.leader().await;
    let (damaged, behind) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.put(behind, "key", "old").await;
    cluster.kill(behind);
    cluster.put(leader, "key", MARK).await;
    cluster.kill(damaged);
    cluster.kill(leader);
    (cluster, Roles { leader, damaged, behind })
}

/// Starts all but the leader, which alone has the marked value intact, and then the leader.
async fn assert_the_write_survives(mut cluster: Cluster, Roles { leader, damaged, behind }: Roles) {
    cluster.start_member(behind);
    cluster.start_member(damaged);
    let waits = format!("waits for a copy from m{leader}");
    let is_named = async || {
        let status = cluster.status(damaged).await;
        status.is_ok_and(|status| status.errors.iter().any(|error| error.ends_with(&waits)))
    };
    until("the name of the member that is needed", is_named).await;
    assert!(cluster.log(damaged).contains("start these members"), "{}", cluster.log(damaged));
    assert_eq!(cluster.status(behind).await.expect("it is up").leader, 0);
    let mut doctor = quorate();
    doctor.args(["doctor", "--endpoints", &cluster.client_address(damaged)]);
    let shown = run(doctor).await.stdout;
    assert!(shown.contains(&waits) && shown.contains("its log has entries 1 to"), "{shown}");

    cluster.start_member(leader);
    for member in MEMBERS {
        cluster.wait_until_it_serves(member).await;
        assert_eq!(cluster.get(member, "key").await.expect("it serves"), Some(MARK.into()));
    }
}

/// Without that write, it would help to elect a leader that lacks it (NATS 2.12.1).
#[tokio::test]
#[ignore = "slow"]
async fn a_flipped_bit_in_the_last_write_loses_nothing() {
    let (cluster, roles) = with_one_member_behind().await;
    flip(&cluster, roles.damaged, "log");
    assert_the_write_survives(cluster, roles).await;
}

/// The member took it for a write that a power failure had interrupted.
#[tokio::test]
#[ignore = "slow"]
async fn a_zeroed_sector_in_the_last_write_loses_nothing() {
    let (cluster, roles) = with_one_member_behind().await;
    let segment = cluster.data_directory(roles.damaged).join("log/00000001.segment");
    let bytes = fs::read(&segment).expect("a segment");
    let at = bytes.windows(MARK.len()).position(|it| it == MARK.as_bytes()).expect("it is logged");
    let file = fs::File::options().write(true).open(segment).expect("a segment");
    file.write_all_at(&[0; 512], at as u64 / 512 * 512).expect("written");
    let mut doctor = quorate();
    doctor.args(["doctor", "--data-dir"]).arg(cluster.data_directory(roles.damaged));
    let shown = run(doctor).await.stdout;
    assert!(shown.contains("may have acknowledged later ones"), "{shown}");
    assert_the_write_survives(cluster, roles).await;
}
