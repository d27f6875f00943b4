//! The commands that measure.

use super::Action::{Benchmark, Valued};
use super::{Command, Group, parsing};
use crate::{measure, suites, versus_library};

const fn benchmark(usage: &'static str, about: &'static str) -> Command {
    Command { usage, about, action: Benchmark }
}

pub(super) const MEASUREMENTS: Group = Group {
    name: "measure",
    title: "Measurements; tests/benchmarks/src/main.rs has the options [...]",
    commands: &[
        parsing(
            "versus-postgres [--help]",
            "measure three nodes beside PostgreSQL with two standbys",
            |options| Some(measure::versus_postgres(options)),
        ),
        benchmark(
            "versus-etcd [...]",
            "measure throughput, latency, processor time and memory beside a real etcd",
        ),
        benchmark(
            "versus-consul [...]",
            "measure keys, health queries and DNS beside the consul in PATH",
        ),
        benchmark(
            "versus-proxy [...]",
            "measure the sidecar of the mesh beside that of the consul in PATH",
        ),
        benchmark(
            "versus-one-thread [...]",
            "measure lists on one member, beside itself with one client thread",
        ),
        parsing(
            "versus-hashicorp [--pairs N] [--program PATH]",
            "compare the library quorate with hashicorp/raft, in N pairs of blocks.\n\
             PATH is a build of its example benchmark_member",
            |options| Some(versus_library::hashicorp(options)),
        ),
        parsing(
            "versus-openraft [--pairs N] [--program PATH]",
            "the same with openraft",
            |options| Some(versus_library::openraft(options)),
        ),
        parsing(
            "versus-dragonboat [--pairs N] [--program PATH]",
            "the same with dragonboat, in 1, 100 and 1,000 groups",
            |options| Some(versus_library::dragonboat(options)),
        ),
        Command {
            usage: "core-benchmark",
            about: "compare the core's speed with the crates raft and openraft",
            action: Valued { flag: "--rounds", default: "5", run: suites::core_benchmark },
        },
        benchmark(
            "check-perf [...]",
            "run `etcdctl check perf` with each load, beside a real etcd",
        ),
        benchmark("many-groups [...]", "measure puts over 64 ranges beside puts in one group"),
        benchmark(
            "console-load [...]",
            "measure the processor time of puts with and without open consoles",
        ),
        benchmark(
            "consul-load [...]",
            "measure the cost of Consul's agents, and health queries beside Consul",
        ),
        benchmark("big-store [--keys N ...]", "measure memory, disk and start time with many keys"),
        benchmark("steady-store [...]", "measure memory and disk under overwrites and compactions"),
        benchmark("catch-up [...]", "measure puts while a member catches up"),
        benchmark(
            "watch-load [...]",
            "check that 1,020 watchers receive all changes at 1,000 puts a second",
        ),
        benchmark("watch-stalled [...]", "measure puts with and without watchers that never read"),
        benchmark(
            "scale [...]",
            "measure the cost of a key, watcher, lease and connection at large numbers",
        ),
    ],
};
