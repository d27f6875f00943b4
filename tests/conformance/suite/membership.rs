//! Adding, removing, replacing and moving members, as real processes.

mod addresses;

use std::fs;
use std::sync::Arc;

use testkit::cluster::Cluster;
use testkit::cluster::proto::etcdserverpb::{
    Member, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest, MoveLeaderRequest,
};
use testkit::cluster::quick::{ELECTION, HEARTBEAT};
use testkit::process::{free_port, until};
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::bad_input::assert_no_panic;
use crate::lease;
use crate::load::{Record, load, longest_silence, verify};

const QUICK: &[&str] = &[HEARTBEAT, ELECTION];

/// Also allows member changes while members are down.
const QUICK_AND_NOT_STRICT: &[&str] = &[HEARTBEAT, ELECTION, "--strict-reconfig-check=false"];

pub(crate) async fn members(cluster: &Cluster, at: usize) -> Vec<Member> {
    let request = MemberListRequest { linearizable: true };
    let answer = cluster.cluster(at).member_list(request).await.expect("it serves");
    answer.into_inner().members
}

/// Adds a prepared member, and returns its ID.
async fn add(cluster: &Cluster, at: usize, index: usize, is_learner: bool) -> Result<u64, Status> {
    let request = MemberAddRequest { peer_urls: vec![cluster.peer_url(index)], is_learner };
    let answer = cluster.cluster(at).member_add(request).await?.into_inner();
    Ok(answer.member.expect("the added member").id)
}

async fn remove(cluster: &Cluster, at: usize, id: u64) -> Result<Vec<Member>, Status> {
    let removed = cluster.cluster(at).member_remove(MemberRemoveRequest { id }).await?;
    Ok(removed.into_inner().members)
}

/// Promotes a learner as soon as it has caught up.
async fn promote(cluster: &Cluster, at: usize, id: u64) {
    until("the learner to have caught up", async || {
        match cluster.cluster(at).member_promote(MemberPromoteRequest { id }).await {
            Ok(_) => true,
            Err(status) => {
                assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
                assert!(status.message().contains("in sync with leader"), "{status}");
                false
            }
        }
    })
    .await;
}

/// Waits until the configuration records the incarnation of every member.
async fn wait_until_recorded(cluster: &Cluster) {
    let recorded = |index| cluster.log(index).contains("\"recorded\":3");
    until("every incarnation to be recorded", async || (0..cluster.count()).all(recorded)).await;
}

#[tokio::test]
async fn a_learner_joins_is_promoted_and_replaces_another_member() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    for number in 0..50 {
        cluster.put(number % 3, &format!("key{number:02}"), "value").await;
    }
    let joining = cluster.prepare_another();
    let id = add(&cluster, 0, joining, true).await.expect("a learner");
    let listed = members(&cluster, 1).await;
    let added = listed.iter().find(|member| member.id == id).expect("listed");
    assert!(added.is_learner && added.name.is_empty() && added.client_urls.is_empty());
    assert_eq!(added.peer_urls, [cluster.peer_url(joining)]);

    cluster.start_member(joining);
    cluster.wait_until_it_serves(joining).await;
    assert_eq!(cluster.id(joining).await, id);
    assert!(cluster.status(joining).await.expect("it is up").is_learner);
    lease::grant(&cluster, 0, 7, 600).await;
    assert_eq!(lease::leases(&cluster, joining).await, [7]);
    promote(&cluster, 1, id).await;
    cluster.wait_until_caught_up(joining).await;
    assert_eq!(cluster.everything(joining, "key").await.len(), 50);
    let all = members(&cluster, joining).await;
    assert!(all.iter().all(|member| !member.is_learner && !member.name.is_empty()), "{all:?}");

    // A removed leader reports that and stops, and the others elect a new one.
    let leader = cluster.leader().await;
    let (gone, staying) = (cluster.id(leader).await, (leader + 1) % 4);
    let left = remove(&cluster, leader, gone).await.expect("a leader can be removed");
    assert_eq!(left.len(), 3);
    assert_eq!(cluster.ended(leader).await, Some(0));
    assert!(cluster.log(leader).contains("stopped: this member was removed from its cluster"));
    cluster.put(staying, "after", "value").await;
    assert!(members(&cluster, staying).await.iter().all(|member| member.id != gone));

    // If it is started again, it stops with the reason. It may know that from its own log, or from
    // the other members, which reject it.
    let before = cluster.leader().await;
    cluster.start_member(leader);
    assert_eq!(cluster.ended(leader).await, Some(0));
    let log = cluster.log(leader);
    let from_log = log.matches("stopped: this member was removed from its cluster").count() == 2;
    assert!(from_log || log.contains("reject this member because it was removed"), "{log}");
    // Bitnami's image starts a member to find out whether it still is one, and waits for these.
    assert!(log.contains("established TCP streaming connection with remote peer"), "{log}");
    assert!(log.contains("the member has been permanently removed from the cluster"), "{log}");
    assert_eq!(cluster.leader().await, before);

    // The new member keeps its identity after a restart.
    cluster.kill(joining);
    cluster.start_member(joining);
    cluster.wait_until_it_serves(joining).await;
    assert_eq!(cluster.id(joining).await, id);
    assert_no_panic(&cluster);
}

