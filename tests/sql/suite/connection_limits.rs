//! Limits that count the sessions of several nodes.

use futures_util::future::join_all;
use sql_tests::cluster::rows;
use testkit::process::until;

use crate::access::open;
use crate::{code, start};

#[tokio::test]
async fn limits_count_the_sessions_of_live_nodes() {
    let mut cluster = start(3, &[]).await;
    let admin = &mut cluster.connect(0).await;
    rows(admin, "CREATE USER app PASSWORD 'x'; CREATE USER solo PASSWORD 'x' CONNECTION LIMIT 1")
        .await;
    rows(admin, "CREATE DATABASE shop CONNECTION LIMIT 4").await;
    let burst = join_all((0..9).map(|turn| open(&cluster, turn % 3, "app:x", "dbname=shop"))).await;
    assert_eq!(burst.iter().flatten().count(), 4);

    // As released, a role's limit counts on each node.
    let _first = open(&cluster, 2, "solo:x", "").await.unwrap();
    assert_eq!(code(open(&cluster, 2, "solo:x", "").await), "53300");
    assert_eq!(code(open(&cluster, 1, "solo:x", "").await), "ok");
    rows(admin, "ALTER SYSTEM SET quorate.role_limit_scope = cluster").await;
    assert_eq!(code(open(&cluster, 0, "solo:x", "").await), "53300");

    rows(admin, "ALTER SYSTEM SET quorate.connection_limit = 6").await;
    assert_eq!(code(open(&cluster, 1, "app:x", "").await), "53300");
    assert_eq!(code(open(&cluster, 1, "postgres", "dbname=shop").await), "ok");

    cluster.nodes[2].kill();
    until("the dead node's place", async || open(&cluster, 0, "solo:x", "").await.is_ok()).await;
}
