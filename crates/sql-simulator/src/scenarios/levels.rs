//! SQL follows the cluster's format level.

use quorate_range_placement::{FormatLevel, NodeNumber};
use quorate_sql_schema::{Object, Relation, StoredSql, View, oids};
use quorate_sql_store::{Isolation, Store, transfer};
use quorate_sql_types::{BASE_LEVEL, SqlError, SqlState};

use super::scene::{Scene, play};

/// No node knows this level.
const NEXT_LEVEL: u32 = FormatLevel::LATEST.number() as u32 + 1;

fn store(scene: &Scene<'_>) -> Store {
    scene.services.on(NodeNumber(1)).store().clone()
}

fn view(store: &Store, name: &str) -> View {
    let catalog = store.catalog();
    let found = catalog.all_relations().find(|relation| relation.name() == name);
    let Some(Relation::View(view)) = found else { panic!("there is no view {name}") };
    View::clone(view)
}

fn assert_names_all_nodes(error: &SqlError) {
    assert_eq!(error.code, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE);
    for node in 1..=3 {
        assert!(error.message.contains(&format!("upgrade node {node} ")), "{error}");
    }
}

#[test]
fn descriptors_have_the_level_of_the_cluster() {
    play(
        |_| {},
        |scene| {
            scene.query('a', "CREATE TABLE t (id serial PRIMARY KEY); ANALYZE t");
            let node = store(scene).node().clone();
            let rows = scene.call(async move {
                node.transactions()
                    .scan(transfer::objects_span(), Default::default())
                    .await
                    .unwrap()
            });
            assert!(!rows.is_empty());
            assert!(rows.iter().all(|row| row.value[0] == FormatLevel::LATEST.number()));
        },
    );
}

#[test]
fn a_statement_of_a_later_level_names_the_nodes_to_upgrade() {
    play(
        |_| {},
        |scene| {
            let store = store(scene);
            let error = scene.call(async move {
                let mut transaction = store.begin(Isolation::ReadCommitted, oids::FIRST_ROLE);
                transaction.require_level(BASE_LEVEL, "CREATE TABLE").await.unwrap();
                transaction.require_level(NEXT_LEVEL, "CREATE NOVELTY").await.unwrap_err()
            });
            assert!(error.message.starts_with("CREATE NOVELTY is not available yet"));
            assert_names_all_nodes(&error);
        },
    );
}

#[test]
fn a_stored_text_records_the_level_of_its_functions_and_types() {
    play(
        |_| {},
        |scene| {
            for (name, query, level) in [
                ("constant", "SELECT 1", None),
                ("call", "SELECT abs(1)", Some(BASE_LEVEL)),
                ("typed", "SELECT NULL::date", Some(BASE_LEVEL)),
            ] {
                scene.query('a', &format!("CREATE VIEW {name} AS {query}"));
                assert_eq!(view(&store(scene), name).query.function_level, level, "{query}");
            }
        },
    );
}

#[test]
fn a_text_of_level_3_keeps_its_meaning() {
    play(
        |_| {},
        |scene| {
            scene.query(
                'a',
                "CREATE VIEW v AS SELECT concat_ws(' ', \
                   pg_typeof(JSON_ARRAY('1'::jsonb FORMAT JSON)), \
                   pg_typeof(ARRAY(SELECT '1'::int2vector)), array_length(''::int2vector, 1))",
            );
            let answer = |scene: &mut Scene<'_>| scene.query('a', "TABLE v").rows[0][0].clone();
            assert_eq!(answer(scene).as_deref(), Some("jsonb int2vector[] 0"));
            let store = store(scene);
            let mut former = view(&store, "v");
            assert_eq!(former.query.function_level, Some(4));
            former.query.function_level = Some(3);
            scene.call(async move {
                let mut transaction = store.begin(Isolation::ReadCommitted, oids::FIRST_ROLE);
                transaction.begin_ddl().await.unwrap();
                transaction.put(Object::View(former.into()));
                transaction.end_statement().await.unwrap();
                transaction.commit().await.unwrap();
            });
            // That change took no lock on the view. DDL makes the session's node load it.
            scene.query('a', "CREATE TABLE t ()");
            assert_eq!(answer(scene).as_deref(), Some("json smallint[]"));
        },
    );
}

#[test]
fn a_commit_refuses_a_text_of_a_later_level() {
    play(
        |_| {},
        |scene| {
            scene.query('a', "CREATE VIEW v AS SELECT 1");
            let store = store(scene);
            let mut later = view(&store, "v");
            later.query = StoredSql { function_level: Some(NEXT_LEVEL), ..later.query };
            let error = scene.call(async move {
                let mut transaction = store.begin(Isolation::ReadCommitted, oids::FIRST_ROLE);
                transaction.begin_ddl().await.unwrap();
                transaction.put(Object::View(later.into()));
                transaction.end_statement().await.unwrap();
                transaction.commit().await.unwrap_err()
            });
            assert_names_all_nodes(&error);
        },
    );
}
