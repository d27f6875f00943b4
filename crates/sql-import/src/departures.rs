//! Follows the drop of a table, and the detachment of a partition.
//!
//! DETACH changes a table's keys, triggers and identities in ways that differ between versions. So
//! the copy drops such a table too, and the amendment then imports it as a new one.
//!
//! Until the amendment, the import ignores such a table's changes in the slot. Foreign keys that
//! reference a detached partition's parent are dropped with it, and created again once the copy has
//! caught up.

use std::collections::BTreeSet;

use crate::definitions::Definitions;
use crate::dump::{self, Entry, Stage};
use crate::phases::Work;
use crate::quote::{list, literal};
use crate::side::Session;
use crate::{ImportError, Result, copy, grants, state};

const NAMES_PER_QUERY: usize = 500;
/// Objects of these kinds go with a table, but a dump of that table need not have them.
const DEPENDENT_KINDS: [&str; 2] = ["SEQUENCE ", "PUBLICATION TABLE "];
/// The labels of such objects.
const DEPENDENTS: &str = "SELECT format('%s %s.%s', kind, nspname, relname) \
    FROM unnest(ARRAY['SEQUENCE', 'SEQUENCE OWNED BY']) kind, \
      pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'S' \
    UNION ALL SELECT format('PUBLICATION TABLE %s.%s %s', nspname, pubname, relname) \
    FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid \
    JOIN pg_class c ON c.oid = prrelid JOIN pg_namespace n ON n.oid = relnamespace";

impl Work<'_> {
    /// Drops the tables within the amendment's transaction, and takes them out of the `old` dump.
    pub(crate) async fn remove_departed(
        &mut self,
        departed: &BTreeSet<String>,
        current: &Definitions,
        old: &mut Vec<Entry>,
    ) -> Result<()> {
        if departed.is_empty() {
            return Ok(());
        }
        let mut remaining = self.tables().await?;
        remaining.retain(|table| !departed.contains(&table.name));
        state::keep_tables(&mut self.target, &remaining).await?;
        let names = existing(&mut self.target, departed).await?;
        for name in &names {
            self.import.report(format_args!("  DROP TABLE {name}"));
            self.drop_keys_to_ancestors(name, old).await?;
        }
        drop_tables(&mut self.target, &names).await?;

        let returning = departed.iter().filter(|name| current.has_relation(name));
        let returning = Vec::from_iter(returning.cloned());
        if !returning.is_empty() {
            let parts = dump::of_tables(self.import, &returning).await?;
            let labels = BTreeSet::from_iter(parts.into_iter().map(|part| part.label));
            old.retain(|entry| !labels.contains(&entry.label));
        }
        let dependents = self.target.column(DEPENDENTS).await?;
        let dependents = BTreeSet::from_iter(dependents.iter().map(|text| dump::as_label(text)));
        old.retain(|Entry { label, .. }| {
            dependents.contains(label)
                || !DEPENDENT_KINDS.iter().any(|kind| label.starts_with(kind))
        });
        let relations = BTreeSet::from_iter(old.iter().filter_map(grants::relation_of));
        let present = existing(&mut self.target, &relations).await?;
        old.retain(|entry| grants::relation_of(entry).is_none_or(|name| present.contains(&name)));
        Ok(())
    }

    /// The copy is behind the source, so other rows may still reference a partition. The keys and
    /// their comments leave the `old` dump too, so that the amendment creates them again.
    async fn drop_keys_to_ancestors(
        &mut self,
        partition: &str,
        old: &mut Vec<Entry>,
    ) -> Result<()> {
        let sql = format!(
            "SELECT format('ALTER TABLE %I.%I DROP CONSTRAINT %I', nspname, relname, conname), \
               format('FK CONSTRAINT %s.%s %s', nspname, relname, conname), \
               format('COMMENT CONSTRAINT %s.%I ON %I', nspname, conname, relname) \
             FROM pg_constraint JOIN pg_class c ON c.oid = conrelid \
             JOIN pg_namespace n ON n.oid = relnamespace \
             WHERE contype = 'f' AND conparentid = 0 AND confrelid <> {table} \
               AND confrelid IN (SELECT relid::oid FROM pg_partition_ancestors({table}))",
            table = format_args!("{}::regclass", literal(partition))
        );
        for [statement, key, comment] in self.target.rows(&sql).await? {
            let [key, comment] = [key, comment].map(|text| dump::as_label(&text));
            if !self.import.skips.has(&key) && old.iter().all(|entry| entry.label != key) {
                return Err(ImportError::SchemaChanged(format!(
                    "{partition} was detached or dropped, and the copy would lose {key}, which \
                     its dump lacks"
                )));
            }
            self.target.query(&statement).await?;
            old.retain(|entry| entry.label != key && entry.label != comment);
        }
        Ok(())
    }

    /// The dump of a detached partition shows the REPLICA IDENTITY FULL that the import has set.
    /// Returns the steps that give it its own identity in the copy.
    pub(crate) async fn restore_identities(
        &mut self,
        departed: &BTreeSet<String>,
    ) -> Result<Vec<Entry>> {
        let mut replaced = self.publication.replaced_identities(&mut self.source).await?;
        replaced.retain(|[table, ..]| departed.contains(table));
        let steps = replaced.into_iter().map(|[table, identity, _]| Entry {
            label: dump::as_label(&format!("REPLICA IDENTITY {table}")),
            sql: format!("ALTER TABLE IF EXISTS ONLY {table} REPLICA IDENTITY {identity}"),
            stage: if identity.starts_with("USING INDEX ") {
                Stage::Indexes
            } else {
                Stage::Tables
            },
        });
        Ok(steps.collect())
    }

    /// A dropped table gets no more changes, and stays in the copy until the next amendment. Without
    /// its rows, and at a position after its drop, the copy satisfies all foreign keys again.
    pub(crate) async fn empty_dropped(&mut self) -> Result<()> {
        let (stored, mut emptied) = (Definitions::stored(&mut self.target).await?, BTreeSet::new());
        loop {
            let tables = self.tables().await?;
            let mut dropped = stored.dropped(&Definitions::current(&mut self.source).await?);
            for table in &tables {
                dropped.remove(&table.name);
            }
            let names = existing(&mut self.target, &(&dropped - &emptied)).await?;
            if names.is_empty() {
                return Ok(());
            }
            self.suspend_triggers().await?;
            let mut follower = self.follower(&tables).await?;
            let writer = &mut self.import.target.open_writer().await?;
            state::claim(writer, &follower.claim()).await?;
            copy::empty(writer, &Vec::from_iter(&names)).await?;
            writer.query("COMMIT").await?;
            self.drain(&mut follower).await?;
            emptied = dropped;
        }
    }
}

/// Those of the relations that the copy has. It lacks the skipped ones.
async fn existing(target: &mut Session, names: &BTreeSet<String>) -> Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for names in Vec::from_iter(names).chunks(NAMES_PER_QUERY) {
        let names = list(names.iter().map(|name| literal(name)));
        let sql = format!(
            "SELECT name FROM unnest(ARRAY[{names}]::text[]) name WHERE to_regclass(name) IS NOT NULL"
        );
        found.extend(target.column(&sql).await?);
    }
    Ok(found)
}

async fn drop_tables(target: &mut Session, names: &BTreeSet<String>) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    match target.query(&format!("DROP TABLE {}", list(names))).await {
        Err(error) if error.sqlstate() == Some("2BP01") => Err(ImportError::SchemaChanged(
            format!("{} was detached or dropped, but other objects depend on it", list(names)),
        )),
        dropped => dropped.map(drop),
    }
}
