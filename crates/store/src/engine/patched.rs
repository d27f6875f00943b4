//! Reads records across damaged pages, with the patches of `gaps` in their place.
//!
//! A damaged page does not tell which records it held. But the search for any key in its range, and
//! only for those, ends at that page. So bisection finds the range.

use std::ops::ControlFlow;

use quorate_kv::{KvState, RecordId, Revision};

use super::View;
use super::gaps::{Gaps, Span};
use crate::error::{Part, StoreError};
use crate::lock;
use crate::position::PositionRow;
use crate::record::{Key, id_of, key_of};

/// Whether a read waits for peers if it meets a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Patience {
    Wait,
    /// Its caller tries again later.
    None,
}

impl View {
    #[must_use]
    pub(crate) fn impatient(self) -> Self {
        Self { patience: Patience::None, ..self }
    }

    /// Uses the patches that suit this state, in place of the view's own.
    #[must_use]
    pub(crate) fn assuming(self, state: KvState) -> Self {
        Self { assumed: Some(state), ..self }
    }

    fn state(&self) -> Result<KvState, StoreError> {
        self.assumed.map_or_else(|| Ok(PositionRow::read(self)?.state), Ok)
    }

    /// Calls `take` with the place of each key and its row, or `None` if the record is missing.
    pub(crate) fn records(
        &self,
        keys: &[Key],
        mut take: impl FnMut(usize, Option<&[u8]>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut next = 0;
        loop {
            let read = self.records_in_file(&keys[next..], |_, row| {
                next += 1;
                take(next - 1, row)
            });
            let Err(error) = read else { return Ok(()) };
            let id = keys.get(next).and_then(|key| id_of(key).ok());
            let Some((id, page)) = id.zip(self.patchable_page(&error)) else { return Err(error) };
            let is_answered = |gaps: &Gaps| gaps.patch_at(id).is_some() || gaps.row(id).is_some();
            self.meet_gap(id, page, is_answered)?;
            let row = lock(&self.engine.gaps).row(id).ok_or(error)?;
            take(next, Some(&row))?;
            next += 1;
        }
    }

    /// Calls `take` with the records from `from` to before `end`, in order, until it breaks.
    pub(crate) fn walk(
        &self,
        from: &Key,
        end: Option<&Key>,
        mut take: impl FnMut(RecordId, &[u8]) -> Result<ControlFlow<()>, StoreError>,
    ) -> Result<(), StoreError> {
        let mut next = id_of(from).unwrap_or_default();
        loop {
            let walked = self.walk_file(&key_of(next), end, |id, row| {
                next = id.next();
                take(id, row)
            });
            let Err(error) = walked else { return Ok(()) };
            let Some(page) = self.patchable_page(&error) else { return Err(error) };
            let state = self.state()?;
            let is_beyond = |id: RecordId| {
                id.main > state.revision || end.is_some_and(|end| key_of(id) >= *end)
            };
            if is_beyond(next) {
                return Ok(());
            }
            self.meet_gap(next, page, |gaps| gaps.patch_at(next).is_some())?;
            let patch = lock(&self.engine.gaps).patch_at(next);
            let patch = patch.filter(|it| it.removed.suits(&it.span, &state)).ok_or(error)?;
            for (id, row) in patch.rows.iter().skip_while(|(id, _)| *id < next) {
                if is_beyond(*id) || take(*id, row)?.is_break() {
                    return Ok(());
                }
            }
            next = patch.span.end;
        }
    }

    /// The page, if the error is that one is damaged, and peers can help.
    pub(crate) fn patchable_page(&self, error: &StoreError) -> Option<u64> {
        damaged_page(error).filter(|_| self.engine.alarm.get().is_some())
    }

    /// Records the gap around `id`, and waits a while until `is_answered` holds.
    fn meet_gap(
        &self,
        id: RecordId,
        page: u64,
        is_answered: impl Fn(&Gaps) -> bool,
    ) -> Result<(), StoreError> {
        let gaps = &self.engine.gaps;
        if !lock(gaps).knows(id) {
            let span = self.span_of(id, page)?;
            lock(gaps).add(id, span);
        }
        let is_over = || {
            let gaps = lock(gaps);
            gaps.is_hopeless || is_answered(&gaps)
        };
        if !is_over() {
            self.engine.sound_alarm(&|| self.patience == Patience::None || is_over());
        }
        Ok(())
    }

    /// The IDs around `id` whose search ends at the damaged page, up to the view's revision.
    pub(crate) fn span_of(&self, id: RecordId, page: u64) -> Result<Span, StoreError> {
        let limit = RecordId::first_of(self.state()?.revision.next()).max(id.next());
        let is_inside = |id| {
            let first = self.walk_file(&key_of(id), None, |_, _| Ok(ControlFlow::Break(())));
            first.is_err_and(|error| damaged_page(&error) == Some(page))
        };
        let start = first_where(RecordId::default()..id, is_inside);
        Ok(start..first_where(id.next()..limit, |id| !is_inside(id)))
    }
}

fn damaged_page(error: &StoreError) -> Option<u64> {
    match error {
        StoreError::Corrupt { part: Part::Page(page), .. } => Some(*page),
        _ => None,
    }
}

/// The first ID in `span` for which `holds` is true, or else its end. It must be true for all later
/// ones too.
fn first_where(span: Span, holds: impl Fn(RecordId) -> bool) -> RecordId {
    let number = |id: RecordId| (i128::from(id.main.0) << u32::BITS) + i128::from(id.sub);
    let id = |number: i128| RecordId {
        main: Revision((number >> u32::BITS) as i64),
        sub: number as u32,
    };
    let (mut low, mut high) = (number(span.start), number(span.end));
    while low < high {
        let middle = low.midpoint(high);
        if holds(id(middle)) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    id(low)
}
