//! `quorate sql check`: runs `quorate.check_table` on each table, and prints the findings.
//!
//! Each table has a transaction of its own, so its lock and its snapshot end with its check.

use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use quorate_sql_client::messages::simplequery::Query;
use quorate_sql_client::{
    Backend, ClientError, Connection, Frontend, Report, Row, Target, fields_of,
};
use quorate_sql_types::quote_literal;

use crate::cluster::{Choice, ClusterError, log_in};
use crate::exit::{Failure, complain, finish};
use crate::flags::UrlFlag;
use crate::table::printable;

/// The attempts for one table, if the cluster or concurrent DDL ends them.
const ATTEMPTS_MAX: u32 = 8;
/// The pause after the nth attempt is n times this.
const PAUSE: Duration = Duration::from_millis(500);
const FOUND_PROBLEMS: u8 = 3;

/// Stored settings of the role must not end a long check, or hide its progress.
const SETTINGS: &str = "SET statement_timeout = 0; SET transaction_timeout = 0; SET lock_timeout = 0; \
    SET quorate.max_staleness = 0; SET client_min_messages = notice";
const DATABASES: &str = "SELECT datname FROM pg_catalog.pg_database \
    WHERE datname NOT IN ('template0', 'template1') ORDER BY 1";
/// The tables with rows of their own. A condition can follow.
const TABLES: &str = "SELECT c.oid, pg_catalog.format('%I.%I', n.nspname, c.relname) \
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
    WHERE c.relkind IN ('r', 'm') AND c.relpersistence <> 't' AND c.oid >= 16384";
/// This table stands for the large objects of its database.
const LARGE_OBJECTS: &str = "SELECT 'pg_catalog.pg_largeobject'::pg_catalog.regclass::pg_catalog.oid, \
    'pg_catalog.pg_largeobject' WHERE EXISTS (SELECT FROM pg_catalog.pg_largeobject_metadata)";

/// The flags of `quorate sql check`.
#[derive(Debug, Args)]
pub struct CheckFlags {
    /// Tables in the URL's database, named as in SQL [default: all tables of all databases].
    #[arg(value_name = "TABLE")]
    tables: Vec<String>,
    #[command(flatten)]
    cluster: UrlFlag,
    /// Check only this database, or look for the tables there.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    database: Option<String>,
    /// Print no progress.
    #[arg(long, short)]
    quiet: bool,
}

#[derive(Debug, thiserror::Error)]
enum CheckError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("cannot print: {0}")]
    Output(#[from] io::Error),
    #[error("cannot find the table {name}: {cause}")]
    BadName { name: String, cause: String },
    #[error("{0} is not a permanent table with rows")]
    NoTable(String),
    #[error("{}", .0.summary())]
    Incomplete(Totals),
    #[error("{}. Apply the remedies, and check again", .0.summary())]
    Problems(Totals),
}

