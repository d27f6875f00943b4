//! EXPLAIN (FORMAT JSON), with PostgreSQL's structure and, where they apply, its keys.

use std::fmt::Display;
use std::time::Duration;

use quorate_sql_types::FormatContext;
use quorate_sql_types::json::quote;

use super::{ExplainOptions, INDENT_MAX, Measured, Names, Printer};
use crate::Plan;
use crate::tree::{Kind, Node};

impl Plan {
    /// Like [`Self::explain`], as one document. The named times follow the plan.
    pub fn explain_json(
        &self,
        options: ExplainOptions,
        format: &dyn FormatContext,
        measured: &[Measured],
        times: &[(&str, Duration)],
    ) -> String {
        let printer =
            Printer { names: Names::new(self, format), options, measured, lines: Vec::new() };
        let mut json = Json { text: "[".into(), depth: 1 };
        json.open("{");
        json.open("\"Plan\": {");
        json.node(&printer, &self.main.root, self.subplans().collect());
        json.close('}');
        times.iter().for_each(|(key, time)| json.time(key, *time));
        json.close('}');
        json.close(']');
        json.text
    }
}

struct Json {
    text: String,
    depth: usize,
}

impl Json {
    fn node(&mut self, printer: &Printer<'_>, node: &Node, subplans: Vec<(String, &Node)>) {
        let node = printer.shown(node);
        self.title(printer, &node.kind);
        if printer.options.costs {
            self.number("Plan Rows", node.rows.round());
        }
        if let Some(Measured { rows, loops, round_trips, spilled_bytes, time }) =
            printer.measured.get(node.id)
        {
            if printer.options.timing {
                self.time("Actual Total Time", *time);
            }
            self.number("Actual Rows", rows);
            self.number("Actual Loops", loops);
            self.number("Round Trips", round_trips);
            self.number("Spilled Bytes", spilled_bytes);
        }
        printer.details(node).iter().for_each(|(key, text)| self.string(key, text));
        if node.inputs.is_empty() && subplans.is_empty() {
            return;
        }
        self.open("\"Plans\": [");
        for (name, child) in node.inputs.iter().map(|input| (String::new(), input)).chain(subplans)
        {
            self.open("{");
            self.string("Subplan Name", &name);
            self.node(printer, child, Vec::new());
            self.close('}');
        }
        self.close(']');
    }

    fn title(&mut self, printer: &Printer<'_>, kind: &Kind) {
        let (name, rest) = printer.names.title(kind);
        self.string("Node Type", &name);
        match kind {
            Kind::Scan(scan) => {
                self.string("Index Name", scan.index.map_or("", |it| &scan.table.indexes[it].name));
                self.string("Relation Name", &scan.table.name);
                self.string("Alias", &scan.alias);
            }
            Kind::Virtual(scan) => self.string("Relation Name", &scan.table.name),
            Kind::Change(change) => self.string("Relation Name", &change.table.name),
            _ => self.string("Detail", &rest),
        }
    }

    /// An empty text is left out.
    fn string(&mut self, key: &str, text: &str) {
        if !text.is_empty() {
            self.element(format_args!("\"{key}\": "));
            quote(text, &mut self.text);
        }
    }

    fn number(&mut self, key: &str, number: impl Display) {
        self.element(format_args!("\"{key}\": {number}"));
    }

    fn time(&mut self, key: &str, time: Duration) {
        self.number(key, format_args!("{:.3}", time.as_secs_f64() * 1e3));
    }

    fn open(&mut self, start: &str) {
        self.element(start);
        self.depth += 1;
    }

    fn close(&mut self, end: char) {
        self.depth -= 1;
        self.line(end);
    }

    fn element(&mut self, text: impl Display) {
        if !self.text.ends_with(['[', '{']) {
            self.text.push(',');
        }
        self.line(text);
    }

    fn line(&mut self, text: impl Display) {
        self.text += &format!("\n{:1$}{text}", "", INDENT_MAX.min(2 * self.depth));
    }
}
