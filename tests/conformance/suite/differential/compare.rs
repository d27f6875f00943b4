//! Compares the answers of etcd and quorate. IDs and terms necessarily differ; everything else
//! counts, also in errors. [`Meant`] lists the few intended differences, which
//! `docs/store/compatibility.md` describes.

mod auth;

use std::cmp::Ordering;

use testkit::cluster::proto::etcdserverpb as wire;
use testkit::cluster::proto::mvccpb::KeyValue;
use tonic::Code;

use super::call::{Answer, Call, Outcome, depth, operations};
use super::pair::{Exchange, KeptHash};
use wire::compare::{CompareResult, CompareTarget};
use wire::range_request::{SortOrder, SortTarget};
use wire::request_op::Request;
use wire::response_op::Response;

/// An intended difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Meant {
    /// An unknown comparison: in etcd it is true, and quorate refuses it.
    UnknownComparison,
    /// Transactions that are nested deeper than quorate decodes.
    DepthOfTransactions,
    /// Keys that are equal by the sort target. With more than a few keys, etcd's sort is not
    /// stable; quorate keeps them in key order.
    OrderOfEquals,
    /// A compaction has ended a watcher that was not cancelled. etcd then sends no more progress
    /// notices on the stream; quorate ignores that watcher.
    ProgressBesideEnded,
    /// The hash at a compacted revision. etcd keeps the hashes of its last ten compactions, with
    /// the compacted revision before each. Hashes of quorate do not depend on compactions, and only
    /// the last compacted revision has one.
    HashOfCompactRevision,
    /// A request lacks both a permission and a valid argument, and quorate names the permission.
    PermissionBeforeArgument,
    /// A login of a user without a password. etcd's error reveals that the user exists.
    UserWithoutPassword,
    /// A transaction that names no key, from a client without a user. Only etcd runs it.
    EmptyTransactionWithoutUser,
    /// Permissions with the same first key. quorate sorts them by their end, and etcd does not.
    OrderOfPermissions,
}

/// The result of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Same,
    Meant(Meant),
    Different,
}

/// Maximum depth of nested transactions. The decoder allows 100 nested messages, and each
/// transaction takes two.
const DEPTH_MAX: usize = 50;

/// Compares the answers of etcd and quorate to a call.
pub(super) fn verdict_of(exchange: &Exchange) -> Verdict {
    let Exchange { call, etcd, quorate, kept, .. } = exchange;
    match (call, kept) {
        (Call::HashKv(asked), Some(kept)) if is_kept_hash(asked, *kept, etcd, quorate) => {
            Verdict::Meant(Meant::HashOfCompactRevision)
        }
        _ => match verdict(call, etcd, quorate) {
            Verdict::Different => {
                auth::meant(call, etcd, quorate).map_or(Verdict::Different, Verdict::Meant)
            }
            verdict => verdict,
        },
    }
}

