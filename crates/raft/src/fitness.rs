//! Keeps a member that applies slowly from harming its group.
//!
//! Raft itself looks only at logs. A follower acknowledges entries before it applies them, so it could
//! fall behind without a limit, and then lead a group that must wait for it. So the host judges how
//! its member applies ([`Node::set_fitness`]), and a follower reports that to its leader:
//!
//! | [`Fitness`] | gets entries and snapshots | is a successor | campaigns |
//! |---|---|---|---|
//! | `Fit` | always | first | at once |
//! | `Behind` | always | last | after a delay |
//! | `Lagging` | while the quorum needs it | last | after a delay |
//! | `Full` | never | last | after a delay |
//!
//! Fitness never changes a vote, and a report acknowledges nothing. So it cannot affect safety: to
//! Raft, all of this is a network that loses messages, and timers that run late.
//!
//! # When the quorum needs a follower
//!
//! A leader *holds back* followers that lag, and followers that catch up at a limited rate. Both
//! protect clients, but only while the other voters can commit. So the leader holds back no voter
//! if the others are no quorum, are silent, or store nothing for half an election timeout.
//!
//! A follower that was spared catches up without a limit on the rate. Its own state machine limits it,
//! and a rate below the group's would keep it behind for ever.
//!
//! If commits wait for a full follower, so do their callers. After an election timeout of that, the
//! leader refuses proposals as overload, so that no queue grows whose callers have given up.
//!
//! # The report
//!
//! A report is an `AppendResponse` that rejects the entry 0@0, under a number that no request reaches.
//! Every log has that entry, so a leader that knows no reports changes nothing, and every transport
//! can carry them. A follower reports each change, and repeats with each heartbeat that it is not fit.
//! A healthy group sends no reports.

use crate::config::Replication;
use crate::leader::Leader;
use crate::message::{AppendResult, Message};
use crate::node::{Node, RoleState};
use crate::progress::{Progress, State};
use crate::quorum::{is_quorum, reached_by_quorum};
use crate::types::{EntryId, LogIndex, Millis, NodeId};

/// Heartbeat intervals of silence after which the leader no longer relies on a follower.
const SILENT_HEARTBEATS_MAX: u64 = 3;
/// Election timeouts for which a follower must have been fit before it is preferred as a successor.
/// A slow member seems fit for a moment whenever it has applied all that it was sent.
const STEADY_TIMEOUTS_MIN: u64 = 3;
/// The delay of an unfit candidate in a fast failover, in multiples of its time. Other voters need
/// one to campaign, and the rest for their votes.
const DELAY_FAILOVERS: u64 = 4;

/// How well a member's state machine keeps up with its log. See [the module](self).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Fitness {
    /// It applies committed entries soon.
    #[default]
    Fit,
    /// It should not lead, but takes all entries: it applies late, installs a snapshot or repairs damage.
    Behind,
    /// Its backlog is large, so it takes entries only if the quorum needs it.
    Lagging,
    /// It takes no entries until it has applied more. As a leader, it refuses proposals.
    Full,
}

impl Fitness {
    /// The number of a report, in place of a request's.
    fn sequence(self) -> u64 {
        match self {
            Self::Fit => u64::MAX,
            Self::Behind => u64::MAX - 1,
            Self::Lagging => u64::MAX - 2,
            Self::Full => u64::MAX - 3,
        }
    }

    fn report(self) -> Message {
        let (previous, hint) = (EntryId::default(), EntryId::default());
        let result = AppendResult::Rejected { previous, hint };
        Message::AppendResponse { sequence: self.sequence(), result }
    }

    pub(crate) fn of_report(sequence: u64, previous: EntryId) -> Option<Self> {
        let all = [Self::Fit, Self::Behind, Self::Lagging, Self::Full];
        all.into_iter().find(|it| it.sequence() == sequence && previous == EntryId::default())
    }

    pub(crate) fn takes_all_entries(self) -> bool {
        matches!(self, Self::Fit | Self::Behind)
    }
}

