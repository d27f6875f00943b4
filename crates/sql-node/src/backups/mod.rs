//! `quorate sql backup`, `backups` and `restore`. A node does the work, except to list a location.

pub(crate) mod flags;
pub(crate) mod health;

use std::io::{self, IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use quorate_archive::{KeyError, KeyFile, KeyKind};
use quorate_process::units::format_size;
use quorate_sql_backup::{BackupError, Depth, Repository, Target, parse_location, time};
use quorate_sql_client::{self as client, ClientError, Connection, Row};
use quorate_sql_types::{SqlState, quote_literal};

use self::flags::{BackupFlags, BackupKeyFlags, BackupsFlags, RestoreFlags};
use crate::cluster::{Choice, ClusterError, announce, log_in};
use crate::exit::{Failure, complain, finish};
use crate::flags::UrlFlag;
use crate::lists;
use crate::table::{Column, Style, Table, printable};

/// A role's defaults must not end hours of work, or hide its result.
const SETTINGS: &str = "SET statement_timeout = 0; SET transaction_timeout = 0; \
    SET lock_timeout = 0; SET client_min_messages = notice; \
    SET default_transaction_isolation = 'read committed'";
/// The time between two lines of progress at a terminal, and in a log.
const PROGRESS_INTERVALS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(10)];

#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(
        "{0}. The work has either ended completely, or has no effect: check, and repeat the command. \
         A restore whose node has stopped then continues"
    )]
    Lost(ClientError),
    #[error(
        "{0}. The cluster continues the backup of a stopped node: follow it \
         with `quorate sql backup --wait` on any node. Otherwise repeat the command"
    )]
    LostBackup(ClientError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(transparent)]
    Terminal(#[from] io::Error),
    #[error("the location has no complete backup")]
    NoBackup,
    #[error("some backups are unusable: run `quorate sql backup --full`")]
    Unusable,
}