/// Whether etcd answers with a stored hash for the requested compacted revision, and quorate with
/// its own hash, or with an error if the revision is older than the last compaction.
fn is_kept_hash(
    asked: &wire::HashKvRequest,
    kept: KeptHash,
    etcd: &Outcome,
    quorate: &Outcome,
) -> bool {
    let Ok(Answer::HashKv(etcd)) = etcd else { return false };
    let of_kept = (asked.revision, kept.compacted_before);
    if (etcd.hash_revision, etcd.compact_revision) != of_kept {
        return false;
    }
    match quorate {
        Ok(Answer::HashKv(quorate)) if kept.is_last => {
            let compact_revision = asked.revision;
            let etcd = wire::HashKvResponse { compact_revision, ..*etcd };
            masked(&Answer::HashKv(etcd)) == masked(&Answer::HashKv(*quorate))
        }
        Err(quorate) if !kept.is_last => {
            (quorate.code(), quorate.message())
                == (Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted")
        }
        _ => false,
    }
}

fn verdict(call: &Call, etcd: &Outcome, quorate: &Outcome) -> Verdict {
    match (etcd, quorate) {
        (
            Ok(Answer::Progress { revision: None, beside_ended: true }),
            Ok(Answer::Progress { revision: Some(_), .. }),
        ) => Verdict::Meant(Meant::ProgressBesideEnded),
        (Ok(etcd), Ok(quorate)) => {
            let (etcd, quorate) = (masked(etcd), masked(quorate));
            if etcd == quorate {
                Verdict::Same
            } else if same_but_for_equals(call, &etcd, &quorate) {
                Verdict::Meant(Meant::OrderOfEquals)
            } else {
                Verdict::Different
            }
        }
        (Err(etcd), Err(quorate))
            if (etcd.code(), etcd.message()) == (quorate.code(), quorate.message()) =>
        {
            Verdict::Same
        }
        (_, Err(quorate)) => {
            let Call::Txn(txn) = call else { return Verdict::Different };
            let refused =
                |text| quorate.code() == Code::InvalidArgument && quorate.message() == text;
            if has_unknown_comparison(txn)
                && refused("etcdserver: unknown comparison in txn request")
            {
                Verdict::Meant(Meant::UnknownComparison)
            } else if depth(txn) > DEPTH_MAX
                && refused("etcdserver: too many operations in txn request")
            {
                Verdict::Meant(Meant::DepthOfTransactions)
            } else {
                Verdict::Different
            }
        }
        (Err(_), Ok(_)) => Verdict::Different,
    }
}

/// The answer with 1 for each ID and term that is set.
fn masked(answer: &Answer) -> Answer {
    let mut answer = answer.clone();
    match &mut answer {
        Answer::Range(range) => mask(&mut range.header),
        Answer::Put(put) => mask(&mut put.header),
        Answer::DeleteRange(delete) => mask(&mut delete.header),
        Answer::Compact(compaction) => mask(&mut compaction.header),
        Answer::LeaseGrant(granted) => mask(&mut granted.header),
        Answer::LeaseRevoke(revoked) => mask(&mut revoked.header),
        Answer::LeaseTimeToLive(lease) => {
            mask(&mut lease.header);
            // The remaining time varies, and etcd lists keys in random order.
            lease.ttl = lease.ttl.signum();
            lease.keys.sort();
        }
        Answer::LeaseLeases(list) => {
            mask(&mut list.header);
            // Leases are sorted by their expiry, which differs by milliseconds.
            list.leases.sort_by_key(|lease| lease.id);
        }
        Answer::LeaseKeepAlive(renewed) => mask(&mut renewed.header),
        Answer::Status(status) => {
            *status = wire::StatusResponse {
                header: status.header,
                version: std::mem::take(&mut status.version),
                leader: status.leader.min(1),
                raft_term: status.raft_term.min(1),
                errors: comparable_errors(&status.errors),
                is_learner: status.is_learner,
                storage_version: std::mem::take(&mut status.storage_version),
                db_size_quota: 0,
                ..Default::default()
            };
            mask(&mut status.header);
        }
        Answer::HashKv(hash) => {
            mask(&mut hash.header);
            // The hash covers other data than etcd's; see `docs/store/compatibility.md`.
            hash.hash = 0;
        }
        Answer::Alarm(list) => {
            mask(&mut list.header);
            // etcd lists them in random order.
            list.alarms.sort_by_key(|alarm| (alarm.alarm, alarm.member_id));
        }
        Answer::Auth(header, _) => mask(header),
        Answer::RangeStream(range, _) => mask(&mut range.header),
        Answer::Watch(response) => {
            if let Some(response) = response {
                mask(&mut response.header);
            }
        }
        Answer::Progress { beside_ended, .. } => *beside_ended = false,
        Answer::Settled(settled) => *settled = settled.comparable(),
        // Answers within a transaction have no IDs, so they need no masking.
        Answer::Txn(txn) => mask(&mut txn.header),
    }
    answer
}

/// etcd lists alarms in random order, and some of its builds put two spaces between their fields.
fn comparable_errors(errors: &[String]) -> Vec<String> {
    let mut errors: Vec<String> = errors.iter().map(|error| error.replace("  ", " ")).collect();
    errors.sort();
    errors
}

fn mask(header: &mut Option<wire::ResponseHeader>) {
    if let Some(header) = header {
        header.cluster_id = header.cluster_id.min(1);
        header.member_id = header.member_id.min(1);
        header.raft_term = header.raft_term.min(1);
    }
}

fn has_unknown_comparison(txn: &wire::TxnRequest) -> bool {
    let unknown = |compare: &wire::Compare| {
        CompareResult::try_from(compare.result).is_err()
            || CompareTarget::try_from(compare.target).is_err()
    };
    let within = |operation: &wire::RequestOp| match &operation.request {
        Some(Request::RequestTxn(inner)) => has_unknown_comparison(inner),
        _ => false,
    };
    txn.compare.iter().any(unknown) || operations(txn).any(within)
}

fn same_but_for_equals(call: &Call, etcd: &Answer, quorate: &Answer) -> bool {
    match (call, etcd, quorate) {
        (Call::Range(request), Answer::Range(etcd), Answer::Range(quorate)) => {
            same_range(request, etcd, quorate)
        }
        (Call::Txn(request), Answer::Txn(etcd), Answer::Txn(quorate)) => {
            same_txn(request, etcd, quorate)
        }
        _ => false,
    }
}

fn same_txn(
    request: &wire::TxnRequest,
    etcd: &wire::TxnResponse,
    quorate: &wire::TxnResponse,
) -> bool {
    let branch = if etcd.succeeded { &request.success } else { &request.failure };
    let lengths = [branch.len(), etcd.responses.len(), quorate.responses.len()];
    (etcd.header, etcd.succeeded) == (quorate.header, quorate.succeeded)
        && lengths.iter().all(|&length| length == branch.len())
        && branch.iter().zip(&etcd.responses).zip(&quorate.responses).all(
            |((operation, etcd), quorate)| match (
                &operation.request,
                &etcd.response,
                &quorate.response,
            ) {
                (
                    Some(Request::RequestRange(request)),
                    Some(Response::ResponseRange(etcd)),
                    Some(Response::ResponseRange(quorate)),
                ) => etcd == quorate || same_range(request, etcd, quorate),
                (
                    Some(Request::RequestTxn(request)),
                    Some(Response::ResponseTxn(etcd)),
                    Some(Response::ResponseTxn(quorate)),
                ) => same_txn(request, etcd, quorate),
                _ => etcd == quorate,
            },
        )
}

/// Whether the answers differ only in the order of keys that are equal by the sort target. If a
/// limit shortened the answer, the last keys may also be different ones.
fn same_range(
    request: &wire::RangeRequest,
    etcd: &wire::RangeResponse,
    quorate: &wire::RangeResponse,
) -> bool {
    /// etcd sorts up to this many keys by insertion, which is stable.
    const SORTED_BY_INSERTION: i64 = 12;
    let target = SortTarget::try_from(request.sort_target).unwrap_or_default();
    let by_target = |a: &KeyValue, b: &KeyValue| match target {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
        // Without values, equal keys cannot be recognised.
        SortTarget::Value if request.keys_only => Ordering::Equal,
        SortTarget::Value => a.value.cmp(&b.value),
    };
    let column_equal = etcd.kvs.len() == quorate.kvs.len()
        && etcd.kvs.iter().zip(&quorate.kvs).all(|(a, b)| by_target(a, b) == Ordering::Equal);
    let rest_equal =
        (etcd.header, etcd.more, etcd.count) == (quorate.header, quorate.more, quorate.count);
    let in_groups = |kvs: &[KeyValue]| {
        let last = kvs.last().filter(|_| etcd.more);
        let whole = |kv: &&KeyValue| last.is_none_or(|last| by_target(kv, last) != Ordering::Equal);
        let mut groups: Vec<KeyValue> = kvs.iter().filter(whole).cloned().collect();
        groups.sort_by(|a, b| a.key.cmp(&b.key));
        groups
    };
    let sorted = request.sort_order == i32::from(SortOrder::Descend) || target != SortTarget::Key;
    sorted
        && etcd.count > SORTED_BY_INSERTION
        && rest_equal
        && column_equal
        && in_groups(&etcd.kvs) == in_groups(&quorate.kvs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::differential::auth::Caller;
    use tonic::Status;

    fn kv(key: usize, version: i64) -> KeyValue {
        KeyValue { key: format!("{key:02}").into(), version, ..Default::default() }
    }

    fn answer(kvs: &[KeyValue], count: i64, more: bool) -> wire::RangeResponse {
        wire::RangeResponse { header: None, kvs: kvs.to_vec(), more, count }
    }

    #[test]
    fn ids_may_differ_but_must_be_set() {
        let call = Call::Compact(wire::CompactionRequest::default());
        let of = |cluster_id, member_id, revision, raft_term| {
            let header = wire::ResponseHeader { cluster_id, member_id, revision, raft_term };
            Ok(Answer::Compact(wire::CompactionResponse { header: Some(header) }))
        };
        assert_eq!(verdict(&call, &of(1, 2, 3, 4), &of(5, 6, 3, 7)), Verdict::Same);
        assert_eq!(verdict(&call, &of(1, 2, 3, 4), &of(5, 6, 4, 7)), Verdict::Different);
        assert_eq!(verdict(&call, &of(1, 2, 3, 4), &of(5, 0, 3, 7)), Verdict::Different);
    }

    #[test]
    fn errors_are_compared_by_code_and_text() {
        let call = Call::Compact(wire::CompactionRequest::default());
        let error = |code, text: &str| Err(Status::new(code, text));
        let etcd = error(Code::OutOfRange, "a");
        assert_eq!(verdict(&call, &etcd, &error(Code::OutOfRange, "a")), Verdict::Same);
        assert_eq!(verdict(&call, &etcd, &error(Code::OutOfRange, "b")), Verdict::Different);
        assert_eq!(verdict(&call, &etcd, &error(Code::Unknown, "a")), Verdict::Different);
    }

    #[test]
    fn a_stored_hash_of_etcd_differs_only_in_the_compact_revision() {
        let hash = |compact_revision, revision| {
            let header = wire::ResponseHeader { revision, ..Default::default() };
            let (header, hash, hash_revision) = (Some(header), 9, 7);
            Ok(Answer::HashKv(wire::HashKvResponse {
                header,
                hash,
                compact_revision,
                hash_revision,
            }))
        };
        let gone = "etcdserver: mvcc: required revision has been compacted";
        let gone = || Err(Status::new(Code::OutOfRange, gone));
        let of = |revision, kept: Option<(i64, bool)>, etcd: &Outcome, quorate: &Outcome| {
            let call = Call::HashKv(wire::HashKvRequest { revision });
            let kept =
                kept.map(|(compacted_before, is_last)| KeptHash { compacted_before, is_last });
            let (etcd, quorate) = (etcd.clone(), quorate.clone());
            verdict_of(&Exchange {
                call,
                caller: Caller::Anonymous,
                member: 0,
                etcd,
                quorate,
                kept,
            })
        };
        let (last, earlier) = (Some((4, true)), Some((4, false)));
        let meant = Verdict::Meant(Meant::HashOfCompactRevision);
        assert_eq!(of(7, last, &hash(4, 8), &hash(7, 8)), meant);
        assert_eq!(of(7, earlier, &hash(4, 8), &gone()), meant);
        assert_eq!(of(7, last, &hash(4, 8), &hash(7, 9)), Verdict::Different);
        assert_eq!(of(7, last, &hash(3, 8), &hash(7, 8)), Verdict::Different);
        assert_eq!(of(7, last, &hash(4, 8), &gone()), Verdict::Different);
        assert_eq!(of(7, None, &hash(4, 8), &hash(7, 8)), Verdict::Different);
        assert_eq!(of(0, last, &hash(4, 8), &hash(7, 8)), Verdict::Different);
        assert_eq!(of(7, earlier, &hash(4, 8), &hash(7, 8)), Verdict::Different);
    }

    #[test]
    fn only_equal_keys_may_be_reordered_and_only_in_long_answers() {
        let request = wire::RangeRequest {
            sort_target: SortTarget::Version.into(),
            sort_order: SortOrder::Ascend.into(),
            ..Default::default()
        };
        let kvs: Vec<_> = (0..13).map(|key| kv(key, if key < 6 { 1 } else { 2 })).collect();
        let mut equals_swapped = kvs.clone();
        equals_swapped.swap(0, 5);
        let mut others_swapped = kvs.clone();
        others_swapped.swap(5, 6);
        let all = answer(&kvs, 13, false);
        assert!(same_range(&request, &all, &answer(&equals_swapped, 13, false)));
        assert!(!same_range(&request, &all, &answer(&others_swapped, 13, false)));
        let few = |kvs: &[KeyValue]| answer(&kvs[..12], 12, false);
        assert!(!same_range(&request, &few(&kvs), &few(&equals_swapped)));
        // If the limit falls among the first six, the answer can contain any of them.
        let cut = |kvs: &[KeyValue]| answer(&kvs[..3], 13, true);
        assert!(same_range(&request, &cut(&kvs), &cut(&equals_swapped)));
        let whole = |kvs: &[KeyValue]| answer(&kvs[..3], 13, false);
        assert!(!same_range(&request, &whole(&kvs), &whole(&equals_swapped)));
    }
}
