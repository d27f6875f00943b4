//! Merges layers into new tables, in bounded steps. Flushes and compactions both do that.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::config::Config;
use crate::cursor::{Cursor, Direction, Entry, Merge};
use crate::directory::Directory;
use crate::error::EngineError;
use crate::run::Run;
use crate::table::{Table, TableBuilder};

/// What an entry costs a step beside its bytes, so that tiny entries do not make a step long.
const ENTRY_COST_BYTES: usize = 32;

pub(crate) struct Rewrite {
    directory: Arc<Directory>,
    config: Config,
    input: Merge,
    /// All runs that are older than the input.
    older: Vec<Run>,
    /// Tables that will share a run with the output, which therefore must not span them.
    fences: Run,
    fences_passed: usize,
    builder: Option<TableBuilder>,
    output: Vec<Arc<Table>>,
}

impl Rewrite {
    /// `layers` are ascending cursors, the newest first.
    pub(crate) fn new(
        directory: &Arc<Directory>,
        config: Config,
        layers: Vec<Box<dyn Cursor>>,
        older: Vec<Run>,
        fences: Run,
    ) -> Self {
        Self {
            directory: Arc::clone(directory),
            config,
            input: Merge::new(layers, Direction::Ascending, &[]),
            older,
            fences,
            fences_passed: 0,
            builder: None,
            output: Vec::new(),
        }
    }

    /// The last step returns the new tables.
    pub(crate) fn step(&mut self) -> Result<Option<Run>, EngineError> {
        let mut cost = 0;
        while cost < self.config.step_bytes {
            let Some(entry) = self.input.next(None)? else {
                self.end_table()?;
                return Ok(Some(Run::new(std::mem::take(&mut self.output))));
            };
            let value_bytes = entry.value.as_ref().map_or(0, |value| value.len());
            cost += (entry.key.len() + value_bytes + ENTRY_COST_BYTES) as u64;
            if entry.value.is_some() || self.may_hide_a_value(&entry.key)? {
                self.write(entry)?;
            }
        }
        Ok(None)
    }

    /// Returns the numbers of the files that it has created.
    pub(crate) fn abandon(self) -> BTreeSet<u64> {
        let finished = self.output.iter().map(|table| table.summary.number);
        finished.chain(self.builder.as_ref().map(TableBuilder::number)).collect()
    }

    /// Asks the filters, and not only the spans of tables. So a key that was put and deleted within
    /// one buffer leaves no tombstone that scans would have to skip.
    fn may_hide_a_value(&self, key: &[u8]) -> Result<bool, EngineError> {
        for table in self.older.iter().filter_map(|run| run.table_for(key)) {
            if table.may_contain(key)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn write(&mut self, entry: Entry) -> Result<(), EngineError> {
        while self
            .fences
            .get(self.fences_passed)
            .is_some_and(|fence| *fence.summary.last < *entry.key)
        {
            self.fences_passed += 1;
            self.end_table()?;
        }
        let builder = match &mut self.builder {
            Some(builder) => builder,
            none => none.insert(TableBuilder::create(&self.directory, self.config.block_bytes)?),
        };
        builder.add(entry)?;
        if builder.plain_bytes() >= self.config.table_bytes {
            self.end_table()?;
        }
        Ok(())
    }

    fn end_table(&mut self) -> Result<(), EngineError> {
        if let Some(builder) = self.builder.take() {
            self.output.push(Arc::new(builder.finish()?));
        }
        Ok(())
    }
}
