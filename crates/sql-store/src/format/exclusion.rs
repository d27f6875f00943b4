//! The keys with which an [exclusion constraint](crate::rows::exclusion) finds conflicts.
//!
//! A row's *group* is its values in the parts with `=`. Only rows of one group can conflict. The row has
//! *claims*, and each of its entries is a claim followed by the columns of the row's key. If the index is
//! a B-tree or a hash, all parts have `=`, and the usual entries serve. An inverted index has these
//! entries after those of its terms:
//!
//! | last operator | claims | which claims conflict with `[a, b)` |
//! |---|---|---|
//! | `=` | `0x80 group "" ""` | all of the group |
//! | `&&` | `0x80 group upper lower` | `upper > a` and `lower < b` |
//! | `-\|-` | `0x80 group lower "l"` and `0x80 group upper "u"` | `a "u"` and `b "l"` |
//!
//! Each field is a string as in [`quorate_sql_types::key`], and a bound is the key of its [`Cut`].

use bytes::Bytes;
use quorate_range_placement::Span;
use quorate_sql_schema::{ExclusionOperator, Index, IndexMethod};
use quorate_sql_types::inverted::after_ordered_term;
use quorate_sql_types::key::{self, Order};
use quorate_sql_types::{Cut, Value};

use super::keys::{self, beginning_with};

/// It stands in place of the part of a term. No index has so many columns.
pub(crate) const PART: u8 = 0x80;
const LOWER: &[u8] = b"l";
const UPPER: &[u8] = b"u";

/// Where one row stands in an exclusion constraint.
pub(crate) struct ExclusionKey {
    /// The beginning of all claims of its group.
    pub(crate) group: Bytes,
    /// Ascending.
    pub(crate) claims: Vec<Bytes>,
    pub(crate) probes: Vec<Probe>,
}

/// The claims or entries that conflict with a row.
pub(crate) struct Probe {
    pub(crate) span: Span,
    overlap: Option<Overlap>,
}

/// The span of `&&` also has the ranges that begin after the row's own.
struct Overlap {
    group_bytes: usize,
    /// The row's upper bound, as a field.
    upper: Vec<u8>,
}

impl ExclusionKey {
    /// `None` if no row can conflict with these values of the index's key.
    pub(crate) fn of(index: &Index, values: &[Value]) -> Option<Self> {
        if values.iter().any(Value::is_null) {
            return None;
        }
        let all_of = |start: Vec<u8>| Probe { span: beginning_with(start), overlap: None };
        if index.method != IndexMethod::Gin {
            let group = keys::of_values(index, values);
            let claims = vec![group.clone().into()];
            return Some(Self { group: group.clone().into(), claims, probes: vec![all_of(group)] });
        }
        let (mut equal, mut ranged) = (Vec::new(), None);
        for (column, value) in index.columns.iter().zip(values) {
            match (column.exclusion?, value) {
                (operator, Value::Range(range)) if operator != ExclusionOperator::Equal => {
                    ranged = Some((operator, range.cuts()?.each_ref().map(field_of_cut)));
                }
                _ => key::encode(&column.key(value), Order::ASC, &mut equal),
            }
        }
        let group = [keys::of_term(index, &[PART]), field(&equal)].concat();
        let claim = |first: &[u8], second: &[u8]| [&group, first, second].concat();
        let (claims, probes) = match ranged {
            None => (vec![claim(&field(&[]), &field(&[]))], vec![all_of(group.clone())]),
            Some((ExclusionOperator::Adjacent, [lower, upper])) => (
                vec![claim(&lower, &field(LOWER)), claim(&upper, &field(UPPER))],
                vec![all_of(claim(&lower, &field(UPPER))), all_of(claim(&upper, &field(LOWER)))],
            ),
            Some((_, [lower, upper])) => {
                let [start, end] =
                    [claim(&lower, &[]), group.clone()].map(|before| beginning_with(before).end);
                let claims = vec![claim(&upper, &lower)];
                let overlap = Some(Overlap { group_bytes: group.len(), upper });
                (claims, vec![Probe { span: Span { start, end }, overlap }])
            }
        };
        Some(Self {
            group: group.into(),
            claims: claims.into_iter().map(Bytes::from).collect(),
            probes,
        })
    }

    /// Its entries for the row with this key, ascending.
    pub(crate) fn entries(&self, row_key: &[u8]) -> impl Iterator<Item = Bytes> {
        self.claims.iter().map(move |claim| keys::with_row(claim.to_vec(), row_key))
    }

