//! The forms of range values. The binary and the stored form have a byte of flags, and then the bounds
//! that exist.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::array_text::{needs_quotes, quote};
use super::record::take_field;
use super::{ALLOCATION, Io, Operations};
use crate::binary::{self, TOO_SHORT, int4, take, write_field};
use crate::codec::{self, RANGE, put_body, take_value};
use crate::key::KeyReader;
use crate::text::{self, is_space, no_input};
use crate::{Cut, Range, Result, SqlError, SqlState, Type, Typmod, Value, check_size};

const EMPTY: u8 = 0x01;
const LOWER_INCLUDED: u8 = 0x02;
const UPPER_INCLUDED: u8 = 0x04;
const NO_LOWER: u8 = 0x08;
const NO_UPPER: u8 = 0x10;

fn flags_of(range: &Range) -> u8 {
    let Some([lower, upper]) = range.cuts() else { return EMPTY };
    let of_lower = match lower {
        Cut::Below(_) => LOWER_INCLUDED,
        Cut::Above(_) => 0,
        Cut::Lowest | Cut::Highest => NO_LOWER,
    };
    let of_upper = match upper {
        Cut::Above(_) => UPPER_INCLUDED,
        Cut::Below(_) => 0,
        Cut::Lowest | Cut::Highest => NO_UPPER,
    };
    of_lower | of_upper
}

/// Reads the bounds that the flags announce.
fn read_cuts<E>(flags: u8, mut next: impl FnMut() -> Result<Value, E>) -> Result<[Cut; 2], E> {
    let mut bound = |absent: u8| if flags & absent == 0 { next() } else { Ok(Value::Null) };
    Ok([
        Cut::lower(bound(NO_LOWER)?, flags & LOWER_INCLUDED != 0),
        Cut::upper(bound(NO_UPPER)?, flags & UPPER_INCLUDED != 0),
    ])
}

fn subtype_of(io: Io<'_>) -> Result<Type> {
    io.ty.subtype().ok_or_else(|| no_input(io.ty))
}

/// A literal whose bounds are still text.
struct Literal {
    flags: u8,
    /// The bounds that exist.
    bounds: Vec<String>,
}

impl Literal {
    /// The error is the detail for the client.
    fn parse(text: &str) -> Result<Self, &'static str> {
        const ENDS: &[char] = &[',', ')', ']'];
        if text.trim_matches(is_space).eq_ignore_ascii_case("empty") {
            return Ok(Self { flags: EMPTY, bounds: Vec::new() });
        }
        let text = text.trim_start_matches(is_space);
        let mut rest =
            text.strip_prefix(['[', '(']).ok_or("A range begins with \"[\" or \"(\".")?;
        let mut flags = if text.starts_with('[') { LOWER_INCLUDED } else { 0 };
        let mut bounds = Vec::new();
        for absent in [NO_LOWER, NO_UPPER] {
            if absent == NO_UPPER {
                rest = rest.strip_prefix(',').ok_or("A comma must follow the lower bound.")?;
            }
            if rest.starts_with(ENDS) {
                flags |= absent;
            } else {
                bounds.push(take_field(&mut rest, ENDS).ok_or("The text ends too early.")?);
            }
        }
        if rest.starts_with(']') {
            flags |= UPPER_INCLUDED;
        }
        let rest = rest.strip_prefix([']', ')']).ok_or("A range has only two bounds.")?;
        if !rest.chars().all(is_space) {
            return Err("There is text after the end of the range.");
        }
        Ok(Self { flags, bounds })
    }
}

pub(crate) struct RangeOps;

impl Operations for RangeOps {
    type Datum = Arc<Range>;

    const KEY_IS_LOSSY: bool = true;

    fn compare(left: &Arc<Range>, right: &Arc<Range>) -> Ordering {
        left.cmp(right)
    }

    fn hash(range: &Arc<Range>, state: &mut impl Hasher) {
        range.hash(state);
    }

    fn is_identical(left: &Arc<Range>, right: &Arc<Range>) -> bool {
        flags_of(left) == flags_of(right)
            && left.values().zip(right.values()).all(|(left, right)| left.is_identical(right))
    }

