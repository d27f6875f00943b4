//! New objects, indexes and rights do not restart a move.

use sql_tests::cluster::rows;

use super::{Move, SHOP, SMALL};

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

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn small_changes_of_comments_indexes_and_limits_arrive() {
    let shop = Move::prepare(&format!("{SMALL}; CREATE UNIQUE INDEX once ON log (n)")).await;
    drop(shop.following().await);
    let source = &mut shop.source().await;
    rows(source, "COMMENT ON TABLE t IS '@omit'").await;
    shop.expect(&["--compare"], 0, "rows are equal").await;
    assert_eq!(
        rows(&mut shop.target().await, "SELECT obj_description('t'::regclass)").await,
        ["@omit"]
    );
    rows(source, "DROP INDEX once; CREATE UNIQUE INDEX once ON log (n) NULLS NOT DISTINCT").await;
    shop.expect(&["--compare"], 0, "Following changes of the schema").await;
    rows(source, "ALTER DATABASE shop CONNECTION LIMIT 70").await;
    shop.switch().await;
    let limit = "SELECT datconnlimit FROM pg_database WHERE datname = 'shop'";
    assert_eq!(rows(&mut shop.target().await, limit).await, ["70"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn removed_comments_go_and_that_of_a_rebuilt_index_stays() {
    let schema = "COMMENT ON TABLE t IS 'a'; COMMENT ON COLUMN t.n IS 'b'; \
        COMMENT ON COLUMN log.n IS 'c'; COMMENT ON DATABASE shop IS 'd'; \
        CREATE INDEX by_n ON t (n); COMMENT ON INDEX by_n IS 'kept'";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    drop(shop.following().await);
    let migration = "COMMENT ON TABLE t IS NULL; COMMENT ON COLUMN t.n IS NULL; DROP TABLE log; \
        COMMENT ON DATABASE shop IS NULL; \
        DROP INDEX by_n; CREATE INDEX by_n ON t (n DESC); COMMENT ON INDEX by_n IS 'kept'";
    rows(&mut shop.source().await, migration).await;
    shop.switch().await;
    let comments = "SELECT concat(obj_description('t'::regclass), col_description('t'::regclass, 2), \
        obj_description('by_n'::regclass), shobj_description(oid, 'pg_database')) \
        FROM pg_database WHERE datname = 'shop'";
    assert_eq!(rows(&mut shop.target().await, comments).await, ["kept"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_trigger_of_an_interrupted_amendment_does_not_fire() {
    let shop = Move::prepare(SMALL).await;
    drop(shop.following().await);
    let migration = "CREATE TABLE orders (id int PRIMARY KEY); \
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql \
          AS 'BEGIN INSERT INTO public.log VALUES (NEW.id); RETURN NEW; END'; \
        CREATE TRIGGER note AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION note(); \
        ALTER TABLE orders ENABLE ALWAYS TRIGGER note; \
        CREATE EVENT TRIGGER refused ON sql_drop EXECUTE FUNCTION nothing()";
    let nothing = "CREATE FUNCTION nothing() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END'";
    rows(&mut shop.source().await, &format!("{nothing}; {migration}")).await;
    let skip = "--skip=FUNCTION public.nothing()";
    shop.expect(&["--compare", skip], 1, "--skip 'EVENT TRIGGER refused'").await;
    rows(&mut shop.source().await, "INSERT INTO orders VALUES (1)").await;
    shop.expect(&["--compare", "--skip=EVENT TRIGGER refused"], 0, "rows are equal").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn publications_and_event_triggers_are_not_passed_over() {
    let schema = "CREATE TABLE days (id int PRIMARY KEY) PARTITION BY LIST (id); \
        CREATE TABLE monday PARTITION OF days DEFAULT; CREATE PUBLICATION events FOR TABLE monday; \
        CREATE FUNCTION nothing() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END'";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    shop.spawn(&["--follow", "--skip=FUNCTION public.nothing()"]).until("Following").await;
    let source = &mut shop.source().await;
    rows(source, "CREATE EVENT TRIGGER audit ON sql_drop EXECUTE FUNCTION nothing()").await;
    shop.expect(&["--compare"], 1, "--skip 'EVENT TRIGGER audit'").await;

    rows(source, "ALTER PUBLICATION events ADD TABLE t; ALTER TABLE days DETACH PARTITION monday")
        .await;
    shop.expect(&["--compare", "--skip=EVENT TRIGGER audit"], 0, "rows are equal").await;
    let members = "SELECT tablename FROM pg_publication_tables ORDER BY 1";
    assert_eq!(rows(&mut shop.target().await, members).await, ["monday", "t"]);
    rows(source, "ALTER PUBLICATION events DROP TABLE t").await;
    shop.expect(&["--switch"], 1, "the publishing of public.t was dropped").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_publication_gains_a_schema_but_cannot_lose_one() {
    // The second extension adds operators to those of the first.
    let schema = "CREATE EXTENSION citext; CREATE PUBLICATION events FOR TABLES IN SCHEMA public";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    drop(shop.following().await);
    let source = &mut shop.source().await;
    let migration = "CREATE EXTENSION ltree; CREATE SCHEMA s; \
        CREATE TABLE s.t (id int PRIMARY KEY); ALTER PUBLICATION events ADD TABLES IN SCHEMA s";
    rows(source, migration).await;
    shop.expect(&["--compare"], 0, "rows are equal").await;
    let members = "SELECT tablename FROM pg_publication_tables WHERE schemaname = 's'";
    assert_eq!(rows(&mut shop.target().await, members).await, ["t"]);
    rows(source, "ALTER PUBLICATION events DROP TABLES IN SCHEMA public").await;
    shop.expect(&["--switch"], 1, "the schema public in events was dropped").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn an_amendment_that_cannot_begin_is_not_repeated() {
    let shop = Move::prepare(SMALL).await;
    drop(shop.following().await);
    rows(&mut shop.source().await, "CREATE INDEX ON t (n)").await;
    let output = shop.fails_with(&["--compare", "--pg-dump=/missing"], &["cannot run"]).await;
    assert_eq!(output.matches("Trying again").count(), 1, "{output}");
}
