//! Starts SQL on each simulated process.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_range_cluster::Runtime;
use quorate_range_placement::NodeNumber;
use quorate_range_simulator::{Cluster, Rng, Violation};
use quorate_sql::{Limits, Platform, Service, TemporaryFile};
use quorate_sql_types::Result;

const LIMITS: Limits = Limits { work_bytes: 64 << 20, cache_bytes: 1 << 20, connections_max: 100 };

pub(crate) type Checked<T = ()> = Result<T, Violation>;

/// The service of each node's latest process.
pub struct Services(Rc<RefCell<BTreeMap<NodeNumber, Arc<Service>>>>);

impl Services {
    /// Starts SQL on all nodes, and again after each restart. Call it before any time passes.
    pub fn start(cluster: &mut Cluster<'_>) -> Checked<Self> {
        let services = Self(Rc::default());
        let latest = Rc::clone(&services.0);
        cluster.on_start(move |node| {
            let rng = Mutex::new(Rng::new(node.process().boot));
            let platform = Arc::new(Simulated { runtime: node.runtime().clone(), rng });
            latest
                .borrow_mut()
                .insert(node.process().node, Service::start(node.clone(), platform, LIMITS));
        });
        cluster.run_for(0).map(|()| services)
    }

    /// The service of a node.
    pub fn on(&self, node: NodeNumber) -> Arc<Service> {
        self.0.borrow()[&node].clone()
    }
}

struct Simulated {
    runtime: Arc<dyn Runtime>,
    rng: Mutex<Rng>,
}

impl Platform for Simulated {
    fn clock(&self) -> Duration {
        Duration::from_millis(self.runtime.now_ms())
    }

    fn unix_micros(&self) -> i64 {
        self.runtime.unix_ms().cast_signed() * 1000
    }

    fn random(&self) -> u64 {
        self.rng.lock().expect("no holder panics").number()
    }

    fn temporary_file(&self) -> Result<Box<dyn TemporaryFile>> {
        Ok(Box::new(MemoryFile(Vec::new())))
    }
}

struct MemoryFile(Vec<u8>);

impl TemporaryFile for MemoryFile {
    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn read_at(&mut self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        buffer.copy_from_slice(&self.0[offset as usize..][..buffer.len()]);
        Ok(())
    }
}
