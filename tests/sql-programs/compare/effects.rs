//! Checks that rewrites and batches keep when and how often an expression runs.
//!
//! The statements have guarded expressions that fail for some rows, calls that count their runs, or
//! locks on rows that another transaction is changing.

use crate::grammar::Generator;
use crate::judge::Judge;
use crate::server::Urls;
use crate::sessions::{Reply, Session};

const STATEMENTS_PER_ROUND: u64 = 30;
/// PostgreSQL's Memoize would reuse the results of volatile calls.
const SETTINGS: &str = "SET search_path = effects; SET enable_memoize = off";

struct Sessions {
    client: Session,
    rival: Session,
    observer: Session,
}

enum Trial {
    Failing(String),
    Counted(String),
    Locking { update: String, query: String },
}

impl Sessions {
    async fn open(urls: [&str; 2]) -> Self {
        Self {
            client: Session::open(urls[0], SETTINGS).await,
            rival: Session::open(urls[1], SETTINGS).await,
            observer: Session::open(urls[0], SETTINGS).await,
        }
    }

    /// Leaves the tables as they were.
    async fn run(&mut self, trial: &Trial) -> Vec<Reply> {
        let Self { client, rival, observer } = self;
        match trial {
            Trial::Failing(sql) => client.start(vec![format!("BEGIN; {sql}"), "ROLLBACK".into()]),
            Trial::Counted(sql) => client.start(vec![
                format!("SELECT setval('calls', 1); BEGIN; {sql}"),
                "ROLLBACK; SELECT nextval('calls') AS calls".into(),
            ]),
            Trial::Locking { update, query } => {
                let before = "CREATE TEMP TABLE saved AS SELECT * FROM pages WHERE id <= 3";
                rival.insist(&format!("BEGIN; {before}; {update}")).await;
                client.start(vec![format!("BEGIN; {query}"), "ROLLBACK".into()]);
                observer.sees_wait_of(client).await;
                rival.insist("COMMIT").await;
            }
        }
        let replies = client.finish().await;
        if let Trial::Locking { .. } = trial {
            let undo =
                "DELETE FROM pages WHERE id <= 3; INSERT INTO pages TABLE saved; DROP TABLE saved";
            rival.insist(undo).await;
        }
        replies
    }
}

/// Checks `count` statements, in one round for each seed.
pub(crate) async fn check(
    judge: &mut Judge,
    urls: &Urls,
    seeds: impl Iterator<Item = u64>,
    count: u64,
) {
    let mut postgres = Sessions::open([&urls.postgres; 2].map(|url| &**url)).await;
    let mut quorate = Sessions::open(urls.nodes.each_ref().map(|url| &**url)).await;
    for seed in seeds.take(count.div_ceil(STATEMENTS_PER_ROUND) as usize) {
        let generator = &mut Generator::new(seed);
        let schema = generator.expand("<e_schema>");
        tokio::join!(postgres.client.insist(&schema), quorate.client.insist(&schema));
        for _ in 0..STATEMENTS_PER_ROUND {
            let (kind, trial) = match generator.random.below(5) {
                0 | 1 => ("failing expressions", Trial::Failing(generator.expand("<e_failing>"))),
                2 | 3 => ("counted calls", Trial::Counted(generator.expand("<e_counted>"))),
                _ => {
                    let [update, query] =
                        ["<e_update>", "<e_locking>"].map(|rule| generator.expand(rule));
                    ("locks behind an update", Trial::Locking { update, query })
                }
            };
            let (expected, found) = tokio::join!(postgres.run(&trial), quorate.run(&trial));
            let verdict = match &trial {
                // That would be a mistake in the grammar.
                _ if expected[0].starts_with("error 42") => None,
                Trial::Failing(_) if expected[0] == "error 22012" => {
                    Some("PostgreSQL fails too, or alone")
                }
                _ => (expected == found).then_some("equal"),
            };
            if verdict.is_none() {
                match trial {
                    Trial::Failing(sql) | Trial::Counted(sql) => println!("-- seed {seed}\n{sql};"),
                    Trial::Locking { update, query } => {
                        println!("-- seed {seed}, behind: {update}\n{query};");
                    }
                }
                println!("-- PostgreSQL: {:.300}", expected.join("; "));
                println!("-- Quorate:    {:.300}\n", found.join("; "));
            }
            judge.count(kind, verdict);
        }
    }
}
