//! Walks over the expressions and variables of a tree.

use std::collections::BTreeSet;

use super::{
    Action, Aggregate, AggregateCall, Cache, Change, CommonScan, ConflictUpdate, KeyFilter,
    PartitionScan,
};
use super::{Announcement, ScanCorrelation, ViewCheck, VirtualScan, Window, With};
use super::{Definition, Expand, Frame, FrameEdge, HashKeys, Join, KeyBound, KeyMatch, KeyRange};
use super::{Kind, Limit, Lock, Merge, MergeArm, Node, OnConflict, Recheck, Scan, TermSearch};
use super::{NearestScan, OperationTriggers, PlannedTrigger, PolicyCheck, TransitionScan};
use crate::expr::{Expr, Var};

/// A part of a plan that holds expressions.
trait HasExprs {
    fn each(&self, visit: &mut dyn FnMut(&Expr));
    fn each_mut(&mut self, visit: &mut dyn FnMut(&mut Expr));
}

impl HasExprs for Expr {
    fn each(&self, visit: &mut dyn FnMut(&Expr)) {
        visit(self);
    }

    fn each_mut(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        visit(self);
    }
}

impl<T: HasExprs> HasExprs for Vec<T> {
    fn each(&self, visit: &mut dyn FnMut(&Expr)) {
        self.iter().for_each(|part| part.each(visit));
    }

    fn each_mut(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        self.iter_mut().for_each(|part| part.each_mut(visit));
    }
}

impl<T: HasExprs> HasExprs for Option<T> {
    fn each(&self, visit: &mut dyn FnMut(&Expr)) {
        self.iter().for_each(|part| part.each(visit));
    }

    fn each_mut(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        self.iter_mut().for_each(|part| part.each_mut(visit));
    }
}

impl<T: HasExprs> HasExprs for Box<T> {
    fn each(&self, visit: &mut dyn FnMut(&Expr)) {
        T::each(self, visit);
    }

    fn each_mut(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        T::each_mut(self, visit);
    }
}

/// Writes both walks from one list of the fields that hold expressions.
macro_rules! has_exprs {
    ($($type:ty { $($shape:pat => [$($field:ident),*]),* $(,)? })*) => {$(
        impl HasExprs for $type {
            fn each(&self, visit: &mut dyn FnMut(&Expr)) {
                match self { $($shape => { $($field.each(visit);)* })* }
            }

            fn each_mut(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
                match self { $($shape => { $($field.each_mut(visit);)* })* }
            }
        }
    )*};
}

