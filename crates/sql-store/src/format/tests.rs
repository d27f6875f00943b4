//! The stored bytes, and the spans of keys.

use std::ops::{Bound, RangeBounds};

use quorate_range_placement::{FormatLevel, NodeNumber, Process, Timestamp};
use quorate_range_txn::{Reducer as _, RowRef};
use quorate_sql_schema::*;
use quorate_sql_types::key::Order;
use quorate_sql_types::{EnumLabel, LargeRef, Type, Typmod, Value};

use super::large::encode_referring;
use super::row::{Header, Projection, RowId, encode_entry, encode_row};
use super::{descriptor, keys, record};
use crate::advisory::Place;
use crate::rows::PushedReader;
use crate::schema::Head;
use crate::sequences::counter::Counter;
use crate::slots::{Lsn, Owner, Slot, SlotLoss, SlotOptions, SlotProgress};
use crate::transfer::moved_value;
use crate::{Claim, Position};

const HEADER: Header =
    Header { id: RowId { epoch: 3, number: 300 }, has_moved: true, revision: 0, writer: None };

fn index(kind: IndexKind, position: usize, order: Order) -> Index {
    Index {
        oid: 21,
        name: "i".into(),
        kind,
        constraint: Some(22),
        columns: vec![IndexColumn::new(position, order)],
        included: vec![0],
        options: Vec::new(),
        storage: StorageId(7 + position as u32),
        valid_from: ValidFrom::Timestamp(9),
        is_readable: true,
        ..Index::default()
    }
}

fn stored_sql() -> StoredSql {
    use quorate_sql_schema::{ColumnName, Literal, TypeBinding};
    let (name, row) = (vec!["s".to_owned()], vec![ColumnName { id: 1, name: "a".into() }]);
    let ty = Type::REGCLASS;
    let typmod = quorate_sql_types::Typmod::NONE;
    StoredSql {
        text: "sql".into(),
        types: vec![TypeBinding { name: name.clone(), ty }],
        bindings: vec![Binding {
            name,
            oid: 23,
            schema: "p".into(),
            names: row.clone(),
            columns: vec![1],
        }],
        row,
        literals: vec![Literal { text: "s".into(), ty, typmod, value: Value::Oid(23) }],
        user_types: vec![24],
        extensions: vec!["e".into()],
        keys: vec![25],
        ..StoredSql::default()
    }
}

/// Its second column was dropped.
fn table() -> Table {
    let first = Column {
        not_null: Some(Constraint { oid: 24, name: "n".into(), ..Constraint::default() }),
        identity: Some(Identity { generated: Generated::ByDefault, sequence: 23 }),
        ..Column::new(1, "a", Type::INT4)
    };
    let third = Column {
        default: Some(stored_sql()),
        missing: "m".into(),
        ..Column::new(3, "c", Type::TEXT)
    };
    Table {
        oid: 20,
        schema: 2200,
        name: "t".into(),
        owner: 10,
        columns: vec![first, third],
        last_column: 3,
        indexes: vec![
            index(IndexKind::Primary, 0, Order::ASC),
            index(IndexKind::Unique, 1, Order::DESC),
        ],
        checks: vec![Check {
            oid: 25,
            name: "k".into(),
            condition: stored_sql(),
            columns: vec![3],
            is_valid: true,
            no_inherit: false,
            is_unenforced: false,
        }],
        options: vec!["o=1".into()],
        foreign_keys: vec![ForeignKey {
            columns: vec![3],
            parent: 20,
            parent_columns: vec![1],
            index: 21,
            on_delete: KeyAction::SetNull,
            deferral: Deferral::InitiallyDeferred,
            ..ForeignKey::default()
        }],
        storage: StorageId(7),
        valid_from: ValidFrom::Commit,
        ..Table::default()
    }
}

