//! Follows the DDL that leaves the copied rows valid: new objects, indexes, rights, comments and dropped
//! tables.
//!
//! The difference between the stored dump and a new one becomes steps. They commit together with the
//! new dump, so the next command completes an interrupted amendment.
//!
//! An amendment drops old indexes and tables, creates tables, and replaces rights. It then
//! publishes and copies the new tables, catches up, builds indexes, and attaches partitions.
//!
//! `--follow` amends once the first copy is complete, and the schema has been calm for 5 s.
//! `--switch` and `--compare` amend at once. Until then, the copy keeps dropped partitions and
//! unique indexes, which can refuse a row.
//!
//! Rows can be newer than the stored dump: for example, a row references a partition that the copy
//! lacks. So if rows violate a key or a bound, and the source's schema has changed, the remaining
//! steps leave the stored dump, and the next amendment plans them again. The first copy can
//! postpone its steps too, but it ends if it cannot write a row.

use std::collections::{BTreeMap, BTreeSet};

use crate::definitions::{DATABASE_ACCESS, Definitions, Drift};
use crate::dump::{self, Entry, Stage};
use crate::phases::{self, Work};
use crate::quote::literal;
use crate::table::Table;
use crate::{Result, copy, database, grants, roles, schema, state};

impl Work<'_> {
    /// Brings the copy's schema up to date, and returns the definitions that it then has.
    pub(crate) async fn amend(&mut self, id: &str) -> Result<Definitions> {
        if self.target.holds("is_amending FROM quorate_import.state").await? {
            self.complete_amendment(id).await?;
        }
        let Self { import, source, target, .. } = self;
        let stored = Definitions::stored(target).await?;
        if stored.check(source).await? == Drift::None {
            return Ok(stored);
        }
        import.report("Following changes of the schema.");
        let (entries, current) = phases::read_schema(import, source).await?;
        stored.drift(&current)?;
        import.skips.extend(state::skipped(target).await?);
        import.skips.add_parts(import).await?;
        let (mut old, mut new) = (state::dump(target).await?, entries.clone());
        old.retain(|entry| !import.skips.has(&entry.label));
        new.retain(|entry| !import.skips.has(&entry.label));
        state::begin_amendment(target).await?;
        let departed = stored.departed(&current);
        self.remove_departed(&departed, &current, &mut old).await?;
        let mut steps = plan(&old, &new);
        steps.extend(self.restore_identities(&departed).await?);
        let Self { import, source, target, .. } = self;
        if stored.0.get(DATABASE_ACCESS) != current.0.get(DATABASE_ACCESS) {
            steps.push(early_step(
                "ACL DATABASE",
                database::properties(import, source, target).await?,
            ));
        }
        state::commit_plan(target, &steps, &entries, &current).await?;
        self.complete_amendment(id).await?;
        Ok(current)
    }

    async fn complete_amendment(&mut self, id: &str) -> Result<()> {
        let import = self.import;
        let known = BTreeSet::from_iter(self.tables().await?.iter().map(|table| table.oid));
        roles::copy(import, &mut self.source, &mut self.target).await?;
        schema::create(import, &mut self.target, Stage::Tables).await?;
        let mut added: Vec<Table> = self.created_tables().await?;
        added.retain(|table| !known.contains(&table.oid));
        self.publication.create(import, id, &added).await?;
        state::record_tables(&mut self.target, &added).await?;
        copy::published(import, &mut self.source, &mut self.target).await?;
        let tables = self.tables().await?;
        // An interrupted amendment may have created one.
        self.suspend_triggers().await?;
        // A new unique index or partition fits only the rows from after its creation.
        self.drain(&mut self.follower(&tables).await?).await?;
        schema::create(import, &mut self.target, Stage::Indexes).await?;
        self.create_links(&added).await?;
        self.target.query("UPDATE quorate_import.state SET is_amending = false").await.map(drop)
    }
}

