//! Derives vectors from others, and counts their lexemes.

use std::collections::BTreeMap;

use quorate_sql_types::Result;
use quorate_sql_types::search::{
    Lexeme, POSITIONS_MAX, Position, TsVector, VectorBuilder, WeightSet,
};

/// Gives each lexeme other positions, or removes it.
pub fn edit<'a, P: IntoIterator<Item = Position>>(
    vector: &'a TsVector,
    change: impl Fn(Lexeme<'a>) -> Option<P>,
) -> Result<TsVector> {
    let mut builder = VectorBuilder::default();
    for lexeme in vector.lexemes() {
        if let Some(positions) = change(lexeme) {
            builder.push(lexeme.bytes, positions);
        }
    }
    builder.finish()
}

/// The operator `||`. The second document begins after the last position of the first.
pub fn concatenate(first: &TsVector, second: &TsVector) -> Result<TsVector> {
    let offset =
        first.lexemes().flat_map(Lexeme::positions).map(Position::place).max().unwrap_or(0);
    let moved =
        |position: Position| Position::new((position.place() + offset).into(), position.weight());
    let (mut builder, mut positions) = (VectorBuilder::default(), Vec::new());
    let [mut left, mut right] = [first, second].map(|vector| vector.lexemes().peekable());
    while let Some(bytes) = left.peek().into_iter().chain(right.peek()).map(|next| next.bytes).min()
    {
        let [own, appended] = [&mut left, &mut right].map(|side| {
            side.next_if(|next| next.bytes == bytes).into_iter().flat_map(Lexeme::positions)
        });
        positions.extend(own.chain(appended.map(moved)).take(POSITIONS_MAX));
        positions.dedup_by_key(|position| position.place());
        builder.push(bytes, positions.drain(..));
    }
    builder.finish()
}

/// How often a lexeme occurs.
#[derive(Clone, Copy, Default)]
pub struct Frequency {
    /// The vectors that have it.
    pub documents: i32,
    /// Its positions in them.
    pub occurrences: i32,
}

/// Adds a vector to the counts of `ts_stat`. Returns about the bytes by which they have grown.
pub fn count(
    vector: &TsVector,
    weights: WeightSet,
    counts: &mut BTreeMap<String, Frequency>,
) -> usize {
    let mut bytes = 0;
    for lexeme in vector.lexemes() {
        let accepted =
            lexeme.positions().filter(|position| weights.accepts(position.weight())).count();
        if accepted > 0 || weights.is_empty() {
            let known = counts.entry(lexeme.text().into_owned()).or_default();
            if known.documents == 0 {
                bytes += lexeme.bytes.len() + 2 * size_of::<(String, Frequency)>();
            }
            known.documents = known.documents.saturating_add(1);
            known.occurrences = known.occurrences.saturating_add(accepted.max(1) as i32);
        }
    }
    bytes
}
