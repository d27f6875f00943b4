//! Samples below format level 3, whose nodes serve no SQL until the level has risen.

use testkit::http_client::get;

use super::*;
use crate::readiness::Manager;
use crate::upgrade::until_risen;

const NODE_3_IS_DOWN: &str = "start or decommission node 3";

/// The node refuses SQL, and names this step wherever an operator looks.
pub(crate) async fn check_waits(node: &Node, step: &str) {
    node.until_page("/readyz", 503, step).await;
    node.until_logged(step).await;
    let error = Connection::open(&node.target()).await.err().expect("the node serves no SQL");
    assert!(error.sqlstate() == Some("57P03") && error.to_string().contains(step), "{error}");
    let doctor = node.run("doctor").await;
    assert!(doctor.status == Some(1) && doctor.stdout.contains(step), "{}", doctor.stdout);
    // Only a running SQL service counts statements.
    assert!(!get(&node.http, "/metrics").await.body.contains("quorate_sql_statements_total"));
}

#[tokio::test]
async fn nodes_that_0_5_held_at_level_2_rise_and_go_on() {
    let mut cluster = unpack_nodes(OF_0_5, "held");
    start_nodes(&mut cluster).await;
    assert!(cluster.log(0).contains("now requires format level 4"));
    for node in &cluster.nodes {
        until_risen(node).await;
    }
    ask(OF_0_5, "held-ask", &cluster.nodes[0]).await;
    let of_level_3 = "create table later as select int4range(id, id + 2) from notes where id = 2";
    rows(&mut open_shop(&cluster.nodes[1]).await, of_level_3).await;

    cluster.nodes.iter_mut().for_each(|node| node.kill());
    start_nodes(&mut cluster).await;
    assert_eq!(rows(&mut open_shop(&cluster.nodes[2]).await, "table later").await, ["[2,4)"]);
    crate::check::find_nothing(&cluster, 0).await;
    for node in &cluster.nodes {
        assert_eq!(node.metric("damaged").await + node.metric("recent_healings").await, 0);
    }
}

#[tokio::test]
async fn nodes_of_0_3_serve_after_the_decommission_of_a_lost_one() {
    let mut cluster = unpack_nodes(OF_0_3, "killed");
    (0..2).for_each(|index| cluster.start_node(index));
    check_waits(&cluster.nodes[0], NODE_3_IS_DOWN).await;
    let nodes = cluster.nodes[0].run("nodes --csv").await.stdout;
    assert!(nodes.lines().any(|it| it.starts_with("3,") && it.contains("unreachable")), "{nodes}");

    // Three replicas need three nodes.
    cluster.prepare_node(&[]);
    cluster.start_node(3);
    cluster.nodes[3].until_page("/readyz", 503, NODE_3_IS_DOWN).await;
    let ended = cluster.nodes[0].run("decommission 3").await;
    assert_eq!(ended.status, Some(0), "{}{}", ended.stdout, ended.stderr);
    cluster.until_ready().await;

    check_open_transaction_is_gone(&cluster.nodes[1]).await;
    check_answers(OF_0_3, &cluster.nodes[3]).await;
    check_user(&cluster.nodes[1]).await;
    check_slot(&cluster.nodes[0]).await;
    write(&cluster.nodes[0]).await;
    check_written(&cluster.nodes[3]).await;
    crate::check::find_nothing(&cluster, 0).await;
}

#[tokio::test]
async fn the_only_survivor_of_0_3_names_its_tables_and_serves_after_a_recovery() {
    let mut cluster = unpack_nodes(OF_0_3, "killed");
    cluster.start_node(0);
    let survivor = &cluster.nodes[0];
    survivor.until_page("/readyz", 503, NODE_3_IS_DOWN).await;
    let plan = survivor.run("recover 2 3").await;
    let endangered = plan.stdout.lines().find(|line| line.starts_with("May lose writes: "));
    assert!(endangered.is_some_and(|it| it.contains("orders")), "{}{}", plan.stdout, plan.stderr);
    let ended = survivor.run("recover 2 3 --accept-data-loss").await;
    assert_eq!(ended.status, Some(0), "{}{}", ended.stdout, ended.stderr);
    cluster.until_ready().await;
    check_answers(OF_0_3, survivor).await;
}

/// A rolling restart must not go on to the next node, and a timeout must not stop this one.
#[tokio::test]
async fn a_start_gets_more_time_while_the_level_waits_for_another_node() {
    let mut cluster = unpack_nodes(OF_0_4, "killed");
    cluster.start_node(0);
    let manager = Manager::restart(&mut cluster, 1);
    let mut notices = manager.until(NODE_3_IS_DOWN).await;
    // Other progress explains only a few extensions.
    for _ in 0..20 {
        notices += &manager.until("EXTEND_TIMEOUT_USEC").await;
    }
    assert!(!notices.contains("READY=1"), "{notices}");
    cluster.start_node(2);
    manager.until("READY=1").await;
    check_user(&cluster.nodes[1]).await;
}
