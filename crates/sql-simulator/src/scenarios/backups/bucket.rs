//! A location in memory. It counts requests, and panics if a name is written twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use quorate_range_cluster::Runtime;
use quorate_range_txn::Task;
use quorate_sql_backup::{
    BackupError, Files, Flaw, Host, ListedFile, Request, TargetAddress, Usage,
};

const REQUEST_MS: u64 = 20;
/// As in S3.
const PAGE_NAMES: usize = 1000;
/// The writer of the files that another cluster has put there.
pub(super) const OTHER_CLUSTER: u32 = 0;
/// No plain file begins with this.
const ENCRYPTED: &[u8] = &[u8::MAX; 4];

#[derive(Clone, Default)]
pub(super) struct Bucket(Arc<Mutex<Content>>);

#[derive(Default)]
pub(super) struct Content {
    pub(super) files: BTreeMap<String, Bytes>,
    /// Folders with this many further files, which take no memory.
    pub(super) ballast: BTreeMap<String, usize>,
    /// Every name that was ever written, with its node.
    pub(super) writers: BTreeMap<String, u32>,
    pub(super) reads: Vec<String>,
    /// The node of each read of a data file.
    pub(super) data_readers: Vec<u32>,
    pub(super) requests: usize,
    pub(super) refuses_deletions: bool,
    /// Stands for the random key that encryption draws. It makes equal rows yield other bytes.
    pub(super) file_key: Option<u8>,
    pub(super) faults: BTreeMap<u32, Fault>,
    /// The nodes that a [`Fault::Stalls`] has stopped.
    pub(super) stalled: BTreeSet<u32>,
    /// The same for [`Fault::Hangs`].
    pub(super) hung: BTreeSet<u32>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Fault {
    /// The node has an empty directory with the same path.
    SeesNothing,
    NoCredentials,
    ReadOnly,
    /// Its data files go elsewhere.
    LosesData,
    /// Its write of a name with this ending lands only after the fault.
    Stalls(&'static str),
    /// Its reads of data files hang without a sign, like those of a lost mount.
    Hangs,
}

#[derive(Clone)]
pub(super) struct Mount {
    pub(super) bucket: Bucket,
    pub(super) node: u32,
    pub(super) runtime: Arc<dyn Runtime>,
}

struct Opened {
    mount: Mount,
    address: TargetAddress,
}

impl Bucket {
    pub(super) fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap()
    }

    /// The writers of all names with this ending.
    pub(super) fn writers(&self, ending: &str) -> Vec<u32> {
        let content = self.content();
        let written = content.writers.iter().filter(|(name, _)| name.ends_with(ending));
        written.map(|(_, node)| *node).collect()
    }
}

fn denied() -> BackupError {
    BackupError::Target { location: "/b".into(), cause: "denied".into() }
}

impl Mount {
    fn fault(&self) -> Option<Fault> {
        self.bucket.content().faults.get(&self.node).copied()
    }

    async fn request(&self) -> MutexGuard<'_, Content> {
        self.runtime.sleep(REQUEST_MS).await;
        let mut content = self.bucket.content();
        content.requests += 1;
        content
    }
}

impl Host for Mount {
    fn spawn(&self, task: Task<()>) {
        self.runtime.spawn(task);
    }

    fn random(&self) -> u64 {
        self.runtime.unix_ms()
    }

    fn open(&self, address: &TargetAddress, _: Usage) -> Result<Arc<dyn Files>, BackupError> {
        if self.fault() == Some(Fault::NoCredentials) {
            return Err(denied());
        }
        Ok(Arc::new(Opened { mount: self.clone(), address: address.clone() }))
    }
}

impl Opened {
    /// Private files sort after all others, in a folder that is no backup's.
    fn path(&self, name: &str) -> String {
        match self.mount.fault() {
            Some(Fault::SeesNothing) => format!("~{}/{name}", self.mount.node),
            Some(Fault::LosesData) if name.ends_with(".data") => format!("~/{name}"),
            _ => name.into(),
        }
    }
}

