//! Checks that children have their parents.

use std::collections::{BTreeSet, VecDeque};

use quorate_sql_schema::{Cursor, KeySpan, Row, Scan, Storage};
use quorate_sql_store::{Event, EventKind, ParentKeys};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Oid, Result, SqlError, Value};

use crate::Enforcer;
use crate::link::Link;
use crate::partitions::Share;

impl Enforcer<'_> {
    /// Lets the checks of several foreign keys share one exchange, as far as they come first.
    pub(crate) async fn lock_parents_ahead(&mut self, events: &VecDeque<Event>) -> Result<()> {
        let is_check = |event: &&Event| event.cause.kind == EventKind::Referenced;
        let count = events.iter().take_while(is_check).count();
        if count < 2 {
            return Ok(());
        }
        let mut parents = Vec::new();
        for Event { cause, rows, .. } in events.iter().take(count) {
            let link = Link::find(self.transaction.catalog(), cause.owner, cause.constraint);
            if let Some(link) = link.filter(|link| !link.parent.is_partitioned()) {
                let keys = rows.iter().filter_map(|row| self.index_key(&link, row)).collect();
                parents.push(ParentKeys { table: link.parent, index: link.place, keys });
            }
        }
        self.transaction.lock_parents_ahead(&parents).await
    }

    /// Locks the parents for these events, and removes each row that has one.
    pub(crate) async fn find_parents(
        &mut self,
        link: &Link,
        events: Vec<&mut Event>,
    ) -> Result<()> {
        let mut keys = Vec::new();
        for event in &events {
            keys.extend(event.rows.iter().map(|row| self.index_key(link, row)));
        }
        let wanted = Vec::from_iter(keys.iter().flatten().cloned());
        let mut found = self.hold_parents(link, &wanted).await?.into_iter();
        let mut has_parent = keys.iter().map(|key| key.is_some() && found.next() == Some(true));
        for event in events {
            event.rows.retain(|_| has_parent.next() != Some(true));
        }
        Ok(())
    }

    /// Each row has a key without a parent, and then the address of its child.
    pub(crate) async fn refuse_orphans(&mut self, link: &Link, rows: &[Row]) -> Result<()> {
        for row in rows {
            // The transaction may have deleted or corrected the child since.
            let [values @ .., Value::Bytea(address)] = &row[..] else {
                return Err(SqlError::corrupt("event"));
            };
            let columns = link.child_columns();
            let child = Box::pin(self.transaction.row_at(&link.child, address, &columns)).await?;
            if child.is_some_and(|child| link.child_key(&child) == values) {
                return Err(self.orphan_error(link, values));
            }
        }
        Ok(())
    }

    fn index_key(&self, link: &Link, child_key: &[Value]) -> Option<Row> {
        link.parent_key(child_key, &*self.host).map(|key| link.arranged(&key))
    }

    /// Checks all rows of a child, within DDL. It reads both tables at one moment, and locks no row.
    /// So writers may continue if they already enforce the constraint.
    ///
    /// # Errors
    /// 23503.
    pub async fn validate_foreign_key(&mut self, child: Oid, constraint: Oid) -> Result<()> {
        let link = Link::find(self.transaction.catalog(), child, constraint);
        let link = &link.ok_or_else(|| SqlError::internal("a foreign key is incomplete"))?;
        for Share { table, .. } in self.divide(&link.child, &[], &|_, _| false).await? {
            self.validate_children(&link.for_leaf(table)).await?;
        }
        Ok(())
    }

    async fn validate_children(&mut self, link: &Link) -> Result<()> {
        let mut children = self.transaction.scan(Scan::all(&link.child, &link.child_columns()))?;
        while let Some(rows) = self.transaction.next(&mut children).await? {
            let rows = Vec::from_iter(rows.iter().map(Vec::as_slice));
            if let Some(orphan) = self.find_orphans(link, rows, &children).await?.first() {
                return Err(self.orphan_error(link, &link.child_key(orphan)));
            }
            yield_now().await;
        }
        Ok(())
    }

    /// The children that lack their parents at the moment of a scan.
    pub(crate) async fn find_orphans<'r>(
        &mut self,
        link: &Link,
        mut children: Vec<&'r [Value]>,
        moment: &Cursor,
    ) -> Result<Vec<&'r [Value]>> {
        children.retain(|row| link.key.needs_parent(&link.child_key(row)));
        let sought = |row: &&[Value]| {
            self.index_key(link, &link.child_key(row)).map(|key| indexed(link, &key))
        };
        let wanted = Vec::from_iter(children.iter().map(sought));
        let mut missing = BTreeSet::from_iter(wanted.iter().flatten().cloned());
        self.remove_present(link, &mut missing, moment).await?;
        let mut wanted = wanted.iter();
        children.retain(|_| wanted.next().into_iter().flatten().all(|key| missing.contains(key)));
        Ok(children)
    }

    /// Removes the keys that have a parent at the moment of the children's scan.
    async fn remove_present(
        &mut self,
        link: &Link,
        missing: &mut BTreeSet<Row>,
        children: &Cursor,
    ) -> Result<()> {
        let keys = Vec::from_iter(missing.iter().cloned());
        for Share { table, places } in self.divide_parents(link, &keys).await? {
            let index = self.referenced_index(link, &table)?;
            let columns = Vec::from_iter(table.indexes[index].positions());
            let span =
                |place: &usize| KeySpan { prefix: keys[*place].clone(), ..KeySpan::default() };
            let spans = Vec::from_iter(places.iter().map(span));
            let scan = Scan { index: Some(index), spans: &spans, ..Scan::all(&table, &columns) };
            let mut parents = self.transaction.scan_beside(&scan, children)?;
            while let Some(parents) = self.transaction.next(&mut parents).await? {
                for parent in parents {
                    let key = Row::from_iter(columns.iter().map(|place| parent[*place].clone()));
                    missing.remove(&indexed(link, &key));
                }
            }
        }
        Ok(())
    }
}

/// A key as the referenced index compares it.
fn indexed(link: &Link, key: &[Value]) -> Row {
    link.index()
        .columns
        .iter()
        .zip(key)
        .map(|(column, value)| column.key(value).into_owned())
        .collect()
}
