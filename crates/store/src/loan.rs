//! What the menders of two members say to each other: a question for ranges of records, and the loan
//! that answers it. The connection has the checksums, and each row has its own.
//!
//! ```text
//! question  version u8 (1) | walked | span ...
//! loan      version u8 (1) | walked | replaced through | tombstones through | piece ...
//! piece     span | exact u8 | count | (id | bytes of the row | row) ...
//! span      id | id after the last
//! id        main | sub                       revisions are zigzag varints, other numbers varints
//! ```
//!
//! *Walked* is the revision that the asker's compaction has reached on disk. An *exact* piece has all records
//! of its span, except the records that were replaced up to that revision. The asker's index does
//! not know these any more, so it would never remove them.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use quorate_codec::{Decoder, put_bytes, put_signed, put_varint};
use quorate_kv::{KvState, RecordId, Revision};

use crate::engine::{Removed, Rows, Span, View};
use crate::error::{Damage, StoreError};
use crate::position::PositionRow;
use crate::record::{decode, key_after, key_from, key_of};
use crate::store::{Store, walk_records};

const VERSION: u8 = 1;
/// Spans in a question.
pub(crate) const SPANS_MAX: usize = 64;
/// Pieces in a loan.
const PIECES_MAX: usize = 1024;
/// Bytes of rows after which a loan ends. A row that would exceed them gets a loan of its own.
const LOAN_BYTES: usize = 4 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Question {
    pub(crate) walked: Revision,
    pub(crate) spans: Vec<Span>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Loan {
    pub(crate) walked: Revision,
    pub(crate) removed: Removed,
    pub(crate) pieces: Vec<Piece>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub(crate) span: Span,
    pub(crate) is_exact: bool,
    pub(crate) rows: Rows,
}

impl Question {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        put_signed(&mut out, self.walked.0);
        self.spans.iter().for_each(|span| put_span(&mut out, span));
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Damage> {
        let mut decoder = versioned(bytes)?;
        let mut question = Self { walked: revision(&mut decoder)?, spans: Vec::new() };
        while !decoder.is_empty() && question.spans.len() < SPANS_MAX {
            question.spans.push(span(&mut decoder)?);
        }
        decoder.end()?;
        Ok(question)
    }
}

impl Loan {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        for revision in
            [self.walked, self.removed.replaced_through, self.removed.tombstones_through]
        {
            put_signed(&mut out, revision.0);
        }
        for Piece { span, is_exact, rows } in &self.pieces {
            put_span(&mut out, span);
            out.push(u8::from(*is_exact));
            put_varint(&mut out, rows.len() as u64);
            for (id, row) in rows {
                put_id(&mut out, *id);
                put_bytes(&mut out, row);
            }
        }
        out
    }

    /// Decodes a loan, and verifies its rows.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Damage> {
        let mut decoder = versioned(bytes)?;
        let (walked, replaced_through) = (revision(&mut decoder)?, revision(&mut decoder)?);
        let removed = Removed { replaced_through, tombstones_through: revision(&mut decoder)? };
        let mut pieces = Vec::new();
        while !decoder.is_empty() && pieces.len() < PIECES_MAX {
            let (span, is_exact, mut rows) = (span(&mut decoder)?, decoder.u8()? == 1, Rows::new());
            for _ in 0..decoder.varint()? {
                let (id, row) = (id(&mut decoder)?, decoder.bytes()?);
                if !span.contains(&id) || rows.last().is_some_and(|(last, _)| *last >= id) {
                    return Err(Damage::Misplaced);
                }
                decode(id, row)?;
                rows.push((id, row.to_vec()));
            }
            pieces.push(Piece { span, is_exact, rows });
        }
        decoder.end()?;
        Ok(Self { walked, removed, pieces })
    }

    /// Answers a question with what the store can read. It leaves out its own gaps.
    pub(crate) fn of(store: &Store, question: &Question) -> Result<Self, StoreError> {
        let view = store.view()?.impatient();
        let state = PositionRow::read(&view)?.state;
        let removed = Removed {
            replaced_through: state.compact_revision.max(question.walked),
            tombstones_through: state.checkpoint_min,
        };
        let mut loan = Self { walked: question.walked, removed, pieces: Vec::new() };
        let (limit, mut bytes) = (RecordId::first_of(state.revision.next()), 0);
        for span in &question.spans {
            loan.read_span(&view, span.start..span.end.min(limit), &mut bytes)?;
        }
        if loan.remove_replaced(&view, &state).is_err() {
            let old = loan.pieces.iter_mut().filter(|it| it.span.start.main <= question.walked);
            old.for_each(|piece| piece.is_exact = false);
        }
        Ok(loan)
    }

    fn read_span(&mut self, view: &View, span: Span, bytes: &mut usize) -> Result<(), StoreError> {
        let mut start = span.start;
        while start < span.end && *bytes < LOAN_BYTES && self.pieces.len() < PIECES_MAX {
            let (mut rows, mut end) = (Rows::new(), span.end);
            let walked = view.walk_file(&key_of(start), Some(&key_of(end)), |id, row| {
                let is_full = *bytes > 0 && *bytes + row.len() > LOAN_BYTES;
                *bytes += row.len();
                if is_full {
                    end = id;
                    return Ok(ControlFlow::Break(()));
                }
                rows.push((id, row.to_vec()));
                Ok(ControlFlow::Continue(()))
            });
            let mut next = end;
            if let Err(error) = walked {
                let page = view.patchable_page(&error).ok_or(error)?;
                end = rows.last().map_or(start, |(id, _)| id.next());
                next = view.span_of(end, page)?.end;
            }
            self.pieces.extend((start < end).then_some(Piece {
                span: start..end,
                is_exact: true,
                rows,
            }));
            start = next;
        }
        Ok(())
    }

    /// Does what the asker's compaction has done already, and this store's has not.
    fn remove_replaced(&mut self, view: &View, state: &KvState) -> Result<(), Damage> {
        let (own, walked) = (state.compacted_before.main, self.walked);
        let rows =
            self.pieces.iter().flat_map(|piece| &piece.rows).filter(|(id, _)| id.main <= walked);
        let key_in = |id, row: &[u8]| decode(id, row).map(|record| record.event.key().to_vec());
        let latest = rows.map(|(id, row)| Ok((key_in(*id, row)?, *id)));
        let mut latest = latest.collect::<Result<BTreeMap<_, _>, Damage>>()?;
        if own > walked || latest.is_empty() {
            return Ok(());
        }
        if state.revision < walked {
            return Err(Damage::Short);
        }
        let (from, end) = (key_from(RecordId::first_of(own)), key_after(walked));
        let found = walk_records(view, &from, Some(&end), |id, record, _| {
            latest.get_mut(record.event.key()).into_iter().for_each(|it| *it = id.max(*it));
            Ok(ControlFlow::Continue(()))
        });
        found.map_err(|_unreadable| Damage::Missing)?;
        let stays = |(id, row): &(RecordId, Vec<u8>)| {
            id.main > walked || key_in(*id, row).is_ok_and(|key| latest.get(&key) == Some(id))
        };
        self.pieces.iter_mut().for_each(|piece| piece.rows.retain(stays));
        Ok(())
    }
}

