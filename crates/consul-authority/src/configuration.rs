//! What an operator can choose.

use serde::{Deserialize, Serialize};

use crate::error::AuthorityError;
use crate::keys::{KeyKind, PrivateKey};
use crate::{CLOCK_SKEW_MAX, Seconds};

const HOUR: Seconds = 3600;
const YEAR: Seconds = 365 * 24 * HOUR;

/// How long new certificates are valid.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Lifetimes {
    /// `LeafCertTTL`.
    pub leaf: Seconds,
    /// `RootCertTTL`.
    pub root: Seconds,
}

impl Default for Lifetimes {
    fn default() -> Self {
        Self { leaf: 72 * HOUR, root: 10 * YEAR }
    }
}

impl Lifetimes {
    pub(crate) fn check(self) -> Result<(), AuthorityError> {
        if !(10..=YEAR).contains(&self.leaf) {
            return Err(AuthorityError::LeafLifetime);
        }
        // A root must be active for longer than its overlap with the next, or old roots pile up.
        if !(HOUR.max(3 * self.leaf)..=100 * YEAR).contains(&self.root) {
            return Err(AuthorityError::RootLifetime);
        }
        Ok(())
    }

    /// The time after which a leaf from now has expired by every clock. The server that signs can
    /// be ahead of this one, and the proxy that verifies can be behind the server that prunes.
    pub(crate) fn overlap(self) -> Seconds {
        self.leaf + 2 * CLOCK_SKEW_MAX
    }
}

/// A request to configure the authority. The root stays unless the request describes another.
#[derive(Clone, Debug, Default)]
pub struct Configuration {
    /// For certificates that are made from now on.
    pub lifetimes: Lifetimes,
    /// The kind of key to generate. Counts only without `private_key` and `root_certificate`.
    pub key_kind: Option<KeyKind>,
    /// The operator's own key.
    pub private_key: Option<PrivateKey>,
    /// The operator's own root in PEM, for `private_key` or else for the current key.
    pub root_certificate: Option<String>,
}
