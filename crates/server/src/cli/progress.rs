//! A progress bar on standard error, if that is a terminal.

use std::io::{IsTerminal as _, Write as _, stderr};

/// Characters between the brackets.
const BAR_WIDTH: usize = 40;

/// The progress of one step. Its line is cleared when it is dropped, for the result or an error.
pub(super) struct Progress {
    step: &'static str,
    is_visible: bool,
    shown_percent: Option<usize>,
}

impl Progress {
    pub(super) fn new(step: &'static str) -> Self {
        Self { step, is_visible: stderr().is_terminal(), shown_percent: None }
    }

    pub(super) fn show(&mut self, done: u64, total: u64) {
        if !self.is_visible {
            return;
        }
        let percent = (done.min(total).saturating_mul(100) / total.max(1)) as usize;
        if self.shown_percent.replace(percent) != Some(percent) {
            let _ = write!(stderr(), "\r{}", self.line(percent));
        }
    }

    fn line(&self, percent: usize) -> String {
        let bar = "#".repeat(percent * BAR_WIDTH / 100);
        format!("{} [{bar:BAR_WIDTH$}] {percent:3} %", self.step)
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(percent) = self.shown_percent {
            let _ = write!(stderr(), "\r{}\r", " ".repeat(self.line(percent).len()));
        }
    }
}