fn versioned(bytes: &[u8]) -> Result<Decoder<'_>, Damage> {
    let mut decoder = Decoder::new(bytes);
    if decoder.u8()? == VERSION { Ok(decoder) } else { Err(Damage::Field) }
}

fn put_id(out: &mut Vec<u8>, id: RecordId) {
    put_signed(out, id.main.0);
    put_varint(out, id.sub.into());
}

fn put_span(out: &mut Vec<u8>, span: &Span) {
    put_id(out, span.start);
    put_id(out, span.end);
}

fn revision(decoder: &mut Decoder<'_>) -> Result<Revision, Damage> {
    let number = decoder.signed()?;
    (0..i64::MAX).contains(&number).then_some(Revision(number)).ok_or(Damage::Field)
}

fn id(decoder: &mut Decoder<'_>) -> Result<RecordId, Damage> {
    let main = revision(decoder)?;
    Ok(RecordId { main, sub: u32::try_from(decoder.varint()?).map_err(|_| Damage::Field)? })
}

fn span(decoder: &mut Decoder<'_>) -> Result<Span, Damage> {
    Ok(id(decoder)?..id(decoder)?)
}

#[cfg(test)]
mod tests {
    use quorate_kv::KvEvent;

    use super::*;

    fn samples() -> (Question, Loan) {
        let id = RecordId { main: Revision(3), sub: 1 };
        let (span, walked, mut row) =
            (id..RecordId::first_of(Revision(5)), Revision(2), Vec::new());
        let delete = KvEvent::Delete { key: b"k"[..].into(), mod_revision: id.main };
        crate::record::encode(id, &delete, true, &mut row);
        let removed = Removed { replaced_through: Revision(4), tombstones_through: Revision(1) };
        let piece = Piece { span: span.clone(), is_exact: true, rows: vec![(id, row)] };
        (Question { walked, spans: vec![span] }, Loan { walked, removed, pieces: vec![piece] })
    }

    /// Members of other releases read these bytes.
    #[test]
    fn questions_and_loans_have_these_bytes() {
        let (question, loan) = samples();
        assert_eq!(question.encode(), [1, 4, 6, 1, 10, 0]);
        let row = &loan.pieces[0].rows[0].1;
        assert_eq!(loan.encode(), [&[1, 4, 8, 2, 6, 1, 10, 0, 1, 1, 6, 1, 7], &row[..]].concat());
        assert_eq!(Question::decode(&question.encode()).unwrap(), question);
        assert_eq!(Loan::decode(&loan.encode()).unwrap(), loan);
    }

    #[test]
    fn fuzz_questions_and_loans() {
        let (question, loan) = samples();
        quorate_fuzz::fuzz(1, &[question.encode(), loan.encode()], |input| {
            Question::decode(input).is_ok() | Loan::decode(input).is_ok()
        });
    }
}
