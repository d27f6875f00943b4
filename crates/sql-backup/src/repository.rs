//! The backups at one location. Every read checks what it returns.

use std::collections::BTreeSet;
use std::fmt;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use quorate_archive::{Entry as ListedFile, OVERHEAD_BYTES_MAX};
use quorate_sql_schema::StorageId;
use quorate_sql_types::SqlState;
use serde::{Deserialize, Serialize};

use crate::TargetAddress;
use crate::error::{BackupError, Result, refusal};
use crate::format::{
    self, CATALOG, DataFile, Entry, FILE_BYTES_MAX, Flaw, IndexFile, MANIFEST_BYTES_MAX, Manifest,
    Name, Naming,
};
use crate::listing::StoredBackups;
use crate::target::compute;

/// The result of a request to a location. Its error is final.
pub type Request<'a, T = ()> = BoxFuture<'a, Result<T>>;

/// A directory or a bucket, as one node sees it. A name has at most one folder.
pub trait Files: Send + Sync {
    /// How other nodes find it.
    fn address(&self) -> &TargetAddress;

    /// Lists `""` or `"FOLDER/"` in any order. It lists a subfolder as `NAME/`, without its files.
    fn visit<'a>(
        &'a self,
        folder: &'a str,
        take: &'a mut (dyn FnMut(ListedFile) + Send),
    ) -> Request<'a>;

    /// Writes a new file, and verifies it.
    fn put(&self, name: String, content: Bytes) -> Request<'_>;

    /// May cut a longer file off, somewhere beyond the limit.
    fn read<'a>(&'a self, name: &'a str, bytes_max: usize) -> Request<'a, Bytes>;

    /// Deletes a file or an empty folder, if it exists.
    fn delete(&self, name: String) -> Request<'_>;

    /// The stored form of a data file.
    fn encrypt(&self, content: Bytes) -> Request<'_, Bytes>;

    /// The reverse.
    fn decrypt<'a>(&'a self, name: &'a str, stored: Bytes) -> Request<'a, Bytes>;

    /// Whether a request has failed, and is being repeated.
    fn is_retrying(&self) -> bool;
}

/// The backups at one location. It prints without its options.
#[derive(Clone)]
pub struct Repository {
    pub(crate) files: Arc<dyn Files>,
}

/// The storages that a reader needs.
#[derive(Clone, Copy)]
pub(crate) enum Wanted<'a> {
    All,
    Catalog,
    Storages(&'a BTreeSet<StorageId>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NamedFile {
    pub(crate) name: String,
    pub(crate) file: DataFile,
}

/// The wanted data files of a backup, in the order of their keys. It holds one index in memory.
pub(crate) struct DataFiles<'a> {
    repository: &'a Repository,
    backup: Name,
    naming: Naming,
    wanted: Wanted<'a>,
    files: std::vec::IntoIter<NamedFile>,
    indexes: std::slice::Iter<'a, IndexFile>,
}

/// The lengths of the files in one folder, sorted by the hashes of their names: 16 bytes a file.
struct Lengths(Vec<[u64; 2]>);

/// The rest of a verified data file.
pub(crate) struct Blocks {
    name: String,
    pub(crate) rest: Bytes,
}

impl Repository {
    /// Sends no request.
    pub fn new(files: Arc<dyn Files>) -> Self {
        Self { files }
    }

    pub(crate) fn address(&self) -> &TargetAddress {
        self.files.address()
    }

    /// Looks into no backup's folder.
    pub(crate) async fn list(&self) -> Result<StoredBackups> {
        let mut listing = StoredBackups::default();
        self.files.visit("", &mut |file| listing.add(file)).await?;
        Ok(listing)
    }

    /// Like `list`, but fails if there is no backup.
    pub(crate) async fn list_some(&self) -> Result<StoredBackups> {
        let hint = "Check the location. A directory must be on the machine of the session's node.";
        let none = || refusal(SqlState::UNDEFINED_FILE, format!("{self} has no backups"), hint);
        Some(self.list().await?).filter(|listing| !listing.by_name.is_empty()).ok_or_else(none)
    }

    pub(crate) async fn manifest(&self, listing: &StoredBackups, backup: Name) -> Result<Manifest> {
        let Some(name) = listing.manifest(backup) else {
            return Err(BackupError::File { name: backup.manifest(), flaw: Flaw::Missing });
        };
        let bytes = self.files.read(&name, MANIFEST_BYTES_MAX).await?;
        Manifest::decode(backup, &bytes).map_err(|flaw| BackupError::File { name, flaw })
    }

    /// The manifests from a full backup up to this one.
    pub(crate) async fn chain(&self, listing: &StoredBackups, last: Name) -> Result<Vec<Manifest>> {
        let mut chain = vec![self.manifest(listing, last).await?];
        while let Some(earlier) = chain.last().and_then(Manifest::predecessor) {
            chain.push(self.manifest(listing, earlier).await?);
        }
        chain.reverse();
        Ok(chain)
    }

