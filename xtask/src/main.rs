//! `cargo xtask`: the repository's own checks, test suites and measurements. They run the same by
//! hand and in CI.

mod book;
mod check;
mod costs;
mod crate_map;
mod deny;
mod deploy;
mod dist;
mod family;
mod files;
mod gate;
mod linted_build;
mod long;
mod measure;
mod mutants;
mod processes;
mod program;
mod reference;
mod release;
mod released;
mod run;
mod seeds;
mod sql;
mod suites;
mod tidy;
mod tools;
mod tutorials;
mod versus_library;
mod web;
mod workspace;

use std::process::ExitCode;

use anyhow::Result;

use family::Family;
use mutants::Finder;
use program::Program;
use suites::Profile;

const USAGE: &str = "\
Usage: cargo xtask COMMAND

  check [raft|store|sql | --no-tests]
                             check formatting, tidy and clippy, and run the tests without processes
  crate-map                  write crates/README.md from the manifests
  tidy                       check the sources: dependencies, lengths, phrases, links
  lines                      print the lines of each crate that are not for tests
  ci [...]                   the gate; .ci/run starts it, and lists its options
  web build|test|screenshots build the pages of console and playground; check them and test them in
                             Chromium; take the pictures in docs/images from an optimised build
  deny                       check the dependencies: licences, duplicates, sources, advisories
  book [--check]             write the manual as HTML to target/book; with --check, also test its search
  dist [--program PATH]      build the archive, image and chart of a release, or package this program
  release-test [--program PATH]
                             package the program, and run the archive, image and chart. Needs root
  install-test git|crates    run the demo after `cargo install --git`; or run the library's counter,
                             built from the packaged crates
  reference [--check] [--program PATH]
                             write the manual's pages of flags and metrics; with --check, compare them
  tutorials [--program PATH] run the commands of the manual's tutorials
  mutants [--check | NAME...]
                             break the code on purpose, and check that the simulator notices. With
                             names, only the variants whose names contain one of them; with --check,
                             only test that the patches apply
  explorer-mutants [--check | NAME...]
                             the same for the explorer
  test-mutants [--check | NAME...]
                             the same for ordinary tests
  range-mutants [--check | [--seeds N] NAME...]
                             the same for the tests of ranges and transactions. With --seeds, first
                             try N seeds of their simulator
  compile-mutants COMMIT     check that the variants whose files changed since COMMIT still compile
  long seeds|crash-images|fuzz [--until N]
                             continue a long run until N have passed on the present code
  chaos [--faults NAME,...] [--rounds N | --minutes N] [--election-timeout MS] [--seed S] [--server etcd]
                             rotate faults on three real members under load
                             (docs/internals/reliability.md)
  raft-node [--runs N]       run the scenarios of the RaftNode API on five processes, N times
  kill-leader [--rounds N]   kill the leader under load, N times; no acknowledged write may be lost
  consistency [--rounds N]   use all members at once; no answer may be older than an earlier one. Then
                             the same while members are killed or stopped, N times
  kill-all [--rounds N]      kill all members at once, N times; no answer may be older than before
  upgrade [--rounds N]       upgrade members of the latest release under load, and back, N times
  ranges [--rounds N]        check transactions on real nodes under N faults, and memory under large loads
  sql-tools                  run psql and pgbench on three nodes, also through kills and splits
  sql-drivers                run a program with each of five drivers for PostgreSQL
  sql-replication            replicate to PostgreSQL 18, and to Debezium
  sql-import                 import from a running PostgreSQL 18, with kills
  sql-dumps                  move a database from PostgreSQL 18 to Quorate, and back
  sql-upgrade                upgrade database nodes of the latest release under load
  sql-compare [--help]       compare generated queries with PostgreSQL 18
  sql-record PATH...         write the answers of PostgreSQL 18 into these logic files
  sql-recordings             check the scripts with several sessions against PostgreSQL 18
  sql-seeds [--count N]      run SQL sessions on simulated nodes with faults, for N seeds
  sql-scale                  test and measure growth, zones, feeds, backups and idle ranges
  deploy                     run the Helm chart under Kubernetes' control plane, and check the units
                             and the dashboards
  every-byte                 damage each byte of a store's files in turn
  large-state                send a state of 1 GB to a new member of the library
  costs [--help]             count what one operation costs, and fail if a count has risen
  versus-postgres [--help]   measure three nodes beside PostgreSQL with two standbys
  restored                   test membership, repair and users on restored and imported clusters
  replace-members            replace three members under load, one after the other
  large-repair               damage one value in a store of 1 GB; no request may fail during the repair
  many-leases [--leases N]   grant N leases, of which half end at once, and none early
  core-benchmark [--rounds N]
                             compare the core's speed with the crates raft and openraft, N times
  versus-hashicorp [--pairs N] [--program PATH]
                             compare the library quorate with hashicorp/raft, in N pairs of blocks.
                             PATH is a build of its example benchmark_member
  versus-openraft [--pairs N] [--program PATH]
                             the same with openraft
  etcdctl                    test three members with the real etcdctl
  etcd-file                  test databases for etcd with the real etcd and etcdutl
  clients                    test three members with the published clients in Go, Node and Rust
  differential [--sequences N] [--seed S]
                             send the same calls to a real etcd and to three members, N sequences from
                             seeds S, S+1, ...; all answers must be equal
  imports [--histories N] [--seed S] [--etcd SERIES|PATH,...]
                             run N random histories on etcd 3.5, 3.6 and 3.7, kill or stop it, and
                             import its files; the result must answer as the restarted etcd does
  migration [--etcd SERIES,...]
                             move in from a running etcd 3.5, 3.6 and 3.7, through outages
  kubernetes-migration [--megabytes N]
                             the same under the kube-apiserver in PATH, with N MB of other data
  s3-backups                 make scheduled backups in SeaweedFS, also through an outage
  consul-differential [--sequences N]
                             the same for Consul's API, with the real consul in PATH
  mesh                       test the mesh with other proxies; QUORATE_TEST_CONSUL=PATH adds Consul's
  nomad                      shift the traffic of a job of the real Nomad; needs root
  console-load [...]         measure the processor time of puts with and without open consoles
  consul-load [...]          measure the cost of Consul's agents, and health queries beside Consul
  big-store [--keys N ...]   measure memory, disk and start time with many keys
  steady-store [...]         measure memory and disk under overwrites and compactions
  catch-up [...]             measure puts while a member catches up
  watch-load [...]           check that 1,020 watchers receive all changes at 1,000 puts a second
  watch-stalled [...]        measure puts with and without watchers that never read
  versus-etcd [...]          measure throughput, latency, processor time and memory beside a real etcd
  versus-consul [...]        measure keys, health queries and DNS beside the consul in PATH
  versus-proxy [...]         measure the sidecar of the mesh beside that of the consul in PATH
  versus-one-thread [...]    measure lists on one member, beside itself with one client thread
  many-groups [...]          measure puts over 64 ranges beside puts in one group
  check-perf [...]           run `etcdctl check perf` with each load, beside a real etcd
  scale [...]                measure the cost of a key, watcher, lease and connection at large numbers

