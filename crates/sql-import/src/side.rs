//! Sessions on either server. Their errors name the server.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use quorate_sql_client::messages::copy::{CopyData, CopyDone};
use quorate_sql_client::messages::simplequery::Query;
use quorate_sql_client::{Answer, Backend, ClientError, Connection, Frontend, Report, Target};

use crate::quote::literal;
use crate::{ImportError, Result};

pub(crate) const APPLICATION: &str = "quorate sql import";
/// The largest message of COPY. A row can span several.
pub(crate) const COPY_BYTES: usize = 60 << 10;

/// Gives values the same text on both sides, and overrides the defaults of roles and databases.
const SETTINGS: &str = "SET statement_timeout = 0; SET lock_timeout = 0; \
    SET idle_in_transaction_session_timeout = 0; SET default_transaction_read_only = off; \
    SET default_transaction_isolation = 'read committed'; SET search_path = pg_catalog; \
    SET standard_conforming_strings = on; SET DateStyle = 'ISO, MDY'; SET TimeZone = 'UTC'; \
    SET IntervalStyle = postgres; SET extra_float_digits = 3; SET bytea_output = hex; \
    SET lc_monetary = 'C'; SET row_security = off; SET client_min_messages = warning; \
    SET quote_all_identifiers = off";
/// Not every version has each of the timeouts. The probes free the slot and the locks of an import
/// whose machine has died.
const SOURCE_SETTINGS: &str = "SET synchronous_commit = local; SET jit = off; \
    SET tcp_keepalives_idle = 15; SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 3; \
    SELECT set_config(name, '0', false) FROM pg_settings \
    WHERE name IN ('transaction_timeout', 'idle_session_timeout')";
/// A session that can lock tables ends if the import stands still, also in the middle of a COPY.
const READER_LIMITS: &str =
    "SET idle_in_transaction_session_timeout = '2min'; SET tcp_user_timeout = '2min'";
/// A shutdown of PostgreSQL waits for the reader of a slot until this timeout.
const SENDER_LIMITS: &str = "SELECT set_config(name, '1min', false) FROM pg_settings \
    WHERE name = 'wal_sender_timeout' AND setting = '0'";
const TARGET_SETTINGS: &str = "SET transaction_timeout = 0; SET idle_session_timeout = 0; \
    SET quorate.max_staleness = 0; SET check_function_bodies = off";

/// The time zone that the application's sessions get, unless they have their own.
const DATABASE_ZONE: &str = "SELECT coalesce((SELECT split_part(setting, '=', 2) \
    FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) setting \
    WHERE datname = current_database() AND setrole = 0 AND setting ILIKE 'timezone=%'), 'UTC')";

/// One of the two servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    /// PostgreSQL.
    Source,
    /// Quorate.
    Target,
}

impl Server {
    pub(crate) fn failed(self, error: ClientError) -> ImportError {
        match (self, error) {
            (Self::Source, ClientError::NoPassword) => ImportError::Refused(
                "PostgreSQL needs a password: set QUORATE_SOURCE_PASSWORD".into(),
            ),
            (server, error) => ImportError::Client { server, error },
        }
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Source => "PostgreSQL",
            Self::Target => "Quorate",
        })
    }
}

/// A database on one of the servers.
#[derive(Clone)]
pub(crate) struct Side {
    pub(crate) server: Server,
    pub(crate) address: Target,
}

impl Side {
    pub(crate) fn database(&self) -> &str {
        self.address.database()
    }

    /// Another database of the same server.
    pub(crate) fn in_database(&self, name: &str) -> Self {
        self.with("database", name)
    }

    /// Sets a parameter of the login.
    pub(crate) fn with(&self, parameter: &str, value: &str) -> Self {
        let mut side = self.clone();
        side.address.parameters.insert(parameter.into(), value.into());
        side
    }

    pub(crate) async fn open(&self) -> Result<Session> {
        let Self { server, address } = self.with("application_name", APPLICATION);
        let connection = Connection::open(&address).await.map_err(|error| server.failed(error))?;
        let mut session = Session { server, connection, own_zone: None };
        let own = match server {
            Server::Target => TARGET_SETTINGS.into(),
            Server::Source if address.parameters.contains_key("replication") => {
                format!("{SOURCE_SETTINGS}; {SENDER_LIMITS}")
            }
            Server::Source => format!("{SOURCE_SETTINGS}; {READER_LIMITS}"),
        };
        session.query(&format!("{SETTINGS}; {own}")).await?;
        Ok(session)
    }