    pub(crate) fn data_files<'a>(
        &'a self,
        manifest: &'a Manifest,
        wanted: Wanted<'a>,
    ) -> DataFiles<'a> {
        let (backup, naming) = (manifest.name, manifest.naming);
        let named = |file: DataFile| NamedFile { name: backup.data_file(file.number), file };
        let files = Vec::from_iter(manifest.files.iter().cloned().map(named)).into_iter();
        let indexes = manifest.indexes.iter();
        DataFiles { repository: self, backup, naming, wanted, files, indexes }
    }

    /// Checks that the location lists the wanted files, with their lengths. Returns their size.
    pub(crate) async fn check_lengths(
        &self,
        listing: &StoredBackups,
        manifest: &Manifest,
        wanted: Wanted<'_>,
    ) -> Result<u64> {
        let (folder, mut lengths, mut bytes) = (manifest.name.folder(), None, 0);
        let mut files = self.data_files(manifest, wanted);
        while let Some(NamedFile { name, file }) = files.next().await? {
            let listed = match (name.strip_prefix(&folder), &mut lengths) {
                (None, _) => listing.data_bytes(manifest.name, file.number),
                (Some(inner), Some(lengths)) => Lengths::of(lengths, inner),
                (Some(inner), none) => none.insert(self.lengths(&folder).await?).of(inner),
            };
            if listed != Some(file.bytes.into()) {
                let flaw = if listed.is_some() { Flaw::Length } else { Flaw::Missing };
                return Err(BackupError::File { name, flaw });
            }
            bytes += u64::from(file.bytes);
        }
        Ok(bytes)
    }

    async fn lengths(&self, folder: &str) -> Result<Lengths> {
        let mut all = Vec::new();
        self.files.visit(folder, &mut |file| all.push([hash(&file.name), file.bytes])).await?;
        all.sort_unstable();
        Ok(Lengths(all))
    }

    /// Writes a note, unless the location has it.
    pub(crate) async fn put_note(&self, missing: Option<String>) -> Result {
        let Some(name) = missing else { return Ok(()) };
        self.files.put(name, Bytes::new()).await
    }

    /// The bytes of a data file or an index, as they are stored.
    pub(crate) async fn read(&self, name: &str, file: &DataFile) -> Result<Bytes> {
        let stored = self.files.read(name, FILE_BYTES_MAX + OVERHEAD_BYTES_MAX).await?;
        let hashed = stored.clone();
        let flaw = if stored.len() != file.bytes as usize {
            Flaw::Length
        } else if compute(move || format::checksum(&hashed)).await != file.checksum {
            Flaw::Checksum
        } else {
            return Ok(stored);
        };
        Err(BackupError::File { name: name.into(), flaw })
    }

    pub(crate) async fn open(&self, NamedFile { name, file }: &NamedFile) -> Result<Blocks> {
        let rest = self.files.decrypt(name, self.read(name, file).await?).await?;
        Ok(Blocks { name: name.clone(), rest })
    }

    pub(crate) async fn verify(&self, file: &NamedFile) -> Result {
        let mut blocks = self.open(file).await?;
        while blocks.next().await?.is_some() {}
        Ok(())
    }

    /// Passes on the entries of descriptors.
    pub(crate) async fn read_catalog(
        &self,
        manifest: &Manifest,
        take: &mut (dyn FnMut(Entry) -> Result + Send),
    ) -> Result {
        let mut files = self.data_files(manifest, Wanted::Catalog);
        while let Some(file) = files.next().await? {
            let mut blocks = self.open(&file).await?;
            while let Some(entries) = blocks.next().await? {
                for entry in entries {
                    if entry.storage() != CATALOG {
                        return Ok(());
                    }
                    take(entry)?;
                }
            }
        }
        Ok(())
    }
}

impl fmt::Display for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address().fmt(f)
    }
}

impl Wanted<'_> {
    fn may_be_in(self, file: &DataFile) -> bool {
        match self {
            Self::All => true,
            Self::Catalog => file.storages.contains(&CATALOG),
            Self::Storages(storages) => storages.range(file.storages.clone()).next().is_some(),
        }
    }
}

impl DataFiles<'_> {
    pub(crate) async fn next(&mut self) -> Result<Option<NamedFile>> {
        let Self { wanted, backup, naming, .. } = *self;
        loop {
            if let Some(found) = self.files.find(|named| wanted.may_be_in(&named.file)) {
                return Ok(Some(found));
            }
            let Some(index) = self.indexes.find(|index| wanted.may_be_in(&index.file)) else {
                return Ok(None);
            };
            let name = backup.index_file(naming, index);
            let content = self.repository.read(&name, &index.file).await?;
            let listed =
                format::decode_index(&content).map_err(|flaw| BackupError::File { name, flaw })?;
            let named = listed
                .into_iter()
                .map(|own| NamedFile { name: backup.part_file(naming, &own), file: own.file });
            self.files = Vec::from_iter(named).into_iter();
        }
    }
}

fn hash(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(name.as_bytes());
    hasher.finish()
}

impl Lengths {
    fn of(&self, name: &str) -> Option<u64> {
        let place = self.0.binary_search_by_key(&hash(name), |[hash, _]| *hash).ok()?;
        Some(self.0[place][1])
    }
}

impl Blocks {
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Entry>>> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let mut rest = self.rest.clone();
        let (entries, rest) = compute(move || (format::decode_block(&mut rest), rest)).await;
        self.rest = rest;
        entries.map(Some).map_err(|flaw| BackupError::File { name: self.name.clone(), flaw })
    }
}
