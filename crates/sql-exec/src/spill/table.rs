//! A hash table of rows, for joins and for subqueries that run many times.
//!
//! If it outgrows its memory, it becomes a file that is sorted by hash, with a sparse index.
//! Unlike partitions, that needs no special case for a key with very many rows. Rows with equal
//! keys keep their order in both forms.

use std::borrow::Cow;
use std::collections::HashMap;
use std::hash::BuildHasher;

use quorate_sql_plan::expr::{Expr, Var};
use quorate_sql_plan::tree::{HashKeys, Node};
use quorate_sql_resources::{Reservation, SpillReader, row_size};
use quorate_sql_schema::Row;
use quorate_sql_types::{Result, Value, codec};

use super::Sorter;
use super::file::{RowFile, decode};
use crate::Hasher;
use crate::operator::{Cursor, Demand};
use crate::run::{Run, Variables};

/// A search in the file skips at most this many rows.
const ROWS_PER_LANDMARK: usize = 32;
/// The hash of every key with a NULL, and of no other.
const NULL_HASH: i64 = 0;
/// What a row takes in the map and in its chain.
const LINK_BYTES: usize = 48;

pub(crate) fn hash_of(key: &[Value]) -> i64 {
    if key.iter().any(Value::is_null) {
        NULL_HASH
    } else {
        Hasher::default().hash_one(key).cast_signed() | 1
    }
}

/// The rows that a search yields.
#[derive(Default)]
pub(crate) enum Wanted {
    #[default]
    All,
    /// None, if this key has a NULL.
    Equal(Row),
    /// The rows whose key has a NULL.
    Unknown,
    /// The rows whose only key is one of these different values, from the last to the first.
    AnyOf(Vec<Value>),
}

impl Wanted {
    /// The matches of a probe.
    pub(crate) fn of(probe: Row, keys: &HashKeys) -> Self {
        if !keys.is_list {
            return Self::Equal(probe);
        }
        let mut values = probe[0].as_array().map_or(Vec::new(), |list| list.elements().to_vec());
        values.sort_by(|a, b| b.cmp(a));
        values.dedup();
        Self::AnyOf(values)
    }
}

/// Each row is its hash, its key, and the saved variables. There is one search at a time.
#[derive(Default)]
pub(crate) struct RowTable {
    count: usize,
    memory: Reservation,
    rows: Vec<Row>,
    chains: HashMap<i64, Chain, Hasher>,
    /// For each row in memory, the next with the same hash.
    links: Vec<usize>,
    file: RowFile,
    landmarks: Vec<Landmark>,
    wanted: Wanted,
    /// The values of a list that the search has yet to begin.
    listed: Vec<Value>,
    wanted_hash: Option<i64>,
    /// The number of the next row that the search looks at. It has ended at `count` or above.
    position: usize,
    reader: SpillReader,
}

struct Chain {
    first: usize,
    last: usize,
}

struct Landmark {
    hash: i64,
    offset: u64,
}

fn stored_hash(value: &Value) -> i64 {
    value.as_int().unwrap_or(NULL_HASH)
}

impl RowTable {
    /// Stores all rows of `input`.
    pub(crate) async fn build(input: &Node, keys: &[Expr], run: &mut Run<'_>) -> Result<Box<Self>> {
        Ok(Self::build_up_to(None, input, keys, run).await?.expect("there is no limit"))
    }

    /// The same, but it gives up if there seem to be more rows than `rows_max`, or than fit in memory then.
    pub(crate) async fn build_up_to(
        rows_max: Option<usize>,
        input: &Node,
        keys: &[Expr],
        run: &mut Run<'_>,
    ) -> Result<Option<Box<Self>>> {
        let (mut table, mut cursor) = (Box::<Self>::default(), Cursor::default());
        let demand = rows_max.map_or(Demand::All, |rows| Demand::Likely(rows + 1));
        let read_before = run.storage.rows_read();
        while !run.host.should_spill(&table.memory) {
            let Some(row) = next_row(input, keys, &mut cursor, demand, run).await? else {
                return Ok(Some(table));
            };
            // A filter can drop many rows of a full first page, and the next page would be much
            // larger. A page that is fetched through an index counts each row twice.
            let is_excess = |limit: usize| {
                table.count == limit
                    || 4 * table.count > limit
                        && run.storage.rows_read() - read_before > 2 * limit as u64
            };
            if rows_max.is_some_and(is_excess) {
                return Ok(None);
            }
            table.memory.grow(row_size(&row) + LINK_BYTES, run.host.share())?;
            table.link(row);
        }
        if rows_max.is_some() {
            return Ok(None);
        }
        let mut sorter = Sorter::by_first(1);
        let rows = std::mem::take(&mut *table).rows;
        for row in rows {
            sorter.push(row, run).await?;
            run.pace().await;
        }
        while let Some(row) = next_row(input, keys, &mut cursor, demand, run).await? {
            sorter.push(row, run).await?;
        }
        sorter.finish(run).await?;
        while let Some(row) = sorter.next()? {
            if table.count.is_multiple_of(ROWS_PER_LANDMARK) {
                table.memory.grow(size_of::<Landmark>(), run.host.share())?;
                table
                    .landmarks
                    .push(Landmark { hash: stored_hash(&row[0]), offset: table.file.end() });
            }
            table.file.push(&row, run.host)?;
            table.count += 1;
            run.pace().await;
        }
        run.state.spilled_bytes += table.file.end();
        Ok(Some(table))
    }

