//! Compares skip scans and offsets with plain scans of the same index, without the planner.

use quorate_range_placement::NodeNumber;
use quorate_sql_schema::{Direction, KeySpan, Row, Scan, Storage};
use quorate_sql_store::SqlTransaction;
use quorate_sql_types::Value;

use super::scene::{Scene, play};
use crate::audit::{begin_reading, read_all};

/// The second column of each index is `n`, and six rows have each of its values.
const TABLE: &str = "
    CREATE TABLE t (n int, part int, name text, id int, filler int, PRIMARY KEY (part, n));
    CREATE INDEX ON t (name COLLATE unicode DESC NULLS LAST, n);
    CREATE INDEX ON t (id, n);
    INSERT INTO t SELECT g / 6, g % 6, ('{a,B,ab,A,NULL,b}'::text[])[1 + g % 6], g, g
    FROM generate_series(0, 299) g";

struct Counted {
    rows: Vec<Row>,
    read: u64,
}

async fn counted(transaction: &mut SqlTransaction, scan: Scan<'_>) -> Counted {
    let before = transaction.rows_read();
    let rows = read_all(transaction, scan).await.unwrap();
    Counted { rows, read: transaction.rows_read() - before }
}

async fn check(transaction: &mut SqlTransaction, plain: Scan<'_>, place: usize) {
    let all = counted(transaction, plain).await.rows;
    let fetches = u64::from(place > 0);
    let page = counted(transaction, Scan { offset: 200, limit: Some(5), ..plain }).await;
    assert_eq!((&page.rows[..], page.read), (&all[200..205], 205 + 5 * fetches));
    let rest = counted(transaction, Scan { offset: 250, expected: Some(1), ..plain }).await;
    assert_eq!((&rest.rows[..], rest.read), (&all[250..], 300 + 50 * fetches));

    let wanted = [Value::Int(48), Value::Int(1)];
    let spans =
        &wanted.clone().map(|value| KeySpan { prefix: vec![value], range: None, search: None });
    let matching =
        |rows: Vec<Row>| Vec::from_iter(rows.into_iter().filter(|row| wanted.contains(&row[0])));
    let (skipping, expected) = (Scan { spans, skips_first_column: true, ..plain }, matching(all));
    let found = counted(transaction, skipping).await;
    // The last index has too many first values, so its final 44 entries are read in full.
    let (seeks, rows) = if place == 2 { (256, 6 + 44) } else { (6, 12) };
    assert_eq!(found.read, seeks + rows * (1 + fetches));
    assert_eq!(matching(found.rows), expected);
    assert_eq!(counted(transaction, Scan { limit: Some(5), ..skipping }).await.rows, expected[..5]);
}

#[test]
fn skip_scans_and_offsets_keep_the_order_and_read_few_rows() {
    let story = |scene: &mut Scene<'_>| {
        scene.query('a', TABLE);
        let store = scene.services.on(NodeNumber(1)).store().clone();
        scene.call(async move {
            let catalog = store.catalog();
            let oid = catalog.all_relations().find(|found| found.name() == "t").unwrap().oid();
            let mut transaction = begin_reading(&store, oid).await.unwrap();
            let all = Scan::all(catalog.table(oid).unwrap(), &[0, 4]);
            for direction in [Direction::Forward, Direction::Backward] {
                for place in 0..3 {
                    check(&mut transaction, Scan { index: Some(place), direction, ..all }, place)
                        .await;
                }
            }
        });
    };
    play(|_| {}, story);
}
