//! Consul's port keeps its connections after an early answer.

use super::{Agents, DENY};
use crate::early_answers::check_early_answer;

#[tokio::test]
async fn a_connection_outlasts_a_refusal() {
    let agents = Agents::start(1, &[], DENY).await;
    check_early_answer(&agents.clients[0].address, "PUT /v1/acl/token", 403).await;
}
