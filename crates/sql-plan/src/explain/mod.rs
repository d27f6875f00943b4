//! Prints a plan in the layout of PostgreSQL's EXPLAIN.

mod expression;
mod json;
mod operator;
mod sql_json;

use std::time::Duration;

use quorate_sql_types::FormatContext;

use self::expression::Names;
use crate::Plan;
use crate::tree::{Kind, Node};

/// Deeper operators are not indented further, so the size of the text stays linear.
const INDENT_MAX: usize = 240;

/// What EXPLAIN shows.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExplainOptions {
    /// The estimated rows.
    pub costs: bool,
    /// The measured times.
    pub timing: bool,
    /// Computed columns, and the values that each operator passes on.
    pub verbose: bool,
}

/// What an operator and its inputs did, summed over all its runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Measured {
    /// The rows that it yielded.
    pub rows: u64,
    /// How often it started.
    pub loops: u64,
    /// How often it waited for ranges.
    pub round_trips: u64,
    /// The bytes that it wrote to temporary files.
    pub spilled_bytes: u64,
    /// The elapsed time.
    pub time: Duration,
}

struct Printer<'a> {
    names: Names<'a>,
    options: ExplainOptions,
    measured: &'a [Measured],
    lines: Vec<String>,
}

impl Plan {
    /// The lines of EXPLAIN. `measured` is empty, or has an entry for each node's ID.
    pub fn explain(
        &self,
        options: ExplainOptions,
        format: &dyn FormatContext,
        measured: &[Measured],
    ) -> Vec<String> {
        let mut printer =
            Printer { names: Names::new(self, format), options, measured, lines: Vec::new() };
        printer.node(&self.main.root, 0);
        for (title, root) in self.subplans() {
            printer.lines.push(title);
            printer.node(root, 6);
        }
        printer.lines
    }

    fn subplans(&self) -> impl Iterator<Item = (String, &Node)> {
        let common =
            self.common_tables.iter().map(|table| (format!("CTE {}", table.name), &table.tree));
        let subqueries = (1..)
            .zip(&self.subqueries)
            .map(|(number, query)| (format!("SubPlan {number}"), &query.tree));
        common.chain(subqueries).filter_map(|(title, tree)| Some((title, &tree.as_ref()?.root)))
    }
}

impl Printer<'_> {
    fn node(&mut self, node: &Node, indent: usize) {
        let node = self.shown(node);
        let arrow = if indent == 0 { "" } else { "->  " };
        let (name, rest) = self.names.title(&node.kind);
        let space = if rest.is_empty() { "" } else { " " };
        let mut line = format!("{arrow:>indent$}{name}{space}{rest}");
        if self.options.costs {
            line += &format!("  (rows={:.0})", node.rows);
        }
        if let Some(measured) = self.measured.get(node.id) {
            line += &format!(" ({})", self.measurement(measured));
        }
        self.lines.push(line);
        for (label, text) in self.details(node) {
            self.lines.push(format!("{:indent$}  {label}: {text}", ""));
        }
        node.inputs.iter().for_each(|input| self.node(input, INDENT_MAX.min(indent + 6)));
    }

    fn shown<'n>(&self, node: &'n Node) -> &'n Node {
        match node.kind {
            Kind::Compute(_) if !self.options.verbose => self.shown(&node.inputs[0]),
            _ => node,
        }
    }

    fn details(&self, node: &Node) -> Vec<(&'static str, String)> {
        let mut details = self.names.details(&node.kind);
        if self.options.verbose {
            details.push((
                "Output",
                Vec::from_iter(node.output.iter().map(|var| self.names.var(*var))).join(", "),
            ));
        }
        details.retain(|(_, text)| !text.is_empty());
        details
    }

    fn measurement(
        &self,
        Measured { rows, loops, round_trips, spilled_bytes, time }: &Measured,
    ) -> String {
        if *loops == 0 {
            return "never executed".into();
        }
        let mut text = format!("actual rows={rows} loops={loops} round trips={round_trips}");
        if *spilled_bytes > 0 {
            text += &format!(" spilled={}kB", spilled_bytes.div_ceil(1024));
        }
        if self.options.timing {
            text += &format!(" time={:.3} ms", time.as_secs_f64() * 1e3);
        }
        text
    }
}
