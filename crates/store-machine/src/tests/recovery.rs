//! The commands of format level 7, which stop earlier programs and skip lost revisions.

use quorate_registry::{Command as RegistryCommand, Entry, Operation, Verb};

use super::*;
use crate::{Alarm, AlarmAction, AlarmKind, Author, FORMAT_LEVEL};

fn set_entry(verb: Verb) -> Command {
    let entry = Entry { key: "k".into(), value: "v".into(), ..Entry::default() };
    Command::Registry(RegistryCommand::Transaction(vec![Operation::Key(verb, entry)]))
}

#[test]
fn the_commands_have_these_bytes() {
    let commands = [
        (Command::RequireLevel(7), &[9, 7][..]),
        (Command::SkipRevisions(258), &[10, 2, 1, 0, 0, 0, 0, 0, 0]),
    ];
    for (command, bytes) in commands {
        assert_eq!((&command.encode()[..], command.format_level()), (bytes, 7));
        assert_eq!(Command::decode(bytes), Ok(command));
        for malformed in [&bytes[..bytes.len() - 1], &[bytes, &[0]].concat()] {
            assert_eq!(Command::decode(malformed), Err(CommandError::Malformed));
        }
    }
    let (found, known) = (FORMAT_LEVEL + 1, FORMAT_LEVEL);
    assert_eq!(Command::decode(&[9, found]), Err(CommandError::Newer { found, known }));
}

#[test]
fn a_required_level_is_stored_at_once_and_goes_along_with_a_snapshot() {
    let (disk, mut machine) = fresh();
    for wants_flush in [true, false] {
        apply(&mut machine, &Command::RequireLevel(7)).unwrap();
        settle(&mut machine);
        assert_eq!(matches!(machine.background(), Ok(Background::Flush)), wants_flush);
        flush(&mut machine, 1);
    }
    drop(machine);
    let (machine, _) = open(&disk, &log(0, 1)).unwrap();
    let (_other_disk, mut receiver) = fresh();
    receive(&mut receiver, &machine);
    assert_eq!((machine.required_level(), receiver.required_level()), (7, 7));
}

#[test]
fn skipped_revisions_and_indexes_are_never_used_again() {
    let (disk, mut machine) = fresh();
    for command in [put("a", "1"), put("a", "2"), set_entry(Verb::Set)] {
        apply(&mut machine, &command).unwrap();
    }
    apply(&mut machine, &Command::SkipRevisions(1000)).unwrap();
    assert_eq!(machine.recent_keys().revision(), Revision(1003));
    settle(&mut machine);
    flush(&mut machine, 4);
    let digest = machine.digest();
    drop(machine);

    let (mut machine, _) = open(&disk, &log(0, 4)).unwrap();
    assert_eq!((machine.digest(), machine.format_level()), (digest, 7));
    let at = |revision| {
        let request =
            RangeRequest { range: all_keys(), revision: Revision(revision), ..Default::default() };
        machine.kv().range(&request).map(|found| found.kvs[0].mod_revision)
    };
    assert_eq!((at(1003), at(1002)), (Ok(Revision(3)), Err(KvError::Compacted.into())));
    assert_eq!(machine.registry().entry("k").unwrap().modify_index, 1002);
    let outdated = apply(&mut machine, &set_entry(Verb::SetAt(2)));
    assert!(matches!(outdated, Ok(Applied::Registry(Err(_)))), "{outdated:?}");
    apply(&mut machine, &put("a", "3")).unwrap();
    assert_eq!(machine.kv().revision(), Revision(1004));
}

#[test]
fn a_skip_ignores_alarms_adds_no_registry_and_leaves_room() {
    let (_disk, mut machine) = fresh();
    let alarm = Alarm { kind: AlarmKind::NoSpace, member: 1 };
    let raise = Command::Alarm { author: Author::Anonymous, action: AlarmAction::Activate, alarm };
    apply(&mut machine, &raise).unwrap();
    for _ in 0..2 {
        apply(&mut machine, &Command::SkipRevisions(u64::MAX)).unwrap();
        assert_eq!(machine.kv().revision(), Revision(i64::MAX / 2));
    }
    assert_eq!(machine.registry().stored_bytes(), 0);
}