impl Message {
    /// The sender's fitness, if this is [a report](crate::fitness#the-report) of it.
    pub fn reported_fitness(&self) -> Option<Fitness> {
        match *self {
            Self::AppendResponse { sequence, result: AppendResult::Rejected { previous, .. } } => {
                Fitness::of_report(sequence, previous)
            }
            _ => None,
        }
    }
}

/// Whether a leader has to wait long until its entries are stored.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Wait {
    /// The leader's last entry at some time; `None` if there is no reason to watch.
    pub(crate) watched: Option<Watched>,
    is_overdue: bool,
}

#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Watched {
    index: LogIndex,
    pub(crate) since: Millis,
}

impl Wait {
    /// Whether it has lasted too long, and the entries up to `reached` do not end it.
    pub(crate) fn is_overdue_at(self, reached: LogIndex) -> bool {
        self.is_overdue && self.watched.is_some_and(|watched| reached < watched.index)
    }

    /// The wait after the entries up to `reached` are stored. It goes on with the `newest` one.
    fn after(self, reached: LogIndex, newest: Watched, limit_ms: u64) -> Self {
        let watched = self.watched.filter(|watched| reached < watched.index).unwrap_or(newest);
        Self { watched: Some(watched), is_overdue: newest.since.since(watched.since) >= limit_ms }
    }
}

impl Node {
    // ---- Every member

    /// Sets how well the state machine keeps up. A member without committed entries to apply must be
    /// [`Fitness::Fit`], or it may never get any. Does nothing with [`Replication::OnHeartbeat`], where
    /// each answer belongs to a request.
    pub fn set_fitness(&mut self, fitness: Fitness) {
        if fitness == self.fitness || self.config.replication == Replication::OnHeartbeat {
            return;
        }
        self.fitness = fitness;
        if let RoleState::Follower { leader: Some((leader, _)) } = self.role {
            self.report_fitness(leader);
        }
    }

    /// As it was set last.
    #[inline]
    pub fn fitness(&self) -> Fitness {
        self.fitness
    }

    pub(crate) fn report_fitness(&mut self, leader: NodeId) {
        self.send(leader, self.fitness.report());
    }

    /// Lets fit voters campaign first, once for each lost leader. Returns whether this member waits.
    pub(crate) fn delay_candidacy(&mut self) -> bool {
        let is_alone = self.log.configuration().is_sole_voter(self.config.id);
        if self.fitness == Fitness::Fit || self.has_delayed_candidacy || is_alone {
            return false;
        }
        self.has_delayed_candidacy = true;
        let mut delay_ms = self.config.election_timeout.minimum_ms();
        if self.fails_over_fast() {
            delay_ms = delay_ms.min(self.config.fast_failover_ms.saturating_mul(DELAY_FAILOVERS));
            self.doubt_leader();
        }
        // It votes meanwhile.
        self.forget_leader();
        self.election_due = self.now.after(delay_ms);
        true
    }

    // ---- Leaders

    /// Whether this member leads, and the peer has caught up and has been fit for some time.
    pub fn is_fit_to_lead(&self, peer: NodeId) -> bool {
        let steady_ms =
            self.config.election_timeout.minimum_ms().saturating_mul(STEADY_TIMEOUTS_MIN);
        let is_steady = |progress: &Progress| {
            progress.fitness == Fitness::Fit
                && progress.unfit_at.is_none_or(|at| self.now.since(at) >= steady_ms)
        };
        self.role.progress(peer).is_some_and(is_steady) && self.has_caught_up(peer)
    }

