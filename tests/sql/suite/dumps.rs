//! Moves a database from PostgreSQL 18 to Quorate and back, with PostgreSQL's own programs.

use std::fs;

use sql_tests::cluster::rows;
use sql_tests::postgres::Postgres;
use sql_tests::programs::{command, output};
use tempfile::TempDir;

use crate::start;

const ROLES: &str = include_str!("../dumps/roles.sql");
const SHOP: &str = include_str!("../dumps/shop.sql");
/// Without a fixed key, each dump has a random line.
const PLAIN: &str = "pg_dump --restrict-key=k";
const ONLY_ROLES: &str = "pg_dumpall --restrict-key=k --roles-only";
/// The pattern for types omits the keys of PostgreSQL's GiST, such as `gtrgm` and `ltree_gist`. It also omits
/// `sparsevec`, and the range type `span` with its multirange type.
const LISTS: &str = r"\l \dn+ \dt \dt stock.* \di \dv \ds \du+ \drg \drds \dp \ddp \dl+ \dT+ public.[^gls]*|s[^p]*|ltree|l*query \dF+ stock.* \dRp \dRp+ \d stock.*";
/// Unaligned, so that the width of a comment affects no other line.
const TEXT_SEARCH: &str = r"\a \dF \dFd+";
const ROUTINES: &str = r"\df+ stock.* \df grams|heavy|stamp \da earliest \dC stock.unit \dd
    \sf grams
    \sf heavy
    \sf+ stock.repack";
/// Returns a command for each table, view and sequence.
const DESCRIBE_EACH: &str = r"\t \a \\ SELECT '\d+ ' || oid::regclass FROM pg_class
    WHERE relkind IN ('r', 'p', 'v', 'S') AND oid >= 16384";

/// Runs PostgreSQL's clients against one server.
#[derive(Clone, Copy)]
struct Clients<'a> {
    port: u16,
    directory: &'a TempDir,
}

impl Clients<'_> {
    async fn run(self, line: &str) -> String {
        let mut command = command(line);
        command.args(["-h", "127.0.0.1", "-U", "postgres", "-p", &self.port.to_string()]);
        command.current_dir(self.directory);
        let text = output(command).await;
        text.split_inclusive('\n').filter(|it| !it.starts_with("-- Dumped from")).collect()
    }

    async fn psql(self, database: &str, script: &str) -> String {
        fs::write(self.directory.path().join("script"), script).unwrap();
        self.run(&format!("psql -Xq -v ON_ERROR_STOP=1 -f script {database}")).await
    }

    /// Runs a script in a new database, and returns the plain dump of that.
    async fn load(self, database: &str, script: &str) -> String {
        self.run(&format!("createdb {database}")).await;
        self.psql(database, script).await;
        self.run(&format!("{PLAIN} {database}")).await
    }
}

#[track_caller]
fn assert_same(expected: &str, found: &str) {
    expected.lines().zip(found.lines()).for_each(|(expected, found)| assert_eq!(expected, found));
    assert_eq!(expected.len(), found.len());
}

/// Each server describes its built-in objects in its own words, in the last column.
fn without_built_in_comments(listing: &str) -> String {
    let lines = listing.lines().map(|line| match line.rsplit_once('|') {
        Some((object, comment)) if object.starts_with("pg_catalog|") && !comment.is_empty() => {
            object
        }
        _ => line,
    });
    Vec::from_iter(lines).join("\n")
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-dumps"]
async fn a_database_returns_to_postgresql_unchanged() {
    // PostgreSQL has this locale too.
    let cluster = start(3, &["--locale=C"]).await;
    let (postgres, directory) =
        (Postgres::start(0, "--fsync=off").await, &tempfile::tempdir().unwrap());
    let [theirs, ours] =
        [postgres.port, cluster.nodes[1].port].map(|port| Clients { port, directory });
    theirs.psql("postgres", ROLES).await;
    let roles = theirs.run(ONLY_ROLES).await;
    ours.psql("postgres", &roles.replace("CREATE ROLE postgres;", "")).await;
    assert_same(&roles, &ours.run(ONLY_ROLES).await);

    let original = theirs.load("shop", SHOP).await;
    let moved = ours.load("shop", &original).await;
    let each = theirs.psql("shop", DESCRIBE_EACH).await;
    assert!(each.lines().count() > 30);
    for description in [LISTS, ROUTINES, &each, &each.replace('+', "")] {
        assert_same(&theirs.psql("shop", description).await, &ours.psql("shop", description).await);
    }
    assert_same(
        &without_built_in_comments(&theirs.psql("shop", TEXT_SEARCH).await),
        &without_built_in_comments(&ours.psql("shop", TEXT_SEARCH).await),
    );
    assert_same(&original, &theirs.load("plain", &moved).await);

    // The rows have a cycle of foreign keys, and a trigger would change some of them.
    let schema = ours.run("pg_dump --schema-only shop").await;
    // A review and a flyer violate NOT VALID constraints, so PostgreSQL would refuse them too.
    ours.run("pg_dump -f data --data-only --disable-triggers -T *.reviews|flyers shop").await;
    ours.load("rows", &format!("{schema}\\i data")).await;
    let query = "TABLE parcels; TABLE addresses; TABLE customers";
    assert_same(&ours.psql("shop", query).await, &ours.psql("rows", query).await);

    theirs.run("pg_dump -Fc -f archive shop").await;
    for server in [ours, theirs] {
        server.run("createdb custom").await;
        server.run("pg_restore --jobs=2 -d custom archive").await;
        server.run("pg_restore --clean --single-transaction -d custom archive").await;
        server.run("pg_dump -Fc -f archive custom").await;
    }
    assert_same(&original, &theirs.run(&format!("{PLAIN} custom")).await);

    ours.run("pg_dump --jobs=2 -Fd -f parallel custom").await;
    theirs.run("pg_restore --clean -d custom parallel").await;
    assert_same(&original, &theirs.run(&format!("{PLAIN} custom")).await);
}

/// The indexes of the catalog only narrow a search, so they must lose no row.
#[tokio::test]
#[ignore = "slow"]
async fn the_catalog_finds_the_same_rows_with_and_without_its_indexes() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, &format!("{ROLES}{SHOP}ANALYZE; SET search_path = information_schema")).await;
    for table in quorate_sql_catalog::virtual_tables() {
        for position in &table.indexed {
            let (name, key) = (&table.name, &table.columns[*position].name);
            let sql = format!(
                "SELECT bool_and(scanned = (SELECT count(*) FROM {name} WHERE {key} = sought)) \
                 FROM (SELECT {key} sought, count(*) scanned FROM {name} GROUP BY 1) each_value"
            );
            assert_eq!(rows(session, &sql).await, ["t"], "{name}.{key}");
        }
    }
}
