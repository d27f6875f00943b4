//! Checks that clients observe one order of all operations, which respects time (Herlihy and Wing,
//! 1990).
//!
//! The general search for such an order takes exponential time (Wing and Gong; Porcupine). Here the
//! order is known: the log orders the writes, and a read belongs after the last entry that the
//! answering machine had applied. One pass checks that this order explains the history:
//!
//! - the model, taken through the operations in order, gives the answers that clients received;
//! - an operation comes after all operations that were answered before it was requested.
//!
//! A history that passes is linearizable. A failure is always a violation, because a correct log
//! never serves a read from before an acknowledged write. Only the first point applies to
//! serializable reads.

use std::collections::BTreeMap;
use std::fmt::Debug;

use quorate_raft::{EntryId, LogIndex, RequestId};

use super::Verdict;
use super::state_machine_safety::AppliedEntry;
use crate::violation::{Checker, Violation};
use crate::workload::{History, OperationId, Outcome, RecordKind, Workload};

const CHECKER: Checker = Checker::Linearizability;

/// Checks a complete history against all applied entries. Returns the model after them.
pub(crate) fn check_linearizability<W: Workload>(
    history: &History<W::Operation, W::Response>,
    applied: &[AppliedEntry],
) -> Result<W::Model, Violation> {
    let mut by_request: BTreeMap<RequestId, OperationId> = BTreeMap::new();
    let mut reads_at: BTreeMap<LogIndex, Vec<OperationId>> = BTreeMap::new();
    let mut positions: Vec<Option<LogIndex>> = Vec::new();
    for (id, record) in history.records().iter().enumerate() {
        by_request.extend(record.request.map(|request| (request, OperationId(id))));
        if let Some(index) = record.read_at {
            reads_at.entry(index).or_default().push(OperationId(id));
        }
        positions.push(record.read_at);
    }
    let mut model = W::Model::default();
    check_reads::<W>(history, &model, reads_at.get(&LogIndex(0)))?;
    for (index, entry) in (1..).map(LogIndex).zip(applied) {
        if let Some(request) = entry.request {
            let Some(&id) = by_request.get(&request) else {
                let evidence = format!("entry {index} has {request:?}, which was never proposed");
                return Err(Violation::new(CHECKER, evidence));
            };
            positions[id.0] = Some(index);
            check_write::<W>(history, &mut model, id, EntryId { index, term: entry.term })?;
        }
        check_reads::<W>(history, &model, reads_at.get(&index))?;
    }
    check_order(history, &positions)?;
    Ok(model)
}

/// Checks that an applied write was answered as the model answers it, and not reported as failed.
fn check_write<W: Workload>(
    history: &History<W::Operation, W::Response>,
    model: &mut W::Model,
    id: OperationId,
    entry: EntryId,
) -> Verdict {
    let (record, index) = (history.record(id), entry.index);
    let operation = &record.operation;
    let expected = W::model_write_in(model, operation, entry);
    match &record.ended {
        Some((_, Outcome::Ok(found))) => CHECKER.require(*found == expected, || {
            format!("{operation:?} at index {index} was answered {found:?}, not {expected:?}")
        }),
        Some((_, Outcome::Failed)) => {
            let evidence =
                format!("{operation:?} is in the log at index {index}, but was reported as failed");
            Err(Violation::new(CHECKER, evidence))
        }
        Some((_, Outcome::Unknown)) | None => Ok(()),
    }
}

fn check_reads<W: Workload>(
    history: &History<W::Operation, W::Response>,
    model: &W::Model,
    reads: Option<&Vec<OperationId>>,
) -> Verdict {
    for &id in reads.into_iter().flatten() {
        let record = history.record(id);
        let (operation, read_at) = (&record.operation, record.read_at);
        let expected = W::model_read_on(model, operation, record.member);
        if let Some((_, Outcome::Ok(found))) = &record.ended {
            CHECKER.require(*found == expected, || {
                format!("{operation:?} at {read_at:?} was answered {found:?}, not {expected:?}")
            })?;
        }
    }
    Ok(())
}

