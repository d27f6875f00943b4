//! Runs the commands with which the manual brings back a dropped table.

use std::process::Command;

use sql_tests::cluster::{eventually, rows, url};
use sql_tests::programs::output;

use super::{open, position, set, until_true};
use crate::start;

const MANUAL: &str = include_str!("../../../../docs/sql-operations/restore.md");
const CREATE: &str =
    "CREATE TABLE orders (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, item text)";

/// The section's scripts: back up, find, restore, restore under another name, copy the rows.
fn steps() -> [&'static str; 5] {
    let section =
        MANUAL.split("\n## ").find(|it| it.starts_with("Bring back a dropped table")).unwrap();
    let scripts = section.split("```sh").skip(1).map(|it| it.split_once("```").unwrap().0);
    Vec::from_iter(scripts).try_into().unwrap()
}

#[tokio::test]
async fn a_dropped_table_returns_as_of_the_second_before() {
    let (cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (to, port) = (directory.path().to_str().unwrap(), cluster.nodes[0].port);
    rows(&mut cluster.connect(0).await, "CREATE DATABASE shop").await;
    let shop = &mut open(&cluster, 0, "shop").await;
    rows(shop, &format!("{CREATE}; INSERT INTO orders (item) VALUES ('early')")).await;
    set(shop, "backup_to", to).await;
    until_true(shop, "SELECT bool_or(state = 'complete') FROM quorate.backups").await;
    rows(shop, "INSERT INTO orders (item) VALUES ('after the backup')").await;
    let ms = |position: String| position.parse::<u64>().unwrap() >> 18;
    let inserted = ms(position(shop).await);
    eventually("the next second", async || ms(position(shop).await) > inserted + 1002).await;
    rows(shop, "DROP TABLE orders; CREATE TABLE later AS SELECT 'stays'").await;

    let follow = async |script: &str| {
        let script = script
            .replace("/mnt/backups/quorate", to)
            .replace("db1.example.com", &format!("127.0.0.1:{port}"));
        let mut shell = Command::new("sh");
        shell.arg("-ec").arg(format!("quorate() {{ shift; \"$0\" \"$@\"; }}; {script}"));
        shell
            .arg(cluster.command(&[]).get_program())
            .env("QUORATE_SQL_URL", url(port))
            .current_dir(to);
        output(shell).await
    };
    let [back_up, find, restore, restore_beside, copy] = steps();
    follow(back_up).await;
    let drops = follow(find).await;
    let time = drops
        .split_once("shop.public.orders | dropped |")
        .expect(&drops)
        .1
        .split('|')
        .next()
        .unwrap();
    let before = rows(shop, &format!("SELECT timestamptz '{time}' - interval '1 second'")).await;
    follow(&restore.replace("2027-01-02 03:04:04+00", &before[0])).await;
    rows(shop, "DELETE FROM orders WHERE id = 1").await;
    follow(&restore_beside.replace("2027-01-02 03:04:04+00", &before[0])).await;
    follow(copy).await;
    assert_eq!(
        rows(shop, "SELECT * FROM orders, later").await,
        ["1|early|stays", "2|after the backup|stays"]
    );
}
