//! SQL follows the cluster's format level.

use quorate_range_cluster::Config;
use quorate_range_placement::{FormatLevel, NodeNumber};
use quorate_sql_schema::oids;
use quorate_sql_store::{Isolation, transfer};
use quorate_sql_types::{Result, SqlState};

use super::scene::{Scene, play};

/// Checks the format of all descriptors, and then asks for level 2.
fn use_level(scene: &mut Scene<'_>, level: FormatLevel) -> Result<()> {
    scene.query('a', "CREATE TABLE t (id serial PRIMARY KEY); ANALYZE t");
    scene.query('b', "INSERT INTO t DEFAULT VALUES");
    let store = scene.services.on(NodeNumber(1)).store().clone();
    scene.call(async move {
        let rows = store
            .node()
            .transactions()
            .scan(transfer::objects_span(), Default::default())
            .await
            .unwrap();
        assert!(!rows.is_empty() && rows.iter().all(|row| row.value[0] == level.number()));
        let mut transaction = store.begin(Isolation::ReadCommitted, oids::FIRST_ROLE);
        transaction.require_level(FormatLevel::TWO, "CREATE NOVELTY").await
    })
}

pub(super) fn old_program(config: &mut Config) {
    config.release.known = FormatLevel::ONE;
    config.release.offered = FormatLevel::ONE;
    config.release.required = FormatLevel::ONE;
}

#[test]
fn level_1_keeps_its_descriptors_and_names_the_nodes_to_upgrade() {
    play(old_program, |scene| {
        let error = use_level(scene, FormatLevel::ONE).unwrap_err();
        assert_eq!(error.code, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE);
        assert!(error.message.starts_with("CREATE NOVELTY is not available yet"));
        for node in 1..=3 {
            assert!(error.message.contains(&format!("upgrade node {node} ")), "{error}");
        }
    });
}

#[test]
fn a_new_cluster_has_tagged_descriptors_and_refuses_nothing() {
    play(|_| {}, |scene| use_level(scene, FormatLevel::LATEST).unwrap());
}

#[test]
fn level_2_has_no_large_objects_and_no_bound_of_open_transactions() {
    let held = |config: &mut Config| config.release.offered = FormatLevel::TWO;
    play(held, |scene| {
        scene.query('a', "TABLE pg_largeobject_metadata; SELECT pg_current_xact_id()");
        for statement in [
            "SELECT lo_create(0)",
            "ALTER DEFAULT PRIVILEGES GRANT SELECT ON LARGE OBJECTS TO PUBLIC",
            "CREATE VIEW v AS SELECT lo_get(1)",
            "SELECT pg_current_snapshot()",
            "CREATE TABLE t (seen pg_snapshot)",
        ] {
            let error = scene.error('a', statement);
            assert_eq!(error.code, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "{statement}");
        }
    });
}

#[test]
fn level_1_runs_new_functions_but_stores_none() {
    play(old_program, |scene| {
        scene
            .query('a', "CREATE TABLE t (x float8 CHECK (sinh(x) > 0)); CREATE EXTENSION pgcrypto");
        scene.query('a', "SELECT asinh(1), unaccent('é')");
        for statement in [
            "CREATE VIEW v AS SELECT asinh(x) FROM t",
            "CREATE VIEW v AS SELECT rank(1) WITHIN GROUP (ORDER BY x) FROM t",
            "CREATE INDEX ON t (asinh(x))",
            "ALTER TABLE t ADD CHECK (asinh(x) > 0)",
            "ALTER TABLE t ADD salt text DEFAULT gen_salt('bf')",
            "CREATE EXTENSION unaccent",
            "ALTER TABLE t ADD flags bit(3)",
            "ALTER TABLE t ADD CHECK (B'1'::int = x)",
            "ALTER TABLE t ADD CHECK (x > 0) NOT ENFORCED",
            "ALTER TABLE t SET (toast.autovacuum_enabled = off)",
            "CREATE STATISTICS ON (x + 1) FROM t",
            "GRANT SELECT ON t TO pg_checkpoint",
        ] {
            let error = scene.error('a', statement);
            assert_eq!(error.code, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "{statement}");
        }
    });
}

