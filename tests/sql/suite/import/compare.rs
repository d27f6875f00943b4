//! `--compare`.

use sql_tests::cluster::{connect, rows};

use super::{Move, SMALL};

const WRITABLE: &str = "SET default_transaction_read_only = off";

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn the_keys_that_differ_are_named() {
    let files = "CREATE TABLE files (data bytea, name text, part int, PRIMARY KEY (name, part)); \
        INSERT INTO files VALUES ('a', 'é', 1), ('', 'é', 2), ('c', 'é', 3); INSERT INTO log VALUES (7)";
    let shop = Move::prepare(&format!("{SMALL}; {files}")).await;
    let (_follower, target) = (shop.following().await, &mut shop.target().await);
    rows(target, WRITABLE).await;
    let damage = "UPDATE t SET id = 3 WHERE id = 2; INSERT INTO log VALUES (7), (7); \
        UPDATE files SET data = CASE part WHEN 1 THEN 'b'::bytea END WHERE part < 3";
    rows(target, damage).await;
    let differences = [
        "public.t differs",
        "(id) = (2) is only in PostgreSQL",
        "(id) = (3) is only in Quorate",
        "(n) = (7) has copies: 1 in PostgreSQL, 3 in Quorate",
        "(name, part) = (é, 1) has other values",
        "(name, part) = (é, 2) has other values",
    ];
    let output = shop.fails_with(&["--compare"], &differences).await;
    assert_eq!(output.matches(") = (").count(), 5, "{output}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn another_encoding_prints_equal_values_differently() {
    let shop = Move::prepare("").await;
    let server = &mut connect(shop.postgres.port).await;
    rows(server, "DROP DATABASE shop WITH (FORCE)").await;
    rows(server, "CREATE DATABASE shop TEMPLATE template0 ENCODING 'WIN1252'").await;
    let documents = r#"
        CREATE TABLE d (id int PRIMARY KEY, bodies jsonb[], words tsvector, note text);
        INSERT INTO d VALUES (1, ARRAY['{"é": "\\v", "ab": 2}'::jsonb], '€ é', E'\x81'), (2, NULL, '', '')"#;
    rows(&mut shop.source().await, documents).await;
    shop.fails_with(&["--check"], &["The encoding becomes UTF8", "TABLE public.d: character"])
        .await;
    rows(&mut shop.source().await, "UPDATE d SET note = ''").await;

    let (_follower, target) = (shop.following().await, &mut shop.target().await);
    for sql in ["SELECT bodies FROM d WHERE id = 1", "SELECT words FROM d WHERE id = 1"] {
        assert_ne!(rows(target, sql).await, rows(&mut shop.source().await, sql).await);
    }
    rows(target, WRITABLE).await;
    rows(target, "UPDATE d SET words = 'x' WHERE id = 2").await;
    let output = shop.fails_with(&["--compare"], &["(id) = (2) has other values"]).await;
    assert!(!output.contains("(id) = (1)"), "{output}");
}