impl Files for Opened {
    fn address(&self) -> &TargetAddress {
        &self.address
    }

    fn visit<'a>(
        &'a self,
        folder: &'a str,
        take: &'a mut (dyn FnMut(ListedFile) + Send),
    ) -> Request<'a> {
        Box::pin(async move {
            let (folder, mut names) = (self.path(folder), BTreeMap::new());
            let mut content = self.mount.request().await;
            let files = content.files.iter().map(|(name, file)| (name, file.len() as u64));
            for (name, bytes) in files.chain(content.ballast.keys().map(|name| (name, 0))) {
                let first =
                    name.strip_prefix(&folder).and_then(|it| it.split_inclusive('/').next());
                names.extend(first.map(|first| (first.to_owned(), bytes)));
            }
            let ballast = content.ballast.get(&folder).copied().unwrap_or(0);
            content.requests += (names.len() + ballast) / PAGE_NAMES;
            for (name, bytes) in names.into_iter().chain((0..ballast).map(|n| (format!("#{n}"), 1)))
            {
                take(ListedFile { name, bytes });
            }
            Ok(())
        })
    }

    fn put(&self, name: String, file: Bytes) -> Request<'_> {
        Box::pin(async move {
            let (mount, name) = (&self.mount, self.path(&name));
            while matches!(mount.fault(), Some(Fault::Stalls(ending)) if name.ends_with(ending)) {
                mount.request().await.stalled.insert(mount.node);
            }
            if mount.fault() == Some(Fault::ReadOnly) {
                return Err(denied());
            }
            let earlier = mount.request().await.writers.insert(name.clone(), mount.node);
            let replaced = mount.bucket.content().files.insert(name.clone(), file.clone());
            // Two clusters may choose one name, but only for the same bytes.
            if earlier != Some(OTHER_CLUSTER) || replaced != Some(file) {
                assert_eq!(earlier, None, "{name} is written twice");
            }
            // The node reads it back, and may die meanwhile.
            drop(mount.request().await);
            Ok(())
        })
    }

    fn read<'a>(&'a self, name: &'a str, _: usize) -> Request<'a, Bytes> {
        Box::pin(async move {
            let name = self.path(name);
            let (mount, is_data) = (&self.mount, name.ends_with(".data"));
            while is_data && mount.fault() == Some(Fault::Hangs) {
                mount.request().await.hung.insert(mount.node);
            }
            let mut content = mount.request().await;
            content.reads.push(name.clone());
            if is_data && content.files.contains_key(&name) {
                content.data_readers.push(mount.node);
            }
            content.files.get(&name).cloned().ok_or(BackupError::File { name, flaw: Flaw::Missing })
        })
    }

    fn delete(&self, name: String) -> Request<'_> {
        Box::pin(async move {
            let name = self.path(&name);
            let mut content = self.mount.request().await;
            if content.refuses_deletions {
                return Err(BackupError::Refused { name, cause: "locked".into() });
            }
            if let Some((folder, _)) = name.split_once('#') {
                *content.ballast.get_mut(folder).unwrap() -= 1;
                content.ballast.retain(|_, count| *count > 0);
            }
            content.files.remove(&name);
            Ok(())
        })
    }

    fn encrypt(&self, content: Bytes) -> Request<'_, Bytes> {
        let header = self.mount.bucket.content().file_key.map(|key| [ENCRYPTED, &[key]].concat());
        let stored = [&header.unwrap_or_default()[..], &content].concat();
        Box::pin(async { Ok(stored.into()) })
    }

    fn decrypt<'a>(&'a self, _: &'a str, stored: Bytes) -> Request<'a, Bytes> {
        let header_bytes = if stored.starts_with(ENCRYPTED) { ENCRYPTED.len() + 1 } else { 0 };
        Box::pin(async move { Ok(stored.slice(header_bytes..)) })
    }

    fn is_retrying(&self) -> bool {
        self.mount.bucket.content().stalled.contains(&self.mount.node)
    }
}
