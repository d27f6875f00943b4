//! Lets each kind of statement wait at each of its locks, while each kind of DDL commits, fails or is
//! interrupted.
//!
//! The two servers take some locks at different times, so they need not give the same outcome. Quorate's
//! outcome must equal an outcome of PostgreSQL if the steps run one after the other, in any order. A step that has
//! failed with 40001 or the like must have left no trace. Otherwise PostgreSQL must give that very outcome
//! in the same interleaving. In the end, `quorate.check_table` must find nothing.

mod parts;
mod stage;

use std::collections::BTreeMap;

use quorate_sql_plan::Rule;

use self::parts::{Case, Ending};
use self::stage::{Outcome, Stage, Step};
use crate::grammar::Generator;
use crate::judge::Judge;
use crate::server::Urls;

/// PostgreSQL does not rebuild an index whose function has changed, so it must read none.
const POSTGRES_SETTINGS: &str =
    "SET enable_indexscan = off; SET enable_bitmapscan = off; SET deadlock_timeout = '50ms'";
const QUORATE_SETTINGS: &str = "SET enable_seqscan = off";
/// After these errors, a step has had no effect, and can be repeated.
const PASSING_ERRORS: [&str; 2] = ["error 40001", "error 40P01"];
const ORDERS: [[Step; 3]; 4] = {
    use Step::{Change, Release, Statement};
    [
        [Change, Release, Statement],
        [Release, Statement, Change],
        [Release, Change, Statement],
        [Statement, Change, Release],
    ]
};

struct Matrix {
    postgres: Stage,
    quorate: Stage,
    /// By the names of a statement and a lock.
    meetings: BTreeMap<[&'static str; 2], bool>,
    /// PostgreSQL's outcomes, by the requests of the steps.
    serial: BTreeMap<String, Outcome>,
}

/// Runs up to `count` cases whose names have all these words. The seed decides their order.
pub(crate) async fn check(
    judge: &mut Judge,
    urls: &Urls,
    count: usize,
    words: &[String],
    disabled: &[Rule],
) {
    if count == 0 {
        return;
    }
    let mut settings = QUORATE_SETTINGS.to_owned();
    if !disabled.is_empty() {
        let names = Vec::from_iter(disabled.iter().map(|rule| rule.name())).join(",");
        settings += &format!("; SET quorate.disabled_rules = '{names}'");
    }
    let mut matrix = Matrix {
        postgres: Stage::open([&urls.postgres; 2].map(|url| &**url), POSTGRES_SETTINGS).await,
        quorate: Stage::open(urls.nodes.each_ref().map(|url| &**url), &settings).await,
        meetings: BTreeMap::new(),
        serial: BTreeMap::new(),
    };
    let mut cases = parts::cases();
    cases.retain(|case| {
        let name = case.to_string();
        words.iter().all(|word| name.split(' ').any(|own| own == word))
    });
    assert!(!cases.is_empty(), "no case has the words {words:?}");
    let mut played = 0;
    for case in Generator::new(judge.seed).shuffled(cases) {
        if played < count && matrix.has_wait(&case).await {
            played += 1;
            let verdict = matrix.play(&case).await;
            judge.count("matrix", verdict);
        }
    }
}

impl Matrix {
    /// PostgreSQL tells which locks a statement takes. Its answer is quicker.
    async fn has_wait(&mut self, case: &Case) -> bool {
        let Some(lock) = case.lock else { return true };
        let names = [&*case.statement.name, &*lock.name];
        if !self.meetings.contains_key(&names) {
            self.meetings.insert(names, self.postgres.meets(case.statement, lock).await);
        }
        self.meetings[&names]
    }

    async fn play(&mut self, case: &Case) -> Option<&'static str> {
        let found = self.quorate.interleave(case).await;
        if let Some(damage) = self.quorate.damage().await {
            println!("-- {case}\n-- the check has found: {damage}\n");
            return None;
        }
        let is_passing = |reply: &String| PASSING_ERRORS.contains(&&**reply);
        if found.change.iter().any(is_passing) {
            let alone = self.quorate.serialize(case, &[Step::Change]).await;
            if alone.change.iter().any(is_passing) {
                println!("-- {case}\n-- the change also fails alone: {alone:?}\n");
                return None;
            }
        }
        if self.is_serial(case, &found).await {
            return Some(match found.statement.iter().any(is_passing) {
                true => "the statement has failed without a trace, and can be repeated",
                false => "as if the steps had run one after the other",
            });
        }
        let expected = self.postgres.interleave(case).await;
        if expected == found {
            return Some("as in PostgreSQL, although no order of the steps gives that");
        }
        // A session of PostgreSQL keeps the row type that a function has declared, also after another
        // table has taken its name. A new session does not, so leave out the step that has compiled it.
        let fails_twice =
            expected.statement == ["error 42601"] && expected.repetition == expected.statement;
        if case.statement.name == "trigger"
            && fails_twice
            && found.statement == expected.statement
            && found.repetition != expected.repetition
        {
            let statement = vec![PASSING_ERRORS[0].to_owned()];
            if self.is_serial(case, &Outcome { statement, ..found.clone() }).await {
                return Some(
                    "the statement fails as in PostgreSQL, and repeats as in a new session",
                );
            }
        }
        println!("-- {case}\n-- PostgreSQL: {expected:?}\n-- Quorate:    {found:?}\n");
        None
    }

    async fn is_serial(&mut self, case: &Case, found: &Outcome) -> bool {
        let mut found = found.clone();
        let mut omitted = Vec::new();
        for step in ORDERS[0] {
            let has_failed = |reply: &String| {
                let is_planned = match case.ending {
                    Ending::Commits => false,
                    Ending::Fails => reply.starts_with("error") && !reply.starts_with("error XX"),
                    Ending::IsInterrupted => reply == "error 57014",
                };
                PASSING_ERRORS.contains(&&**reply) || (step == Step::Change && is_planned)
            };
            if found.replies_mut(step).iter().any(has_failed) {
                found.replies_mut(step).clear();
                omitted.push(step);
            }
        }
        for order in ORDERS {
            let steps = Vec::from_iter(order.into_iter().filter(|step| !omitted.contains(step)));
            if *self.serial_outcome(case, &steps).await == found {
                return true;
            }
        }
        false
    }

    async fn serial_outcome(&mut self, case: &Case, steps: &[Step]) -> &Outcome {
        let requests = steps.iter().flat_map(|step| step.requests(case));
        let key = format!("{} {:?}", case.statement.name, Vec::from_iter(requests));
        if !self.serial.contains_key(&key) {
            self.serial.insert(key.clone(), self.postgres.serialize(case, steps).await);
        }
        &self.serial[&key]
    }
}
