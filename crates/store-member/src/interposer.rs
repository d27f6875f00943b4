//! Lets `quorate dev` come between a member and its peers. `quorate server` has no interposer, so
//! no flag, variable or request can make it drop or delay a message.

use std::fmt::Debug;
use std::sync::Arc;

use quorate_net::transport::{PeerTransport, Transport};
use quorate_raft_runtime::Handle;
use quorate_replica::ReplicaConfig;
use quorate_store_service::machine::KvMachine;

/// Is called at each start of the member, also after a restart within the process.
pub trait Interposer: Debug + Send + Sync {
    /// Changes the policies of the replica.
    fn configure(&self, config: ReplicaConfig) -> ReplicaConfig;

    /// Wraps the connections to peers. Runs within the runtime of the consensus thread.
    fn connect(&self, peers: PeerTransport, handle: &Handle<KvMachine>) -> Arc<dyn Transport>;
}
