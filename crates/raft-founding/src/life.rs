//! Leads a member from the start of its process until it runs. The store, the library and the
//! simulator all follow this one sequence.
//!
//! Take m1, m2 and m3, whose settings list all three as founders. m1 starts with an empty directory.
//! This may be its first start. Or it has acknowledged writes together with m2, and has lost its disk
//! since. If it then founded the cluster again with m3, clients would read an empty store. Nothing on
//! its machine tells the two cases apart, so it must ask before it writes anything:
//!
//! ```text
//!   SetDataAside <--> Inspect ------------------- it has a log -------------------.
//!                        |                                                        |
//!                        |-- the only founder --> Listen --------.                v
//!                        |                                       |--> Found --> Open --> Run
//!                        |-- one of several ----> Survey --------'              ^  |      ^
//!                        |                          |  `<--> AwaitFounders      |  |      |
//!                        |                          v                           |  |-> Refresh
//!                        `-- no founder ---------> Seek ------------> Join -----'  |
//!                                                  ^  `<--> Retry                  |
//!                                                  `---- its log lists no members -'
//! ```
//!
//! The host does each [`Action`], and reports the result as an [`Event`]. The sequence ends with
//! [`Action::Run`] or [`Action::Refuse`]. Only `SetDataAside`, `Found` and `Join` change the directory,
//! so after a crash at any step, a new [`Life`] finds its way from what is on the disk.

use crate::first_start::{Founders, Step, Survey};

/// Milliseconds between two rounds of questions.
pub const PAUSE_MS: u64 = 100;
/// Milliseconds after which members that all wait to join give up.
const ALL_JOIN_MS_MAX: u64 = 6000;

/// What a member's settings say about its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    pub part: Part,
    pub joins: Joins,
    /// How long it seeks its place in a running cluster. Founders wait without a limit.
    pub seeking_ms_max: u64,
    /// Whether a member with data asks for a later member list.
    pub refreshes: bool,
}

/// What a member without data is meant to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The only founder.
    LoneFounder,
    /// One of several founders.
    Founder(Founders),
    /// A member of a cluster that runs.
    Joiner,
}

/// Which running cluster a founder joins by itself, instead of founding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Joins {
    /// Only its own, if that was restored without it.
    Restored,
    /// Also its own after the loss of its disk.
    Own,
    /// Any that its peers belong to. The library's settings do not tell a founder from an added member,
    /// so such a member also waits out what is a mistake in the store's flags.
    Any,
}

/// What the host does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Look at the directory: [`Event::Inspected`].
    Inspect,
    /// Move log and state away, and keep them.
    SetDataAside,
    /// Wait [`LOOKING_MS`](crate::first_start::LOOKING_MS) for a peer's call: [`Event::Called`].
    Listen,
    /// Ask the founders, and the members in their answers: [`Event::Surveyed`].
    Survey,
    /// Report the silent peers, and pause.
    AwaitFounders,
    /// Ask the peers for this member's record: [`Event::Sought`].
    Seek,
    /// Report the obstacle, and pause.
    Retry(Obstacle),
    /// Create the log of a founder.
    Found,
    /// Create an empty log, with the IDs from the record.
    Join,
    /// Open log and state: [`Event::Opened`].
    Open,
    /// Ask once for a later member list. All members in the log may have been replaced.
    Refresh,
    /// Start the member's threads.
    Run,
    /// Fail with this obstacle.
    Refuse(Obstacle),
}

/// The result of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// It has no further result.
    Done,
    Inspected(Directory),
    /// A running member expects one of its cluster at this address.
    Called,
    /// `None` if equally many members of two clusters have answered.
    Surveyed(Option<Round>),
    Sought(Listing),
    Opened {
        /// False until the log has reached the entry that added the member, unless the host has kept
        /// a list of its own.
        knows_members: bool,
    },
}

/// What a data directory holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Directory {
    Empty,
    Log,
    /// The data of a second cluster that has given way to the first.
    Superseded {
        /// Whether only an operator may give it up, as if it may hold a client's write.
        needs_choice: bool,
    },
    /// Only the addresses of a cluster that the member must join.
    Referral,
}

