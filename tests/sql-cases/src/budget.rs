//! Checks the lines `at most N rows read` and `at most N round trips` of a logic file.

use quorate_sql_client::{ClientError, Connection};

pub(crate) const PREFIX: &str = "at most ";

/// Measures a statement, and undoes its changes. Describes the first limit that it exceeds.
pub(crate) async fn check(session: &mut Connection, preface: &[&str], sql: &str) -> Option<String> {
    let limits = Vec::from_iter(preface.iter().filter_map(|line| line.strip_prefix(PREFIX)));
    if limits.is_empty() || !is_quorate(session).await {
        return None;
    }
    let plan = match measure(session, sql).await {
        Ok(plan) => plan,
        Err(error) => return Some(format!("EXPLAIN ANALYZE fails: {error}")),
    };
    limits.into_iter().find_map(|limit| {
        let (most, key) = match limit.split_once(' ') {
            Some((most, "rows read" | "row read")) => (most, "  Total Rows Read: "),
            Some((most, "round trips" | "round trip")) => (most, "  Total Round Trips: "),
            _ => panic!("not a limit: {limit}"),
        };
        let found = plan.lines().find_map(|line| line.strip_prefix(key)).expect(key);
        let [most, found] = [most, found].map(|digits| digits.parse::<u64>().expect(digits));
        (found > most).then(|| format!("expected {PREFIX}{limit}, found {found}\n{plan}"))
    })
}

async fn is_quorate(session: &mut Connection) -> bool {
    let version = only_field(session, "SHOW server_version").await;
    version.expect("the transaction has not failed").contains("Quorate")
}

async fn measure(session: &mut Connection, sql: &str) -> Result<String, ClientError> {
    let undo = match session.query("SAVEPOINT budget").await {
        Ok(_) => "ROLLBACK TO budget; RELEASE budget",
        Err(_) => session.query("BEGIN").await.map(|_| "ROLLBACK")?,
    };
    let explain = format!("EXPLAIN (ANALYZE, TIMING OFF, FORMAT YAML) {sql}");
    let plan = only_field(session, &explain).await;
    session.query(undo).await.and(plan)
}

async fn only_field(session: &mut Connection, sql: &str) -> Result<String, ClientError> {
    Ok(session.query(sql).await?.rows.into_iter().flatten().flatten().collect())
}
