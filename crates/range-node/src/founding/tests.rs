//! Runs the founding under random orders of answers, writes, requests and crashes.

use quorate_fuzz::Random;

use super::*;

pub(crate) fn address(node: usize) -> Address {
    format!("n:{node}").parse().unwrap()
}

pub(crate) fn waiting(node: usize, list: &[usize]) -> Profile {
    let founders = list.iter().copied().map(address).collect();
    let standing = Standing::Waiting { founders, has_init: false, obstacles: Vec::new() };
    Profile {
        address: address(node),
        zone: "z".into(),
        incarnation: node as u64,
        run: 9,
        standing,
        release: Release::default(),
        postscript: Postscript::default(),
    }
}

pub(crate) fn cluster() -> Arc<Roster> {
    cluster_of(7, [&waiting(1, &[1])])
}

pub(crate) fn founded() -> Profile {
    Profile { standing: Standing::Founded(cluster()), ..waiting(1, &[1]) }
}

struct Node {
    list: Vec<usize>,
    shown: Profile,
    is_up: bool,
    survey: Vec<Result<Profile, Obstacle>>,
    decided: Option<Arc<Roster>>,
    stored: Option<Arc<Roster>>,
}

struct World {
    nodes: Vec<Node>,
    random: Random,
}

impl Node {
    fn start(number: usize, list: &[usize], stored: Option<Arc<Roster>>) -> Self {
        let mut shown = waiting(number, list);
        shown.standing = stored.clone().map_or(shown.standing, Standing::Founded);
        Self { list: list.to_vec(), shown, is_up: true, survey: Vec::new(), decided: None, stored }
    }

    fn init(&mut self) {
        if let Standing::Waiting { has_init, .. } = &mut self.shown.standing {
            *has_init = true;
        }
    }
}

impl World {
    fn new(seed: u64, lists: &[&[usize]]) -> Self {
        let nodes = lists.iter().zip(1..).map(|(list, number)| Node::start(number, list, None));
        Self { nodes: nodes.collect(), random: Random::new(seed) }
    }

    fn restart(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        *node = Node::start(index + 1, &node.list, node.stored.take());
    }

    /// Receives one answer, judges, stores or shows.
    fn step(&mut self, index: usize) {
        let node = &self.nodes[index];
        let answer =
            node.list.get(node.survey.len()).map(|&number| match &self.nodes[number - 1] {
                other if other.is_up => Ok(other.shown.clone()),
                _ => Err(Obstacle::Unreachable { address: address(number), reason: String::new() }),
            });
        let node = &mut self.nodes[index];
        let (Standing::Waiting { founders, .. }, true) = (&node.shown.standing, node.is_up) else {
            return;
        };
        if let Some(roster) = &node.stored {
            node.shown.standing = Standing::Founded(roster.clone());
        } else if node.decided.is_some() {
            node.stored = node.decided.take();
        } else if let Some(answer) = answer {
            node.survey.push(answer);
        } else {
            match judge(
                &node.shown,
                founders,
                &std::mem::take(&mut node.survey),
                self.random.number(),
            ) {
                Verdict::Enter(roster) => node.decided = Some(roster),
                Verdict::Wait(_) => {}
                Verdict::Apply(_) => unreachable!("a cluster has all nodes of its list"),
            }
        }
    }

    fn disturb(&mut self) {
        for _ in 0..self.random.below(120) {
            let index = self.random.below(self.nodes.len());
            match self.random.below(30) {
                0 => self.nodes[index].is_up = false,
                1..4 => self.restart(index),
                4..8 => self.nodes[index].init(),
                _ => self.step(index),
            }
        }
        (0..self.nodes.len()).for_each(|index| self.restart(index));
    }

    /// Returns the cluster of each node.
    fn settle(&mut self) -> Vec<Option<Arc<Roster>>> {
        (0..20 * self.nodes.len()).for_each(|turn| self.step(turn % self.nodes.len()));
        self.nodes.iter().map(|node| node.stored.clone()).collect()
    }
}

#[test]
fn all_nodes_enter_one_cluster_or_none_does() {
    let mut interrupted = 0;
    for seed in 0..1000 {
        let mut world = World::new(seed, &[&[2, 3, 1], &[2, 1, 3], &[3, 1, 2]]);
        world.disturb();
        let entered = world.nodes.iter().filter(|node| node.stored.is_some()).count();
        interrupted += usize::from(matches!(entered, 1 | 2));
        if entered == 0 {
            assert_eq!(world.settle(), [None, None, None], "seed {seed}: founded without init");
            world.nodes[seed as usize % 3].init();
        }
        let clusters = world.settle();
        assert!(clusters.iter().all(|cluster| *cluster == clusters[0]), "seed {seed}");
        let nodes = &clusters[0].as_ref().expect("it is founded").nodes;
        let numbered = nodes.iter().map(|node| (node.number.0, node.address.as_str()));
        assert_eq!(Vec::from_iter(numbered), [(1, "n:2"), (2, "n:3"), (3, "n:1")]);
    }
    assert!(interrupted > 50, "{interrupted}");
}

#[test]
fn overlapping_lists_found_no_cluster() {
    let mut world = World::new(0, &[&[1, 3], &[2, 3], &[1, 2, 3]]);
    world.nodes.iter_mut().for_each(Node::init);
    assert_eq!(world.settle(), [None, None, None]);
}

#[test]
fn a_node_under_two_names_does_not_count_twice() {
    let mut node = Node::start(1, &[1, 2], None);
    node.init();
    let survey = [Ok(node.shown.clone()), Ok(node.shown.clone())];
    let obstacle = Obstacle::OtherAddress { listed: address(2), advertised: address(1) };
    assert_eq!(judge(&node.shown, &[1, 2].map(address), &survey, 0), Verdict::Wait(vec![obstacle]));
}

#[test]
fn a_latecomer_applies_to_one_cluster_only() {
    let (own, list) = (waiting(3, &[3, 1, 2]), [3, 1, 2].map(address));
    let verdict = |second| judge(&own, &list, &[own.clone(), founded(), second].map(Ok), 0);
    let mut second = waiting(2, &[2, 1]);
    assert_eq!(verdict(second.clone()), Verdict::Apply(vec![address(1)]));
    second.standing = Standing::Founded(cluster_of(8, [&second]));
    assert_eq!(verdict(second), Verdict::Wait(vec![Obstacle::TwoClusters(address(1), address(2))]));
}

#[test]
fn a_new_cluster_has_the_level_of_its_oldest_founder() {
    let new = Profile { release: Release::current(), ..waiting(1, &[]) };
    assert_eq!(cluster_of(7, [&new]).level, FormatLevel::LATEST);
    assert_eq!(cluster_of(7, [&new, &waiting(2, &[])]).level, FormatLevel::ONE);
}
