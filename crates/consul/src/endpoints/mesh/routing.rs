//! A server's decoded copy of the entries that say where calls go. All queries for chains share it.

use std::sync::{Arc, Mutex};

use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::work::{Steps, Workers};
use quorate_consul_mesh::{Kind, Routing};
use quorate_registry::{Document, Registry, Stored};
use tokio::sync::OnceCell;

use crate::consul::lock;

#[derive(Default)]
pub(crate) struct RoutingCache(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    /// Of the collections at the last look.
    index: u64,
    version: Arc<Version>,
}

/// The entries at one moment.
#[derive(Default)]
pub(crate) struct Version {
    documents: Vec<(Kind, Stored<Document>)>,
    decoded: OnceCell<Arc<Routing>>,
}

impl RoutingCache {
    /// Runs within a read of the registry.
    pub(crate) fn current(&self, registry: &Registry) -> Arc<Version> {
        let index = super::scopes().iter().map(|scope| registry.index_of(scope)).max().unwrap_or(0);
        let mut cached = lock(&self.0);
        if std::mem::replace(&mut cached.index, index) != index {
            let documents = Routing::documents(registry);
            // Most changes concern only intentions.
            if documents != cached.version.documents {
                cached.version = Arc::new(Version { documents, decoded: OnceCell::new() });
            }
        }
        Arc::clone(&cached.version)
    }
}

impl Version {
    pub(crate) async fn decode(
        self: Arc<Self>,
        workers: &Workers,
    ) -> Result<Arc<Routing>, Refusal> {
        let own = Arc::clone(&self);
        let decode =
            || workers.run(Steps::Long, move |_| Ok(Arc::new(Routing::decode(&own.documents))));
        self.decoded.get_or_try_init(decode).await.cloned()
    }
}
