//! Runs the shipped founding of up to five nodes, with late and lost calls, late writes and crashes.
//!
//! No ranges run here, so a seed takes milliseconds. One shared roster stands for the system range of
//! each cluster, and changes only while most members run.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use quorate_range_cluster::AdminError;
use quorate_range_cluster::founding::{
    Answer, Driver as _, Obstacle, Opening, Recall, Refusal, Seat, Sponsor, Stage, Standing,
};
use quorate_range_placement::system::NodeChange;
use quorate_range_placement::{NodeRecord, Roster};

use crate::Rng;
use crate::checks::{Checked, ensure};
use crate::world::newcomer::{Call, Newcomer, Profile, waiting};
use crate::world::{Clock, MS};

/// Steps with faults, and steps within which the nodes must then be in one cluster.
const STEPS: u64 = 500;
const PATIENCE: u64 = 3000;

#[derive(Default)]
struct Site {
    join: Vec<String>,
    disk: Option<Disk>,
    process: Option<Newcomer>,
}

struct Disk {
    incarnation: u64,
    stage: Stage,
}

/// What is under way in the network, or to a disk.
enum Event {
    Call { site: usize, run: u64, call: Box<Call> },
    Answer(Box<dyn FnOnce()>),
}

struct Sites {
    sites: Vec<Site>,
    events: Vec<Event>,
    clusters: BTreeMap<u64, Roster>,
    /// The clusters of which most members have run together.
    served: BTreeSet<u64>,
    has_run_init: bool,
    has_lost_disk: bool,
    /// How many of a thousand calls are lost.
    loss: u64,
    clock: Clock,
    rng: Rng,
}

fn address(site: usize) -> String {
    format!("n{site}")
}

fn site_at(address: &str) -> usize {
    address[1..].parse().unwrap()
}

impl Sites {
    fn new(lists: impl IntoIterator<Item = Vec<usize>>, rng: Rng) -> Self {
        let site = |list: Vec<_>| Site {
            join: list.into_iter().map(address).collect(),
            ..Site::default()
        };
        let (events, clusters, served, clock) = Default::default();
        let sites = lists.into_iter().map(site).collect();
        let (has_run_init, has_lost_disk) = (false, false);
        Self { sites, events, clusters, served, has_run_init, has_lost_disk, loss: 0, clock, rng }
    }

    fn all(&self) -> Range<usize> {
        0..self.sites.len()
    }

    fn profile(&self, site: usize) -> Option<Profile> {
        Some(self.sites[site].process.as_ref()?.memory.profile())
    }

    fn cluster_of(&self, site: usize) -> Option<u64> {
        Some(self.profile(site)?.roster()?.cluster)
    }

    /// Also ends the site's earlier process.
    fn start(&mut self, site: usize) {
        let Site { join, disk, process } = &mut self.sites[site];
        let opening = Opening::of(disk.as_ref().map(|disk| &disk.stage), join);
        let incarnation = disk.as_ref().map_or_else(|| self.rng.number(), |disk| disk.incarnation);
        let mut profile = waiting(address(site), incarnation, join);
        if let Some(Disk { stage: Stage::Entered(seat), .. }) = disk {
            profile.standing = Standing::Founded(Arc::clone(&seat.roster));
        }
        if opening == Opening::Enrol {
            *disk = Some(Disk { incarnation, stage: Stage::Waiting });
        }
        *process = (opening != Opening::Refuse)
            .then(|| Newcomer::start(profile, opening, self.clock.clone(), self.rng.split()));
    }

    fn lose_disk(&mut self, site: usize) {
        (self.sites[site].process, self.sites[site].disk) = (None, None);
        self.has_lost_disk = true;
    }

    fn init(&mut self, site: usize) {
        self.has_run_init = true;
        if let Some(process) = &self.sites[site].process
            && let Standing::Waiting { has_init, .. } =
                &mut process.memory.profile.borrow_mut().standing
        {
            *has_init = true;
        }
    }

