//! Reads rows before a partition joins or leaves its parent. The caller has locked their tables.

use std::sync::Arc;

use quorate_sql_bind::compile_bounds;
use quorate_sql_schema::{ColumnMap, Scan, Storage, Table};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Oid, Result, SqlState, Value};

use crate::Enforcer;
use crate::expressions::bind;
use crate::link::Link;

impl Enforcer<'_> {
    /// The first leaf at or below a table that has a row outside its bounds.
    pub async fn find_misplaced_row(&mut self, table: Oid) -> Result<Option<Arc<Table>>> {
        let catalog = Arc::clone(self.transaction.catalog());
        let leaves = catalog.leaves(table);
        leaves.iter().for_each(|leaf| self.transaction.freeze(leaf.oid));
        for leaf in leaves {
            let bounds = bind(&catalog, |scope| compile_bounds(leaf, scope))?;
            let is_read = |position: &usize| {
                bounds
                    .iter()
                    .flat_map(|bound| &bound.key)
                    .any(|part| part.reads(&|var| var.0 == *position))
            };
            let columns = Vec::from_iter((0..leaf.columns.len()).filter(is_read));
            let mut cursor = self.transaction.scan(Scan::all(leaf, &columns))?;
            while let Some(rows) = self.transaction.next(&mut cursor).await? {
                for row in rows {
                    if !self.context().is_within(&bounds, &row).await? {
                        return Ok(Some(Arc::clone(leaf)));
                    }
                }
                yield_now().await;
            }
        }
        Ok(None)
    }

    /// Checks a foreign key that references an ancestor of this partition.
    ///
    /// # Errors
    /// 23503 if the child has a key within the partition's bounds.
    pub async fn refuse_references_into(
        &mut self,
        partition: &Table,
        child: Oid,
        constraint: Oid,
    ) -> Result<()> {
        let catalog = self.transaction.catalog();
        let Some(link) = Link::find(catalog, child, constraint) else { return Ok(()) };
        let mut bounds = bind(catalog, |scope| compile_bounds(partition, scope))?;
        // The key says nothing about the levels above the referenced table.
        while bounds.pop_if(|bound| bound.table.oid != link.parent.oid).is_some() {}
        let columns = ColumnMap::new(partition, &link.parent);
        let mut cursor = self.transaction.scan(Scan::all(&link.child, &link.child_columns()))?;
        let mut parent = vec![Value::Null; partition.columns.len()];
        while let Some(rows) = self.transaction.next(&mut cursor).await? {
            for row in rows {
                let key = link.parent_key(&link.child_key(&row), &*self.host);
                let Some(key) = key.filter(|key| !key.iter().any(Value::is_null)) else { continue };
                for (pair, value) in link.pairs.iter().zip(key) {
                    parent[columns.in_leaf(pair.parent)] = value;
                }
                if self.context().is_within(&bounds, &parent).await? {
                    let (name, key) = (&partition.name, &link.key.name);
                    let message = format!(
                        "removing partition \"{name}\" violates foreign key constraint \"{key}\""
                    );
                    let error = self.error(SqlState::FOREIGN_KEY_VIOLATION, message, &link.child);
                    return Err(error.with_constraint(key));
                }
            }
            yield_now().await;
        }
        Ok(())
    }
}
