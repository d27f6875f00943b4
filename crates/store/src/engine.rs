//! The tree of rows in a file: a wrapper around redb.
//!
//! redb is copy-on-write, so the last commit survives a crash. But redb trusts what it reads, so
//! `pages.rs` verifies every block first. Against errors of redb itself, each row has a checksum,
//! every walk checks that keys rise, and `tally.rs` counts the rows. A panic of redb stops the
//! store, but not the process. After a failed write or a panic, the engine is not used again.
//!
//! Some features are not used, because redb has a history of bugs there, or because they would add
//! to the format: savepoints, renamed tables, commits that are not durable, types other than bytes.

mod backend;
mod gaps;
mod pages;
mod patched;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Bound, ControlFlow};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use quorate_disk::File;
use quorate_kv::{KvState, RecordId};
use redb::{ReadableDatabase, ReadableTable, TableDefinition};

use crate::error::OnDamage;
use crate::error::{Damage, Part, StoreError};
use crate::lock;
use crate::record::{Key, id_of};
use backend::{Backend, DamagedPage, Failure};
use gaps::Gaps;
pub(crate) use gaps::{Patch, Removed, Rows, Span};
use patched::Patience;

type NumberedTable = TableDefinition<'static, u64, &'static [u8]>;

const RECORDS: TableDefinition<'static, &'static Key, &'static [u8]> =
    TableDefinition::new("records");
const LEASES: NumberedTable = TableDefinition::new("leases");
const ITEMS: TableDefinition<'static, &'static [u8], &'static [u8]> = TableDefinition::new("items");
const SYSTEM: NumberedTable = TableDefinition::new("system");

/// An open file of rows.
pub(crate) struct Engine {
    /// `None` only while the engine is dropped.
    database: Option<redb::Database>,
    backend: Backend,
    file: PathBuf,
    /// Why the engine is no longer used.
    stopped: OnceLock<StoreError>,
    /// The last damage that a read found. It does not stop the engine.
    damage: Mutex<Option<StoreError>>,
    /// Set if damage is mended.
    alarm: OnceLock<Arc<OnceLock<OnDamage>>>,
    pub(crate) gaps: Mutex<Gaps>,
}

/// How a commit is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Commit {
    /// Also writes the allocator's state, with a second sync, so that opening the file after a kill
    /// does not have to read all of it.
    Quick,
    /// For a file that has no name yet, and so is never opened after a kill.
    Plain,
}

/// The tables during a commit.
pub(crate) struct Tables<'t> {
    records: redb::Table<'t, &'static Key, &'static [u8]>,
    system: redb::Table<'t, u64, &'static [u8]>,
    leases: redb::Table<'t, u64, &'static [u8]>,
    /// Opened at its first use, which creates it.
    items: Option<redb::Table<'t, &'static [u8], &'static [u8]>>,
    transaction: &'t redb::WriteTransaction,
    engine: &'t Engine,
}

/// The rows as of one commit. Later commits neither show here nor wait for this.
pub(crate) struct View {
    // First, because it must be dropped before the engine.
    transaction: redb::ReadTransaction,
    engine: Arc<Engine>,
    patience: Patience,
    assumed: Option<KvState>,
}

/// An error inside a call to redb.
pub(crate) enum Fault {
    Engine(Box<redb::Error>),
    Store(StoreError),
}

impl<E: Into<redb::Error>> From<E> for Fault {
    fn from(error: E) -> Self {
        Self::Engine(Box::new(error.into()))
    }
}

impl Engine {
    /// Opens the engine in a file, which must not be empty.
    pub(crate) fn open(
        file: Box<dyn File>,
        path: &Path,
        cache_bytes: usize,
    ) -> Result<Arc<Self>, StoreError> {
        if file.length()? == 0 {
            let (part, damage) = (Part::File, Damage::Short);
            return Err(StoreError::Corrupt { file: path.into(), part, damage });
        }
        Self::create(file, path, cache_bytes)
    }

