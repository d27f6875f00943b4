//! Generates random sequences of calls from a seed. Each sequence prefers some keys, calls and
//! options, so that rare combinations occur together.
//!
//! Some calls are never generated, because etcd crashes on them. All of them involve a transaction
//! that deletes a key and then puts it. The rule against duplicate keys forbids most of those. It
//! misses deletes with a range that ends before it begins, which includes an end of one zero byte
//! ([`may_put_what_it_deletes`]).
//!
//! - Such a put with `ignore_value` or `ignore_lease`. etcd finds the key before the transaction but
//!   not during it, and panics, also at every restart ([`crashes_etcd`]).
//! - A compaction at the revision of such a transaction. etcd keeps the deletion but drops the put,
//!   which its index still contains, and exits when a client reads the key. So no sequence has both.

mod alarms;
mod auth;
mod leases;
mod transactions;
mod watch;

use bytes::Bytes;
use quorate_fuzz::Random;
use testkit::cluster::proto::etcdserverpb as wire;

use super::auth::{AuthCall, Caller, ROOT};
use super::call::{Call, Step, everything, from_begin, from_compacted, from_now, operations};
use wire::request_op::Request;

pub(super) use leases::LEASES;

/// Maximum number of calls in most sequences, without the final reads.
const CALLS_MAX: usize = 40;
/// The other sequences can be longer by this factor.
const LONG: usize = 4;
/// With at least this many keys, a sequence starts with all of them present.
const KEYS_MANY: usize = 20;

/// Generates the sequence of a seed. Without `compactions`, it has no compaction.
pub(super) fn sequence(seed: u64, members: usize, compactions: bool) -> Vec<Step> {
    let mut rng = Random::new(seed);
    let style = Style::draw(&mut rng);
    let has_users = style.has_users();
    let mut generator = Generator { style, rng, compactions, users: auth::Users::default() };
    let long = if generator.rng.chance(50) { LONG } else { 1 };
    let count = 3 + generator.rng.below(CALLS_MAX * long - 2);
    let mut calls = generator.many_puts();
    if has_users {
        calls.extend(generator.set_up_users());
    }
    for _ in 0..count {
        for call in generator.calls() {
            let settles = generator.settles_after(&call);
            calls.push(call);
            calls.extend(settles.then_some(Call::Settle));
        }
    }
    let puts_what_it_deletes =
        |call: &Call| matches!(call, Call::Txn(txn) if may_put_what_it_deletes(txn));
    if !compactions || calls.iter().any(puts_what_it_deletes) {
        calls.retain(|call| !matches!(call, Call::Compact(_)));
    }
    let first_at_the_end = calls.len();
    calls.extend(generator.everything_at_the_end());
    let step = |(index, call)| {
        let caller = if !has_users {
            Caller::Anonymous
        } else if index < first_at_the_end {
            generator.caller(&call)
        } else {
            Caller::User(ROOT)
        };
        Step { call, caller, member: generator.rng.below(members) }
    };
    calls.into_iter().enumerate().map(step).collect()
}

/// Whether the transaction may crash etcd; see the module. Errs on the safe side, so that removing
/// an operation never makes a harmless transaction dangerous.
pub(super) fn crashes_etcd(txn: &wire::TxnRequest) -> bool {
    let keeps = |request: &Request| match request {
        Request::RequestPut(put) => put.ignore_value || put.ignore_lease,
        _ => false,
    };
    may_put_what_it_deletes(txn) && any_operation(txn, &keeps)
}

/// Whether the transaction may put a key after deleting it. Also errs on the safe side.
pub(super) fn may_put_what_it_deletes(txn: &wire::TxnRequest) -> bool {
    let overlooked = |request: &Request| match request {
        Request::RequestDeleteRange(delete) => {
            !delete.range_end.is_empty() && delete.range_end <= delete.key
        }
        _ => false,
    };
    any_operation(txn, &overlooked)
        && any_operation(txn, &|request| matches!(request, Request::RequestPut(_)))
}

/// Whether an operation matches, in this or a nested transaction.
fn any_operation(txn: &wire::TxnRequest, is: &impl Fn(&Request) -> bool) -> bool {
    operations(txn).filter_map(|operation| operation.request.as_ref()).any(|request| {
        is(request) || matches!(request, Request::RequestTxn(inner) if any_operation(inner, is))
    })
}

