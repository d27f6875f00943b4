//! Lists and verifies backups, and finds drops in them. None of this needs a cluster.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_range_placement::Timestamp;
use quorate_sql_schema::{Object, ObjectId, Table};
use quorate_sql_session::ListedBackup;
use quorate_sql_store::transfer;
use quorate_sql_types::quote_identifier;

use crate::error::{BackupError, Result};
use crate::format::Name;
use crate::listing::StoredBackups;
use crate::repository::{Repository, Wanted};

/// A list looks for this many files in the folders of backups, from the newest on.
const CHECKED_FILES_MAX: u64 = 20_000;

/// How closely a list looks at each backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Its manifest, its predecessors, and the lengths of its files, up to a limit.
    Manifests,
    /// Also every byte.
    Data,
}

/// A commit that took all rows of a table.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Loss {
    /// Names the cluster.
    pub series: String,
    /// The last position with those rows.
    pub before: Timestamp,
    /// Such as `shop.public.orders`.
    pub table: String,
    /// `dropped`, or `truncated or rewritten`.
    pub event: &'static str,
}

/// The last known descriptors, including dropped ones.
#[derive(Default)]
struct Descriptors {
    ids: BTreeMap<Bytes, ObjectId>,
    objects: BTreeMap<ObjectId, Object>,
}

/// What a list has found out about one backup by itself.
#[derive(Default)]
struct Finding {
    predecessor: Option<Name>,
    folder_bytes: u64,
    problem: Option<String>,
}

impl Repository {
    /// All backups, by series and time. Fails only if the location does.
    pub async fn backups(&self, depth: Depth) -> Result<Vec<ListedBackup>> {
        let (listing, mut findings) = (self.list().await?, BTreeMap::new());
        let mut files_left = if depth == Depth::Data { u64::MAX } else { CHECKED_FILES_MAX };
        for &name in listing.by_name.keys().rev() {
            let mut finding = Finding::default();
            match self.check(&listing, name, depth, &mut files_left, &mut finding).await {
                Ok(()) => {}
                // It has expired meanwhile.
                Err(_) if !self.list().await?.is_finished(name) => continue,
                Err(error @ BackupError::File { .. }) => finding.problem = Some(error.to_string()),
                Err(error) => return Err(error),
            }
            findings.insert(name, finding);
        }
        let (mut usable, mut rows) = (BTreeSet::new(), Vec::new());
        for (name, Finding { predecessor, folder_bytes, problem }) in findings {
            let missing = predecessor.filter(|earlier| !usable.contains(earlier));
            let problem = problem.or(missing.map(|earlier| format!("it needs {earlier}")));
            let state = match problem {
                _ if !listing.is_finished(name) => "unfinished",
                Some(_) => "unusable",
                None => {
                    usable.insert(name);
                    "complete"
                }
            };
            let (series, listed) = (name.series.to_string(), &listing.by_name[&name]);
            let lengths = listed.manifests.values().chain(listed.data.values());
            let bytes = folder_bytes.saturating_add(lengths.sum());
            rows.push(ListedBackup {
                series,
                kind: name.kind(),
                at: name.at,
                bytes,
                state,
                problem,
            });
        }
        Ok(rows)
    }

    async fn check(
        &self,
        listing: &StoredBackups,
        name: Name,
        depth: Depth,
        files_left: &mut u64,
        finding: &mut Finding,
    ) -> Result {
        if !listing.is_finished(name) {
            return self
                .files
                .visit(&name.folder(), &mut |file| finding.folder_bytes += file.bytes)
                .await;
        }
        let manifest = self.manifest(listing, name).await?;
        finding.predecessor = manifest.predecessor();
        finding.folder_bytes = if manifest.indexes.is_empty() { 0 } else { manifest.bytes() };
        let indexed = manifest.indexes.iter().map(|index| u64::from(index.data_files)).sum();
        if let Some(left) = files_left.checked_sub(indexed) {
            *files_left = left;
            self.check_lengths(listing, &manifest, Wanted::All).await?;
        }
        let mut files = self.data_files(&manifest, Wanted::All);
        while depth == Depth::Data
            && let Some(file) = files.next().await?
        {
            self.verify(&file).await?;
        }
        Ok(())
    }

    /// The drops and truncations in all readable backups, by series and time.
    pub async fn losses(&self) -> Result<BTreeSet<Loss>> {
        let (listing, mut losses) = (self.list_some().await?, BTreeSet::new());
        let (mut chain, mut known) = (None, Descriptors::default());
        // Two chains alternate if their backups have spelt the location differently.
        let mut names = Vec::from_iter(
            listing.by_name.keys().copied().filter(|name| listing.is_finished(*name)),
        );
        names.sort_by_key(|name| (name.series, name.chain, name.at));
        for name in names {
            if chain.replace((name.series, name.chain)) != chain {
                known = Descriptors::default();
            }
            match self.losses_in(&listing, name, &mut known).await {
                Ok(found) => losses.extend(found),
                Err(BackupError::File { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(losses)
    }

    async fn losses_in(
        &self,
        listing: &StoredBackups,
        name: Name,
        known: &mut Descriptors,
    ) -> Result<Vec<Loss>> {
        let (manifest, mut lost) = (self.manifest(listing, name).await?, Vec::new());
        self.read_catalog(&manifest, &mut |entry| {
            let new = entry.value.as_deref().map(transfer::decode_object).transpose()?;
            match (known.ids.get(&entry.key).map(|id| &known.objects[id]), &new) {
                (Some(Object::Table(old)), None) => lost.push((old.clone(), entry.at, "dropped")),
                (Some(Object::Table(old)), Some(Object::Table(new)))
                    if old.storage != new.storage && old.materialized.is_none() =>
                {
                    lost.push((old.clone(), entry.at, "truncated or rewritten"));
                }
                _ => {}
            }
            if let Some(new) = new {
                known.ids.insert(entry.key, new.id());
                known.objects.insert(new.id(), new);
            }
            Ok(())
        })
        .await?;
        // A schema's key can follow those of its tables.
        let named = lost.into_iter().filter_map(|(table, at, event)| {
            let before = Timestamp(at.0.checked_sub(1)?);
            Some(Loss {
                series: name.series.to_string(),
                before,
                table: known.full_name(&table)?,
                event,
            })
        });
        Ok(named.collect())
    }
}

impl Descriptors {
    /// `None` for a temporary table.
    fn full_name(&self, table: &Table) -> Option<String> {
        let find = |oid| self.objects.get(&ObjectId::Oid(oid));
        let Object::Schema(schema) = find(table.schema)? else { return None };
        let Object::Database(database) = find(schema.database?)? else { return None };
        let parts = [&database.name, &schema.name, &table.name].map(|it| quote_identifier(it));
        (!schema.is_temporary()).then(|| parts.join("."))
    }
}
