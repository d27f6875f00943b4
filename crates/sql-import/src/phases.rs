//! Leads an import from an empty database to a copy that follows its source.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::definitions::Definitions;
use crate::dump::{Entry, Stage};
use crate::follow::Follower;
use crate::publication::Publication;
use crate::rewrites::{self, Versions};
use crate::side::Session;
use crate::slot::{self, Position, Snapshot};
use crate::state::{self, Phase, State};
use crate::table::{self, LABEL, Table, Tracking};
use crate::{
    Import, ImportError, Result, check, compare, copy, database, dump, effects, large_objects,
    roles, schema, way_back,
};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Creates the copy's database, and records the work. It changes nothing in the source.
pub(crate) async fn begin(import: &Import<'_>) -> Result<State> {
    check::preconditions(import).await?;
    let source = &mut import.source.open().await?;
    let (entries, definitions) = read_schema(import, source).await?;
    let target = &mut database::create(import, source).await?;
    State::create(import, target, &entries, &definitions).await
}

/// A dump, and the definitions that it shows.
pub(crate) async fn read_schema(
    import: &Import<'_>,
    source: &mut Session,
) -> Result<(Vec<Entry>, Definitions)> {
    let definitions = Definitions::current(source).await?;
    let dumped = dump::read(import).await;
    if Definitions::current(source).await? != definitions {
        return Err(ImportError::Disturbed("the schema has changed during its dump".into()));
    }
    import.role_map.check(source).await?;
    Ok((dumped?, definitions))
}

/// What a command works with during its turn.
pub(crate) struct Work<'a> {
    pub(crate) import: &'a Import<'a>,
    pub(crate) publication: &'a Publication,
    pub(crate) source: Session,
    pub(crate) target: Session,
}