/// The preferences of a sequence.
struct Style {
    keys: Vec<Bytes>,
    values: Vec<Bytes>,
    /// Weights of the kinds of calls: range, put, delete, transaction, compaction, lease, watch,
    /// users and alarms.
    weights: [usize; 9],
    /// Probability that a put names a lease, in thousandths.
    leases: usize,
    /// Probability of each option, in thousandths.
    options: usize,
    /// Probability of waiting for watchers after a call, in thousandths.
    settles: usize,
}

impl Style {
    fn has_users(&self) -> bool {
        self.weights[7] > 0
    }

    fn draw(rng: &mut Random) -> Self {
        let families = [plain_keys(), odd_keys(), paths(), many_keys(), long_keys()];
        let mut keys = match rng.below(12) {
            0..=2 => families[0].clone(),
            3..=5 => families[1].clone(),
            6..=7 => families[2].clone(),
            8 => families[3].clone(),
            9 => families[4].clone(),
            _ => families[..3].concat(),
        };
        // Few keys cause more conflicts, and many keys longer answers.
        if rng.chance(500) {
            while keys.len() > 3 + rng.below(4) {
                keys.swap_remove(rng.below(keys.len()));
            }
        }
        let mut values: Vec<Bytes> = ["", "0", "1", "2", "a", "\0", "b"].map(Bytes::from).to_vec();
        values.push(Bytes::from_static(&[0xff, 0xfe]));
        if rng.chance(30) {
            values.push(Bytes::from(vec![b'v'; 100_000]));
        }
        let weight = |rng: &mut Random, typical: usize| match rng.below(4) {
            0 => 0,
            1 => typical * 4,
            _ => typical,
        };
        let weights = [
            weight(rng, 30),
            // Without puts, there would be nothing to read.
            30 + weight(rng, 20),
            weight(rng, 12),
            weight(rng, 25),
            weight(rng, 4),
            weight(rng, 10),
            // Watches are slow in etcd, so many sequences have none.
            if rng.chance(650) { weight(rng, 25) } else { 0 },
            if rng.chance(500) { 5 + weight(rng, 30) } else { 0 },
            if rng.chance(300) { 25 + weight(rng, 15) } else { 0 },
        ];
        // A missing lease fails the whole transaction, so most puts name none.
        let leases = if weights[5] == 0 { 6 } else { rng.pick(&[6, 60, 200]) };
        let settles = rng.pick(&[0, 300, 1000]);
        Style { keys, values, weights, leases, options: rng.pick(&[30, 120, 350]), settles }
    }
}

fn keys(keys: &[&'static [u8]]) -> Vec<Bytes> {
    keys.iter().map(|key| Bytes::from_static(key)).collect()
}

fn plain_keys() -> Vec<Bytes> {
    keys(&[b"a", b"b", b"c", b"d", b"e", b"f"])
}

/// Keys around the ends of the key space, and neighbouring keys.
fn odd_keys() -> Vec<Bytes> {
    keys(&[
        b"\0",
        b"\0\0",
        b"\0\0\0",
        b"\0\x01",
        b"\x01",
        b"a",
        b"a\0",
        b"a\0\0",
        b"ab",
        b"b",
        b"\x7f",
        b"\x80",
        b"\xfe",
        b"\xff",
        b"\xff\0",
        b"\xff\xff",
        b"\xff\xff\xff",
    ])
}

fn paths() -> Vec<Bytes> {
    keys(&[b"/r", b"/r/", b"/r/a", b"/r/a/1", b"/r/a/2", b"/r/b", b"/r0", b"/s", b"/"])
}

fn many_keys() -> Vec<Bytes> {
    (0..40).map(|number| Bytes::from(format!("k{number:02}"))).collect()
}

fn long_keys() -> Vec<Bytes> {
    let long = |length, last: &[u8]| Bytes::from([&vec![b'l'; length], last].concat());
    vec![long(300, b""), long(300, b"\0"), long(300, b"m"), long(4000, b""), long(4001, b"")]
}

/// The first key after all keys with this prefix; a zero byte if there is none.
fn prefix_end(key: &[u8]) -> Bytes {
    let mut end = key.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return end.into();
        }
    }
    Bytes::from_static(&[0])
}

struct Generator {
    rng: Random,
    style: Style,
    /// Whether the sequence has compactions.
    compactions: bool,
    users: auth::Users,
}