    /// Creates an engine in an empty file.
    pub(crate) fn create(
        file: Box<dyn File>,
        path: &Path,
        cache_bytes: usize,
    ) -> Result<Arc<Self>, StoreError> {
        let backend = Backend::new(file);
        let mut engine = Self {
            database: None,
            backend: backend.clone(),
            file: path.into(),
            stopped: OnceLock::new(),
            damage: Mutex::new(None),
            alarm: OnceLock::new(),
            gaps: Mutex::default(),
        };
        let database = engine.guarded(|| {
            let mut builder = redb::Builder::new();
            builder.set_cache_size(cache_bytes);
            Ok(builder.create_with_backend(backend)?)
        })?;
        engine.database = Some(database);
        Ok(Arc::new(engine))
    }

    /// Keeps the engine usable after it has met a damaged page, and reports damage to this alarm.
    pub(crate) fn tolerate_damage(&self, alarm: &Arc<OnceLock<OnDamage>>) {
        self.backend.tolerate_damage();
        self.alarm.get_or_init(|| Arc::clone(alarm));
    }

    fn sound_alarm(&self, is_over: &dyn Fn() -> bool) {
        if let Some(on_damage) = self.alarm.get().and_then(|alarm| alarm.get()) {
            on_damage(is_over);
        }
    }

    pub(crate) fn file(&self) -> &Path {
        &self.file
    }

    /// The file's length in bytes. Parts of it may be holes.
    pub(crate) fn length(&self) -> Result<u64, StoreError> {
        Ok(self.backend.file_bytes()?)
    }

    /// The bytes that the file occupies on the disk.
    pub(crate) fn occupied(&self) -> Result<u64, StoreError> {
        Ok(self.backend.occupied()?)
    }

    /// Why the engine stopped, or else the last damage that was found.
    pub(crate) fn failure(&self) -> Option<StoreError> {
        self.stopped.get().cloned().or_else(|| lock(&self.damage).clone())
    }

    /// Returns the error for damage in this file, and keeps it for `failure`.
    pub(crate) fn corrupt(&self, part: Part, damage: Damage) -> StoreError {
        let error = StoreError::Corrupt { file: self.file.clone(), part, damage };
        let is_first = lock(&self.damage).replace(error.clone()).is_none();
        if is_first {
            self.sound_alarm(&|| true);
        }
        error
    }

    pub(crate) fn scrub(&self, page: u64) -> Result<Option<usize>, StoreError> {
        self.guarded(|| Ok(self.backend.scrub(page)?))
    }

    /// The rows as of the last commit.
    pub(crate) fn view(self: &Arc<Self>) -> Result<View, StoreError> {
        let transaction = self.guarded(|| Ok(self.database().begin_read()?))?;
        Ok(View { engine: Arc::clone(self), transaction, patience: Patience::Wait, assumed: None })
    }

    /// Makes all changes durable, or none. After an error nothing is written again.
    pub(crate) fn commit<T>(
        &self,
        commit: Commit,
        change: impl FnOnce(&mut Tables<'_>) -> Result<T, Fault>,
    ) -> Result<T, StoreError> {
        if let Some(cause) = self.stopped.get() {
            return Err(self.stopped_by(cause));
        }
        let done = self.guarded(|| {
            let mut transaction = self.database().begin_write()?;
            transaction.set_durability(redb::Durability::Immediate)?;
            transaction.set_quick_repair(commit == Commit::Quick);
            let changed = {
                let mut tables = Tables {
                    records: transaction.open_table(RECORDS)?,
                    system: transaction.open_table(SYSTEM)?,
                    leases: transaction.open_table(LEASES)?,
                    items: None,
                    transaction: &transaction,
                    engine: self,
                };
                change(&mut tables)?
            };
            transaction.commit()?;
            Ok(changed)
        });
        done.inspect_err(|error| self.stop(error))
    }

    /// Refuses all later commits.
    pub(crate) fn stop(&self, cause: &StoreError) {
        self.stopped.get_or_init(|| cause.clone());
    }

    fn database(&self) -> &redb::Database {
        self.database.as_ref().expect("an engine that is not being dropped has its database")
    }

    fn stopped_by(&self, cause: &StoreError) -> StoreError {
        StoreError::Stopped { file: self.file.clone(), cause: Arc::new(cause.clone()) }
    }

    /// Calls into redb. Damaged pages can make redb panic, which poisons its locks and may leave
    /// its state half changed. So after a panic all later calls fail.
    fn guarded<T>(&self, work: impl FnOnce() -> Result<T, Fault>) -> Result<T, StoreError> {
        if let Some(cause @ StoreError::Corrupt { damage: Damage::EnginePanicked(_), .. }) =
            self.stopped.get()
        {
            return Err(self.stopped_by(cause));
        }
        match catch_unwind(AssertUnwindSafe(work)) {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(Fault::Store(error))) => Err(error),
            Ok(Err(Fault::Engine(error))) => Err(self.explained(*error)),
            Err(panic) => {
                if let Some(DamagedPage(part, damage)) = panic.downcast_ref() {
                    return Err(self.corrupt(*part, damage.clone()));
                }
                let text = panic_text(&*panic);
                let error = self.corrupt(Part::File, Damage::EnginePanicked(text));
                self.stopped.get_or_init(|| error.clone());
                Err(error)
            }
        }
    }