fn objects() -> Vec<Object> {
    let schema = 2200;
    let owner = 10;
    let storage = StorageId(9);
    let view = View {
        triggers: Vec::new(),
        oid: 26,
        schema,
        name: "v".into(),
        owner,
        columns: Vec::new(),
        query: stored_sql(),
        options: vec!["o=1".into()],
    };
    let sequence = Sequence {
        oid: 23,
        schema,
        name: "s".into(),
        owner,
        ty: Type::INT4,
        start: 4,
        increment: -2,
        min: 1,
        max: 5,
        cache: 3,
        cycles: true,
        is_unlogged: false,
        owned_by: Some(ColumnRef { table: 20, column: 1 }),
        storage,
    };
    let expression = KeyExpression {
        sql: stored_sql(),
        ty: Type::JSONB,
        typmod: Typmod::NONE,
        name: "e".into(),
        collation: None,
        statistics_target: None,
    };
    let mut computed = Table { oid: 33, on_commit: OnCommit::Drop, ..table() };
    computed.replica_identity = ReplicaIdentity::Index(21);
    let filter = Some(stored_sql());
    let entry = PublicationEntry { oid: 34, publication: 35, columns: vec![1], filter };
    computed.publication_entries = vec![entry];
    computed.columns[1].generation =
        Some(Generation { expression: stored_sql(), columns: vec![1], is_virtual: true });
    computed.indexes[1] = Index {
        method: IndexMethod::Gin,
        columns: vec![IndexColumn {
            source: KeySource::Expression(expression.into()),
            order: Order::ASC,
            class: Some("o".into()),
            class_oid: None,
            class_options: Vec::new(),
            collation: Some(quorate_sql_types::CollationId::C),
            key_collation: quorate_sql_types::Collation::C,
            exclusion: None,
        }],
        predicate: Some(stored_sql()),
        reads: vec![1],
        state: IndexState::Filling,
        ..Index::default()
    };
    let others = [
        Object::Table(computed.into()),
        Object::Table(table().into()),
        Object::View(view.into()),
        Object::Sequence(sequence.into()),
        Object::Statistics(Statistics { storage, rows: 100, analyses: 2, sampling: None }),
        Object::Settings(Settings([("n".into(), "v".into())].into()).into()),
    ];
    Catalog::first_objects().into_iter().chain(others).chain(objects_without_data()).collect()
}

fn objects_without_data() -> [Object; 4] {
    let membership = Membership {
        oid: 28,
        group: 29,
        grantor: 10,
        is_admin: true,
        inherits: false,
        can_set: true,
    };
    let role = Role {
        oid: 27,
        name: "r".into(),
        connection_limit: Some(3),
        verifier: Some("v".into()),
        valid_until: Some(4),
        memberships: vec![membership],
        ..Role::default()
    };
    let acl = Acl::initial(Securable::Table, 10);
    let properties = Properties {
        object: 20,
        acl: Some(acl.clone()),
        column_acls: [(1, acl.clone())].into(),
        comments: [(Part::Index(21), "c".into())].into(),
        default_acls: vec![DefaultAcl { oid: 30, creator: 10, kind: Securable::Table, acl }],
        settings: vec![SessionDefault { database: Some(5), name: "n".into(), value: "v".into() }],
    };
    let labels = vec![EnumLabel { oid: 32, name: "l".into(), key: [128].into() }];
    let mood =
        Enum { oid: 31, schema: 2200, name: "e".into(), owner: 10, labels, known_recoveries: 0 };
    let publication = Publication {
        oid: 35,
        database: 5,
        name: "p".into(),
        owner: 10,
        schemas: vec![PublishedSchema { oid: 36, schema: 2200 }],
        operations: Operation::ALL.into(),
        has_generated_columns: true,
        ..Publication::default()
    };
    [
        Object::Role(role.into()),
        Object::Properties(properties.into()),
        Object::Enum(mood.into()),
        Object::Publication(publication.into()),
    ]
}

