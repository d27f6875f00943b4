//! Makes Envoy read the files of a secret again.
//!
//! Envoy does not notice a file that is overwritten in place, and ignores a secret that it already
//! has. So each attempt spells the paths differently. Some versions compare a secret with the last
//! one that they received, and others with the last one that they accepted: hence three spellings.

use crate::messages::Any;
use crate::resources::files;

const SPELLINGS: usize = 3;

/// Of one secret.
#[derive(Default)]
pub(super) struct Reading {
    sent: usize,
    accepted: usize,
    is_due: bool,
}

impl Reading {
    /// The next response makes Envoy read the files.
    pub(super) fn renew(&mut self) {
        self.is_due = true;
    }

    /// The secret for the next response.
    pub(super) fn next(&mut self, name: &str) -> Option<Any> {
        if std::mem::take(&mut self.is_due) {
            self.sent = (0..SPELLINGS).find(|other| ![self.sent, self.accepted].contains(other))?;
        }
        files::secret(name, self.sent)
    }

    pub(super) fn note_acceptance(&mut self) {
        self.accepted = self.sent;
    }
}
