//! Copied and rolled-back disks. Each case runs for etcd and Consul, with and without TLS.

mod kinds;
mod machine;
mod moments;
mod moves;
mod restores;
mod tools;

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use testkit::process::{free_port, until};

use self::machine::{Kind, Machine};

const KINDS: [Kind; 4] = [Kind::Etcd, Kind::EtcdWithTls, Kind::Consul, Kind::ConsulWithTls];
const VOUCH: &str = "quorate copy vouch";

/// Starts the machines, and waits until all vote and have the key `early`.
async fn found(mut machines: [Machine; 3]) -> [Machine; 3] {
    machines.iter_mut().for_each(Machine::start);
    for machine in &machines {
        machine.server.until_logged("voters=3 learners=0 joint=false recorded=3").await;
    }
    for machine in &machines {
        machine.write("early").await;
    }
    machines
}

fn kill_all(machines: &mut [Machine]) {
    machines.iter_mut().for_each(|machine| machine.server.kill());
}

/// Machines at other addresses, with copies of the disks.
fn clone_of(kind: Kind, originals: &mut [Machine; 3]) -> [Machine; 3] {
    let copies = Machine::three(kind);
    copies.iter().zip(originals).for_each(|(copy, original)| copy.load(&original.image()));
    copies
}

async fn assert_exits_as_copy(copy: &mut Machine) {
    assert_eq!(copy.server.ended().await, Some(1));
    copy.server.until_logged("quorate copy separate").await;
}

