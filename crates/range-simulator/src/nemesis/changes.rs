//! Changes the nodes, replicas and rules at random, against the planner's work.

use std::sync::Arc;

use bytes::Bytes;
use quorate_range_placement::{
    Action, Descriptor, KEY_END, NodeNumber, NodeState, REPLICAS_MAX, Rule, RuledSpan, Settings,
    Span, Step,
};

use crate::Rng;
use crate::clients::Client;
use crate::world::World;

const NODES_MAX: usize = 20;
/// Voters that a range needs to survive the loss of a disk.
pub(super) const SAFE_VOTERS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Move,
    /// Takes a replica from a node, and gives it back at once.
    Bounce,
    Merge,
    Rules,
    Compare,
    Join,
    Decommission,
    Destroy,
    Wipe,
}

impl Change {
    pub(super) const OF_RANGES: [Self; 7] = [
        Self::Move,
        Self::Move,
        Self::Bounce,
        Self::Merge,
        Self::Merge,
        Self::Rules,
        Self::Compare,
    ];
    pub(super) const OF_NODES: [Self; 2] = [Self::Join, Self::Decommission];
    pub(super) const LOSSES: [Self; 2] = [Self::Destroy, Self::Wipe];
}

pub(super) struct Changes {
    pub(super) rng: Rng,
    pub(super) kinds: Vec<Change>,
    /// No change leaves a range with fewer.
    pub(super) voters_min: usize,
}

impl Changes {
    /// Shortens the cluster's own timers to the length of a seed.
    pub(super) fn hasten(&mut self, world: &mut World) {
        let (rng, usual) = (&mut self.rng, Settings::default());
        let settings = Settings {
            dead_after_ms: rng.pick(&[600, 1500, 4000]),
            move_bytes_per_second: rng.pick(&[8 << 10, usual.move_bytes_per_second]),
            merge_after_ms: rng.pick(&[100, 1500, usual.merge_after_ms]),
            hot_requests_per_second: rng.pick(&[40, 400, usual.hot_requests_per_second]),
            check_interval_ms: rng.pick(&[2000, usual.check_interval_ms]),
        };
        let (policy, node) = (world.draft_policy(|it| it.settings = settings), world.any_node());
        world.spawn(node, async |client| client.node.set_policy(policy).await);
    }

    /// Starts one change. It prefers the node of the last fault, and the range of the key.
    pub(super) fn begin(&mut self, world: &mut World, victim: NodeNumber, key: Bytes) {
        let (change, agent) = (self.rng.pick(&self.kinds), world.any_node());
        let node = if self.rng.chance(500) { victim } else { world.any_node() };
        let ranges = Vec::from_iter(world.replicas.ranges());
        let of_key =
            ranges.iter().find(|it| it.span.contains(&key)).filter(|_| self.rng.chance(600));
        let range = Arc::new(of_key.copied().unwrap_or_else(|| self.rng.pick(&ranges)).clone());
        world.journal.note(format_args!("change {change:?} by n{agent}: r{}, n{node}", range.id));
        world.journal.count(format_args!("changes: {change:?}"), 1);
        match change {
            Change::Move | Change::Bounce => {
                let Some(action) = self.draw_move(world, &range, node) else { return };
                let voters_min = self.voters_min;
                world.spawn(agent, async move |client| match change {
                    Change::Move => client.execute(Step { range, action }).await,
                    _ => client.bounce(Step { range, action }, voters_min).await,
                });
            }
            Change::Merge => {
                drop(world.spawn(agent, async move |it| it.merge_at(&range.span.start).await));
            }
            Change::Rules => {
                let [default, rule] = [(); 2].map(|()| self.draw_rule(world));
                let spans = vec![RuledSpan { span: Span::new(key, KEY_END), rule }];
                let policy = world.draft_policy(|it| (it.default, it.spans) = (default, spans));
                world.spawn(agent, async |client| client.node.set_policy(policy).await);
            }
            Change::Compare => {
                drop(world.spawn(agent, async |client| client.node.check(key).await));
            }
            Change::Join => (0..=self.rng.below(2)).for_each(|_| self.join(world)),
            Change::Decommission => {
                let stays =
                    world.roster().node(node).is_none_or(|it| it.state == NodeState::Active);
                world.spawn(agent, async move |client| match stays {
                    true => client.node.decommission(node).await,
                    false => client.node.recommission(node).await,
                });
            }
            Change::Destroy | Change::Wipe if !self.may_lose_a_disk(world) => {}
            Change::Destroy => {
                world.journal.count("nodes: destroyed", 1);
                world.destroy(node);
                (0..self.rng.below(2)).for_each(|_| self.join(world));
            }
            Change::Wipe => {
                world.journal.count("nodes: wiped", 1);
                world.wipe(node);
            }
        }
    }

