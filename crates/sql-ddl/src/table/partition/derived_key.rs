//! Names the constraints that a foreign key has for the partitions that it references.

use std::collections::BTreeSet;

use quorate_sql_parser::ddl::Action;
use quorate_sql_schema::{KeyAlias, Table};
use quorate_sql_types::{Oid, Result};

use super::inherit::unused_name;
use crate::Context;

impl Context<'_> {
    /// Gives these locked siblings, and all below them, an alias for each key to an ancestor.
    pub(in crate::table) async fn alias_keys(&mut self, mut pending: Vec<Oid>) -> Result<()> {
        let Some(&first) = pending.first() else { return Ok(()) };
        let (parent, mut taken) = (self.edit(first)?.parent()?, None);
        pending.reverse();
        while let Some(oid) = pending.pop() {
            pending.extend(self.catalog().children(oid).into_iter().rev());
            let mut keys = self.keys_into(oid);
            keys.retain(|(child, key)| child.inheritance_of(key.oid).is_none());
            if keys.is_empty() {
                continue;
            }
            let taken = taken.get_or_insert_with(|| self.derived_names_around(oid));
            let mut editor = self.edit(oid)?;
            let mut aliases = Vec::new();
            for (child, key) in keys {
                if let Some(alias) = editor.table.alias_of(key.oid) {
                    aliases.push(alias.clone());
                    continue;
                }
                let stem = parent.alias_of(key.oid).map_or(&key.name, |above| &above.name);
                let name =
                    unused_name(stem, |name| taken.contains(name) || child.has_constraint(name));
                taken.insert(name.clone());
                let oid = editor.context.transaction.new_oid().await?;
                aliases.push(KeyAlias { key: key.oid, oid, name });
            }
            if let Some(partition) = &mut editor.table.partition {
                partition.key_aliases = aliases;
            }
            editor.save();
        }
        Ok(())
    }

    fn derived_names_around(&self, partition: Oid) -> BTreeSet<String> {
        let keys = self.keys_into(partition);
        let derived = keys.iter().flat_map(|(child, _)| self.catalog().derived_keys(child));
        derived.map(|derived| derived.alias.name.clone()).collect()
    }

    /// Only the foreign key itself can change.
    pub(crate) fn check_underived(&self, table: &Table, action: &Action) -> Result<()> {
        let is_derived = |name: &str| {
            !table.has_constraint(name)
                && self.catalog().derived_keys(table).any(|derived| derived.alias.name == name)
        };
        match action {
            Action::DropConstraint(part) if is_derived(&part.name) => Err(error!(
                INVALID_TABLE_DEFINITION,
                "cannot drop inherited constraint \"{}\" of relation \"{}\"", part.name, table.name
            )),
            Action::AlterConstraint(name, _) if is_derived(name) => Err(error!(
                OBJECT_NOT_IN_PREREQUISITE_STATE,
                "cannot alter constraint \"{name}\" on relation \"{}\"", table.name
            )),
            _ => Ok(()),
        }
    }
}
