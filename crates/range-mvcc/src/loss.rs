//! Lets a range continue without the rows that a salvage has lost.

use std::ops::Range;

use bytes::Bytes;
use quorate_engine::Writer;
use quorate_range_placement::Span;

use crate::RangeState;
use crate::layout::Table;

/// The parts of these spans of the engine that lie in one table of a range.
fn lost_in(table: Table, span: &Span, lost: &[Range<Bytes>]) -> Vec<Span> {
    let Span { start, end } = table.span(span);
    let within = |keys: &Range<Bytes>| {
        Span::new((&keys.start).max(&start).clone(), (&keys.end).min(&end).clone())
    };
    lost.iter().map(within).filter(|part| !part.is_empty()).collect()
}

/// The keys of a range whose newest versions lie in these spans of the engine.
pub fn lost_keys(span: &Span, lost: &[Range<Bytes>]) -> Vec<Span> {
    let user_key = |stored: &Bytes| Table::Heads.user_key(stored);
    let heads = lost_in(Table::Heads, span, lost);
    heads.iter().map(|stored| Span::new(user_key(&stored.start), user_key(&stored.end))).collect()
}

/// Empties the lost keys of a range. Lost intents and records cut their transactions short, as the
/// lost end of a log does.
pub fn forget_lost_keys(writer: &mut Writer, span: &Span, state: &mut RangeState) {
    let lost = writer.lost_spans();
    // A read in the past would take a missing version for a missing row.
    if !lost_in(Table::History, span, &lost).is_empty() {
        state.horizon = state.recent_timestamp();
    }
    // An old version must not return when its key is written again.
    let history = lost_keys(span, &lost).into_iter().map(|keys| Table::History.span(&keys));
    let unreadable = Table::ALL.into_iter().flat_map(|table| lost_in(table, span, &lost));
    for stored in history.chain(unreadable) {
        writer.delete_span(&stored.start, &stored.end);
    }
}
