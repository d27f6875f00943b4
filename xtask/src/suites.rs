//! Runs suites with real processes that take too long for `cargo test`, or depend on the machine's
//! load.

use anyhow::{Context, Result, bail, ensure};

use crate::program::{self, Profile, test_command};
use crate::run::{self, cargo_command, command, exists, run_command};
use crate::{released, tools, workspace};

/// Runs tests of the conformance suite, including tests that `cargo test` ignores.
fn conformance(profile: Profile, arguments: &[&str], variables: &[(&str, &str)]) -> Result<()> {
    let mut cargo = test_command(profile, "conformance");
    cargo.args(["--test", "conformance", "--"]);
    cargo
        .args(["--include-ignored", "--nocapture"])
        .args(arguments)
        .envs(variables.iter().copied());
    run_command(&mut cargo)
}

fn count(text: &str) -> Result<&str> {
    let number: u32 = text.parse().with_context(|| format!("`{text}` is not a number"))?;
    ensure!(number > 0, "the number must be at least 1");
    Ok(text)
}

/// Runs the ten scenarios of the RaftNode API. Each node is a process behind a proxy.
pub(crate) fn raft_node(profile: Profile, runs: &str) -> Result<()> {
    let test = ["--exact", "raft_node::scenarios"];
    conformance(profile, &test, &[("QUORATE_RUNS", count(runs)?)])
}

/// Kills the leader repeatedly under a steady load.
pub(crate) fn kill_leader(profile: Profile, rounds: &str) -> Result<()> {
    let test = ["--exact", "kill_leader::nothing_acknowledged_is_lost"];
    conformance(profile, &test, &[("QUORATE_ROUNDS", count(rounds)?)])
}

/// Uses all members at once, without faults and then while members are killed and stopped.
pub(crate) fn consistency(profile: Profile, rounds: &str) -> Result<()> {
    for test in [
        "consistency::members_answer_as_one_store",
        "consistency::members_that_are_killed_or_stopped_answer_as_one_store",
    ] {
        conformance(profile, &["--exact", test], &[("QUORATE_ROUNDS", count(rounds)?)])?;
    }
    Ok(())
}

/// Kills all members at once, repeatedly, while clients use them.
pub(crate) fn kill_all(profile: Profile, rounds: &str) -> Result<()> {
    let test = "consistency::members_that_were_all_killed_answer_nothing_older";
    conformance(profile, &["--exact", test], &[("QUORATE_ROUNDS", count(rounds)?)])
}

/// Makes calls through the proxies of other projects, and has Go verify rotated roots.
pub(crate) fn mesh(profile: Profile) -> Result<()> {
    tools::require(&["envoy", "traefik"])?;
    tools::require(&["go"])?;
    let mut authority = test_command(profile, "quorate-consul-authority");
    run_command(authority.args(["--", "--ignored", "go_accepts_every_valid_leaf"]))?;
    let tests = [
        "consul::mesh::foreign",
        "consul::mesh::envoy",
        "consul::mesh::http",
        "consul::mesh::gateways",
    ];
    conformance(profile, &tests, &[("QUORATE_TEST_ENVOY", "envoy")])
}

/// Shifts the traffic of a job of the real Nomad, while the leading server is killed. Needs root.
pub(crate) fn nomad(profile: Profile) -> Result<()> {
    tools::require(&["cni", "curl", "envoy", "ip", "jq", "nomad", "python"])?;
    conformance(profile, &["consul::mesh::nomad"], &[])
}

/// Rotates faults on real members.
pub(crate) fn chaos(profile: Profile, options: &[&str]) -> Result<()> {
    let (mut variables, mut upgrades) = (Vec::new(), released::is_in_history(released::LATEST));
    for option in options.chunks(2) {
        variables.push(match *option {
            ["--rounds", rounds] => ("QUORATE_ROUNDS", count(rounds)?),
            ["--minutes", minutes] => ("QUORATE_MINUTES", count(minutes)?),
            ["--election-timeout", ms] => ("QUORATE_TIMEOUT", count(ms)?),
            ["--seed", seed] => ("QUORATE_SEED", count(seed)?),
            ["--faults", names] => {
                upgrades &= names.split(',').any(|name| "upgrade".starts_with(name));
                ("QUORATE_FAULTS", names)
            }
            ["--server", "etcd"] => {
                upgrades = false;
                ("QUORATE_SERVER", "etcd")
            }
            _ => bail!("`{}` is no option of chaos: see `cargo xtask`", option.join(" ")),
        });
    }
    let program = upgrades.then(|| released::program(released::LATEST)).transpose()?;
    variables.extend(program.iter().filter_map(|it| Some(("QUORATE_RELEASED", it.to_str()?))));
    conformance(profile, &["--exact", "chaos::faults_rotate"], &variables)
}