    fn heap_size(range: &Arc<Range>) -> usize {
        ALLOCATION + size_of::<Range>() + range.values().map(Value::memory_size).sum::<usize>()
    }

    fn steps(range: &Arc<Range>) -> usize {
        range.values().map(Value::steps).sum()
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        let subtype = subtype_of(io)?;
        let Literal { flags, bounds } = Literal::parse(text).map_err(|detail| {
            let message = format!("malformed range literal: \"{text}\"");
            SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message).with_detail(detail)
        })?;
        if flags == EMPTY {
            return Ok(Range::EMPTY.into());
        }
        let mut bounds = bounds.iter();
        let [lower, upper] = read_cuts(flags, || {
            let bound = bounds.next().expect("the flags count the bounds");
            text::input(bound, subtype, Typmod::NONE, io.context)
        })?;
        Range::new(lower, upper, io.ty).map(Value::from)
    }

    fn write_text(range: &Arc<Range>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        let Some([lower, upper]) = range.cuts() else {
            out.extend_from_slice(b"empty");
            return Ok(());
        };
        // Some functions print values without their types.
        let subtype = io.ty.subtype().unwrap_or(Type::UNKNOWN);
        let start = out.len();
        let opening = if matches!(lower, Cut::Below(_)) { b'[' } else { b'(' };
        for (mark, cut) in [(opening, lower), (b',', upper)] {
            out.push(mark);
            let Some(value) = cut.value() else { continue };
            let from = out.len();
            text::output(value, subtype, io.context, out)?;
            if needs_quotes(&out[from..], *b"()") || needs_quotes(&out[from..], *b"[]") {
                quote(out, from, b'"');
            }
        }
        out.push(if matches!(upper, Cut::Above(_)) { b']' } else { b')' });
        check_size(out.len() - start)
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        let (subtype, [flags]) = (subtype_of(io)?, take(input)?);
        if flags & EMPTY != 0 {
            return Ok(Range::EMPTY.into());
        }
        let [lower, upper] = read_cuts(flags, || {
            let length = usize::try_from(int4(input)?).ok();
            let bytes = length.and_then(|length| input.split_off(..length));
            let too_short = || SqlError::new(SqlState::PROTOCOL_VIOLATION, TOO_SHORT);
            binary::input(bytes.ok_or_else(too_short)?, subtype, io.context)
        })?;
        Range::new(lower, upper, io.ty).map(Value::from)
    }

    fn write_binary(range: &Arc<Range>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        let subtype = subtype_of(io)?;
        out.push(flags_of(range));
        range.values().try_for_each(|value| write_field(value, subtype, io.context, out))
    }

    fn read_stored(_: u8, input: &mut &[u8], depth: usize) -> Option<Value> {
        let flags = *input.split_off_first()?;
        if flags == EMPTY {
            return Some(Range::EMPTY.into());
        }
        let [lower, upper] = read_cuts(flags, || take_value(input, depth + 1).ok_or(())).ok()?;
        Some(Range::between(lower, upper).into())
    }

    fn write_stored(range: &Arc<Range>, out: &mut Vec<u8>) {
        put_body(RANGE, out, &|out| {
            out.push(flags_of(range));
            range.values().for_each(|value| codec::encode(value, out));
        });
    }

    fn read_key(key: &mut KeyReader<'_, '_>, ty: Type) -> Option<Value> {
        if key.byte()? == 0 {
            return Some(Range::EMPTY.into());
        }
        let mut cut = || match key.byte()? {
            0 => Some(Cut::Lowest),
            1 => {
                let value = key.body(ty.subtype()?)?;
                Some(if key.byte()? == 0 { Cut::Below(value) } else { Cut::Above(value) })
            }
            2 => Some(Cut::Highest),
            _ => None,
        };
        Some(Range::between(cut()?, cut()?).into())
    }

    fn write_key(range: &Arc<Range>, out: &mut Vec<u8>) {
        out.push((!range.is_empty()).into());
        range.cuts().into_iter().flatten().for_each(|cut| cut.write_key(out));
    }
}
