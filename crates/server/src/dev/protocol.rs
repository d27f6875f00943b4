//! What the supervisor and a member tell each other, as lines of JSON on the member's standard input
//! and output. Both run the same program, so this format has no version.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// How a member treats the messages that it sends, and how its timers run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rules {
    /// By the ID of the receiver. Links to other members are open.
    pub(super) links: BTreeMap<u64, Link>,
    /// Messages carry no entries after this index.
    pub(super) entries_through: Option<u64>,
    /// Only in a story, whose members run Raft as in figure 2 of the paper.
    pub(super) timers: Option<Timers>,
    /// The member campaigns whenever this number changes.
    pub(super) campaigns: u64,
    /// Whether to report each message, and to report often.
    pub(super) is_watched: bool,
}

/// What happens to the messages for one receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Link {
    Open {
        delay_ms: u64,
    },
    /// They wait until the link opens.
    Held,
    /// They are lost.
    Cut,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Timers {
    pub(super) heartbeat_ms: u64,
    /// `None` stops the election timer.
    pub(super) election_ms: Option<u64>,
}

/// One line from a member.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Update {
    pub(super) report: Report,
    /// The messages since the previous line.
    pub(super) sent: Vec<Sent>,
}

/// The state of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) id: u64,
    pub(super) role: String,
    pub(super) term: u64,
    pub(super) vote: Option<u64>,
    pub(super) leader: Option<u64>,
    pub(super) last: u64,
    pub(super) durable: u64,
    pub(super) commit: u64,
    pub(super) applied: u64,
    /// The terms of the entries up to `last`.
    pub(super) terms: Vec<u64>,
    pub(super) voters: Vec<u64>,
    pub(super) learners: Vec<u64>,
    /// On a leader: the last entry that each other member is known to have, by its ID.
    pub(super) matched: BTreeMap<u64, u64>,
    pub(super) connected: usize,
    pub(super) repairs: u64,
    /// Only while a page is open. `None` for a leader, and while a story stops the timers.
    pub(super) timer: Option<ElectionTimer>,
    /// The rules in force.
    pub(super) rules: Rules,
}

/// The election timer of a follower or candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ElectionTimer {
    pub(super) left_ms: u64,
    /// The time that was left when the timer was first seen after its latest reset.
    pub(super) whole_ms: u64,
}

/// A message, without its keys and values.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Sent {
    pub(super) to: u64,
    pub(super) kind: Kind,
    pub(super) term: u64,
    pub(super) delay_ms: u64,
    pub(super) is_lost: bool,
}

/// The kinds of messages that the playground draws differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Kind {
    VoteRequest,
    VoteGranted,
    VoteRefused,
    Entries,
    Accepted,
    Rejected,
    Heartbeat,
    Other,
}

impl Rules {
    pub(super) fn link(&self, to: u64) -> Link {
        self.links.get(&to).copied().unwrap_or(Link::Open { delay_ms: 0 })
    }
}

impl ElectionTimer {
    /// The same timer, measured against its length in an earlier report unless it was reset since.
    pub(super) fn after(self, earlier: Option<Self>) -> Self {
        let running = earlier.filter(|earlier| earlier.left_ms >= self.left_ms);
        Self { whole_ms: running.map_or(self.left_ms, |earlier| earlier.whole_ms), ..self }
    }
}

impl Report {
    pub(super) fn is_leader(&self) -> bool {
        self.role == quorate_console::role_name(quorate_raft::Role::Leader)
    }

    /// Whether its configuration has this voter or learner.
    pub(super) fn has_seat(&self, id: u64) -> bool {
        self.voters.contains(&id) || self.learners.contains(&id)
    }

    /// `None` if the entry is not among the reported ones.
    pub(super) fn term_at(&self, index: u64) -> Option<u64> {
        let from_end = usize::try_from(self.last.checked_sub(index)?).ok()?;
        self.terms.iter().rev().nth(from_end).copied()
    }
}
