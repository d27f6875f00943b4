//! Flattens nested joins into tables and the conditions between them.
//!
//! The right side of a left, semi or anti join stays whole. It can join at any time after the
//! tables that its conditions read, because `(a LEFT JOIN b) JOIN c` equals
//! `(a JOIN c) LEFT JOIN b` as long as conditions on `b` wait for it.

use std::collections::BTreeMap;

use quorate_sql_functions::Comparison;
use quorate_sql_types::Result;

use crate::expr::{Expr, Var};
use crate::too_complex;
use crate::tree::{JoinKind, Kind, Node};

/// A set of a graph's tables, with one bit for each.
pub(super) type Tables = u128;

/// The most equalities from which others are derived.
const EQUALITIES_MAX: usize = 256;
/// The most equal columns of which each pair gets an edge.
const CLIQUE_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Graph {
    pub(super) members: Vec<Member>,
    pub(super) edges: Vec<Edge>,
    /// The conditions that read none of the tables.
    pub(super) unattached: Vec<Expr>,
    owners: BTreeMap<Var, usize>,
}

/// A table of the graph, or any other subtree that stays whole.
pub(super) struct Member {
    pub(super) node: Node,
    /// How it joins the members before it.
    pub(super) kind: JoinKind,
    /// The conditions on it alone.
    pub(super) filters: Vec<Expr>,
    /// The members whose rows the subtree itself reads.
    pub(super) lateral: Tables,
    /// The members that must come before it.
    pub(super) requires: Tables,
}

pub(super) struct Edge {
    pub(super) condition: Expr,
    /// It applies as soon as all of these are joined.
    pub(super) tables: Tables,
    /// For an equality, the tables of each side.
    sides: Option<[Tables; 2]>,
    pub(super) origin: Origin,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Origin {
    /// WHERE, or an inner join.
    Filter,
    /// Decides the matches of the member at this place, which is not an inner one.
    On(usize),
    /// It follows from other edges.
    Derived,
}

impl Edge {
    /// If it equates this member with others: the others' side, and the member's.
    pub(super) fn key(&self, member: usize) -> Option<(&Expr, &Expr)> {
        let (sides, args) = (self.sides?, &self.condition.args);
        let own = sides.iter().position(|side| *side == 1 << member)?;
        (sides[1 - own] & 1 << member == 0).then(|| (&args[1 - own], &args[own]))
    }
}

impl Graph {
    pub(super) fn new(node: Node, filters: Vec<Expr>) -> Result<Self> {
        let (mut graph, mut conditions) = (Self::default(), Vec::new());
        graph.gather(node, &mut conditions)?;
        conditions.extend(filters);
        let derived = graph.carry_equalities(&mut conditions);
        for place in 0..graph.members.len() {
            for condition in std::mem::take(&mut graph.members[place].filters) {
                graph.attach(condition, Origin::On(place));
            }
        }
        conditions.into_iter().for_each(|condition| graph.attach(condition, Origin::Filter));
        derived.into_iter().for_each(|condition| graph.attach(condition, Origin::Derived));
        Ok(graph)
    }

    fn gather(&mut self, mut node: Node, conditions: &mut Vec<Expr>) -> Result<()> {
        match node.kind {
            Kind::Filter(own) => {
                self.gather(node.inputs.remove(0), conditions)?;
                conditions.extend(own);
            }
            Kind::Join(join) if join.kind == JoinKind::Inner => {
                node.inputs.into_iter().try_for_each(|input| self.gather(input, conditions))?;
                conditions.extend(join.conditions);
            }
            Kind::Join(join) if join.kind != JoinKind::Full => {
                self.gather(node.inputs.remove(0), conditions)?;
                self.add_member(node.inputs.remove(0), join.kind, join.conditions)?;
            }
            _ => self.add_member(node, JoinKind::Inner, Vec::new())?,
        }
        Ok(())
    }

    /// Until `attach` has run, the member's filters hold all its conditions.
    fn add_member(&mut self, node: Node, kind: JoinKind, filters: Vec<Expr>) -> Result<()> {
        let place = self.members.len();
        if place == Tables::BITS as usize {
            return Err(too_complex(place, "tables in one join"));
        }
        let mut lateral = 0;
        node.each_read(&mut |var| lateral |= self.owner(var));
        self.owners.extend(node.defined().into_iter().map(|var| (var, place)));
        self.members.push(Member { node, kind, filters, lateral, requires: lateral });
        Ok(())
    }

