//! `quorate demo`: `quorate dev --sql` with a sample shop, and customers who use it.
//!
//! The load lists the latest orders up to four times a second. After eight lists, it places an
//! order, ships another and deletes the oldest. `orders` has no index on `placed_at`, so that the
//! tutorial has a costly statement to find.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use quorate_net::random_u64;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::sql::{self, Database, Model, Session};
use super::state::io_error;
use super::{DevError, DevOptions};
use crate::printing::say;

/// The default data directory, in the user's state directory.
pub(super) const DIRECTORY: &str = "demo";
/// Marks a database that the demo has created, and may write to.
const MARK_FILE: &str = "demo";
/// Small ranges let a small sample split, and a stopped node is replaced while the user watches.
const SETUP: [&str; 5] = [
    "ALTER SYSTEM SET quorate.range_max_bytes = '256kB'",
    "ALTER SYSTEM SET quorate.dead_node_timeout = '30s'",
    include_str!("shop.sql"),
    "ANALYZE",
    "SELECT pg_stat_statements_reset()",
];
const SETUP_ATTEMPTS: usize = 3;
/// The rows of `shop.sql`.
const CUSTOMERS: u64 = 250;
const PRODUCTS: u64 = 24;
const ORDERS: u64 = 20_000;
/// Keeps the missing index costlier than COMMIT, also on a slow disk.
const VISITS_PER_ORDER: usize = 8;
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// On a slow machine, the load rests this many times as long as it works.
const REST_FACTOR: u32 = 5;
const LATEST_ORDERS: &str = "SELECT o.placed_at, c.name, c.city FROM orders o \
    JOIN customers c ON c.id = o.customer_id ORDER BY o.placed_at DESC LIMIT 10";

/// The flags of `quorate demo`.
#[derive(Debug, Args)]
pub(crate) struct DemoOptions {
    /// Data directory of the demo [default: ~/.local/state/quorate/demo].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Delete the data of the existing demo and create a new one.
    #[arg(long)]
    fresh: bool,
    /// Create the sample, but run no statements in the background.
    #[arg(long)]
    no_load: bool,
    /// SQL port of the first node, if it is free; 0 for any free ports [default: 5432].
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(..=sql::FIRST_PORT_MAX))]
    sql_port: Option<u16>,
    /// Port of the playground on 127.0.0.1 [default: a free one].
    #[arg(long, value_name = "PORT")]
    playground_port: Option<u16>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Demo {
    Idle,
    WithLoad,
}

impl From<DemoOptions> for DevOptions {
    fn from(options: DemoOptions) -> Self {
        let DemoOptions { data_dir, fresh, no_load, sql_port, playground_port } = options;
        let demo = Some(if no_load { Demo::Idle } else { Demo::WithLoad });
        Self { data_dir, fresh, playground_port, sql: true, sql_port, demo, ..Self::default() }
    }
}

/// Refuses a database of `quorate dev`, which may have a table `orders` of its own.
pub(super) fn claim(directory: &Path) -> Result<(), DevError> {
    let nodes = directory.join(sql::DIRECTORY);
    let mark = nodes.join(MARK_FILE);
    if !mark.exists() && fs::read_dir(&nodes).is_ok_and(|mut files| files.next().is_some()) {
        return Err(DevError::NoDemo(directory.to_owned()));
    }
    fs::create_dir_all(&nodes)
        .and_then(|()| fs::write(&mark, ""))
        .map_err(|error| io_error(&mark, error))
}

impl Demo {
    /// Creates the shop unless it exists, and starts the load. Returns a sentence for the user.
    pub(super) async fn open(self, database: &Arc<Database>) -> String {
        let mut attempts = 1;
        while let Err(error) = create(database).await {
            if attempts == SETUP_ATTEMPTS {
                return format!(
                    "Cannot create the sample shop: {error}\nTo start over, use --fresh."
                );
            }
            attempts += 1;
            sleep(PAUSE_MIN).await;
        }
        let tables = "The sample shop has the tables customers, products and orders";
        if self == Self::Idle {
            return format!("{tables}.");
        }
        database.spawn(run_load(Arc::clone(database)));
        format!("{tables}, and a gentle load runs on it.")
    }
}

async fn create(database: &Database) -> Result<(), String> {
    let mut session = Session::open(&database.read(Model::url)).await?;
    if session.run("SELECT to_regclass('orders') IS NULL").await?.text() == "t" {
        say("quorate dev: creating the sample shop\n");
        for statements in SETUP {
            session.run(statements).await?;
        }
    }
    Ok(())
}

/// Uses the healthiest node. Never returns.
async fn run_load(database: Arc<Database>) {
    let mut last_error = String::new();
    loop {
        let url = database.read(Model::url);
        tokio::select! {
            () = database.until(|model| model.url() != url) => {}
            Err(error) = serve_customers(&url, &database.load_turn) => {
                if error != last_error {
                    database.change(|model| model.note(format!("the shop's load failed: {error}")));
                }
                last_error = error;
                sleep(PAUSE_MAX).await;
            }
        }
    }
}

/// Returns at the first error.
async fn serve_customers(url: &str, turns: &Mutex<()>) -> Result<(), String> {
    let mut turn = turns.lock().await;
    let mut session = Session::open(url).await?;
    loop {
        place_order(&mut session).await?;
        for _ in 0..VISITS_PER_ORDER {
            let (began, product) = (Instant::now(), one_of(PRODUCTS));
            session.run(LATEST_ORDERS).await?;
            session.run(&format!("SELECT name, price FROM products WHERE id = {product}")).await?;
            drop(turn);
            sleep((began.elapsed() * REST_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
            turn = turns.lock().await;
        }
    }
}

async fn place_order(session: &mut Session) -> Result<(), String> {
    let [customer, product, quantity] = [CUSTOMERS, PRODUCTS, 3].map(one_of);
    let order = format!(
        "BEGIN; INSERT INTO orders (customer_id, product_id, quantity) \
         VALUES ({customer}, {product}, {quantity}) RETURNING id"
    );
    let id = session.run(&order).await?.text();
    // The shop keeps its size, however long it runs.
    let rest = format!(
        "UPDATE orders SET status = 'shipped' WHERE id = {id} - 10; \
         DELETE FROM orders WHERE id = {id} - {ORDERS}; COMMIT"
    );
    session.run(&rest).await.map(drop)
}

fn one_of(count: u64) -> u64 {
    1 + random_u64() % count
}