    /// Lets all processes run, and then one or two events happen, in any order.
    fn step(&mut self) -> Checked {
        self.clock.advance_to(self.clock.now() + self.rng.below(30 * MS));
        for site in self.all() {
            while let Some(call) = self.sites[site].process.as_mut().and_then(Newcomer::next_call) {
                let memory = &self.sites[site].process.as_ref().unwrap().memory;
                let run = memory.profile.borrow().run;
                self.check_decision(site, &call)?;
                self.events.push(Event::Call { site, run, call: call.into() });
            }
        }
        for _ in 0..self.events.len().min(2) {
            match self.events.swap_remove(self.rng.position(self.events.len())) {
                Event::Call { site, run, call } => self.carry_out(site, run, *call)?,
                Event::Answer(deliver) => deliver(),
            }
        }
        let caller = self.rng.position(self.sites.len());
        self.call_peers(caller);
        let serving = self.clusters.values().filter(|roster| self.has_quorum(roster));
        self.served.extend(Vec::from_iter(serving.map(|roster| roster.cluster)));
        Ok(())
    }

    /// Only a node without `--join` that no peer has called may found a cluster without `init`.
    fn check_decision(&self, site: usize, call: &Call) -> Checked {
        let Call::Store { stage: Stage::Entered(Seat { roster, .. }), .. } = call else {
            return Ok(());
        };
        let Site { join, process, .. } = &self.sites[site];
        if self.clusters.contains_key(&roster.cluster) {
            return Ok(());
        }
        if join.is_empty() {
            let recall = process.as_ref().unwrap().memory.recall();
            ensure!(recall.is_none(), Founding, "n{site} founds a cluster despite {recall:?}");
        } else {
            ensure!(self.has_run_init, Founding, "n{site} founds a cluster without init");
            let is_named = |listed: &String| roster.nodes.iter().any(|it| it.address == *listed);
            ensure!(join.iter().all(is_named), Founding, "n{site} founds beside an absent node");
        }
        Ok(())
    }

    fn carry_out(&mut self, site: usize, run: u64, call: Call) -> Checked {
        let is_lost = self.rng.chance(self.loss);
        match call {
            Call::Survey { to, reply } => {
                if let Some(profile) = self.profile(site_at(&to)).filter(|_| !is_lost) {
                    self.answer(|| drop(reply.send(profile)));
                }
            }
            // Only the answer is lost, so the node may be a member without knowing it.
            Call::Apply { to, applicant, reply } => {
                if let Some(answer) = self.sponsor(site_at(&to), &applicant).filter(|_| !is_lost) {
                    self.answer(|| drop(reply.send(answer)));
                }
            }
            Call::Store { stage, reply } => {
                let Some(own) = self.profile(site).filter(|own| own.run == run) else {
                    return Ok(());
                };
                if let Stage::Entered(seat) = &stage {
                    self.note_cluster(&seat.roster)?;
                }
                self.sites[site].disk = Some(Disk { incarnation: own.incarnation, stage });
                self.answer(|| reply.send(()).unwrap_or_default());
            }
        }
        Ok(())
    }

    fn answer(&mut self, deliver: impl FnOnce() + 'static) {
        self.events.push(Event::Answer(Box::new(deliver)));
    }

    /// A founder that loses its disk takes its decision along, so the others may be named again.
    fn note_cluster(&mut self, new: &Roster) -> Checked {
        if !self.clusters.contains_key(&new.cluster) {
            let mut named = self.clusters.values().flat_map(|roster| &roster.nodes);
            let twice = named.find(|it| new.members().any(|new| new.incarnation == it.incarnation));
            ensure!(twice.is_none() || self.has_lost_disk, Founding, "two clusters name {twice:?}");
            self.clusters.insert(new.cluster, new.clone());
        }
        Ok(())
    }

    fn runs(&self, cluster: u64, node: &NodeRecord) -> bool {
        self.sites[site_at(&node.address)].process.as_ref().is_some_and(|process| {
            let found = process.memory.profile.borrow();
            found.incarnation == node.incarnation
                && found.roster().is_some_and(|roster| roster.cluster == cluster)
        })
    }

    fn has_quorum(&self, roster: &Roster) -> bool {
        let running = roster.members().filter(|node| self.runs(roster.cluster, node));
        2 * running.count() > roster.members().count()
    }

