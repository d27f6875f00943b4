use std::sync::Arc;

use quorate_api::etcd::{ClusterInfo, Health, routes};
use quorate_api::lease::Lessor;
use quorate_api::machine::KvMachine;
use quorate_store_group::runtime::Handle;
use tonic::transport::{Error, Server};

/// Serves gRPC clients of this member.
async fn serve(
    handle: Handle<KvMachine>,
    lessor: Arc<Lessor>,
    info: Arc<ClusterInfo>,
) -> Result<(), Error> {
    let health = Health::not_serving().await;
    let address = ([127, 0, 0, 1], 2379).into();
    Server::builder().add_routes(routes(handle, lessor, info, &health)).serve(address).await
}

fn main() {}
