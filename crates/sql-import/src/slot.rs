//! Replication slots in the source, and positions in its log.

use std::fmt;
use std::pin::pin;
use std::str::FromStr;
use std::time::Duration;

use tokio::time::timeout;

use crate::database::OWN_OID;
use crate::publication::PREFIX;
use crate::side::Session;
use crate::table::Table;
use crate::{Import, ImportError, Result, Server};

/// A longer wait for a slot gets an explanation.
const SILENT_WAIT: Duration = Duration::from_secs(5);

/// A copy at a position has exactly the transactions whose commit records start before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position(pub(crate) u64);

impl FromStr for Position {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (high, low) = text.split_once('/').unwrap_or_default();
        let [high, low] = [high, low].map(|half| u32::from_str_radix(half, 16).map(u64::from));
        Ok(Self(high? << 32 | low?))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 as u32)
    }
}

/// Opens a session that takes both SQL and the commands of replication.
pub(crate) async fn open_sender(import: &Import<'_>) -> Result<Session> {
    import.source.with("replication", "database").open().await
}

/// Names the source's database, whatever its address.
pub(crate) async fn identify(import: &Import<'_>) -> Result<String> {
    let mut sender = open_sender(import).await?;
    let [system, _timeline, _position, _name] = sender.row("IDENTIFY_SYSTEM").await?;
    Ok(format!("{system}/{}", sender.value::<u32>(&format!("SELECT {OWN_OID}")).await?))
}

/// A position after all commits so far. Its own commit flushes the log, so that the slot also sends
/// the transactions that have not waited for the disk. Only a transaction with a record in the log
/// does that. This record is rolled back, so neither triggers nor other slots see it.
pub(crate) async fn mark(source: &mut Session) -> Result<Position> {
    let position = source.value("SELECT pg_current_wal_insert_lsn()").await?;
    let flush = "BEGIN; SAVEPOINT mark; SELECT pg_logical_emit_message(true, 'quorate', ''); \
        ROLLBACK TO mark; COMMIT";
    source.query(flush).await.map(|_| position)
}

/// A query for the setting, if it would count the reader of the slot as a synchronous standby.
/// Commits would then wait for the import, or rely on it instead of a real standby.
pub(crate) const SYNCHRONOUS: &str = "SELECT 'synchronous_standby_names = ' || names \
    FROM current_setting('synchronous_standby_names') names WHERE names ~* '[*]|quorate sql import'";
pub(crate) const NAME_STANDBYS: &str =
    "List the real standbys by name in synchronous_standby_names.";

/// Replaces any slot that an interrupted attempt has left. Returns where the new one starts.
pub(crate) async fn create(import: &Import<'_>, name: &str) -> Result<Position> {
    remove(import, name).await?;
    let slot = format!("{name} LOGICAL pgoutput NOEXPORT_SNAPSHOT");
    Ok(Snapshot::of_new_slot(import, open_sender(import).await?, &slot).await?.position)
}

pub(crate) async fn exists(import: &Import<'_>, name: &str) -> Result<bool> {
    let sql = format!("EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '{name}')");
    import.source.open().await?.holds(&sql).await
}

pub(crate) async fn remove(import: &Import<'_>, name: &str) -> Result<()> {
    match open_sender(import).await?.query(&format!("DROP_REPLICATION_SLOT {name} WAIT")).await {
        Err(error) if error.sqlstate() == Some("42704") => Ok(()),
        result => result.map(drop),
    }
}

/// A snapshot of the source whose position is known exactly.
pub(crate) struct Snapshot {
    pub(crate) name: String,
    pub(crate) position: Position,
    /// The snapshot and its temporary slot end with this session.
    _exporter: Session,
}

impl Snapshot {
    pub(crate) async fn take(import: &Import<'_>) -> Result<Self> {
        let mut sender = open_sender(import).await?;
        let process: u32 = sender.value("SELECT pg_backend_pid()").await?;
        let slot = format!("{PREFIX}snapshot_{process} TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT");
        Self::of_new_slot(import, sender, &slot).await
    }

    async fn of_new_slot(import: &Import<'_>, mut sender: Session, slot: &str) -> Result<Self> {
        let command = format!("CREATE_REPLICATION_SLOT {slot}");
        let [_slot, position, name, _plugin] = {
            let mut created = pin!(sender.row(&command));
            if let Ok(row) = timeout(SILENT_WAIT, &mut created).await {
                row?
            } else {
                import.report("Waiting for older transactions in PostgreSQL to end.");
                created.await?
            }
        };
        let position = position.parse().or(Err(ImportError::Unreadable(Server::Source)))?;
        Ok(Self { name, position, _exporter: sender })
    }

    /// Begins a transaction at the snapshot. Returns false if the table has got a new file since:
    /// after TRUNCATE, it looks empty even to older snapshots. Locking all tables in advance would
    /// prevent that, but block the application for hours.
    pub(crate) async fn begin_reading(&self, source: &mut Session, table: &Table) -> Result<bool> {
        let Table { name, oid, .. } = table;
        source.begin_at(&self.name).await?;
        source.query(&format!("LOCK ONLY {name} IN ACCESS SHARE MODE")).await?;
        let file = format!("(SELECT relfilenode FROM pg_class WHERE oid = {oid})");
        source.holds(&format!("{file} = pg_relation_filenode({oid})")).await
    }
}