/// The longest allowed pause without a successful write during an upgrade, in milliseconds.
const SILENCE: (&str, &str) = ("QUORATE_SILENCE_MS_MAX", "2500");

/// Upgrades a cluster from the latest release to this build and back, member by member, under load.
/// Then upgrades a group of the library.
pub(crate) fn upgrade(profile: Profile, rounds: &str) -> Result<()> {
    upgrade_store(profile, &[("QUORATE_ROUNDS", count(rounds)?), SILENCE])?;
    upgrade_library(profile)
}

/// Runs one round of [`upgrade`] for the gate. It prints the longest pause but does not
/// limit it, because a busy machine may be slow for other reasons.
pub(crate) fn upgrade_once(profile: Profile) -> Result<()> {
    run::all([upgrade_store(profile, &[("QUORATE_ROUNDS", "1")]), upgrade_library(profile)])
}

fn upgrade_store(profile: Profile, variables: &[(&str, &str)]) -> Result<()> {
    let program = released::program(released::LATEST)?;
    let program = program.to_str().context("the path of the repository is not UTF-8")?;
    tools::require(&["envoy"])?;
    let programs = [("QUORATE_RELEASED", program), ("QUORATE_TEST_ENVOY", "envoy")];
    conformance(profile, &["upgrade::", "rolling_upgrade"], &[variables, &programs].concat())
}

fn upgrade_library(profile: Profile) -> Result<()> {
    let counter = released::counter(released::LATEST)?;
    let (profile_name, packages) = (profile.name(), workspace::select(["quorate"]));
    run::cargo(&format!("build --quiet --profile {profile_name} {packages} --example counter"))?;
    let mut cargo = test_command(profile, "quorate");
    cargo.args(["--test", "library", "--", "--ignored", "rolling_upgrade"]);
    run_command(cargo.env("QUORATE_RELEASED_COUNTER", counter))
}

/// Runs the tests of membership, repair and users on clusters that were restored from a backup.
pub(crate) fn restored(profile: Profile) -> Result<()> {
    from_origin(profile, "restored")
}

/// The same on clusters that were imported from etcd.
pub(crate) fn imported(profile: Profile) -> Result<()> {
    with_go(|| from_origin(profile, "imported"))
}

fn from_origin(profile: Profile, origin: &str) -> Result<()> {
    let tests =
        ["membership::", "repair::", "auth::", "--skip", "under_load", "--skip", "differential::"];
    conformance(profile, &tests, &[("QUORATE_ORIGIN", origin)])
}

/// Restores every kind of process with rsync, tar, cp and Btrfs. The snapshots need root.
pub(crate) fn copy_tools(profile: Profile) -> Result<()> {
    tools::require(&["btrfs-progs", "rsync"])?;
    let (name, packages) = (profile.name(), workspace::select(["quorate"]));
    run::cargo(&format!("build --quiet --profile {name} {packages} --example http_service"))?;
    conformance(profile, &["copies::restores::"], &[])
}

/// Replaces all members under load, one after the other.
pub(crate) fn replace_members(profile: Profile) -> Result<()> {
    conformance(profile, &["--exact", "membership::all_members_are_replaced_under_load"], &[])
}

/// Damages one value in a store of 1 GB, and uses the member during its repair.
pub(crate) fn large_repair(profile: Profile) -> Result<()> {
    let test = "repair_streams::a_member_with_a_gigabyte_serves_during_its_repair";
    conformance(profile, &["--exact", test], &[])
}

/// Grants many leases, and lets half of them end.
pub(crate) fn many_leases(profile: Profile, leases: &str) -> Result<()> {
    let test = "many_leases::each_lasts_as_long_as_it_must_and_hardly_longer";
    conformance(profile, &["--exact", test], &[("QUORATE_LEASES", count(leases)?)])
}

/// Runs the long tests of the ranges on real nodes, one after the other.
pub(crate) fn ranges(rounds: &str) -> Result<()> {
    let rounds = count(rounds)?;
    let suites = [("ranges --", "quorate-range-tested"), ("sql -- nodes::", "quorate-sql-tested")];
    run::all(suites.map(|(tests, node)| {
        let mut cargo = cargo_command(&format!("test --quiet --workspace --test {tests}"));
        cargo.env("QUORATE_PROGRAM", program::build(Profile::Release, node)?);
        cargo.args(["--ignored", "--nocapture", "--test-threads=1"]);
        run_command(cargo.env("QUORATE_ROUNDS", rounds))
    }))
}

/// Damages each byte of a store's files in turn. A debug build would need hours.
pub(crate) fn every_byte() -> Result<()> {
    run::cargo("test --profile checked -p quorate-store -- --ignored anywhere_is_an_error")
}

/// Calls every SQL function with large arguments, and measures the time between its checkpoints.
pub(crate) fn checkpoints() -> Result<()> {
    run::cargo("test --profile checked -p quorate-sql-functions --test functions -- --ignored")
}