    /// Whether all ranges have healed from the last loss.
    pub(super) fn may_lose_a_disk(&self, world: &World) -> bool {
        let nodes = world.nodes();
        Change::LOSSES.iter().any(|loss| self.kinds.contains(loss))
            && world.replicas.ranges().flat_map(Descriptor::nodes).all(|it| nodes.contains(&it))
    }

    fn join(&mut self, world: &mut World) {
        if world.nodes().len() + world.joining() < NODES_MAX {
            world.add_node(self.rng.pick(world.settings.zones));
        }
    }

    fn draw_move(&mut self, world: &World, range: &Descriptor, node: NodeNumber) -> Option<Action> {
        let voters = Vec::from_iter(range.voters());
        let others = Vec::from_iter(world.nodes().into_iter().filter(|it| !voters.contains(it)));
        let [add, remove] = [&others, &voters].map(|nodes| match nodes.contains(&node) {
            true => Some(node),
            false => (!nodes.is_empty()).then(|| self.rng.pick(nodes)),
        });
        if add.is_none() || self.rng.chance(150) {
            return (voters.len() > self.voters_min).then_some(Action::Move { add: None, remove });
        }
        Some(Action::Move { add, remove: remove.filter(|_| self.rng.chance(850)) })
    }

    fn draw_rule(&mut self, world: &World) -> Rule {
        let mut zones = self.rng.subset(world.settings.zones, 600);
        zones.retain(|zone| !zone.is_empty());
        Rule {
            replicas: self.rng.pick(&[1, 2, 3, 3, 3, 4, 5]).max(self.voters_min),
            leader_zone: zones.last().filter(|_| self.rng.chance(400)).map(|&it| it.to_owned()),
            zones: zones.into_iter().map(str::to_owned).collect(),
        }
    }
}

/// Each returns `None` if a step fails, which any fault can cause.
impl Client {
    async fn execute(&self, step: Step) -> Option<()> {
        let result = self.node.execute(step.clone()).await;
        self.journal.note(format_args!("r{} ends {:?}: {result:?}", step.range.id, step.action));
        result.ok()
    }

    async fn bounce(&self, step: Step, voters_min: usize) -> Option<()> {
        let (id, &Action::Move { add, remove }) = (step.range.id, &step.action) else {
            return None;
        };
        self.execute(step).await?;
        let ranges = self.node.survey().await.ranges;
        let range = ranges.into_iter().map(|it| it.descriptor).find(|it| it.id == id)?;
        let kept = range.voters().filter(|&it| ![add, remove].contains(&Some(it))).chain(remove);
        (kept.count() >= voters_min).then_some(())?;
        self.execute(Step { range, action: Action::Move { add: remove, remove: add } }).await
    }

    /// Moves the range that begins at this key to the nodes of its left neighbour, and merges both.
    async fn merge_at(&self, key: &Bytes) -> Option<()> {
        for _ in 0..=REPLICAS_MAX {
            let ranges = self.node.survey().await.ranges;
            let pair = ranges.windows(2).skip(1).find(|it| it[1].descriptor.span.start >= key)?;
            let [left, right] = [0, 1].map(|side| Arc::clone(&pair[side].descriptor));
            let add = left.voters().find(|&node| right.voters().all(|it| it != node));
            let remove = right.voters().find(|&node| left.voters().all(|it| it != node));
            if add.or(remove).is_none() {
                return self.execute(Step { range: left, action: Action::Merge(right) }).await;
            }
            self.execute(Step { range: right, action: Action::Move { add, remove } }).await?;
        }
        None
    }
}
