use quorate_raft_node::{MapCommand, MapOutcome, Operation, RaftNode, RaftNodeConfig};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // A cluster of one node. In a larger one, each node runs in its own process and serves `routes()`.
    let config =
        RaftNodeConfig { ports: vec![5000], node: 0, heartbeat_ms: 10, election_timeout_ms: 100 };
    let node = RaftNode::start_in_memory(&config)?;
    let _service = node.routes();

    let mut status = node.running().handle().status_changes();
    status.wait_for(|status| status.role.leader.is_some()).await?;
    let put = MapCommand { operation: Operation::Put, key: "x".to_owned(), value: 3 };
    let outcome = node.running().handle().propose(put.encode()).await?;
    assert_eq!(outcome, MapOutcome::Done);
    node.stop();
    Ok(())
}
