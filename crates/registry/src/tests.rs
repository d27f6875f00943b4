//! The rules of indexes, locks, timers and restores. The simulator checks them against a model.

use super::*;
use crate::keys::TOMBSTONES_MAX;

const TERM: u64 = 1;

fn run(registry: &mut Registry, operations: impl IntoIterator<Item = Operation>) -> Outcome {
    registry.apply(TERM, Command::Transaction(operations.into_iter().collect())).0
}

fn entry(key: &str, session: &str) -> Entry {
    Entry { key: key.into(), value: b"v".to_vec(), session: session.into(), ..Entry::default() }
}

fn key(verb: Verb, key: &str) -> Operation {
    Operation::Key(verb, entry(key, ""))
}

fn check(health: Health) -> Operation {
    Operation::Check(
        Verb::Set,
        Check { node: "n".into(), id: "c".into(), health, ..Check::default() },
    )
}

fn service(verb: Verb, name: &str) -> Operation {
    Operation::Service(
        verb,
        Service { node: "N".into(), id: name.into(), name: name.into(), ..Service::default() },
    )
}

fn session(id: &str, checks: &[&str]) -> Operation {
    let checks = checks.iter().map(ToString::to_string).collect();
    Operation::CreateSession(Session {
        id: id.into(),
        node: "n".into(),
        checks,
        lifetime_ms: 1000,
        lock_delay_ms: 500,
        ..Session::default()
    })
}

/// One item of each kind. Session `a` depends on the check, and holds `lock`.
fn filled() -> Vec<Operation> {
    let node =
        Operation::Node(Verb::Set, Node { name: "n".into(), id: "i".into(), ..Node::default() });
    let document = Operation::Document(
        Verb::Set,
        Document { collection: "d".into(), id: "i".into(), body: "b".into() },
    );
    let lock = Operation::Lock(entry("lock", "a"));
    vec![
        node,
        check(Health::Passing),
        service(Verb::Set, "web"),
        session("a", &["c"]),
        lock,
        document,
    ]
}

fn registry() -> Registry {
    let mut registry = Registry::default();
    run(&mut registry, filled()).unwrap();
    registry
}

#[test]
fn a_failed_transaction_lists_all_failures_and_changes_nothing() {
    let mut registry = registry();
    let before = (registry.snapshot().encode(), registry.digest());
    let operations = [
        key(Verb::Set, "new"),
        key(Verb::SetAt(0), "lock"),
        check(Health::Critical),
        key(Verb::Get, "none"),
    ];
    assert_eq!(
        run(&mut registry, operations),
        Err(vec![(1, Failure::OtherIndex(2)), (3, Failure::Missing)])
    );
    assert_eq!((registry.snapshot().encode(), registry.digest()), before);
}

#[test]
fn an_index_rises_only_with_its_own_result() {
    let mut registry = registry();
    run(&mut registry, [key(Verb::Set, "t/a"), key(Verb::Set, "t/b")]).unwrap();
    let scopes = [
        Scope::Key("t/a".into()),
        Scope::Tree("t/".into()),
        Scope::Service("WEB".into()),
        Scope::Sessions,
    ];
    let mut waiters = Waiters::default();
    scopes.iter().enumerate().for_each(|(place, scope)| _ = waiters.add(scope, || place));
    for (operation, expected) in [
        (key(Verb::Set, "t/a"), vec![]),
        (key(Verb::Set, "t/ab"), vec![1]),
        (key(Verb::Delete, "t/b"), vec![1]),
        (key(Verb::Delete, "t/a"), vec![0, 1]),
        (service(Verb::Set, "db"), vec![]),
        (Operation::RenewSession("a".into()), vec![]),
        (check(Health::Warning), vec![2]),
        (service(Verb::Delete, "web"), vec![2]),
    ] {
        let before = scopes.each_ref().map(|scope| registry.index_of(scope));
        let (_, changes) = registry.apply(TERM, Command::Transaction(vec![operation.clone()]));
        let risen =
            Vec::from_iter((0..4).filter(|&it| registry.index_of(&scopes[it]) > before[it]));
        let mut woken = std::collections::BTreeSet::new();
        waiters.wake(&changes, |&place| _ = woken.insert(place));
        assert_eq!((risen, Vec::from_iter(woken)), (expected.clone(), expected), "{operation:?}");
    }
}

