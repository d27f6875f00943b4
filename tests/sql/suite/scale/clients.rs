//! What careless clients cost the others: the time of a read, of a cancel, and the node's memory.

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_sql_client::messages::copy::{CopyData, CopyDone};
use quorate_sql_client::{Connection, Frontend};
use sql_tests::cluster::{Cluster, rows};

use super::pause_ms;
use crate::{code, send, start};

const SESSIONS: usize = 128;
const MEMORY_MIB: usize = 256;
/// How many times longer a request may take than on an idle node. Waiting for a few time slices
/// is expected, and one slice lasts as long as dozens of reads. Waiting for a statement is not.
const MEDIAN_RATIO_MAX: u32 = 30;
const P99_RATIO_MAX: u32 = 200;
const CANCEL_RATIO_MAX: u32 = 500;

/// Each runs for minutes: without a yield, with yields, at ranges, and in the planner.
fn endless_statements() -> Vec<(&'static str, String)> {
    let sum = |term: &str| vec![term; 900].join("+");
    let costly = sum("sign(factorial(30000 + id % 2))");
    let at_ranges = vec!["id * 1e9000 / 7e4000"; 60].join("+");
    vec![
        ("an expression", format!("SELECT {costly} FROM t WHERE id = 1")),
        ("constants", format!("SELECT {}", sum("sign(factorial(30000))"))),
        ("rows", "SELECT count(*) FROM generate_series(1, 1e15::bigint)".into()),
        ("large values", "SELECT max(md5(repeat(s, 300000))) FROM t".into()),
        ("a filter at ranges", format!("SELECT count(*) FROM t WHERE {at_ranges} > 0")),
        ("scans", "SELECT max((SELECT sum(id) FROM t WHERE id % 7 <> a.id)) FROM t a".into()),
        ("an index", "CREATE INDEX ON t (md5(repeat(s, 300000)))".into()),
    ]
}

#[tokio::test]
#[ignore = "cargo xtask sql-scale"]
async fn reads_and_cancels_are_quick_beside_endless_statements() {
    let cluster = start(3, &[]).await;
    let reader = &mut cluster.connect(0).await;
    rows(reader, "CREATE TABLE t (id int PRIMARY KEY, s text)").await;
    rows(reader, "INSERT INTO t SELECT g, md5(g::text) FROM generate_series(1, 100000) g").await;
    let count = 2 * std::thread::available_parallelism().unwrap().get();
    for (name, sql) in endless_statements() {
        // Measured anew each time, because the machine's other load can change.
        let idle = Delays::beside("SELECT pg_sleep(600)", count, &cluster, reader).await;
        let busy = Delays::beside(&sql, count, &cluster, reader).await;
        println!("{count} times {name}: {busy:.1?}; idle: {idle:.1?}");
        assert!(busy.median_read <= MEDIAN_RATIO_MAX * idle.median_read, "reads beside {name}");
        assert!(busy.p99_read <= P99_RATIO_MAX * idle.p99_read, "slow reads beside {name}");
        assert!(busy.slowest_cancel <= CANCEL_RATIO_MAX * idle.slowest_cancel, "cancels of {name}");
    }
}

#[derive(Debug)]
struct Delays {
    median_read: Duration,
    p99_read: Duration,
    slowest_cancel: Duration,
}

impl Delays {
    /// Reads while `count` sessions run the statement, and then cancels them.
    async fn beside(sql: &str, count: usize, cluster: &Cluster, reader: &mut Connection) -> Self {
        let mut sessions = join_all((0..count).map(|_| cluster.connect(0))).await;
        join_all(sessions.iter_mut().map(|session| send(session, sql))).await;
        let (began, mut times) = (Instant::now(), Vec::new());
        while began.elapsed() < Duration::from_secs(3) {
            let asked = Instant::now();
            assert_eq!(rows(reader, "SELECT id FROM t WHERE id = 7").await, ["7"]);
            times.push(asked.elapsed());
            pause_ms(3).await;
        }
        times.sort();
        let mut slowest_cancel = Duration::ZERO;
        for session in &mut sessions {
            let asked = Instant::now();
            session.canceller().unwrap().cancel().await.unwrap();
            assert_eq!(code(session.answer().await), "57014", "{sql:.60}");
            slowest_cancel = slowest_cancel.max(asked.elapsed());
        }
        let percentile = |percent: usize| times[times.len() * percent / 100];
        Self { median_read: percentile(50), p99_read: percentile(99), slowest_cancel }
    }
}

