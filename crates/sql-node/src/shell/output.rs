//! Standard output, and the pager for what exceeds the screen.

use std::io::{self, BufWriter, Stdout, Write};
use std::process::{Child, Command, Stdio};

use unicode_width::UnicodeWidthStr as _;

use crate::cluster::variable;

/// No screen holds more.
const HELD_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Copy)]
pub(super) struct Screen {
    pub(super) width: usize,
    pub(super) height: usize,
}

enum Page {
    Direct,
    /// It may still fit on the screen.
    Held(Vec<u8>),
    Paged(Child),
}

pub(super) struct Output {
    stdout: BufWriter<Stdout>,
    page: Page,
    pub(super) screen: Option<Screen>,
    pub(super) uses_pager: bool,
}

impl Output {
    pub(super) fn new() -> Self {
        Self {
            stdout: BufWriter::new(io::stdout()),
            page: Page::Direct,
            screen: None,
            uses_pager: true,
        }
    }

    /// What follows goes to the pager if it is long.
    pub(super) fn begin_page(&mut self) {
        if self.uses_pager && self.screen.is_some() && matches!(self.page, Page::Direct) {
            self.page = Page::Held(Vec::new());
        }
    }

    /// Waits until the user leaves the pager.
    pub(super) fn end_page(&mut self) -> io::Result<()> {
        self.release()?;
        if let Page::Paged(mut pager) = std::mem::replace(&mut self.page, Page::Direct) {
            pager.wait()?;
        }
        self.stdout.flush()
    }

    fn release(&mut self) -> io::Result<()> {
        let Page::Held(held) = &mut self.page else { return Ok(()) };
        let held = std::mem::take(held);
        let text = String::from_utf8_lossy(&held);
        let exceeds = |screen: &Screen| {
            text.lines().count() >= screen.height
                || text.lines().any(|line| line.width() > screen.width)
        };
        self.stdout.flush()?;
        self.page =
            self.screen.filter(exceeds).and_then(|_| pager()).map_or(Page::Direct, Page::Paged);
        self.write_all(&held)
    }
}

fn pager() -> Option<Child> {
    let line = ["PSQL_PAGER", "PAGER"].into_iter().find_map(variable).unwrap_or("less".into());
    if line.trim().is_empty() {
        return None;
    }
    let mut command = Command::new("sh");
    // A pager that is not installed must not swallow the rows.
    command.args(["-c", "eval \"$0\"; [ $? != 127 ] || cat", &line]);
    command.env("LESS", variable("LESS").unwrap_or("-FSX".into()));
    command.stdin(Stdio::piped()).spawn().ok()
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.page {
            Page::Direct => return self.stdout.write(bytes),
            Page::Held(held) => {
                held.extend(bytes);
                if held.len() > HELD_BYTES_MAX {
                    self.release()?;
                }
            }
            // The user may leave early. The statement goes on, since it may be a change.
            Page::Paged(pager) => drop(pager.stdin.take_if(|pipe| pipe.write_all(bytes).is_err())),
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stdout.flush()
    }
}
