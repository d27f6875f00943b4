//! Remembers the keys of dropped roots, so that no snapshot or setting makes them trusted again.

use serde::{Deserialize, Serialize};

use crate::{Authority, AuthorityError, Handover, Seconds};

/// Keys in each list. The oldest gives way to a new one.
const KEYS_MAX: usize = 256;

/// Digests of the keys of roots that are no longer trusted, the oldest first.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub struct FormerKeys {
    /// Of roots that ended in another way. A snapshot may bring them back, until the next drop.
    ended: Vec<String>,
    dropped: Vec<String>,
}

fn add(list: &mut Vec<String>, keys: impl IntoIterator<Item = String>) {
    for key in keys {
        list.retain(|known| *known != key);
        list.push(key);
        list.drain(..list.len().saturating_sub(KEYS_MAX));
    }
}

impl FormerKeys {
    /// Records a change of the authority. An operator who supplies a former key trusts it again.
    pub fn note(&mut self, old: Option<&Authority>, new: Option<&Authority>, handover: Handover) {
        // No proxy gets the roots of an unreadable authority.
        let [old, new] = [old, new].map(|side| {
            side.and_then(|authority| authority.key_digests().ok()).unwrap_or_default()
        });
        self.dropped.retain(|key| old.contains(key) || !new.contains(key));
        add(&mut self.ended, old.into_iter().filter(|key| !new.contains(key)));
        self.ended.retain(|key| !new.contains(key));
        if handover == Handover::DropOldRoots {
            add(&mut self.dropped, std::mem::take(&mut self.ended));
        }
    }

    /// Adds the keys of a later state.
    pub fn merge(&mut self, later: Self) {
        add(&mut self.ended, later.ended);
        add(&mut self.dropped, later.dropped);
    }

    /// Removes the dropped roots and their predecessors. Rotates if the active root is among them.
    pub fn purge(&self, authority: Authority, now: Seconds) -> Result<Authority, AuthorityError> {
        let keys = authority.key_digests().unwrap_or_default();
        let last = keys.iter().rposition(|key| self.dropped.contains(key));
        authority.without_oldest(last.map_or(0, |place| place + 1), now)
    }
}