fn anonymous_mib(cluster: &Cluster) -> usize {
    cluster.nodes[0].process.as_ref().unwrap().memory_bytes("RssAnon") >> 20
}

/// Returns the SQLSTATE, or `ok`.
async fn work(kind: &str, number: usize, session: &mut Connection) -> String {
    let repeated = |count, statement: &str| {
        String::from_iter((0..count).map(|place| statement.replace('#', &place.to_string())))
    };
    let parameters = Vec::from_iter((1..=500).map(|place| format!("${place}"))).join(",");
    let own = format!("own{number}");
    let sql = match kind {
        "sorts" => "SET work_mem = '1GB'; SELECT s FROM t ORDER BY s DESC OFFSET 1e6".into(),
        "cursors" => {
            format!("BEGIN; {}", repeated(5, "DECLARE c# CURSOR FOR TABLE t; MOVE 2000 c#;"))
        }
        "prepared statements" => {
            // At 13 kB each, those of all sessions take 98 of the 109 MB that they may keep.
            for place in 0..57 {
                let query =
                    format!("SELECT {number}, {place}, s FROM t WHERE id IN ({parameters})");
                rows(session, &format!("PREPARE p{place} AS {query}")).await;
            }
            return "ok".into();
        }
        // A round of its own: running statements count against the limit for prepared ones.
        "executions" => format!("EXECUTE p0 ({})", parameters.replace('$', "")),
        "COPY" => format!("COPY {own} FROM STDIN"),
        "rewrites" => format!("ALTER TABLE {own} ADD g text GENERATED ALWAYS AS (s || '.') STORED"),
        "large values" => "SELECT length(upper(repeat(s, 30000))) FROM t WHERE id < 3".into(),
        _ => unreachable!("{kind}"),
    };
    send(session, &sql).await;
    if kind == "COPY" {
        session.receive().await.unwrap();
        for id in 0..4000 {
            let line = format!("{id}\t{}\n", "x".repeat(1000));
            session.send(&Frontend::CopyData(CopyData::new(line.into()))).unwrap();
            if id % 100 == 0 {
                session.flush().await.unwrap();
            }
        }
        session.send(&Frontend::CopyDone(CopyDone::new())).unwrap();
        session.flush().await.unwrap();
    }
    code(session.answer().await)
}

#[tokio::test]
#[ignore = "cargo xtask sql-scale"]
async fn all_sessions_together_stay_within_the_memory() {
    let cluster = start(1, &[&format!("--memory={MEMORY_MIB}MiB")]).await;
    let mut sessions = join_all((0..SESSIONS).map(|_| cluster.connect(0))).await;
    let table = "(id int PRIMARY KEY, s text)";
    let fill = "INSERT INTO t SELECT g, repeat(md5(g::text), 30) FROM generate_series(1, 6000) g";
    rows(&mut sessions[0], &format!("CREATE TABLE t {table}; {fill}")).await;
    for number in 0..SESSIONS {
        rows(&mut sessions[0], &format!("CREATE TABLE own{number} {table}")).await;
    }
    // Cursors and prepared statements stay open during the later rounds.
    for kind in [
        "sorts",
        "large values",
        "prepared statements",
        "executions",
        "COPY",
        "rewrites",
        "cursors",
    ] {
        let (began, peak_mib) = (Instant::now(), Cell::new(0));
        let watch = async {
            loop {
                peak_mib.set(anonymous_mib(&cluster).max(peak_mib.get()));
                pause_ms(10).await;
            }
        };
        let all = sessions.iter_mut().enumerate().map(|(number, it)| work(kind, number, it));
        let codes = tokio::select! { codes = join_all(all) => codes, never = watch => never };
        let refused = codes.iter().filter(|code| *code != "ok").count();
        let (peak_mib, took) = (peak_mib.get(), began.elapsed());
        println!("{kind}: at most {peak_mib} MiB, {refused} sessions refused, {took:.1?}");
        // The cursors of all sessions do not fit beside their prepared statements.
        let may_refuse = matches!(kind, "large values" | "cursors");
        assert!(
            codes.iter().all(|code| code == "ok" || may_refuse && code == "53200"),
            "{kind}: {codes:?}"
        );
        assert!(2 * peak_mib < 3 * MEMORY_MIB, "{kind}");
    }
}
