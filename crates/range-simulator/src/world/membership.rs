//! Does for each node what its driver does about the roster, and lets nodes come and go.

use std::mem;
use std::sync::Arc;

use quorate_range_cluster::Input;
use quorate_range_cluster::founding::{
    Answer, Driver as _, Opening, Refusal, Seat, Sponsor, Stage, Standing,
};
use quorate_range_placement::{Applicant, NodeNumber, Release, Roster};

use super::machine::Machine;
use super::newcomer::{Call, Newcomer, Profile, waiting};
use super::{Crash, MS, Micros, World, position};
use crate::checks::Checked;
use crate::clients::Client;

/// The time between two rounds. A crash within it loses the latest roster.
pub(super) const UPKEEP: Micros = 47 * MS;
/// The time that a node goes on after a recovery, before it opens its data again.
const REOPEN: Micros = 300 * MS;
/// In how many of a thousand rounds an empty node crashes. It then gets the present `--join`.
const JOINER_CRASHES: u64 = 30;

impl World {
    /// Starts an empty node. It is one of [`Self::nodes`] once the cluster has admitted it.
    pub(crate) fn add_node(&mut self, zone: &str) {
        let address = format!("joiner-{}:1", self.rng.number());
        self.apply_for(address, zone.to_owned());
    }

    /// Stops a node for good.
    pub(crate) fn destroy(&mut self, node: NodeNumber) {
        self.crash(node, Crash::PowerFailure, 0);
        self.journal.note(format_args!("n{node} is gone"));
        self.machines[position(node)].is_gone = true;
    }

    /// Destroys a node's data, and starts an empty node at its address.
    pub(crate) fn wipe(&mut self, node: NodeNumber) {
        self.destroy(node);
        let roster = Arc::clone(&self.machines[position(node)].roster);
        let record = roster.node(node).expect("a stored roster names its node");
        self.apply_for(record.address.clone(), record.zone.clone());
    }

    /// Starts a node that was thought to be destroyed.
    pub(crate) fn revive(&mut self, node: NodeNumber) -> Checked {
        self.machines[position(node)].is_gone = false;
        self.start(node)
    }

    pub(crate) fn joining(&self) -> usize {
        self.joiners.len()
    }

    /// The latest roster that a remaining node has stored.
    pub(crate) fn roster(&self) -> Arc<Roster> {
        let stored = self.machines.iter().filter(|it| !it.is_gone).map(|it| &it.roster);
        Arc::clone(stored.max_by_key(|roster| roster.version).expect("a node remains"))
    }

    pub(super) fn keep_up(&mut self) -> Checked {
        self.upkeep_due = self.now() + UPKEEP;
        for node in self.nodes() {
            self.check_levels(node)?;
            self.store_level(node);
            self.follow_roster(node);
            self.shake_hands(node);
            let Machine { process, removals, .. } = &mut self.machines[position(node)];
            process.iter().try_for_each(|process| removals.check(&process.node))?;
        }
        for joiner in mem::take(&mut self.joiners) {
            self.advance(joiner);
        }
        Ok(())
    }

    fn follow_roster(&mut self, node: NodeNumber) {
        let (now, machine) = (self.now(), &mut self.machines[position(node)]);
        let Some(process) = machine.process.as_mut().filter(|it| it.paused_until <= now) else {
            return;
        };
        if !admits(&process.roster, &machine.roster, node) {
            self.journal.count("nodes: stopped after their removal", 1);
            self.crash(node, Crash::Kill, 0);
            self.destroy(node);
        } else if process.hand_over.as_ref().is_some_and(|task| !task.is_running()) {
            self.crash(node, Crash::Kill, UPKEEP);
        } else if process.roster.recovered == machine.roster.recovered {
            machine.roster = Arc::clone(&process.roster);
        } else if *process.reopens_at.get_or_insert(now + REOPEN) <= now {
            machine.roster = Arc::clone(&process.roster);
            self.crash(node, Crash::Kill, MS);
        }
    }

