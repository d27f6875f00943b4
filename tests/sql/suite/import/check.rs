//! `--check`.

use sql_tests::cluster::{connect, rows};
use testkit::process::run;

use super::{Move, SHOP, SMALL};

impl Move {
    /// Runs a command that must fail, and print each of these texts. Returns its output.
    pub(super) async fn fails_with(&self, flags: &[&str], texts: &[&str]) -> String {
        let ended = run(self.command(flags)).await;
        let output = ended.stdout + &ended.stderr;
        assert_eq!(ended.status, Some(1), "{output}");
        for text in texts {
            assert!(output.contains(text), "no {text:?} in {output}");
        }
        output
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn one_run_lists_all_obstacles_and_leaves_nothing() {
    let shop = Move::prepare(include_str!("obstacles.sql")).await;
    let cluster = &mut connect(shop.cluster.nodes[0].port).await;
    let names = "SELECT datname FROM pg_database UNION SELECT rolname FROM pg_roles ORDER BY 1";
    let before = rows(cluster, names).await;
    let findings = [
        "ROLE reports: its hash is MD5",
        "SETTING transform_null_equals OF reports",
        "EXTENSION cube: ",
        "has large objects",
        "column area: circle",
        "column booked: tsmultirange",
        "rooms_pkey: needs TABLE public.rooms",
        "writers wait.\n    TABLE public.cache",
        "TABLE public.cache, column object",
        "scan the copy.\n    TABLE public.log",
        "RULE public.log keep: ",
        "public.cache is left out",
        "has these effects on PostgreSQL",
        "fail when they run.\n    FUNCTION public.origin()",
        "key of links_url_key (6000 bytes, where \"id\" = '31')",
        "TABLE public.counted, one of the first rows",
    ];
    let output = shop.fails_with(&["--check"], &findings).await;
    // Its trigger matters only to the way back.
    assert!(output.contains("public.harmless has the trigger harmless, which would fire again"));
    assert_eq!(output.lines().filter(|line| line.contains("harmless")).count(), 1, "{output}");
    assert_eq!(rows(cluster, names).await, before);
    shop.assert_clean().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn skipped_obstacles_do_not_count() {
    let shop = Move::prepare(&format!("{SHOP}; CREATE EXTENSION cube; SELECT lo_create(0)")).await;
    let flags = ["--check", "--skip=EXTENSION cube", "--skip=LARGE OBJECTS"];
    shop.expect(&flags, 0, "The import can start").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn missing_rights_and_settings_are_listed_together() {
    let guest = "CREATE USER guest; ALTER TABLE t ENABLE ROW LEVEL SECURITY";
    let mut shop = Move::prepare(&format!("{SMALL}; {guest}")).await;
    shop.postgres.crash("--fsync=off --max-replication-slots=1 --array-nulls=off").await;
    shop.import_as("guest");
    let requirements = [
        "wal_level = replica",
        "max_replication_slots = 1",
        "lacks the owner's rights",
        "cannot read all tables",
        "Row security hides",
        "cannot read a slot",
    ];
    shop.fails_with(&["--follow"], &requirements).await;
    let create = "CREATE DATABASE shop TEMPLATE template0 LOCALE 'C'";
    rows(&mut connect(shop.cluster.nodes[0].port).await, create).await;
    let others = ["pg_dump cannot read", "SETTING array_nulls", "has another locale"];
    shop.fails_with(&["--check"], &[&requirements[..], &others].concat()).await;
}