    /// Opens a session whose answers follow the database's settings: neither the import's, nor those
    /// of a variable such as PGTZ. An older session lacks the defaults that the import has copied since.
    pub(crate) async fn open_with_defaults(&self) -> Result<Session> {
        const DEFAULTS: &str = "RESET TimeZone; RESET DateStyle; RESET IntervalStyle; \
            RESET extra_float_digits; RESET bytea_output; RESET search_path; RESET row_security; \
            RESET lc_monetary";
        let mut side = self.clone();
        side.address.clear_settings();
        let mut session = side.open().await?;
        session.query(DEFAULTS).await?;
        Ok(session)
    }

    /// Opens a session whose writes fire no ordinary trigger and no foreign key. It has the
    /// database's search path and time zone, on which indexes, generated columns and partition keys
    /// may rely. Both servers print times with their offsets, so the zone changes no input.
    pub(crate) async fn open_writer(&self) -> Result<Session> {
        let mut session = self.open().await?;
        let zone = format!("SET TimeZone = {}", session.database_zone().await?);
        session
            .query(&format!("SET session_replication_role = replica; RESET search_path; {zone}"))
            .await?;
        session.own_zone = Some(zone);
        session.skip_checks().await?;
        Ok(session)
    }
}

pub(crate) struct Session {
    server: Server,
    connection: Connection,
    /// The statement that sets its time zone. `None` for UTC.
    own_zone: Option<String>,
}

impl Session {
    /// Runs statements, and returns the result of the last.
    pub(crate) async fn query(&mut self, sql: &str) -> Result<Answer> {
        self.connection.query(sql).await.map_err(|error| self.server.failed(error))
    }

    /// Lets COPY accept the rows that PostgreSQL has accepted. A check can depend on the time, on
    /// settings or on other tables, so it may fail now.
    pub(crate) async fn skip_checks(&mut self) -> Result<()> {
        self.query("SET quorate.copy_skips_checks = on").await.map(drop)
    }

    /// The default of the copy, as a literal.
    pub(crate) async fn database_zone(&mut self) -> Result<String> {
        Ok(literal(&self.value::<String>(DATABASE_ZONE).await?))
    }

    /// Runs DDL in the source. Its event triggers may rely on the database's search path.
    pub(crate) async fn alter(&mut self, sql: &str) -> Result<()> {
        let sql = format!("RESET search_path; {sql}; SET search_path = pg_catalog");
        self.query(&sql).await.map(drop)
    }

    /// Like [`Self::change`], but after a refusal the transaction continues, and the result is `None`.
    pub(crate) async fn try_change(&mut self, sql: &str) -> Result<Option<u64>> {
        match self.change(&format!("SAVEPOINT trial; {sql}; RELEASE trial")).await {
            Err(error) if error.sqlstate().is_some() && !error.is_passing() => {
                // Reads the end of the failed request.
                self.next_data().await?;
                self.query("ROLLBACK TO trial; RELEASE trial").await.map(|_| None)
            }
            changed => changed.map(Some),
        }
    }

    /// Returns rows of `N` columns, with the empty string for NULL.
    pub(crate) async fn rows<const N: usize>(&mut self, sql: &str) -> Result<Vec<[String; N]>> {
        let rows = self.query(sql).await?.rows.into_iter().map(|row| {
            Vec::from_iter(row.into_iter().map(Option::unwrap_or_default)).try_into().ok()
        });
        rows.collect::<Option<_>>().ok_or(ImportError::Unreadable(self.server))
    }

    pub(crate) async fn row<const N: usize>(&mut self, sql: &str) -> Result<[String; N]> {
        self.rows(sql).await?.pop().ok_or(ImportError::Unreadable(self.server))
    }

    pub(crate) async fn column(&mut self, sql: &str) -> Result<Vec<String>> {
        Ok(self.rows::<1>(sql).await?.into_flattened())
    }

    pub(crate) async fn value<T: FromStr>(&mut self, sql: &str) -> Result<T> {
        let [text] = self.row(sql).await?;
        self.parse(&text)
    }