impl Failure for CommandError {
    fn is_closed_pipe(&self) -> bool {
        matches!(self, Self::Terminal(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }
}

type Result<T = ()> = std::result::Result<T, CommandError>;

pub(crate) fn back_up(flags: &BackupFlags) -> ExitCode {
    finish::<CommandError>("backup", async {
        if flags.cancel {
            return cancel(&flags.cluster).await;
        }
        let function = match flags.wait {
            true => "await_backup()".into(),
            false => format!("backup({}, {})", location(&flags.location)?, !flags.full),
        };
        call(&flags.cluster, "backup", &function).await.map_err(|error| match error {
            CommandError::Lost(error) => CommandError::LostBackup(error),
            CommandError::Client(error)
                if error.sqlstate() == Some(SqlState::ADMIN_SHUTDOWN.as_str()) =>
            {
                CommandError::LostBackup(error)
            }
            error => error,
        })
    })
}

async fn cancel(cluster: &UrlFlag) -> Result {
    let mut target = Choice::for_sql(cluster.url.as_deref())?.target;
    let mut connection = log_in(&mut target).await?;
    announce(&connection, &target).await;
    let answer = connection.query("SELECT quorate.cancel_backup()").await?;
    let message = if answer.rows == [[Some("f".to_owned())]] {
        "no backup is running"
    } else {
        "canceled the backup"
    };
    Ok(writeln!(io::stdout(), "{message}")?)
}

pub(crate) fn restore(flags: &RestoreFlags) -> ExitCode {
    finish::<CommandError>("restore", async {
        let RestoreFlags { location: from, database, table, new_name, into, at, series, .. } =
            flags;
        location(from)?;
        let (name, texts) = match table {
            Some(_) => ("restore_table", vec![database, table, new_name, into, at, from, series]),
            None => ("restore", vec![from, database, new_name, at, series]),
        };
        let texts = Vec::from_iter(texts.into_iter().map(literal)).join(", ");
        let mut arguments = format!("{texts}, {}, {}", !flags.no_placement, flags.dry_run);
        // During an upgrade, the node may lack these parameters.
        if flags.allow_unmatched_oids {
            arguments += ", allow_unmatched_oids => true";
        }
        if !flags.skip.is_empty() {
            arguments += &format!(", skip => {}", quote_literal(&flags.skip.join(",")));
        }
        let function = format!("{name}({arguments})");
        call(&flags.cluster, "restore", &function).await
    })
}

pub(crate) fn list(flags: BackupsFlags) -> ExitCode {
    let Some(location) = flags.location else {
        return lists::query("backups", &flags.list, "TABLE quorate.backups");
    };
    finish::<CommandError>("backups", async {
        let target = Target::new(&location, flags.backup_key_file)?;
        let repository = Repository::new(Arc::new(target.clone()));
        let style = flags.list.format.style();
        let list = async {
            match (flags.drops, flags.verify) {
                (true, _) => list_drops(&repository, &style).await,
                (_, true) => list_backups(&repository, Depth::Data, &style).await,
                (_, false) => list_backups(&repository, Depth::Manifests, &style).await,
            }
        };
        tokio::select! {
            outcome = list => outcome,
            never = show_retries(&target) => match never {},
        }
    })
}

pub(crate) fn make_key(flags: &BackupKeyFlags) -> ExitCode {
    finish::<CommandError>("backup-key", async {
        let kind = if flags.post_quantum { KeyKind::PostQuantum } else { KeyKind::X25519 };
        Ok(writeln!(io::stdout(), "{}", KeyFile::create(&flags.file, kind)?.recipients())?)
    })
}

async fn show_retries(target: &Target) -> ! {
    loop {
        tokio::time::sleep(PROGRESS_INTERVALS[usize::from(!io::stderr().is_terminal())]).await;
        if target.is_retrying() {
            complain(format_args!("{target}: retrying a request to S3"));
        }
    }
}

fn literal(text: &Option<String>) -> String {
    text.as_deref().map_or("NULL".into(), quote_literal)
}

/// Checks it here, since `pg_stat_activity` would show a statement with credentials.
fn location(text: &Option<String>) -> Result<String> {
    text.as_deref().map(parse_location).transpose()?;
    Ok(literal(text))
}

/// If this program ends, the node ends the statement.
async fn call(cluster: &UrlFlag, command: &str, function: &str) -> Result {
    let mut target = Choice::for_sql(cluster.url.as_deref())?.target;
    let mut connection = log_in(&mut target).await?;
    announce(&connection, &target).await;
    connection.query(SETTINGS).await?;
    let statement = format!("SELECT quorate.{function}");
    let answer = tokio::select! {
        answer = connection.query(&statement) => answer,
        never = show_progress(&target, command) => match never {},
    };
    let answer = answer.map_err(|error| match error {
        ClientError::Lost(_) => CommandError::Lost(error),
        error => error.into(),
    })?;
    for notice in answer.notices {
        let message = notice.field(b'M').unwrap_or_default();
        match notice.field(b'S') {
            Some("WARNING") => complain(format_args!("WARNING: {}", printable(message))),
            _ => writeln!(io::stdout(), "{}", printable(message))?,
        }
    }
    Ok(())
}

/// It also shows an earlier job for which this one waits. Its own failures do not matter.
async fn show_progress(target: &client::Target, command: &str) -> ! {
    let query = format!(
        "SELECT format('node %s, %s: %s', node, location, phase), bytes_done, bytes_total \
         FROM quorate.backup_progress WHERE command = '{command}'"
    );
    loop {
        tokio::time::sleep(PROGRESS_INTERVALS[usize::from(!io::stderr().is_terminal())]).await;
        let Ok(mut connection) = Connection::open(target).await else { continue };
        connection
            .query(&query)
            .await
            .unwrap_or_default()
            .rows
            .iter()
            .filter_map(progress_line)
            .for_each(|line| complain(printable(&line)));
    }
}

fn progress_line(row: &Row) -> Option<String> {
    let [Some(phase), done, total] = &row[..] else { return None };
    Some(
        match [done, total]
            .map(|bytes| bytes.as_ref()?.parse().ok().filter(|it| *it > 0).map(format_size))
        {
            [Some(done), Some(total)] => format!("{phase}, {done} of about {total}"),
            [Some(done), None] => format!("{phase}, {done}"),
            [None, _] => phase.clone(),
        },
    )
}

async fn list_backups(repository: &Repository, depth: Depth, style: &Style) -> Result {
    let backups = repository.backups(depth).await?;
    let rows = backups.iter().map(|it| {
        let (kind, problem) = (it.kind.name().into(), it.problem.clone().unwrap_or_default());
        vec![
            it.series.clone(),
            kind,
            time(it.at),
            it.at.to_string(),
            it.bytes.to_string(),
            it.state.into(),
            problem,
        ]
    });
    print(
        style,
        &["series", "kind", "time", "position", "bytes", "state", "problem"],
        rows.collect(),
    )?;
    if depth == Depth::Data && backups.iter().any(|it| it.problem.is_some()) {
        return Err(CommandError::Unusable);
    }
    backups.iter().any(|it| it.state == "complete").then_some(()).ok_or(CommandError::NoBackup)
}

async fn list_drops(repository: &Repository, style: &Style) -> Result {
    let rows = repository.losses().await?.into_iter().map(|it| {
        vec![it.series, it.table, it.event.into(), time(it.before), it.before.to_string()]
    });
    print(style, &["series", "table", "event", "time", "position_before"], rows.collect())
}

fn print(style: &Style, columns: &[&str], rows: Vec<Vec<String>>) -> Result {
    let columns = columns.iter().map(|name| Column::text(name)).collect();
    let rows = rows.into_iter().map(|row| row.into_iter().map(Some).collect());
    Ok(Table::new(style, columns).print(rows, &mut io::stdout().lock())?)
}