async fn staging(kind: Kind) {
    let mut production = found(Machine::three(kind)).await;
    let mut staging = clone_of(kind, &mut production);
    staging.iter_mut().for_each(Machine::start);
    for (copy, original) in staging.iter_mut().zip(&production) {
        assert_exits_as_copy(copy).await;
        original.write("production").await;
        assert!(!original.server.log().contains("outdated copy"));
    }

    // Not even while its original restarts does a copy take its place.
    production[0].server.kill();
    staging[0].start();
    assert_exits_as_copy(&mut staging[0]).await;

    kill_all(&mut production);
    let former = production
        .each_ref()
        .map(|machine| TcpListener::bind(("127.0.0.1", machine.peer_port)).unwrap());
    // The two without data come first, and must not found a cluster.
    for copy in staging.iter_mut().rev() {
        copy.decide(&format!(
            "separate --name={} --initial-cluster={}",
            copy.server.name(),
            copy.list()
        ))
        .await;
        copy.start();
    }
    for copy in &staging {
        assert!(copy.has("early").await && !copy.has("production").await);
        let is_complete =
            |line: &str| line.contains("version=4294967") && line.contains("voters=3");
        until("three voters", async || copy.server.log().lines().any(is_complete)).await;
    }
    staging[0].server.kill();
    staging[1].write("staging").await;
    for listener in former {
        listener.set_nonblocking(true).unwrap();
        assert!(listener.accept().is_err(), "the original was called");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn separated_servers_never_join_the_cluster_in_their_old_settings() {
    let mut production = found(Machine::three(Kind::Consul)).await;
    let mut staging = clone_of(Kind::Consul, &mut production);
    for copy in staging.iter_mut().rev() {
        // The second list corrects the first.
        for list in [production[0].list(), copy.list()] {
            copy.decide(&format!(
                "separate --name={} --initial-cluster={list}",
                copy.server.name()
            ))
            .await;
        }
        copy.listed = production[0].listed;
        copy.start();
    }
    for copy in &staging {
        copy.write("staging").await;
    }
    for original in &production {
        assert!(!original.has("staging").await);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_separated_client_agent_joins_the_new_cluster() {
    let mut production = found(Machine::three(Kind::Consul)).await;
    let [mut agent, ..] = Machine::three(Kind::Consul);
    agent.start_client_agent(&production[0]);
    agent.until_agent_uses(&production[0]).await;
    let separate = format!("separate --name=agent --initial-cluster={}", production[0].list());
    assert!(agent.copy_command(&separate).await.stderr.contains("another agent uses it"));
    agent.server.kill();

    let mut staging = clone_of(Kind::Consul, &mut production);
    let list = staging[0].list();
    for copy in &mut staging {
        let name = copy.server.name();
        copy.decide(&format!("separate --name={name} --initial-cluster={list}")).await;
        copy.start();
    }
    agent.decide(&format!("separate --name=agent --initial-cluster={list}")).await;
    agent.start_client_agent(&staging[0]);
    agent.until_agent_uses(&staging[0]).await;
}

/// Only the first two have the key `acknowledged`. All are down, and the image of the first lacks it.
async fn after_missed_write(kind: Kind) -> ([Machine; 3], testkit::DiskImage) {
    let mut machines = found(Machine::three(kind)).await;
    let image = machines[0].image();
    machines[2].server.kill();
    machines[1].write("acknowledged").await;
    // This stores the commit index of the write before.
    machines[1].write("later").await;
    kill_all(&mut machines);
    (machines, image)
}

async fn assert_waits_for_the_write([outdated, intact, lagging]: &mut [Machine; 3]) {
    outdated.start();
    lagging.start();
    outdated.until_doctor_says(VOUCH).await;
    outdated.server.until_logged(VOUCH).await;
    assert_eq!(lagging.look_for("acknowledged").await, None);
    intact.start();
    outdated.until_trusted().await;
    intact.server.kill();
    assert!(lagging.has("acknowledged").await && outdated.has("acknowledged").await);
}

async fn outdated_copy(kind: Kind) {
    let (mut machines, image) = after_missed_write(kind).await;
    machines[0].load(&image);
    assert_waits_for_the_write(&mut machines).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_flag_prevents_the_loss_by_a_rollback() {
    for kind in KINDS {
        let (mut machines, image) = after_missed_write(kind).await;
        image.roll_back();
        machines[0].flags.push("--doubt-every-start".to_owned());
        assert_waits_for_the_write(&mut machines).await;
    }
}

async fn assert_reports_the_loss([_, intact, lagging]: &mut [Machine; 3]) {
    lagging.start();
    lagging.write("other").await;
    intact.start();
    lagging.until_doctor_says("LOST_WRITES").await;
    assert!(lagging.ask("alarm list").await.contains("alarm:LOST_WRITES"));
    lagging.write("later").await;
    let kept = std::fs::read_to_string(intact.server.data_directory().join("lost-writes")).unwrap();
    assert!(kept.trim_end().split(" and ").all(|path| Path::new(path).is_dir()), "{kept}");
    let log = lagging.server.log();
    let report = log.lines().find(|line| line.contains("met a fork")).expect("a report");
    let has = |machine: &Machine| report.contains(&machine.peer_url(machine.peer_port));
    assert!(has(intact) && !has(lagging), "{report}");
}

async fn rollback(kind: Kind) {
    let (mut machines, image) = after_missed_write(kind).await;
    image.roll_back();
    machines[0].start();
    assert_reports_the_loss(&mut machines).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn vouching_for_an_outdated_copy_raises_the_alarm() {
    for kind in KINDS {
        let (mut machines, image) = after_missed_write(kind).await;
        machines[0].load(&image);
        assert!(machines[0].copy_command("vouch").await.stderr.contains("start it first"));
        machines[0].start();
        machines[0].until_doctor_says(VOUCH).await;
        machines[0].decide("vouch").await;
        assert_reports_the_loss(&mut machines).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn two_copies_elect_no_leader_while_the_originals_pause() {
    for kind in KINDS {
        let mut originals = found(Machine::three(kind)).await;
        let mut copies = clone_of(kind, &mut originals);
        originals[0].write("acknowledged").await;
        originals.iter_mut().for_each(|original| original.server.running().pause());
        copies[..2].iter_mut().for_each(Machine::start);
        copies[0].server.until_logged(VOUCH).await;
        assert_eq!(copies[0].look_for("acknowledged").await, None);
        originals.iter_mut().for_each(|original| original.server.running().resume());
        for (copy, original) in copies[..2].iter_mut().zip(&originals) {
            assert_exits_as_copy(copy).await;
            assert!(original.has("acknowledged").await);
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_rolling_move_needs_no_operator_and_outdates_the_old_disks() {
    for kind in KINDS {
        let mut machines = found(Machine::three(kind)).await;
        let old_disk = |machine: &Machine| machine.server.directory().join("old");
        for machine in &mut machines {
            let image = machine.image();
            machine.write("during").await;
            machine.server.kill();
            std::fs::rename(machine.server.data_directory(), old_disk(machine)).unwrap();
            machine.load(&image);
            machine.start();
            machine.until_trusted().await;
        }
        // A power cut, after which one member stays down.
        kill_all(&mut machines);
        machines[..2].iter_mut().for_each(Machine::start);
        machines[0].write("acknowledged").await;
        kill_all(&mut machines);
        // The old disk shows no sign of a copy. Only its peers know.
        let data = machines[0].server.data_directory();
        std::fs::remove_dir_all(&data).unwrap();
        std::fs::rename(old_disk(&machines[0]), data).unwrap();
        assert_waits_for_the_write(&mut machines).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn moved_disks_do_not_wait_for_a_learner_that_has_never_started() {
    let mut machines = found(Machine::three(Kind::Etcd)).await;
    let add = format!("member add m3 --learner --peer-urls http://127.0.0.1:{}", free_port());
    until("the learner", async || {
        machines[0].ask(&add).await;
        machines[0].server.log().contains("voters=3 learners=1")
    })
    .await;
    for machine in &machines {
        // By now it has published its format level.
        machine.server.until_logged("ready to serve client requests").await;
        machine.write("acknowledged").await;
    }
    for machine in &mut machines {
        machine.server.stop().await;
        machine.load(&testkit::DiskImage::take(&machine.server.data_directory()));
    }
    machines.iter_mut().for_each(Machine::start);
    for machine in &machines {
        machine.until_trusted().await;
        assert!(machine.has("acknowledged").await);
    }
}

fn backups_in(target: &Path) -> BTreeSet<PathBuf> {
    let files = std::fs::read_dir(target).unwrap().map(|file| file.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|end| end == "sha256")).collect()
}

async fn assert_keeps_backups(target: &Path, earlier: &BTreeSet<PathBuf>) {
    let mut seen = earlier.clone();
    until("further backups", async || {
        seen.extend(backups_in(target));
        seen.len() >= earlier.len() + 3
    })
    .await;
    assert!(earlier.is_subset(&backups_in(target)));
}

/// After a clean stop, new addresses cause no doubt. So the leader may not know a peer's new epoch.
#[tokio::test]
#[ignore = "slow"]
async fn a_clone_keeps_earlier_backups_while_one_member_reaches_no_peer() {
    let (mut machines, target) = (Machine::three(Kind::Etcd), tempfile::tempdir().unwrap());
    machines.iter_mut().for_each(|machine| machine.back_up_to(target.path()));
    let mut machines = found(machines).await;
    until("a backup", async || !backups_in(target.path()).is_empty()).await;
    let moved = [(); 3].map(|()| free_port());
    for (machine, port) in machines.iter_mut().zip(moved) {
        machine.server.stop().await;
        machine.peer_port = port;
    }
    let earlier = backups_in(target.path());
    machines[1..].iter_mut().for_each(|machine| machine.listed = moved);
    // Both others connect to the first member, which must not learn their URLs from an elected leader.
    machines[0].start();
    for machine in &mut machines[1..] {
        machine.start();
        let is_connected = async || machine.server.latest_log().contains("connected to peer");
        until("a connection", is_connected).await;
        machine.server.running().pause();
    }
    machines[0].server.running().pause();
    machines[1..].iter_mut().for_each(|machine| machine.server.running().resume());
    assert_keeps_backups(target.path(), &earlier).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_whole_cluster_moves_but_keeps_earlier_backups_until_it_is_confirmed() {
    for kind in KINDS {
        let (mut machines, target) = (Machine::three(kind), tempfile::tempdir().unwrap());
        let backups = || backups_in(target.path());
        machines.iter_mut().for_each(|machine| machine.back_up_to(target.path()));
        let mut machines = found(machines).await;
        until("a backup", async || !backups().is_empty()).await;
        // A series with a backup from after the images would never expire.
        kill_all(&mut machines);
        let images =
            machines.each_ref().map(|it| testkit::DiskImage::take(&it.server.data_directory()));
        let earlier = backups();
        for (machine, image) in machines.iter_mut().zip(&images) {
            machine.load(image);
            machine.start();
        }
        assert!(machines[0].has("early").await);
        assert_keeps_backups(target.path(), &earlier).await;
        machines[1].until_doctor_says("quorate copy confirm").await;
        machines[1].decide("confirm").await;
        until("the earlier backups to expire", async || earlier.is_disjoint(&backups())).await;
    }
}

/// Starts the machines at their new addresses, and checks that the cluster records those.
async fn assert_records_the_move(machines: &mut [Machine; 3]) {
    machines.iter_mut().for_each(Machine::start);
    for machine in &*machines {
        assert!(machine.has("early").await);
    }
    for asked in &*machines {
        until("the new URLs", async || {
            let listed = asked.ask("member list").await;
            machines.iter().all(|machine| listed.lines().any(|line| machine.is_described_by(line)))
        })
        .await;
    }
    machines[0].write("moved").await;
}

async fn move_to_new_addresses(kind: Kind) {
    let mut originals = found(Machine::three(kind)).await;
    let mut moved = clone_of(kind, &mut originals);
    kill_all(&mut originals);
    assert_records_the_move(&mut moved).await;
}

#[tokio::test]
async fn a_whole_cluster_moves_to_new_addresses() {
    move_to_new_addresses(Kind::Etcd).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn move_with_tls_and_consul() {
    for &kind in &KINDS[1..] {
        move_to_new_addresses(kind).await;
    }
}

/// Two copies that knew each other would end their doubt as soon as the third original started.
async fn move_without_the_third(kind: Kind) {
    let mut originals = found(Machine::three(kind)).await;
    let mut moved = clone_of(kind, &mut originals);
    kill_all(&mut originals);
    moved[..2].iter_mut().for_each(Machine::start);
    for machine in &moved[..2] {
        machine.server.until_logged(VOUCH).await;
        assert!(!machine.server.log().contains("connected to peer"), "it did not wait");
    }
    // It does not ask for the start of the peer that runs.
    let names_one = |line: &str| line.contains(VOUCH) && line.matches(" (").count() == 1;
    until("one absent member", async || moved[0].server.log().lines().any(names_one)).await;
    for machine in &moved[..2] {
        machine.decide("vouch").await;
    }
    assert!(moved[0].has("early").await);
    moved[1].write("moved").await;
}

#[tokio::test]
async fn two_moved_members_follow_each_other_only_after_a_vouch() {
    move_without_the_third(Kind::Etcd).await;
}

#[tokio::test]
async fn two_moved_servers_follow_each_other_only_after_a_vouch() {
    move_without_the_third(Kind::Consul).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn members_exchange_their_addresses() {
    let mut machines = found(Machine::three(Kind::Etcd)).await;
    kill_all(&mut machines);
    for (index, machine) in machines.iter_mut().enumerate() {
        machine.listed.rotate_left(1);
        machine.peer_port = machine.listed[index];
    }
    assert_records_the_move(&mut machines).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_part_of_a_clone_does_not_join_the_last_running_original() {
    let mut production = found(Machine::three(Kind::Etcd)).await;
    let mut staging = clone_of(Kind::Etcd, &mut production);
    kill_all(&mut production[..2]);
    staging[..2].iter_mut().for_each(Machine::start);
    for copy in &mut staging[..2] {
        copy.server.until_logged("not all peers answer").await;
        assert_eq!(copy.look_for("early").await, None);
        // After this, a member seeks its peers although one is missing.
        copy.decide("vouch").await;
    }
    for copy in &staging[..2] {
        copy.server.until_logged("still runs at its recorded URL").await;
        assert_eq!(copy.look_for("early").await, None);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn outdated_flags_change_no_address_after_a_restore() {
    let mut machines = found(Machine::three(Kind::Etcd)).await;
    let images = machines.each_mut().map(Machine::image);
    kill_all(&mut machines);
    for (machine, image) in machines.iter_mut().zip(&images) {
        machine.load(image);
        machine.listed = [(); 3].map(|()| free_port());
    }
    assert_records_the_move(&mut machines).await;
    assert!(machines.iter().all(|machine| !machine.server.log().contains("moved peer")));
}

/// The copy's settings name only staging's addresses, and its original is down for a moment.
async fn staging_beside_a_restart(kind: Kind, warning: &str) {
    let mut production = found(Machine::three(kind)).await;
    let [.., mut copy] = clone_of(kind, &mut production);
    production[2].server.kill();
    copy.start();
    until("the copy to stay out", async || {
        let listed = production[0].ask("member list").await;
        assert!(!listed.lines().any(|line| copy.is_described_by(line)), "it has taken the place");
        copy.server.log().contains(warning)
    })
    .await;
    production[2].start();
    production[2].write("production").await;
}

#[tokio::test]
async fn a_staging_server_does_not_replace_its_restarting_original() {
    staging_beside_a_restart(Kind::Consul, "consul join").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_staging_member_does_not_replace_its_restarting_original() {
    staging_beside_a_restart(Kind::Etcd, "no quorum yet").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_part_of_a_clone_of_consul_does_not_join_the_last_running_original() {
    let mut production = found(Machine::three(Kind::Consul)).await;
    let mut staging = clone_of(Kind::Consul, &mut production);
    kill_all(&mut production[..2]);
    staging[..2].iter_mut().for_each(Machine::start);
    for copy in &staging[..2] {
        copy.server.until_logged("consul join").await;
        copy.decide("vouch").await;
    }
    for copy in &staging[..2] {
        assert_eq!(copy.look_for("early").await, None);
    }
}

#[tokio::test]
async fn staging_copies_exit_until_they_are_separated() {
    staging(Kind::Etcd).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn staging_with_tls_and_consul() {
    for &kind in &KINDS[1..] {
        staging(kind).await;
    }
}

#[tokio::test]
async fn an_outdated_copy_waits_for_the_member_with_the_write() {
    outdated_copy(Kind::Etcd).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn outdated_copy_with_tls_and_consul() {
    for &kind in &KINDS[1..] {
        outdated_copy(kind).await;
    }
}

#[tokio::test]
async fn a_rollback_without_evidence_raises_the_alarm() {
    rollback(Kind::Etcd).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn rollback_with_tls_and_consul() {
    for &kind in &KINDS[1..] {
        rollback(kind).await;
    }
}

#[tokio::test]
async fn the_commands_name_what_is_wrong() {
    let [mut machine, ..] = Machine::three(Kind::Etcd);
    let refuses = async |machine: &Machine, words: &str, expected: &str| {
        let ended = machine.copy_command(words).await;
        assert!(
            ended.status == Some(1) && ended.stderr.contains(expected),
            "{words}: {}",
            ended.stderr
        );
    };
    let separate = |list: &str| format!("separate --name=a --initial-cluster={list}");
    refuses(&machine, "vouch", "has no file `mark`").await;
    refuses(&machine, &separate("a=http://a:1"), "has no data").await;
    machine.flags.push(testkit::cluster::NO_WAIT.to_owned());
    machine.start();
    machine.server.until_logged("role changed").await;
    for (words, expected) in [
        ("confirm".to_owned(), "does not wait"),
        (separate("http://a:1"), "does not have the form name=url"),
        (separate("a=http://a:1,b=http://a:1"), "the same URL"),
        (separate("b=http://b:1"), "check --name"),
        (separate("a=http://a:1"), "in use"),
        (separate("b=http://b:1,a=http://a:1"), "in use"),
    ] {
        refuses(&machine, &words, expected).await;
    }
}