#[test]
fn the_index_of_a_tree_does_not_fall_when_its_tombstones_are_removed() {
    let (mut registry, tree) = (registry(), Scope::Tree("t/".into()));
    run(&mut registry, [key(Verb::Set, "t/a"), key(Verb::Set, "t/b")]).unwrap();
    run(&mut registry, [key(Verb::Delete, "t/b")]).unwrap();
    let (index, bytes) = (registry.index_of(&tree), registry.stored_bytes());
    let churn = (0..TOMBSTONES_MAX)
        .flat_map(|it| [Verb::Set, Verb::Delete].map(|verb| key(verb, &it.to_string())));
    run(&mut registry, churn).unwrap();
    // The next change removes them.
    run(&mut registry, [key(Verb::Delete, "lock")]).unwrap();
    assert!(registry.index_of(&tree) >= index && registry.stored_bytes() < bytes + 100);
}

#[test]
fn a_critical_check_ends_a_session_and_starts_its_lock_delay() {
    let mut registry = registry();
    let lock = || [Operation::Lock(entry("lock", "b"))];
    run(&mut registry, [session("b", &[])]).unwrap();
    assert_eq!(run(&mut registry, lock()), Err(vec![(0, Failure::OtherSession("a".into()))]));
    run(&mut registry, [check(Health::Critical)]).unwrap();
    assert_eq!(run(&mut registry, lock()), Err(vec![(0, Failure::LockDelay(500))]));

    let mut deadlines = Deadlines::new(&registry, TERM, 0);
    assert_eq!(deadlines.due(500), None);
    registry.apply(TERM, deadlines.due(501).unwrap()).0.unwrap();
    run(&mut registry, lock()).unwrap();
    assert_eq!(registry.entry("lock").unwrap().lock_index, 2);
}

#[test]
fn an_expiry_is_void_after_a_renewal_or_in_another_term() {
    let mut registry = registry();
    let expiry = Deadlines::new(&registry, TERM, 0).due(1001).unwrap();
    registry.apply(TERM + 1, expiry.clone()).0.unwrap();
    run(&mut registry, [Operation::RenewSession("a".into())]).unwrap();
    registry.apply(TERM, expiry).0.unwrap();
    assert!(registry.session("a").is_some());
    let expiry = Deadlines::new(&registry, TERM, 0).due(1001).unwrap();
    registry.apply(TERM, expiry).0.unwrap();
    assert!(registry.session("a").is_none());
}

fn read_commands(bytes: &[u8], row_bytes_max: usize) -> Result<Vec<Command>, String> {
    let mut commands = Vec::new();
    let emit = |command| {
        commands.push(command);
        Ok(())
    };
    let read = Snapshot::read_commands(bytes, "r", row_bytes_max, emit);
    let restores = matches!(commands.last(), Some(Command::Restore { .. }));
    assert_eq!(read.is_ok(), restores);
    read.map(|()| commands).map_err(|error| error.to_string())
}

fn restoring(registry: &Registry) -> Vec<Command> {
    read_commands(&registry.snapshot().encode(), 1 << 20).unwrap()
}

