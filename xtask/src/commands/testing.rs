//! The commands that run simulators and suites.

use anyhow::Result;

use super::Action::Valued;
use super::{Command, Group, parsing, plain};
use crate::mutants::{self, Finder};
use crate::program::Profile::{Checked, Debug, Release};
use crate::{long, seeds, sql, suites};

/// Sequences of calls for `differential`, and their first seed.
const SEQUENCES: &str = "5000";
const SEED: &str = "1";

pub(super) const SIMULATION: Group = Group {
    name: "simulation",
    title: "Long runs, and broken variants of the code",
    commands: &[
        parsing(
            "long RUN [--until N] | --outdated",
            "continue a long run until N have passed on the present code: store-seeds,\n\
             range-seeds, sql-seeds, crash-images or fuzz. --outdated lists the runs\n\
             that a release still needs",
            |options| match *options {
                ["--outdated"] => Some(long::report_outdated()),
                [name] => Some(long::run(name, None)),
                [name, "--until", goal] => Some(long::run(name, Some(goal))),
                _ => None,
            },
        ),
        Command {
            usage: "sql-seeds",
            about: "run SQL sessions on simulated nodes with faults, for this many seeds",
            action: Valued {
                flag: "--count",
                default: "200",
                run: |count| seeds::sql(Checked, count.parse()?),
            },
        },
        plain("every-byte", "damage each byte of a store's files in turn", suites::every_byte),
        parsing(
            "mutants [--check | NAME...]",
            "break the code on purpose, and check that the simulator notices. With\n\
             names, only the variants whose names contain one of them; with --check,\n\
             only test that the patches apply",
            |options| Some(mutate(Finder::Simulator, options)),
        ),
        parsing("explorer-mutants [--check | NAME...]", "the same for the explorer", |options| {
            Some(mutate(Finder::Explorer, options))
        }),
        parsing("test-mutants [--check | NAME...]", "the same for ordinary tests", |options| {
            Some(mutate(Finder::Test, options))
        }),
        parsing(
            "range-mutants [--check | [--seeds N] NAME...]",
            "the same for the tests of ranges and transactions. With --seeds, first\n\
             try N seeds of their simulator",
            |options| match options {
                ["--seeds", seeds, names @ ..] => {
                    Some(mutants::run(Finder::Ranges { seeds: seeds.parse().ok()? }, names))
                }
                _ => Some(mutate(Finder::Ranges { seeds: 0 }, options)),
            },
        ),
        parsing(
            "compile-mutants COMMIT",
            "check that the variants whose files changed since COMMIT still compile",
            |options| match options {
                [commit] => Some(mutants::compile_changed(commit)),
                _ => None,
            },
        ),
    ],
};

pub(super) const STORE: Group = Group {
    name: "store",
    title: "Real members of the store and the library under faults",
    commands: &[
        parsing(
            "chaos [--faults NAME,...] [--rounds N | --minutes N] [--election-timeout MS] \
             [--seed S] [--server etcd]",
            "rotate faults on three members under load (docs/internals/reliability.md)",
            |options| Some(suites::chaos(Release, options)),
        ),
        Command {
            usage: "raft-node",
            about: "run the scenarios of the RaftNode API on five processes",
            action: Valued {
                flag: "--runs",
                default: "1",
                run: |count| suites::raft_node(Release, count),
            },
        },
        Command {
            usage: "kill-leader",
            about: "kill the leader under load; no acknowledged write may be lost",
            action: Valued {
                flag: "--rounds",
                default: "20",
                run: |count| suites::kill_leader(Release, count),
            },
        },
        Command {
            usage: "consistency",
            about: "use all members at once; no answer may be older than an earlier one. Then\n\
             the same while members are killed or stopped",
            action: Valued {
                flag: "--rounds",
                default: "50",
                run: |count| suites::consistency(Release, count),
            },
        },
        Command {
            usage: "kill-all",
            about: "kill all members at once; no answer may be older than before",
            action: Valued {
                flag: "--rounds",
                default: "50",
                run: |count| suites::kill_all(Release, count),
            },
        },
        Command {
            usage: "upgrade",
            about: "upgrade members of the last release under load, and back",
            action: Valued {
                flag: "--rounds",
                default: "5",
                run: |count| suites::upgrade(Release, count),
            },
        },
        plain(
            "restored",
            "test membership, repair and users on restored and imported clusters",
            || suites::restored(Release).and_then(|()| suites::imported(Release)),
        ),
        plain("copy-tools", "restore each kind of process with rsync, tar, cp and Btrfs", || {
            suites::copy_tools(Release)
        }),
        plain("replace-members", "replace three members under load, one after the other", || {
            suites::replace_members(Release)
        }),
        plain(
            "large-repair",
            "damage one value in a store of 1 GB; no request may fail during the repair",
            || suites::large_repair(Release),
        ),
        plain(
            "large-state",
            "send states of 1 GB in memory and 2 GB on disk to members of the library",
            suites::large_state,
        ),
        Command {
            usage: "many-leases",
            about: "grant leases, of which half end at once, and none early",
            action: Valued {
                flag: "--leases",
                default: "100000",
                run: |count| suites::many_leases(Release, count),
            },
        },
    ],
};

