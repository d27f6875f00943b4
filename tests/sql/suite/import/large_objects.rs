//! Large objects, which no slot sends.

use sql_tests::cluster::rows;

use super::{Move, SMALL};

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn large_objects_arrive_with_their_latest_changes() {
    let objects = "CREATE ROLE keeper; CREATE ROLE guest; \
        SELECT lo_from_bytea(n::oid, repeat(md5(n::text), n % 200)::bytea) \
          FROM generate_series(1000, 1100) n; \
        SELECT lo_put(1000, 70000, 'after a hole'), lo_truncate(lo_open(1001, 131072), 8192); \
        ALTER LARGE OBJECT 1002 OWNER TO keeper; COMMENT ON LARGE OBJECT 1002 IS 'it''s; mine'; \
        GRANT SELECT ON LARGE OBJECT 1002 TO guest WITH GRANT OPTION; \
        SET ROLE guest; GRANT SELECT ON LARGE OBJECT 1002 TO PUBLIC; RESET ROLE";
    let shop = Move::prepare(&format!("{SMALL}; {objects}")).await;
    shop.expect(&["--check"], 0, "has large objects").await;
    let _follower = shop.following().await;
    let changes = "SELECT lo_put(1003, 1, 'new'), lo_unlink(1004), lo_from_bytea(4000000000, 'x'); \
        REVOKE UPDATE ON LARGE OBJECT 1005 FROM CURRENT_USER";
    rows(&mut shop.source().await, changes).await;
    shop.switch().await;
    let all = "SELECT oid, lomowner::regrole, lomacl, obj_description(oid, 'pg_largeobject'), \
        md5(lo_get(oid)) FROM pg_largeobject_metadata ORDER BY 1";
    assert_eq!(
        rows(&mut shop.target().await, all).await,
        rows(&mut shop.source().await, all).await
    );
}
