//! Starts machines. The shipped [`Life`] chooses each step, and this module does it on simulated disks
//! and links.

use std::collections::BTreeSet;

use quorate_raft::Configuration;
use quorate_raft_founding::first_start::{LOOKING_MS, MemberStatus, Record, Survey};
use quorate_raft_founding::history::History;
use quorate_raft_founding::life::{
    Action, Directory, Event, Life, Listing, Obstacle, PAUSE_MS, Part, Round, Settings,
};

use super::machine::{Data, Member, REBORN, State, disk, recorded};
use super::{World, id_of, place_of};
use crate::instant_log::InstantLog;

/// After so long, a member that finds no place exits, and its supervisor starts it again.
const SEEKING_MS_MAX: u64 = 10_000;

/// A process whose member does not run yet.
pub(super) struct Starting {
    life: Life,
    part: Part,
    /// When the current action began.
    since_ms: u64,
    pub(super) was_called: bool,
    pub(super) data: Option<Box<Data>>,
    /// The latest list in which it has found itself.
    listed: Option<Configuration>,
}

pub(super) fn advance(world: &mut World, place: usize) {
    if let State::Down { until_ms, data } = &mut world.machines[place].state
        && *until_ms <= world.run.now_ms
    {
        let part = match world.founders {
            founders if place >= founders => Part::Joiner,
            1 => Part::LoneFounder,
            _ => Part::Founder(world.needed),
        };
        let data = data.take();
        world.machines[place].state = begin(world, part, data);
    }
    while matches!(&world.machines[place].state, State::Starting(it) if it.is_due(world.run.now_ms))
    {
        let state = std::mem::replace(&mut world.machines[place].state, State::Stopped);
        let State::Starting(starting) = state else { unreachable!("it was just matched") };
        world.machines[place].state = starting.step(world, place);
    }
}

fn begin(world: &World, part: Part, data: Option<Box<Data>>) -> State {
    let settings =
        Settings { part, joins: world.joins, seeking_ms_max: SEEKING_MS_MAX, refreshes: false };
    let (life, since_ms) = (Life::new(settings), world.run.now_ms);
    State::Starting(Box::new(Starting {
        life,
        part,
        since_ms,
        was_called: false,
        data,
        listed: None,
    }))
}

impl Starting {
    /// Only waiting for peers takes time.
    fn is_due(&self, now_ms: u64) -> bool {
        let takes_ms = match self.life.action() {
            Action::Listen | Action::Survey => LOOKING_MS,
            Action::AwaitFounders | Action::Retry(_) => PAUSE_MS,
            _ => 0,
        };
        now_ms >= self.since_ms + takes_ms
    }

    /// Does the current action, and returns the machine's next state.
    fn step(mut self: Box<Self>, world: &mut World, place: usize) -> State {
        let (id, now_ms, mut event) = (id_of(place), world.run.now_ms, Event::Done);
        match self.life.action() {
            Action::Inspect => event = Event::Inspected(self.inspect(world, place)),
            Action::SetDataAside => {
                self.data = None;
                world.run.note("a member without writes sets its data aside", id);
            }
            Action::Listen if self.was_called => event = Event::Called,
            Action::Survey => event = Event::Surveyed(Some(survey(world, place))),
            Action::AwaitFounders => world.run.note("a founder waits", id),
            Action::Seek => event = Event::Sought(self.seek(world, place)),
            Action::Listen | Action::Retry(_) | Action::Refresh => {}
            Action::Found => {
                let first = Configuration::of_voters((0..world.founders).map(id_of));
                world.run.note("a founder creates its log", id);
                self.data = Some(create(world, place, first.clone(), first));
            }
            Action::Join => {
                let list = self.listed.take().expect("it has found itself");
                world.run.note("a member joins", id);
                self.data = Some(create(world, place, Configuration::default(), list));
            }
            Action::Open => event = Event::Opened { knows_members: true },
            Action::Run => {
                let (data, boot) = (self.data.expect("it was opened"), world.run.serial());
                let member = Member::start(data, boot, world.run.rng.number(), now_ms);
                return State::Running(Box::new(member));
            }
            Action::Refuse(Obstacle::SecondCluster) => {
                world.run.note("a member with writes stays stopped", id);
                return State::Stopped;
            }
            // The operator follows the error's advice, and names the peers.
            Action::Refuse(Obstacle::Expected) => return begin(world, Part::Joiner, self.data),
            Action::Refuse(_) => return begin(world, self.part, self.data),
        }
        self.life.handle(event, now_ms);
        self.since_ms = now_ms;
        State::Starting(self)
    }

