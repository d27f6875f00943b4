//! Finds and locks the children of keys that have disappeared.

use std::collections::BTreeMap;

use quorate_sql_schema::{
    ColumnMap, Cursor, Index, IndexColumn, IndexMethod, KeySpan, Locked, Locking, Row, Scan,
    Storage,
};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, Value, key};

use crate::link::{Link, Pair};
use crate::partitions::Share;
use crate::{Enforcer, compile_index};

/// By the [comparable](Link::comparable) form of the old key.
pub(crate) type Moves = BTreeMap<Row, Move>;

/// A parent has lost its key.
pub(crate) struct Move {
    /// Its place in the order of the changes.
    pub(crate) place: usize,
    pub(crate) old_key: Row,
    /// Empty after a deletion.
    pub(crate) new_key: Row,
}

pub(crate) struct Children<'a> {
    link: &'a Link,
    moves: &'a Moves,
    locking: Locking,
    models: Vec<Row>,
    /// The tables that are still to be searched: the child, or its leaves.
    shares: std::vec::IntoIter<Share>,
    /// The scan of the present one.
    cursor: Option<Cursor>,
    columns: ColumnMap,
}

/// A row with its handle.
pub(crate) struct Child<'a> {
    pub(crate) row: Row,
    pub(crate) parent: &'a Move,
}

impl Child<'_> {
    pub(crate) fn handle(&self) -> &Value {
        self.row.last().expect("the row has a handle")
    }
}

