//! Remembers the leaders that this member has seen, also while no page is open.

use std::collections::VecDeque;

use quorate_raft::RoleStatus;
use serde::Serialize;
use tokio::sync::watch;

use crate::frame::hex;
use crate::now_ms;

const LEADERSHIPS_MAX: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Leadership {
    since_ms: u64,
    term: u64,
    leader: String,
}

/// The latest leaderships, the newest first.
#[derive(Debug, Default)]
pub(crate) struct Leaders(VecDeque<Leadership>);

impl Leaders {
    /// Follows the role of a member. The receivers wake at every change of it.
    pub(crate) fn follow(mut roles: watch::Receiver<RoleStatus>) -> watch::Receiver<Self> {
        let (leaders, receiver) = watch::channel(Self::default());
        roles.mark_changed();
        tokio::spawn(async move {
            while roles.changed().await.is_ok() {
                let role = *roles.borrow_and_update();
                leaders.send_modify(|leaders| leaders.note(role, now_ms()));
            }
        });
        receiver
    }

    pub(crate) fn to_vec(&self) -> Vec<Leadership> {
        self.0.iter().cloned().collect()
    }

    fn note(&mut self, RoleStatus { term, leader, .. }: RoleStatus, since_ms: u64) {
        // A term has one leader, even if this member loses contact with it for a while.
        if let Some(leader) = leader
            && self.0.front().is_none_or(|latest| latest.term != term.0)
        {
            self.0.truncate(LEADERSHIPS_MAX - 1);
            self.0.push_front(Leadership { since_ms, term: term.0, leader: hex(leader.0) });
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::{NodeId, Role, Term};

    use super::*;

    #[test]
    fn each_of_the_latest_terms_with_a_leader_is_listed_once() {
        let mut leaders = Leaders::default();
        for term in 1..=100 {
            let leader = (term % 2 == 0).then_some(NodeId(10));
            for (at_ms, leader) in [(1, None), (2, leader), (3, None), (4, leader)] {
                leaders.note(RoleStatus { role: Role::Follower, term: Term(term), leader }, at_ms);
            }
        }
        let listed = leaders.to_vec();
        assert_eq!(listed[0], Leadership { since_ms: 2, term: 100, leader: "a".to_owned() });
        assert_eq!((listed[1].term, listed.len()), (98, LEADERSHIPS_MAX));
    }
}
