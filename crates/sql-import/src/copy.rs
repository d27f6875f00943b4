//! Copies whole tables.

use std::cell::Cell;
use std::time::Duration;

use bytes::BytesMut;
use tokio::time::sleep;

use crate::quote::list;
use crate::side::{COPY_BYTES, Session};
use crate::slot::Snapshot;
use crate::table::{Table, Tracking};
use crate::{Import, Result, jobs, state};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
struct Progress {
    tables: Cell<usize>,
    rows: Cell<u64>,
    bytes: Cell<usize>,
}

impl Progress {
    async fn show(&self, import: &Import<'_>, total: usize) -> ! {
        loop {
            sleep(PROGRESS_INTERVAL).await;
            let (tables, rows, size) = (self.tables.get(), self.rows.get(), self.bytes.get() >> 20);
            import.report(format_args!("  {tables} of {total} tables, {rows} rows, {size} MiB"));
        }
    }
}

struct Worker {
    source: Session,
    target: Session,
}

impl Worker {
    async fn open(import: &Import<'_>) -> Result<Self> {
        Ok(Self { source: import.source.open().await?, target: import.target.open_writer().await? })
    }

    async fn copy_at(
        &mut self,
        snapshot: &Snapshot,
        table: &Table,
        progress: &Progress,
    ) -> Result<()> {
        let is_readable = match snapshot.begin_reading(&mut self.source, table).await {
            // It has been dropped. A failure would interrupt the other tables.
            Err(error) if error.misses_source_table() => false,
            begun => begun?,
        };
        if !is_readable {
            return self.source.query("ROLLBACK").await.map(drop);
        }
        let record = format!(
            "UPDATE quorate_import.tables SET copied_at = '{}' WHERE id = {} AND copied_at IS NULL",
            snapshot.position, table.oid
        );
        state::claim(&mut self.target, &record).await?;
        // After TRUNCATE, Quorate loads the rows in bulk, and the commit has no work for them.
        self.target.query(&format!("TRUNCATE {}", table.name)).await?;
        self.transfer(table, progress).await?;
        self.target.query("COMMIT").await?;
        progress.tables.update(|count| count + 1);
        Ok(())
    }

    /// Holds one message or one row at a time. Ends the source's transaction with its last row.
    async fn transfer(&mut self, table: &Table, progress: &Progress) -> Result<()> {
        self.target.start_copy(&format!("COPY {} FROM STDIN", table.with_columns())).await?;
        self.source.start(&format!("COPY {} TO STDOUT; COMMIT", table.with_columns()))?;
        let mut buffer = BytesMut::new();
        while let Some(row) = self.source.next_data().await? {
            progress.rows.update(|count| count + 1);
            progress.bytes.update(|count| count + row.len());
            if buffer.len() + row.len() > COPY_BYTES {
                self.target.send_data(buffer.split().freeze()).await?;
            }
            if row.len() > COPY_BYTES {
                self.target.send_data(row).await?;
            } else {
                buffer.extend_from_slice(&row);
            }
        }
        self.target.send_data(buffer.freeze()).await?;
        self.target.end_copy().await.map(drop)
    }
}

/// Copies the published tables that are still missing. A table that the application truncates
/// meanwhile needs another round, with a new snapshot.
pub(crate) async fn published(
    import: &Import<'_>,
    source: &mut Session,
    target: &mut Session,
) -> Result<()> {
    loop {
        let mut missing = state::tables(source, target).await?;
        let copies = state::copies(target).await?;
        missing.retain(|table| {
            table.tracking != Tracking::AtSwitch && !copies.contains_key(&table.oid)
        });
        if missing.is_empty() {
            return Ok(());
        }
        let size = missing.iter().map(|table| table.bytes).sum::<u64>() >> 20;
        import.report(format_args!("Copying {} tables, about {size} MiB.", missing.len()));
        let (snapshot, progress) = (Snapshot::take(import).await?, Progress::default());
        let work = async |worker: &mut Worker, table: &Table| {
            let copied = worker.copy_at(&snapshot, table, &progress).await;
            copied.map_err(|error| error.during(format!("copy {}", table.name)))
        };
        tokio::select! {
            copied = jobs::for_each(import, &missing, async || Worker::open(import).await, work) => copied?,
            never = progress.show(import, missing.len()) => match never {},
        }
    }
}

/// Replaces the rows of the tables that the slot does not cover. `claim` is [`state::claim`]'s.
pub(crate) async fn unpublished(import: &Import<'_>, tables: &[Table], claim: &str) -> Result<()> {
    let tables = Vec::from_iter(tables.iter().filter(|table| table.tracking == Tracking::AtSwitch));
    if tables.is_empty() {
        return Ok(());
    }
    let mut worker = Worker::open(import).await?;
    state::claim(&mut worker.target, claim).await?;
    empty(&mut worker.target, &Vec::from_iter(tables.iter().map(|table| &table.name))).await?;
    for table in tables {
        let copied = worker.transfer(table, &Progress::default()).await;
        copied.map_err(|error| error.during(format!("copy {}", table.name)))?;
    }
    worker.target.query("COMMIT").await.map(drop)
}

/// Removes all rows within a transaction. TRUNCATE refuses a table that has deferred checks, or
/// that a table outside the list references.
pub(crate) async fn empty(target: &mut Session, tables: &[&String]) -> Result<()> {
    let names = list(tables.iter().copied());
    match target.query(&format!("SAVEPOINT emptying; TRUNCATE {names}")).await {
        Err(error) if matches!(error.sqlstate(), Some("0A000" | "55006")) => {
            target.query("ROLLBACK TO emptying").await?;
            for table in tables {
                target.query(&format!("DELETE FROM {table}")).await?;
            }
        }
        result => drop(result?),
    }
    target.query("RELEASE emptying").await.map(drop)
}