#[test]
fn every_kind_of_row_keeps_its_bytes() {
    let table = table();
    let row = [5.into(), "x".into()];
    let with_null = [5.into(), Value::Null];
    let key = keys::row(&table, HEADER.id, &row);
    let unique = &table.indexes[1];
    let heap = Table { indexes: Vec::new(), ..table.clone() };
    let process = Process { node: NodeNumber(2), boot: 9 };
    let mut head = Head { version: 4, recent: [vec![ObjectId::Oid(20)]].into(), ..Head::default() };
    head.admit(process);
    head.admit(process);
    let counter = Counter { limit: Position { value: 33, is_called: true }, owner: Some(process) };
    let lock = AdvisoryLock { database: 5, key: AdvisoryKey::Two(1, 2), mode: TableLock::Share };
    let queue = vec![Place { member: head.members[0], number: 6, mode: lock.mode }];
    let sent = crate::Notification {
        database: 5,
        process_id: 3,
        channel: "c".into(),
        payload: "p".into(),
    };
    let slot = Slot {
        name: "s".into(),
        database: 5,
        snapshot: Timestamp(6),
        options: SlotOptions { failover: true, ..SlotOptions::default() },
        progress: SlotProgress { confirmed: Lsn(7), needed: Lsn(8) },
        used_ms: 3,
        loss: Some(SlotLoss::Recovery),
        owner: Some(Owner { process, number: 4, process_id: 5 }),
        recovered: 1,
    };
    let mut rows = vec![
        (keys::notifications(2, 9), record::encode(&vec![sent])),
        (keys::advisory(lock), record::encode(&queue)),
        (keys::slot(&slot.name), record::encode(&slot)),
        (keys::head(), record::encode(&head)),
        (keys::claim(&Claim::NameIn(2200, "t")), record::encode(&())),
        (keys::dropped(table.storage), record::encode(&table.storage)),
        (keys::counter(StorageId(9)), record::encode(&counter)),
        (key.clone(), encode_row(&table, HEADER, &row)),
        (keys::row(&heap, HEADER.id, &row), encode_row(&heap, HEADER, &row)),
        (keys::forward(&table, HEADER.id), record::encode(&key)),
    ];
    rows.extend([row, with_null].map(|values| {
        (keys::entry(unique, &values[1..], &key), encode_entry(&table, unique, HEADER.id, &values))
    }));
    for method in [IndexMethod::Hash, IndexMethod::Gin] {
        let index = Index { method, ..index(IndexKind::Plain, 1, Order::ASC) };
        let entry = match method {
            IndexMethod::Gin => {
                keys::with_row(keys::of_term(&index, &[1, 0, 0, 0, 0, 0, 0, 0, 77]), &key)
            }
            _ => keys::entry(&index, &["x".into()], &key),
        };
        rows.push((entry, encode_entry(&table, &index, HEADER.id, &[5.into(), "x".into()])));
    }
    rows.extend(objects().iter().map(|object| (keys::object(object.id()), in_postcard(object))));
    let found = String::from_iter(rows.iter().map(|(key, value)| format!("{key:x} {value:x}\n")));
    assert!(found == include_str!("format_1.txt"), "the bytes are now:\n{found}");
}

#[test]
fn the_mark_of_a_row_that_left_its_partition_keeps_its_bytes() {
    let key = keys::departure(&table(), HEADER.id);
    assert_eq!(format!("{key:x}"), "1000000007fffc0281030282012c");
    assert!(keys::is_departure(&key));
    assert!(!keys::is_departure(&keys::forward(&table(), HEADER.id)));
}

/// What a range answers for one row. `work` encodes a variant of `Work`. Every program fails to load,
/// as if it called a function of a later release.
fn reduced_page(work: impl serde::Serialize) -> Option<bytes::Bytes> {
    let table = table();
    let row = [5.into(), "x".into()];
    let key = keys::row(&table, HEADER.id, &row);
    let value = encode_row(&table, HEADER, &row);
    let recipe = record::encode(&(Projection::whole(&table), work, true));
    let refuse = |_: &[u8]| Err(quorate_sql_types::SqlError::unsupported("this function"));
    let mut reader =
        Box::new(PushedReader::load(refuse, &recipe, quorate_range_txn::Effort::Brief).unwrap());
    reader.add(RowRef { key: &key, value: &value, version: Some(Timestamp(9)) });
    reader.finish()
}

#[test]
fn the_results_of_a_range_and_their_handles_keep_their_bytes() {
    let project = 0u8;
    let count = 3u8;
    let pages = [project, count].map(|work| format!("{:x}", reduced_page(work).unwrap()));
    assert_eq!(pages, ["0103854178310d0107ac02091000000007028105", "010181"]);
}

#[test]
fn a_range_leaves_a_program_that_it_cannot_load_to_the_clients_node() {
    let filter = 1u8;
    let aggregate = 2u8;
    for work in [filter, aggregate] {
        assert_eq!(reduced_page((work, "code")), None);
    }
}

/// The descriptor of format level 1, which the sample pins.
fn in_postcard(object: &Object) -> bytes::Bytes {
    record::encode(&StoredObject::of(object))
}

/// The descriptors of `objects()`, as the releases of format levels 1 and 2 stored them.
fn released_descriptors() -> [Vec<Vec<u8>>; 2] {
    let rows = Vec::from_iter(include_str!("format_1.txt").lines());
    let first = rows[rows.len() - objects().len()..].iter();
    let first = first.map(|row| hex::decode(row.split_once(' ').unwrap().1).unwrap());
    let second = include_str!("format_2.txt").lines().map(|line| hex::decode(line).unwrap());
    [first.collect(), second.collect()]
}

#[test]
fn released_descriptors_decode() {
    for samples in released_descriptors() {
        let read = Vec::from_iter(samples.iter().map(|bytes| descriptor::decode(bytes).unwrap()));
        assert_eq!(format!("{read:?}"), format!("{:?}", objects()));
    }
}

