//! The compiled bodies that a session keeps.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::Arc;

use quorate_sql_resources::{Need, Reservation};
use quorate_sql_types::{Oid, Result};

use crate::Runtime;
use crate::plpgsql::CallStack;

/// The most programs of one session. A polymorphic routine has one for each list of types.
const PROGRAMS_MAX: usize = 256;
/// About how much larger a syntax tree is than its text.
const BYTES_PER_TEXT_BYTE: usize = 32;

/// A session's compiled bodies, in any language.
#[derive(Default)]
pub struct Programs {
    /// The most recently used comes first.
    entries: VecDeque<Entry>,
    pub(crate) calls: CallStack,
}

struct Entry {
    routine: Oid,
    program: Arc<dyn Any + Send + Sync>,
    _memory: Reservation,
}

impl Programs {
    /// `suits` must notice a replaced routine, which keeps its OID.
    pub(crate) fn find<P: Any + Send + Sync>(
        &mut self,
        routine: Oid,
        suits: impl Fn(&P) -> bool,
    ) -> Option<Arc<P>> {
        let place = self.entries.iter().position(|entry| {
            entry.routine == routine && entry.program.downcast_ref().is_some_and(&suits)
        })?;
        if place > 0 {
            let entry = self.entries.remove(place)?;
            self.entries.push_front(entry);
        }
        Arc::clone(&self.entries[0].program).downcast().ok()
    }
}

/// Charges the tree of a text that runs once. A string such as a document takes only its own bytes.
pub(crate) fn reserve_for(text: &str, runtime: &mut dyn Runtime) -> Result<Reservation> {
    let outside_strings: usize = text.split('\'').step_by(2).map(str::len).sum();
    let mut memory = Reservation::default();
    memory.grow(2 * text.len() + outside_strings * BYTES_PER_TEXT_BYTE, runtime.host().share())?;
    Ok(memory)
}

/// Keeps a program for later calls, if dropping older ones frees enough memory.
pub(crate) fn keep<P: Any + Send + Sync>(
    runtime: &mut dyn Runtime,
    routine: Oid,
    program: Arc<P>,
    text_bytes: usize,
) {
    let share = runtime.host().share().clone();
    let bytes = size_of::<P>() + text_bytes * BYTES_PER_TEXT_BYTE;
    let entries = &mut runtime.programs().entries;
    entries.truncate(PROGRAMS_MAX - 1);
    while !share.admits(bytes, Need::Comfort) && entries.pop_back().is_some() {}
    if let Ok(memory) = Reservation::exactly(bytes, Need::Comfort, &share) {
        entries.push_front(Entry { routine, program, _memory: memory });
    }
}