    /// The cause of redb's error: the first failure of the file, if there was one. Otherwise the
    /// file is damaged, because the calls here are valid.
    fn explained(&self, error: redb::Error) -> StoreError {
        match self.backend.failure() {
            Some(Failure::Disk(error)) => StoreError::Disk(error),
            Some(Failure::Damage(part, damage)) => self.corrupt(part, damage),
            None => self.corrupt(Part::File, Damage::Engine(Arc::new(error))),
        }
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        // redb would make one more commit. All commits are durable already, and a start should not
        // depend on whether the store was closed or killed.
        self.backend.latch();
        let database = self.database.take();
        let _ = catch_unwind(AssertUnwindSafe(move || drop(database)));
    }
}

impl Tables<'_> {
    /// Adds a record, which must not exist.
    pub(crate) fn insert(&mut self, key: &Key, row: &[u8]) -> Result<(), Fault> {
        if self.records.insert(key, row)?.is_some() {
            let part = id_of(key).map_or(Part::File, Part::Record);
            return Err(Fault::Store(self.engine.corrupt(part, Damage::Misplaced)));
        }
        Ok(())
    }

    /// Adds records in order, after all others. Each page is built once, not once for each row.
    pub(crate) fn append(
        &mut self,
        rows: impl Iterator<Item = (Key, impl AsRef<[u8]>)>,
    ) -> Result<(), Fault> {
        let mut end = self.records.upper_bound_mut(Bound::<&Key>::Unbounded)?;
        for (key, row) in rows {
            end.insert_before(&key, row.as_ref())?;
        }
        Ok(end.close()?)
    }

    /// Removes a record. Returns the length of its row, if it existed.
    pub(crate) fn remove(&mut self, key: &Key) -> Result<Option<usize>, Fault> {
        Ok(self.records.remove(key)?.map(|row| row.value().len()))
    }

    /// Writes a system row, or removes it.
    pub(crate) fn set_system(&mut self, number: u64, row: Option<&[u8]>) -> Result<(), Fault> {
        replace(&mut self.system, number, row).map(drop)
    }

    /// Writes an item, or removes it. Returns the length of the row that it had before.
    pub(crate) fn set_item(
        &mut self,
        name: &[u8],
        row: Option<&[u8]>,
    ) -> Result<Option<usize>, Fault> {
        let table = match &mut self.items {
            Some(table) => table,
            closed => closed.insert(self.transaction.open_table(ITEMS)?),
        };
        let before = match row {
            Some(row) => table.insert(name, row)?,
            None => table.remove(name)?,
        };
        Ok(before.map(|row| row.value().len()))
    }

    /// Writes a lease, or removes it. Returns the length of the row that it had before.
    pub(crate) fn set_lease(
        &mut self,
        number: u64,
        row: Option<&[u8]>,
    ) -> Result<Option<usize>, Fault> {
        replace(&mut self.leases, number, row)
    }
}

fn replace(
    table: &mut redb::Table<'_, u64, &'static [u8]>,
    number: u64,
    row: Option<&[u8]>,
) -> Result<Option<usize>, Fault> {
    let before = match row {
        Some(row) => table.insert(number, row)?,
        None => table.remove(number)?,
    };
    Ok(before.map(|row| row.value().len()))
}

