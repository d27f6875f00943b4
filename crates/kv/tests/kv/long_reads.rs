//! Long reads give the answers of reads in one step, and their steps stay small.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use proptest::collection::vec;
use proptest::prelude::*;
use quorate_kv::{
    Command, CompactionRequest, DeleteRangeRequest, History, HistoryError, KeyRange, Kv, KvConfig,
    KvError, KvEvent, LongRequest, MemoryHistory, PutRequest, RangeRequest, ReadError, RecordId,
    RequestOp, ResponseOp, Revision, SortOrder, SortTarget, TxnRequest, TxnResponse, WatchConfig,
    WatchContent, WatchHub, WatchRead, WatchRequest,
};

use crate::strategies;

/// Counts the records that are read.
#[derive(Debug, Default)]
struct Counted(MemoryHistory, AtomicUsize);

impl History for Counted {
    fn read(&self, ids: &[RecordId]) -> Result<Vec<KvEvent>, HistoryError> {
        self.1.fetch_add(ids.len(), Ordering::Relaxed);
        self.0.read(ids)
    }

    fn slice(
        &self,
        from: RecordId,
        through: Revision,
        count_max: usize,
    ) -> Result<Vec<(RecordId, KvEvent)>, HistoryError> {
        let records = self.0.slice(from, through, count_max)?;
        self.1.fetch_add(records.len(), Ordering::Relaxed);
        Ok(records)
    }
}

/// A store that keeps no flushed value in memory.
struct Cold {
    kv: Kv,
    history: Arc<Counted>,
}

impl Cold {
    fn new() -> Self {
        let config = KvConfig { ring_bytes_max: 0, cached_bytes_max: 0, ..KvConfig::default() };
        let history = Arc::new(Counted::default());
        Self { kv: Kv::new(config, history.clone()), history }
    }

    fn with(keys: usize, value: impl Fn(usize) -> Vec<u8>) -> Self {
        let mut store = Self::new();
        for number in 0..keys {
            store.kv.apply(&Command::Put(put(number, value(number)))).unwrap();
        }
        store.tidy();
        store
    }

    fn tidy(&mut self) {
        while self.kv.compact_step().unwrap() {}
        self.history.0.flush(&mut self.kv);
        while self.kv.sweep_step() {}
    }

    fn records_read(&self) -> usize {
        self.history.1.swap(0, Ordering::Relaxed)
    }

    /// Runs a read, and `between` before each of its steps.
    fn run(
        &mut self,
        request: &LongRequest,
        keys_max: usize,
        mut between: impl FnMut(&mut Self),
    ) -> Result<TxnResponse, KvError> {
        let mut read = self.kv.begin_long_read(request);
        while !read.is_done() {
            between(self);
            read.step(&self.kv, keys_max);
            read.read(&*self.history).unwrap();
        }
        read.into_response()
    }
}

fn put(number: usize, value: Vec<u8>) -> PutRequest {
    PutRequest { key: format!("{number:05}").into_bytes(), value, ..PutRequest::default() }
}

fn between(first: usize, end: usize) -> KeyRange {
    KeyRange { key: put(first, Vec::new()).key, range_end: put(end, Vec::new()).key }
}

fn all() -> RangeRequest {
    RangeRequest { range: between(0, 99_999), ..RangeRequest::default() }
}

proptest! {
    #[test]
    fn changes_between_the_steps_of_a_transaction_are_not_seen(
        before in vec(strategies::command(), 0..25),
        mut during in vec(strategies::command(), 0..10),
        mut txn in strategies::txn_request(),
        ranges in vec(strategies::range_request(), 0..4),
    ) {
        txn.failure.retain(|operation| matches!(operation, RequestOp::Range(_)));
        txn.success = ranges.into_iter().map(RequestOp::Range).collect();
        let mut store = Cold::new();
        before.iter().for_each(|command| drop(store.kv.apply(command)));
        store.tidy();
        let expected = store.kv.read_transaction(&txn);
        let found = store.run(&LongRequest::Transaction(Arc::new(txn)), 1, |store| {
            during.pop().iter().for_each(|command| drop(store.kv.apply(command)));
            let revision = store.kv.revision();
            store.kv.apply(&Command::Compact(CompactionRequest { revision, physical: false })).unwrap();
            store.tidy();
        });
        prop_assert_eq!(found.map_err(ReadError::from), expected);
    }
}

/// With thousands of keys, a read drops candidates on its way.
#[test]
fn a_limit_selects_the_first_keys_of_the_whole_order() {
    let mut store = Cold::with(2500, |number| vec![(number * 7 % 13) as u8]);
    let past = store.kv.revision();
    for number in (0..2500).rev().step_by(3) {
        store.kv.apply(&Command::Put(put(number, vec![(number % 5) as u8]))).unwrap();
    }
    store.tidy();
    for sort_target in [SortTarget::Key, SortTarget::Version, SortTarget::Mod, SortTarget::Value] {
        for sort_order in [SortOrder::Ascend, SortOrder::Descend] {
            for (revision, keys_only) in [(Revision(0), false), (past, true)] {
                let min_mod_revision = Revision(9);
                let whole = RangeRequest {
                    sort_target,
                    sort_order,
                    revision,
                    keys_only,
                    min_mod_revision,
                    ..all()
                };
                let mut expected = store.kv.range(&whole).unwrap();
                expected.kvs.truncate(3);
                expected.more = true;
                let limited = LongRequest::Range(Arc::new(RangeRequest { limit: 3, ..whole }));
                let found = store.run(&limited, 1000, |_| {}).unwrap().responses;
                assert_eq!(found, [ResponseOp::Range(expected)], "{limited:?}");
            }
        }
    }
}

