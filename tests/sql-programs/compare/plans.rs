//! Checks that rules, statistics and the values of parameters change only plans, never answers.
//!
//! Most switches do not bear on a given statement. So a variant runs only if EXPLAIN shows a plan
//! that has not run yet. That also tells which rules the statements reach.

use std::collections::BTreeSet;

use quorate_sql_plan::Rule;

use crate::grammar::Generator;
use crate::judge::{Answered, Judge};
use crate::queries::Size;
use crate::server::{Rows, Statement};

const STATEMENTS_PER_ROUND: u64 = 20;
const TABLE_ROWS: [(&str, usize); 3] = [("small", 12), ("medium", 45), ("big", 130)];
/// The sizes of a table while it gets false statistics.
const FALSE_ROWS: [usize; 4] = [0, 2, 600, 600];
/// Small tables favour these methods. Without them, the planner uses those for large tables.
const PLAIN_METHODS: [Rule; 5] =
    [Rule::HashJoin, Rule::SeqScan, Rule::Sort, Rule::HashGroups, Rule::Materialize];
const CACHE_MODES: [&str; 2] = ["force_generic_plan", "force_custom_plan"];

struct Case {
    sql: String,
    /// The same statement with parameters.
    prepared: Option<Prepared>,
    /// What follows the statement in its request.
    ending: &'static str,
    answered: Answered,
    checked_plans: BTreeSet<String>,
}

struct Prepared {
    prepare: String,
    execute: String,
}

struct Round<'a> {
    judge: &'a mut Judge,
    generator: Generator,
    /// The names of the rules that have changed a plan.
    reached: &'a mut BTreeSet<&'static str>,
}

/// Checks `count` statements, in one round for each seed.
pub(crate) async fn check(judge: &mut Judge, seeds: impl Iterator<Item = u64>, count: u64) {
    let mut reached = BTreeSet::new();
    for seed in seeds.take(count.div_ceil(STATEMENTS_PER_ROUND) as usize) {
        judge.seed = seed;
        Round { judge, generator: Generator::new(seed), reached: &mut reached }.run().await;
    }
    let rewrites = Rule::ALL.iter().filter(|rule| !Rule::SHORTCUTS.contains(rule));
    let names = rewrites.map(|rule| rule.name());
    let idle = Vec::from_iter(names.filter(|name| !reached.contains(name)));
    if count > 0 && !idle.is_empty() {
        println!("rules that changed no plan: {}", idle.join(", "));
    }
}

