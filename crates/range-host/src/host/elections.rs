//! Reports what nodes compare to find a fork of the system range (`quorate_raft_founding::elections`).
//! The replicas of other ranges [find their forks themselves](super::forks).

use quorate_raft::{EntryId, Term};
use quorate_raft_founding::elections::Position;
use quorate_raft_groups::Group as _;
use quorate_range_placement::RangeId;

use super::Host;

/// The state of this node's replica of the system range.
#[derive(Clone, Copy, Debug)]
pub struct SystemNews {
    /// `None` if the replica is gone.
    pub position: Option<Position>,
    /// A term that it has just won, with its last earlier entry.
    pub won: Option<(Term, EntryId)>,
}

impl Host {
    /// How far this node's replica of the system range is.
    pub fn system_position(&self) -> Option<Position> {
        let node = self.groups.get(RangeId::SYSTEM)?.node();
        let index = node.status().commit;
        let committed = EntryId { term: node.term_at(index)?, index };
        Some(Position { term: node.term(), committed })
    }

    /// Call it after each step of a replica, and after its removal.
    pub(super) fn watch_system(&mut self, range: RangeId) {
        if range != RangeId::SYSTEM {
            return;
        }
        let mut won = self.outputs.system.and_then(|earlier| earlier.won);
        if let Some(group) = self.groups.get(range).filter(|group| group.leads()) {
            let term = group.node().term();
            if std::mem::replace(&mut self.system_term_won, term) != term {
                won = group.node().entry_ids().last_before(term).map(|base| (term, base));
            }
        }
        self.outputs.system = Some(SystemNews { position: self.system_position(), won });
    }
}