    pub(super) fn owner(&self, var: Var) -> Tables {
        self.owners.get(&var).map_or(0, |place| 1 << place)
    }

    fn tables(&self, expr: &Expr) -> Tables {
        let mut tables = 0;
        expr.each_var(&mut |var| tables |= self.owner(var));
        tables
    }

    fn attach(&mut self, condition: Expr, origin: Origin) {
        let mut tables = self.tables(&condition);
        if let Origin::On(place) = origin {
            self.members[place].requires |= tables & !(1 << place);
            tables |= 1 << place;
        }
        let Some(first) = self.members.get_mut(tables.trailing_zeros() as usize) else {
            return self.unattached.push(condition);
        };
        if tables.is_power_of_two()
            && (first.kind == JoinKind::Inner || matches!(origin, Origin::On(_)))
        {
            return first.filters.push(condition);
        }
        let sides = condition.equated().next().map(|(a, b)| [self.tables(a), self.tables(b)]);
        self.edges.push(Edge { condition, tables, sides, origin });
    }

    /// From `a = b AND b = 1` follows `a = 1`, which replaces `a = b`. From `a = b AND b = c`
    /// follows `a = c`, which is returned.
    fn carry_equalities(&mut self, conditions: &mut Vec<Expr>) -> Vec<Expr> {
        let mut derived = Vec::new();
        for class in self.classes(conditions) {
            let is_member = |expr: &Expr| class.iter().any(|column| column.op == expr.op);
            let is_stated = |conditions: &[Expr], a: &Expr, b: &Expr| {
                conditions.iter().flat_map(Expr::equated).any(|(x, y)| x.op == a.op && y == b)
            };
            let fixed = conditions.iter().flat_map(Expr::equated).find(|(column, value)| {
                is_member(column)
                    && self.tables(value) == 0
                    && value.is_repeatable()
                    && value.size() < EQUALITIES_MAX
            });
            let Some(value) = fixed.map(|(_, value)| value.clone()) else {
                for (place, a) in class.iter().enumerate().take(CLIQUE_MAX) {
                    let unstated = class[..place].iter().filter(|b| !is_stated(conditions, a, b));
                    derived.extend(unstated.map(|b| a.clone().compare(Comparison::Eq, b.clone())));
                }
                continue;
            };
            conditions.retain(|test| !test.equated().any(|(a, b)| is_member(a) && is_member(b)));
            for column in &class {
                if !is_stated(conditions, column, &value) {
                    conditions.push(column.clone().compare(Comparison::Eq, value.clone()));
                }
            }
            // The matches of an outer join matter only for rows that have the value.
            for test in self.members.iter_mut().flat_map(|member| &mut member.filters) {
                let other = test
                    .equated()
                    .find(|(column, _)| is_member(column))
                    .map(|(_, other)| other.clone());
                if let Some(other) = other {
                    *test = other.compare(Comparison::Eq, value.clone());
                }
            }
        }
        derived
    }

    /// Groups the columns of inner members that appear in equalities, by their equality.
    fn classes(&self, conditions: &[Expr]) -> Vec<Vec<Expr>> {
        let is_inner_column = |expr: &&Expr| {
            let owner = expr.as_var().and_then(|var| self.owners.get(&var));
            owner.is_some_and(|&place| self.members[place].kind == JoinKind::Inner)
        };
        let mut classes: Vec<Vec<Expr>> = Vec::new();
        for (a, b) in
            conditions.iter().filter_map(|test| test.equated().next()).take(EQUALITIES_MAX)
        {
            let mut merged = Vec::new();
            for column in [a, b].into_iter().filter(is_inner_column) {
                let has_column =
                    |class: &Vec<Expr>| class.iter().any(|other| other.op == column.op);
                match classes.iter().position(has_column) {
                    Some(place) => merged.extend(classes.remove(place)),
                    None if has_column(&merged) => {}
                    None => merged.push(column.clone()),
                }
            }
            classes.extend(Some(merged).filter(|class| !class.is_empty()));
        }
        classes
    }
}