impl Round<'_> {
    async fn run(&mut self) {
        // The general queries reach fewer rules, but have all types and clauses.
        let is_general = self.judge.seed % 5 == 4;
        if is_general {
            crate::create_tables(self.judge, &mut self.generator).await;
        } else {
            self.create_tables().await;
        }
        let mut cases = Vec::new();
        for _ in 0..STATEMENTS_PER_ROUND {
            cases.push(if is_general { self.general_case().await } else { self.case().await });
        }
        self.vary(&mut cases, "plans with false statistics").await;
        let tables = if is_general { "t0, t1, t2" } else { "small, medium, big" };
        self.judge.prepare(format!("ANALYZE {tables}")).await;
        cases.reverse();
        self.vary(&mut cases, "plans with fresh statistics").await;
    }

    /// Leaves each table with false statistics, or with none.
    async fn create_tables(&mut self) {
        let mut script = vec![
            "RESET ALL; DROP TABLE IF EXISTS small, medium, big, days CASCADE; <p_days>".into(),
        ];
        for (name, rows) in TABLE_ROWS {
            let insert = |row, count| {
                format!("INSERT INTO {name} SELECT <{row}> FROM generate_series(1, {count}) i")
            };
            script.push(format!(
                "CREATE TABLE {name} (<p_columns>) WITH (autovacuum_enabled = false); \
                 CREATE INDEX ON {name} <p_join_index>; CREATE INDEX ON {name} <p_skewed_index>; \
                 CREATE INDEX ON {name} <p_other_index>"
            ));
            if !self.generator.one_in(5) {
                let insert = insert("p_false_row", *self.generator.random.choose(&FALSE_ROWS));
                script.push(format!("{insert}; ANALYZE {name}; DELETE FROM {name}"));
            }
            script.push(insert("p_real_row", rows));
        }
        for view in ["first_view", "second_view"] {
            // The query may name either view, and neither need exist yet.
            let query = with_constants(&self.generator.expand("<p_derived>"));
            let query = query.replace("first_view", "medium").replace("second_view", "big");
            script.push(format!("CREATE VIEW {view} AS {query}"));
        }
        for sql in script {
            let sql = self.generator.expand(&sql);
            assert!(self.judge.prepare(sql.clone()).await, "the set-up has failed: {sql}");
        }
    }

    async fn case(&mut self) -> Case {
        let (pattern, rows, ending) = match self.generator.random.below(10) {
            0 => ("<p_change> RETURNING x.*", Rows::Unordered, "; ROLLBACK"),
            1..5 => ("<p_ordered>", Rows::Ordered, ""),
            _ => ("<p_unordered>", Rows::Unordered, ""),
        };
        let marked = self.generator.expand(pattern);
        let (sql, prepared) = (with_constants(&marked), self.with_parameters(&marked));
        let statement = Statement { sql: format!("{sql}{ending}"), rows };
        let answered = self.judge.answer("plans", statement).await;
        Case { sql, prepared, ending, answered, checked_plans: BTreeSet::new() }
    }

    async fn general_case(&mut self) -> Case {
        let answered = self.judge.answer("queries", self.generator.plain_query(Size::Small)).await;
        let sql = answered.statement.sql.clone();
        Case { sql, prepared: None, ending: "", answered, checked_plans: BTreeSet::new() }
    }

    /// Turns most of the marked constants into parameters.
    fn with_parameters(&mut self, marked: &str) -> Option<Prepared> {
        let (mut sql, mut types, mut values) = (String::new(), Vec::new(), Vec::new());
        for (place, piece) in marked.split(['{', '}']).enumerate() {
            if place % 2 == 0 || self.generator.one_in(5) {
                sql += piece;
            } else {
                types.push(if piece.starts_with('\'') { "text" } else { "int" });
                values.push(piece);
                sql += &format!("${}", values.len());
            }
        }
        (!values.is_empty()).then(|| Prepared {
            prepare: format!("DEALLOCATE ALL; PREPARE p({}) AS {sql};", types.join(", ")),
            execute: format!("EXECUTE p({})", values.join(", ")),
        })
    }

    /// Only the first half of the cases gets each single rule switched off.
    async fn vary(&mut self, cases: &mut [Case], kind: &'static str) {
        let half = cases.len().div_ceil(2);
        for (place, case) in cases.iter_mut().enumerate() {
            let mixed = [self.some_of(&PLAIN_METHODS, 2), self.some_of(Rule::ALL, 6)].concat();
            for off in [&[][..], &PLAIN_METHODS, &mixed, &self.some_of(Rule::ALL, 2)] {
                self.check_without(off, case, kind).await;
            }
            if place < half {
                self.check_each_rule(case, kind).await;
            }
            self.check_parameters(case).await;
        }
    }

    async fn check_each_rule(&mut self, case: &mut Case, kind: &'static str) {
        let base = self.base_rules();
        let usual = self.check_without(&base, case, kind).await;
        for &rule in Rule::ALL {
            if self.check_without(&[&base[..], &[rule]].concat(), case, kind).await != usual {
                self.reached.insert(rule.name());
            }
        }
    }

    /// Returns the plan, or the error of planning.
    async fn check_without(&mut self, off: &[Rule], case: &mut Case, kind: &'static str) -> String {
        let setting = disabling(off);
        let explain = format!("{setting} EXPLAIN (VERBOSE, COSTS OFF) {}", case.sql);
        let plan = match self.judge.quorate().query(&explain).await {
            Ok(answer) => answer.rows.into_iter().flatten().flatten().collect(),
            Err(error) if error.sqlstate().is_some() => error.to_string(),
            Err(error) => panic!("seed {}: {error}: {explain}", self.judge.seed),
        };
        if case.checked_plans.insert(plan.clone()) {
            self.check_form(&format!("{setting} {}", case.sql), case, kind).await;
        }
        plan
    }

    async fn check_parameters(&mut self, case: &Case) {
        let Some(Prepared { prepare, execute }) = &case.prepared else { return };
        for mode in CACHE_MODES {
            let setting = disabling(&self.base_rules());
            let sql = format!("{setting} SET LOCAL plan_cache_mode = {mode}; {prepare} {execute}");
            self.check_form(&sql, case, "plans with parameters").await;
        }
    }

    async fn check_form(&mut self, sql: &str, case: &Case, kind: &'static str) {
        let form = Statement { sql: format!("{sql}{}", case.ending), ..case.answered.statement };
        self.judge.check(kind, &case.answered, &form).await;
    }

    fn base_rules(&mut self) -> Vec<Rule> {
        if self.generator.one_in(2) { Vec::new() } else { self.some_of(&PLAIN_METHODS, 2) }
    }

    fn some_of(&mut self, rules: &[Rule], one_in: usize) -> Vec<Rule> {
        rules.iter().copied().filter(|_| self.generator.one_in(one_in)).collect()
    }
}

fn with_constants(marked: &str) -> String {
    marked.replace(['{', '}'], "")
}

/// The setting lasts until the end of its request.
fn disabling(rules: &[Rule]) -> String {
    let names = Vec::from_iter(rules.iter().map(|rule| rule.name()));
    format!("SET LOCAL quorate.disabled_rules = '{}';", names.join(","))
}