pub(super) const PEERS: Group = Group {
    name: "peers",
    title: "The store with etcd, Consul and their clients",
    commands: &[
        plain("etcdctl", "test three members with the real etcdctl", || suites::etcdctl(Release)),
        plain("etcd-file", "test databases for etcd with the real etcd and etcdutl", || {
            suites::etcd_file(Release)
        }),
        plain(
            "clients",
            "test three members with the published clients in Go, Node and Rust",
            || suites::clients(Release),
        ),
        parsing(
            "differential [--sequences N] [--seed S]",
            "send the same calls to a real etcd and to three members, N sequences from\n\
             seeds S, S+1, ...; all answers must be equal",
            differential,
        ),
        parsing(
            "imports [--histories N] [--seed S] [--etcd SERIES|PATH,...]",
            "run N random histories on etcd 3.5, 3.6 and 3.7, kill or stop it, and\n\
             import its files; the result must answer as the restarted etcd does",
            |options| Some(suites::imports(Debug, options)),
        ),
        Command {
            usage: "migration",
            about: "move in from a running etcd of each series, through outages",
            action: Valued {
                flag: "--etcd",
                default: "3.5,3.6,3.7",
                run: |series| suites::migration(Debug, series),
            },
        },
        Command {
            usage: "kubernetes-migration",
            about: "the same under the kube-apiserver in PATH, with this much other data",
            action: Valued {
                flag: "--megabytes",
                default: "1000",
                run: suites::kubernetes_migration,
            },
        },
        plain(
            "s3-backups",
            "back up store and database to SeaweedFS, also through an outage",
            || sql::outage_of_s3().and_then(|()| suites::s3_backups()),
        ),
        Command {
            usage: "consul-differential",
            about: "send the same requests to the consul in PATH; all answers must be equal",
            action: Valued {
                flag: "--sequences",
                default: SEQUENCES,
                run: |count| suites::consul_differential(Debug, count),
            },
        },
        plain(
            "mesh",
            "test the mesh with other proxies; QUORATE_TEST_CONSUL=PATH adds Consul's",
            || suites::mesh(Debug),
        ),
        plain("nomad", "shift the traffic of a job of the real Nomad; needs root", || {
            suites::nomad(Debug)
        }),
    ],
};

pub(super) const SQL: Group = Group {
    name: "sql",
    title: "Real nodes of the database",
    commands: &[
        parsing(
            "sql-record PATH...",
            "write the answers of PostgreSQL 18 into these logic files",
            |paths| (!paths.is_empty()).then(|| sql::record(paths)),
        ),
        parsing(
            "sql-compare [--help]",
            "compare generated queries with PostgreSQL 18",
            |options| Some(sql::compare(Release, options)),
        ),
        plain(
            "sql-recordings",
            "check the scripts with several sessions against PostgreSQL 18",
            sql::recordings,
        ),
        plain(
            "sql-tools",
            "run psql and pgbench on three nodes, also through kills and splits",
            || sql::tools(Release),
        ),
        plain(
            "sql-drivers",
            "run a program with each of five drivers for PostgreSQL",
            sql::drivers,
        ),
        plain("sql-replication", "replicate to PostgreSQL 18, and to Debezium", sql::replication),
        plain("sql-import", "import from a running PostgreSQL 18, with kills", || sql::import("")),
        plain("sql-import-older", "import from PostgreSQL 14 and 16", sql::import_from_older),
        plain("sql-dumps", "move a database from PostgreSQL 18 to Quorate, and back", sql::dumps),
        plain("sql-upgrade", "upgrade nodes of the last release under load", sql::upgrade),
        plain(
            "sql-scale",
            "test and measure growth, zones, feeds, backups and idle ranges",
            sql::scale,
        ),
        Command {
            usage: "ranges",
            about: "check transactions under this many faults, and memory under large loads",
            action: Valued { flag: "--rounds", default: "200", run: suites::ranges },
        },
    ],
};

fn mutate(finder: Finder, options: &[&str]) -> Result<()> {
    match options {
        ["--check"] => mutants::check(finder),
        names => mutants::run(finder, names),
    }
}

fn differential(options: &[&str]) -> Option<Result<()>> {
    let (mut sequences, mut seed) = (SEQUENCES, SEED);
    for option in options.chunks(2) {
        match *option {
            ["--sequences", value] => sequences = value,
            ["--seed", value] => seed = value,
            _ => return None,
        }
    }
    Some(suites::differential(Release, sequences, seed))
}