impl Enforcer<'_> {
    pub(crate) async fn open_children<'a>(
        &mut self,
        link: &'a Link,
        moves: &'a Moves,
        locking: Locking,
    ) -> Result<Children<'a>> {
        let models =
            Vec::from_iter(moves.values().filter_map(|moved| self.model(link, &moved.old_key)));
        let is_known = |position, part: &IndexColumn| {
            shared_column(link, position)
                .is_some_and(|pair| pair.equality == part.key_collation.for_equality())
        };
        let shares = self.divide(&link.child, &models, &is_known).await?.into_iter();
        let mut children = Children {
            link,
            moves,
            locking,
            models,
            shares,
            cursor: None,
            columns: ColumnMap::IDENTITY,
        };
        self.search_next_table(&mut children).map(|()| children)
    }

    fn search_next_table(&mut self, children: &mut Children<'_>) -> Result<()> {
        children.cursor = match children.shares.next() {
            None => None,
            Some(_) if !children.link.child.is_partitioned() => {
                Some(self.search(children.link, &children.models, children.locking)?)
            }
            Some(Share { table, places }) => {
                children.columns = ColumnMap::new(&table, &children.link.child);
                let models = places
                    .iter()
                    .map(|place| children.columns.leaf_row(children.models[*place].clone()));
                Some(self.search(
                    &children.link.for_leaf(table),
                    &Vec::from_iter(models),
                    children.locking,
                )?)
            }
        };
        Ok(())
    }

    /// Without a suitable index, one scan of the table serves all keys.
    fn search(&mut self, link: &Link, models: &[Row], locking: Locking) -> Result<Cursor> {
        let indexes = link.child.indexes.iter().enumerate().rev();
        let best = indexes
            .map(|(place, index)| (place, leading_columns(link, index)))
            .filter(|(place, leading)| {
                !leading.is_empty() && self.has_all(link, &link.child.indexes[*place], models)
            })
            .max_by_key(|(_, leading)| leading.len());
        let spans = match &best {
            None => vec![KeySpan::default()],
            Some((_, leading)) => Vec::from_iter(models.iter().map(|model| KeySpan {
                prefix: leading.iter().map(|position| model[*position].clone()).collect(),
                range: None,
                search: None,
            })),
        };
        let (index, columns) = (best.map(|(place, _)| place), link.child_columns());
        // An action locks every child, which returns its row. So the entries of an index suffice.
        let derives_handles = matches!(locking, Locking::Write(_));
        let scan = Scan {
            index,
            spans: &spans,
            with_handles: true,
            derives_handles,
            ..Scan::all(&link.child, &columns)
        };
        self.transaction.scan(scan)
    }

    /// A row with the values that all children of a key share. `None` if it can have no child.
    fn model(&self, link: &Link, key: &[Value]) -> Option<Row> {
        let mut row = vec![Value::Null; link.child.columns.len()];
        for (pair, value) in link.pairs.iter().zip(key) {
            if pair.conversion.is_reversible() {
                row[pair.child] = pair.conversion.to_child(value, &*self.host).ok()?;
            }
        }
        Some(row)
    }

    /// Whether the index has entries for all children, as with `WHERE parent IS NOT NULL`.
    fn has_all(&self, link: &Link, index: &Index, models: &[Row]) -> bool {
        let is_known = |id| {
            shared_column(link, link.child.position_of(id)).is_some_and(|pair| {
                !key::is_lossy(pair.conversion.child) && pair.equality.is_deterministic()
            })
        };
        index.predicate.is_none()
            || index.reads.iter().copied().all(is_known)
                && !index.follows_whole_row(&link.child)
                && compile_index(self.transaction.catalog(), &link.child, index).is_ok_and(
                    |program| models.iter().all(|row| matches!(program.key(row), Ok(Some(_)))),
                )
    }

    /// The children in the next page, which may be none.
    pub(crate) async fn next_children<'a>(
        &mut self,
        children: &mut Children<'a>,
    ) -> Result<Option<Vec<Child<'a>>>> {
        let Some(cursor) = &mut children.cursor else { return Ok(None) };
        let Some(rows) = self.transaction.next(cursor).await? else {
            return self.search_next_table(children).map(|()| Some(Vec::new()));
        };
        yield_now().await;
        let rows = rows.into_iter().map(|row| children.columns.root_row(row));
        Ok(Some(rows.filter_map(|row| self.as_child(children, row)).collect()))
    }

    /// Takes one batch from `found`, and returns the whole rows that are still children after the wait.
    pub(crate) async fn lock_children<'a>(
        &mut self,
        children: &Children<'a>,
        found: &mut &[Child<'a>],
    ) -> Result<Vec<Child<'a>>> {
        let handles = Vec::from_iter(found.iter().map(|child| child.handle().clone()));
        let locked =
            self.transaction.lock(&children.link.child, &handles, children.locking).await?;
        *found = &found[locked.len()..];
        let mut remaining = Vec::with_capacity(locked.len());
        for locked in locked {
            let Locked::Row { mut row, .. } = locked else { continue };
            for pair in &children.link.pairs {
                if let (Some(reference), Some(handle)) = (row[pair.child].as_unread(), row.last()) {
                    row[pair.child] = self.transaction.read_large(handle, reference).await?;
                }
            }
            remaining.extend(self.as_child(children, row));
        }
        Ok(remaining)
    }

    fn as_child<'a>(&self, children: &Children<'a>, row: Row) -> Option<Child<'a>> {
        let key = children.link.parent_key(&children.link.child_key(&row), &*self.host)?;
        let parent = children.moves.get(&children.link.comparable(&key))?;
        Some(Child { row, parent })
    }
}

fn shared_column(link: &Link, position: usize) -> Option<&Pair> {
    link.pairs.iter().find(|pair| pair.child == position && pair.conversion.is_reversible())
}

/// The positions of the first columns of an index, as far as a parent's key determines them.
fn leading_columns(link: &Link, index: &Index) -> Vec<usize> {
    let columns = index.columns.iter().filter(|_| {
        index.is_ready() && matches!(index.method, IndexMethod::Btree | IndexMethod::Hash)
    });
    let shared = |column: &IndexColumn| {
        let pair = shared_column(link, column.position()?)?;
        (pair.equality == column.key_collation.for_equality()).then_some(pair.child)
    };
    columns.map_while(shared).collect()
}