#[test]
fn a_large_snapshot_is_restored_in_parts() {
    let mut source = registry();
    for number in 0..60 {
        let value = vec![7; if number == 30 { 400_000 } else { number * 997 }];
        let large = Entry { value, ..entry(&format!("k{number}"), "") };
        run(&mut source, [Operation::Key(Verb::Set, large)]).unwrap();
    }
    let commands = restoring(&source);
    assert!(commands.len() > 8);
    let mut staged = Vec::new();
    for command in commands {
        if let Command::Stage { rows, .. } = command {
            let bytes: usize = rows.iter().map(|row| crate::command::encode(row).len()).sum();
            assert!(rows.len() == 1 || bytes <= crate::restore::PART_BYTES_MAX);
            staged.extend(rows);
        }
    }
    assert_eq!(staged, source.snapshot().0);
}

#[test]
fn a_snapshot_that_no_registry_wrote_is_refused() {
    let malformed = Err(DecodeError::Malformed.to_string());
    let bytes = registry().snapshot().encode();
    for length in 0..bytes.len() {
        assert_eq!(read_commands(&bytes[..length], 1000), malformed);
    }
    assert_eq!(read_commands(&[&bytes[..], &[0]].concat(), 1000), malformed);
    assert_eq!(read_commands(&bytes, 10), Err("an item exceeds 10 bytes".to_owned()));
    assert!(read_commands(&[2], 1000).unwrap_err().contains("version 2"));
    for names in [["a", "a"], ["b", "a"], ["", "a"]] {
        let rows = names.map(|name| (name.to_owned(), Row::Mark(1)));
        assert_eq!(read_commands(&Snapshot(rows.into()).encode(), 1000), malformed);
    }
}

#[test]
fn a_restore_is_whole_or_has_no_effect() {
    let commands = restoring(&registry());
    let mut target = Registry::default();
    run(&mut target, [key(Verb::Set, "old")]).unwrap();
    let index = target.index();
    assert!(target.apply(TERM, commands[1].clone()).0.is_err());
    target.apply(TERM, commands[0].clone()).0.unwrap();
    assert!(target.entry("old").is_some() && target.entry("lock").is_none());
    target.apply(TERM, commands[1].clone()).0.unwrap();
    assert!(target.entry("old").is_none() && target.entry("lock").unwrap().modify_index > index);
    assert_eq!(target.placements(Some("web")).len(), 1);
}

#[test]
fn a_restore_into_a_new_cluster_repeats_no_index() {
    let (mut lost, mut target) = (registry(), Registry::default());
    let commands = restoring(&lost);
    for name in ["a", "b", "c", "d"] {
        run(&mut lost, [key(Verb::Set, name)]).unwrap();
    }
    for command in commands {
        target.apply(TERM, command.skipping_lost_indexes()).0.unwrap();
    }
    assert!(target.entry("lock").unwrap().modify_index > lost.index());
    assert!(target.index_of(&Scope::Key("d".into())) > lost.index());
}

#[test]
fn skipped_indexes_end_below_the_limit_and_timers_still_expire() {
    let mut registry = registry();
    registry.skip_indexes(u64::MAX);
    assert_eq!(registry.index(), 1 << 52);
    registry.skip_indexes(1);
    assert_eq!(registry.index_of(&Scope::Collection("unused".into())), (1 << 52) + 1);
    let expiry = Deadlines::new(&registry, TERM, 0).due(1001).unwrap();
    registry.apply(TERM, expiry).0.unwrap();
    assert!(registry.session("a").is_none());
}

#[test]
fn the_parts_of_an_abandoned_restore_expire() {
    let mut target = Registry::default();
    target.apply(TERM, restoring(&registry()).remove(0)).0.unwrap();
    let expiry = Deadlines::new(&target, TERM, 0).due(60_001).unwrap();
    target.apply(TERM, expiry).0.unwrap();
    assert_eq!(target.rows.len(), 1, "only the last index stays");
}

fn tagged(tag: &str, count: usize) -> Service {
    let tags = vec![tag.to_owned(); count];
    Service { node: "n".into(), id: "web".into(), name: "web".into(), tags, ..Service::default() }
}

