//! Fences former members, so that none works with an outdated catalog.
//!
//! A member that DDL has expelled may only be paused or cut off. For example, node 3 sleeps while node 1
//! runs CREATE INDEX. When it wakes up, it must not commit a row without the new index entry. So the
//! head lists its pass as *departed*, and DDL bans that pass before it relies on a lock. A ban has two
//! parts:
//!
//! 1. The pass gets no more timestamps. So it cannot begin a snapshot, and can commit only below every
//!    later snapshot, which then sees that commit.
//! 2. Ranges refuse the pass. That stops the reads that need no new timestamp: those at an old snapshot,
//!    and statements that read just one range.
//!
//! The second part takes a quorum and an entry in each range. So DDL on tables limits it to the tables
//! whose reads it can affect. A former member can then still read the current rows of one unrelated
//! table, whose definition is current too. A statement that depends on a second table takes a timestamp,
//! even if it does not read that table (`Plan::has_unread_tables`). But a routine can use a table's columns
//! without a statement, as in `DECLARE copy orders%ROWTYPE`. So a change of columns, names or rights that
//! a routine may depend on counts as a change of that routine.
//!
//! The pass stays listed, and each later DDL covers its own tables. Finishing the ban in the background
//! would wake every range after each failure. Any other change, such as one of a role or a view, can
//! affect any read. It bans in all ranges, and empties the list.

use std::collections::BTreeSet;

use quorate_range_txn::{LockMode, Pass};
use quorate_sql_schema::{Catalog, Object, ObjectId, Relation, RoutineBody, StorageId, Table};
use quorate_sql_types::Oid;

use super::{Changes, Head, Member};
use crate::errors::Attempt;
use crate::format::keys;
use crate::locks::CATALOG;
use crate::store::Shared;

/// The data that former members must no longer read.
#[derive(Debug, Default)]
pub(crate) struct BanScope {
    storages: BTreeSet<StorageId>,
    /// The tables whose partitions and containers have been added.
    visited: BTreeSet<Oid>,
    pub(crate) is_everything: bool,
}

impl BanScope {
    /// For strong locks on these objects. The commit that locks the catalog has a scope of its own.
    pub(crate) fn of_locks(catalog: &Catalog, objects: impl IntoIterator<Item = Oid>) -> Self {
        let mut scope = Self::default();
        for object in objects.into_iter().filter(|object| *object != CATALOG) {
            match catalog.table(object) {
                // DDL locks partitions one by one, so each lock must not cover all their siblings.
                Some(_) => scope.add_storages(catalog, catalog.partition_tree(object)),
                None => scope.add_relation(catalog, object),
            }
        }
        scope
    }

    /// For the commit of a transaction with strong locks. `locked` has its weak ones too: a former
    /// member that believes it holds a lock must not see what the next holder has written elsewhere.
    pub(crate) fn of_commit(catalog: &Catalog, changes: &Changes, locked: &[Oid]) -> Self {
        let mut scope = Self::default();
        for table in locked.iter().filter_map(|oid| catalog.table(*oid)) {
            scope.add_table(catalog, table);
        }
        for (id, after) in changes {
            match (*id, after) {
                // They change no result.
                (ObjectId::Statistics(_), _) => {}
                (ObjectId::Settings | ObjectId::ZoneVersion, _) => scope.is_everything = true,
                (ObjectId::XminTracking(oid), _) => {
                    catalog
                        .table(oid)
                        .into_iter()
                        .for_each(|table| scope.add_table(catalog, table));
                }
                // Only its own session can use it.
                (ObjectId::Oid(oid) | ObjectId::Properties(oid), _)
                    if catalog.is_temporary(oid) => {}
                (ObjectId::Oid(oid) | ObjectId::Properties(oid), _)
                    if catalog.object(ObjectId::Oid(oid)).is_some() =>
                {
                    scope.add_relation(catalog, oid);
                    if !keeps_row_type(catalog, after.as_ref()) {
                        scope.add_routines(catalog, oid);
                    }
                }
                // The object is new. No former member knows it, so only its name can matter.
                (ObjectId::Properties(_), _)
                | (_, None | Some(Object::Table(_) | Object::Sequence(_) | Object::Schema(_))) => {}
                _ => scope.is_everything = true,
            }
            if let Some(object) = after {
                scope.add_hidden_by(catalog, changes, object);
            }
        }
        scope
    }

    fn add_relation(&mut self, catalog: &Catalog, oid: Oid) {
        match catalog.relation(oid) {
            Some(Relation::Table(table) | Relation::Index(table, _)) => {
                self.add_table(catalog, table);
            }
            Some(Relation::Sequence(sequence)) => drop(self.storages.insert(sequence.storage)),
            _ => self.is_everything = true,
        }
    }

    /// A query on one partition depends on the bounds of the others. And a table whose column has this
    /// table's row type depends on its columns.
    fn add_table(&mut self, catalog: &Catalog, table: &Table) {
        if self.visited.contains(&table.oid) {
            return;
        }
        let root = catalog.ancestors(table).last().map_or(table.oid, |root| root.oid);
        for member in catalog.partition_tree(root) {
            self.visited.insert(member);
            self.add_storages(catalog, catalog.definitions_around(member));
        }
    }