#[tokio::test]
#[ignore = "slow"]
async fn one_becomes_three_by_voters_alone() {
    let mut cluster = Cluster::start_with(1, QUICK).await;
    cluster.put(0, "key", "value").await;
    for _ in 0..2 {
        let joining = cluster.prepare_another();
        until("the others to be connected", async || {
            add(&cluster, 0, joining, false).await.is_ok()
        })
        .await;
        // An added member that has not started must not block writes.
        cluster.put(0, "key", "value").await;
        cluster.start_member(joining);
        cluster.wait_until_it_serves(joining).await;
        cluster.put(joining, "by", &joining.to_string()).await;
    }
    assert_eq!(members(&cluster, 2).await.len(), 3);
    // Once all are voters, any member can fail.
    until("all to be voters", async || {
        (0..3).all(|index| cluster.log(index).contains("\"voters\":3"))
    })
    .await;
    let leader = cluster.leader().await;
    cluster.kill(leader);
    cluster.put((leader + 1) % 3, "after", "value").await;
    assert_no_panic(&cluster);
}

#[tokio::test]
async fn a_member_removed_while_it_was_down_stops_when_it_returns() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    let away = (cluster.leader().await + 1) % 3;
    let id = cluster.id(away).await;
    let at = (away + 1) % 3;
    cluster.kill(away);
    cluster.put(at, "meanwhile", "value").await;
    remove(&cluster, at, id).await.expect("it is down");
    cluster.start_member(away);
    assert_eq!(cluster.ended(away).await, Some(0));
    let log = cluster.log(away);
    assert!(log.contains("reject this member because it was removed"), "{log}");
    cluster.put(at, "after", "value").await;
    assert_no_panic(&cluster);
}

/// Replaces a running member with a new one, and returns the new one.
async fn replace(cluster: &mut Cluster, old: usize) -> usize {
    let new = cluster.prepare_another();
    let id = add(cluster, old, new, true).await.expect("a learner");
    cluster.start_member(new);
    promote(cluster, old, id).await;
    let gone = cluster.id(old).await;
    until("the quorum to be up", async || remove(cluster, new, gone).await.is_ok()).await;
    assert_eq!(cluster.ended(old).await, Some(0));
    new
}

/// All members in its log and its flags are gone, so the new members must find it.
#[tokio::test]
#[ignore = "slow"]
async fn a_member_finds_a_cluster_whose_other_members_were_all_replaced() {
    let mut cluster = Cluster::start_with(3, QUICK_AND_NOT_STRICT).await;
    let away = (cluster.leader().await + 1) % 3;
    let id = cluster.id(away).await;
    cluster.kill(away);
    let mut at = away;
    for old in [(away + 1) % 3, (away + 2) % 3] {
        at = replace(&mut cluster, old).await;
    }
    cluster.put(at, "meanwhile", "value").await;
    cluster.start_member(away);
    cluster.wait_until_it_serves(away).await;
    assert_eq!(cluster.id(away).await, id);
    assert_eq!(cluster.get(away, "meanwhile").await.expect("served"), Some(b"value".to_vec()));
    // It also votes again.
    cluster.kill(at);
    cluster.put(away, "after", "value").await;
    assert_no_panic(&cluster);
}