The options of the commands with [...] are in tests/benchmarks/src/main.rs.
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let result = arguments.split_first().and_then(|(name, options)| execute(name, options));
    match result {
        Some(Ok(())) => ExitCode::SUCCESS,
        Some(Err(error)) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
        None => {
            eprint!("{USAGE}");
            ExitCode::from(2)
        }
    }
}

/// Executes a command. Returns `None` if the command line is invalid.
fn execute(name: &str, options: &[&str]) -> Option<Result<()>> {
    Some(match (name, options) {
        ("tidy", []) => tidy::run(),
        ("crate-map", []) => crate_map::write(),
        ("lines", []) => tidy::lines(),
        ("check", []) => check::run(None),
        ("check", ["--no-tests"]) => check::lints("--workspace").map(drop),
        ("check", [family]) => check::run(Some(Family::parse(family)?)),
        ("ci", _) => gate::run(options),
        ("compile-mutants", [commit]) => mutants::compile_changed(commit),
        ("web", ["build"]) => web::build(),
        ("web", ["test"]) => web::test(),
        ("web", ["screenshots"]) => web::screenshots(),
        ("costs", _) => costs::run(options),
        ("deny", []) => deny::run(),
        ("book", []) => book::run(),
        ("book", ["--check"]) => book::check(),
        ("dist", _) => dist::run(Program::from_options(options)?),
        ("release-test", _) => release::run(Program::from_options(options)?),
        ("install-test", ["git"]) => release::install::from_git(),
        ("install-test", ["crates"]) => release::install::from_packages(),
        ("reference", _) => reference::run(reference::Options::parse(options)?),
        ("tutorials", _) => tutorials::run(Program::from_options(options)?),
        ("console-load" | "consul-load" | "many-groups", _) => measure::run(name, options),
        ("sql-tools", []) => sql::tools(Profile::Release),
        ("sql-drivers", []) => sql::drivers(),
        ("sql-upgrade", []) => sql::upgrade(),
        ("sql-import", []) => sql::import(""),
        ("sql-dumps", []) => sql::dumps(),
        ("sql-replication", []) => sql::replication(),
        ("sql-compare", _) => sql::compare(Profile::Release, options),
        ("sql-record", [_, ..]) => sql::record(options),
        ("sql-recordings", []) => sql::recordings(),
        ("deploy", []) => deploy::run(),
        ("sql-scale", []) => sql::scale(),
        ("versus-postgres", _) => sql::versus(options),
        ("mutants", ["--check"]) => mutants::check(Finder::Simulator),
        ("mutants", names) => mutants::run(Finder::Simulator, names),
        ("explorer-mutants", ["--check"]) => mutants::check(Finder::Explorer),
        ("explorer-mutants", names) => mutants::run(Finder::Explorer, names),
        ("test-mutants", ["--check"]) => mutants::check(Finder::Test),
        ("test-mutants", names) => mutants::run(Finder::Test, names),
        ("range-mutants", ["--check"]) => mutants::check(Finder::Ranges { seeds: 0 }),
        ("range-mutants", ["--seeds", seeds, names @ ..]) => {
            mutants::run(Finder::Ranges { seeds: seeds.parse().ok()? }, names)
        }
        ("range-mutants", names) => mutants::run(Finder::Ranges { seeds: 0 }, names),
        ("long", [name]) => long::run(name, None),
        ("long", [name, "--until", goal]) => long::run(name, Some(goal)),
        _ => return execute_suite(name, options),
    })
}

