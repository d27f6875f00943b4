//! Generates transactions and their comparisons.

use bytes::Bytes;
use testkit::cluster::proto::etcdserverpb as wire;

use super::super::call;
use super::{Generator, crashes_etcd};
use wire::compare::TargetUnion;
use wire::request_op::Request;

impl Generator {
    pub(super) fn txn(&mut self) -> wire::TxnRequest {
        loop {
            let mut txn = match self.rng.below(100) {
                0 => self.wide_txn(),
                1 => self.deep_txn(),
                2..=14 => self.read_only_txn(),
                _ => self.txn_of(3),
            };
            let is_read_only = call::is_read_only(&txn);
            if is_read_only && self.seldom() {
                // etcd may execute it, which must not change its store.
                let (result, target) = self.rng.pick(&[(4, 0), (0, 5), (-1, 3), (2, -1)]);
                txn.compare.push(wire::Compare { result, target, ..self.compare() });
            }
            if !crashes_etcd(&txn) {
                return txn;
            }
        }
    }

    fn txn_of(&mut self, depth_max: usize) -> wire::TxnRequest {
        let branch = |generator: &mut Self| {
            let count = generator.rng.pick(&[0, 1, 1, 2, 2, 3, 4]);
            (0..count).map(|_| generator.operation(depth_max - 1)).collect()
        };
        let (success, failure) = (branch(self), branch(self));
        wire::TxnRequest { compare: self.compares(), success, failure }
    }

    fn compares(&mut self) -> Vec<wire::Compare> {
        let count = self.rng.pick(&[0, 1, 1, 1, 2, 3]);
        (0..count).map(|_| self.compare()).collect()
    }

    fn operation(&mut self, depth_max: usize) -> wire::RequestOp {
        if self.seldom() {
            return wire::RequestOp { request: None };
        }
        let request = match self.rng.below(10) {
            0..=3 => Request::RequestPut(self.put()),
            4..=6 => Request::RequestRange(self.range()),
            7..=8 => Request::RequestDeleteRange(self.delete_range()),
            _ if depth_max > 0 => Request::RequestTxn(self.txn_of(depth_max)),
            _ => Request::RequestPut(self.put()),
        };
        wire::RequestOp { request: Some(request) }
    }

    fn read_only_txn(&mut self) -> wire::TxnRequest {
        let branch = |generator: &mut Self| {
            let count = generator.rng.below(4);
            let range =
                |_| wire::RequestOp { request: Some(Request::RequestRange(generator.range())) };
            (0..count).map(range).collect()
        };
        let (success, failure) = (branch(self), branch(self));
        wire::TxnRequest { compare: self.compares(), success, failure }
    }

    /// A transaction with about 128 operations, the limit.
    fn wide_txn(&mut self) -> wire::TxnRequest {
        let count = 126 + self.rng.below(5);
        let mut txn = wire::TxnRequest::default();
        match self.rng.below(3) {
            0 => txn.compare = (0..count).map(|_| self.compare()).collect(),
            1 => txn.success = (0..count).map(|_| self.numbered_put()).collect(),
            _ => txn.failure = (0..count).map(|_| self.numbered_put()).collect(),
        }
        if self.rng.chance(300) {
            let inner = Request::RequestTxn(self.txn_of(1));
            txn.success.insert(0, wire::RequestOp { request: Some(inner) });
        }
        txn
    }

    /// A put that rarely conflicts with others.
    fn numbered_put(&mut self) -> wire::RequestOp {
        let key = Bytes::from(format!("w{:06}", self.rng.below(1_000_000)));
        let put = wire::PutRequest { key, ..Default::default() };
        wire::RequestOp { request: Some(Request::RequestPut(put)) }
    }

    fn deep_txn(&mut self) -> wire::TxnRequest {
        let mut txn = self.txn_of(1);
        for _ in 0..self.rng.below(44) {
            let inner = vec![wire::RequestOp { request: Some(Request::RequestTxn(txn)) }];
            let mut outer = wire::TxnRequest { compare: self.compares(), ..Default::default() };
            *(if self.rng.chance(700) { &mut outer.success } else { &mut outer.failure }) = inner;
            txn = outer;
        }
        txn
    }

    fn compare(&mut self) -> wire::Compare {
        let target = i32::try_from(self.rng.below(5)).expect("small");
        let small = self.offset(4);
        // Mostly an operand that matches the target, sometimes another or none.
        let operand =
            if self.rng.chance(950) { target } else { self.rng.pick(&[0, 1, 2, 3, 4, 5]) };
        let target_union = match operand {
            0 => Some(TargetUnion::Version(small)),
            1 => Some(TargetUnion::CreateRevision(self.compared_revision())),
            2 => Some(TargetUnion::ModRevision(self.compared_revision())),
            3 => Some(TargetUnion::Value(self.rng.pick(&self.style.values))),
            4 => Some(TargetUnion::Lease(self.compared_lease())),
            _ => None,
        };
        let (key, range_end) =
            if self.rng.chance(250) { self.key_range() } else { (self.key(), Bytes::new()) };
        let result = i32::try_from(self.rng.below(4)).expect("small");
        wire::Compare { result, target, key, range_end, target_union }
    }

    /// Often 0, the revision of a missing key.
    fn compared_revision(&mut self) -> i64 {
        if self.rng.chance(300) { 0 } else { self.revision() }
    }
}
