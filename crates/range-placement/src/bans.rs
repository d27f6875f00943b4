//! The epochs of nodes that get no more timestamps.
//!
//! Node 3 is cut off, and the others stop waiting for it. But its transactions may still run, and
//! must not commit later. So the system range bans the node's epoch, say 4. A commit needs a
//! timestamp, so none from an epoch up to 4 follows. The node goes on in a higher epoch.

use serde::{Deserialize, Serialize};

use crate::NodeNumber;

/// For each node, its highest banned epoch. The system range stores them, and nodes keep a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bans(Vec<Ban>);

/// Covers an epoch of a node, and all its lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ban {
    pub node: NodeNumber,
    pub epoch: u64,
}

impl Bans {
    pub fn covers(&self, wanted: Ban) -> bool {
        self.0.iter().any(|ban| ban.node == wanted.node && ban.epoch >= wanted.epoch)
    }

    pub fn add_all(&mut self, others: &Self) {
        for &new in &others.0 {
            if !self.covers(new) {
                self.0.retain(|ban| ban.node != new.node);
                self.0.push(new);
            }
        }
    }

    /// Rises with each new ban, since epochs begin at 1 and only rise. So a copy is complete if it has
    /// the version of the original.
    pub fn version(&self) -> u64 {
        self.0.iter().fold(0, |sum, ban| sum.saturating_add(ban.epoch))
    }
}

impl FromIterator<Ban> for Bans {
    fn from_iter<I: IntoIterator<Item = Ban>>(bans: I) -> Self {
        let mut all = Self::default();
        all.add_all(&Self(bans.into_iter().collect()));
        all
    }
}
