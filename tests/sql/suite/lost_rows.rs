//! A recovery from damaged copies, by the steps of the manual.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;

use sql_tests::cluster::{Cluster, Node, rows, url};
use testkit::process::{Process, run, until, until_within};

use crate::{Connection, code, start};

/// The engine cannot compress these.
const MARK: &str = "Zq7Kx2Wv9Jm4Ty6Rp8Ln3Hs5Gu";
const OTHER_MARK: &str = "Hd5Sw9Ct3Lz7Pf1Bk8Yj2Ar6Ox";
const LATER_MARK: &str = "Bc1Df0Eg8Ia7Mo5Nq3Uw2Xy4Vk";

const ADVICE: &str = "has no intact copy: run `quorate sql recover --damaged`";
const REPAIRED: &str = "the recovery continues from the damaged replica";
const LOST_KEYS: &str = "Damage has destroyed these keys";

/// Each file and offset at which a table of the engine has this text.
fn places(node: &Node, text: &str) -> Vec<(PathBuf, u64)> {
    let mut places = Vec::new();
    for file in fs::read_dir(node.data_directory().join("ranges/data")).unwrap() {
        let path = file.unwrap().path();
        // A compaction may have removed it.
        let content = fs::read(&path).unwrap_or_default();
        let windows = (0..).zip(content.windows(text.len()));
        let offsets = windows.filter(|(_, bytes)| *bytes == text.as_bytes());
        places.extend(offsets.map(|(offset, _)| (path.clone(), offset)));
    }
    places
}

/// Skips the rows that exist.
fn fill() -> String {
    format!(
        "INSERT INTO orders SELECT n, -n, CASE n WHEN 1500 THEN '{MARK}' WHEN 2500 THEN '{OTHER_MARK}' \
         ELSE sha256(int4send(n)) END FROM generate_series(1, 3000) n ON CONFLICT DO NOTHING"
    )
}

/// Stops the nodes once their files have the table `orders`.
async fn with_orders(mut cluster: Cluster) -> Cluster {
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE orders (id int PRIMARY KEY, code int UNIQUE, note bytea)").await;
    rows(session, &fill()).await;
    // The first flush may have only the row's intent.
    until_flushed(&cluster, MARK).await;
    rows(session, &format!("CREATE TABLE later AS SELECT '{LATER_MARK}' AS mark")).await;
    until_flushed(&cluster, LATER_MARK).await;
    for node in &mut cluster.nodes {
        node.running().terminate();
        node.running().ended().await;
    }
    cluster
}

async fn until_flushed(cluster: &Cluster, text: &str) {
    until("a flush", async || cluster.nodes.iter().all(|it| !places(it, text).is_empty())).await;
}

fn damage(node: &Node, text: &str) {
    for (path, offset) in places(node, text) {
        OpenOptions::new().write(true).open(path).unwrap().write_all_at(b"!", offset).unwrap();
    }
}

