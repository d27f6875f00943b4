//! Prints a plan in the layout of PostgreSQL's EXPLAIN.

mod expression;
mod operator;

use std::time::Duration;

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
    pub fn explain(&self, options: ExplainOptions, measured: &[Measured]) -> Vec<String> {
        let mut printer = Printer { names: Names::new(self), options, measured, lines: Vec::new() };
        printer.node(&self.main.root, 0);
        let common =
            self.common_tables.iter().map(|table| (format!("CTE {}", table.name), &table.tree));
        let subqueries = (1..)
            .zip(&self.subqueries)
            .map(|(number, query)| (format!("SubPlan {number}"), &query.tree));
        for (title, tree) in common.chain(subqueries) {
            if let Some(tree) = tree {
                printer.lines.push(title);
                printer.node(&tree.root, 6);
            }
        }
        printer.lines
    }
}

impl Printer<'_> {
    fn node(&mut self, node: &Node, indent: usize) {
        if matches!(node.kind, Kind::Compute(_)) && !self.options.verbose {
            return self.node(&node.inputs[0], indent);
        }
        let arrow = if indent == 0 { "" } else { "->  " };
        let mut line = format!("{arrow:>indent$}{}", self.names.title(&node.kind));
        if self.options.costs {
            line += &format!("  (rows={:.0})", node.rows);
        }
        if let Some(measured) = self.measured.get(node.id) {
            line += &format!(" ({})", self.measurement(measured));
        }
        self.lines.push(line);
        let mut details = self.names.details(&node.kind);
        if self.options.verbose {
            details.push((
                "Output",
                Vec::from_iter(node.output.iter().map(|var| self.names.var(*var))).join(", "),
            ));
        }
        for (label, text) in details.into_iter().filter(|(_, text)| !text.is_empty()) {
            self.lines.push(format!("{:indent$}  {label}: {text}", ""));
        }
        node.inputs.iter().for_each(|input| self.node(input, INDENT_MAX.min(indent + 6)));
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
