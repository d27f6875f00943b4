//! With a schema for each tenant, work on one tenant does not visit the objects of the others.

use quorate_range_cluster::Config;
use quorate_range_placement::NodeNumber;
use sql_cases::script::Server;

use super::scene::{Scene, play};

const TENANTS: usize = 16;
const TABLES: usize = 10;

const LOOKUPS: [&str; 10] = [
    "SELECT oid FROM pg_type WHERE typname = 'jsonb'",
    "SELECT oid FROM pg_type WHERE typnamespace = 'own'::regnamespace",
    "SELECT oid FROM pg_namespace WHERE nspname = 'own'",
    "SELECT * FROM information_schema.columns WHERE table_schema = 'own'",
    "SELECT * FROM information_schema.columns WHERE table_schema = 'own' AND table_name = 't1'",
    "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute
     JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
     WHERE nspname = 'own' AND relname = 't1'",
    "SELECT relname FROM pg_class LEFT JOIN pg_namespace n ON n.oid = relnamespace
     WHERE nspname = current_schema()",
    "SELECT pg_get_constraintdef(oid), obj_description(oid, 'pg_constraint') FROM pg_constraint
     WHERE connamespace IN (SELECT oid FROM pg_namespace WHERE nspname = 'own')",
    "SELECT objid FROM pg_depend WHERE refobjid = 'own.t1'::regclass",
    "SELECT objid FROM pg_depend WHERE refclassid = 'pg_extension'::regclass
     UNION ALL SELECT objid FROM pg_depend WHERE deptype = 'e'",
];

const CHANGES: [&str; 8] = [
    "INSERT INTO own.t1 (note) VALUES ('first')",
    "ANALYZE own.t1",
    "GRANT SELECT ON ALL TABLES IN SCHEMA own TO PUBLIC",
    "ALTER TABLE own.t2 SET (replicas = 3)",
    "CREATE DOMAIN own.positive AS int CHECK (VALUE > 0)",
    "CREATE TEMP TABLE scratch (id int PRIMARY KEY) ON COMMIT DROP",
    "ALTER TABLE own.t3 RENAME TO renamed",
    "DROP SCHEMA own CASCADE",
];

fn tenant(name: &str) -> String {
    let tables = (0..TABLES).map(|number| {
        format!("CREATE TABLE {name}.t{number} (id serial PRIMARY KEY, note text, s {name}.state);")
    });
    let types = format!("CREATE SCHEMA {name}; CREATE TYPE {name}.state AS ENUM ('new');");
    types + &String::from_iter(tables)
}

/// A round of collection lists all tables.
fn without_collection(config: &mut Config) {
    config.collection_interval_ms = 3_600_000;
}

impl Scene<'_> {
    /// The objects that all nodes visit for a statement, also in the background.
    fn visits(&mut self, statement: &str) -> usize {
        let total = |scene: &Self| -> usize {
            let catalog = |node| scene.services.on(NodeNumber(node)).store().catalog();
            (1..=3).map(|node| catalog(node).visits()).sum()
        };
        let before = total(self);
        self.query('b', statement);
        self.direct("wait 2100");
        total(self) - before
    }

    fn add_tenants(&mut self) {
        for number in 0..TENANTS {
            self.query('a', &tenant(&format!("s{number}")));
        }
        self.direct("wait 2100");
    }
}

#[test]
fn lookups_and_changes_do_not_visit_other_tenants() {
    play(without_collection, |scene| {
        let creation = tenant("own");
        let statements = Vec::from_iter([&*creation].into_iter().chain(LOOKUPS).chain(CHANGES));
        let load = |scene: &mut Scene<'_>| {
            Vec::from_iter(statements.iter().map(|statement| scene.visits(statement)))
        };
        let alone = load(scene);
        scene.add_tenants();
        for ((statement, alone), crowded) in statements.iter().zip(alone).zip(load(scene)) {
            assert!(crowded <= alone, "{alone} visits became {crowded}: {statement}");
        }
        for class in ["pg_proc", "pg_amop"] {
            let scan = format!("SELECT objid FROM pg_depend WHERE classid = '{class}'::regclass");
            assert!(scene.visits(&scan) < TENANTS * TABLES, "{scan}");
        }
    });
}

#[test]
fn the_first_rows_of_many_tables_make_no_node_load_the_whole_catalog() {
    play(without_collection, |scene| {
        scene.add_tenants();
        let inserts = (0..TENANTS * TABLES).map(|number| {
            format!("INSERT INTO s{}.t{} VALUES (1);", number / TABLES, number % TABLES)
        });
        let mut visits = scene.visits(&String::from_iter(inserts));
        visits += (0..3).map(|_| scene.visits("SELECT")).sum::<usize>();
        // Each of three nodes removes each former count, and adds the new one.
        assert!(visits <= 3 * 2 * TENANTS * TABLES, "{visits}");
        let counted = scene.query('c', "SELECT count(*) FROM pg_class WHERE reltuples = 1");
        assert_eq!(counted.rows, [[Some((TENANTS * TABLES).to_string())]]);
    });
}
