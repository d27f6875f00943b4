//! New objects, indexes and rights do not restart a move.

use sql_tests::cluster::rows;

use super::{Move, SHOP};

/// Each right with its grantor, also where it is a default.
const RIGHTS: &str = "SELECT name, grantor::regrole, grantee::regrole, privilege_type, is_grantable \
    FROM (SELECT oid::regclass::text, coalesce(relacl, acldefault('r', relowner)) FROM pg_class \
        WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p', 'v') \
      UNION ALL SELECT attname::text, attacl FROM pg_attribute WHERE attrelid = 'accounts'::regclass \
      UNION ALL SELECT 'audit()', coalesce(proacl, acldefault('f', proowner)) FROM pg_proc \
        WHERE proname = 'audit' \
      UNION ALL SELECT 'defaults', defaclacl FROM pg_default_acl) objects (name, acl), aclexplode(acl)";
const BEFORE: &str = "GRANT SELECT (seat), UPDATE ON accounts TO app WITH GRANT OPTION; \
    SET ROLE app; GRANT SELECT (seat) ON accounts TO clerk; RESET ROLE; \
    REVOKE EXECUTE ON FUNCTION audit FROM PUBLIC; GRANT SELECT ON log TO app; \
    ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO readers; \
    CREATE UNIQUE INDEX one_name ON places (name)";

impl Move {
    async fn assert_same_rights(&self) {
        let mut theirs = rows(&mut self.source().await, RIGHTS).await;
        let mut ours = rows(&mut self.target().await, RIGHTS).await;
        theirs.sort();
        ours.sort();
        assert_eq!(ours, theirs);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_follower_takes_on_partitions_indexes_and_grants() {
    let shop = Move::prepare(&format!("{SHOP}; {BEFORE}")).await;
    let (follower, source) = (shop.following().await, &mut shop.source().await);
    let migration = "CREATE TABLE next PARTITION OF visits FOR VALUES FROM (20) TO (30); \
        INSERT INTO visits VALUES (21, 'new'); REVOKE ALL ON next FROM readers; \
        CREATE TABLE loose (LIKE visits INCLUDING ALL); CREATE TABLE notes (n serial, line text); \
        INSERT INTO notes (line) VALUES ('a'); CREATE ROLE newcomer; GRANT INSERT ON notes TO newcomer; \
        UPDATE accounts SET balance = id; CREATE UNIQUE INDEX ON accounts (balance); \
        CREATE INDEX ON visits (page, id); REVOKE SELECT ON accounts FROM readers; \
        REVOKE ALL ON log FROM app; GRANT EXECUTE ON FUNCTION audit TO PUBLIC";
    rows(source, migration).await;
    shop.until_copied("SELECT page FROM visits WHERE id = 21", "new").await;
    shop.until_copied("SELECT is_amending FROM quorate_import.state", "f").await;
    shop.assert_same_rights().await;

    // The copy's index refuses this row, until the follower has dropped it.
    rows(source, "DROP INDEX one_name; INSERT INTO places VALUES (3, 'a')").await;
    shop.until_copied("SELECT count(*) FROM places", "3").await;
    drop(follower);

    let migration = "DROP INDEX visits_page_id_idx; UPDATE notes SET line = 'b'; \
        ALTER TABLE visits ATTACH PARTITION loose FOR VALUES FROM (30) TO (40); \
        INSERT INTO visits VALUES (31, 'attached'); REVOKE SELECT (seat) ON accounts FROM app CASCADE; \
        ALTER DEFAULT PRIVILEGES REVOKE SELECT ON TABLES FROM readers; \
        REVOKE TEMPORARY ON DATABASE shop FROM PUBLIC; \
        REFRESH MATERIALIZED VIEW total; REFRESH MATERIALIZED VIEW half";
    rows(source, migration).await;
    shop.switch().await;
    shop.assert_same_rights().await;
    let rights = "SELECT has_database_privilege('app', 'shop', 'TEMPORARY'), \
        has_database_privilege('app', 'shop', 'CONNECT')";
    assert_eq!(rows(&mut shop.target().await, rights).await, ["f|t"]);
}
