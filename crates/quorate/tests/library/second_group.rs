//! A group has grown from one member. All stop, and that one loses its disk and starts first.

use quorate::blocking::Member;
use quorate::{Config, Split, StartError};
use tempfile::TempDir;

use crate::{Counter, count, eventually, free_addresses, increment, until};

fn start(config: &Config) -> Member<Counter> {
    Member::start(config.clone(), Counter::default).unwrap()
}

/// The first group has counted to 3, and is down.
fn without_first_disk(root: &TempDir) -> [Config; 3] {
    let addresses = free_addresses::<3>();
    let configs = [0, 1, 2].map(|place| {
        Config::new(root.path().join(place.to_string()), &addresses[place], [&addresses[0]])
    });
    let mut members = vec![start(&configs[0])];
    for place in [1, 2] {
        eventually(|| members[0].add_voter(&addresses[place]));
        members.push(start(&configs[place]));
    }
    let has_three_voters = |member: &Member<Counter>| {
        member.group().members.iter().filter(|peer| peer.role == quorate::Role::Voter).count() == 3
    };
    until("all vote", || members.iter().all(has_three_voters));
    increment(&members[0], 3);
    for member in members {
        member.stop();
    }
    std::fs::remove_dir_all(root.path().join("0")).unwrap();
    configs
}

#[test]
#[ignore = "slow"]
fn a_second_group_without_commands_joins_the_first() {
    let root = TempDir::new().unwrap();
    let configs = without_first_disk(&root);
    let second = start(&configs[0]);
    assert_eq!(count(&second), 0);
    assert!(Split::Join.choose(&configs[0]).is_err());
    let _first = [start(&configs[1]), start(&configs[2])];
    until("it has joined", || count(&second) == 3);
}

#[test]
#[ignore = "slow"]
fn a_second_group_with_commands_waits_for_a_choice() {
    for (choice, expected) in [(Split::Join, 3), (Split::Continue, 1)] {
        let root = TempDir::new().unwrap();
        let configs = without_first_disk(&root);
        let second = start(&configs[0]);
        increment(&second, 1);
        let first = [start(&configs[1]), start(&configs[2])];
        assert!(second.stopped().to_string().contains("belongs to a second group"));
        let refused = Member::start(configs[0].clone(), Counter::default);
        assert!(matches!(refused, Err(StartError::SecondGroup { .. })));
        choice.choose(&configs[0]).unwrap();
        assert_eq!(count(&start(&configs[0])), expected);
        assert_eq!(count(&first[0]), 3);
    }
}