/// A restarted member does not apply the entry that added it again.
#[tokio::test]
async fn a_restarted_member_can_be_removed() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    let restarted = (cluster.leader().await + 1) % 3;
    let id = cluster.id(restarted).await;
    assert_eq!(cluster.stop(restarted).await, Some(0));
    cluster.start_member(restarted);
    cluster.wait_until_it_serves(restarted).await;
    let at = (restarted + 1) % 3;
    until("the quorum to be up", async || remove(&cluster, at, id).await.is_ok()).await;
    assert_eq!(cluster.ended(restarted).await, Some(0));
    assert!(cluster.log(restarted).contains("stopped: this member was removed from its cluster"));
}

/// The first member that it reaches was down when it was added, and its log does not have that
/// entry yet.
#[tokio::test]
#[ignore = "slow"]
async fn a_lagging_member_does_not_reject_a_new_member() {
    let mut cluster = Cluster::start_with(3, QUICK_AND_NOT_STRICT).await;
    wait_until_recorded(&cluster).await;
    let lagging = (cluster.leader().await + 1) % 3;
    let others = [(lagging + 1) % 3, (lagging + 2) % 3];
    cluster.kill(lagging);
    let joining = cluster.prepare_another();
    add(&cluster, others[0], joining, false).await.expect("not strict");
    cluster.start_member(joining);
    until("the member to have joined", async || cluster.log(joining).contains("opened the store"))
        .await;
    for index in [joining, others[0], others[1]] {
        cluster.kill(index);
    }
    cluster.start_member(lagging);
    cluster.start_member(joining);
    until("the two to have met", async || {
        cluster.log(lagging).contains("received a newer member list")
            || cluster.log(joining).contains("connected to peer")
    })
    .await;
    for index in others {
        cluster.start_member(index);
    }
    cluster.wait_until_it_serves(joining).await;
    cluster.put(joining, "after", "value").await;
    assert_no_panic(&cluster);
}

/// Most members that it knows are gone, so a single member with the latest configuration must be
/// enough.
#[tokio::test]
#[ignore = "slow"]
async fn one_member_is_enough_to_reject_a_removed_member() {
    let mut cluster = Cluster::start_with(3, QUICK_AND_NOT_STRICT).await;
    let away = (cluster.leader().await + 1) % 3;
    let (gone, staying) = ((away + 1) % 3, (away + 2) % 3);
    let id = cluster.id(away).await;
    cluster.kill(away);
    let new = replace(&mut cluster, gone).await;
    remove(&cluster, staying, id).await.expect("it is down");
    cluster.start_member(away);
    assert_eq!(cluster.ended(away).await, Some(0));
    let log = cluster.log(away);
    assert!(log.contains("reject this member because it was removed"), "{log}");
    cluster.put(new, "after", "value").await;
    assert_no_panic(&cluster);
}