has_exprs! {
    Kind {
        Self::Unit | Self::Fed(_) | Self::Sequence(..) | Self::Sort(_) | Self::Append => [],
        Self::Recursive(_) | Self::Common(CommonScan { generation: None, .. }) => [],
        Self::Common(CommonScan { generation: Some(generation), .. }) => [generation],
        Self::Transition(_) => [],
        Self::Values(_, rows) => [rows],
        Self::Scan(scan) => [scan],
        Self::Virtual(VirtualScan { equal, listed: None, .. }) => [equal],
        Self::Virtual(VirtualScan { equal, listed: Some(listed), .. }) => [equal, listed],
        Self::Window(window) => [window],
        Self::Barrier | Self::IncrementalSort(_) | Self::NearestSort(_) | Self::MergeAppend(_) => [],
        Self::Filter(list) | Self::Gate(list) | Self::Distinct(list) | Self::Unique(list) => [list],
        Self::Compute(definitions) => [definitions],
        Self::Expand(Expand { sets, .. }) => [sets],
        Self::Join(Join { keys, preconditions, conditions, lateral_reads, .. }) =>
            [keys, preconditions, conditions, lateral_reads],
        Self::ReadAhead(announcements) => [announcements],
        Self::Cache(Cache { keys, .. }) => [keys],
        Self::Aggregate(aggregate) | Self::SortedAggregate(aggregate) => [aggregate],
        Self::Limit(limit) => [limit],
        Self::With(With { parameters, .. }) => [parameters],
        Self::Lock(lock) => [lock],
        Self::Change(change) => [change],
    }
    Definition { Self { expr, .. } => [expr] }
    Announcement { Self { values, .. } => [values] }
    HashKeys { Self { probe, stored, .. } => [probe, stored] }
    Aggregate { Self { keys, calls, .. } => [keys, calls] }
    AggregateCall { Self { args, filter, .. } => [args, filter] }
    Limit { Self { offset, count, ties } => [offset, count, ties] }
    Scan {
        Self { ranges, filter, aggregate, nearest, partitions, .. } =>
            [ranges, filter, aggregate, nearest, partitions],
    }
    NearestScan { Self { query, .. } => [query] }
    PartitionScan { Self { filters, order_values, .. } => [filters, order_values] }
    KeyFilter { Self { ranges, .. } => [ranges] }
    Window { Self { partition, order, frame, calls } => [partition, order, frame, calls] }
    Frame { Self { start, end, key, .. } => [start, end, key] }
    FrameEdge { Self { distance, .. } => [distance] }
    KeyRange { Self { prefix, bounds, searches } => [prefix, bounds, searches] }
    TermSearch { Self { operand, .. } => [operand] }
    KeyMatch { Self::Equal(value) | Self::AnyOf(value) => [value], Self::Null | Self::Skip => [] }
    KeyBound {
        Self::Above(end) | Self::AtLeast(end) | Self::Below(end) | Self::AtMost(end) => [end],
        Self::NotNull => [],
    }
    Lock { Self { recheck, .. } => [recheck] }
    Recheck {
        Self::Require(condition) | Self::NullUnless(condition, _) => [condition],
        Self::Define(definition) => [definition],
    }
    Change {
        Self { lock, action, generated, checks, view_checks, policy_checks, returning, triggers, .. } =>
            [lock, action, generated, checks, view_checks, policy_checks, returning, triggers]
    }
    OperationTriggers { Self { triggers, .. } => [triggers] }
    PlannedTrigger { Self { condition, .. } => [condition] }
    Action {
        Self::Insert(values, on_conflict) => [values, on_conflict],
        Self::Update(assignments) => [assignments],
        Self::Delete => [],
        Self::Merge(merge) => [merge],
    }
    Merge {
        Self { handle, source, conditions, visible, matched, only_source, only_target, .. } =>
            [handle, source, conditions, visible, matched, only_source, only_target]
    }
    MergeArm { Self { conditions, action } => [conditions, action] }
    ViewCheck { Self { conditions, .. } => [conditions] }
    PolicyCheck { Self { condition, .. } => [condition] }
    OnConflict { Self { update, .. } => [update] }
    ConflictUpdate { Self { filter, assignments, .. } => [filter, assignments] }
}

impl Aggregate {
    /// The variables of its rows: the keys, then the results.
    pub fn vars(&self) -> impl Iterator<Item = Var> {
        self.keys.iter().map(|key| key.var).chain(self.calls.iter().map(|call| call.var))
    }

    pub(crate) fn each_expr(&self, visit: &mut dyn FnMut(&Expr)) {
        self.each(visit);
    }
}

impl Change {
    /// Visits its own expressions.
    pub fn each_expr(&self, visit: &mut dyn FnMut(&Expr)) {
        self.each(visit);
    }

    /// Whether one of its own expressions reads this variable.
    pub fn reads(&self, var: Var) -> bool {
        let mut found = false;
        self.each(&mut |expr| found |= expr.reads(&|read| read == var));
        found
    }
}

impl PartitionScan {
    pub(crate) fn has_constant_filters(&self) -> bool {
        let mut is_constant = true;
        self.filters.each(&mut |value| is_constant &= value.as_constant().is_some());
        is_constant
    }
}

impl KeyRange {
    fn correlation(&self) -> ScanCorrelation {
        let variable_values = |keys: &dyn HasExprs| {
            let mut count = 0;
            keys.each(&mut |key| count += usize::from(key.reads(&|_| true)));
            count
        };
        match (
            variable_values(&self.prefix) + variable_values(&self.searches),
            variable_values(&self.bounds),
        ) {
            (0, 0) => ScanCorrelation::None,
            (0, 1) => ScanCorrelation::OneBound,
            _ => ScanCorrelation::Narrow,
        }
    }
}

impl Kind {
    pub(crate) fn each_expr(&self, visit: &mut dyn FnMut(&Expr)) {
        self.each(visit);
    }

    pub(crate) fn each_expr_mut(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        self.each_mut(visit);
    }

