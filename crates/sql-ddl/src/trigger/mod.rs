//! Triggers. They are parts of their relation, and each change takes a lock that excludes its writers.

mod create;

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{DropPart, Renaming, TriggerChoice, TriggerSwitch};
use quorate_sql_schema::{Enabled, Object, Part, Relation, TableLock, Trigger, Wait};
use quorate_sql_store::FormatLevel;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use crate::Context;
use crate::removal::Removal;
use crate::table::check_unused;

impl Context<'_> {
    /// The transaction has locked the table or view.
    fn change_triggers(&mut self, mut relation: Relation, edit: impl FnOnce(&mut Vec<Trigger>)) {
        let triggers = match &mut relation {
            Relation::Table(table) => &mut Arc::make_mut(table).triggers,
            Relation::View(view) => &mut Arc::make_mut(view).triggers,
            _ => unreachable!("only tables and views have triggers"),
        };
        edit(triggers);
        triggers.sort_by(|left, right| left.name.cmp(&right.name));
        self.put_relation(relation);
    }

    pub(crate) async fn rename_trigger(
        &mut self,
        relation: &QualifiedName,
        names: &Renaming,
    ) -> Result<()> {
        let relation = self.open(relation, TableLock::AccessExclusive, Wait::Block).await?;
        check_holder(&relation)?;
        let partitions =
            self.holders_of_copies(&relation, find_trigger(&relation, &names.old)?).await?;
        [relation]
            .into_iter()
            .chain(partitions)
            .try_for_each(|holder| self.rename_own_trigger(holder, names))
    }

    fn rename_own_trigger(
        &mut self,
        relation: Relation,
        Renaming { old, new }: &Renaming,
    ) -> Result<()> {
        let trigger = find_trigger(&relation, old)?;
        if old == new {
            return Ok(());
        }
        if find_trigger(&relation, new).is_ok() {
            return Err(duplicate_trigger(&relation, new));
        }
        if let (Relation::Table(table), Some(_)) = (&relation, &trigger.constraint) {
            check_unused(table, new)?;
        }
        self.change_triggers(relation, |triggers| {
            triggers
                .iter_mut()
                .filter(|own| own.name == *old)
                .for_each(|own| own.name.clone_from(new));
        });
        Ok(())
    }

    pub(crate) async fn drop_trigger(
        &mut self,
        relation: &QualifiedName,
        part: &DropPart,
    ) -> Result<()> {
        let name = &part.name;
        let opened = async {
            // A missing trigger needs neither the lock nor the owner's rights.
            find_trigger(&self.find(relation)?, name)?;
            let locked = self.open(relation, TableLock::AccessExclusive, Wait::Block).await?;
            let target = locked.address().with(Part::Trigger(find_trigger(&locked, name)?.oid));
            self.check_droppable(target).map(|()| target)
        };
        match opened.await {
            Err(error) if part.if_exists && error.code == SqlState::UNDEFINED_OBJECT => {
                self.skip(error!(
                    UNDEFINED_OBJECT,
                    "trigger \"{name}\" for relation \"{relation}\" does not exist"
                ))
            }
            Err(error) if part.if_exists => self.skip(error),
            target => Removal::new(self).run(&[target?], part.behavior).await,
        }
    }

    /// ENABLE TRIGGER and DISABLE TRIGGER, for a locked table.
    pub(crate) async fn switch_triggers(
        &mut self,
        table: Relation,
        switch: TriggerSwitch,
        choice: &TriggerChoice,
    ) -> Result<()> {
        let state = match switch {
            TriggerSwitch::Enable => Enabled::Origin,
            TriggerSwitch::EnableReplica => Enabled::Replica,
            TriggerSwitch::EnableAlways => Enabled::Always,
            TriggerSwitch::Disable => Enabled::Never,
        };
        let only = match choice {
            TriggerChoice::Named(name) => match find_trigger(&table, name) {
                Err(_) if name.contains(Trigger::INTERNAL_INFIX) => {
                    return Err(SqlError::unsupported("switching one trigger of a key")
                        .with_hint("For foreign keys, use TRIGGER ALL."));
                }
                found => Some(found?.oid),
            },
            TriggerChoice::User | TriggerChoice::All => None,
        };
        let changes = |trigger: &Trigger| {
            trigger.enabled != state && only.is_none_or(|oid| oid == trigger.oid)
        };
        let oid = table.oid();
        if table.triggers().iter().any(changes) {
            self.change_triggers(table, |triggers| {
                triggers.iter_mut().filter(|own| changes(own)).for_each(|own| own.enabled = state);
            });
        }
        if *choice == TriggerChoice::All {
            self.switch_foreign_keys(oid, state).await
        } else {
            Ok(())
        }
    }

    /// Switches this table's side of each key. The child's descriptor holds both sides.
    async fn switch_foreign_keys(&mut self, table: Oid, state: Enabled) -> Result<()> {
        let keys = self.foreign_keys_around(table);
        let Some((_, first)) = keys.first() else { return Ok(()) };
        if !self.is_superuser() {
            return Err(error!(
                INSUFFICIENT_PRIVILEGE,
                "permission denied: the triggers of foreign key \"{}\" are system triggers",
                first.name
            )
            .with_hint("TRIGGER USER leaves foreign keys alone."));
        }
        if state != Enabled::Origin {
            self.transaction.require_level(FormatLevel::TWO, "DISABLE TRIGGER ALL").await?;
        }
        // The table's lock excludes new keys. Nothing changes for the writers of another child.
        for oid in BTreeSet::from_iter(keys.iter().map(|(child, _)| child.oid)) {
            self.transaction.lock_object(oid, TableLock::ShareUpdateExclusive, Wait::Block).await?;
            let Ok(mut child) = self.table(oid) else { continue };
            for key in &mut child.foreign_keys {
                if oid == table {
                    key.on_child = state;
                }
                if key.parent == table {
                    key.on_parent = state;
                }
            }
            self.transaction.put(Object::Table(child.into()));
        }
        Ok(())
    }
}

pub(crate) fn find_trigger<'a>(relation: &'a Relation, name: &str) -> Result<&'a Trigger> {
    let (found, table) = (relation.triggers().iter().find(|own| own.name == name), relation.name());
    found.ok_or_else(|| {
        error!(UNDEFINED_OBJECT, "trigger \"{name}\" for table \"{table}\" does not exist")
    })
}

fn check_holder(relation: &Relation) -> Result<()> {
    match relation.noun() {
        "table" | "view" => Ok(()),
        _ => {
            Err(error!(WRONG_OBJECT_TYPE, "relation \"{}\" cannot have triggers", relation.name()))
        }
    }
}

pub(crate) fn duplicate_trigger(relation: &Relation, name: &str) -> SqlError {
    let table = relation.name();
    error!(DUPLICATE_OBJECT, "trigger \"{name}\" for relation \"{table}\" already exists")
}
