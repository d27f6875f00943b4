//! Runs the commands of the manual's way back.

use std::process::Command;

use sql_tests::cluster::rows;
use sql_tests::programs::output;

use super::{Move, SMALL, shop_url};

const PAGE: &str = include_str!("../../../../docs/sql/way-back.md");
const ORDERS: &str = r#"
    CREATE TABLE "Order's" (id serial PRIMARY KEY, twice int GENERATED ALWAYS AS (2 * id) STORED);
    CREATE SEQUENCE restarted;
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO log VALUES (NEW.id); RETURN NEW; END';
    CREATE TRIGGER note AFTER INSERT ON "Order's" FOR EACH ROW EXECUTE FUNCTION note()"#;
const ORDER: &str = r#"INSERT INTO "Order's" DEFAULT VALUES"#;

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn postgresql_gets_each_write_after_the_switch_once() {
    let shop = Move::prepare(&format!("{SMALL}; {ORDERS}")).await;
    let _follower = shop.following().await;
    rows(&mut shop.source().await, ORDER).await;
    shop.expect(&["--switch", "--way-back", "--watch=0"], 0, "CREATE SUBSCRIPTION").await;
    let changes = "UPDATE log SET n = -n; TRUNCATE t; SELECT setval('restarted', 50, false)";
    rows(&mut shop.target().await, &format!("{ORDER}; {changes}")).await;

    let (returning, _) = PAGE.split_once("## Stay with Quorate").unwrap();
    let blocks = returning.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    let script = Vec::from_iter(blocks.flat_map(str::lines).map(str::trim_start)).join("\n");
    let mut shell = Command::new("bash");
    shell.args(["-eo", "pipefail", "-c", &script]);
    shell.env("FROM", &shop.source_url).env("TO", shop_url(shop.cluster.nodes[0].port));
    output(shell).await;

    shop.assert_equal().await;
    rows(&mut shop.source().await, ORDER).await;
    let target = &mut shop.target().await;
    assert!(target.query(ORDER).await.is_err());
    assert_eq!(rows(target, "SELECT count(*) FROM pg_replication_slots").await, ["0"]);
}