    fn inspect(&self, world: &World, place: usize) -> Directory {
        match (&self.data, world.machines[place].superseded_by.is_empty()) {
            (None, true) => Directory::Empty,
            (None, false) => Directory::Referral,
            (Some(_), true) => Directory::Log,
            (Some(data), false) => Directory::Superseded { needs_choice: data.holds_writes() },
        }
    }

    fn seek(&mut self, world: &World, place: usize) -> Listing {
        let peers = match (&world.machines[place].superseded_by[..], self.part) {
            ([], Part::Joiner) => Vec::from_iter(0..world.machines.len()),
            ([], _) => Vec::from_iter(0..world.founders),
            (referred, _) => referred.to_vec(),
        };
        self.listed = ask(world, place, peers).latest;
        if self.listed.is_some() { Listing::Listed } else { Listing::Silence }
    }
}

struct Answers {
    /// The latest list that has the member, with the disks that its cluster knows.
    latest: Option<Configuration>,
    silent: usize,
}

/// Asks these machines, and the members in their answers.
fn ask(world: &World, place: usize, mut next: Vec<usize>) -> Answers {
    let mut asked = BTreeSet::from([place]);
    let mut answered = Vec::new();
    let mut silent = 0;
    while let Some(peer) = next.pop() {
        match &world.machines[peer].state {
            _ if !asked.insert(peer) => {}
            State::Starting(other) if other.data.is_none() && world.reaches(place, peer) => {}
            State::Running(member) if world.reaches(place, peer) => {
                next.extend(member.members().members.keys().map(|&id| place_of(id)));
                answered.push(member);
            }
            _ => silent += 1,
        }
    }
    answered.retain(|member| member.members().members.contains_key(&id_of(place)));
    let latest = answered.iter().max_by_key(|member| member.members().version).map(|best| {
        let mut list = best.members().clone();
        for (&id, record) in &mut list.members {
            let agreeing =
                answered.iter().filter(|other| !other.data.history.contradicts(&best.data.history));
            let mut disks = [best].into_iter().chain(agreeing).map(|member| member.disk_of(id));
            record.incarnation = disks.find(|&number| number != 0).unwrap_or(0);
        }
        list
    });
    Answers { latest, silent }
}

fn survey(world: &World, place: usize) -> Round {
    let Answers { latest, silent } = ask(world, place, Vec::from_iter(0..world.founders));
    let has_had_leader = latest.as_ref().is_some_and(|list| list.version > 0);
    let listing = latest.map(|list| {
        let has_run = list.members[&id_of(place)].incarnation != 0;
        let record = if has_run { Record::HasRun } else { Record::Founder };
        MemberStatus { is_own_cluster: true, is_restored: false, record }
    });
    Round { survey: Survey { listing, silent }, has_old_peer: false, has_had_leader }
}

fn create(
    world: &mut World,
    place: usize,
    first: Configuration,
    joined: Configuration,
) -> Box<Data> {
    let id = id_of(place);
    let has_run = joined.members[&id].incarnation != 0;
    let number = world.run.serial() + if has_run { REBORN } else { 0 };
    world.machines[place].superseded_by.clear();
    let addresses =
        world.machines.iter().enumerate().map(|(place, machine)| (id_of(place), machine.address));
    Box::new(Data {
        id,
        number,
        history: History::initial(id, disk(number), |id| joined.is_voter(id), &recorded(&joined)),
        log: InstantLog { first, ..InstantLog::default() },
        joined,
        addresses: addresses.collect(),
        causes: (place < world.founders && !has_run).then_some((id, number)).into_iter().collect(),
    })
}