    /// A statement on any table can call a routine, so a routine that depends on this table concerns all.
    fn add_routines(&mut self, catalog: &Catalog, oid: Oid) {
        if self.is_everything || catalog.table(oid).is_none() {
            return;
        }
        let Some(database) = catalog.database_with(oid) else { return };
        let definitions = catalog.definitions_around(oid);
        let mut users = definitions.iter().flat_map(|definition| catalog.user_oids(*definition));
        let headers = definitions.iter().filter_map(|definition| catalog.header(*definition));
        let names = Vec::from_iter(headers.map(|header| header.name.to_ascii_lowercase()));
        self.is_everything = users.any(|user| catalog.routine(user).is_some())
            || catalog.routines(database).any(|routine| may_name(&routine.body, &names));
    }

    fn add_storages(&mut self, catalog: &Catalog, objects: impl IntoIterator<Item = Oid>) {
        for table in objects.into_iter().filter_map(|oid| catalog.table(oid)) {
            self.storages.extend(Object::Table(table.clone()).storages());
        }
    }

    /// A new name can come earlier in a search path, and hide the same name of another schema.
    fn add_hidden_by(&mut self, catalog: &Catalog, changes: &Changes, object: &Object) {
        let (oid, schema, name) = match object {
            Object::Table(table) => (table.oid, table.schema, &table.name),
            Object::Sequence(sequence) => (sequence.oid, sequence.schema, &sequence.name),
            _ => return,
        };
        // A search path can name a schema before it exists.
        let home = match changes.get(&ObjectId::Oid(schema)) {
            Some(Some(Object::Schema(changed))) => Some(changed),
            _ => catalog.schema(schema),
        };
        let Some(home) = home.filter(|home| !home.is_temporary()) else { return };
        if catalog.relation_named(schema, name).is_some_and(|known| known.oid() == oid) {
            return;
        }
        // A statement on a built-in table checks the catalog by itself.
        let can_be_hidden = |schema: Oid| {
            catalog.schema(schema).is_some_and(|other| other.database == home.database)
        };
        for namesake in catalog.relations_with_name(None, name) {
            if can_be_hidden(namesake.schema()) {
                self.add_relation(catalog, namesake.oid());
                self.add_routines(catalog, namesake.oid());
            }
        }
        // A table also defines a type.
        let mut types = catalog.members_named(None, name);
        self.is_everything |= types.any(|namesake| namesake.parent.is_some_and(can_be_hidden));
    }
}

/// Whether this is a table whose name and columns stay, as after CREATE INDEX or TRUNCATE.
fn keeps_row_type(catalog: &Catalog, after: Option<&Object>) -> bool {
    fn layout(table: &Table) -> impl Iterator<Item = impl PartialEq> {
        let columns = table.columns.iter();
        columns.map(|column| (&column.name, column.ty, column.typmod, column.collation))
    }
    let Some(Object::Table(after)) = after else { return false };
    catalog.table(after.oid).is_some_and(|before| {
        (before.schema, &before.name, before.owner) == (after.schema, &after.name, after.owner)
            && layout(before).eq(layout(after))
    })
}

/// Whether a body in quotes could mean one of these names, which are in lower case. It errs towards yes.
fn may_name(body: &RoutineBody, names: &[String]) -> bool {
    let (RoutineBody::PlPgSql(text) | RoutineBody::Sql(text)) = body else { return false };
    let text = text.to_ascii_lowercase().replace("\"\"", "\"");
    // Dynamic SQL and Unicode escapes can spell any name.
    ["execute", "u&"]
        .into_iter()
        .chain(names.iter().map(String::as_str))
        .any(|name| text.contains(name))
}

impl Shared {
    /// Bans all former members in all ranges, and returns the current members.
    pub(crate) async fn ban_everywhere(&self) -> Attempt<Vec<Member>> {
        let head = self.refresh().await?;
        self.ban_departed(&head, |_| BanScope { is_everything: true, ..BanScope::default() })
            .await?;
        Ok(head.members)
    }

    /// Bans the former members of this head. The cached catalog must be at least as new as the head,
    /// so that the scope has every storage that they know. The caller must not have locked the head.
    pub(crate) async fn ban_departed(
        &self,
        head: &Head,
        scope: impl FnOnce(&Catalog) -> BanScope,
    ) -> Attempt {
        if head.departed.is_empty() {
            return Ok(());
        }
        let scope = scope(&self.catalog());
        Box::pin(self.ban(&head.departed, &scope)).await?;
        if scope.is_everything {
            Box::pin(self.forget_departed(&head.departed)).await?;
        }
        Ok(())
    }

    pub(crate) async fn ban(&self, passes: &[Pass], scope: &BanScope) -> Attempt {
        let transactions = self.node.transactions();
        if scope.is_everything {
            return Ok(transactions.ban(passes).await?);
        }
        let spans = scope.storages.iter().copied().map(keys::all_of).collect();
        Ok(transactions.ban_in(spans, passes).await?)
    }

    async fn forget_departed(&self, banned: &[Pass]) -> Attempt {
        let mut transaction = self.side_transaction();
        let mut head = Head::lock(&mut transaction, LockMode::Update).await?;
        head.departed.retain(|pass| !banned.contains(pass));
        head.commit(transaction).await?;
        self.state().has_departed = !head.departed.is_empty();
        self.sweep_after_ban();
        Ok(())
    }
}
