//! `quorate sql feed`: prints a feed as lines of JSON, and resumes it after a lost connection.

use std::io::{self, BufWriter, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use quorate_sql_client::messages::simplequery::Query;
use quorate_sql_client::{Backend, ClientError, Connection, Frontend, Report, Row, fields_of};
use quorate_sql_types::{quote_literal, split_identifiers};
use tokio::time::{sleep, timeout};

use crate::cluster::{Choice, ClusterError, log_in};
use crate::exit::{complain, complain_of};
use crate::flags::UrlFlag;

const PROGRESS_SECONDS: u64 = 2;
/// After this long without a row, another node may do better. A large backlog is silent too, so each
/// further attempt waits twice as long.
const SILENCE: Duration = Duration::from_secs(15);
/// The pause between attempts doubles from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The flags of `quorate sql feed`.
#[derive(Debug, Args)]
pub struct FeedFlags {
    /// The tables, named as in SQL [default: all tables of the database].
    #[arg(value_name = "TABLE")]
    tables: Vec<String>,
    #[command(flatten)]
    cluster: UrlFlag,
    /// Resume after the position of this commit or progress line [default: now].
    #[arg(long, value_name = "POSITION")]
    after: Option<u64>,
    /// End at this position, or at `now` [default: never].
    #[arg(long, value_name = "POSITION", value_parser = parse_end)]
    until: Option<End>,
    /// Print only rows that meet this SQL condition.
    #[arg(long, value_name = "SQL", allow_hyphen_values = true)]
    filter: Option<String>,
    /// Print all rows of the tables first.
    #[arg(long)]
    initial: bool,
    /// Also print the position every two seconds, so that you can resume a quiet feed.
    #[arg(long)]
    progress: bool,
    /// Print a placeholder for a value that is too wide or is no valid jsonb, instead of failing.
    #[arg(long)]
    placeholders: bool,
}

#[derive(Clone, Copy, Debug)]
enum End {
    Now,
    At(u64),
}

#[derive(Debug, thiserror::Error)]
enum FeedError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("cannot print: {0}")]
    Output(#[from] io::Error),
    #[error("the node has sent nothing for {} s", .0.as_secs())]
    Silent(Duration),
    #[error("expected a position or `now`")]
    End,
}

impl FeedError {
    /// Whether it concerns the node or the connection, and not the feed.
    fn is_passing(&self) -> bool {
        match self {
            Self::Silent(_) | Self::Client(ClientError::Connect { .. } | ClientError::Lost(_)) => {
                true
            }
            Self::Client(error) => {
                matches!(error.sqlstate(), Some("40001" | "53300" | "57P01" | "57P03" | "58000"))
            }
            Self::Cluster(_) | Self::Output(_) | Self::End => false,
        }
    }
}

fn parse_end(text: &str) -> Result<End, FeedError> {
    if text == "now" { Ok(End::Now) } else { text.parse().map(End::At).map_err(|_| FeedError::End) }
}

pub(crate) fn run(flags: &FeedFlags) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.map_err(FeedError::from).and_then(|runtime| runtime.block_on(follow(flags))) {
        Ok(()) => return ExitCode::SUCCESS,
        Err(FeedError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {}
        Err(error) => complain_of("feed", error),
    }
    ExitCode::FAILURE
}

/// Only the first connection must succeed, so that a wrong URL is an error.
async fn follow(flags: &FeedFlags) -> Result<(), FeedError> {
    let mut target = Choice::for_sql(flags.cluster.url.as_deref())?.target;
    target.parameters.entry("application_name".into()).or_insert("quorate sql feed".into());
    let mut first = log_in(&mut target).await?;
    let mut printer = Printer::new(flags, &mut first).await?;
    let (mut opened, mut output) = (Ok(first), BufWriter::new(io::stdout()));
    loop {
        match async { printer.print_all(opened?, &mut output).await }.await {
            Err(error) if error.is_passing() => {
                complain(format_args!("quorate sql feed: resuming at {}: {error}", printer.after));
            }
            ended => return ended,
        }
        sleep(printer.pause).await;
        printer.pause = PAUSE_MAX.min(2 * printer.pause);
        opened = Connection::open(&target).await;
    }
}

struct Printer {
    /// The arguments that all attempts share.
    arguments: String,
    prints_progress: bool,
    after: String,
    needs_initial_rows: bool,
    /// The lines since `after`. A node repeats them in the same order, so the next attempt skips them.
    printed: u64,
    pause: Duration,
    patience: Duration,
}

