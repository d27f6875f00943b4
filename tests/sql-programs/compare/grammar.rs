//! Expands the rules of the files `*.grammar`.
//!
//! A line is `name = text ;; text`, and an indented line adds more alternatives. In a text,
//! `<name>` stands for one of that rule's alternatives. Code supplies what depends on the scope:
//! for a kind of values such as `int`, `<int>` may be a column, and `<int.query>` is a subquery.
//! Unless `a.b` is a rule itself, `<a.b>` is the rule `b`, with `<T>` in it standing for `<a>`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_fuzz::Random;

use crate::schema::{Column, KINDS, Kind, Table};

const DEPTH_MAX: usize = 2;

static RULES: LazyLock<BTreeMap<&str, Vec<&str>>> = LazyLock::new(|| {
    let files = [
        include_str!("values.grammar"),
        include_str!("calls.grammar"),
        include_str!("documents.grammar"),
        include_str!("effects.grammar"),
        include_str!("migrations.grammar"),
        include_str!("plans.grammar"),
        include_str!("queries.grammar"),
        include_str!("transactions.grammar"),
    ];
    let (mut rules, mut name) = (BTreeMap::<_, Vec<_>>::new(), "");
    for mut line in files
        .into_iter()
        .flat_map(str::lines)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        if !line.starts_with(' ') {
            (name, line) = line.split_once(" = ").expect(line);
            assert!(!rules.contains_key(name), "two rules are named {name}");
        }
        rules.entry(name).or_default().extend(line.split(";;").map(str::trim));
    }
    rules
});

pub(crate) fn alternatives(rule: &str) -> &'static [&'static str] {
    RULES.get(rule).map_or(&[], Vec::as_slice)
}

pub(crate) struct Generator {
    pub random: Random,
    pub tables: Vec<Table>,
    /// The large table, and a view that joins it with itself.
    pub large: Vec<Table>,
    /// What an expression can refer to.
    pub scope: Vec<Column>,
    /// The levels of expressions that may still nest.
    pub depth: usize,
    /// The subqueries and joins that the statement may still have. This bounds its work.
    pub budget: usize,
    /// The values of `$1` and so on, while a prepared statement is generated.
    pub parameters: Option<Vec<String>>,
    counter: usize,
}

impl Generator {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            tables: vec![],
            large: vec![],
            scope: vec![],
            depth: DEPTH_MAX,
            budget: 0,
            parameters: None,
            counter: 0,
        }
    }

    /// Chooses the size of the next statement. Plain columns let more rows through its clauses than
    /// deep expressions do.
    pub(crate) fn begin_statement(&mut self, budget_max: usize) {
        self.budget = self.random.below(budget_max + 1);
        self.depth = self.random.below(DEPTH_MAX + 1);
    }

    pub(crate) fn one_in(&mut self, count: usize) -> bool {
        self.random.below(count) == 0
    }

    /// A number that this round has not used.
    pub(crate) fn fresh(&mut self) -> usize {
        self.counter += 1;
        self.counter
    }

    /// From one to `most` results.
    pub(crate) fn several<T>(
        &mut self,
        most: usize,
        mut make: impl FnMut(&mut Self) -> T,
    ) -> Vec<T> {
        (0..=self.random.below(most)).map(|_| make(self)).collect()
    }

    pub(crate) fn shuffled<T>(&mut self, mut items: Vec<T>) -> Vec<T> {
        (1..items.len()).for_each(|place| items.swap(place, self.random.below(place + 1)));
        items
    }

    pub(crate) fn with_scope<T>(
        &mut self,
        scope: Vec<Column>,
        make: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let outer = std::mem::replace(&mut self.scope, scope);
        let made = make(self);
        self.scope = outer;
        made
    }

    pub(crate) fn expand(&mut self, text: &str) -> String {
        let is_name = |name: &str| {
            !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "._".contains(c))
        };
        let mut pieces = text.split('<');
        let mut out = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            match piece.split_once('>').filter(|(name, _)| is_name(name)) {
                Some((name, rest)) => out.extend([&self.placeholder(name), rest]),
                None => out.extend(["<", piece]),
            }
        }
        out
    }

    fn placeholder(&mut self, name: &str) -> String {
        let (head, tail) = name.split_once('.').unwrap_or((name, ""));
        match (KINDS.iter().find(|kind| **kind == head), tail) {
            (Some(kind), "") => self.expression(kind),
            (Some(kind), "query") => self.subquery(&[kind]),
            (Some(kind), "pairs") => self.subquery(&[kind, "int"]),
            (Some(kind), "column") => self.column(kind),
            (Some(kind), "constant") => self.constant(kind),
            _ if name == "test" => {
                let kind = self.likely_kind();
                self.rule("test", kind)
            }
            (_, "name") => format!("\"{head}\""),
            _ => self.rule(if RULES.contains_key(name) { name } else { tail }, head),
        }
    }

    /// Expands an alternative of a rule, in which `<T>` stands for a kind or type.
    pub(crate) fn rule(&mut self, name: &str, kind: &str) -> String {
        assert!(RULES.contains_key(name), "no rule {name}");
        let text = self.random.choose(alternatives(name)).replace("<T", &format!("<{kind}"));
        self.expand(&text)
    }

    pub(crate) fn likely_kind(&mut self) -> Kind {
        if self.scope.is_empty() {
            self.random.choose::<Kind>(KINDS)
        } else {
            self.random.choose(&self.scope).kind
        }
    }

    pub(crate) fn expression(&mut self, kind: Kind) -> String {
        if self.depth == 0 || self.one_in(2) {
            return if self.one_in(5) { self.constant(kind) } else { self.column(kind) };
        }
        self.depth -= 1;
        let rule = if self.one_in(3) { "expression" } else { kind };
        let text = self.rule(rule, kind);
        self.depth += 1;
        format!("({text})")
    }

    fn column(&mut self, kind: Kind) -> String {
        match &Vec::from_iter(self.scope.iter().filter(|column| column.kind == kind))[..] {
            [] => self.constant(kind),
            columns => self.random.choose(columns).sql.clone(),
        }
    }

    pub(crate) fn constant(&mut self, kind: Kind) -> String {
        let mut value = self.rule("stored", kind);
        if let Some(parameters) = &mut self.parameters {
            parameters.push(value);
            value = format!("${}", parameters.len());
        }
        format!("{value}::{}", self.rule(&format!("{kind}.type"), kind))
    }
}