/// Reads `orders` again and again, while nodes meet their damage, and close their sessions.
async fn until_advised(cluster: &Cluster) {
    let sql = "SELECT count(note) FROM orders";
    until_within(Duration::from_mins(1), "the advice", async || {
        let address = url(cluster.nodes[0].port).parse().unwrap();
        let query = async { Connection::open(&address).await?.query(sql).await };
        match query.await {
            // If the range has the catalog, the login fails, with the advice in its detail.
            Err(error) => format!("{error:?}").contains(ADVICE),
            // A scan can get its pages from different leaders, and so avoid all damage.
            Ok(answer) => {
                assert_eq!(answer.rows, [[Some("3000".to_owned())]]);
                false
            }
        }
    })
    .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_cluster_gives_up_its_damaged_rows_and_takes_them_again() {
    let mut cluster = with_orders(start(3, &[]).await).await;
    damage(&cluster.nodes[0], MARK);
    cluster.start_node(0);

    // No read has met the damage yet.
    until("the dry run", async || run(cluster.admin("recover")).await.status == Some(0)).await;
    let plan = run(cluster.admin("recover")).await.stdout;
    assert!(plan.contains(LOST_KEYS), "{plan}");
    give_up_and_refill(&cluster, "recover 2 3 --accept-data-loss").await;
}

/// The range continues before the recovery ends, so the repeated command finds no damage.
#[tokio::test]
#[ignore = "slow"]
async fn a_recovery_that_was_interrupted_after_its_repair_can_finish() {
    let mut cluster = with_orders(start(1, &[]).await).await;
    damage(&cluster.nodes[0], MARK);
    cluster.start_node(0);
    until_advised(&cluster).await;
    let command = "recover --damaged --accept-data-loss";
    let _interrupted = Process::start(&mut cluster.admin(command));
    until("the repair", async || cluster.log(0).contains(REPAIRED)).await;
    cluster.nodes[0].running().terminate();
    cluster.nodes[0].running().ended().await;
    cluster.start_node(0);
    cluster.until_ready().await;
    let doctor = run(cluster.admin("doctor")).await.stdout;
    assert!(doctor.contains("has not finished") && !doctor.contains("intact copy"), "{doctor}");
    assert_eq!(run(cluster.admin(command)).await.status, Some(0));
    let doctor = run(cluster.admin("doctor")).await.stdout;
    assert!(!doctor.contains("has not finished"), "{doctor}");
}

async fn give_up_and_refill(cluster: &Cluster, command: &str) {
    let ended = run(cluster.admin(command)).await;
    assert_eq!(ended.status, Some(0), "{}", ended.stderr);
    let (_, lost_keys) = ended.stdout.rsplit_once(LOST_KEYS).unwrap();
    assert!(lost_keys.lines().nth(1).unwrap().contains("orders"), "{}", ended.stdout);

    let session = &mut cluster.connect(0).await;
    let left: u32 = rows(session, "SELECT count(note) FROM orders").await[0].parse().unwrap();
    assert!((2000..3000).contains(&left), "{left} rows are left");
    let problems = "SELECT DISTINCT problem FROM quorate.check_table('orders')";
    assert_eq!(rows(session, problems).await, ["stray entry"]);
    rows(session, "REINDEX INDEX CONCURRENTLY orders_code_key").await;
    rows(session, &fill()).await;
    assert_eq!(rows(session, "SELECT count(note) FROM orders").await, ["3000"]);
    crate::check::find_nothing(cluster, 0).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_single_node_outlives_damage_and_serves_its_other_tables() {
    let mut cluster = with_orders(start(1, &["--range-max-bytes", "64KiB"]).await).await;
    // The damaged row must share its range with no other table, and a busy node splits late.
    cluster.start_node(0);
    cluster.until_ready().await;
    let session = &mut cluster.connect(0).await;
    // The sizes of ranges are only estimates, so this looks at their borders.
    let is_apart = "SELECT bool_or(start_key ~ '^/orders/orders_pkey/(1[0-3])?[0-9]{1,2}$|pkey/[0-9]{3}$') \
        AND bool_or(start_key ~ 'code_key') FROM quorate.ranges";
    until("the splits", async || rows(session, is_apart).await == ["t"]).await;
    cluster.nodes[0].running().terminate();
    cluster.nodes[0].running().ended().await;
    damage(&cluster.nodes[0], MARK);
    cluster.start_node(0);
    until_advised(&cluster).await;
    cluster.until_ready().await;
    let session = &mut cluster.connect(0).await;
    rows(session, "INSERT INTO later VALUES ('more')").await;
    assert_eq!(rows(session, "SELECT count(*) FROM later").await, ["2"]);
    let doctor = run(cluster.admin("doctor")).await.stdout;
    assert!(doctor.contains("no intact copy"), "{doctor}");
    let plan = run(cluster.admin("recover --damaged")).await.stdout;
    assert!(plan.contains(LOST_KEYS), "{plan}");
    give_up_and_refill(&cluster, "recover --damaged --accept-data-loss").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn copies_with_damage_in_different_rows_lose_none() {
    let mut cluster = with_orders(start(3, &[]).await).await;
    for (index, text) in [MARK, OTHER_MARK, MARK].into_iter().enumerate() {
        damage(&cluster.nodes[index], text);
        cluster.start_node(index);
    }
    until_advised(&cluster).await;
    let ended = run(cluster.admin("recover --damaged")).await;
    assert_eq!(ended.status, Some(0), "{}", ended.stderr);
    assert!(ended.stdout.contains("have repaired each other"), "{}", ended.stdout);
    assert!(ended.stdout.contains("nothing to recover"), "{}", ended.stdout);
    let session = &mut cluster.connect(0).await;
    assert_eq!(rows(session, "SELECT count(note) FROM orders").await, ["3000"]);
    crate::check::find_nothing(&cluster, 0).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn damaged_copies_repair_each_other_beside_an_intact_one_that_is_too_old() {
    let mut cluster = with_orders(start(3, &["--memory", "256MiB"]).await).await;
    (0..2).for_each(|index| cluster.start_node(index));
    let address = url(cluster.nodes[0].port).parse().unwrap();
    until("a session", async || Connection::open(&address).await.is_ok()).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE padding (filler text)").await;
    for _ in 0..8 {
        let insert = "INSERT INTO padding SELECT repeat('x', 1500) FROM generate_series(1, 3000)";
        rows(session, insert).await;
    }
    // Nodes that are short of disk space discard the entries that the third one lacks.
    for node in &mut cluster.nodes[..2] {
        node.kill();
        let mut command = node.command();
        node.spawn(command.args(["--memory=256MiB", "--disk-reserve=10000GiB"]));
    }
    let segments = |node: &Node| {
        let files = fs::read_dir(node.data_directory().join("ranges/log")).unwrap();
        let paths = files.map(|file| file.unwrap().path());
        paths.filter(|path| path.extension().is_some_and(|kind| kind == "segment")).count()
    };
    let are_short = async || cluster.nodes[..2].iter().all(|node| segments(node) == 1);
    until_within(Duration::from_mins(1), "short logs", are_short).await;
    for (index, text) in [MARK, OTHER_MARK].into_iter().enumerate() {
        cluster.nodes[index].kill();
        damage(&cluster.nodes[index], text);
        cluster.start_node(index);
    }
    until_within(Duration::from_mins(1), "two fences", async || {
        let query = async { Connection::open(&address).await?.query("TABLE orders").await };
        let _meets_damage = query.await;
        (0..2).all(|index| cluster.log(index).contains("waits for a copy"))
    })
    .await;
    cluster.start_node(2);
    until("the conflict", async || {
        let refusal = run(cluster.admin("recover --damaged --no-verify")).await.stderr;
        refusal.contains("too old to repair it")
    })
    .await;

    until("the repair", async || {
        run(cluster.admin("recover --damaged")).await.stdout.contains("have repaired each other")
    })
    .await;
    let session = &mut cluster.connect(0).await;
    assert_eq!(rows(session, "SELECT count(note) FROM orders").await, ["3000"]);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_recovery_undoes_and_lists_the_last_writes_that_used_a_lost_row() {
    let mut cluster = with_orders(start(1, &[]).await).await;
    cluster.start_node(0);
    cluster.until_ready().await;
    let session = &mut cluster.connect(0).await;
    let update = "UPDATE orders SET code = 1 WHERE id = 1500";
    rows(session, &format!("BEGIN; INSERT INTO orders VALUES (9001); {update}; COMMIT")).await;
    session.query("INSERT INTO orders VALUES (1500), (9002)").await.unwrap_err();
    rows(session, "INSERT INTO orders VALUES (9003)").await;
    cluster.nodes[0].kill();
    damage(&cluster.nodes[0], MARK);
    cluster.start_node(0);
    until_advised(&cluster).await;
    let ended = run(cluster.admin("recover --damaged --accept-data-loss")).await;
    let session = &mut cluster.connect(0).await;
    let new_rows = rows(session, "SELECT id FROM orders WHERE id > 9000").await;
    assert_eq!(new_rows, ["9003"], "{}", ended.stdout);
    let (_, keys) = ended.stdout.rsplit_once("OLDER VALUE").expect(&ended.stdout);
    assert!(keys.contains("9001") && !keys.contains("9003"), "{}", ended.stdout);
}

#[tokio::test]
#[ignore = "slow"]
async fn the_values_of_an_undone_migration_are_found_and_never_shown() {
    let mut cluster = with_orders(start(1, &[]).await).await;
    cluster.start_node(0);
    cluster.until_ready().await;
    let session = &mut cluster.connect(0).await;
    let update = "UPDATE orders SET code = 1 WHERE id = 1500";
    rows(session, "CREATE TYPE mood AS ENUM ('old'); CREATE TABLE moods (list mood[])").await;
    rows(session, &format!("BEGIN; ALTER TABLE later ADD extra text; {update}; COMMIT")).await;
    rows(session, "ALTER TYPE mood ADD VALUE 'new'").await;
    rows(
        session,
        "INSERT INTO later VALUES ('new', 'text'); INSERT INTO moods VALUES ('{old}'), ('{new}')",
    )
    .await;
    cluster.nodes[0].kill();
    damage(&cluster.nodes[0], MARK);
    cluster.start_node(0);
    until_advised(&cluster).await;
    let plan = run(cluster.admin("recover --damaged")).await.stdout;
    assert!(plan.contains("THE LAST SCHEMA CHANGES"), "{plan}");
    let done = run(cluster.admin("recover --damaged --accept-data-loss")).await.stdout;
    assert!(done.contains("the definition or the rights of table postgres.public.later"), "{done}");
    let session = &mut cluster.connect(0).await;
    let problems = "SELECT problem FROM quorate.check_table('later')";
    assert_eq!(rows(session, problems).await, ["stray value"]);
    assert_eq!(rows(session, &problems.replace("later", "moods")).await, ["wrong type"]);
    let earlier = &mut cluster.connect(0).await;
    rows(earlier, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM moods").await;
    rows(session, "ALTER TABLE later ADD other text; ALTER TYPE mood ADD VALUE 'other'").await;
    assert_eq!(code(earlier.query("TABLE later").await), "40001");
    assert_eq!(rows(session, "SELECT count(*) - count(other) FROM later").await, ["2"]);
    assert_eq!(rows(session, "SELECT count(*) FROM moods WHERE list = '{other}'").await, ["0"]);
    assert_eq!(rows(session, problems).await, [""; 0]);
    rows(session, "ALTER TYPE mood ADD VALUE 'middle' BEFORE 'other'").await;
    assert_eq!(rows(session, "SELECT enum_range(NULL::mood)").await, ["{old,middle,other}"]);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_recovery_lists_the_keys_of_lost_intents() {
    let mut cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE orders (id int PRIMARY KEY, note bytea)").await;
    // The transaction outgrows its buffer.
    let insert = format!(
        "BEGIN; INSERT INTO orders SELECT n, CASE n WHEN 1500 THEN '{MARK}' \
         ELSE sha512(int4send(n)) END FROM generate_series(1, 60000) n"
    );
    rows(session, &insert).await;
    until_flushed(&cluster, MARK).await;
    let other = &mut cluster.connect(0).await;
    rows(other, &format!("CREATE TABLE later AS SELECT '{LATER_MARK}' AS mark")).await;
    until_flushed(&cluster, LATER_MARK).await;
    cluster.nodes[0].kill();
    damage(&cluster.nodes[0], MARK);
    cluster.start_node(0);
    until_advised(&cluster).await;
    let ended = run(cluster.admin("recover --damaged --accept-data-loss")).await;
    let (_, keys) = ended.stdout.rsplit_once("OLDER VALUE").expect(&ended.stdout);
    assert!(keys.lines().nth(1).unwrap().contains("orders"), "{}", ended.stdout);
    assert_eq!(rows(&mut cluster.connect(0).await, "SELECT count(*) FROM orders").await, ["0"]);
}