    /// Evaluates a boolean expression.
    pub(crate) async fn holds(&mut self, condition: &str) -> Result<bool> {
        Ok(self.row(&format!("SELECT {condition}")).await? == ["t"])
    }

    pub(crate) fn parse<T: FromStr>(&self, field: &str) -> Result<T> {
        field.parse().or(Err(ImportError::Unreadable(self.server)))
    }

    /// Such as 18.
    pub(crate) async fn major_version(&mut self) -> Result<u32> {
        self.value("SELECT current_setting('server_version_num')::int / 10000").await
    }

    /// Runs statements, and returns the number of rows that they have changed together.
    pub(crate) async fn change(&mut self, sql: &str) -> Result<u64> {
        self.start(sql)?;
        self.count().await
    }

    /// The same for statements that print times as the source's stream does.
    pub(crate) async fn change_in_utc(&mut self, sql: &str) -> Result<u64> {
        let Some(zone) = &self.own_zone else { return self.change(sql).await };
        self.change(&format!("SET TimeZone = 'UTC'; {sql}; {zone}")).await
    }

    /// Begins a transaction that reads an exported snapshot.
    pub(crate) async fn begin_at(&mut self, snapshot: &str) -> Result<()> {
        let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT";
        self.query(&format!("{begin} {}", literal(snapshot))).await.map(drop)
    }

    /// Queues a statement whose answer the caller reads, such as COPY.
    pub(crate) fn start(&mut self, sql: &str) -> Result<()> {
        self.send(&Frontend::Query(Query::new(sql.into())))
    }

    /// The next row of COPY TO, with its line end, or the next message of a slot. `None` once the
    /// statement has ended. Dropping the future loses nothing.
    pub(crate) async fn next_data(&mut self) -> Result<Option<Bytes>> {
        loop {
            match self.receive().await? {
                Backend::CopyData(message) => return Ok(Some(message.data)),
                Backend::ReadyForQuery(_) => return Ok(None),
                _ => {}
            }
        }
    }

    /// Starts COPY FROM or a slot's stream, and waits until the server accepts data.
    pub(crate) async fn start_copy(&mut self, sql: &str) -> Result<()> {
        self.start(sql)?;
        loop {
            match self.receive().await? {
                Backend::CopyInResponse(_) | Backend::CopyBothResponse(_) => return Ok(()),
                Backend::ReadyForQuery(_) => return Err(ImportError::Unreadable(self.server)),
                _ => {}
            }
        }
    }

    /// Sends data of COPY FROM, at the server's pace.
    pub(crate) async fn send_data(&mut self, mut data: Bytes) -> Result<()> {
        while !data.is_empty() {
            let piece = data.split_to(data.len().min(COPY_BYTES));
            self.send(&Frontend::CopyData(CopyData::new(piece)))?;
            while let Some(received) = self.connection.flush_or_receive().await.transpose() {
                self.accept(received)?;
            }
        }
        Ok(())
    }

    /// Ends COPY FROM, and returns its number of rows.
    pub(crate) async fn end_copy(&mut self) -> Result<u64> {
        self.send(&Frontend::CopyDone(CopyDone::new()))?;
        self.count().await
    }

    /// Queues a message until the next read.
    pub(crate) fn send(&mut self, message: &Frontend) -> Result<()> {
        self.connection.send(message).map_err(|error| self.server.failed(error))
    }

    pub(crate) async fn flush(&mut self) -> Result<()> {
        self.connection.flush().await.map_err(|error| self.server.failed(error))
    }

    /// The next message. After an error, the session is unusable.
    pub(crate) async fn receive(&mut self) -> Result<Backend> {
        let received = self.connection.receive().await;
        self.accept(received)
    }

    fn accept(&self, received: Result<Backend, ClientError>) -> Result<Backend> {
        match received.map_err(|error| self.server.failed(error))? {
            Backend::ErrorResponse(error) => {
                Err(self.server.failed(ClientError::Server(Report(error.fields))))
            }
            message => Ok(message),
        }
    }

    async fn count(&mut self) -> Result<u64> {
        let mut rows = 0;
        loop {
            match self.receive().await? {
                Backend::CommandComplete(done) => {
                    let count = done.tag.rsplit(' ').next().and_then(|word| word.parse().ok());
                    rows += count.unwrap_or(0);
                }
                Backend::ReadyForQuery(_) => return Ok(rows),
                _ => {}
            }
        }
    }
}
