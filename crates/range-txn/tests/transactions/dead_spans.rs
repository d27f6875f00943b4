//! Scans skip deleted keys, but never a key that was written again.

use bytes::Bytes;
use quorate_range_mvcc::{DeadSpan, Direction, Filter, Query, Selection};
use quorate_range_placement::{RangeId, Span, Timestamp};
use quorate_range_txn::parts::{DeadSpans, Tenure};

#[test]
fn a_write_cuts_all_its_keys_in_any_order() {
    let key = |byte: u8| Bytes::from(vec![byte]);
    let tenure = Tenure { range: RangeId(1), term: 1, generation: 1 };
    let scan = Query {
        spans: vec![Span::new(key(0), key(8))],
        direction: Direction::Forward,
        at: None,
        own: None,
        pass: None,
        selection: Selection::Rows(Filter::All),
        rows_max: usize::MAX,
        keys_max: usize::MAX,
        bytes_max: usize::MAX,
    };
    let deleted = [Span::new(key(1), key(3)), Span::new(key(5), key(7))];
    let has = |spans: &[Span], key: &Bytes| spans.iter().any(|span| span.contains(key));
    for digits in 0..0o1000_u16 {
        let written = [0, 3, 6].map(|shift| key((digits >> shift) as u8 % 8));
        let found = deleted.clone().map(|span| DeadSpan { span, since: Timestamp::MAX, keys: 2 });
        let mut dead = DeadSpans::default();
        dead.learn(tenure, &dead.shortcut(tenure, &scan), found.into(), 0);
        dead.note_writes(&written);
        let scanned = dead.shortcut(tenure, &scan).query.unwrap().spans;
        for key in (0..8).map(key) {
            let is_needed = !has(&deleted, &key) || written.contains(&key);
            assert_eq!(has(&scanned, &key), is_needed, "{key:?} after {written:?}");
        }
    }
}