    /// `None` if the site is down.
    fn sponsor(&mut self, site: usize, applicant: &Profile) -> Option<Answer<String>> {
        let shown = self.profile(site)?.roster().cloned();
        let closed = Refusal::Closed { address: address(site), reasons: Vec::new() };
        let result = shown.as_ref().ok_or(closed).and_then(|roster| {
            let found = self.profile(site_at(&applicant.address)).ok_or_else(String::new);
            let has_join = !self.sites[site].join.is_empty();
            let sponsor = Sponsor { roster, required: roster.level, has_join };
            let applicant = sponsor.vet(applicant, found)?;
            let mut roster = self.clusters[&roster.cluster].clone();
            if !self.has_quorum(&roster) {
                return Err(Refusal::Failed("no quorum".into()));
            }
            let replaces = roster.rival_of(&applicant);
            roster.change(&NodeChange::Admit { applicant, replaces }).map_err(AdminError::from)?;
            roster.version.changes += 1;
            self.clusters.insert(roster.cluster, roster.clone());
            self.learn(site, roster.cluster);
            Ok(roster.into())
        });
        Some(Answer { shown, result })
    }

    fn learn(&mut self, site: usize, cluster: u64) {
        let roster = Arc::new(self.clusters[&cluster].clone());
        let Site { disk, process, .. } = &mut self.sites[site];
        if let Some(Disk { stage: Stage::Entered(seat), .. }) = disk {
            seat.roster = Arc::clone(&roster);
        }
        process.as_ref().unwrap().memory.profile.borrow_mut().standing = Standing::Founded(roster);
    }

    /// A member learns the latest roster from a quorum, and calls the addresses in its own.
    fn call_peers(&mut self, site: usize) {
        let Some(cluster) = self.cluster_of(site) else { return };
        if self.has_quorum(&self.clusters[&cluster]) {
            self.learn(site, cluster);
        }
        let caller = self.profile(site).unwrap();
        for node in caller.roster().unwrap().members() {
            if let Some(Newcomer { memory, .. }) = &self.sites[site_at(&node.address)].process
                && let Some(recall) = Recall::by(&caller, &memory.profile())
            {
                memory.recall.replace(Some(recall));
            }
        }
    }

    /// Crashes and starts nodes, and lets `operator` act on a random site in each step.
    fn disturb(&mut self, mut operator: impl FnMut(&mut Self, usize)) -> Checked {
        self.loss = self.rng.pick(&[0, 20, 200]);
        let crashes = self.rng.pick(&[0, 5, 30]);
        for _ in 0..self.rng.below(STEPS) {
            let site = self.rng.position(self.sites.len());
            if self.rng.chance(crashes) {
                self.sites[site].process = None;
            } else if self.sites[site].process.is_none() && self.rng.chance(100) {
                self.start(site);
            }
            operator(self, site);
            self.step()?;
        }
        Ok(())
    }

    /// Without faults, all nodes must come to run in one cluster.
    fn settle(&mut self, mut operator: impl FnMut(&mut Self, usize)) -> Checked {
        self.loss = 0;
        self.all().for_each(|site| self.start(site));
        for _ in 0..PATIENCE {
            let site = self.rng.position(self.sites.len());
            operator(self, site);
            self.step()?;
            if let Some(cluster) = self.cluster_of(0)
                && self.all().all(|site| self.cluster_of(site) == Some(cluster))
            {
                let mut members = self.clusters[&cluster].members();
                ensure!(members.all(|it| self.runs(cluster, it)), Founding, "a member is gone");
                return Ok(());
            }
        }
        let profiles = Vec::from_iter(self.all().map(|site| self.profile(site)));
        Err(crate::Checker::Liveness.violation(format_args!("no cluster of all: {profiles:?}")))
    }

    fn check_one_database(&self) -> Checked {
        ensure!(self.served.len() <= 1, Founding, "a second database has served");
        Ok(())
    }

    /// The operator adds `--join` to the first node only when a refusal asks for it.
    fn follow_advice(&mut self, site: usize) {
        if let Some(Standing::Waiting { obstacles, .. }) = self.profile(site).map(|it| it.standing)
            && let [Obstacle::Refused(refusal)] = &obstacles[..]
            && refusal.to_string().contains("--join")
            && self.sites[0].join.is_empty()
        {
            self.sites[0].join = vec![address(0), address(site)];
            self.start(0);
        }
    }

    /// Three nodes, of which the first was started without `--join`.
    fn grown(rng: Rng) -> Checked<Self> {
        let mut sites = Self::new([vec![], vec![0], vec![0]], rng);
        sites.disturb(Self::follow_advice)?;
        sites.settle(Self::follow_advice)?;
        Ok(sites)
    }

    /// The first node returns from a power cut with an empty disk.
    fn cut_power(&mut self) {
        self.sites.iter_mut().for_each(|site| site.process = None);
        self.lose_disk(0);
    }
}