/// The answers to one survey.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Round {
    pub survey: Survey,
    /// Whether a peer runs a release that cannot be asked. It may know that this member has run.
    pub has_old_peer: bool,
    /// Whether the latest member list is from a cluster that has had a leader.
    pub has_had_leader: bool,
}

/// What the peers say about a member that seeks its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// The latest list has it, with the ID in its log if it has one.
    Listed,
    Unlisted,
    TwoClusters,
    /// There was no peer to ask, or all belong to other clusters than its log.
    NoPeers,
    /// No peer has sent a list, and one runs an old release.
    OldPeer,
    /// No peer has sent a list. Some have no data either, and none seems to be opening its data.
    OthersSeek,
    /// No peer has sent a list.
    Silence,
}

/// Why a member does not start, or not yet. Each host has its own words for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// An operator must choose between its data and the first cluster.
    SecondCluster,
    /// A running cluster expects a member here, and the settings name no peer.
    Expected,
    /// Equally many members of two clusters answer.
    TwoClusters,
    /// A peer founds a cluster with another list of founders.
    OtherFounders,
    OldPeer,
    /// It has run before, and may not return by itself.
    DataLost,
    /// It was added to a running cluster, but its settings make it a founder.
    Added,
    /// It was removed, and its settings still make it a founder.
    Removed,
    /// The running cluster does not list it.
    Unlisted,
    NoPeers,
    /// The peers that answer wait to join too.
    AllJoin,
    NoAnswer,
}

