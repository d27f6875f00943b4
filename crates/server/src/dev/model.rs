//! What the supervisor wants of a cluster, and what its members have reported.

use std::collections::VecDeque;

use quorate_console::now_ms;
use serde::Serialize;

use super::protocol::{Kind, Link, Report, Rules, Timers, Update};

const FLIGHTS_MAX: usize = 256;
const PERIODS_MAX: usize = 240;
const NOTES_MAX: usize = 30;
/// The time of every message in slow motion, and timers that suit it.
const SLOW_MOTION: Pace = Pace { delay_ms: 600, heartbeat_ms: 1500, election_ms: 4000 };
const FULL_SPEED: Pace = Pace { delay_ms: 0, heartbeat_ms: 200, election_ms: 1000 };

struct Pace {
    delay_ms: u64,
    heartbeat_ms: u64,
    election_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) members: Vec<MemberModel>,
    /// `None` for the development cluster.
    pub(super) staging: Option<Staging>,
    /// Whether all members have been ready, and clients can find them.
    pub(super) has_started: bool,
    /// The number of open pages.
    pub(super) watchers: usize,
    /// The latest messages, and the number of all.
    pub(super) flights: VecDeque<Flight>,
    pub(super) flight_count: usize,
    pub(super) periods: VecDeque<Period>,
    pub(super) notes: VecDeque<Note>,
}

/// The settings of a story's cluster.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Staging {
    pub(super) is_slow_motion: bool,
    pub(super) has_election_timers: bool,
    /// Messages between the sides of a partition wait for its end, instead of being lost.
    pub(super) holds_messages: bool,
    /// The index and term of the entry that the story follows.
    pub(super) marked: Option<(u64, u64)>,
    /// Messages carry no entries after this index.
    pub(super) entries_through: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct MemberModel {
    pub(super) name: String,
    pub(super) client_url: String,
    pub(super) wanted: Wanted,
    /// Messages reach only the members on the same side.
    pub(super) side: usize,
    pub(super) delay_ms: u64,
    pub(super) campaigns: u64,
    pub(super) has_process: bool,
    pub(super) is_ready: bool,
    /// Whether `report` is from the current process.
    pub(super) is_reporting: bool,
    pub(super) report: Option<Report>,
}

/// What should happen to the process of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Wanted {
    #[default]
    Running,
    Paused,
    Stopped,
}

/// A message. Members are given by their position.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Flight {
    from: usize,
    to: usize,
    pub(super) kind: Kind,
    term: u64,
    delay_ms: u64,
    is_lost: bool,
}

/// A member has this role and term until its next period.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Period {
    at_ms: u64,
    member: usize,
    role: String,
    term: u64,
}

/// An event in words.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Note {
    at_ms: u64,
    text: String,
}

impl Note {
    pub(super) fn new(text: String) -> Self {
        Self { at_ms: now_ms(), text }
    }
}

impl MemberModel {
    /// Its report, unless it is stopped or paused.
    pub(super) fn live(&self) -> Option<&Report> {
        self.report.as_ref().filter(|_| self.is_reporting && self.wanted == Wanted::Running)
    }

    /// Its role in Raft, or why it has none.
    pub(super) fn role(&self) -> &str {
        match (self.live(), self.wanted) {
            (Some(report), _) => &report.role,
            (None, Wanted::Running) => "starting",
            (None, Wanted::Paused) => "paused",
            (None, Wanted::Stopped) => "stopped",
        }
    }
}

impl Model {
    pub(super) fn rules(&self, member: usize) -> Rules {
        let (own, staging) = (&self.members[member], self.staging.unwrap_or_default());
        let pace = if staging.is_slow_motion { SLOW_MOTION } else { FULL_SPEED };
        let link = |peer: &MemberModel| match (peer.side == own.side, staging.holds_messages) {
            (true, _) => {
                Link::Open { delay_ms: pace.delay_ms.max(own.delay_ms).max(peer.delay_ms) }
            }
            (false, true) => Link::Held,
            (false, false) => Link::Cut,
        };
        let links = self.members.iter().filter_map(|it| Some((it.report.as_ref()?.id, link(it))));
        Rules {
            links: links.collect(),
            entries_through: staging.entries_through,
            timers: self.staging.map(|staging| Timers {
                heartbeat_ms: pace.heartbeat_ms,
                election_ms: staging.has_election_timers.then_some(pace.election_ms),
            }),
            campaigns: own.campaigns,
            is_watched: self.watchers > 0 || self.staging.is_some(),
        }
    }

    /// Whether all running members follow the current rules.
    pub(super) fn rules_are_in_force(&self) -> bool {
        (0..self.members.len()).all(|member| {
            self.members[member].live().is_none_or(|report| report.rules == self.rules(member))
        })
    }

    /// The running leader with the highest term.
    pub(super) fn leader(&self) -> Option<usize> {
        let live = self.members.iter().enumerate().filter_map(|(at, it)| Some((at, it.live()?)));
        live.filter(|(_, it)| it.is_leader()).max_by_key(|(_, it)| it.term).map(|(at, _)| at)
    }

    pub(super) fn position_of(&self, id: u64) -> Option<usize> {
        self.members.iter().position(|it| it.report.as_ref().is_some_and(|it| it.id == id))
    }

    pub(super) fn receive(&mut self, from: usize, Update { report, sent }: Update) {
        let member = &mut self.members[from];
        let has_led = |it: &Report| it.is_leader() && it.term == report.term;
        let is_elected = report.is_leader() && !member.report.as_ref().is_some_and(has_led);
        let text = format!("{} leads term {}", member.name, report.term);
        (member.report, member.is_reporting) = (Some(report), true);
        if is_elected {
            self.note(text);
        }
        for sent in sent {
            let Some(to) = self.position_of(sent.to) else { continue };
            let (kind, term, delay_ms) = (sent.kind, sent.term, sent.delay_ms);
            let is_lost = sent.is_lost || !self.members[to].has_process;
            push(
                &mut self.flights,
                Flight { from, to, kind, term, delay_ms, is_lost },
                FLIGHTS_MAX,
            );
            self.flight_count += 1;
        }
    }

    pub(super) fn note(&mut self, text: String) {
        push(&mut self.notes, Note::new(text), NOTES_MAX);
    }

    /// Begins a period for each member whose role or term has changed.
    pub(super) fn update_periods(&mut self) {
        for (member, model) in self.members.iter().enumerate() {
            let (role, term) = (model.role(), model.report.as_ref().map_or(0, |it| it.term));
            let latest = self.periods.iter().rfind(|period| period.member == member);
            if latest.is_none_or(|period| period.role != role || period.term != term) {
                let period = Period { at_ms: now_ms(), member, role: role.to_owned(), term };
                push(&mut self.periods, period, PERIODS_MAX);
            }
        }
    }
}

pub(super) fn push<T>(queue: &mut VecDeque<T>, item: T, length_max: usize) {
    if queue.len() >= length_max {
        queue.pop_front();
    }
    queue.push_back(item);
}
