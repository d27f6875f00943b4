//! A range value has at most two ordered terms, which cover it closely.
//!
//! Each bound has a *position*: 64 bits that never descend as the values ascend. A *cell* is an aligned
//! block of 4^n positions. The smallest cell around a short range can be huge, if the range crosses the
//! border of a large cell. So the range is divided at the most significant border within it, and each
//! half takes its own smallest cell. That cell is less than four times as long as the half:
//!
//! ```text
//! [62, 70]  =  [62, 63] in the cell 60..64,  and [64, 70] in the cell 64..80
//! ```
//!
//! A cell touches the positions from a to b if it starts among them, or holds a. Terms sort by the start of
//! their cell, so a search is one span of terms, and at most 32 single terms. A long range thus affects only
//! the searches near it.
//!
//! Cells would be too coarse for a range that lacks a bound. Its term has the other bound. These terms are
//! arranged so that one more span finds them: first `(,x)` by x, and then `(x,)` by x.

use super::{Class, Operator, Search, Term, term};
use crate::{Cut, Range, Value};

const CELL: u8 = b'C';
const EMPTY: u8 = b'E';
const UNBOUNDED: u8 = b'U';
/// These follow [`UNBOUNDED`].
const UP_TO: u8 = b'<';
const FROM: u8 = b'>';
/// A cell has four cells of the next size.
const BITS_PER_LEVEL: u32 = 2;

pub(super) struct Ranges;

impl Class for Ranges {
    fn terms(&self, value: &Value) -> Vec<Term> {
        let Value::Range(range) = value else { return Vec::new() };
        let terms = match positions(range) {
            None => vec![vec![EMPTY]],
            Some([first, u64::MAX]) => vec![unbounded(FROM, first)],
            Some([0, last]) => vec![unbounded(UP_TO, last)],
            Some([first, last]) if first == last => vec![cell(first, 0)],
            Some([first, last]) => {
                let border = start_of(last, (first ^ last).ilog2());
                vec![smallest_cell(first, border - 1), smallest_cell(border, last)]
            }
        };
        terms.iter().map(|bytes| term::ordered(bytes)).collect()
    }

    fn serves(&self, operator: Operator) -> bool {
        use Operator::{ContainedBy, Contains, Equal, Overlaps};
        matches!(operator, Overlaps | Contains | ContainedBy | Equal)
    }

    fn search(&self, operator: Operator, operand: &Value) -> Option<Search> {
        let empty = || Search::Term(term::ordered(&[EMPTY]));
        let wanted = match operand {
            Value::Range(range) => positions(range),
            element => Some([position(element); 2]),
        };
        Some(match (operator, wanted) {
            (Operator::Overlaps, None) => Search::NOTHING,
            (Operator::Contains, None) => return None,
            (_, None) => empty(),
            (Operator::Overlaps, Some([first, last])) => touching(first, last),
            (Operator::ContainedBy, Some([first, last])) => {
                Search::any([touching(first, last), empty()])
            }
            // Each match has all positions of the operand, so one of them suffices.
            (_, Some([first, _])) => touching(first, first),
        })
    }
}

fn position(value: &Value) -> u64 {
    let number = match value {
        Value::Int(number) => *number,
        Value::Date(date) if date.is_finite() => date.0.into(),
        Value::Date(date) if date.0 < 0 => i64::MIN,
        Value::Date(_) => i64::MAX,
        Value::Timestamp(moment) | Value::TimestampTz(moment) => moment.0,
        _ => {
            let mut key = Vec::new();
            value.write_key(&mut key);
            let byte = |place| key.get(place).copied().unwrap_or(0);
            return u64::from_be_bytes(std::array::from_fn(byte));
        }
    };
    number.abs_diff(i64::MIN)
}

/// The first and the last position, unless the range is empty.
fn positions(range: &Range) -> Option<[u64; 2]> {
    Some(range.cuts()?.each_ref().map(|cut| match cut {
        Cut::Lowest => 0,
        Cut::Below(value) | Cut::Above(value) => position(value),
        Cut::Highest => u64::MAX,
    }))
}

/// The first position of the cell with 2^`bits` positions that holds this one.
fn start_of(position: u64, bits: u32) -> u64 {
    position & u64::MAX.unbounded_shl(bits)
}

fn cell(start: u64, bits: u32) -> Vec<u8> {
    [&[CELL][..], &start.to_be_bytes(), &[bits as u8]].concat()
}

fn smallest_cell(first: u64, last: u64) -> Vec<u8> {
    let bits = (u64::BITS - (first ^ last).leading_zeros()).next_multiple_of(BITS_PER_LEVEL);
    cell(start_of(first, bits), bits)
}

fn unbounded(kind: u8, position: u64) -> Vec<u8> {
    [&[UNBOUNDED, kind][..], &position.to_be_bytes()].concat()
}

/// At least the ranges that have one of these positions.
fn touching(first: u64, last: u64) -> Search {
    let between = |low: Vec<u8>, high: Vec<u8>| {
        term::compared(Operator::AtLeast, &low).within(term::compared(Operator::AtMost, &high))
    };
    let sizes = (0..=u64::BITS).step_by(BITS_PER_LEVEL as usize);
    let earlier_cells = sizes
        .filter(|bits| start_of(first, *bits) < first)
        .map(|bits| Search::Term(term::ordered(&cell(start_of(first, bits), bits))));
    Search::any(earlier_cells.chain([
        between(cell(first, 0), cell(last, u64::BITS)),
        between(unbounded(UP_TO, first), unbounded(FROM, last)),
    ]))
}