/// One start of a member.
///
/// - A member with a log never creates another.
/// - A member that was referred to a cluster, or has begun to seek one, never founds.
#[derive(Clone, Copy, Debug)]
pub struct Life {
    settings: Settings,
    action: Action,
    log: Log,
    may_found: bool,
    has_set_aside: bool,
    seeking_since_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Log {
    Missing,
    /// This start has created it.
    New,
    Old,
}

impl Life {
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            action: Action::Inspect,
            log: Log::Missing,
            may_found: settings.part != Part::Joiner,
            has_set_aside: false,
            seeking_since_ms: None,
        }
    }

    /// The action whose result it awaits.
    pub fn action(&self) -> Action {
        self.action
    }

    /// Takes the result of the current action, and chooses the next.
    ///
    /// # Panics
    /// The event is no result of that action.
    pub fn handle(&mut self, event: Event, now_ms: u64) {
        self.action = match (self.action, event) {
            (Action::Inspect, Event::Inspected(directory)) => self.after_inspection(directory),
            (Action::SetDataAside, Event::Done) => Action::Inspect,
            // A lone founder has no peer to ask. But if its cluster has grown, the others call it.
            (Action::Listen, Event::Called) => Action::Refuse(Obstacle::Expected),
            (Action::Listen, Event::Done) => Action::Found,
            (Action::Survey, Event::Surveyed(round)) => self.after_survey(round),
            (Action::AwaitFounders, Event::Done) => Action::Survey,
            (Action::Seek, Event::Sought(listing)) => self.after_search(listing, now_ms),
            (Action::Retry(_), Event::Done) => Action::Seek,
            (Action::Found | Action::Join, Event::Done) => {
                self.log = Log::New;
                Action::Open
            }
            (Action::Open, Event::Opened { knows_members }) => self.after_opening(knows_members),
            (Action::Refresh, Event::Done) => Action::Run,
            (action, event) => panic!("{event:?} is no result of {action:?}"),
        };
        if self.action == Action::Seek {
            self.may_found = false;
            self.seeking_since_ms.get_or_insert(now_ms);
        }
        if matches!(self.action, Action::Found | Action::Join) {
            assert_eq!(self.log, Log::Missing, "a second log would forget the member's promises");
        }
        if self.action == Action::Found {
            assert!(self.may_found, "a member that knows of a cluster would found a second one");
        }
    }

    fn after_inspection(&mut self, directory: Directory) -> Action {
        match (directory, self.settings.part) {
            (Directory::Log, _) => {
                self.log = Log::Old;
                Action::Open
            }
            // The member has acknowledged no write, so it loses nothing by joining the first cluster.
            (Directory::Superseded { needs_choice: false }, _) if !self.has_set_aside => {
                (self.has_set_aside, self.may_found) = (true, false);
                Action::SetDataAside
            }
            (Directory::Superseded { .. }, _) => Action::Refuse(Obstacle::SecondCluster),
            (Directory::Empty, Part::LoneFounder) if self.may_found => Action::Listen,
            (Directory::Empty, Part::Founder(_)) if self.may_found => Action::Survey,
            (Directory::Empty | Directory::Referral, _) => Action::Seek,
        }
    }

    fn after_survey(&self, round: Option<Round>) -> Action {
        let Settings { part: Part::Founder(needed), joins, .. } = self.settings else {
            unreachable!("only one of several founders surveys");
        };
        let Some(Round { survey, has_old_peer, has_had_leader }) = round else {
            return match joins {
                Joins::Any => Action::Seek,
                Joins::Restored | Joins::Own => Action::Refuse(Obstacle::TwoClusters),
            };
        };
        let step = survey.decide(needed);
        if joins == Joins::Any && survey.listing.is_some_and(|listing| !listing.is_own_cluster) {
            // Without a leader, that cluster can never add this member.
            return match has_had_leader || step == Step::DataLost {
                true => Action::Seek,
                false => Action::Refuse(Obstacle::OtherFounders),
            };
        }
        // An old peer never answers, and must not pass for a member that is down.
        if has_old_peer && (survey.listing.is_none() || step == Step::Wait) {
            return Action::Refuse(Obstacle::OldPeer);
        }
        match (step, joins) {
            (Step::Found, _) => Action::Found,
            (Step::Wait, _) => Action::AwaitFounders,
            (Step::JoinRestored, _) | (Step::DataLost, Joins::Own) | (_, Joins::Any) => {
                Action::Seek
            }
            (Step::DataLost, _) => Action::Refuse(Obstacle::DataLost),
            (Step::Added, _) => Action::Refuse(Obstacle::Added),
            (Step::Removed, _) => Action::Refuse(Obstacle::Removed),
        }
    }

    fn after_search(&self, listing: Listing, now_ms: u64) -> Action {
        let waited_ms = now_ms - self.seeking_since_ms.expect("the search has begun");
        let (has_log, is_patient) = (self.log != Log::Missing, self.settings.joins == Joins::Any);
        let (obstacle, is_final) = match listing {
            Listing::Listed if has_log => return Action::Run,
            Listing::Listed => return Action::Join,
            // A member that is added again gets a new ID, which its log cannot have.
            Listing::Unlisted => (Obstacle::Unlisted, has_log),
            Listing::TwoClusters => (Obstacle::TwoClusters, !is_patient),
            Listing::NoPeers => (Obstacle::NoPeers, !is_patient),
            // Its upgraded program may still be starting.
            Listing::OldPeer => (Obstacle::OldPeer, false),
            Listing::OthersSeek if !is_patient && waited_ms >= ALL_JOIN_MS_MAX => {
                (Obstacle::AllJoin, true)
            }
            Listing::OthersSeek | Listing::Silence => (Obstacle::NoAnswer, false),
        };
        match is_final || waited_ms >= self.settings.seeking_ms_max {
            true => Action::Refuse(obstacle),
            false => Action::Retry(obstacle),
        }
    }

    fn after_opening(&self, knows_members: bool) -> Action {
        match self.log {
            Log::Missing => unreachable!("only a log is opened"),
            // Its list is a moment old.
            Log::New => Action::Run,
            Log::Old if !knows_members => Action::Seek,
            Log::Old if self.settings.refreshes => Action::Refresh,
            Log::Old => Action::Run,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::first_start::{MemberStatus, Record};

    const FOUNDER: Settings = Settings {
        part: Part::Founder(Founders::All),
        joins: Joins::Own,
        seeking_ms_max: 30_000,
        refreshes: false,
    };
    const EMPTY: Event = Event::Inspected(Directory::Empty);

    /// The action after each event. The events are four seconds apart.
    fn actions(settings: Settings, events: &[Event]) -> Vec<Action> {
        let mut life = Life::new(settings);
        Vec::from_iter(events.iter().zip(0..).map(|(&event, count)| {
            life.handle(event, count * 4000);
            life.action()
        }))
    }

    fn surveyed(record: Option<Record>, silent: usize) -> Event {
        let listing =
            record.map(|record| MemberStatus { is_own_cluster: true, is_restored: false, record });
        let survey = Survey { listing, silent };
        Event::Surveyed(Some(Round { survey, has_old_peer: false, has_had_leader: true }))
    }

    #[test]
    fn a_founder_writes_nothing_until_all_have_answered() {
        use Action::{AwaitFounders, Found, Open, Run, Survey};
        let opened = Event::Opened { knows_members: true };
        let events =
            [EMPTY, surveyed(None, 1), Event::Done, surveyed(None, 0), Event::Done, opened];
        assert_eq!(actions(FOUNDER, &events), [Survey, AwaitFounders, Survey, Found, Open, Run]);
    }

    #[test]
    fn settings_decide_which_running_cluster_a_founder_joins() {
        use Action::{Refuse, Seek};
        let [lost, added, removed] =
            [Obstacle::DataLost, Obstacle::Added, Obstacle::Removed].map(Refuse);
        for (record, expected) in [
            (Record::HasRun, [lost, Seek, Seek]),
            (Record::Added, [added, added, Seek]),
            (Record::Missing, [removed, removed, Seek]),
        ] {
            let events = [EMPTY, surveyed(Some(record), 1)];
            let next = |joins| actions(Settings { joins, ..FOUNDER }, &events)[1];
            assert_eq!([Joins::Restored, Joins::Own, Joins::Any].map(next), expected, "{record:?}");
        }
    }

    #[test]
    fn a_member_that_has_given_way_never_founds() {
        let superseded = |needs_choice| Event::Inspected(Directory::Superseded { needs_choice });
        let (lone, refusal) = (
            Settings { part: Part::LoneFounder, ..FOUNDER },
            Action::Refuse(Obstacle::SecondCluster),
        );
        assert_eq!(actions(lone, &[superseded(true)]), [refusal]);
        assert_eq!(actions(lone, &[Event::Inspected(Directory::Referral)]), [Action::Seek]);
        for (left, last) in [(EMPTY, Action::Seek), (superseded(false), refusal)] {
            let expected = [Action::SetDataAside, Action::Inspect, last];
            assert_eq!(actions(lone, &[superseded(false), Event::Done, left]), expected);
        }
    }

    #[test]
    fn a_search_ends_in_time() {
        let last = |joins, listing| {
            let settings =
                Settings { part: Part::Joiner, joins, seeking_ms_max: 10_000, ..FOUNDER };
            let found = actions(
                settings,
                &[EMPTY, Event::Sought(listing), Event::Done, Event::Sought(listing)],
            );
            assert!(matches!(found[1], Action::Retry(_)), "{listing:?}");
            found[3]
        };
        assert_eq!(last(Joins::Own, Listing::Unlisted), Action::Refuse(Obstacle::Unlisted));
        assert_eq!(last(Joins::Own, Listing::OthersSeek), Action::Refuse(Obstacle::AllJoin));
        assert_eq!(last(Joins::Any, Listing::OthersSeek), Action::Refuse(Obstacle::NoAnswer));
    }

    #[test]
    fn a_member_with_a_log_seeks_only_its_peers() {
        let (log, opened) =
            (Event::Inspected(Directory::Log), Event::Opened { knows_members: false });
        for (listing, last) in [
            (Listing::Listed, Action::Run),
            (Listing::Unlisted, Action::Refuse(Obstacle::Unlisted)),
        ] {
            let found = actions(FOUNDER, &[log, opened, Event::Sought(listing)]);
            assert_eq!(found, [Action::Open, Action::Seek, last]);
        }
    }
}
