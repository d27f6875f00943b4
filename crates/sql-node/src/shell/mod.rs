//! `quorate sql shell`: sends statements, and prints their results.

mod script;
pub(crate) mod table;

use std::io::{self, BufWriter, IsTerminal as _, Stdout, Write as _};
use std::process::ExitCode;

use quorate_sql_client::messages::copy::{CopyData, CopyDone, CopyFail};
use quorate_sql_client::messages::response::TransactionStatus;
use quorate_sql_client::messages::simplequery::Query;
use quorate_sql_client::{Backend, ClientError, Connection, Frontend, Report, Target, fields_of};
use tokio::io::{AsyncBufReadExt as _, BufReader, Stdin};
use tokio::signal::unix::{Signal, SignalKind, signal};

use self::script::Script;
use self::table::{Style, Table, printable};
use crate::ShellFlags;
use crate::exit::{Failure, finish};

const HELP: &str =
    "End a statement with a semicolon. \\dt lists tables, \\l lists databases, \\q quits.";
const TABLES: &str = "SELECT nspname AS schema, relname AS name FROM pg_class \
    JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'r' \
    AND nspname NOT IN ('pg_catalog', 'information_schema') ORDER BY 1, 2";
const DATABASES: &str = "SELECT datname AS name FROM pg_database ORDER BY 1";
/// The size of a message of COPY.
const COPY_BYTES: usize = 64 << 10;

#[derive(Debug, thiserror::Error)]
enum ShellError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Terminal(#[from] io::Error),
    #[error("the input is not UTF-8: convert it with iconv")]
    Encoding,
    #[error("unknown command {0}. {HELP}")]
    Unknown(String),
    #[error("interrupted")]
    Interrupted,
    #[error("the transaction has no COMMIT, so it was rolled back")]
    Uncommitted,
}

impl Failure for ShellError {
    fn is_closed_pipe(&self) -> bool {
        matches!(self, Self::Terminal(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }
}

type Result<T = ()> = std::result::Result<T, ShellError>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Terminal,
    File,
}

struct Shell {
    connection: Connection,
    input: BufReader<Stdin>,
    output: BufWriter<Stdout>,
    interrupts: Signal,
    style: Style,
    /// Whether statements come from the input too, so that `\.` must end the data of COPY.
    reads_script: bool,
    lines_read: u64,
    status: TransactionStatus,
}

pub(crate) fn run(name: &str, flags: &ShellFlags) -> ExitCode {
    finish(name, converse(flags))
}

pub(crate) fn complain(message: impl std::fmt::Display) {
    for line in message.to_string().lines() {
        let _ = writeln!(io::stderr(), "{}", printable(line));
    }
}

/// At a terminal, it asks for a missing password, and keeps that in the target.
pub(crate) async fn log_in(target: &mut Target) -> std::result::Result<Connection, ClientError> {
    match Connection::open(target).await {
        Err(ClientError::NoPassword) if io::stdin().is_terminal() => {
            target.password = rpassword::prompt_password("Password: ").ok();
            Connection::open(target).await
        }
        opened => opened,
    }
}

async fn converse(flags: &ShellFlags) -> Result {
    let url = flags.url_flag.as_ref().unwrap_or(&flags.url);
    let mut target =
        Target::parse(url, |name| std::env::var(name).ok()).map_err(ClientError::from)?;
    let connection = log_in(&mut target).await?;
    let mut shell = Shell {
        connection,
        input: BufReader::new(tokio::io::stdin()),
        output: BufWriter::new(io::stdout()),
        interrupts: signal(SignalKind::interrupt())?,
        style: if flags.csv { Style::Csv } else { Style::Aligned },
        reads_script: flags.command.is_empty(),
        lines_read: 0,
        status: TransactionStatus::Idle,
    };
    for command in &flags.command {
        shell.execute(command).await?;
    }
    if shell.reads_script {
        shell.follow_input().await?;
    }
    if shell.status == TransactionStatus::Idle { Ok(()) } else { Err(ShellError::Uncommitted) }
}

impl Shell {
    /// At a terminal, a mistake or Ctrl-C ends only the statement.
    async fn follow_input(&mut self) -> Result {
        if !io::stdin().is_terminal() {
            let result = self.run_script(Source::File).await;
            return result
                .inspect_err(|_| complain(format_args!("stopped at line {}", self.lines_read)));
        }
        writeln!(self.output, "{HELP}")?;
        loop {
            match self.run_script(Source::Terminal).await {
                Err(ShellError::Client(ClientError::Server(error))) => complain(error),
                Err(error @ (ShellError::Unknown(_) | ShellError::Encoding)) => complain(error),
                Err(ShellError::Interrupted) => writeln!(self.output)?,
                ended => return ended,
            }
        }
    }