/// The steps that lead from one dump to the next. The hashes of the catalog have already ruled out
/// other changes that matter.
fn plan(old: &[Entry], new: &[Entry]) -> Vec<Entry> {
    let [old_texts, new_texts] = [old, new].map(|entries| {
        entries.iter().map(|entry| (&entry.label, entry.sql.trim())).collect::<BTreeSet<_>>()
    });
    let is_gone = |entry: &&Entry| !new_texts.contains(&(&entry.label, entry.sql.trim()));
    let is_new = |entry: &&Entry| !old_texts.contains(&(&entry.label, entry.sql.trim()));
    let old_labels = BTreeSet::from_iter(old.iter().map(|entry| entry.label.as_str()));

    // The dump has all rights of a new object, so it must not get default ones in the copy.
    let is_default = |entry: &&Entry| entry.label.starts_with("DEFAULT ACL ");
    let mut steps = vec![early_step("DEFAULT ACL", grants::undo(old.iter().filter(is_default)))];
    let new_labels = BTreeSet::from_iter(new.iter().map(|entry| &entry.label));
    let removed = old.iter().filter(|entry| !new_labels.contains(&entry.label));
    steps.extend(removed.filter_map(drop_comment));
    for index in old.iter().filter(is_gone).filter(|entry| entry.is_index()) {
        // The index of a partition goes with its parent.
        if !old_labels.contains(&*index.label.replacen("INDEX", "INDEX ATTACH", 1)) {
            steps.extend(drop_index(index));
        }
    }
    // ATTACH PARTITION would create the keys and indexes that the partition does not have yet.
    let (mut attachments, mut later) = (Vec::new(), Vec::new());
    // An index that is built again loses its comment, even if both dumps have the same.
    let may_be_lost = |entry: &Entry| entry.label.starts_with("COMMENT INDEX ");
    for entry in new.iter().filter(|entry| is_new(entry) || may_be_lost(entry)) {
        let is = |kind| entry.label.starts_with(kind);
        let is_replaceable = entry.is_index() || is("COMMENT ");
        if is("ACL ") || is_default(&entry) || old_labels.contains(&*entry.label) && !is_replaceable
        {
            continue;
        }
        if is("TABLE ATTACH ") {
            attachments.push(Entry { stage: Stage::Links, ..entry.clone() });
        } else if is("INDEX ATTACH ") || entry.stage == Stage::Links {
            later.push(Entry { stage: Stage::Links, ..entry.clone() });
        } else {
            steps.push(entry.clone());
        }
    }
    for entry in new.iter().filter(is_new) {
        grants::close_routine(&mut steps, entry);
    }
    let changed = old.iter().filter(is_gone).chain(new.iter().filter(is_new));
    steps.extend(replace_rights(old, new, changed));
    steps
        .extend(attachments.into_iter().chain(later).chain(new.iter().filter(is_default).cloned()));
    steps.retain(|step| !step.sql.is_empty());
    steps
}

/// One step for each object, since a revocation on a table also affects its columns.
fn replace_rights<'a>(
    old: &[Entry],
    new: &[Entry],
    changed: impl Iterator<Item = &'a Entry>,
) -> Vec<Entry> {
    let mut steps = BTreeMap::new();
    for entry in changed {
        if let Some(object) = grants::object_of(entry) {
            steps.entry(object).or_insert_with(|| early_step(&entry.label, String::new()));
        }
    }
    let reversals = old.iter().rev().map(|entry| (entry, grants::undo([entry])));
    for (entry, sql) in reversals.chain(new.iter().map(|entry| (entry, entry.sql.clone()))) {
        if let Some(step) = grants::object_of(entry).and_then(|object| steps.get_mut(&object)) {
            step.sql += &sql;
        }
    }
    steps.into_values().collect()
}

/// Runs before the next change, which a dropped unique index could refuse.
fn drop_index(index: &Entry) -> Option<Entry> {
    let words = dump::words(&index.sql);
    let on = words.iter().position(|word| *word == "ON")?;
    let table = words[on + 1..].iter().find(|word| **word != "ONLY")?;
    let mut is_quoted = false;
    let (schema, _) = table.split_once(|letter| {
        is_quoted ^= letter == '"';
        letter == '.' && !is_quoted
    })?;
    let sql = format!("DROP INDEX IF EXISTS {schema}.{}", words[..on].last()?);
    Some(early_step(&format!("DROP {}", index.label), sql))
}

/// The comment may have gone together with its table or index, which the copy then lacks too.
fn drop_comment(entry: &Entry) -> Option<Entry> {
    let words = entry.label.starts_with("COMMENT ").then(|| dump::words(&entry.sql))?;
    let subject = words[..words.iter().position(|word| *word == "IS")?].join(" ");
    let block = format!(
        "BEGIN {subject} IS NULL; EXCEPTION WHEN undefined_table OR undefined_column \
         OR undefined_object THEN NULL; END"
    );
    Some(early_step(&format!("DROP {}", entry.label), format!("DO {}", literal(&block))))
}

fn early_step(label: &str, sql: String) -> Entry {
    Entry { label: label.into(), sql, stage: Stage::Tables }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_that_the_new_dump_lacks_is_removed() {
        let comment = |text| {
            early_step("COMMENT TABLE s.t", format!("COMMENT ON TABLE s.\"a IS\" IS {text};"))
        };
        let [removal] = &plan(&[comment("'it IS old'")], &[])[..] else { panic!("no removal") };
        assert!(removal.sql.contains("BEGIN COMMENT ON TABLE s.\"a IS\" IS NULL;"), "{removal:?}");
        let [change] = &plan(&[comment("'old'")], &[comment("'new'")])[..] else {
            panic!("no change")
        };
        assert!(change.sql.ends_with("IS 'new';"), "{change:?}");
    }
}