    fn link(&mut self, row: Row) {
        let number = self.count;
        self.chains
            .entry(stored_hash(&row[0]))
            .and_modify(|chain| self.links[std::mem::replace(&mut chain.last, number)] = number)
            .or_insert(Chain { first: number, last: number });
        self.links.push(usize::MAX);
        self.rows.push(row);
        self.count += 1;
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// If so, searches are cheapest in the order of their hashes.
    pub(crate) fn is_spilled(&self) -> bool {
        !self.landmarks.is_empty()
    }

    pub(crate) fn search(&mut self, wanted: Wanted) {
        self.listed.clear();
        self.seek(wanted);
    }

    fn seek(&mut self, mut wanted: Wanted) {
        self.wanted_hash = match &mut wanted {
            Wanted::AnyOf(values) => {
                (self.listed, self.position) = (std::mem::take(values), self.count);
                return;
            }
            Wanted::All => None,
            Wanted::Equal(key) => Some(hash_of(key)),
            Wanted::Unknown => Some(NULL_HASH),
        };
        (self.position, self.reader.offset) = match self.wanted_hash {
            None => (0, 0),
            Some(NULL_HASH) if matches!(wanted, Wanted::Equal(_)) => (self.count, 0),
            Some(hash) if self.is_spilled() => {
                let before = self
                    .landmarks
                    .partition_point(|landmark| landmark.hash < hash)
                    .saturating_sub(1);
                (before * ROWS_PER_LANDMARK, self.landmarks[before].offset)
            }
            Some(hash) => (self.chains.get(&hash).map_or(self.count, |chain| chain.first), 0),
        };
        self.wanted = wanted;
    }

    /// Restores the variables of the search's next row, and returns that row's number.
    pub(crate) fn advance(
        &mut self,
        vars: &[Var],
        current: &mut Variables,
    ) -> Result<Option<usize>> {
        loop {
            if let found @ Some(_) = self.advance_in_key(vars, current)? {
                return Ok(found);
            }
            let Some(value) = self.listed.pop() else { return Ok(None) };
            self.seek(Wanted::Equal(vec![value]));
        }
    }

    fn advance_in_key(&mut self, vars: &[Var], current: &mut Variables) -> Result<Option<usize>> {
        while self.position < self.count {
            let number = self.position;
            self.position += 1;
            let row = if self.is_spilled() {
                let encoded = self.file.read_encoded(&mut self.reader)?;
                let hash = stored_hash(&codec::decode(&mut &*encoded)?);
                match self.wanted_hash {
                    Some(wanted) if hash < wanted => continue,
                    Some(wanted) if hash > wanted => break,
                    _ => Cow::Owned(decode(encoded)?),
                }
            } else {
                if self.wanted_hash.is_some() {
                    self.position = self.links[number];
                }
                Cow::Borrowed(&self.rows[number])
            };
            if !matches!(&self.wanted, Wanted::Equal(key) if !row[1..].starts_with(key)) {
                current.restore(vars, row.iter().cloned());
                return Ok(Some(number));
            }
        }
        Ok(None)
    }
}

async fn next_row(
    input: &Node,
    keys: &[Expr],
    cursor: &mut Cursor,
    demand: Demand,
    run: &mut Run<'_>,
) -> Result<Option<Row>> {
    if !run.pull(input, cursor, demand).await? {
        return Ok(None);
    }
    let mut row = Vec::with_capacity(1 + keys.len() + input.output.len());
    row.push(Value::Null);
    run.append_values(keys, &mut row).await?;
    row[0] = hash_of(&row[1..]).into();
    Ok(Some(run.state.row.save_after(row, &input.output)))
}