impl Generator {
    /// The next call, or a group of related calls.
    fn calls(&mut self) -> Vec<Call> {
        let mut draw = self.rng.below(self.style.weights.iter().sum());
        let kind = self.style.weights.iter().position(|&weight| {
            let chosen = draw < weight;
            draw = draw.saturating_sub(weight);
            chosen
        });
        let call = match kind {
            Some(0) => self.read(),
            Some(2) => Call::DeleteRange(self.delete_range()),
            Some(3) => Call::Txn(self.txn()),
            Some(4) => Call::Compact(self.compaction()),
            Some(5) => self.lease_call(),
            Some(6) => self.watch_call(),
            Some(7) => return self.auth_calls(),
            Some(8) => self.alarm_call(),
            _ => Call::Put(self.put()),
        };
        vec![call]
    }

    /// Puts all keys if there are many, so that ranges have long answers.
    fn many_puts(&mut self) -> Vec<Call> {
        if self.style.keys.len() < KEYS_MANY {
            return Vec::new();
        }
        let keys = self.style.keys.clone();
        let mut put = |key| {
            let value = self.rng.pick(&self.style.values);
            let put = wire::PutRequest { key, value, ..Default::default() };
            wire::RequestOp { request: Some(Request::RequestPut(put)) }
        };
        let success = keys.into_iter().map(&mut put).collect();
        vec![Call::Txn(wire::TxnRequest { success, ..Default::default() })]
    }

    /// Reads everything at the latest revision, also from single members, and at some earlier
    /// revisions.
    fn everything_at_the_end(&mut self) -> Vec<Call> {
        let mut calls = vec![
            everything(0, false),
            everything(0, true),
            everything(0, true),
            everything(from_begin(0), false),
            everything(from_compacted(0), true),
        ];
        for _ in 0..3 {
            let offset = self.offset(12);
            calls.push(everything(from_now(-offset), self.rng.chance(500)));
        }
        if self.style.has_users() {
            // Its revision counts the changes.
            calls.push(Call::Auth(AuthCall::AuthStatus(wire::AuthStatusRequest {})));
        }
        calls
    }

    fn offset(&mut self, bound: usize) -> i64 {
        i64::try_from(self.rng.below(bound)).expect("small")
    }

    /// Whether to use an option, according to the style.
    fn option(&mut self) -> bool {
        let options = self.style.options;
        self.rng.chance(options)
    }

    /// True with a low probability, in any style.
    fn seldom(&mut self) -> bool {
        self.rng.chance(6)
    }

    fn key(&mut self) -> Bytes {
        if self.seldom() { Bytes::new() } else { self.rng.pick(&self.style.keys) }
    }

    /// With users, no range ends before it begins. Whether etcd permits such a range, which has no
    /// keys, depends on the shape of its tree of permissions.
    fn key_range(&mut self) -> (Bytes, Bytes) {
        let (key, end) = self.any_key_range();
        let is_inverted = end < key && !matches!(*end, [] | [0]);
        if is_inverted && self.style.has_users() { (end, key) } else { (key, end) }
    }

    fn any_key_range(&mut self) -> (Bytes, Bytes) {
        let zero = Bytes::from_static(&[0]);
        let key = self.key();
        match self.rng.below(12) {
            0..=3 => (key, Bytes::new()),
            4 => (key, zero),
            5 => (zero.clone(), zero),
            6 => {
                let end = prefix_end(&key);
                (key, end)
            }
            // The end may precede or equal the key.
            7..=8 => {
                let end = self.key();
                (key, end)
            }
            9 => {
                let end = Bytes::from([&key[..], &[0]].concat());
                (key, end)
            }
            10 => {
                let end = self.rng.pick(&odd_keys());
                (key, end)
            }
            _ => {
                let (first, second) = (self.key(), self.key());
                (first.clone().min(second.clone()), first.max(second))
            }
        }
    }

    /// A revision for a read or a comparison.
    fn revision(&mut self) -> i64 {
        let offset = self.offset(8);
        match self.rng.below(16) {
            0..=6 => from_now(-offset),
            7..=9 => from_begin(offset),
            10 => from_begin(-offset),
            11 => from_now(1),
            12 => from_compacted(-1 + offset.min(2)),
            13 => from_compacted(0),
            14 => self.rng.pick(&[0, -1, -2, 1, 2, -1000]),
            _ => self.rng.pick(&[i64::MAX, i64::MIN, 1 << 32]),
        }
    }

    /// Mostly an ordinary range.
    fn read(&mut self) -> Call {
        match self.rng.below(20) {
            0..=2 => Call::RangeStream(self.streamed_range()),
            3 => Call::Status,
            4 => Call::HashKv(wire::HashKvRequest {
                revision: if self.option() { self.revision() } else { 0 },
            }),
            _ => Call::Range(self.range()),
        }
    }

