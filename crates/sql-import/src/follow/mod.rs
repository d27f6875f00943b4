//! Applies the slot's changes to the copy, each exactly once.
//!
//! A transaction in the copy holds whole transactions of the source, and their last position. The
//! slot learns that position only after the commit.
//!
//! A batch gathers whole transactions for 200 ms. A transaction beyond 16 MiB is written in parts,
//! and commits once. A change that finds no row stops the import.
//!
//! - COPY skips the checks of tables and domains, under the setting `quorate.copy_skips_checks`.
//! - The session has the replication role `replica`, so triggers and cascades do not run. Triggers
//!   with ENABLE ALWAYS or REPLICA are ordinary triggers until the switch.
//! - Quorate computes generated columns, in the database's time zone. Each partition is published
//!   and written as a table of its own.
//! - An update can omit a large value. If UPDATE cannot express that change, or the key changes,
//!   the import reads the value from the copy.
//! - A table without a key, or with a deferrable or generated key, has REPLICA IDENTITY FULL during
//!   the import. Its rows are found by a hash, with up to one scan for 500 rows. Quorate itself
//!   hashes the values whose text depends on the session, such as `regclass`.

mod batch;
mod layout;
mod message;
mod statements;
mod stream;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use self::batch::Batch;
use self::layout::Layout;
use self::message::{Change, Field, Message};
use self::stream::Stream;
use crate::publication::Publication;
use crate::side::Session;
use crate::slot::{self, Position};
use crate::table::Table;
use crate::{Import, ImportError, Result, Server, copy, state};

/// How long changes gather for one commit.
const BATCH_TIME: Duration = Duration::from_millis(200);
/// The memory of all batches. A larger transaction is written in parts.
const BATCH_BYTES_MAX: usize = 16 << 20;
/// An estimate for a row's identity and its entries in maps.
const BYTES_PER_CHANGE: usize = 256;
const UNREADABLE: ImportError = ImportError::Unreadable(Server::Source);

struct Followed<'a> {
    batch: Batch<'a>,
    /// Its snapshot had the commits before this position.
    copied_at: Position,
    layout: Option<Layout>,
}

pub(crate) struct Follower<'a> {
    stream: Stream,
    target: Session,
    tables: BTreeMap<u32, Followed<'a>>,
    /// The OIDs in the publication at the start. The slot also has earlier changes of dropped tables.
    published: BTreeSet<u32>,
    /// What the copy has committed.
    applied: Position,
    /// What it will have after the next commit.
    received: Position,
    /// The commit of the source's transaction that is arriving.
    arriving: Option<Position>,
    is_writing: bool,
    batch_bytes: usize,
    /// The number of changes since the start.
    pub(crate) changes: u64,
}

impl<'a> Follower<'a> {
    pub(crate) async fn open(
        import: &Import<'_>,
        publication: &Publication,
        tables: &'a [Table],
    ) -> Result<Self> {
        let mut sender = slot::open_sender(import).await?;
        let published = sender.column(&publication.members()).await?;
        let published = published.iter().map(|oid| sender.parse(oid)).collect::<Result<_>>()?;
        let mut target = import.target.open_writer().await?;
        let applied = target.value("SELECT applied FROM quorate_import.state").await?;
        let copies = state::copies(&mut target).await?;
        let tables = tables.iter().filter_map(|table| {
            let copied_at = *copies.get(&table.oid)?;
            Some((table.oid, Followed { batch: Batch::new(table), copied_at, layout: None }))
        });
        Ok(Self {
            stream: Stream::open(sender, &publication.name, applied).await?,
            target,
            tables: tables.collect(),
            published,
            applied,
            received: applied,
            arriving: None,
            is_writing: false,
            batch_bytes: 0,
            changes: 0,
        })
    }

    pub(crate) fn applied(&self) -> Position {
        self.applied
    }

    /// For [`state::claim`]: it fails if another command has moved on.
    pub(crate) fn claim(&self) -> String {
        format!(
            "UPDATE quorate_import.state SET applied = applied \
             WHERE applied = '{}' AND phase <> 'Switched'",
            self.applied
        )
    }

