//! Generates one SELECT. Each clause is chosen by itself, so that all combinations occur.

use crate::grammar::Generator;
use crate::queries::{Size, Source};
use crate::schema::{Column, Kind, names};
use crate::server::Rows;

/// What a select list has.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Outputs {
    /// One expression for each kind.
    OfKinds,
    /// The same, in a part of a set operation. There, PostgreSQL's plan decides whether sets expand
    /// before the sort, so only an order by the outputs is complete.
    OfPart,
    /// After those, every column, key, aggregate and window call, so that no wrong value stays hidden.
    WithInputs,
}

/// The clauses between WHERE and the select list.
#[derive(Default)]
struct Clauses {
    /// The keys of GROUP BY.
    keys: Vec<Column>,
    has_grouping_sets: bool,
    /// HAVING and WINDOW.
    rest: String,
    /// Rows that agree in these have the same outputs, so an order by all of them leaves no choice.
    inputs: Vec<Column>,
    /// What the select list may use.
    visible: Vec<Column>,
}

impl Generator {
    pub(crate) fn select(
        &mut self,
        kinds: &[Kind],
        wanted: Outputs,
        rows: Rows,
        size: Size,
    ) -> String {
        let Source { sql, columns } = self.joins(size);
        let visible = [&self.scope[..], &columns].concat();
        let condition = self.with_scope(visible.clone(), |this| this.expand("<where>"));
        let mut clauses = Clauses { inputs: columns, visible, ..Clauses::default() };
        if self.one_in(3) {
            self.add_groups(&mut clauses, kinds);
        }
        if self.one_in(6) {
            self.add_windows(&mut clauses, kinds);
        }
        let mut outputs = self.with_scope(clauses.visible.clone(), |this| this.outputs(kinds));
        if wanted == Outputs::WithInputs {
            outputs.extend_from_slice(&clauses.inputs);
        }
        let rest = self.group_by(&clauses, &outputs) + &clauses.rest;
        let has_distinct_on = self.one_in(6);
        let mut distinct = if has_distinct_on { String::new() } else { self.expand("<distinct>") };
        let keys = if distinct.is_empty() && wanted != Outputs::OfPart && self.one_in(2) {
            self.shuffled(clauses.inputs.into_iter().map(|input| input.sql).collect())
        } else {
            self.positions(outputs.len())
        };
        if has_distinct_on {
            let count = 1 + self.random.below(keys.len().min(2));
            distinct = format!("DISTINCT ON ({})", keys[..count].join(", "));
        }
        let is_ordered = has_distinct_on || rows == Rows::Ordered;
        let order = if is_ordered { self.order(&keys) } else { String::new() };
        format!("SELECT {distinct} {} FROM {sql} {condition}{rest}{order}", names(&outputs))
    }

    fn outputs(&mut self, kinds: &[Kind]) -> Vec<Column> {
        let mut outputs = Vec::<Column>::new();
        for kind in kinds {
            let sql = match outputs.iter().rfind(|earlier| earlier.kind == *kind) {
                Some(earlier) if self.one_in(3) => earlier.sql.clone(),
                _ if self.one_in(10) => self.expand(&format!("<{kind}.expanded>")),
                _ => self.expression(kind),
            };
            outputs.push(Column { sql, kind });
        }
        outputs
    }

    fn add_groups(&mut self, clauses: &mut Clauses, kinds: &[Kind]) {
        let mut keys = self.shuffled(clauses.inputs.clone());
        keys.truncate(self.random.below(5));
        for key in &mut keys {
            key.sql = self.with_scope(vec![key.clone()], |this| this.rule("group_key", key.kind));
        }
        let aggregate =
            |this: &mut Self, kind| Column { sql: format!("({})", this.aggregate(kind)), kind };
        let mut inputs = self.with_scope(clauses.inputs.clone(), |this| {
            Vec::from_iter(kinds.iter().map(|kind| aggregate(this, *kind)))
        });
        clauses.has_grouping_sets = !keys.is_empty() && !self.one_in(3);
        if clauses.has_grouping_sets {
            inputs.push(Column { sql: format!("GROUPING({})", names(&keys)), kind: "int" });
        }
        inputs.extend_from_slice(&keys);
        clauses.keys = keys;
        clauses.rest = self.with_scope(inputs.clone(), |this| this.expand(" <having>"));
        (clauses.visible, clauses.inputs) = (inputs.clone(), inputs);
    }

    /// A key that is also an output can go by that number.
    fn group_by(&mut self, clauses: &Clauses, outputs: &[Column]) -> String {
        let mut keys = clauses.keys.clone();
        for key in &mut keys {
            if let Some(place) = outputs.iter().position(|output| output.sql == key.sql)
                && self.one_in(3)
            {
                key.sql = (place + 1).to_string();
            }
        }
        match &keys[..] {
            [] => String::new(),
            keys if clauses.has_grouping_sets => format!(" GROUP BY {}", self.grouping_sets(keys)),
            keys => format!(" GROUP BY {}", names(keys)),
        }
    }

    /// Each key occurs, and some do twice.
    fn grouping_sets(&mut self, keys: &[Column]) -> String {
        let common = if self.one_in(3) { self.random.below(keys.len()) } else { 0 };
        let mut parts = Vec::from_iter(keys[..common].iter().map(|key| key.sql.clone()));
        let mut sets = Vec::from_iter(keys[common..].iter().map(|key| key.sql.clone()));
        if self.one_in(3) {
            let set = self.several(2, |this| this.random.choose(keys).clone());
            sets.push(format!("({})", names(&set)));
        }
        parts.push(format!("{}{})", self.expand("<grouping_sets>"), sets.join(", ")));
        format!("{} {}", self.expand("<distinct>"), parts.join(", "))
    }

    fn add_windows(&mut self, clauses: &mut Clauses, kinds: &[Kind]) {
        let keys = self.shuffled(clauses.inputs.clone());
        let keys = Vec::from_iter(keys.iter().map(|key| format!("{} <direction>", key.sql)));
        let window = format!(" WINDOW w AS (<partition> ORDER BY {})", keys.join(", "));
        let calls = self.with_scope(clauses.inputs.clone(), |this| {
            clauses.rest += &this.expand(&window);
            Vec::from_iter(kinds.iter().map(|kind| this.window_call(kind)))
        });
        clauses.inputs.extend_from_slice(&calls);
        clauses.visible = if self.one_in(2) { calls } else { clauses.inputs.clone() };
    }

    fn window_call(&mut self, kind: Kind) -> Column {
        let call = if kind == "int" && !self.one_in(4) {
            self.expand("<counted> % 200")
        } else {
            self.rule("windowed", kind)
        };
        Column { sql: format!("({call})"), kind }
    }
}