impl Printer {
    /// Fixes the meaning of "now". A feed from there also fixes its tables, which may be renamed later.
    /// It still passes their names: the user may resume with those, so the feed must fail before another
    /// table takes such a name.
    async fn new(flags: &FeedFlags, connection: &mut Connection) -> Result<Self, ClientError> {
        let mut ask = async |expression: &str| {
            let answer = connection.query(&format!("SELECT {expression}")).await?;
            answer.rows.into_iter().flatten().flatten().next().ok_or(ClientError::Protocol)
        };
        let mut tables = flags.tables.clone();
        let is_one_name =
            |text: &str| split_identifiers(text, '.').is_some() && !text.contains(',');
        for name in tables.iter_mut().filter(|it| flags.after.is_none() && is_one_name(it)) {
            let oid = ask(&format!("{}::regclass::oid", quote_literal(name))).await?;
            if oid != *name {
                *name = format!("{oid} AS {name}");
            }
        }
        let now: u64 =
            ask("quorate.current_position()").await?.parse().or(Err(ClientError::Protocol))?;
        let until = flags.until.map(|end| if let End::At(position) = end { position } else { now });
        let after = flags.after.unwrap_or(now.min(until.unwrap_or(now))).to_string();
        let tables = (!tables.is_empty()).then(|| tables.join(","));
        let [tables, until, filter] =
            [tables, until.map(|it| it.to_string()), flags.filter.clone()]
                .map(|text| text.as_deref().map_or("NULL".into(), quote_literal));
        let placeholders = if flags.placeholders { ", placeholders => true" } else { "" };
        Ok(Self {
            arguments: format!("{tables}, until => {until}, filter => {filter}{placeholders}"),
            prints_progress: flags.progress,
            after,
            needs_initial_rows: flags.initial,
            printed: 0,
            pause: PAUSE_MIN,
            patience: SILENCE,
        })
    }

    async fn print_all(
        &mut self,
        mut connection: Connection,
        output: &mut dyn Write,
    ) -> Result<(), FeedError> {
        let Self { arguments, after, needs_initial_rows, .. } = &*self;
        connection.send(&Frontend::Query(Query::new(format!(
            "SET statement_timeout = 0; SET transaction_timeout = 0; SET quorate.max_staleness = 0; \
             SET lock_timeout = 0; BEGIN ISOLATION LEVEL READ COMMITTED; \
             SELECT position, operation, to_json(table_name), old, new \
             FROM quorate.feed({arguments}, after => {}, initial => {needs_initial_rows}, \
             progress => '{PROGRESS_SECONDS} s')",
            quote_literal(after)
        ))))?;
        let mut repeated = self.printed;
        loop {
            let Ok(message) = timeout(self.patience, connection.receive()).await else {
                self.patience *= 2;
                return Err(FeedError::Silent(self.patience / 2));
            };
            match message? {
                Backend::DataRow(row) => self.print(&fields_of(&row)?, &mut repeated, output)?,
                Backend::ErrorResponse(it) => {
                    return Err(ClientError::Server(Report(it.fields)).into());
                }
                Backend::ReadyForQuery(_) => return Ok(()),
                _ => {}
            }
        }
    }

    /// The position is a string, because it exceeds the integers of JavaScript.
    fn print(
        &mut self,
        row: &Row,
        repeated: &mut u64,
        output: &mut dyn Write,
    ) -> Result<(), FeedError> {
        let [Some(position), Some(operation), table, old, new] = &row[..] else {
            return Err(ClientError::Protocol.into());
        };
        let start = format!(r#"{{"position": "{position}", "operation": "{operation}""#);
        match table {
            Some(_) if *repeated > 0 => *repeated -= 1,
            Some(table) => {
                let [old, new] = [old, new].map(|row| row.as_deref().unwrap_or("null"));
                writeln!(
                    output,
                    r#"{start}, "table_name": {table}, "old": {old}, "new": {new}}}"#
                )?;
                self.printed += 1;
            }
            // Progress can precede the repeated transaction.
            None if *repeated > 0 => {}
            None => {
                if operation == "commit" || self.prints_progress {
                    writeln!(output, "{start}}}")?;
                    output.flush()?;
                }
                if *position != self.after {
                    (self.pause, self.patience) = (PAUSE_MIN, SILENCE);
                }
                (self.after, self.printed, self.needs_initial_rows) = (position.clone(), 0, false);
            }
        }
        Ok(())
    }
}