impl View {
    pub(crate) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    /// As `records`, without patches.
    fn records_in_file(
        &self,
        keys: &[Key],
        mut take: impl FnMut(usize, Option<&[u8]>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.engine.guarded(|| {
            let table = self.transaction.open_table(RECORDS)?;
            for (place, key) in keys.iter().enumerate() {
                let row = table.get(key)?;
                take(place, row.as_ref().map(|row| row.value())).map_err(Fault::Store)?;
            }
            Ok(())
        })
    }

    /// As `walk`, without patches.
    pub(crate) fn walk_file(
        &self,
        from: &Key,
        end: Option<&Key>,
        mut take: impl FnMut(RecordId, &[u8]) -> Result<ControlFlow<()>, StoreError>,
    ) -> Result<(), StoreError> {
        self.engine.guarded(|| {
            let table = self.transaction.open_table(RECORDS)?;
            let rows = match end {
                Some(end) if end <= from => return Ok(()),
                Some(end) => table.range(from..end)?,
                None => table.range(from..)?,
            };
            let mut before: Option<Key> = None;
            for entry in rows {
                let (key, row) = entry?;
                let key = *key.value();
                let id = id_of(&key)
                    .map_err(|damage| Fault::Store(self.engine.corrupt(Part::File, damage)))?;
                if before.is_some_and(|before| before >= key) || key < *from {
                    let error = self.engine.corrupt(Part::Record(id), Damage::Misplaced);
                    return Err(Fault::Store(error));
                }
                before = Some(key);
                if take(id, row.value()).map_err(Fault::Store)?.is_break() {
                    break;
                }
            }
            Ok(())
        })
    }

    /// Calls `take` with the rows of the leases from `from` on, in order, until it breaks.
    pub(crate) fn walk_leases(
        &self,
        from: u64,
        take: impl FnMut(u64, &[u8]) -> Result<ControlFlow<()>, StoreError>,
    ) -> Result<(), StoreError> {
        self.walk_numbered(LEASES, from, take)
    }

    /// Calls `take` with the names and rows of the items from `from` on, in order, until it breaks.
    pub(crate) fn walk_items(
        &self,
        from: &[u8],
        mut take: impl FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, StoreError>,
    ) -> Result<(), StoreError> {
        self.engine.guarded(|| {
            let table = match self.transaction.open_table(ITEMS) {
                Err(redb::TableError::TableDoesNotExist(_)) => return Ok(()),
                opened => opened?,
            };
            for entry in table.range(from..)? {
                let (name, row) = entry?;
                if take(name.value(), row.value()).map_err(Fault::Store)?.is_break() {
                    break;
                }
            }
            Ok(())
        })
    }

    /// A system row.
    pub(crate) fn system_row(&self, number: u64) -> Result<Option<Vec<u8>>, StoreError> {
        self.engine.guarded(|| {
            let table = self.transaction.open_table(SYSTEM)?;
            Ok(table.get(number)?.map(|row| row.value().to_vec()))
        })
    }

    /// All system rows.
    pub(crate) fn system(&self) -> Result<BTreeMap<u64, Vec<u8>>, StoreError> {
        let mut rows = BTreeMap::new();
        self.walk_numbered(SYSTEM, 0, |number, row| {
            rows.insert(number, row.to_vec());
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(rows)
    }

    /// Walks a table, which may be missing: format 1 has no leases, and without system rows the
    /// caller reports that the position is missing.
    fn walk_numbered(
        &self,
        table: NumberedTable,
        from: u64,
        mut take: impl FnMut(u64, &[u8]) -> Result<ControlFlow<()>, StoreError>,
    ) -> Result<(), StoreError> {
        self.engine.guarded(|| {
            let table = match self.transaction.open_table(table) {
                Err(redb::TableError::TableDoesNotExist(_)) => return Ok(()),
                opened => opened?,
            };
            for entry in table.range(from..)? {
                let (number, row) = entry?;
                if take(number.value(), row.value()).map_err(Fault::Store)?.is_break() {
                    break;
                }
            }
            Ok(())
        })
    }
}

/// The message of a panic, whose payload is nearly always a string.
fn panic_text(panic: &(dyn std::any::Any + Send)) -> Arc<str> {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    Arc::from(text.unwrap_or("a panic without a message"))
}

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine").field("file", &self.file).finish_non_exhaustive()
    }
}