/// Sends a state of 1 GB to a new member of the library, and a state of 2 GB on disk through faults.
pub(crate) fn large_state() -> Result<()> {
    let mut cargo = test_command(Profile::Release, "quorate");
    run_command(cargo.args([
        "--test",
        "library",
        "--",
        "--ignored",
        "--nocapture",
        "large_state::",
    ]))?;
    crate::run::cargo("build --quiet --workspace --example sqlite")?;
    crate::run::cargo("test --workspace --test library -- --ignored --nocapture two_gigabytes")
}

/// Compares the core's speed with two other libraries, which are built only for this.
pub(crate) fn core_benchmark(rounds: &str) -> Result<()> {
    let mut cargo = command("cargo", &["run", "--quiet", "--release"]);
    cargo.args(["--manifest-path", "tools/core-benchmark/Cargo.toml"]);
    cargo.args(["--target-dir", "target/core-benchmark", "--", count(rounds)?]);
    run_command(&mut cargo)
}

/// Tests a cluster with the real etcdctl.
pub(crate) fn etcdctl(profile: Profile) -> Result<()> {
    with_go(|| conformance(profile, &["etcdctl::"], &[]))
}

/// Tests databases for etcd with the real etcd and etcdutl.
pub(crate) fn etcd_file(profile: Profile) -> Result<()> {
    with_go(|| conformance(profile, &["etcd_file::"], &[]))
}

/// Tests a cluster with each of the published clients in Go, Node and Rust.
pub(crate) fn clients(profile: Profile) -> Result<()> {
    conformance(profile, &["--exact", "clients::rust"], &[])?;
    with_go(|| conformance(profile, &["--exact", "clients::go"], &[]))?;
    tools::require(&["node"])?;
    conformance(profile, &["--exact", "clients::node"], &[])
}

/// Sends the same calls and watches to a real etcd and to quorate, in this many sequences from a
/// seed on, then runs the same command lines of etcdctl. All answers must be equal.
pub(crate) fn differential(profile: Profile, sequences: &str, seed: &str) -> Result<()> {
    let variables = [("QUORATE_SEQUENCES", count(sequences)?), ("QUORATE_SEED", count(seed)?)];
    with_go(|| {
        conformance(
            profile,
            &["differential::", "--skip", "consul::", "--skip", "imports::"],
            &variables,
        )
    })
}

/// Runs random histories on real etcds, and imports what they leave. The result must answer as the
/// restarted etcd does.
pub(crate) fn imports(profile: Profile, options: &[&str]) -> Result<()> {
    let mut variables = Vec::new();
    for option in options.chunks(2) {
        variables.push(match *option {
            ["--histories", histories] => ("QUORATE_HISTORIES", count(histories)?),
            ["--seed", seed] => ("QUORATE_SEED", count(seed)?),
            ["--etcd", sources] => ("QUORATE_ETCD", sources),
            _ => bail!("`{}` is no option of imports: see `cargo xtask`", option.join(" ")),
        });
    }
    with_go(|| conformance(profile, &["differential::imports::"], &variables))
}

/// Moves in from a running etcd of each of these series, and starts on the result of etcdutl.
pub(crate) fn migration(profile: Profile, series: &str) -> Result<()> {
    let tests = ["migration::from_a_real_etcd", "made_for_etcd::members_start_on"];
    with_go(|| conformance(profile, &tests, &[("QUORATE_ETCD", series)]))
}

/// Moves a real kube-apiserver, and this much other data, from etcd while it serves.
pub(crate) fn kubernetes_migration(megabytes: &str) -> Result<()> {
    ensure!(exists("kube-apiserver", "--version"), "put kube-apiserver into PATH");
    let size = [("QUORATE_MEGABYTES", count(megabytes)?)];
    with_go(|| conformance(Profile::Release, &["migration::kubernetes::"], &size))
}

/// Makes scheduled backups in a real server with S3's API.
pub(crate) fn s3_backups() -> Result<()> {
    tools::require(&["age", "curl", "seaweedfs"])?;
    conformance(Profile::Debug, &["scheduled_backups::backups_in_a_real_bucket"], &[])
}

/// Sends the same requests to the `consul` in `PATH` and to quorate. All answers must be equal.
pub(crate) fn consul_differential(profile: Profile, sequences: &str) -> Result<()> {
    ensure!(exists("consul", "version"), "put Consul 1.8.7 into PATH, such as that of Debian 11");
    let tests = ["consul::differential::a_real_consul", "consul::mesh::chains::a_real_consul"];
    conformance(profile, &tests, &[("QUORATE_SEQUENCES", count(sequences)?)])
}

/// Runs a suite with programs of etcd, which are Go modules.
fn with_go(suite: impl FnOnce() -> Result<()>) -> Result<()> {
    tools::require(&["go"])?;
    suite()
}