#[test]
fn tagged_descriptors_keep_their_bytes() {
    let line = |object| format!("{:x}\n", descriptor::encode(object, FormatLevel::TWO));
    let found = String::from_iter(objects().iter().map(line));
    assert!(found == include_str!("format_2.txt"), "the bytes are now:\n{found}");
}

#[test]
fn an_extension_keeps_its_level() {
    let name = "amcheck".into();
    let since_level = Some(3);
    let extensions = vec![quorate_sql_schema::Extension { oid: 7, name, schema: 8, since_level }];
    let database = quorate_sql_schema::Database { oid: 5, extensions, ..Default::default() };
    let database = Object::Database(database.into());
    let stored = descriptor::encode(&database, FormatLevel::THREE);
    assert_eq!(format!("{stored:x}"), "030a130805220f08071207616d636865636b18082003");
    assert_eq!(format!("{:?}", descriptor::decode(&stored).unwrap()), format!("{database:?}"));
}

#[test]
fn every_variant_of_a_descriptor_survives_both_encodings() {
    let mut objects = objects();
    let mut samples = format_samples::Samples::default();
    // Some strings must name a collation.
    samples.give_text("C");
    for stored in samples.add::<StoredObject>() {
        let released = record::encode(&stored);
        let object = descriptor::decode(&released).unwrap();
        assert_eq!(in_postcard(&object), released);
        objects.push(object);
    }
    for object in objects {
        for stored in [in_postcard(&object), descriptor::encode(&object, FormatLevel::LATEST)] {
            let read = descriptor::decode(&stored).unwrap();
            assert_eq!(format!("{read:?}"), format!("{object:?}"));
        }
    }
}

#[test]
fn a_tagged_descriptor_may_lack_fields_but_not_have_a_later_level() {
    let only_a_name = descriptor::decode(b"\x02\x12\x03\x12\x01r").unwrap();
    assert!(matches!(only_a_name, Object::Role(role) if role.name == "r" && !role.is_superuser));
    let later = descriptor::decode(b"\x05\x12\x03\x12\x01r").unwrap_err();
    assert_eq!(later.message, "data of format 5 is not supported");
    for damaged in [&b""[..], b"\0", b"\x02", b"\x02\xfa\x07\0", b"\x02\x12\x03\x12"] {
        assert_eq!(descriptor::decode(damaged).unwrap_err().code.to_string(), "XX001");
    }
}

#[test]
fn fuzz_descriptors() {
    let samples = released_descriptors().concat();
    quorate_fuzz::fuzz(5, &samples, |bytes| descriptor::decode(bytes).is_ok());
}

#[test]
fn a_newer_format_is_refused_by_its_number() {
    for error in [record::decode::<Head>(&[5]).unwrap_err(), Header::of(&[5, 0, 0]).unwrap_err()] {
        assert_eq!(error.message, "data of format 5 is not supported");
    }
}

#[test]
fn an_updated_row_has_a_revision_that_a_restore_keeps() {
    assert!(HEADER.revised(7).revision > 0);
    let header = Header { revision: 1, ..HEADER };
    assert_eq!(header.begin(), [2, 7, 0xac, 2, 1]);
    assert_eq!(Header::of(&header.begin()).unwrap(), header);
    assert!(header.revised(7).revision > 1);

    let stored = encode_row(&table(), header, &[Value::Int(1), "c".into()]);
    assert_eq!(moved_value(b"k", stored.clone(), None, &mut 0).unwrap(), stored);
}

#[test]
fn a_row_can_have_a_writer_that_a_restore_removes() {
    let header = HEADER.by(std::num::NonZeroU32::new(1 << 25));
    assert_eq!(header.begin(), [4, 7, 0xac, 2, 0, 0x80, 0x80, 0x80, 0x10]);
    assert_eq!(Header::of(&header.begin()).unwrap(), header);
    assert_eq!(Header::skip(&[header.begin(), vec![9]].concat()).unwrap(), [9]);
    assert_eq!(header.revised(7).writer, None);

    let [stored, restored] =
        [header, HEADER].map(|header| encode_row(&table(), header, &[Value::Int(1), "c".into()]));
    assert_eq!(moved_value(b"k", stored, None, &mut 0).unwrap(), restored);
}

