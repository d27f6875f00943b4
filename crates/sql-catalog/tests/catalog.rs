//! What the catalog hides. `tests/sql/logic/catalog` has answers recorded from PostgreSQL.

use quorate_sql_catalog::{Viewer, virtual_tables};
use quorate_sql_schema::{
    Catalog, Class, Column, Constraint, Object, Role, SearchPath, Table, VirtualScan, oids,
};
use quorate_sql_types::{FormatSettings, Oid, Type, Value, work};

const USER: Oid = 20_000;
const TABLE: Oid = 20_001;

fn catalog() -> Catalog {
    let mut catalog = Catalog::built_in(virtual_tables());
    Catalog::first_objects().into_iter().for_each(|object| catalog.put(object));
    let role =
        Role { oid: USER, can_login: true, verifier: Some("SCRAM".into()), ..Role::default() };
    catalog.put(Object::Role(role.into()));
    let columns = vec![Column::new(1, "salary", Type::INT4)];
    let table = Table {
        oid: TABLE,
        schema: oids::FIRST_PUBLIC,
        name: "salary".into(),
        columns,
        last_column: 1,
        owner: oids::FIRST_ROLE,
        ..Table::default()
    };
    catalog.put(Object::Table(table.into()));
    catalog
}

fn tables_that_show(word: &str, viewer: Viewer<'_>) -> Vec<String> {
    let showing = virtual_tables().into_iter().filter(|table| {
        let columns = &Vec::from_iter(0..table.columns.len());
        let mut values = viewer
            .rows(VirtualScan { table, equal: &[], columns })
            .unwrap_or_default()
            .into_iter()
            .flatten();
        let may_read = !viewer.catalog.rights(viewer.user, 0).on(table.oid).is_empty();
        may_read && values.any(|value| value.as_str().is_some_and(|text| text.contains(word)))
    });
    showing.map(|table| table.name).collect()
}

#[test]
fn only_superusers_see_the_hashes_of_passwords() {
    let viewer = Viewer {
        catalog: &catalog(),
        path: &SearchPath::default(),
        user: oids::FIRST_ROLE,
        format: &FormatSettings::default(),
    };
    assert_eq!(tables_that_show("SCRAM", viewer), ["pg_authid", "pg_shadow"]);
    assert!(tables_that_show("SCRAM", Viewer { user: USER, ..viewer }).is_empty());
}

#[test]
fn a_table_shows_only_in_its_own_database() {
    let [own, other] = [oids::FIRST_DATABASE, 30_000]
        .map(|database| SearchPath { database, ..SearchPath::default() });
    let viewer =
        Viewer { catalog: &catalog(), path: &own, user: USER, format: &FormatSettings::default() };
    // The views of `information_schema` would need a right on the table.
    assert_eq!(
        tables_that_show("salary", viewer).join(" "),
        "pg_attribute pg_class pg_statio_all_tables pg_statio_user_tables pg_tables pg_type \
         udt_privileges"
    );
    assert_eq!(viewer.object_name(Type::REGCLASS, TABLE).unwrap(), "public.salary");

    let viewer = Viewer { path: &other, user: oids::FIRST_ROLE, ..viewer };
    assert!(tables_that_show("salary", viewer).is_empty());
    assert_eq!(viewer.object_name(Type::REGCLASS, TABLE), None);
}

#[test]
fn the_dependencies_of_relations_need_no_rows_for_constraints() {
    let mut catalog = catalog();
    let columns = (1..=100).map(|id| {
        let (oid, name) = (TABLE + id as Oid, format!("c{id}"));
        let not_null = Some(Constraint { oid, name: name.clone(), ..Constraint::default() });
        Column { not_null, ..Column::new(id, &name, Type::INT4) }
    });
    let table = Table { columns: columns.collect(), ..Table::clone(catalog.table(TABLE).unwrap()) };
    catalog.put(Object::Table(table.into()));
    let path = &SearchPath { database: oids::FIRST_DATABASE, ..SearchPath::default() };
    let viewer = Viewer { catalog: &catalog, path, user: USER, format: &FormatSettings::default() };
    let table = &virtual_tables().into_iter().find(|table| table.name == "pg_depend").unwrap();
    let [of_relations, of_constraints] = [Class::Relation, Class::Constraint].map(|class| {
        let (equal, mut steps) = (&[(0, Value::Oid(class as Oid))], usize::MAX);
        work::within_steps(&mut steps, || viewer.rows(VirtualScan { table, equal, columns: &[] }));
        usize::MAX - steps
    });
    assert!(5 * of_relations < of_constraints, "{of_relations} and {of_constraints} steps");
}
