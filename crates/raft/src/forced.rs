//! Recovery by force, after a majority of the disks is lost for good. No algorithm can know that
//! these members will never return, so an operator forces a configuration on one survivor.
//!
//! # Example
//!
//! n1 and n2 have burnt. n3 is in term 4, and its log ends with 9@4.
//!
//! 1. While n3 is down, its host appends 10@5, a configuration with n3 as the only voter.
//! 2. n3 starts, elects itself in term 6, and commits its whole log.
//! 3. If n1 and n2 had committed an entry 10@4, that entry is lost.
//!
//! # Consequences
//!
//! Raft's guarantees do not extend across such a recovery. Acknowledged entries that the survivor
//! lacks are lost, and uncommitted entries in its log become committed. So choose the survivor with
//! the latest entry: the later term, then the longer log. The others join as new members.
//!
//! The forced configuration is an entry of the log, in a term that no member has led. It ends any
//! pending membership change. Its version counts the recoveries of the group
//! ([`Configuration::recoveries`]). A host must use this count to keep members from before and
//! after a recovery apart: otherwise the abandoned members could elect each other.

use alloc::vec;

use crate::configuration::Configuration;
use crate::ready::Persist;
use crate::recovered::Recovered;
use crate::types::{Entry, EntryId, HardState, NodeId, Payload, Term, WriteId};

/// The bits of a version that count changes between two recoveries.
const CHANGES_BITS: u32 = 32;

impl Configuration {
    /// How often the group was recovered by force; 0 for almost every group.
    pub fn recoveries(&self) -> u64 {
        self.version >> CHANGES_BITS
    }
}

impl Recovered {
    /// Returns what to write to the log of `survivor` while it is down. After the write it is the
    /// only member of its group. See the [module](self) for the consequences.
    pub fn force_sole_voter(&self, survivor: NodeId) -> Persist {
        let before = self.configuration();
        let mut configuration = Configuration::of_voters([survivor]);
        configuration.version = (before.recoveries() + 1) << CHANGES_BITS;
        let record = before.members.get(&survivor).cloned().unwrap_or_default();
        configuration.members.insert(survivor, record);
        let last = self.last_id();
        let term: Term = self.hard_state.term.max(last.term).next();
        let id = EntryId { term, index: last.index.next() };
        let configuration = configuration.into();
        let payload = Payload::Configuration { request: None, configuration };
        Persist {
            write: WriteId(0),
            hard_state: Some(HardState { term, vote: None }),
            snapshot: None,
            entries: vec![Entry { id, payload }],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::config::Config;
    use crate::configuration::Member;
    use crate::node::Node;
    use crate::ready::Role;
    use crate::types::{LogIndex, Millis, SnapshotMeta};

    /// Two entries of terms 1 and 2, and a membership change that only this member may have.
    fn survivor() -> Recovered {
        let mut configuration = Configuration::of_voters([NodeId(1), NodeId(2), NodeId(3)]);
        let context = b"here".as_slice().into();
        configuration.members.insert(NodeId(3), Member { incarnation: 7, context });
        let joint = Configuration {
            version: 1,
            outgoing: configuration.voters.clone(),
            ..configuration.clone()
        };
        Recovered {
            hard_state: HardState { term: Term(4), vote: Some(NodeId(2)) },
            snapshot: SnapshotMeta { configuration, ..SnapshotMeta::default() },
            terms: vec![EntryId::new(1, 1), EntryId::new(2, 2)],
            last: LogIndex(2),
            configurations: vec![(LogIndex(2), joint)],
            ..Recovered::default()
        }
    }

    /// The recovered log after the write.
    fn after(mut recovered: Recovered, forced: &Persist) -> Recovered {
        recovered.hard_state = forced.hard_state.expect("there is one");
        for Entry { id, payload } in &forced.entries {
            let Payload::Configuration { configuration, .. } = payload else { panic!("no other") };
            recovered.terms.push(*id);
            recovered.last = id.index;
            recovered.configurations.push((id.index, Configuration::clone(configuration)));
        }
        recovered
    }

    #[test]
    fn the_survivor_leads_alone_and_everything_in_its_log_is_committed() {
        let before = survivor();
        let forced = before.force_sole_voter(NodeId(3));
        assert_eq!(forced.entries[0].id, EntryId::new(5, 3));
        let recovered = after(before, &forced);
        assert_eq!(recovered.configuration().recoveries(), 1);
        assert_eq!(recovered.configuration().members[&NodeId(3)].incarnation, 7);
        let mut node = Node::new(Config::new(NodeId(3), 1), recovered, Millis(0));
        node.campaign();
        while let Some(persist) = node.take_ready().persist {
            node.persisted(persist.write);
        }
        let status = node.status();
        assert_eq!((status.role.role, status.role.term), (Role::Leader, Term(6)));
        assert_eq!(status.commit, LogIndex(4));
    }

    #[test]
    fn a_copied_survivor_waits_for_no_former_member() {
        let recovered = after(survivor(), &survivor().force_sole_voter(NodeId(3)));
        let mut node = Node::new(Config::new(NodeId(3), 1), recovered, Millis(0));
        node.doubt();
        assert!(!node.is_doubtful());
    }

    #[test]
    fn a_group_can_be_recovered_repeatedly() {
        let once = survivor();
        let once = after(once.clone(), &once.force_sole_voter(NodeId(3)));
        let twice = after(once.clone(), &once.force_sole_voter(NodeId(3)));
        assert_eq!(twice.configuration().recoveries(), 2);
        assert_eq!(twice.last_id(), EntryId::new(6, 4));
    }
}