fn checks_of_web(count: usize) -> impl Iterator<Item = Operation> {
    (0..count).map(|number| {
        let (id, details) = (format!("c{number:04}"), "d".repeat(number % 200));
        let check =
            Check { node: "n".into(), id, service_id: "web".into(), details, ..Check::default() };
        Operation::Check(Verb::Set, check)
    })
}

/// The same registry with all copies of tags, as an earlier release has stored it.
fn with_all_copies(registry: &mut Registry, tags: &[String]) -> Registry {
    let rows = registry.take_flush().into_iter().map(|(name, encoded)| {
        let mut row: Row = command::decode(&encoded).unwrap();
        if let Row::Check(check) = &mut row
            && !check.service_id.is_empty()
        {
            std::sync::Arc::make_mut(check).item.service_tags = tags.to_vec();
        }
        (name, command::encode(&row))
    });
    Registry::load(rows).unwrap()
}

#[test]
fn tags_times_checks_is_bounded_and_has_the_effect_of_all_copies() {
    let (mut bounded, service) = (registry(), tagged(&"t".repeat(1000), 200));
    let write = |service: &Service| Operation::Service(Verb::Set, service.clone());
    run(&mut bounded, [write(&service)].into_iter().chain(checks_of_web(150))).unwrap();
    assert!(bounded.stored_bytes() < tags::COPIED_BYTES_MAX as u64);
    let shown = |id| bounded.check("n", id).unwrap().tags().len();
    assert_eq!((shown("c0000"), shown("c0149")), (200, 0));

    let mut whole = with_all_copies(&mut bounded, &service.tags);
    assert!(whole.stored_bytes() > tags::COPIED_BYTES_MAX as u64);
    assert_eq!(bounded.digest(), whole.digest());
    let index = bounded.index();
    for (service, changes) in [(service, 0), (tagged(&"u".repeat(1000), 200), 1)] {
        for registry in [&mut bounded, &mut whole] {
            run(registry, [write(&service)].into_iter().chain(checks_of_web(150))).unwrap();
            assert_eq!(registry.check("n", "c0149").unwrap().modify_index, index + changes);
        }
        assert_eq!(bounded.digest(), whole.digest());
    }
}

#[test]
fn each_command_raises_the_index_of_all_services_of_a_node() {
    let mut registry = registry();
    for health in [Health::Warning, Health::Critical] {
        let operations = [check(Health::Passing), service(Verb::Set, "db"), check(health)];
        run(&mut registry, operations).unwrap();
        for name in ["web", "db"] {
            assert_eq!(registry.index_of(&Scope::Service(name.into())), registry.index());
            assert_eq!(registry.placements(Some(name))[0].health(), health);
        }
    }
}

#[test]
fn a_waiter_is_woken_once_for_many_keys() {
    let keys = ["t/a", "t/b", "t/ba", "t/bb", "t/c"].map(|name| key(Verb::Set, name));
    let (_, changes) = registry().apply(TERM, Command::Transaction(keys.into()));
    // Fewer waiters than changes, and more.
    for others in [&[][..], &["s", "t/bbb", "t/ca", "u", "v", "w"]] {
        let mut waiters = Waiters::default();
        for &prefix in ["", "t", "t/", "t/b", "t/bb", "t/d"].iter().chain(others) {
            waiters.add(&Scope::Tree(prefix.into()), || prefix);
        }
        let mut woken = Vec::new();
        waiters.wake(&changes, |&prefix| woken.push(prefix));
        woken.sort_unstable();
        assert_eq!(woken, ["", "t", "t/", "t/b", "t/bb"]);
    }
}

