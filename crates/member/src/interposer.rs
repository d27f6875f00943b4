//! Lets `quorate dev` come between a member and its peers. `quorate server` installs nothing here, so
//! no flag, variable or request can make it drop or delay a message.

use std::sync::{Arc, OnceLock};

use quorate_api::machine::KvMachine;
use quorate_node::runtime::Handle;
use quorate_node::transport::{PeerTransport, Transport};
use quorate_replica::ReplicaConfig;

static INTERPOSER: OnceLock<Box<dyn Interposer>> = OnceLock::new();

/// Is called at each start of the member, also after a restart within the process.
pub trait Interposer: Send + Sync {
    /// Changes the policies of the replica.
    fn configure(&self, config: ReplicaConfig) -> ReplicaConfig;

    /// Wraps the connections to peers. Runs within the runtime of the consensus thread.
    fn connect(&self, peers: PeerTransport, handle: &Handle<KvMachine>) -> Arc<dyn Transport>;
}

/// Sets the interposer of this process. Only the first call has an effect.
pub fn install(interposer: impl Interposer + 'static) {
    INTERPOSER.get_or_init(|| Box::new(interposer));
}

pub(super) fn configure(config: ReplicaConfig) -> ReplicaConfig {
    match INTERPOSER.get() {
        Some(interposer) => interposer.configure(config),
        None => config,
    }
}

pub(super) fn connect(peers: PeerTransport, handle: &Handle<KvMachine>) -> Arc<dyn Transport> {
    match INTERPOSER.get() {
        Some(interposer) => interposer.connect(peers, handle),
        None => Arc::new(peers),
    }
}
