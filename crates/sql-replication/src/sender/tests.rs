//! Positions, with commits at adjacent timestamps.

use std::sync::Arc;

use bytes::Buf as _;
use quorate_sql_resources::{Account, Budget, FilesInMemory};
use quorate_sql_schema::{Catalog, Column, Object, Operation, Publication, Table, oids};
use quorate_sql_types::Type;

use super::*;
use crate::RequestedPublication;

fn sender(requested: u64) -> Sender {
    let budget = Budget { sessions_max: 1, share_bytes: 4 << 20, common_bytes: 0, files_max: 0 };
    Sender::new(SenderSettings {
        selection: Selection {
            database: oids::FIRST_DATABASE,
            requested: vec![RequestedPublication { name: "p".into(), oid: 0 }],
            has_messages: false,
        },
        is_binary: false,
        format: FormatSettings::default(),
        slot: SlotProgress::at(Lsn(50)),
        requested: Lsn(requested),
        current: Lsn(1000),
        timeout_ms: Some(4000),
        share: Account::new(budget, Arc::new(FilesInMemory)).open_share(),
    })
}

fn insert(sender: &mut Sender, at: u64, rows: i64) {
    let columns = vec![Column::new(1, "a", Type::INT8)];
    let table =
        Arc::new(Table { oid: 20, schema: oids::FIRST_PUBLIC, columns, ..Table::default() });
    let publication = Publication {
        database: oids::FIRST_DATABASE,
        name: "p".into(),
        has_all_tables: true,
        operations: Operation::ALL.into(),
        ..Publication::default()
    };
    let mut catalog = Catalog::default();
    let own = [Object::Table(table.clone()), Object::Publication(publication.into())];
    Catalog::first_objects().into_iter().chain(own).for_each(|it| catalog.put(it));
    sender.accept(Event::Begin { at: Timestamp(at), catalog: catalog.into() }).unwrap();
    for row in 0..rows {
        let (table, new) = (table.clone(), Some(vec![row.into()]));
        sender.accept(Event::Row { table, old: None, new, spilled: None }).unwrap();
    }
    sender.accept(Event::Commit(Timestamp(at))).unwrap();
}

/// The letter and the position of up to this many messages. `?` is a keepalive that wants a reply.
fn take(sender: &mut Sender, count: usize) -> String {
    let next = |_| {
        let Output::Start(message, 0) = sender.next_message(types::Timestamp(0)).unwrap()? else {
            panic!("these messages are short");
        };
        let letter = match message {
            [b'k', .., 0] => 'k',
            [b'k', ..] => '?',
            _ => message[25].into(),
        };
        Some(format!("{letter}{}", (&message[1..]).get_u64()))
    };
    Vec::from_iter((0..count).map_while(next)).join(" ")
}

fn confirm(sender: &mut Sender, flushed: u64) -> [u64; 2] {
    let fields = [u64::MAX, flushed, u64::MAX, 0].map(u64::to_be_bytes).concat();
    sender.receive(&[b"r", &fields[..], &[0]].concat()).unwrap();
    [sender.progress().confirmed.0, sender.progress().needed.0]
}

#[test]
fn no_confirmation_passes_an_unfinished_transaction() {
    let sender = &mut sender(0);
    insert(sender, 100, 1);
    assert_eq!(take(sender, 9), "k50 B98 R0 I98 C101");
    insert(sender, 101, 3);
    assert_eq!(take(sender, 3), "B94 I94 I96");
    sender.tick(1).unwrap();
    assert_eq!(take(sender, 2), "k101 I98");
    assert_eq!(confirm(sender, 500), [101, 101]);
    // The next feed has the commits after this timestamp.
    assert_eq!(sender.progress().needed.timestamp(), Timestamp(100));
    assert_eq!(take(sender, 9), "C102");
    assert_eq!(confirm(sender, 0), [101, 101]);
}

#[test]
fn history_is_needed_only_for_unconfirmed_transactions() {
    let sender = &mut sender(70);
    assert_eq!(take(sender, 9), "k70");
    assert_eq!(confirm(sender, 0), [50, 50]);
    insert(sender, 100, 1);
    take(sender, 9);
    insert(sender, 200, 0);
    sender.accept(Event::Progress(Timestamp(300))).unwrap();
    assert_eq!(take(sender, 9), "k301");
    assert_eq!(confirm(sender, 100), [100, 100]);
    assert_eq!(confirm(sender, 101), [101, 301]);
}

#[test]
fn a_silent_consumer_is_asked_before_its_stream_ends() {
    let sender = &mut sender(0);
    sender.tick(3000).unwrap();
    confirm(sender, 0);
    for expected in ["k50", "?50", "?50", "?50"] {
        sender.tick(1000).unwrap();
        assert_eq!(take(sender, 9), expected);
    }
    assert!(sender.tick(1000).is_err());
}
