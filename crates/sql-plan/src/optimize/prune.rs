//! Finds the variables that each operator must pass on, and drops unused computations.
//!
//! The binder gives each scan all columns, and each view all its values. If a query reads few of them, an
//! index may cover it, and a sort or a hash table stores less.
//!
//! The walk numbers the operators from the top, so every reader of a variable comes before the operator that
//! sets it. An operator must pass a variable on if a lower number reads it:
//!
//! ```text
//! number   operator                 first reader of     passes on
//! 1        the outputs              name
//! 2        Sort by age              age                 name
//! 3        Filter city = 'Oslo'     city                name, age
//! 4        Scan users                                   name, age, city
//! ```
//!
//! Numbers keep rising from one walk to the next, so the list of readers never needs clearing.
//!
//! # Invariants
//!
//! - A volatile value stays even if nothing reads it.
//! - Afterwards, [`Node::output`] has each variable of the subtree that an operator above it reads.

use super::rewrite;
use crate::expr::{Expr, Var};
use crate::tree::{AggregateCall, IncrementalSort, Kind, Lock, Node, Recheck};
use crate::{Rules, Tree};

#[derive(Default)]
pub(super) struct Pruner {
    /// For each variable, the number of its first reader.
    first_reader: Vec<usize>,
    /// The number of the current tree's outputs. Lower numbers are from earlier walks.
    start: usize,
    /// The number of the current operator.
    number: usize,
    /// Present during the walk that also runs rewrites.
    rules: Option<Rules>,
}

impl Pruner {
    /// For a tree whose methods are not chosen yet. It also runs the rewrites that drop unused operators.
    pub(super) fn simplify(&mut self, tree: &mut Tree, var_count: usize, rules: Rules) {
        self.rules = Some(rules);
        self.prune(tree, var_count);
        self.rules = None;
    }

    pub(super) fn prune(&mut self, tree: &mut Tree, var_count: usize) {
        self.first_reader.resize(var_count, 0);
        self.number += 1;
        self.start = self.number;
        tree.outputs.iter().for_each(|output| self.read(output));
        self.visit(&mut tree.root);
    }

    fn is_read(&self, var: Var) -> bool {
        self.first_reader[var.0] >= self.start
    }

    fn is_needed(&self, call: &AggregateCall) -> bool {
        self.is_read(call.var) || call.args.iter().any(Expr::is_volatile)
    }

    fn read_var(&mut self, var: Var) {
        if !self.is_read(var) {
            self.first_reader[var.0] = self.number;
        }
    }

    fn read(&mut self, expr: &Expr) {
        expr.each_var(&mut |var| self.read_var(var));
    }

    fn visit(&mut self, node: &mut Node) {
        if let Some(rules) = self.rules {
            rewrite::while_pruning(rules, node, &|var| self.is_read(var));
        }
        self.number += 1;
        let number = self.number;
        self.trim(&mut node.kind);
        if node.kind.is_idle() {
            *node = node.inputs.remove(0);
            return self.visit(node);
        }
        // A lock loads whole rows, so its input need not supply their columns.
        let mut reloaded = Vec::new();
        for target in node.kind.lock_mut().iter().flat_map(|lock| &lock.targets) {
            reloaded.extend(
                target.vars.range().map(|var| (var, std::mem::take(&mut self.first_reader[var]))),
            );
            self.read_var(target.vars.last());
        }
        // The right side of a join may read the left.
        node.inputs.iter_mut().rev().for_each(|input| self.visit(input));
        for (var, reader) in reloaded {
            self.first_reader[var] = reader;
        }

        // On the way up, keep the variables whose first reader came before this operator.
        node.output.clear();
        let mut offer = |var: Var| {
            if (self.start..number).contains(&self.first_reader[var.0]) {
                node.output.push(var);
            }
        };
        node.inputs.iter().flat_map(|input| &input.output).copied().for_each(&mut offer);
        node.kind.each_defined(&mut offer);
        node.output.sort_unstable();
        node.output.dedup();
    }

    /// Drops the operator's unused results, and notes what the others read.
    fn trim(&mut self, kind: &mut Kind) {
        match kind {
            Kind::Compute(definitions) => {
                definitions.retain(|definition| {
                    self.is_read(definition.var) || definition.expr.is_volatile()
                });
            }
            Kind::Aggregate(aggregate) | Kind::SortedAggregate(aggregate) => {
                aggregate.calls.retain(|call| self.is_needed(call));
            }
            Kind::Window(window) => window.calls.retain(|call| self.is_needed(call)),
            Kind::Sort(keys)
            | Kind::MergeAppend(keys)
            | Kind::IncrementalSort(IncrementalSort { keys, .. }) => {
                keys.iter().for_each(|key| self.read_var(key.var));
            }
            Kind::NearestSort(sort) => {
                self.read_var(sort.floor);
                sort.keys.iter().for_each(|key| self.read_var(key.var));
            }
            Kind::Recursive(recursive) => recursive.vars.iter().for_each(|var| self.read_var(var)),
            Kind::Scan(scan) => scan.needs_handle = self.is_read(scan.vars.last()),
            // No lock loads the row of a view for its triggers.
            Kind::Change(change) if change.table().is_none() => {
                change.old.iter().for_each(|var| self.read_var(var));
            }
            Kind::Lock(lock) => self.trim_recheck(lock),
            _ => {}
        }
        kind.each_expr(&mut |expr| self.read(expr));
        let (columns, vars, count) = match kind {
            Kind::Scan(scan) => (&mut scan.columns, scan.vars, scan.table.columns.len()),
            Kind::Virtual(scan) => (&mut scan.columns, scan.vars, scan.vars.count),
            _ => return,
        };
        columns.clear();
        columns.extend((0..count).filter(|&place| self.is_read(vars.at(place))));
    }

    /// Goes backwards, because a step may be needed only by a later one.
    fn trim_recheck(&mut self, lock: &mut Lock) {
        for place in (0..lock.recheck.len()).rev() {
            match &lock.recheck[place] {
                Recheck::Define(definition) if !self.is_read(definition.var) => {
                    drop(lock.recheck.remove(place));
                }
                Recheck::Define(definition) => self.read(&definition.expr),
                Recheck::Require(condition) | Recheck::NullUnless(condition, _) => {
                    self.read(condition);
                }
            }
        }
    }
}