#[test]
fn level_2_computes_with_plain_types_but_stores_none() {
    let held = |config: &mut Config| config.release.offered = FormatLevel::TWO;
    play(held, |scene| {
        scene
            .query('a', "CREATE TABLE t (n int); INSERT INTO t VALUES (1); CREATE TYPE pair AS ()");
        scene.query('a', "SELECT sum(n::money), min(point(n, 0) <-> '(0,0)') FROM t");
        for statement in [
            "CREATE EXTENSION hstore",
            "ALTER TABLE t ADD address macaddr",
            "ALTER TABLE t ADD addresses macaddr8[]",
            "ALTER TABLE t ALTER n TYPE money",
            "ALTER TYPE pair ADD ATTRIBUTE command cid",
            "CREATE DOMAIN letter AS xml",
            "CREATE TABLE copy AS SELECT point(n, n) FROM t",
            "CREATE FUNCTION f(money) RETURNS int RETURN 1",
            "CREATE VIEW v AS SELECT n::money::text FROM t",
            "CREATE VIEW v AS SELECT akeys('a=>1')",
            "ALTER TABLE t ADD CHECK (xml_is_well_formed(n::text))",
        ] {
            let error = scene.error('a', statement);
            assert_eq!(error.code, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "{statement}");
        }
    });
}

#[test]
fn level_2_stores_no_vectors() {
    let held = |config: &mut Config| config.release.offered = FormatLevel::TWO;
    play(held, |scene| {
        scene.query('a', "CREATE TABLE t (b bit(3))");
        for (statement, code) in [
            ("CREATE EXTENSION vector", SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE),
            (
                "CREATE INDEX ON t (hamming_distance(b, B'101'))",
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            ),
            (
                "CREATE TABLE u AS SELECT subvector(vector_add('[1]', '[2]'), 1, 1)",
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            ),
            ("CREATE INDEX ON t USING hnsw (b bit_hamming_ops)", SqlState::UNDEFINED_OBJECT),
        ] {
            assert_eq!(scene.error('a', statement).code, code, "{statement}");
        }
    });
}

#[test]
fn level_2_stores_no_range_type_and_no_exclusion_constraint() {
    let held = |config: &mut Config| config.release.offered = FormatLevel::TWO;
    play(held, |scene| {
        scene.query('a', "CREATE TABLE t (n int); SELECT int4range(1, 3) @> 2");
        for statement in [
            "ALTER TABLE t ADD during tstzrange",
            "ALTER TABLE t ADD ports int4range[]",
            "ALTER TABLE t ADD EXCLUDE (n WITH =)",
            "ALTER TABLE t ADD CHECK (n <@ int4range(1, 3))",
            "CREATE INDEX ON t USING gist (int4range(n, NULL))",
            "CREATE TABLE u AS SELECT 'empty'::daterange",
            "CREATE DOMAIN period AS daterange",
            "CREATE TYPE span AS RANGE (subtype = uuid)",
            "CREATE FUNCTION f(anyrange) RETURNS int LANGUAGE sql AS 'SELECT 1'",
        ] {
            let error = scene.error('a', statement);
            assert_eq!(error.code, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "{statement}");
        }
    });
}

#[test]
fn level_2_stores_nothing_that_needs_new_string_or_cast_rules() {
    let held = |config: &mut Config| config.release.offered = FormatLevel::TWO;
    play(held, |scene| {
        scene.query('a', "CREATE TABLE t (x float8, at timestamptz)");
        scene.query('a', "SET standard_conforming_strings = off");
        scene.query('a', r"CREATE VIEW translated AS SELECT 'it\'s', int4pl(1, 1)");
        for statement in [
            "CREATE EXTENSION fuzzystrmatch",
            "CREATE VIEW v AS SELECT int4eq(1, 1)",
            "CREATE AGGREGATE quotient(int) (sfunc = int4div, stype = int)",
            "CREATE VIEW v AS SELECT 1 OPERATOR(postgres.pg_catalog.+) 1",
            "CREATE INDEX ON t ((x::text))",
            "ALTER TABLE t ADD day date GENERATED ALWAYS AS (at) STORED",
            "ALTER ROLE postgres SET standard_conforming_strings = off",
            "CREATE FUNCTION f() RETURNS int SET standard_conforming_strings = off RETURN 1",
        ] {
            let error = scene.error('a', statement);
            assert_eq!(error.code, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "{statement}");
        }
    });
}
