//! Measures the memory, disk usage and speed of the real program, at sizes that are too large for
//! tests. It runs real processes on loopback with real clients.
//!
//! Every command prints the machine, tables for `docs/reference/performance.md`, and limits with
//! the measured figures. If a limit is exceeded, the exit status is 1.

/// A process of `consul agent`.
mod agent;
/// The options of a command.
mod arguments;
/// Five million keys on one member: memory, disk usage and start time.
mod big_store;
/// A member that was down or lost its disk catches up under load.
mod catch_up;
/// Checks that all members have the same keys, including all acknowledged puts.
mod compare;
/// The cost of open consoles.
mod console_load;
/// The cost of Consul's agents, and health queries beside Consul.
mod consul_load;
/// Keys and values that are derived from a number.
mod content;
/// Percentiles of latencies.
mod latency;
/// The numbers of all puts, and which of them were acknowledged.
mod ledger;
/// Puts at full speed or at a fixed rate.
mod load;
/// Memory, disk and processor usage.
mod machine;
/// The cost of keys, watchers, leases and connections at ten times their usual number.
mod scale;
/// A million puts over a thousand keys: memory and disk usage must not grow.
mod steady_store;
/// Tables in Markdown.
mod table;
/// Ratios to etcd, to Consul and to one thread, under the same loads.
mod versus;
/// Puts with many watchers, some of which never read.
mod watch_load;
/// Watchers that check whether they receive every event.
mod watchers;

use std::process::ExitCode;

use anyhow::Result;
use tokio::runtime::Builder;

use arguments::Arguments;

const USAGE: &str = "\
Usage: measure COMMAND [--OPTION VALUE ...]

big-store      memory, disk usage and start time of one member with many keys
  --keys N (5000000)  --key-bytes N (64)  --value-bytes N (256)
  --key-shape random|registry (random)    without, or with long common prefixes
  --starts N (5)      starts of each kind
steady-store   memory and disk usage of three members under overwrites and compactions
  --puts N (1000000)  --keys N (1000)     --value-bytes N (256)
  --compact-every N (20000)               puts between compactions, each to the revision of the last
catch-up       members that were down or lost their disk catch up under load
  --puts N (1000000)  --rate N (500)      puts while it is down; puts per second while it catches up
  --rounds N (3)      --baseline-s N (30) --patience-s N (900)
  --scenario away|wiped|both (both)
  --wiped-flags TEXT (--initial-cluster-state existing)   what the wiped member is started with
watch-load     whether many watchers each receive every event, once and in order
  --seconds N (60)
watch-stalled  puts with and without watchers that never read
  --stalled N (100)   --pairs N (10)      --run-s N (15)
both of these
  --keyed N (1000)    --streams N (12)    keys, each with a watcher; the streams that these share
  --whole N (20)      watchers of everything, each on a stream of its own
  --rate N (1000)     --value-bytes N (256)                puts a second
versus-etcd    ratios to etcd under the same loads, in alternating blocks; needs Go, and strace
  --rows NAME,... (load)                  load: put-1 put rate-75 get serializable range txn watch lease
                                          raw: raw-put raw-get raw-serializable
                                          all: also rate-25 rate-50 rate-90 small-store footprint failover
  --pairs N (20)      --block-ms N (5000) pairs of blocks in each row; average time of a block
  --keys N (1000000)                      for the row footprint
  --program PATH (this build)             --server-flags are for this side only
  --against PATH (etcd)                   --against-flags TEXT ()   it runs under the name etcd
  --output DIRECTORY (target/versus-etcd) for blocks.csv and ratios.svg
  --tool PATH (built with Go)             etcd's benchmark; with this and --against, Go is not needed
versus-consul  ratios to Consul, with three servers each
  --rows NAME,... (all)                   put-1 put get consistent health dns
  --against PATH (consul)                 --clients-on all|leader (all)
versus-proxy   ratios to Consul's built-in proxy, with a sidecar at each end of a call
  --rows NAME,... (all)                   bulk-1 bulk trip-1 trip connect
  --against PATH (consul)
versus-one-thread   ratios of one member to itself with one client thread, under lists
  --rows NAME,... (all)                   list tls-list json tls-json
  --keys N (50)       in a list           --against-flags TEXT (--client-threads 1)
all three of these
  --pairs N (10)      --block-ms N (2000) --program PATH (this build)
  --output DIRECTORY (target/COMMAND)
many-groups    puts over 64 ranges, beside puts in the one group of `quorate server`
  --pairs N (12)      --puts N (100000)   in a block; a single client sends a hundredth
  --program PATH (quorate-range-tested of this build)       --against PATH (this build)
check-perf     `etcdctl check perf` with each load, on both sides; takes --program and --against
scale          the cost of one item at these sizes, and at a tenth of them; without
               --server-flags, the member does not scrub
  --keys N (10000000) --watchers N (100000)  --leases N (100000)
  --clients N (10000) connections; needs that `ulimit -n`   --value-bytes N (1048576)
console-load   processor time of a put, with the console open on all three members and on none
  --rate N (5000)     --pairs N (20)      --block-s N (5)   --program PATH (this build)
consul-load    the cost of idle agents, after the row health of versus-consul
  --agents N (1000)   --pairs N (5)       --program PATH (this build)   --against PATH (consul)
every command
  --connections N (8) --in-flight N (32)  of the load at full speed; in flight on each connection
  --server-flags TEXT ()                  more flags for every member
";

fn main() -> ExitCode {
    let words = std::env::args().skip(1);
    match run(words.collect()) {
        Ok(status) => status,
        Err(error) => {
            eprintln!("measure: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(words: Vec<String>) -> Result<ExitCode> {
    if words.iter().any(|word| word == "--help") {
        print!("{USAGE}");
        return Ok(ExitCode::SUCCESS);
    }
    println!("command: {}", words.join(" "));
    let mut words = words.into_iter();
    let command = words.next().unwrap_or_default();
    let mut arguments = Arguments::parse(words)?;
    let mut builder = match command.as_str() {
        // On one thread, the client takes less processor time from the member.
        "versus-one-thread" | "versus-proxy" => Builder::new_current_thread(),
        _ => Builder::new_multi_thread(),
    };
    let runtime = builder.enable_all().build()?;
    let bars = match command.as_str() {
        "big-store" => runtime.block_on(big_store::run(&mut arguments))?,
        "steady-store" => runtime.block_on(steady_store::run(&mut arguments))?,
        "catch-up" => runtime.block_on(catch_up::run(&mut arguments))?,
        "watch-load" => runtime.block_on(watch_load::run(&mut arguments))?,
        "watch-stalled" => runtime.block_on(watch_load::run_stalled(&mut arguments))?,
        "console-load" => runtime.block_on(console_load::run(&mut arguments))?,
        "consul-load" => runtime.block_on(consul_load::run(&mut arguments))?,
        "scale" => runtime.block_on(scale::run(&mut arguments))?,
        "many-groups" => runtime.block_on(versus::many_groups::run(&mut arguments))?,
        "check-perf" => runtime.block_on(versus::run_check_perf(&mut arguments))?,
        "versus-consul" => runtime.block_on(versus::consul::run(&mut arguments))?,
        "versus-one-thread" => runtime.block_on(versus::one_thread::run(&mut arguments))?,
        "versus-proxy" => runtime.block_on(versus::proxy::run(&mut arguments))?,
        "versus-etcd" => runtime.block_on(versus::run(&mut arguments))?,
        _ => {
            eprint!("{USAGE}");
            return Ok(ExitCode::from(2));
        }
    };
    bars.print();
    Ok(if bars.all_hold() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
