//! Runs `etcdctl check perf` with each of its loads, for a minute on a new cluster of each side.

use anyhow::{Result, ensure};
use testkit::bars::Bars;
use testkit::etcd_programs;
use tokio::process::Command;

use super::members::{MEMBERS, Members, Program};
use super::{OURS, Options, RIVAL};

pub(super) async fn compare(options: &Options) -> Result<Bars> {
    let mut missed = 0_u32;
    for load in ["s", "m", "l", "xl"] {
        let ours = passes(&options.programs[OURS], load).await?;
        missed += u32::from(passes(&options.programs[RIVAL], load).await? && !ours);
    }
    let mut bars = Bars::default();
    bars.at_most("loads that only the rival passes", missed.into(), 0.0);
    Ok(bars)
}

async fn passes(program: &Program, load: &str) -> Result<bool> {
    let mut command = Command::new(etcd_programs::etcdctl());
    let members = Members::start(program, MEMBERS).await?;
    command.args(["--endpoints", &members.cluster.endpoints(), "check", "perf", "--load", load]);
    let output = command.kill_on_drop(true).output().await?;
    let report = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(report.contains("Throughput"), "etcdctl: {}", errors.lines().last().unwrap_or(""));
    println!("{}, load {load}: {}", program.name, report.trim().replace('\n', "; "));
    Ok(output.status.success())
}
