//! Raises the format level. Any step can be interrupted and repeated.
//!
//! 1. Each node asks all members for their releases, with a question that level 1 knows.
//! 2. If all offer a higher level, the node's driver stores that the data *requires* that level. The
//!    node can no longer go back.
//! 3. If all require it, the system range's leader enters it into the roster. The entry has no effect
//!    if a node has joined since the check.
//! 4. The leader of each range appends an entry, at which all its replicas switch.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use quorate_range_host::Command;
use quorate_range_placement::{FormatLevel, LevelTooLow, RangeId, Release, Roster, system};

use crate::node::Node;
use crate::shared::Shared;

/// Milliseconds between two rounds.
const ROUND_MS: u64 = 500;
/// Ranges that one round wakes.
const RAISED_RANGES_MAX: usize = 64;

impl Node {
    /// The level by which this node may write and send. Every member reads it. It never falls.
    pub fn format_level(&self) -> FormatLevel {
        self.shared.known().roster.level
    }

    /// Checks that the cluster has reached a level.
    ///
    /// # Errors
    /// If it has not. Finding the nodes that are in the way takes up to 2 s.
    pub async fn require_level(&self, needed: FormatLevel) -> Result<(), LevelTooLow> {
        let roster = self.roster();
        if roster.level >= needed {
            return Ok(());
        }
        let nodes = Vec::from_iter(roster.members().map(|node| node.number));
        let releases = join_all(nodes.iter().map(|&node| self.shared.release_of(node))).await;
        let releases = BTreeMap::from_iter(nodes.into_iter().zip(releases));
        Err(LevelTooLow::new(&roster, needed, |node| releases.get(&node)?.as_ref()))
    }

    /// Programs below this level refuse the node's data.
    pub fn required_level(&self) -> FormatLevel {
        self.shared.required_level()
    }

    /// A level that all members offer, and that this node's data does not require yet.
    pub fn level_to_store(&self) -> Option<FormatLevel> {
        let known = self.shared.known();
        (known.offered_by_all > known.release.required).then_some(known.offered_by_all)
    }

    /// Reports that programs below this level refuse the node's data, also after a power failure.
    pub fn level_stored(&self, level: FormatLevel) {
        let release = &mut self.shared.learn().release;
        release.required = release.required.max(level);
    }
}

impl Shared {
    pub(crate) async fn raise_levels(self: Arc<Self>) {
        loop {
            self.tick(ROUND_MS).await;
            let (roster, required) = (self.roster(), self.required_level());
            if let Some(level) =
                self.common_level(&roster, required, |release| release.offered).await
            {
                self.learn().offered_by_all = level;
            }
            self.raise_cluster().await;
            self.raise_ranges().await;
        }
    }

    pub(crate) fn required_level(&self) -> FormatLevel {
        self.known().release.required
    }

    /// The lowest level of all members, if all answer and it is above `floor`. An upgrade may last for
    /// days, so this stops at the first node that is in the way.
    async fn common_level(
        self: &Arc<Self>,
        roster: &Roster,
        floor: FormatLevel,
        level_of: fn(&Release) -> FormatLevel,
    ) -> Option<FormatLevel> {
        let mut lowest = level_of(&self.known().release);
        for node in roster.members() {
            if lowest <= floor {
                return None;
            }
            lowest = lowest.min(level_of(&self.release_of(node.number).await?));
        }
        (lowest > floor).then_some(lowest)
    }

    async fn raise_cluster(self: &Arc<Self>) -> Option<()> {
        let led = self.leadership(RangeId::SYSTEM)?;
        let roster = self.read_system(system::roster)?;
        let level_of = |release: &Release| release.required.min(release.offered);
        let level = self.common_level(&roster, roster.level, level_of).await?;
        // A node that has joined meanwhile may not even be able to read the entry.
        let checked = self.read_system(system::roster)?.version;
        if checked == roster.version
            && let system::Outcome::Roster(risen) =
                self.propose_system(&led, system::Command::RaiseLevel { level, checked }).await?
        {
            self.learn_stored_roster(&risen);
        }
        Some(())
    }

    async fn raise_ranges(&self) {
        let level = self.roster().level;
        let led = self.states.below(level).into_iter().filter_map(|range| self.leadership(range));
        let led = Vec::from_iter(led.take(RAISED_RANGES_MAX));
        join_all(led.iter().map(|led| self.propose(led, Command::RaiseLevel(level)))).await;
    }
}