#[test]
fn no_step_reads_many_large_values() {
    let mut store = Cold::with(64, |_| vec![7; 1 << 20]);
    let by_value =
        RangeRequest { sort_target: SortTarget::Value, sort_order: SortOrder::Ascend, ..all() };
    let first = LongRequest::Range(Arc::new(RangeRequest { limit: 1, ..by_value.clone() }));
    store.run(&first, 1000, |store| assert!(store.records_read() <= 4)).unwrap();
    assert!(store.records_read() <= 4);
    let keys = LongRequest::Range(Arc::new(RangeRequest { keys_only: true, ..by_value }));
    assert_eq!(store.run(&keys, 1000, |_| {}), Err(KvError::SortsTooMuch));

    store.records_read();
    let mut piece = store.kv.begin_range_uncounted(&all()).unwrap();
    piece.limit_bytes(3 << 20);
    while store.kv.range_slice(&mut piece, 1000) {}
    let piece = piece.finish(&*store.history).unwrap();
    assert_eq!((piece.kvs.len(), piece.more, store.records_read()), (3, true, 3));

    let revision = store.kv.revision();
    store.kv.apply(&Command::Compact(CompactionRequest { revision, physical: false })).unwrap();
    while store.kv.compact_step().unwrap() {
        assert!(store.records_read() <= 4);
    }
    assert!(store.kv.compaction_is_done() && store.records_read() <= 4);
}

#[test]
fn a_watcher_passes_large_values_in_short_reads() {
    let mut store = Cold::with(21, |number| vec![7; if number < 20 { 1 << 20 } else { 0 }]);
    let mut hub = WatchHub::<()>::new(WatchConfig::default(), store.kv.revision());
    let stream = hub.open_stream(0, 1000).unwrap();
    let request =
        WatchRequest { range: between(20, 21), start: Revision(1), ..WatchRequest::default() };
    hub.create(stream, request, store.kv.revision());
    store.records_read();
    while let Some(pull) = hub.next_pull() {
        let mut read = WatchRead::new(pull);
        while !read.is_done() {
            read.step(&mut store.kv);
            read.read(&*store.history).unwrap();
        }
        // One more than 4 MiB shows where the slice ends.
        assert!(store.records_read() <= 5);
        hub.pulled(read.into_pulled());
    }
    let responses = hub.take_responses();
    let [_created, (_, response)] = &responses[..] else { panic!("{responses:?}") };
    assert!(matches!(&response.content, WatchContent::Events { events, .. } if events.len() == 1));
}

#[test]
fn a_transaction_is_weighed_with_its_own_puts_and_overlapping_deletes() {
    let mut store = Cold::with(2000, |_| vec![7; 95]);
    let mut fits = |success: Vec<RequestOp>| {
        let txn = TxnRequest { success, ..TxnRequest::default() };
        assert!(!txn.is_light());
        store.run(&LongRequest::Weigh(Arc::new(txn), 400_000), 1000, |_| {}).is_ok()
    };
    let delete = |range| RequestOp::DeleteRange(DeleteRangeRequest { range, previous: false });
    assert!(fits(vec![delete(all().range); 101]));
    assert!(!fits(vec![delete(all().range); 102]));
    assert!(fits(vec![RequestOp::Range(all()); 2]));
    assert!(!fits(vec![
        RequestOp::Range(all()),
        RequestOp::Range(all()),
        RequestOp::Put(put(5000, vec![]))
    ]));
    let new = RequestOp::Range(RangeRequest { range: between(5000, 5001), ..all() });
    let echoes = |count| {
        [vec![RequestOp::Put(put(5000, vec![7; 99_995]))], vec![new.clone(); count]].concat()
    };
    assert!(fits(echoes(4)));
    assert!(!fits(echoes(5)));
}

/// So many watchers and changes that the hub sorts the changes instead of listing all pairs.
#[test]
fn many_watchers_of_a_large_revision_get_their_events_as_their_stream_has_room() {
    const KEYS: usize = 1000;
    let mut store = Cold::with(KEYS, |_| Vec::new());
    let mut hub = WatchHub::<()>::new(WatchConfig::default(), store.kv.revision());
    let stream = hub.open_stream(0, 1000).unwrap();
    for number in 0..400 {
        let (range, no_put, no_delete) =
            (between(number, 99_999), number % 3 == 1, number % 3 == 2);
        let request = WatchRequest { range, no_put, no_delete, ..WatchRequest::default() };
        hub.create(stream, request, store.kv.revision());
    }
    let delete = DeleteRangeRequest { range: between(0, KEYS), previous: false };
    let success = vec![RequestOp::Put(put(KEYS, Vec::new())), RequestOp::DeleteRange(delete)];
    let changes = store.kv.apply(&Command::Txn(TxnRequest { success, ..TxnRequest::default() }));
    let changes = changes.unwrap().events;
    hub.announce(store.kv.revision());
    let mut served = std::collections::BTreeSet::new();
    while let Some(pull) = hub.next_pull() {
        let mut read = WatchRead::new(pull);
        read.step(&mut store.kv);
        hub.pulled(read.into_pulled());
        for (_, response) in hub.take_responses() {
            hub.sent(stream, response.weight_bytes());
            let WatchContent::Events { events, .. } = response.content else { continue };
            let number = usize::try_from(response.id.0).unwrap();
            let puts = if number % 3 == 1 { &[] } else { &changes[..1] };
            let deletes = if number % 3 == 2 { &[] } else { &changes[1 + number..] };
            assert!(events.iter().map(|it| &it.event).eq(puts.iter().chain(deletes)), "{number}");
            assert!(served.insert(number), "{number} got the revision twice");
        }
    }
    assert_eq!(served.len(), 400);
}