/// It may have forgotten its votes. The running members have never been connected to it, but their
/// logs have its incarnation.
#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_lost_its_data_is_recognised_from_the_log() {
    let mut cluster = Cluster::start_with(3, &[QUICK, &["--auto-rejoin=false"]].concat()).await;
    cluster.put(0, "kept", "value").await;
    wait_until_recorded(&cluster).await;
    for index in 0..3 {
        cluster.kill(index);
    }
    let wiped = 1;
    fs::remove_dir_all(cluster.data_directory(wiped)).expect("removed");
    for index in 0..3 {
        cluster.start_member(index);
    }
    until("the wiped member to be rejected", async || {
        cluster.log(wiped).contains("could vote twice in one term")
    })
    .await;
    // One member suffices to reject it, so the other may still be starting.
    for index in [0, 2] {
        cluster.wait_until_it_serves(index).await;
    }
    cluster.put(0, "after", "value").await;
    assert_eq!(cluster.get(2, "kept").await.expect("served"), Some(b"value".to_vec()));
    // Once it is replaced, it is a full member again.
    cluster.kill(wiped);
    // It has a new directory if the others were not up yet when it asked them.
    let _ = fs::remove_dir_all(cluster.data_directory(wiped));
    let old = members(&cluster, 0).await;
    let old = old.iter().find(|member| member.name == "m1").expect("listed").id;
    remove(&cluster, 0, old).await.expect("it is down");
    let new = add(&cluster, 0, wiped, false).await.expect("two of two are up");
    assert_ne!(new, old);
    cluster.start_member_with(wiped, &["--initial-cluster-state=existing".to_owned()]);
    cluster.wait_until_it_serves(wiped).await;
    cluster.put(wiped, "again", "value").await;
    assert_eq!(cluster.id(wiped).await, new);
    assert!(!cluster.log(wiped).contains("takes no part in elections"));
    assert_no_panic(&cluster);
}

#[tokio::test]
async fn invalid_requests_are_refused_with_etcds_errors() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    let joining = cluster.prepare_another();
    let own = cluster.id(0).await;
    let parts = |status: Status| (status.code(), status.message().to_owned());
    let refusal = |code, text: &str| (code, format!("etcdserver: {text}"));

    let mut client = cluster.cluster(0);
    for peer_urls in [vec![], vec!["h:1".to_owned()], vec!["ftp://h:1".to_owned()]] {
        let request = MemberAddRequest { peer_urls, is_learner: false };
        let error = client.member_add(request).await.expect_err("bad URLs");
        assert_eq!(parts(error), refusal(Code::InvalidArgument, "given member URLs are invalid"));
    }
    let error = add(&cluster, 0, 1, true).await.expect_err("its URL is taken");
    assert_eq!(parts(error), refusal(Code::FailedPrecondition, "Peer URLs already exists"));
    let not_found = refusal(Code::NotFound, "member not found");
    let error = remove(&cluster, 0, 99).await.expect_err("there is none");
    assert_eq!(parts(error), not_found);
    let request = MemberPromoteRequest { id: 99 };
    assert_eq!(parts(client.member_promote(request).await.expect_err("none")), not_found);
    let request = MemberUpdateRequest { id: 99, peer_urls: vec!["http://h:1".to_owned()] };
    assert_eq!(parts(client.member_update(request).await.expect_err("none")), not_found);
    let error = client.member_promote(MemberPromoteRequest { id: own }).await.expect_err("a voter");
    let text = "can only promote a learner member";
    assert_eq!(parts(error), refusal(Code::FailedPrecondition, text));

    let learner = add(&cluster, 1, joining, true).await.expect("a learner");
    let another = cluster.prepare_another();
    let error = add(&cluster, 1, another, true).await.expect_err("one is enough");
    let text = "too many learner members in cluster";
    assert_eq!(parts(error), refusal(Code::FailedPrecondition, text));
    let error = client.member_promote(MemberPromoteRequest { id: learner }).await;
    let text = "can only promote a learner member which is in sync with leader";
    assert_eq!(
        parts(error.expect_err("it was never started")),
        refusal(Code::FailedPrecondition, text)
    );
    remove(&cluster, 2, learner).await.expect("it has no vote");

    // With one of three members down, adding a voter would leave two of four.
    cluster.kill(2);
    let unhealthy = refusal(Code::Unavailable, "unhealthy cluster");
    until("the loss to be noticed", async || {
        let added = add(&cluster, 0, joining, false).await;
        added.is_err_and(|error| parts(error) == unhealthy)
    })
    .await;
    let error = remove(&cluster, 0, cluster.id(1).await).await.expect_err("it is needed");
    assert_eq!(parts(error), unhealthy);
    assert_no_panic(&cluster);
}