#[test]
fn a_span_has_exactly_the_entries_between_its_bounds() {
    let values = ["", "a", "aa", "b"].map(Value::from);
    let bounds = values
        .iter()
        .flat_map(|value| [Bound::Included(value.clone()), Bound::Excluded(value.clone())]);
    let bounds = Vec::from_iter(bounds.chain([Bound::Unbounded]));
    let ranges =
        bounds.iter().flat_map(|lower| bounds.iter().map(|upper| (lower.clone(), upper.clone())));
    let table = table();
    for (range, variant) in ranges.flat_map(|range| (0..8).map(move |bits| (range.clone(), bits))) {
        let order = Order { descending: variant & 1 > 0, nulls_first: variant & 2 > 0 };
        let index = index([IndexKind::Plain, IndexKind::Unique][variant / 4], 1, order);
        let wanted = [
            KeySpan { prefix: Vec::new(), range: Some(range.clone()), search: None },
            KeySpan { prefix: vec![values[1].clone()], range: None, search: None },
        ];
        let spans = keys::spans(&table, Some(&index), &wanted).unwrap();
        for value in values.iter().chain([&Value::Null]) {
            let row = [5.into(), value.clone()];
            let key = keys::entry(&index, &row[1..], &keys::row(&table, HEADER.id, &row));
            let matches = *value == values[1] || (!value.is_null() && range.contains(value));
            let found = spans.iter().filter(|span| span.contains(&key)).count();
            assert_eq!(found, usize::from(matches), "{value:?} in {range:?} of {index:?}");
        }
    }
}

#[test]
fn fuzz_rows() {
    let projection = Projection::whole(&table());
    let sample = encode_row(&table(), HEADER, &[5.into(), "x".into()]);
    let samples = [sample, row_with_reference()];
    quorate_fuzz::fuzz(1, &samples, |bytes| projection.read_lazily(bytes, &mut Row::new()).is_ok());
}

fn reference() -> LargeRef {
    LargeRef { epoch: 2, number: 7, bytes: (64 << 10) + 1, place: table().columns[1].id as u16 - 1 }
}

fn row_with_reference() -> bytes::Bytes {
    encode_referring(&table(), HEADER, &[5.into(), "x".into()], &[reference()]).unwrap()
}

#[test]
fn large_values_match_their_samples_of_level_2() {
    let start = [3, 6, reference().place as u8, 2, 7, 0x81, 0x80, 4];
    let plain = encode_row(&table(), HEADER, &[5.into(), Value::Null]);
    assert_eq!(row_with_reference(), [&start[..], &plain[..]].concat());
    assert_eq!(Header::of(&row_with_reference()).unwrap(), HEADER);

    let key = |storage: u8, shelf: u8, index: u8| {
        let name = [2_u64.to_be_bytes(), 7_u64.to_be_bytes()].concat();
        [&[0x10, 0, 0, 0, storage, 0xff, shelf][..], &name[..], &[0, 0, 0, index]].concat()
    };
    let old = StorageId(16);
    let new = StorageId(17);
    assert_eq!(keys::Shelf::Rows(old).keys(reference()), [key(16, 0xfa, 0), key(16, 0xfa, 1)]);
    assert_eq!(keys::Shelf::ChangeLog(old).keys(reference())[1], key(16, 0xfb, 1));
    assert_eq!(keys::moved(&key(16, 0xfa, 1), new).unwrap(), key(17, 0xfa, 1));
    assert_eq!(keys::moved(&key(16, 0xfb, 1), new), None);

    let mut number = 0;
    assert_eq!(moved_value(&key(17, 0xfa, 1), "x".into(), None, &mut number).unwrap(), "x");
    assert_eq!(number, 7);
}

#[test]
fn a_reference_does_not_pass_for_its_value() {
    let read = |position: usize| {
        Projection::of_rows(&table(), [position]).read(&row_with_reference(), &mut Row::new())
    };
    assert!(read(0).is_ok() && read(1).is_err());
    let foreign = [5.into(), Value::Unread(reference())];
    assert!(encode_referring(&table(), HEADER, &foreign, &[]).is_err());
}

#[test]
fn a_writer_meets_one_that_locks_only_the_present_storage_across_a_reindex() {
    let values = [Value::from("a")];
    let key =
        Index { deferral: Deferral::InitiallyDeferred, ..index(IndexKind::Unique, 1, Order::ASC) };
    let twin = Index { storage: StorageId(99), ..index(IndexKind::Plain, 1, Order::ASC) };
    for state in [IndexState::Filling, IndexState::Dropping] {
        let table =
            Table { indexes: vec![key.clone(), Index { state, ..twin.clone() }], ..table() };
        let guards = Vec::from_iter(keys::guards(&table, &key, &values));
        assert_eq!(guards, [&twin, &key].map(|own| keys::of_values(own, &values)), "{state:?}");
    }
}
