//! Raises the format level. Any step can be interrupted and repeated.
//!
//! 1. Each node asks all members for their releases, with a question that level 1 knows.
//! 2. If all offer a higher level, the node's driver stores that the data *requires* that level. The
//!    node can no longer go back.
//! 3. If all require it, the system range's leader enters it into the roster. The entry has no effect
//!    if a node has joined since the check.
//! 4. The leader of each range appends an entry, at which all its replicas switch.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use quorate_range_host::{Command, States};
use quorate_range_placement::{
    FormatLevel, LevelTooLow, NodeNumber, RangeId, Release, Roster, system,
};

use crate::config::Runtime;
use crate::knowledge::SharedKnowledge;
use crate::node::Node;
use crate::orders::Orders;
use crate::questions::AskNode;
use crate::survey::release_of;
use crate::system::read_system;

/// Milliseconds between two rounds.
const ROUND_MS: u64 = 500;
/// Ranges that one round wakes.
const RAISED_RANGES_MAX: usize = 64;

impl Node {
    /// The level by which this node may write and send. Every member reads it. It never falls.
    pub fn format_level(&self) -> FormatLevel {
        self.shared.knowledge.read().roster.level
    }

    /// Checks that the cluster has reached a level.
    ///
    /// # Errors
    /// If it has not. Finding the nodes that are in the way takes up to 2 s.
    pub async fn require_level(&self, needed: FormatLevel) -> Result<(), LevelTooLow> {
        let roster = self.shared.knowledge.roster();
        if roster.level >= needed {
            return Ok(());
        }
        let releases = self.releases().await;
        Err(LevelTooLow::new(&roster, needed, |node| releases.get(&node)))
    }

    /// The programs of the members that answer. Takes up to 2 s.
    pub async fn releases(&self) -> BTreeMap<NodeNumber, Release> {
        let nodes = Vec::from_iter(self.roster().members().map(|node| node.number));
        let releases = join_all(nodes.iter().map(|&node| release_of(&self.shared, node))).await;
        nodes.into_iter().zip(releases).filter_map(|(node, it)| Some((node, it?))).collect()
    }

    /// Programs below this level refuse the node's data.
    pub fn required_level(&self) -> FormatLevel {
        self.shared.knowledge.required_level()
    }

    /// A level that all members offer, and that this node's data does not require yet.
    pub fn level_to_store(&self) -> Option<FormatLevel> {
        let known = self.shared.knowledge.read();
        (known.offered_by_all > known.release.required).then_some(known.offered_by_all)
    }

    /// Reports that programs below this level refuse the node's data, also after a power failure.
    pub fn level_stored(&self, level: FormatLevel) {
        let release = &mut self.shared.knowledge.write().release;
        release.required = release.required.max(level);
    }
}

pub(crate) async fn raise_levels(
    knowledge: &SharedKnowledge,
    orders: &Orders,
    states: &States,
    runtime: &dyn Runtime,
    client: &impl AskNode,
) {
    loop {
        runtime.tick(ROUND_MS).await;
        let (roster, required) = (knowledge.roster(), knowledge.required_level());
        if let Some(level) =
            common_level(knowledge, client, &roster, required, |release| release.offered).await
        {
            knowledge.write().offered_by_all = level;
        }
        raise_cluster(knowledge, orders, states, client).await;
        raise_ranges(knowledge, orders, states).await;
    }
}

/// The lowest level of all members, if all answer and it is above `floor`. An upgrade may last for
/// days, so this stops at the first node that is in the way.
async fn common_level(
    knowledge: &SharedKnowledge,
    client: &impl AskNode,
    roster: &Roster,
    floor: FormatLevel,
    level_of: fn(&Release) -> FormatLevel,
) -> Option<FormatLevel> {
    let mut lowest = level_of(&knowledge.read().release);
    for node in roster.members() {
        if lowest <= floor {
            return None;
        }
        lowest = lowest.min(level_of(&release_of(client, node.number).await?));
    }
    (lowest > floor).then_some(lowest)
}

async fn raise_cluster(
    knowledge: &SharedKnowledge,
    orders: &Orders,
    states: &States,
    client: &impl AskNode,
) -> Option<()> {
    let led = knowledge.leadership(RangeId::SYSTEM)?;
    let roster = read_system(orders, states, system::roster)?;
    let level_of = |release: &Release| release.required.min(release.offered);
    let level = common_level(knowledge, client, &roster, roster.level, level_of).await?;
    // A node that has joined meanwhile may not even be able to read the entry.
    let checked = read_system(orders, states, system::roster)?.version;
    if checked == roster.version
        && let system::Outcome::Roster(risen) =
            orders.propose_system(&led, system::Command::RaiseLevel { level, checked }).await?
    {
        knowledge.learn_stored_roster(&risen);
    }
    Some(())
}

async fn raise_ranges(knowledge: &SharedKnowledge, orders: &Orders, states: &States) {
    let level = knowledge.roster().level;
    let led = states.below(level).into_iter().filter_map(|range| knowledge.leadership(range));
    let led = Vec::from_iter(led.take(RAISED_RANGES_MAX));
    join_all(led.iter().map(|led| orders.propose(led, Command::RaiseLevel(level)))).await;
}
