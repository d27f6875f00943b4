//! Lets a test move and merge ranges, by itself or through the planner.

use std::sync::Arc;

use quorate_range_cluster::{Lane, StepError};
use quorate_range_placement::{self as placement, Descriptor, MergeRole, Survey};

use super::*;
use crate::world::Pending;

pub(super) fn swap(from: NodeNumber, to: NodeNumber) -> Action {
    Action::Move { add: Some(to), remove: Some(from) }
}

pub(super) fn removal(node: NodeNumber) -> Action {
    Action::Move { add: None, remove: Some(node) }
}

pub(super) fn with_planner(mut settings: Settings) -> Settings {
    (settings.cluster.plan_interval_ms, settings.cluster.load_window_ms) = (100, 200);
    settings
}

impl Scene {
    /// Two ranges with the rows `a` and `x`. Returns the right one. Node 1 leads both.
    pub(super) fn halves(settings: Settings, seed: u64) -> Checked<(Self, RangeId)> {
        let mut scene = Self::with(settings, seed)?;
        scene.put(N1, &["a", "x"])?;
        let right = scene.split("m")?;
        scene.lead(right, N1)?;
        Ok((scene, right))
    }

    /// Starts a step on the range's leader.
    pub(super) fn begin(
        &mut self,
        range: RangeId,
        action: Action,
    ) -> Pending<Result<(), StepError>> {
        let (step, leader) =
            (placement::Step { range: self.descriptor(range), action }, self.leader(range));
        self.spawn(leader.unwrap_or(N1), async |client| client.node.execute(step).await)
    }

    pub(super) fn execute(&mut self, range: RangeId, action: Action) -> Checked {
        let step = self.begin(range, action);
        assert_eq!(self.join(&step)?, Some(Ok(())));
        Ok(())
    }

    pub(super) fn begin_merge(&mut self, right: RangeId) -> Pending<Result<(), StepError>> {
        self.begin(FIRST, Action::Merge(self.descriptor(right)))
    }

    pub(super) fn merge(&mut self, right: RangeId) -> Checked {
        self.execute(FIRST, Action::Merge(self.descriptor(right)))
    }

    /// Runs a merge until only the flush of node 2 is missing.
    pub(super) fn freeze(&mut self, right: RangeId) -> Checked<Pending<Result<(), StepError>>> {
        self.stall(N2, Lane::Flush, LONG);
        let merge = self.begin_merge(right);
        self.run_for(60 * MS)?;
        assert!(self.is_frozen(N3, right) && merge.is_running());
        Ok(merge)
    }

    /// Completes a merge that node 3 has agreed to. That node is down before the last entry.
    pub(super) fn merge_without_n3(&mut self, right: RangeId) -> Checked {
        let merge = self.freeze(right)?;
        self.crash(N3, Crash::PowerFailure, LONG);
        self.stall(N2, Lane::Flush, 0);
        assert_eq!(self.join(&merge)?, Some(Ok(())));
        Ok(())
    }

    pub(super) fn survey(&mut self, node: NodeNumber) -> Checked<Survey> {
        self.call(node, async |client| client.node.survey().await)
    }
}

impl World {
    pub(super) fn descriptor(&self, range: RangeId) -> Arc<Descriptor> {
        Arc::new(self.replicas.ranges().find(|it| it.id == range).expect("it exists").clone())
    }

    pub(super) fn voters(&self, range: RangeId) -> Vec<NodeNumber> {
        self.descriptor(range).voters().collect()
    }

    pub(super) fn is_frozen(&self, node: NodeNumber, range: RangeId) -> bool {
        self.replica(node, range).is_some_and(|it| it.merge == Some(MergeRole::Frozen))
    }

    /// Without the system range.
    pub(super) fn range_count(&self) -> usize {
        self.replicas.ranges().count() - 1
    }
}
