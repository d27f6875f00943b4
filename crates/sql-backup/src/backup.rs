//! Writes a backup. It only reads the past, so it takes no lock that a statement needs.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use quorate_range_placement::{FormatLevel, Span, Timeline, Timestamp};
use quorate_range_txn::{Cursor, Error as RangeError, ScanOptions, Snapshot, Transaction};
use quorate_sql::{BackupKind, Completion};
use quorate_sql_schema::{ObjectId, StorageId};
use quorate_sql_store::{BackupSettings, transfer};
use quorate_sql_types::Notice;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::error::{BackupError, Result, retry};
use crate::format::{Entry, Manifest, Name, Series};
use crate::increment::Increment;
use crate::job::Job;
use crate::ledger::{Base, Ledger, Phase};
use crate::listing::Listing;
use crate::target::Target;
use crate::words::{notice, size, time, warning};
use crate::writer::Writer;

/// Each backup and each restore reads all manifests of its chain.
const CHAIN_BACKUPS_MAX: usize = 2000;
/// After reading for this long, or to the end of a page, a backup leaves the ranges alone for as long.
const TURN: Duration = Duration::from_millis(100);

struct Backup<'a> {
    job: &'a Job,
    target: &'a Target,
    /// The name that it has as a full backup.
    full: Name,
    unix_ms: u64,
    /// `None` at format level 1.
    timeline: Option<Timeline>,
    notices: Vec<Notice>,
}

enum Source<'a> {
    Rows(&'a mut Transaction, &'a mut Cursor),
    Changes(&'a mut Increment),
}

/// Continues the location's chain if that is possible. It does so even before a full backup, so that
/// no moment lies between two chains.
pub(crate) async fn back_up(job: &Job, target: &Target, kind: BackupKind) -> Result<Completion> {
    let node = job.store.node();
    let (series, listing) = (Series::of(&node.roster()), target.list().await?);
    // This job still has its place, so no listed file belongs to a later one.
    let ledger = job.confirm().await?;
    target.delete(&listing.unfinished(series)).await?;

    let at = retry!(node.timestamp())?;
    // It keeps the horizon back until the hold takes over.
    let mut snapshot = retry!(node.transactions().begin_at(at))?;
    let (full, unix_ms) = (Name { series, at, chain: at }, node.unix_ms());
    let timeline = retry!(node.confirmed_timeline())?;
    let timeline = (node.format_level() >= FormatLevel::TWO).then_some(timeline);
    let mut backup = Backup { job, target, full, unix_ms, timeline, notices: Vec::new() };
    let has_chain = match ledger.base(target.address()).filter(|base| base.name.series == series) {
        Some(base) => backup.continue_chain(&listing, base.name).await?,
        None => false,
    };
    if kind == BackupKind::Full || !has_chain {
        backup.copy_rows(&mut snapshot).await?;
    }
    Ok(Completion { at, notices: backup.notices })
}