#[test]
fn a_tree_is_deleted_like_its_keys_or_not_at_all() {
    let names = Vec::from_iter((0..100).map(|it| format!("l{it}")).chain(["lock".to_owned()]));
    let filled = || {
        let mut registry = registry();
        registry.apply(TERM, Command::Mirror("m/".into())).0.unwrap();
        let all = names.iter().map(String::as_str).chain(["k", "m"]);
        run(&mut registry, all.map(|name| key(Verb::Set, name))).unwrap();
        registry
    };
    let (mut by_tree, mut by_key, tree) = (filled(), filled(), Operation::DeleteTree("l".into()));
    // Some rows are written several times before the failure.
    let failing = [tree.clone(), key(Verb::Set, "l1"), tree.clone(), key(Verb::Get, "none")];
    run(&mut by_tree, failing).unwrap_err();
    assert_eq!(by_tree.snapshot().encode(), by_key.snapshot().encode());

    let twice = vec![tree.clone(), key(Verb::Set, "l1"), tree];
    let (_, changes) = by_tree.apply(TERM, Command::Transaction(twice));
    let copies = names.iter().map(|name| (format!("m/{name}"), None));
    assert_eq!(by_tree.mirrored(&changes), copies.collect());
    run(&mut by_key, names.iter().map(|name| key(Verb::Delete, name))).unwrap();
    let rows = by_tree.take_flush();
    assert_eq!(rows, by_key.take_flush());
    let loaded = Registry::load(rows.into_iter().filter(|(_, row)| !row.is_empty())).unwrap();
    assert_eq!(loaded.snapshot().encode(), by_tree.snapshot().encode());
    assert_eq!((loaded.digest(), loaded.entries("").len()), (by_tree.digest(), 2));
}

#[test]
fn a_later_version_is_refused_by_number() {
    assert_eq!(Command::Mirror("a".into()).encode(), [1, 4, 1, b'a']);
    assert_eq!(Command::decode(&[2]), Err(DecodeError::Newer { found: 2, known: 1 }));
}

#[test]
fn fuzz_registry_commands() {
    let stage = restoring(&registry()).remove(0);
    quorate_fuzz::fuzz(4, &[Command::Transaction(filled()).encode(), stage.encode()], |bytes| {
        Command::decode(bytes).map(|command| registry().apply(TERM, command)).is_ok()
    });
}

/// A restored snapshot can contradict itself. That must not stop every member.
#[test]
fn fuzz_registry_snapshots() {
    quorate_fuzz::fuzz(8, &[registry().snapshot().encode()], |bytes| {
        let Ok(commands) = read_commands(bytes, 1000) else { return false };
        let mut target = Registry::default();
        let removal = Operation::Node(Verb::Delete, Node { name: "n".into(), ..Node::default() });
        let later = [
            Command::Mirror("m".into()),
            Command::Transaction(vec![removal]),
            Command::Transaction(filled()),
        ];
        for command in commands.into_iter().chain(later) {
            let (_, changes) = target.apply(TERM, command);
            target.mirrored(&changes);
            target.placements(None);
            Deadlines::new(&target, TERM, 0).due(1001);
        }
        true
    });
}

#[test]
fn the_changes_of_services_are_complete_or_absent() {
    fn ids_after(registry: &Registry, index: u64) -> Option<Vec<String>> {
        Some(registry.service_changes_after(index)?.map(|change| change.id.clone()).collect())
    }
    let mut registry = registry();
    let start = registry.index();
    run(&mut registry, [service(Verb::Set, "DB"), key(Verb::Set, "k")]).unwrap();
    run(&mut registry, [service(Verb::Set, "undone"), key(Verb::Get, "missing")]).unwrap_err();
    run(&mut registry, [service(Verb::Delete, "web")]).unwrap();
    assert_eq!(ids_after(&registry, start).unwrap(), ["db", "web"]);

    let rows = registry.take_flush().into_iter().filter(|(_, row)| !row.is_empty());
    assert_eq!(ids_after(&Registry::load(rows).unwrap(), start), None);

    let many = (1..recent::CHANGES_MAX).map(|number| service(Verb::Set, &number.to_string()));
    run(&mut registry, many).unwrap();
    assert_eq!(ids_after(&registry, start), None);
    assert_eq!(ids_after(&registry, start + 1).unwrap().len(), recent::CHANGES_MAX);
}