/// The same for suites and measurements.
fn execute_suite(name: &str, options: &[&str]) -> Option<Result<()>> {
    const PROFILE: Profile = Profile::Release;
    /// Sequences of calls for `differential`, and their first seed.
    const SEQUENCES: &str = "5000";
    const SEED: &str = "1";
    // The value of the command's only option.
    let value = |flag: &str, default| match *options {
        [] => Some(default),
        [name, value] if name == flag => Some(value),
        _ => None,
    };
    Some(match (name, options) {
        ("chaos", _) => suites::chaos(PROFILE, options),
        ("raft-node", _) => suites::raft_node(PROFILE, value("--runs", "1")?),
        ("kill-leader", _) => suites::kill_leader(PROFILE, value("--rounds", "20")?),
        ("consistency", _) => suites::consistency(PROFILE, value("--rounds", "50")?),
        ("ranges", _) => suites::ranges(value("--rounds", "200")?),
        ("kill-all", _) => suites::kill_all(PROFILE, value("--rounds", "50")?),
        ("upgrade", _) => suites::upgrade(PROFILE, value("--rounds", "5")?),
        ("restored", []) => suites::restored(PROFILE).and_then(|()| suites::imported(PROFILE)),
        ("replace-members", []) => suites::replace_members(PROFILE),
        ("sql-seeds", _) => seeds::sql(PROFILE, value("--count", "200")?),
        ("every-byte", []) => suites::every_byte(),
        ("large-state", []) => suites::large_state(),
        ("large-repair", []) => suites::large_repair(PROFILE),
        ("many-leases", _) => suites::many_leases(PROFILE, value("--leases", "100000")?),
        ("versus-hashicorp", _) => versus_library::hashicorp(options),
        ("versus-openraft", _) => versus_library::openraft(options),
        ("core-benchmark", _) => suites::core_benchmark(value("--rounds", "5")?),
        ("etcdctl", []) => suites::etcdctl(PROFILE),
        ("etcd-file", []) => suites::etcd_file(PROFILE),
        ("imports", _) => suites::imports(Profile::Debug, options),
        ("migration", _) => suites::migration(Profile::Debug, value("--etcd", "3.5,3.6,3.7")?),
        ("kubernetes-migration", _) => suites::kubernetes_migration(value("--megabytes", "1000")?),
        ("s3-backups", []) => suites::s3_backups(),
        ("consul-differential", _) => {
            suites::consul_differential(Profile::Debug, value("--sequences", SEQUENCES)?)
        }
        ("mesh", []) => suites::mesh(Profile::Debug),
        ("nomad", []) => suites::nomad(Profile::Debug),
        ("clients", []) => suites::clients(PROFILE),
        (
            "differential",
            ["--sequences", sequences, "--seed", seed] | ["--seed", seed, "--sequences", sequences],
        ) => suites::differential(PROFILE, sequences, seed),
        ("differential", ["--seed", seed]) => suites::differential(PROFILE, SEQUENCES, seed),
        ("differential", _) => {
            suites::differential(PROFILE, value("--sequences", SEQUENCES)?, SEED)
        }
        (
            "big-store" | "steady-store" | "catch-up" | "watch-load" | "watch-stalled"
            | "versus-etcd" | "versus-consul" | "versus-proxy" | "versus-one-thread" | "check-perf"
            | "scale",
            _,
        ) => measure::run(name, options),
        _ => return None,
    })
}