    async fn run_script(&mut self, source: Source) -> Result {
        let mut script = Script::default();
        loop {
            self.output.write_all(match self.status {
                _ if source == Source::File => b"",
                _ if !script.is_blank() => b"...> ",
                TransactionStatus::Idle => b"sql> ",
                TransactionStatus::Transaction => b"sql*> ",
                TransactionStatus::Error => b"sql!> ",
            })?;
            self.output.flush()?;
            let line =
                String::from_utf8(self.read_line().await?).map_err(|_| ShellError::Encoding)?;
            match line.trim() {
                _ if line.is_empty() => break,
                _ if !script.is_blank() => script.push(&line),
                "\\q" | "quit" | "exit" => break,
                "\\?" | "help" => writeln!(self.output, "{HELP}")?,
                command if command.starts_with('\\') => self.execute(command).await?,
                _ => script.push(line.trim_start_matches('\u{feff}')),
            }
            while let Some(statement) = script.next_statement() {
                self.execute(&statement).await?;
            }
        }
        // At a terminal, an unfinished DELETE must not run because the user quits.
        match script.into_rest().filter(|_| source == Source::File) {
            Some(rest) => self.execute(&rest).await,
            None => Ok(()),
        }
    }

    /// Empty at the end of the input.
    async fn read_line(&mut self) -> Result<Vec<u8>> {
        let mut line = Vec::new();
        self.lines_read += 1;
        tokio::select! {
            read = self.input.read_until(b'\n', &mut line) => Ok(read.map(|_| line)?),
            _ = self.interrupts.recv() => Err(ShellError::Interrupted),
        }
    }

    async fn execute(&mut self, command: &str) -> Result {
        let text = match command {
            "\\dt" => TABLES,
            "\\l" => DATABASES,
            _ if command.starts_with('\\') => return Err(ShellError::Unknown(command.into())),
            _ => command,
        };
        self.connection.send(&Frontend::Query(Query::new(text.into())))?;
        let (mut table, mut has_output, mut result) = (Table::new(self.style), false, Ok(()));
        loop {
            match self.receive(&mut result).await? {
                Backend::RowDescription(columns) => {
                    has_output = true;
                    let names = columns.fields.into_iter().map(|column| Some(column.name));
                    table.push(names.collect(), &mut self.output)?;
                }
                Backend::DataRow(row) => table.push(fields_of(&row)?, &mut self.output)?,
                Backend::CopyOutResponse(_) => has_output = true,
                Backend::CopyData(copied) => self.output.write_all(&copied.data)?,
                Backend::CopyInResponse(_) => {
                    let end = match self.send_data().await {
                        Ok(()) => Frontend::CopyDone(CopyDone::new()),
                        Err(error) => Frontend::CopyFail(CopyFail::new(error.to_string())),
                    };
                    self.connection.send(&end)?;
                }
                Backend::CommandComplete(_) if std::mem::take(&mut has_output) => {
                    std::mem::replace(&mut table, Table::new(self.style))
                        .finish(&mut self.output)?;
                }
                Backend::CommandComplete(done) => writeln!(self.output, "{}", done.tag)?,
                Backend::NotificationResponse(it) => complain(format_args!(
                    "NOTIFY {} from session {}: {}",
                    it.channel, it.pid, it.payload
                )),
                Backend::NoticeResponse(notice) => complain(Report(notice.fields)),
                Backend::ErrorResponse(error) => {
                    result = Err(ClientError::Server(Report(error.fields)).into());
                }
                Backend::ReadyForQuery(ready) => {
                    self.status = ready.status;
                    return result.and(self.output.flush().map_err(Into::into));
                }
                _ => {}
            }
        }
    }

    /// Ctrl-C cancels the statement, and fails its `result` even if it comes too late, so that a
    /// script stops. A second one ends the program.
    async fn receive(&mut self, result: &mut Result) -> Result<Backend> {
        loop {
            tokio::select! {
                message = self.connection.receive() => {
                    if let (Err(_), Err(reason)) = (&message, result) {
                        complain(reason);
                    }
                    return Ok(message?);
                }
                _ = self.interrupts.recv() => {}
            }
            if std::mem::replace(result, Err(ShellError::Interrupted)).is_err() {
                return Err(io::Error::from(io::ErrorKind::Interrupted).into());
            }
            let canceller = self.connection.canceller()?;
            tokio::spawn(async move { canceller.cancel().await.map_err(complain) });
        }
    }

    async fn send_data(&mut self) -> Result {
        let mut data = Vec::new();
        loop {
            let line = self.read_line().await?;
            let is_end = line.is_empty() || (self.reads_script && line.trim_ascii_end() == b"\\.");
            if is_end || data.len() >= COPY_BYTES {
                let message = CopyData::new(std::mem::take(&mut data).into());
                self.connection.send(&Frontend::CopyData(message))?;
                self.connection.flush().await?;
            }
            if is_end {
                return Ok(());
            }
            data.extend(line);
        }
    }
}
