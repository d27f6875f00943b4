fn main() {
    use quorate_registry::{Command, Entry, Operation, Registry, Scope, Verb};

    let mut registry = Registry::default();
    let entry = Entry { key: "app/port".into(), value: b"8080".to_vec(), ..Entry::default() };
    let (result, _changes) = registry.apply(1, Command::Transaction(vec![Operation::Key(Verb::Set, entry)]));
    assert!(result.is_ok());

    let stored = registry.entry("app/port").unwrap();
    assert_eq!(registry.index_of(&Scope::Tree("app/".into())), stored.modify_index);
}