#[tokio::test]
async fn leadership_is_transferred_to_the_requested_member() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    let leader = cluster.leader().await;
    let (target, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let target_id = cluster.id(target).await;
    let ask = async |at: usize, target_id: u64| {
        let moved = cluster.maintenance(at).move_leader(MoveLeaderRequest { target_id }).await;
        moved.map_err(|status| (status.code(), status.message().to_owned()))
    };
    let refusal = |text: &str| (Code::FailedPrecondition, format!("etcdserver: {text}"));
    assert_eq!(ask(other, target_id).await.expect_err("it follows"), refusal("not leader"));
    assert_eq!(
        ask(leader, 99).await.expect_err("no such member"),
        refusal("bad leader transferee")
    );
    let answer = ask(leader, target_id).await.expect("it is up to date").into_inner();
    assert!(answer.header.is_none());
    assert_eq!(cluster.leader().await, target);
    cluster.put(leader, "after", "value").await;
    let log = cluster.log(leader);
    assert!(log.contains("stepped down as leader: transferred leadership"), "{log}");

    let joining = cluster.prepare_another();
    let learner = add(&cluster, 0, joining, true).await.expect("a learner");
    let moved =
        cluster.maintenance(target).move_leader(MoveLeaderRequest { target_id: learner }).await;
    assert_eq!(moved.expect_err("it has no vote").message(), "etcdserver: bad leader transferee");
}

/// Reads succeed with leases, and after the leader that held one has failed.
#[tokio::test]
#[ignore = "slow"]
async fn reads_with_leases_see_every_write() {
    const LEASES: &[&str] = &[HEARTBEAT, ELECTION, "--lease-reads=serve"];
    let mut cluster = Cluster::start_with(3, LEASES).await;
    for round in 0..3 {
        for number in 0..30 {
            let (at, value) = (number % 3, format!("{round} {number}"));
            cluster.put(at, "key", &value).await;
            let read = cluster.get((at + 1) % 3, "key").await.expect("served");
            assert_eq!(read, Some(value.into_bytes()));
        }
        let leader = cluster.leader().await;
        cluster.kill(leader);
        cluster.wait_until_it_serves((leader + 1) % 3).await;
        cluster.start_member(leader);
        cluster.wait_until_it_serves(leader).await;
    }
    assert_no_panic(&cluster);
}

/// `kubeadm upgrade` writes such flags: only the member itself, and no state.
#[tokio::test]
async fn the_data_of_a_member_outranks_its_flags() {
    let mut cluster = Cluster::start_with(1, QUICK).await;
    cluster.put(0, "kept", "value").await;
    let joining = cluster.prepare_another();
    let id = add(&cluster, 0, joining, false).await.expect("a free address");
    cluster.start_member(joining);
    cluster.wait_until_it_serves(joining).await;
    let alone = format!("--initial-cluster=m1={}", cluster.peer_url(joining));
    let flags = [alone, "--initial-cluster-state=new".to_owned()];
    let wrong = ["--initial-cluster=unreadable", "--initial-cluster-token=another"];
    for flags in [flags, wrong.map(str::to_owned)] {
        assert_eq!(cluster.stop(joining).await, Some(0));
        cluster.start_member_with(joining, &flags);
        cluster.wait_until_it_serves(joining).await;
        assert_eq!(cluster.id(joining).await, id);
        assert_eq!(cluster.get(joining, "kept").await.expect("served"), Some(b"value".to_vec()));
    }
    let log = cluster.log(joining);
    assert_eq!(log.matches("ignored the flags of a new member").count(), 2, "{log}");
    assert_no_panic(&cluster);
}

