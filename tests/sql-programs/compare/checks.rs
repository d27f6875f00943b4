//! Checks that need no oracle: Quorate must give the same rows for two forms of one query.

use sql_tests::cluster::{eventually, rows};

use crate::grammar::Generator;
use crate::judge::Judge;
use crate::queries::{Size, Source};
use crate::schema::{LARGE, Table, names};
use crate::server::{Rows, Statement};

/// A query on the large table takes as long as about ten others.
const LARGE_QUERIES: usize = 25;
const TINY_RANGES_MIN: usize = 6;

/// Runs a query, and one other form of it.
pub(crate) async fn check_one_form(judge: &mut Judge, generator: &mut Generator) {
    match generator.random.below(5) {
        0 | 1 => check_parts(judge, generator).await,
        2 | 3 => check_without_indexes(judge, generator).await,
        _ => check_through_view(judge, generator).await,
    }
}

/// Each row satisfies a condition, or its negation, or makes it NULL.
async fn check_parts(judge: &mut Judge, generator: &mut Generator) {
    generator.begin_statement(3);
    let (source, condition) = if generator.one_in(3) {
        let table = generator.table();
        let index = generator.random.choose(&table.indexes);
        let condition = generator.index_condition(&table, index);
        (Source { sql: table.name, columns: table.columns }, condition)
    } else {
        let source = generator.joins(Size::Small);
        let condition = generator.with_scope(source.columns.clone(), |it| it.expand("<condition>"));
        (source, condition)
    };
    let whole = format!("SELECT {} FROM {}", names(&source.columns), source.sql);
    let parts =
        [format!("({condition})"), format!("NOT ({condition})"), format!("({condition}) IS NULL")];
    let union = parts.map(|part| format!("{whole} WHERE {part}")).join(" UNION ALL ");
    // The parts come first, because the condition can be invalid.
    let answered = judge.answer("queries", Statement::unordered(union)).await;
    judge.check("the whole of three parts", &answered, &Statement::unordered(whole)).await;
}

/// A materialized copy has the name of each table, and no index.
async fn check_without_indexes(judge: &mut Judge, generator: &mut Generator) {
    let query = if generator.one_in(3) {
        generator.plain_query(Size::Small)
    } else {
        let table = generator.table();
        Statement::unordered(generator.index_scan(&table, Rows::Unordered))
    };
    let answered = judge.answer("queries", query).await;
    let copies = generator
        .stored_tables()
        .iter()
        .map(|Table { name, .. }| format!("{name} AS MATERIALIZED (TABLE {name})"));
    let sql = format!(
        "WITH {} SELECT * FROM ({}) q",
        Vec::from_iter(copies).join(", "),
        answered.statement.sql
    );
    judge.check("without indexes", &answered, &Statement::unordered(sql)).await;
}

async fn check_through_view(judge: &mut Judge, generator: &mut Generator) {
    let answered = &judge.answer("queries", generator.plain_query(Size::Small)).await;
    let Ok(success) = &answered.outcome else { return };
    let view = Table::derived("checked".into(), &vec!["int"; success.columns.len()]);
    let sql = format!(
        "BEGIN; CREATE VIEW {} AS {}; TABLE checked",
        view.heading(),
        answered.statement.sql
    );
    judge.check("through a view", answered, &Statement::unordered(sql)).await;
    rows(judge.quorate(), "ROLLBACK").await;
}

/// Repeats queries on a large table with the least memory, and again after the table has split.
pub(crate) async fn check_sizes(judge: &mut Judge, generator: &mut Generator) {
    for sql in generator.large_schema() {
        judge.prepare(sql).await;
    }
    let mut all = Vec::new();
    for _ in 0..LARGE_QUERIES {
        all.push(judge.answer("queries", generator.plain_query(Size::Large)).await);
    }
    rows(judge.quorate(), "SET work_mem = '64kB'").await;
    for answered in &all {
        judge.check("with tiny memory", answered, &answered.statement).await;
    }
    rows(judge.quorate(), "RESET work_mem").await;

    rows(judge.quorate(), "ALTER SYSTEM SET quorate.range_max_bytes = '16kB'").await;
    let ranges = format!("SELECT FROM quorate.ranges WHERE '{LARGE}'::regclass = ANY (table_oids)");
    eventually("tiny ranges", async || {
        rows(judge.quorate(), &ranges).await.len() >= TINY_RANGES_MIN
    })
    .await;
    rows(judge.quorate(), "ALTER SYSTEM RESET quorate.range_max_bytes").await;
    for answered in &all {
        judge.check("with tiny ranges", answered, &answered.statement).await;
    }
}