impl Backup<'_> {
    /// Returns whether the next backup can continue it too.
    async fn continue_chain(&mut self, listing: &Listing, base: Name) -> Result<bool> {
        let reason = match self.copy_changes(listing, base).await {
            Ok(length) => return Ok(length < CHAIN_BACKUPS_MAX),
            Err(error @ BackupError::File { .. }) => error.to_string(),
            Err(BackupError::Range(RangeError::TooOld)) => {
                format!(
                    "the changes since {} are no longer kept (quorate.backup_hold)",
                    time(base.at)
                )
            }
            Err(error) => return Err(error),
        };
        let message = format!("a full backup is needed, because {reason}");
        tracing::warn!(location = %self.target, "{message}");
        self.notices.push(warning(message));
        Ok(false)
    }

    /// Returns the new length of the chain.
    async fn copy_changes(&mut self, listing: &Listing, base: Name) -> Result<usize> {
        let transactions = self.job.store.node().transactions();
        // The hold may expire meanwhile.
        let _history = retry!(transactions.begin_at(base.at))?;
        let length = self.target.chain(listing, base).await?.len();
        let mut changes = Box::new(Increment::new(&self.job.store, base.at, self.full.at));
        self.job.begin_phase(Phase::CopyingChanges, None);
        self.copy(Source::Changes(&mut changes), Some(base)).await?;
        Ok(length + 1)
    }

    async fn copy_rows(&mut self, snapshot: &mut Transaction) -> Result {
        let spans = retry!(self.used_spans(snapshot))?;
        let bytes =
            self.job.store.node().survey().await.ranges.iter().map(|range| range.bytes).sum();
        self.job.begin_phase(Phase::CopyingRows, Some(bytes));
        let mut cursor = snapshot.open(spans, ScanOptions::default(), Snapshot::Statement)?;
        self.copy(Source::Rows(snapshot, &mut cursor), None).await
    }

    /// Leaves out dropped and temporary data. It includes what a restore has staged, because the next
    /// incremental backup may get only the descriptors for that.
    async fn used_spans(&self, snapshot: &mut Transaction) -> Result<Vec<Span>> {
        let ledger = Ledger::of(snapshot.get(transfer::ledger_key()).await?)?;
        let catalog = self.job.store.catalog_at(self.full.at).await?;
        let lasting = catalog.all_relations().filter(|it| !catalog.is_temporary(it.schema()));
        let objects = lasting.filter_map(|it| catalog.object(ObjectId::Oid(it.oid())));
        let mut storages = BTreeSet::from_iter(objects.flat_map(|object| object.storages()));
        storages
            .extend(ledger.jobs.into_iter().filter_map(|job| job.staged).flatten().map(StorageId));
        Ok([transfer::objects_span()]
            .into_iter()
            .chain(storages.into_iter().map(transfer::storage_span))
            .collect())
    }

    async fn copy(&mut self, source: Source<'_>, base: Option<Name>) -> Result {
        let began = Instant::now();
        let name = base.map_or(self.full, |base| Name { chain: base.chain, ..self.full });
        let bytes = match self.write(source, name, base.map(|base| base.at)).await {
            Ok(bytes) => bytes,
            Err(error) => {
                // If this fails too, the next backup removes the files.
                let _ = self.discard(name).await;
                return Err(error);
            }
        };
        let location = self.target.address().ledger_name(self.job.store.node().format_level());
        self.record(Base { location, name, bytes, unix_ms: self.unix_ms }).await?;
        tracing::info!(%name, bytes, took = ?began.elapsed(), "wrote and verified a backup");
        let (kind, target) = (name.kind().name(), self.target);
        self.notices.push(notice(format!(
            "wrote and verified the {kind} backup of {} (position {}): {} in {target}",
            time(name.at),
            name.at,
            size(bytes)
        )));
        Ok(())
    }

    /// Returns the size of all files.
    async fn write(
        &self,
        mut source: Source<'_>,
        name: Name,
        after: Option<Timestamp>,
    ) -> Result<u64> {
        let mut writer = Writer::new(self.target, name);
        loop {
            let began = Instant::now();
            let Some(entries) = retry!(source.next_in_turns())? else { break };
            let rested = Instant::now() + began.elapsed().min(TURN);
            let bytes = entries.iter().map(Entry::bytes).sum();
            writer.extend(entries).await?;
            self.job.advance(bytes)?;
            sleep_until(rested).await;
            self.job.keep_rate(began, bytes).await;
        }
        let files = writer.finish().await?;
        let manifest = Manifest { name, after, files, timeline: self.timeline.clone() };
        let encoded = manifest.encode();
        self.target.put(name.manifest(), encoded.clone()).await?;
        // Otherwise a successor may have deleted the data files as unfinished.
        self.job.confirm().await?;
        Ok(manifest.bytes() + encoded.len() as u64)
    }

    async fn discard(&self, name: Name) -> Result {
        let files = self.target.list().await?.files([name].into_iter());
        self.target.delete(&files).await
    }

    /// The former hold covers the new base, so it moves last.
    async fn record(&self, base: Base) -> Result {
        let store = &self.job.store;
        Ledger::update(store, &|ledger| {
            ledger.set_base(base.clone());
            ledger.job(self.job.started).map(drop)
        })
        .await?;
        let hold_s = BackupSettings::of(&store.catalog()).hold_s;
        if let Err(error) = retry!(store.node().hold(base.hold(hold_s))) {
            tracing::warn!(%error, "cannot hold old versions, so the next backup may be a full one");
        }
        Ok(())
    }
}

impl Source<'_> {
    /// A search for few changes can scan many ranges for one page. It sends no request while it is
    /// not polled.
    async fn next_in_turns(&mut self) -> Result<Option<Vec<Entry>>> {
        let mut next = pin!(self.next());
        loop {
            match timeout(TURN, &mut next).await {
                Ok(page) => return page,
                Err(_) => sleep(TURN).await,
            }
        }
    }

    async fn next(&mut self) -> Result<Option<Vec<Entry>>> {
        Ok(match self {
            Self::Rows(snapshot, cursor) => snapshot.next_page(cursor).await?.map(|rows| {
                let at = Timestamp::ZERO;
                rows.into_iter()
                    .map(|row| Entry { key: row.key, at, value: Some(row.value) })
                    .collect()
            }),
            Self::Changes(changes) => changes.next_page().await?,
        })
    }
}
