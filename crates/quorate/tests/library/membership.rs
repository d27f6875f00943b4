//! Changes of members and of the leader.

use std::time::Duration;

use quorate::blocking::Member;
use quorate::testing::Cluster;
use quorate::{Config, Error, Role, StartError, Stopped};

use crate::{Counter, PATIENCE, count, eventually, increment, snapshots, until};

#[test]
fn a_group_of_one_grows_by_snapshots_and_loses_its_founder() {
    let mut cluster = Cluster::start(1, Counter::default);
    increment(&cluster.member(0), 200);
    let (second, third) = (cluster.add_voter(), cluster.add_voter());
    assert!(snapshots(&cluster.directory(second)).iter().any(|name| name.ends_with(".received")));
    let founder = cluster.member(0);
    eventually(|| cluster.member(third).remove(founder.address()));
    assert!(matches!(founder.stopped(), Stopped::Removed));
    increment(&cluster.member(second), 1);
    cluster.restart(third);
    assert_eq!(count(&cluster.member(third)), 201);
    assert_eq!(cluster.member(third).group().members.len(), 2);

    let peers = [cluster.member(second).address().to_owned()];
    let again = Member::start(
        Config::new(cluster.directory(0), founder.address(), peers),
        Counter::default,
    );
    match again {
        Ok(member) => assert!(matches!(member.stopped(), Stopped::Removed)),
        Err(error) => assert!(matches!(error, StartError::NotMember(_)), "{error}"),
    }
}

#[test]
fn a_learner_waits_to_be_added_serves_and_is_promoted() {
    let cluster = Cluster::start(1, Counter::default);
    let (first, directory) = (cluster.member(0), tempfile::tempdir().unwrap());
    let address = format!("unix://{}/socket", directory.path().display());
    let config = Config::new(directory.path(), &address, [first.address()]);
    let hasty = Member::start(config.clone().join_timeout(Duration::ZERO), Counter::default);
    assert!(matches!(hasty, Err(StartError::NotMember(_))));

    let joining = std::thread::spawn(|| Member::start(config, Counter::default).unwrap());
    first.add_learner(&address).unwrap();
    let learner = joining.join().unwrap();
    increment(&learner, 1);
    assert_eq!(learner.group().role_of(&address), Some(Role::Learner));
    assert!(matches!(first.transfer_leadership(&address), Err(Error::NotVoter(_))));
    eventually(|| learner.promote(&address));
    first.wait_for(PATIENCE, |group| group.role_of(&address) == Some(Role::Voter)).unwrap();
    learner.stop();
}

#[test]
fn any_member_transfers_leadership() {
    let cluster = Cluster::start(3, Counter::default);
    let leader = cluster.leader();
    let (caller, next) = (cluster.member((leader + 1) % 3), cluster.member((leader + 2) % 3));
    let before = next.group();
    eventually(|| caller.transfer_leadership(next.address()));
    assert_eq!(caller.group().members, before.members);
    let leads = |group: &quorate::Group| group.leader.as_deref() == Some(next.address());
    assert!(next.wait_for(PATIENCE, leads).unwrap().term > before.term);
}

#[test]
fn harmful_and_wrong_changes_are_refused() {
    let cluster = Cluster::start(3, Counter::default);
    let leader = cluster.leader();
    let [member, up, down] = [0, 1, 2].map(|step| cluster.member((leader + step) % 3));
    assert!(matches!(member.add_voter(up.address()), Err(Error::AlreadyMember(_))));
    assert!(matches!(member.promote(up.address()), Err(Error::NotLearner(_))));
    assert!(matches!(member.remove("127.0.0.1:1"), Err(Error::NotMember(_))));
    for address in ["", "host", "http://host:1", "0.0.0.0:1", "a:1,b:2", "host:0"] {
        assert!(matches!(member.add_voter(address), Err(Error::InvalidAddress(_))), "{address}");
    }
    cluster.partition(&[(leader + 2) % 3]);
    assert!(matches!(member.remove(up.address()), Err(Error::WouldLoseMajority)));
    assert!(matches!(member.transfer_leadership(down.address()), Err(Error::NotCaughtUp(_))));
    assert_eq!(member.group().members.len(), 3);
    eventually(|| member.remove(down.address()));
    until("it is removed", || member.group().role_of(down.address()).is_none());
}