    /// Visits the variables that this operator sets for others.
    pub(crate) fn each_defined(&self, visit: &mut dyn FnMut(Var)) {
        let var = |definition: &Definition| definition.var;
        match self {
            Self::Values(vars, _)
            | Self::Fed(vars)
            | Self::Transition(TransitionScan { vars, .. })
            | Self::Sequence(vars, _)
            | Self::Virtual(VirtualScan { vars, .. })
            | Self::Common(CommonScan { vars, .. }) => vars.iter().for_each(visit),
            Self::Scan(scan) => scan
                .vars
                .iter()
                .chain(scan.aggregate.iter().flat_map(Aggregate::vars))
                .for_each(visit),
            Self::Compute(definitions) => definitions.iter().map(var).for_each(visit),
            Self::Expand(expand) => {
                expand.sets.iter().map(var).chain([expand.ordinality]).for_each(visit);
            }
            Self::Aggregate(aggregate) | Self::SortedAggregate(aggregate) => {
                aggregate.vars().for_each(visit);
            }
            Self::Window(window) => window.calls.iter().map(|call| call.var).for_each(visit),
            Self::With(with) => visit(with.generation),
            Self::Recursive(recursive) => visit(recursive.generation),
            Self::Lock(lock) => {
                lock.targets.iter().flat_map(|target| target.vars.iter()).for_each(visit);
            }
            Self::Change(change) => change.returning.iter().flatten().map(var).for_each(visit),
            Self::Unit | Self::Filter(_) | Self::Gate(_) | Self::Join(_) | Self::Cache(_) => {}
            Self::ReadAhead(_) | Self::NearestSort(_) => {}
            Self::Distinct(_) | Self::Unique(_) | Self::Sort(_) | Self::Limit(_) => {}
            Self::Append | Self::MergeAppend(_) | Self::IncrementalSort(_) | Self::Barrier => {}
        }
    }
}

impl Node {
    pub(crate) fn walk(&self, visit: &mut dyn FnMut(&Self)) {
        visit(self);
        self.inputs.iter().for_each(|input| input.walk(visit));
    }

    /// The weakest among the tree's scans.
    pub(crate) fn correlation(&self) -> ScanCorrelation {
        let mut weakest = ScanCorrelation::Narrow;
        self.walk(&mut |node| {
            if let Kind::Scan(scan) = &node.kind {
                let ranges = scan.ranges.iter().map(KeyRange::correlation);
                let variable = ranges.filter(|range| *range != ScanCorrelation::None).min();
                weakest = weakest.min(variable.unwrap_or(ScanCorrelation::None));
            }
        });
        weakest
    }

    /// The number of the tree's operators for which the test holds.
    pub fn count(&self, test: fn(&Kind) -> bool) -> usize {
        let mut count = 0;
        self.walk(&mut |node| count += usize::from(test(&node.kind)));
        count
    }

    /// Visits the expressions of the whole tree.
    pub(crate) fn rewrite(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        self.kind.each_mut(visit);
        self.inputs.iter_mut().for_each(|input| input.rewrite(visit));
    }

    /// The variables that the tree sets.
    pub fn defined(&self) -> BTreeSet<Var> {
        let mut vars = Vec::new();
        self.walk(&mut |node| node.kind.each_defined(&mut |var| vars.push(var)));
        vars.into_iter().collect()
    }

    /// Visits the expressions of the whole tree, without changing them.
    pub fn each_expr(&self, visit: &mut dyn FnMut(&Expr)) {
        self.walk(&mut |node| node.kind.each(visit));
    }

    /// Whether one of its expressions [has effects](Expr::has_effects).
    pub fn has_effects(&self) -> bool {
        let mut found = false;
        self.each_expr(&mut |expr| found |= expr.has_effects());
        found
    }

    /// Visits the variables that the tree's expressions read.
    pub(crate) fn each_read(&self, visit: &mut dyn FnMut(Var)) {
        self.each_expr(&mut |expr| expr.each_var(visit));
    }

    /// Whether the tree reads a variable for which the test holds.
    pub fn reads(&self, test: &dyn Fn(Var) -> bool) -> bool {
        let mut found = false;
        self.each_read(&mut |var| found |= test(var));
        found
    }

    /// Whether a second run could have another result, or an effect.
    pub fn is_volatile(&self) -> bool {
        let mut found = false;
        self.walk(&mut |node| {
            found |= matches!(node.kind, Kind::Lock(_) | Kind::Change(_));
            node.kind.each(&mut |expr| found |= expr.is_volatile());
        });
        found
    }
}
