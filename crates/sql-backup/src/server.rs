//! Gives backups the threads, directories and buckets of a real process.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_archive::Entry;
use quorate_range_txn::Task;
use quorate_sql_store::{BackupSettings, Store};

use crate::error::Result;
use crate::repository::{Files, Request};
use crate::site::{Host, Usage};
use crate::{Target, TargetAddress};

pub(crate) struct Server {
    pub(crate) store: Store,
    pub(crate) runtime: tokio::runtime::Handle,
    /// The secret keys for restores.
    pub(crate) key_file: Option<PathBuf>,
}

impl Host for Server {
    fn spawn(&self, task: Task<()>) {
        self.runtime.spawn(task);
    }

    /// A generator within the process would be cloned too, while the kernel's can notice a clone.
    fn random(&self) -> u64 {
        let drawn = ring::rand::generate(&ring::rand::SystemRandom::new());
        u64::from_le_bytes(drawn.expect("the kernel has random numbers").expose())
    }

    fn open(&self, address: &TargetAddress, usage: Usage) -> Result<Arc<dyn Files>> {
        let patience = match usage {
            Usage::View => Duration::ZERO,
            _ => Duration::from_secs(BackupSettings::of(&self.store.catalog()).retry_s),
        };
        let target = Target::at(address.clone(), self.key_file.clone())?.with_patience(patience);
        if usage == Usage::Continued {
            target.trust_address();
        }
        Ok(Arc::new(target))
    }
}

impl Files for Target {
    fn address(&self) -> &TargetAddress {
        self.address()
    }

    fn visit<'a>(
        &'a self,
        folder: &'a str,
        take: &'a mut (dyn FnMut(Entry) + Send),
    ) -> Request<'a> {
        Box::pin(self.visit(folder, take))
    }

    fn put(&self, name: String, content: Bytes) -> Request<'_> {
        Box::pin(self.put(name, content))
    }

    fn read<'a>(&'a self, name: &'a str, bytes_max: usize) -> Request<'a, Bytes> {
        Box::pin(self.read(name, bytes_max))
    }

    fn delete(&self, name: String) -> Request<'_> {
        Box::pin(self.delete(name))
    }

    fn encrypt(&self, content: Bytes) -> Request<'_, Bytes> {
        Box::pin(self.encrypt(content))
    }

    fn decrypt<'a>(&'a self, name: &'a str, stored: Bytes) -> Request<'a, Bytes> {
        Box::pin(self.decrypt(name, stored))
    }

    fn is_retrying(&self) -> bool {
        self.is_retrying()
    }
}