    /// Two processes exchange their rosters when they connect. A node closes its connections to
    /// excluded nodes, which then connect again.
    fn shake_hands(&mut self, node: NodeNumber) {
        let Some(own) = self.process(node).map(|process| Arc::clone(&process.roster)) else {
            return;
        };
        for peer in own.members().map(|it| it.number).filter(|&peer| peer != node) {
            let (Some(caller), Some(called)) = (self.process(node), self.process(peer)) else {
                continue;
            };
            let (theirs, id) = (Arc::clone(&called.roster), called.node.process());
            if caller.connected.contains(&id) && admits(&theirs, &own, node) {
                continue;
            }
            let paused_until = caller.paused_until.max(called.paused_until);
            let cuts = [(node, peer), (peer, node)].map(|(a, b)| self.network.link(a, b).cut_until);
            if cuts.into_iter().fold(paused_until, Ord::max) <= self.now() {
                self.with_process(peer, |it, now| it.input(Input::Roster(Arc::clone(&own)), now));
                self.with_process(node, |process, now| {
                    process.connected.insert(id);
                    process.input(Input::Roster(theirs), now);
                });
            }
        }
    }

    fn apply_for(&mut self, address: String, zone: String) {
        let applicant = Applicant { incarnation: self.rng.number(), address, zone };
        self.start_joiner(applicant);
    }

    fn start_joiner(&mut self, Applicant { incarnation, address, zone }: Applicant) {
        let join = Vec::from_iter(self.roster().members().map(|node| node.address.clone()));
        let profile = Profile { zone, ..waiting(address, incarnation, &join) };
        let (clock, rng) = (self.clock.clone(), self.rng.split());
        self.joiners.push(Newcomer::start(profile, Opening::Resume, clock, rng));
    }

    /// Carries out the calls of an empty node. A sponsor answers in its own time.
    fn advance(&mut self, mut joiner: Newcomer) {
        let own = joiner.memory.profile();
        if self.rng.chance(JOINER_CRASHES) {
            return self.start_joiner(own.applicant());
        }
        while let Some(call) = joiner.next_call() {
            match call {
                Call::Survey { to, reply } => {
                    let Some(Seat { roster, .. }) = self.seat_at(&to) else { continue };
                    let standing = Standing::Founded(roster);
                    drop(reply.send(Profile { standing, ..waiting(to, 0, &[]) }));
                }
                Call::Apply { to, applicant, reply } => {
                    let Some(Seat { number, roster }) = self.seat_at(&to) else { continue };
                    let found = Ok(own.clone());
                    self.spawn(number, async move |Client { node, .. }| {
                        let required = node.required_level();
                        let sponsor = Sponsor { roster: &roster, required, has_join: true };
                        let result = match sponsor.vet(&applicant, found) {
                            Ok(applicant) => node.admit(applicant).await.map_err(Refusal::from),
                            Err(refusal) => Err(refusal),
                        };
                        drop(reply.send(Answer { shown: Some(roster), result }));
                    });
                }
                Call::Store { stage: Stage::Entered(Seat { number, roster }), reply } => {
                    reply.send(()).expect("the node waits for its disk");
                    self.journal.note(format_args!("n{number} joins in zone {:?}", own.zone));
                    self.journal.count("nodes: joined", 1);
                    return self.found(number, roster);
                }
                Call::Store { .. } => unreachable!("a node with --join stores only its cluster"),
            }
        }
        self.joiners.push(joiner);
    }

    /// The node that answers at an address, and the roster that it shows.
    fn seat_at(&self, address: &str) -> Option<Seat> {
        let number = self.roster().members().find(|node| node.address == address)?.number;
        let process = self.process(number).filter(|it| it.paused_until <= self.now())?;
        Some(Seat { number, roster: Arc::clone(&process.roster) })
    }

    /// Creates the data of a node, which starts with the next step.
    pub(super) fn found(&mut self, node: NodeNumber, roster: Arc<Roster>) {
        // Nodes with lower numbers may still wait for their answers.
        for number in self.machines.len() as u32 + 1..=node.0 {
            self.machines.push(Machine::new(
                NodeNumber(number),
                Arc::clone(&roster),
                self.rng.number(),
            ));
        }
        let machine = &mut self.machines[position(node)];
        assert!(machine.is_unused(), "n{node} is admitted twice");
        // An older program cannot read this roster, so the operator upgrades it.
        let usual =
            Some(&self.settings.cluster.release).filter(|usual| usual.known >= roster.level);
        machine.release =
            Release { required: roster.level, ..usual.cloned().unwrap_or_else(Release::current) };
        (machine.roster, machine.is_gone) = (roster, false);
        quorate_range_cluster::found(&self.setup(node)).expect("a new disk works");
    }
}

/// Whether `later` has the node's data directory as a member. After a recovery, the survivors may
/// never have heard of its number.
pub(super) fn admits(later: &Roster, own: &Roster, node: NodeNumber) -> bool {
    own.node(node).is_some_and(|own| later.members().any(|it| it.incarnation == own.incarnation))
}