/// Founders with the same set in any order, some of which omit themselves. Any further node joins.
fn founders(mut rng: Rng, counts: &[usize]) -> Sites {
    let count = rng.pick(counts);
    let lists = Vec::from_iter((0..count.max(rng.position(6))).map(|site| {
        let mut list = Vec::from_iter(0..count);
        list.rotate_left(rng.position(count));
        let omits_itself = count > 1 && rng.chance(300);
        list.retain(|&listed| listed != site || !omits_itself);
        list
    }));
    Sites::new(lists, rng)
}

fn sometimes_init(sites: &mut Sites, site: usize) {
    if sites.rng.chance(30) {
        sites.init(site);
    }
}

/// Runs `SEEDS` seeds, by default 100.
fn seeds(story: impl Fn(Rng) -> Checked) {
    let count = std::env::var("SEEDS").map_or(100, |count| count.parse().unwrap());
    for seed in 0..count {
        story(Rng::new(seed)).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
}

#[test]
fn all_nodes_enter_one_cluster_or_none_does() {
    seeds(|rng| {
        let mut sites = founders(rng, &[1, 2, 3, 3, 5]);
        sites.disturb(|_, _| {})?;
        sites.disturb(|sites, site| {
            sometimes_init(sites, site);
            // One start forgets the flag.
            if sites.sites[site].disk.is_some() && sites.rng.chance(5) {
                let join = std::mem::take(&mut sites.sites[site].join);
                sites.start(site);
                sites.sites[site].join = join;
            }
        })?;
        // Once the decider has stored the cluster, no operator is needed.
        let operator: fn(&mut Sites, usize) =
            if sites.clusters.is_empty() { Sites::init } else { |_, _| {} };
        sites.settle(operator)?;
        sites.check_one_database()
    });
}

#[test]
fn overlapping_lists_share_no_founder() {
    seeds(|rng| {
        let mut sites = Sites::new([vec![0, 2], vec![1, 2], vec![1, 2]], rng);
        sites.disturb(Sites::init)
    });
}

#[test]
fn a_lost_disk_and_a_repeated_init_make_no_second_database() {
    seeds(|rng| {
        let mut sites = founders(rng, &[3, 3, 5]);
        sites.disturb(sometimes_init)?;
        let site = sites.rng.pick(&[0, 0, 1, 2]);
        sites.lose_disk(site);
        sites.disturb(sometimes_init)?;
        sites.check_one_database()
    });
}

#[test]
fn the_first_node_of_a_grown_cluster_founds_no_second_database() {
    seeds(|rng| {
        let mut sites = Sites::grown(rng)?;
        sites.cut_power();
        sites.disturb(|_, _| {})?;
        sites.check_one_database()?;
        sites.settle(|_, _| {})
    });
}

/// Its `--join` was removed after the growth, so a second database cannot be prevented.
#[test]
fn no_node_joins_the_second_database_of_a_node_without_join() {
    seeds(|rng| {
        let mut sites = Sites::grown(rng)?;
        let first = sites.cluster_of(0).unwrap();
        sites.sites[0].join.clear();
        sites.sites.push(Site { join: vec![address(0)], ..Site::default() });
        sites.cut_power();
        sites.disturb(|_, _| {})?;
        let mut later = sites.clusters.values().filter(|roster| roster.cluster != first);
        ensure!(later.all(|it| it.nodes.len() == 1), Founding, "a second database has grown");
        // A recalled node must finish its return, also after a crash.
        if sites.clusters.len() == 1 && sites.sites[0].disk.is_some() {
            sites.settle(|_, _| {})?;
        }
        Ok(())
    });
}

#[test]
fn a_recalled_node_returns_after_a_crash_between_its_admission_and_its_write() -> Checked {
    let mut sites = Sites::grown(Rng::new(0))?;
    let cluster = sites.cluster_of(0).unwrap();
    sites.sites[0].join.clear();
    sites.lose_disk(0);
    sites.start(0);
    for _ in 0..PATIENCE {
        if sites.clusters[&cluster].nodes.len() > 3 {
            break;
        }
        sites.step()?;
    }
    // Both peers know of the admission, so neither has another disk at that address.
    [1, 2].into_iter().for_each(|site| sites.learn(site, cluster));
    assert_eq!(sites.clusters[&cluster].nodes.len(), 4);
    assert_eq!(sites.sites[0].disk.as_ref().unwrap().stage, Stage::Recalled);
    sites.settle(|_, _| {})
}