impl Work<'_> {
    /// Continues with the stored phase, and then follows until it fails or is dropped.
    pub(crate) async fn follow(&mut self, state: &State) -> Result<()> {
        way_back::drop_slot(&mut self.target).await?;
        if state.phase == Phase::Schema {
            self.create_schema(&state.id).await?;
        }
        let tables = self.tables().await?;
        if state.phase <= Phase::Rows {
            self.copy_rows(&tables).await?;
        }
        if state.phase <= Phase::Links {
            self.create_links(&tables).await?;
            schema::refresh_views(self.import, &mut self.source).await?;
            self.target.query(&Phase::Comparison.enter()).await?;
        }
        if state.phase <= Phase::Comparison {
            self.compare(&tables, tables.clone()).await?;
            self.target.query(&Phase::Following.enter()).await?;
        }
        let suspects = self.suspects(&tables).await?;
        if !suspects.is_empty() {
            self.compare(&tables, suspects).await?;
        }
        let mut follower = self.follower(&tables).await?;
        loop {
            let end: Position = self.source.value("SELECT pg_current_wal_flush_lsn()").await?;
            let (changes, lag) =
                (follower.changes, end.0.saturating_sub(follower.applied().0) >> 10);
            self.import
                .report(format_args!("Following: {changes} changes applied, {lag} KiB behind."));
            let reported = Instant::now();
            while reported.elapsed() < PROGRESS_INTERVAL {
                follower.step(Position(u64::MAX)).await?;
            }
        }
    }

    /// The source stays untouched until Quorate has accepted the tables.
    async fn create_schema(&mut self, id: &str) -> Result<()> {
        let Self { import, publication, source, target } = self;
        import.report("Creating roles and tables.");
        roles::record_skipped(import, target).await?;
        large_objects::record_skipped(import, target).await?;
        roles::copy(import, source, target).await?;
        let properties = database::properties(import, source, target).await?;
        target.query(&properties).await?;
        schema::create(import, target, Stage::Tables).await?;
        effects::announce(import);
        let (import, publication, tables) = (*import, *publication, self.created_tables().await?);
        publication.create(import, id, &tables).await?;
        let start = slot::create(import, &publication.name).await?;
        state::begin_rows(&mut self.target, &tables, start).await
    }

    /// The source's tables that the copy has. An earlier command may have skipped some, and a
    /// table that has replaced another since the dump must wait for the next amendment.
    pub(crate) async fn created_tables(&mut self) -> Result<Vec<Table>> {
        let sql = format!(
            "SELECT {LABEL} FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace \
             WHERE relkind = 'r'"
        );
        let labels = BTreeSet::from_iter(self.target.column(&sql).await?);
        let stored = Definitions::stored(&mut self.target).await?;
        let mut tables = table::describe(&mut self.source).await?;
        tables.retain(|table| labels.contains(&table.label) && stored.has_table(table));
        Ok(tables)
    }

    async fn copy_rows(&mut self, tables: &[Table]) -> Result<()> {
        copy::published(self.import, &mut self.source, &mut self.target).await?;
        large_objects::copy(self.import, &mut self.source, &mut self.target).await?;
        self.import.report("Building indexes.");
        schema::create(self.import, &mut self.target, Stage::Indexes).await?;
        // After an interruption, the tables come from several snapshots. Foreign keys need one.
        let newest = state::copies(&mut self.target).await?.into_values().max().unwrap_or_default();
        self.advance(&mut self.follower(tables).await?, newest).await?;
        self.target.query(&Phase::Links.enter()).await.map(drop)
    }

    /// Also collects the statistics of these tables.
    pub(crate) async fn create_links(&mut self, tables: &[Table]) -> Result<()> {
        self.empty_dropped().await?;
        let Self { import, target, .. } = self;
        import.report("Collecting statistics.");
        for table in tables {
            target.query(&format!("ANALYZE {}", table.name)).await?;
        }
        import.report("Creating foreign keys and triggers.");
        schema::create(import, target, Stage::Links).await?;
        self.suspend_triggers().await
    }

    /// Keeps all triggers from firing for the import's writes.
    pub(crate) async fn suspend_triggers(&mut self) -> Result<()> {
        for trigger in schema::eager_triggers(&mut self.source, &mut self.target).await? {
            self.target.query(&trigger.suspend).await?;
        }
        Ok(())
    }

    /// The tables that may have been rewritten since their last comparison.
    pub(crate) async fn suspects(&mut self, tables: &[Table]) -> Result<Vec<Table>> {
        let oids = rewrites::suspects(&mut self.source, &mut self.target, self.publication).await?;
        Ok(tables.iter().filter(|table| oids.contains(&table.oid)).cloned().collect())
    }

    /// Brings all `tables` to exactly a snapshot of the source, and holds them there while it
    /// compares the `chosen` ones.
    pub(crate) async fn compare(&mut self, tables: &[Table], chosen: Vec<Table>) -> Result<()> {
        if chosen.len() == tables.len() {
            self.import.report("Comparing all rows.");
        } else {
            self.import.report(format_args!(
                "Comparing {} of {} tables.",
                chosen.len(),
                tables.len()
            ));
        }
        let versions = Versions::current(&mut self.source, self.publication).await?;
        let (mut open, mut rows) = (chosen.clone(), 0);
        open.retain(|table| table.tracking != Tracking::AtSwitch);
        while !open.is_empty() {
            let snapshot = Snapshot::take(self.import).await?;
            self.advance(&mut self.follower(tables).await?, snapshot.position).await?;
            let comparison = compare::run(self.import, Some(&snapshot.name), &open).await?;
            rows += comparison.rows;
            let (mut truncated, mut differences) = (Vec::new(), Vec::new());
            for table in open {
                let found = comparison.differences.iter().filter(|found| found.table == table.oid);
                let found = Vec::from_iter(found.map(ToString::to_string));
                if found.is_empty() {
                    continue;
                }
                if snapshot.begin_reading(&mut self.source, &table).await? {
                    differences.extend(found);
                } else {
                    truncated.push(table);
                }
                self.source.query("COMMIT").await?;
            }
            if !differences.is_empty() {
                rewrites::distrust_comparisons(&mut self.target).await?;
                return Err(ImportError::Differs(differences.join("\n")));
            }
            open = truncated;
        }
        versions.record(&mut self.target, &chosen).await?;
        self.import.report(format_args!("All {rows} rows are equal."));
        Ok(())
    }

    /// The imported tables. Fails if the slot would miss the changes of one.
    pub(crate) async fn tables(&mut self) -> Result<Vec<Table>> {
        let tables = state::tables(&mut self.source, &mut self.target).await?;
        match self.publication.missing(&mut self.source, &tables).await?.first() {
            Some(table) => Err(ImportError::SlotLost(format!("no longer covers {}", table.name))),
            None => Ok(tables),
        }
    }

    pub(crate) async fn follower<'t>(&self, tables: &'t [Table]) -> Result<Follower<'t>> {
        Follower::open(self.import, self.publication, tables).await
    }

    /// Applies all commits so far.
    pub(crate) async fn drain(&mut self, follower: &mut Follower<'_>) -> Result<()> {
        let end = slot::mark(&mut self.source).await?;
        self.advance(follower, end).await
    }

    /// Applies the transactions before `end`, and no other.
    pub(crate) async fn advance(&self, follower: &mut Follower<'_>, end: Position) -> Result<()> {
        let mut reported = Instant::now();
        while follower.applied() < end {
            if reported.elapsed() >= PROGRESS_INTERVAL {
                let lag = (end.0 - follower.applied().0) >> 10;
                self.import.report(format_args!("  catching up: {lag} KiB behind"));
                reported = Instant::now();
            }
            follower.step(end).await?;
        }
        Ok(())
    }
}
