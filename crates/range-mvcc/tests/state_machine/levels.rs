//! An older program must ask for an upgrade, and not take a new command for damage.

use quorate_range_mvcc::{
    Change, Claim, Command, CommitOne, Expect, Load, LockMode, Sequence, Step, TransactionId,
    TransactionMeta,
};
use quorate_range_placement::{FormatLevel, NodeNumber, Process, Span, Timestamp};

fn commit_with(expect: Expect) -> Command {
    let id = TransactionId { number: 1, coordinator: Process { node: NodeNumber(1), boot: 1 } };
    let meta = TransactionMeta { id, start: Timestamp(2), home: "a".into(), epoch: None };
    let step =
        Step { sequence: Sequence(1), mode: LockMode::Update, change: Change::Delete, expect };
    let claims = vec![Claim { key: "a".into(), steps: vec![step] }];
    let commit = CommitOne { meta, claims, snapshot: None, reads: Vec::new() };
    Command::CommitOne { commit, at: Timestamp(3) }
}

#[test]
fn new_commands_and_conditions_name_their_level() {
    assert_eq!(commit_with(Expect::Absent).level(), FormatLevel::ONE);
    for command in [
        commit_with(Expect::Version(Timestamp(2))),
        Command::ResolveAll(Vec::new()),
        Command::Load(Load { start: Timestamp(2), pass: None, rows: Vec::new() }),
    ] {
        assert_eq!(command.level(), FormatLevel::TWO, "{command:?}");
    }
    assert_eq!(
        Command::MoveDeletions { span: Span::all(), keys_max: 1 }.level(),
        FormatLevel::THREE
    );
}
