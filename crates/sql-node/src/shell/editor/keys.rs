//! Handles text that a terminal pastes as single keys, without brackets around it.
//!
//! rustyline redraws the whole line for each row that it gains, which would take hours for a
//! megabyte. So the end of a very long line bypasses it. And a pasted tab must stay a tab.

use std::io::{self, Write as _};
use std::sync::{Arc, Mutex, MutexGuard};

use rustyline::{
    Cmd, ConditionalEventHandler, Event, EventContext, KeyCode, KeyEvent, Modifiers, RepeatCount,
};

use crate::shell::input::Reading;

const EDITED_BYTES_MAX: usize = 4096;

#[derive(Clone, Default)]
pub(super) struct Keys(Arc<Mutex<Line>>);

#[derive(Default)]
struct Line {
    /// Whether it has rows of COPY, or continues a string.
    is_data: bool,
    overflow: String,
}

impl Keys {
    pub(super) fn begin(&self, reading: Reading<'_>) {
        let is_data = !matches!(reading, Reading::Sql { prompt } if !prompt.contains(['\'', '$']));
        *self.line() = Line { is_data, overflow: String::new() };
    }

    /// The text after the editor's line.
    pub(super) fn take_overflow(&self) -> String {
        std::mem::take(&mut self.line().overflow)
    }

    fn line(&self) -> MutexGuard<'_, Line> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl ConditionalEventHandler for Keys {
    fn handle(
        &self,
        event: &Event,
        _: RepeatCount,
        _: bool,
        context: &EventContext<'_>,
    ) -> Option<Cmd> {
        let (mut line, (before, after)) = (self.line(), context.line().split_at(context.pos()));
        let typed = match *event.get(0)? {
            KeyEvent(KeyCode::Char(c), Modifiers::NONE) => c,
            KeyEvent(KeyCode::Tab, Modifiers::NONE) => '\t',
            _ if line.overflow.is_empty() => return None,
            KeyEvent(KeyCode::Enter, _)
            | KeyEvent(KeyCode::Char('C' | 'J' | 'M'), Modifiers::CTRL) => return None,
            // Any other key hands the text to the editor.
            key => {
                if key.0 == KeyCode::Backspace {
                    line.overflow.pop();
                }
                return Some(Cmd::Insert(1, std::mem::take(&mut line.overflow)));
            }
        };
        if before.len() >= EDITED_BYTES_MAX && after.is_empty() {
            line.overflow.push(typed);
            let _ = write!(io::stderr(), "{typed}");
            return Some(Cmd::Noop);
        }
        let is_in_string = || !before.starts_with('\\') && before.matches('\'').count() % 2 == 1;
        // From a binding, `SelfInsert` would repeat the previous text.
        (typed == '\t' && (line.is_data || before.trim().is_empty() || is_in_string()))
            .then(|| Cmd::Insert(1, typed.into()))
    }
}