    /// Whether this member leads, and cannot commit in time unless it hurries to bring this voter up
    /// to date. A host then sends the voter's snapshot without a limit on its rate.
    pub fn quorum_needs(&self, peer: NodeId) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let is_reliable = self.reported(leader, true, |progress| self.is_reliable(progress));
        let configuration = self.log.configuration();
        configuration.is_voter(peer)
            && (leader.unaided.is_overdue || !is_quorum(configuration, is_reliable))
    }

    /// Whether the follower answers, and gets new entries without a delay.
    pub(crate) fn is_reliable(&self, progress: &Progress) -> bool {
        let silence_ms_max =
            self.config.heartbeat_interval_ms.saturating_mul(SILENT_HEARTBEATS_MAX);
        matches!(progress.state, State::Replicate(_))
            && !self.holds_back(progress)
            && self.now.since(progress.heard_at) <= silence_ms_max
    }

    fn holds_back(&self, progress: &Progress) -> bool {
        !progress.fitness.takes_all_entries() || self.limits_rate(progress)
    }

    pub(crate) fn limits_rate(&self, progress: &Progress) -> bool {
        progress.is_paced() && self.config.catch_up_bytes_per_second_max != u64::MAX
    }

    /// Whether the peer gets neither entries nor a snapshot now, because of its backlog.
    pub(crate) fn spares(&self, peer: NodeId, progress: &Progress) -> bool {
        let is_successor = || match &self.role {
            RoleState::Leader(leader) => leader.transfer.as_ref().is_some_and(|it| it.to == peer),
            _ => false,
        };
        match progress.fitness {
            Fitness::Fit | Fitness::Behind => false,
            Fitness::Lagging => !self.quorum_needs(peer) && !is_successor(),
            Fitness::Full => true,
        }
    }

    pub(crate) fn handle_fitness_report(&mut self, from: NodeId, fitness: Fitness) {
        let Some(progress) = self.role.progress_mut(from) else { return };
        let earlier = core::mem::replace(&mut progress.fitness, fitness);
        progress.was_spared |= !earlier.takes_all_entries() || !fitness.takes_all_entries();
        if fitness != Fitness::Fit {
            progress.unfit_at = Some(self.now);
        }
        // A full follower has dropped the requests that were under way.
        if earlier == Fitness::Full && fitness != Fitness::Full {
            match &progress.state {
                State::Probe { .. } => progress.become_probe(progress.next),
                State::Replicate(window) if window.is_empty() => {}
                State::Replicate(_) => progress.become_probe(progress.matched.next()),
                State::Snapshot { .. } => {}
            }
        }
    }

    /// A follower that answers heartbeats without a report is fit: it has restarted, or its last report
    /// was lost. But this answer's report may be lost too, so the leader waits an election timeout.
    pub(crate) fn expire_fitness_report(&mut self, from: NodeId) {
        let valid_ms = self.config.election_timeout.minimum_ms();
        if let Some(progress) = self.role.progress(from)
            && progress.fitness != Fitness::Fit
            && progress.unfit_at.is_some_and(|at| self.now.since(at) >= valid_ms)
        {
            self.handle_fitness_report(from, Fitness::Fit);
        }
    }

    /// Finds out whether entries wait for followers that are held back. Called with every heartbeat.
    pub(crate) fn watch_waits(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let newest = Watched { index: self.log.last(), since: self.now };
        let timeout_ms = self.config.election_timeout.minimum_ms();
        let (mut unaided, mut throttled) = (Wait::default(), Wait::default());
        if leader.progress.values().any(|progress| self.holds_back(progress)) {
            unaided = leader.unaided.after(self.stored_unaided(leader), newest, timeout_ms / 2);
        }
        let is_full_and_needed = |(&peer, progress): (&NodeId, &Progress)| {
            progress.fitness == Fitness::Full && self.quorum_needs(peer)
        };
        if leader.progress.iter().any(is_full_and_needed) {
            throttled = leader.throttled.after(self.log.commit(), newest, timeout_ms);
        }
        if let RoleState::Leader(leader) = &mut self.role {
            (leader.unaided, leader.throttled) = (unaided, throttled);
        }
    }

    /// What a quorum has stored without the followers that are held back.
    fn stored_unaided(&self, leader: &Leader) -> LogIndex {
        let matched = self.reported(leader, self.durable_index(), |progress| {
            if self.holds_back(progress) { LogIndex(0) } else { progress.matched }
        });
        reached_by_quorum(self.log.configuration(), matched).unwrap_or_default()
    }
}
