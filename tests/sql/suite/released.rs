//! The database nodes and the backups of earlier builds (`released/*/database`). This build
//! must give the same answers from them, and accept writes.

pub(crate) mod low_level;

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use quorate_sql_client::{Answer, Connection, Target};
use testkit::database::sql::rows;
use testkit::database::{Cluster, Node};

use crate::{code, start};

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../released");
const NODES: usize = 3;
const OF_0_3: Release = Release { commit: "46c79a4", full_backup: "471490935113646080" };
const OF_0_4: Release = Release { commit: "8c0af90", full_backup: "471563171366174720" };
const OF_0_5: Release = Release { commit: "6215571", full_backup: "471643427060056064" };

#[derive(Clone, Copy)]
struct Release {
    commit: &'static str,
    /// The position of the full backup, which is part of its files' names.
    full_backup: &'static str,
}

impl Release {
    fn folder(self) -> PathBuf {
        Path::new(RELEASED).join(self.commit).join("database")
    }

    /// Unpacks each archive whose name has this prefix, because a large sample has several.
    fn unpack(self, prefix: &str, directory: &Path) {
        let mut archives = Vec::from_iter(fs::read_dir(self.folder()).unwrap().map(Result::unwrap));
        archives.retain(|archive| archive.file_name().to_string_lossy().starts_with(prefix));
        assert!(!archives.is_empty(), "{} has no sample {prefix}", self.commit);
        for archive in archives {
            let file = File::open(archive.path()).unwrap();
            tar::Archive::new(GzDecoder::new(file)).unpack(directory).unwrap();
        }
    }
}

fn shop(node: &Node, login: &str) -> Target {
    format!("postgres://{login}@{}/shop", node.client_address()).parse().unwrap()
}

async fn open_shop(node: &Node) -> Connection {
    Connection::open(&shop(node, "postgres")).await.unwrap()
}

/// What `psql -Aq` prints.
fn unaligned(answer: &Answer) -> String {
    if answer.columns.is_empty() {
        return String::new();
    }
    let names = Vec::from_iter(answer.columns.iter().map(|column| column.name.as_str()));
    let mut lines = vec![names.join("|")];
    for row in &answer.rows {
        let fields = row.iter().map(|field| field.as_deref().unwrap_or_default());
        lines.push(Vec::from_iter(fields).join("|"));
    }
    let count = answer.rows.len();
    format!("{}\n({count} {})\n", lines.join("\n"), if count == 1 { "row" } else { "rows" })
}

/// Compares the answers to the file `{name}.sql` with `{name}.out`.
async fn ask(release: Release, name: &str, node: &Node) {
    let read = |end| fs::read_to_string(release.folder().join(name).with_extension(end)).unwrap();
    let mut session = open_shop(node).await;
    rows(&mut session, "set time zone 'UTC'").await;
    let mut output = String::new();
    for statement in read("sql").lines().filter(|line| !line.starts_with("--")) {
        output += &match session.query(statement).await {
            Ok(answer) => unaligned(&answer),
            failed => format!("ERROR:  {}\n", code(failed)),
        };
    }
    assert!(output == read("out"), "the answers differ from {name}.out:\n{output}");
}

async fn check_answers(release: Release, node: &Node) {
    ask(release, "ask", node).await;
    assert_eq!(rows(&mut open_shop(node).await, "show quorate.slot_max_lag").await, ["20d"]);
}

async fn check_user(node: &Node) {
    assert_eq!(code(Connection::open(&shop(node, "app:wrong")).await), "28P01");
    let mut session = Connection::open(&shop(node, "app:sample-password")).await.unwrap();
    // The user's own limit is too short for a busy machine.
    rows(&mut session, "set statement_timeout = 0").await;
    assert_eq!(rows(&mut session, "select count(*) from orders").await, ["5400"]);
    assert_eq!(code(session.query("select * from customers").await), "42501");
}

/// Omits `wal_status`, because the slot becomes `lost` with age.
async fn check_slot(node: &Node) {
    let slots = "select slot_name, plugin, database from pg_replication_slots";
    assert_eq!(rows(&mut open_shop(node).await, slots).await, ["sample|pgoutput|shop"]);
}

/// The nodes were killed while a transaction inserted into this table. Its locks must be gone too.
async fn check_open_transaction_is_gone(node: &Node) {
    let update = "update stock.heap set blob = null where item <> 'large' returning item";
    assert_eq!(rows(&mut open_shop(node).await, update).await, ["same", "same"]);
}

