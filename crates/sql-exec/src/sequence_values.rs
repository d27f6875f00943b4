//! What `currval` and `lastval` return.

use std::collections::BTreeMap;

use quorate_sql_types::Oid;

/// The values that a session has last drawn from sequences.
///
/// No rollback restores them, but a statement that is repeated must find them as they were. Most
/// statements are not repeated, so a mark copies nothing: the first change after it keeps the old value.
#[derive(Clone, Debug, Default)]
pub struct SequenceValues {
    current: BTreeMap<Oid, Current>,
    last_used: Option<Oid>,
    /// Counts the marks.
    mark: u64,
    last_used_at_mark: Option<Oid>,
}

#[derive(Clone, Debug)]
struct Current {
    value: i64,
    /// The last mark before its last change.
    mark: u64,
    value_at_mark: Option<i64>,
}

impl SequenceValues {
    pub(crate) fn current(&self, sequence: Oid) -> Option<i64> {
        self.current.get(&sequence).map(|current| current.value)
    }

    pub(crate) fn last_used(&self) -> Option<Oid> {
        self.last_used
    }

    /// Follows `nextval`.
    pub(crate) fn note_drawn(&mut self, sequence: Oid, value: i64) {
        self.set_current(sequence, value);
        self.last_used = Some(sequence);
    }

    pub(crate) fn set_current(&mut self, sequence: Oid, value: i64) {
        let mark = self.mark;
        let current =
            self.current.entry(sequence).or_insert(Current { value, mark, value_at_mark: None });
        if current.mark != mark {
            (current.mark, current.value_at_mark) = (mark, Some(current.value));
        }
        current.value = value;
    }

    /// Remembers the present values, in place of those of the previous mark.
    pub fn mark(&mut self) {
        self.mark += 1;
        self.last_used_at_mark = self.last_used;
    }

    /// Whether a value was drawn or set since the mark.
    pub fn has_changed(&self) -> bool {
        self.current.values().any(|current| current.mark == self.mark)
    }

    /// The mark stays.
    pub fn return_to_mark(&mut self) {
        self.last_used = self.last_used_at_mark;
        self.current.retain(|_, current| {
            current.mark != self.mark
                || current.value_at_mark.map(|value| current.value = value).is_some()
        });
    }
}