    /// The columns of the row's key, in an entry of the same group.
    pub(crate) fn row_in<'e>(&self, index: &Index, entry: &'e [u8]) -> Option<&'e [u8]> {
        match index.method {
            IndexMethod::Gin => row_after_claim(entry),
            _ => entry.get(self.group.len()..),
        }
    }
}

impl Probe {
    /// Whether a claim or an entry conflicts with the row, unless it is the row's own.
    pub(crate) fn finds(&self, key: &[u8]) -> bool {
        self.span.contains(key)
            && self.overlap.as_ref().is_none_or(|Overlap { group_bytes, upper }| {
                after_ordered_term(&key[*group_bytes..]).is_some_and(|lower| lower < &upper[..])
            })
    }

    /// Leaves out the ranges that end after the row's own. Their own probes find the row.
    pub(crate) fn shorten(&mut self) {
        if let Some(Overlap { group_bytes, upper }) = &self.overlap {
            self.span.end = beginning_with([&self.span.start[..*group_bytes], upper].concat()).end;
        }
    }
}

/// The columns of the row's key, in such an entry of an inverted index.
pub(crate) fn row_after_claim(entry: &[u8]) -> Option<&[u8]> {
    after_ordered_term(after_ordered_term(keys::row_after_term(entry)?)?)
}

fn field(bytes: &[u8]) -> Vec<u8> {
    let mut field = Vec::with_capacity(bytes.len() + 2);
    key::encode(&bytes.into(), Order::ASC, &mut field);
    field
}

fn field_of_cut(cut: &Cut) -> Vec<u8> {
    let mut bytes = Vec::new();
    cut.write_key(&mut bytes);
    field(&bytes)
}

#[cfg(test)]
mod tests {
    use quorate_sql_schema::{IndexColumn, StorageId};
    use quorate_sql_types::Range;

    use super::*;

    fn index(operator: ExclusionOperator) -> Index {
        let column = |position, operator| IndexColumn {
            exclusion: Some(operator),
            ..IndexColumn::new(position, Order::ASC)
        };
        let columns = vec![column(0, operator), column(1, ExclusionOperator::Equal)];
        Index { method: IndexMethod::Gin, columns, storage: StorageId(7), ..Index::default() }
    }

    #[test]
    fn probes_agree_with_their_operators() {
        let mut cuts = vec![Cut::Lowest, Cut::Highest];
        for number in [-1, 0, 1, 256] {
            cuts.extend([Cut::Below(number.into()), Cut::Above(number.into())]);
        }
        let pairs = cuts.iter().flat_map(|lower| cuts.iter().map(move |upper| (lower, upper)));
        let ranges =
            Vec::from_iter(pairs.map(|(from, to)| Range::between(from.clone(), to.clone())));
        for operator in [ExclusionOperator::Overlaps, ExclusionOperator::Adjacent] {
            let is_overlap = operator == ExclusionOperator::Overlaps;
            let holds = if is_overlap { Range::overlaps } else { Range::is_adjacent_to };
            let key = |range: &Range, room: i64| {
                ExclusionKey::of(&index(operator), &[range.clone().into(), room.into()])
            };
            for (own, other) in ranges.iter().flat_map(|a| ranges.iter().map(move |b| (a, b))) {
                let is_found = |room| {
                    key(own, 1).zip(key(other, room)).is_some_and(|(own, other)| {
                        let mut keys = other.entries(b"tablerow").chain(other.claims.clone());
                        keys.any(|key| own.probes.iter().any(|probe| probe.finds(&key)))
                    })
                };
                assert_eq!(is_found(1), holds(own, other), "{own:?} {operator:?} {other:?}");
                assert!(!is_found(2), "another room conflicts");
            }
        }
    }

    #[test]
    fn the_sample_of_an_entry_keeps_its_bytes() {
        let values = [Range::between(Cut::Below(3.into()), Cut::Highest).into(), 5.into()];
        let entries = |operator| {
            let key = ExclusionKey::of(&index(operator), &values).unwrap();
            Vec::from_iter(key.entries(b"table\x02\x80").map(hex::encode))
        };
        let (group, lower, upper) = ("1000000007800202810500", "0201028103010100", "020200");
        assert_eq!(entries(ExclusionOperator::Overlaps), [format!("{group}{upper}{lower}0280")]);
        assert_eq!(
            entries(ExclusionOperator::Adjacent),
            [format!("{group}{lower}026c000280"), format!("{group}{upper}0275000280")]
        );
    }
}