async fn write(node: &Node) {
    let mut session = open_shop(node).await;
    for statement in [
        "update orders set note = 'later' where id % 100 = 2",
        "insert into orders (customer, note) values (2, 'later')",
        "create table later (id int primary key references orders)",
        "insert into later select id from orders where note = 'later'",
    ] {
        rows(&mut session, statement).await;
    }
}

async fn check_written(node: &Node) {
    let counts = "select count(*), count(later.id) from orders left join later using (id)";
    assert_eq!(rows(&mut open_shop(node).await, counts).await, ["5401|61"]);
}

async fn start_nodes(cluster: &mut Cluster) {
    (0..NODES).for_each(|index| cluster.start_node(index));
    cluster.until_ready().await;
}

/// Does not start the nodes. They move to free ports, and find each other through `--join`.
fn unpack_nodes(release: Release, sample: &str) -> Cluster {
    let cluster = Cluster::prepare(crate::built_program(), NODES, &[]);
    for node in &cluster.nodes {
        release.unpack(&format!("{}-{sample}", node.name()), node.directory());
    }
    cluster
}

async fn three_nodes_that_were_killed_go_on(release: Release) {
    let mut cluster = unpack_nodes(release, "killed");
    start_nodes(&mut cluster).await;
    check_open_transaction_is_gone(&cluster.nodes[1]).await;
    check_answers(release, &cluster.nodes[0]).await;
    check_user(&cluster.nodes[1]).await;
    check_slot(&cluster.nodes[2]).await;
    write(&cluster.nodes[2]).await;

    for node in &cluster.nodes {
        crate::upgrade::until_risen(node).await;
    }

    // The second start reads files of both builds.
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    start_nodes(&mut cluster).await;
    check_written(&cluster.nodes[1]).await;
    check_slot(&cluster.nodes[0]).await;
    crate::check::find_nothing(&cluster, 0).await;
    // A repair from the other nodes would hide a file that this build cannot read.
    for node in &cluster.nodes {
        assert_eq!(node.metric("damaged").await, 0);
        assert_eq!(node.metric("recent_healings").await, 0);
    }
}

/// Restores the backups into a new node, with these further arguments of `quorate.restore`.
async fn restore(release: Release, arguments: &str) -> Cluster {
    let cluster = start(1, &[]).await;
    let directory = cluster.nodes[0].directory();
    release.unpack("backups", directory);
    let restore = format!("select quorate.restore('{}/backups'{arguments})", directory.display());
    rows(&mut cluster.connect(0).await, &restore).await;
    cluster
}

async fn the_incremental_backup_is_restored(release: Release) {
    let cluster = restore(release, "").await;
    let node = &cluster.nodes[0];
    check_answers(release, node).await;
    check_user(node).await;
    write(node).await;
    check_written(node).await;
}

/// It has the orders as `fill.sql` inserted them.
async fn the_full_backup_is_restored(release: Release) {
    let cluster = restore(release, &format!(", at => '{}'", release.full_backup)).await;
    let orders = "select count(*), bool_and(customer = 1 + id % 6 and state = 'new' \
                  and total = round(id / 7.0, 2) and note = repeat('n', 400)) from orders";
    assert_eq!(rows(&mut open_shop(&cluster.nodes[0]).await, orders).await, ["6000|t"]);
}

/// Format level 1 did not record wrong clocks.
#[tokio::test]
async fn a_time_in_a_backup_of_level_1_is_refused_with_its_position() {
    let cluster = start(1, &[]).await;
    let (directory, position) = (cluster.nodes[0].directory(), OF_0_3.full_backup);
    OF_0_3.unpack("backups", directory);
    let restore = format!(
        "select quorate.restore('{}/backups', at => to_timestamp(({position} >> 18) / 1000.0)::text)",
        directory.display()
    );
    let refusal = cluster.connect(0).await.query(&restore).await;
    assert!(refusal.as_ref().is_err_and(|error| error.to_string().contains(position)));
    assert_eq!(code(refusal), "55000");
}

macro_rules! test_release {
    ($module:ident, $release:ident) => {
        mod $module {
            #[tokio::test]
            async fn three_nodes_that_were_killed_go_on() {
                super::three_nodes_that_were_killed_go_on(super::$release).await;
            }

            #[tokio::test]
            async fn the_incremental_backup_is_restored() {
                super::the_incremental_backup_is_restored(super::$release).await;
            }

            #[tokio::test]
            async fn the_full_backup_is_restored() {
                super::the_full_backup_is_restored(super::$release).await;
            }
        }
    };
}

test_release!(of_46c79a4, OF_0_3);
test_release!(of_8c0af90, OF_0_4);
test_release!(of_6215571, OF_0_5);