    /// Commits one batch, without any transaction from `end` on.
    pub(crate) async fn step(&mut self, end: Position) -> Result<()> {
        self.stream.confirm(self.applied).await?;
        let deadline = Instant::now() + BATCH_TIME;
        while self.received < end {
            let data = match self.arriving {
                Some(_) => self.stream.next().await?,
                None if Instant::now() >= deadline => break,
                None => match timeout_at(deadline, self.stream.next()).await {
                    Ok(data) => data?,
                    Err(_) => break,
                },
            };
            self.batch_bytes += data.len();
            self.handle(message::decode(&data).ok_or(UNREADABLE)?).await?;
            if self.batch_bytes > BATCH_BYTES_MAX {
                self.flush().await?;
            }
        }
        if self.received > self.applied {
            self.begin().await?;
            self.flush().await?;
            let sql =
                format!("UPDATE quorate_import.state SET applied = '{}'; COMMIT", self.received);
            self.target.query(&sql).await?;
            (self.applied, self.is_writing) = (self.received, false);
        }
        Ok(())
    }

    /// Names the first table that has changed before `end`, and applies nothing. After a find, the
    /// follower is unusable.
    pub(crate) async fn first_change(&mut self, end: Position) -> Result<Option<String>> {
        self.stream.confirm(self.applied).await?;
        loop {
            let Ok(data) = timeout_at(Instant::now() + BATCH_TIME, self.stream.next()).await else {
                self.stream.confirm(self.applied).await?;
                continue;
            };
            let oid = match message::decode(&data?).ok_or(UNREADABLE)? {
                Message::Keepalive(position) | Message::Commit(position) if position >= end => {
                    return Ok(None);
                }
                Message::Change { oid, .. } => oid,
                Message::Truncate(oids) => *oids.first().ok_or(UNREADABLE)?,
                _ => continue,
            };
            return Ok(Some(find(&mut self.tables, oid)?.batch.table.name.clone()));
        }
    }

    async fn handle(&mut self, message: Message) -> Result<()> {
        match message {
            Message::Keepalive(_) if self.arriving.is_some() => {}
            Message::Keepalive(position) | Message::Commit(position) => {
                (self.received, self.arriving) = (self.received.max(position), None);
            }
            // All earlier commits have arrived, so `step` can stop ahead of this transaction.
            Message::Begin(commit) => (self.received, self.arriving) = (commit, Some(commit)),
            Message::Relation { oid, .. } | Message::Change { oid, .. } if self.is_dropped(oid) => {
            }
            Message::Relation { oid, columns } => {
                let followed = find(&mut self.tables, oid)?;
                followed.layout = Some(Layout::new(followed.batch.table, &columns)?);
            }
            Message::Change { oid, change } => self.change(oid, change).await?,
            Message::Truncate(oids) => self.truncate(&oids).await?,
            Message::Remark => {}
        }
        Ok(())
    }

    fn is_dropped(&self, oid: u32) -> bool {
        !self.tables.contains_key(&oid) && !self.published.contains(&oid)
    }

    async fn change(&mut self, oid: u32, change: Change) -> Result<()> {
        self.begin().await?;
        let Followed { batch, copied_at, layout } = find(&mut self.tables, oid)?;
        if self.arriving.ok_or(UNREADABLE)? < *copied_at {
            return Ok(());
        }
        self.changes += 1;
        self.batch_bytes += BYTES_PER_CHANGE + batch.table.columns.len() * size_of::<Field>();
        let change = layout.as_ref().and_then(|layout| layout.arrange(change)).ok_or(UNREADABLE)?;
        self.batch_bytes += batch.add(&mut self.target, change).await?;
        Ok(())
    }

    async fn truncate(&mut self, oids: &[u32]) -> Result<()> {
        let mut tables = Vec::new();
        for &oid in oids {
            if self.is_dropped(oid) {
                continue;
            }
            let Followed { batch, copied_at, .. } = find(&mut self.tables, oid)?;
            if self.arriving.ok_or(UNREADABLE)? >= *copied_at {
                *batch = Batch::new(batch.table);
                tables.push(&batch.table.name);
            }
        }
        if tables.is_empty() {
            return Ok(());
        }
        self.changes += 1;
        self.begin().await?;
        copy::empty(&mut self.target, &tables).await
    }

    async fn begin(&mut self) -> Result<()> {
        if !self.is_writing {
            // A part of a large transaction can have duplicates in a deferrable key.
            let sql = format!("SET CONSTRAINTS ALL DEFERRED; {}", self.claim());
            state::claim(&mut self.target, &sql).await?;
            self.is_writing = true;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        for Followed { batch, .. } in self.tables.values_mut() {
            let flushed = batch.flush(&mut self.target).await;
            flushed.map_err(|error| error.during(format!("change {}", batch.table.name)))?;
        }
        self.batch_bytes = 0;
        Ok(())
    }
}

fn find<T>(tables: &mut BTreeMap<u32, T>, oid: u32) -> Result<&mut T> {
    let unknown = || ImportError::SchemaChanged(format!("the table with OID {oid} is unknown"));
    tables.get_mut(&oid).ok_or_else(unknown)
}