impl Failure for CheckError {
    fn is_closed_pipe(&self) -> bool {
        matches!(self, Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }

    fn exit_code(&self) -> ExitCode {
        if matches!(self, Self::Problems(_)) { FOUND_PROBLEMS.into() } else { ExitCode::FAILURE }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    checked_tables: usize,
    findings: usize,
    /// The tables and databases that could not be checked, or only in part.
    failures: usize,
}

impl Totals {
    fn summary(&self) -> String {
        let counted = |count, noun| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
        let (tables, problems) =
            (counted(self.checked_tables, "table"), counted(self.findings, "problem"));
        match self.failures {
            0 => format!("checked {tables}, and found {problems}"),
            count => format!(
                "checked {tables}, and found {problems}. {} could not run: see above",
                counted(count, "further check")
            ),
        }
    }
}

struct ListedTable {
    oid: String,
    name: String,
}

/// Checks the tables of one database.
struct DatabaseCheck<'a> {
    flags: &'a CheckFlags,
    target: Target,
    name: String,
    /// `None` after an error.
    connection: Option<Connection>,
    /// The parts of its check that the last query has left out.
    omissions: usize,
}

pub(crate) fn run(flags: &CheckFlags) -> ExitCode {
    finish("check", check_all(flags))
}

async fn check_all(flags: &CheckFlags) -> Result<(), CheckError> {
    let mut target = Choice::for_sql(flags.cluster.url.as_deref())?.target;
    target.parameters.entry("application_name".into()).or_insert("quorate sql check".into());
    if let Some(database) = &flags.database {
        target.parameters.insert("database".into(), database.clone());
    }
    let is_whole_cluster = flags.tables.is_empty() && flags.database.is_none();
    let listing = if is_whole_cluster { DATABASES } else { "SELECT pg_catalog.current_database()" };
    let databases = log_in(&mut target).await?.query(listing).await?.rows;

    let mut totals = Totals::default();
    for name in databases.into_iter().flatten().flatten() {
        let mut target = target.clone();
        target.parameters.insert("database".into(), name.clone());
        let mut database = DatabaseCheck { flags, target, name, connection: None, omissions: 0 };
        match database.run(&mut totals).await {
            Err(CheckError::Client(error)) if is_whole_cluster => {
                complain(format_args!("cannot check database {}: {error}", database.name));
                totals.failures += 1;
            }
            result => result?,
        }
    }
    match totals {
        Totals { failures: 1.., .. } => Err(CheckError::Incomplete(totals)),
        Totals { findings: 1.., .. } => Err(CheckError::Problems(totals)),
        _ => Ok(writeln!(io::stdout(), "{}", totals.summary())?),
    }
}

impl DatabaseCheck<'_> {
    async fn run(&mut self, totals: &mut Totals) -> Result<(), CheckError> {
        let tables = self.list_tables().await?;
        for (number, table) in (1..).zip(&tables) {
            let place = format!("table {} in database {}", table.name, self.name);
            if !self.flags.quiet {
                complain(format_args!("[{number}/{}] {place}", tables.len()));
            }
            let query = format!(
                "SELECT problem, object_name, row_condition, detail, remedy \
                 FROM quorate.check_table({}::pg_catalog.oid)",
                quote_literal(&table.oid)
            );
            match self.query(&query).await {
                Ok(findings) => {
                    print_findings(&place, &findings)?;
                    totals.checked_tables += 1;
                    totals.findings += findings.len();
                    totals.failures += self.omissions;
                }
                // It has been dropped since the listing.
                Err(error) if error.sqlstate() == Some("42P01") => {}
                Err(error) if error.sqlstate().is_some() => {
                    complain(format_args!("cannot check {place}: {error}"));
                    totals.failures += 1;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// A partitioned table stands for its partitions.
    async fn list_tables(&mut self) -> Result<Vec<ListedTable>, CheckError> {
        let mut rows = Vec::new();
        if self.flags.tables.is_empty() {
            rows = self.query(&format!("{TABLES} ORDER BY 2")).await?;
            rows.extend(self.query(LARGE_OBJECTS).await?);
        }
        for name in &self.flags.tables {
            let root = format!("{}::pg_catalog.regclass", quote_literal(name));
            let below = format!("SELECT relid FROM pg_catalog.pg_partition_tree({root})");
            let query = format!("{TABLES} AND (c.oid = {root} OR c.oid IN ({below})) ORDER BY 2");
            let found = match self.query(&query).await {
                Err(error) if error.sqlstate().is_some() => {
                    return Err(CheckError::BadName {
                        name: name.clone(),
                        cause: error.to_string(),
                    });
                }
                found => found?,
            };
            if found.is_empty() {
                return Err(CheckError::NoTable(name.clone()));
            }
            rows.extend(found);
        }
        rows.sort_by(|one, other| one.last().cmp(&other.last()));
        rows.dedup();
        let table = |row: Row| match <[_; 2]>::try_from(row) {
            Ok([Some(oid), Some(name)]) => Ok(ListedTable { oid, name }),
            _ => Err(ClientError::Protocol.into()),
        };
        rows.into_iter().map(table).collect()
    }

    /// Repeats the query after a passing error, on any node of the URL.
    async fn query(&mut self, sql: &str) -> Result<Vec<Row>, ClientError> {
        for attempt in 1..ATTEMPTS_MAX {
            match self.query_once(sql).await {
                Err(error) if is_passing(&error) => complain(format_args!("trying again: {error}")),
                result => return result,
            }
            tokio::time::sleep(attempt * PAUSE).await;
        }
        self.query_once(sql).await
    }

    async fn query_once(&mut self, sql: &str) -> Result<Vec<Row>, ClientError> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let mut connection = Connection::open(&self.target).await?;
                connection.query(SETTINGS).await.map(|_| connection)?
            }
        };
        connection.send(&Frontend::Query(Query::new(sql.to_owned())))?;
        let mut rows = Vec::new();
        self.omissions = 0;
        loop {
            match connection.receive().await? {
                Backend::DataRow(row) => rows.push(fields_of(&row)?),
                Backend::NoticeResponse(notice) => {
                    let report = Report(notice.fields);
                    let is_warning = report.field(b'V').is_some_and(|own| own == "WARNING");
                    if is_warning && report.field(b'C').is_some_and(|code| code == "0A000") {
                        self.omissions += 1;
                    }
                    if !self.flags.quiet || is_warning {
                        complain(format_args!("    {}", report.field(b'M').unwrap_or_default()));
                    }
                }
                Backend::ErrorResponse(error) => {
                    return Err(ClientError::Server(Report(error.fields)));
                }
                Backend::ReadyForQuery(_) => break,
                _ => {}
            }
        }
        self.connection = Some(connection);
        Ok(rows)
    }
}

fn is_passing(error: &ClientError) -> bool {
    matches!(error, ClientError::Connect { .. } | ClientError::Lost(_))
        || matches!(
            error.sqlstate(),
            Some("40001" | "40P01" | "53300" | "57P01" | "57P03" | "58000")
        )
}

/// Groups the findings, since all rows of one index or column have the same remedy.
fn print_findings(place: &str, findings: &[Row]) -> io::Result<()> {
    let mut findings = Vec::from_iter(findings);
    findings.sort_by(|one, other| one.iter().take(2).cmp(other.iter().take(2)));
    let field = |row: &Row, place: usize| {
        printable(row.get(place).and_then(Option::as_deref).unwrap_or_default())
    };
    let mut output = io::stdout().lock();
    for group in findings.chunk_by(|one, other| one.iter().take(2).eq(other.iter().take(2))) {
        let (problem, object) = (field(group[0], 0), field(group[0], 1));
        writeln!(output, "{}: {problem} in {object}", printable(place))?;
        for finding in group {
            match (field(finding, 2), field(finding, 3)) {
                (row, detail) if row.is_empty() => writeln!(output, "    {detail}")?,
                (row, detail) => writeln!(output, "    WHERE {row}: {detail}")?,
            }
        }
        writeln!(output, "    Remedy: {}", field(group[0], 4))?;
    }
    Ok(())
}