/// Checks requests and answers in the order in which clients observed them.
fn check_order<O: Debug, R>(history: &History<O, R>, positions: &[Option<LogIndex>]) -> Verdict {
    // The moment, whether it is an answer or a request, and the operation.
    let mut moments: Vec<(u64, bool, usize)> = Vec::new();
    for (id, record) in history.records().iter().enumerate() {
        if matches!(record.kind, RecordKind::StaleRead | RecordKind::Beside) {
            continue;
        }
        moments.push((record.invoked, false, id));
        if let Some((moment, Outcome::Ok(_))) = record.ended {
            moments.push((moment, true, id));
        }
    }
    moments.sort_unstable();
    let mut answered = LogIndex(0);
    for (_, is_answer, id) in moments {
        let record = &history.records()[id];
        let operation = &record.operation;
        let Some(position) = positions[id] else {
            CHECKER.require(!is_answer, || {
                format!("{operation:?} was answered, but is not in the log")
            })?;
            continue;
        };
        if is_answer {
            answered = answered.max(position);
            continue;
        }
        // A write has an entry of its own. A read may follow the last answered entry directly.
        let is_write = record.kind == RecordKind::Write;
        CHECKER.require(position > answered || !is_write && position == answered, || {
            format!(
                "{operation:?} is at {position}, but the operation at {answered} was answered \
                 before it was requested"
            )
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::StateMachineSafety;
    use super::super::samples::{entry, request};
    use super::*;
    use quorate_raft::SnapshotMeta;

    use crate::kv_workload::{KvAnswer, KvModel, KvOperation, KvWorkload};

    type KvHistory = History<KvOperation, KvAnswer>;

    fn put(value: &str) -> KvOperation {
        KvOperation::Put(1, value.as_bytes().to_vec())
    }

    /// Writes with these answers to their clients, at index 1 and on, one after another.
    fn log_of(count: u64) -> StateMachineSafety {
        let mut applied = StateMachineSafety::new(1, &SnapshotMeta::default());
        (1..=count).for_each(|index| applied.applied(0, &entry(1, index, "")).unwrap());
        applied
    }

    fn model_of(operations: &[KvOperation]) -> (KvModel, Vec<KvAnswer>) {
        let mut model = KvModel::default();
        let answers = operations
            .iter()
            .map(|operation| KvWorkload::model_write(&mut model, operation))
            .collect();
        (model, answers)
    }

    fn write(history: &mut KvHistory, sequence: u64, operation: KvOperation) -> OperationId {
        let id = history.begin(operation, RecordKind::Write, 0);
        history.proposed_as(id, request(sequence));
        id
    }

    fn check(history: &KvHistory, entries: u64) -> Verdict {
        check_linearizability::<KvWorkload>(history, log_of(entries).entries()).map(drop)
    }

    #[test]
    fn a_read_from_before_an_acknowledged_write_is_found() {
        let (_, answers) = model_of(&[put("a")]);
        let read_at = |index| {
            let mut history = KvHistory::default();
            let id = write(&mut history, 1, put("a"));
            history.end(id, Outcome::Ok(answers[0].clone()), None);
            let id = history.begin(KvOperation::Get(1), RecordKind::Read, 0);
            let (model, _) = if index == 0 { model_of(&[]) } else { model_of(&[put("a")]) };
            let answer = KvWorkload::model_read(&model, &KvOperation::Get(1));
            history.end(id, Outcome::Ok(answer), Some(LogIndex(index)));
            check(&history, 1)
        };
        assert_eq!(read_at(1), Ok(()));
        assert!(read_at(0).is_err());
    }

    #[test]
    fn a_wrong_answer_is_found() {
        let (_, answers) = model_of(&[put("a")]);
        let mut history = KvHistory::default();
        let id = write(&mut history, 1, put("a"));
        let wrong = KvAnswer { revision: 9, ..answers[0].clone() };
        history.end(id, Outcome::Ok(wrong), None);
        assert!(check(&history, 1).is_err());
    }

    #[test]
    fn an_acknowledged_write_that_is_not_in_the_log_is_found() {
        let (_, answers) = model_of(&[put("a")]);
        let mut history = KvHistory::default();
        let id = write(&mut history, 1, put("a"));
        history.end(id, Outcome::Ok(answers[0].clone()), None);
        assert!(check(&history, 0).is_err());
    }

    #[test]
    fn a_failed_write_that_is_in_the_log_is_found() {
        let mut history = KvHistory::default();
        let id = write(&mut history, 1, put("a"));
        history.end(id, Outcome::Failed, None);
        assert!(check(&history, 1).is_err());
        let mut history = KvHistory::default();
        let id = write(&mut history, 1, put("a"));
        history.end(id, Outcome::Unknown, None);
        assert_eq!(check(&history, 1), Ok(()), "an unknown one may be");
    }

    #[test]
    fn writes_out_of_order_are_found() {
        let (_, answers) = model_of(&[put("b"), put("a")]);
        let mut history = KvHistory::default();
        // Asked for one after the other, but in the log the other way round.
        let first = write(&mut history, 2, put("a"));
        history.end(first, Outcome::Ok(answers[1].clone()), None);
        let second = write(&mut history, 1, put("b"));
        history.end(second, Outcome::Ok(answers[0].clone()), None);
        assert!(check(&history, 2).is_err());
    }

    #[test]
    fn an_entry_without_a_proposal_is_found() {
        assert!(check(&KvHistory::default(), 1).is_err());
    }
}