/// With such flags, it would become an empty cluster of its own.
#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_lost_its_disk_creates_no_new_cluster() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    cluster.put(0, "kept", "value").await;
    let lost = (cluster.leader().await + 1) % 3;
    cluster.kill(lost);
    fs::remove_dir_all(cluster.data_directory(lost)).expect("removed");
    let alone = format!("--initial-cluster=m{lost}={}", cluster.peer_url(lost));
    cluster.start_member_with(lost, &[alone]);
    assert_eq!(cluster.ended(lost).await, Some(1));
    let log = cluster.log(lost);
    assert!(log.contains("no new cluster was created"), "{log}");
    assert!(!cluster.data_directory(lost).exists());
    cluster.start_member_with(lost, &["--initial-cluster-state=existing".to_owned()]);
    cluster.wait_until_it_serves(lost).await;
    assert_eq!(cluster.get(lost, "kept").await.expect("served"), Some(b"value".to_vec()));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_wrong_initial_state_is_reported() {
    let mut cluster = Cluster::start_with(2, QUICK_AND_NOT_STRICT).await;
    let replaced = (cluster.leader().await + 1) % 2;
    let (id, at) = (cluster.id(replaced).await, 1 - replaced);
    remove(&cluster, at, id).await.expect("two of two are up");
    assert_eq!(cluster.ended(replaced).await, Some(0));
    fs::remove_dir_all(cluster.data_directory(replaced)).expect("removed");
    cluster.start_member(replaced);
    assert_eq!(cluster.ended(replaced).await, Some(1));
    assert!(cluster.log(replaced).contains("was removed from the running cluster"));
    add(&cluster, at, replaced, false).await.expect("a free address");
    cluster.start_member(replaced);
    assert_eq!(cluster.ended(replaced).await, Some(1));
    let log = cluster.log(replaced);
    assert!(log.contains("but --initial-cluster-state is new: start it with"), "{log}");

    let existing = "--initial-cluster-state=existing";
    let mut cluster = Cluster::prepare(2, &[existing]);
    (0..2).for_each(|index| cluster.start_member(index));
    for index in 0..2 {
        assert_eq!(cluster.ended(index).await, Some(1));
        let log = cluster.log(index);
        assert!(log.contains("to create a new cluster, start all members with"), "{log}");
    }
}

/// A joining member must have been added before, with its URL.
#[tokio::test]
async fn a_member_that_was_not_added_cannot_join() {
    let mut cluster = Cluster::start_with(1, QUICK).await;
    let joining = cluster.prepare_another();
    cluster.start_member(joining);
    // The member gives up only after 30 seconds. That it does not join is enough for this test.
    cluster.server(joining).until_logged("cannot join yet").await;
    assert!(cluster.process(joining).is_running(), "it is still asking");
    assert!(!cluster.data_directory(joining).exists());
    cluster.put(0, "key", "value").await;
}

/// Replaces all three members, one after the other, under 500 puts per second.
#[tokio::test]
#[ignore = "takes half a minute: cargo xtask replace-members"]
async fn all_members_are_replaced_under_load() {
    let mut cluster = Cluster::start(3).await;
    println!("logs in {}", cluster.directory().display());
    let joining: Vec<_> = (0..3).map(|_| cluster.prepare_another()).collect();
    let record = Arc::new(Record::default());
    let clients = (0..cluster.count()).map(|index| cluster.kv(index)).collect();
    let load = tokio::spawn(load(clients, Arc::clone(&record)));
    record.wait_for_success_after(Instant::now()).await;
    let began = Instant::now();
    for (old, &new) in joining.iter().enumerate() {
        let id = add(&cluster, old, new, true).await.expect("a learner");
        cluster.start_member(new);
        promote(&cluster, old, id).await;
        let gone = cluster.id(old).await;
        let leads = cluster.leader().await == old;
        until("the quorum to be up", async || remove(&cluster, new, gone).await.is_ok()).await;
        assert_eq!(cluster.ended(old).await, Some(0));
        println!("m{old} replaced by m{new}; it led: {leads}");
        record.wait_for_success_after(Instant::now()).await;
    }
    let silence = longest_silence(&record, began);
    record.stop();
    let sent = load.await.expect("the load does not panic");
    verify(&cluster, &joining, &record).await;
    println!("{sent} puts sent; longest time without a successful write: {silence:?}");
    assert_no_panic(&cluster);
}