    fn streamed_range(&mut self) -> wire::RangeRequest {
        let mut range = self.range();
        if !self.rng.chance(100) {
            range.sort_order = self.rng.pick(&[0, 0, 1]);
            range.sort_target = 0;
            (range.min_mod_revision, range.max_mod_revision) = (0, 0);
            (range.min_create_revision, range.max_create_revision) = (0, 0);
        }
        // Otherwise etcd sorts each response separately.
        if range.sort_order == 0 {
            range.sort_target = 0;
        }
        range
    }

    fn range(&mut self) -> wire::RangeRequest {
        let (key, range_end) = self.key_range();
        let mut range = wire::RangeRequest { key, range_end, ..Default::default() };
        if self.option() {
            range.limit = self.rng.pick(&[1, 1, 2, 3, 5, 12, -1, i64::MAX, i64::MIN]);
        }
        if self.option() {
            range.revision = self.revision();
        }
        if self.option() {
            range.sort_order = self.rng.pick(&[0, 1, 2, 2]);
            range.sort_target = self.rng.pick(&[0, 1, 2, 3, 4]);
        }
        range.serializable = self.rng.chance(250);
        range.keys_only = self.option();
        range.count_only = self.option() && self.rng.chance(500);
        if self.option() {
            let bounds = [
                &mut range.min_mod_revision,
                &mut range.max_mod_revision,
                &mut range.min_create_revision,
                &mut range.max_create_revision,
            ];
            for bound in bounds {
                if self.rng.chance(400) {
                    *bound = self.revision();
                }
            }
        }
        if self.seldom() {
            range.sort_order = self.rng.pick(&[3, -1, i32::MAX]);
        }
        if self.seldom() {
            range.sort_target = self.rng.pick(&[5, -1, i32::MIN]);
        }
        range
    }

    fn put(&mut self) -> wire::PutRequest {
        let key = self.key();
        let mut put = wire::PutRequest {
            key,
            value: self.rng.pick(&self.style.values),
            prev_kv: self.option(),
            ignore_value: self.option(),
            ignore_lease: self.option(),
            ..Default::default()
        };
        if put.ignore_value && !self.seldom() {
            put.value = Bytes::new();
        }
        if self.rng.chance(self.style.leases) && (!put.ignore_lease || self.seldom()) {
            put.lease = self.lease();
        }
        put
    }

    fn delete_range(&mut self) -> wire::DeleteRangeRequest {
        let (key, range_end) = self.key_range();
        wire::DeleteRangeRequest { key, range_end, prev_kv: self.option() }
    }

    fn compaction(&mut self) -> wire::CompactionRequest {
        let offset = self.offset(6);
        let revision = match self.rng.below(10) {
            0..=4 => from_now(-offset),
            5..=6 => from_begin(offset),
            7 => from_compacted(offset - 1),
            8 => from_now(1 + offset),
            _ => self.rng.pick(&[0, -1, 1, i64::MAX, i64::MIN]),
        };
        wire::CompactionRequest { revision, physical: self.rng.chance(300) }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_seed_gives_the_same_sequence_again() {
        assert_eq!(sequence(7, 3, true), sequence(7, 3, true));
        assert_ne!(sequence(7, 3, true), sequence(8, 3, true));
    }

    #[test]
    fn no_sequence_crashes_etcd() {
        let delete = Request::RequestDeleteRange(wire::DeleteRangeRequest {
            key: "a".into(),
            range_end: Bytes::from_static(&[0]),
            prev_kv: false,
        });
        let put = |ignore_value| {
            Request::RequestPut(wire::PutRequest {
                key: "a".into(),
                ignore_value,
                ..Default::default()
            })
        };
        let txn = |requests: [Request; 2]| wire::TxnRequest {
            success: requests.map(|request| wire::RequestOp { request: Some(request) }).to_vec(),
            ..Default::default()
        };
        assert!(crashes_etcd(&txn([delete.clone(), put(true)])));
        assert!(!crashes_etcd(&txn([delete.clone(), put(false)])));
        let inner = Request::RequestTxn(txn([put(false), put(true)]));
        assert!(crashes_etcd(&txn([delete, inner])));
        for seed in 0..2000 {
            let steps = sequence(seed, 3, true);
            let has = |is: fn(&Call) -> bool| steps.iter().any(|step| is(&step.call));
            assert!(!has(|call| matches!(call, Call::Txn(txn) if crashes_etcd(txn))));
            assert!(
                !has(|call| matches!(call, Call::Compact(_)))
                    || !has(|call| matches!(call, Call::Txn(txn) if may_put_what_it_deletes(txn)))
            );
        }
    }
}
