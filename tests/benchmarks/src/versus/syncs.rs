//! Checks that a program syncs its writes, because it would otherwise win unfairly. Puts that follow
//! each other cannot share a sync, so each needs one on a majority of the members.
//!
//! strace counts the system calls, in a cluster of its own because it slows the members down.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use testkit::cluster::put;

use super::members::{MEMBERS, Members, Program};

const PUTS: usize = 100;
const MAJORITY: usize = MEMBERS / 2 + 1;
/// With `-D`, the member stays our child, and strace ends with it.
const STRACE_FLAGS: [&str; 5] = ["-D", "-f", "-qq", "-e", "trace=fsync,fdatasync,pwritev2"];
const SIGNS_OF_A_SYNC: [&str; 3] = ["fsync(", "fdatasync(", "RWF_DSYNC"];

pub(super) async fn prove(program: &Program) -> Result<()> {
    let trial = Command::new("strace").arg("true").output();
    let can_trace = trial.is_ok_and(|output| output.status.success());
    let mut members = Members::prepare(program, MEMBERS)?;
    for index in 0..MEMBERS {
        let mut strace = Command::new("strace");
        strace.args(STRACE_FLAGS).arg("-o").arg(trace(&members, index));
        members.start_member(index, can_trace.then_some(strace))?;
    }
    members.until_all_serve().await?;
    let leader = members.leader().await?;
    let count = async || if can_trace { traced(&members) } else { members.reported_syncs().await };
    let before = count().await?;
    for number in 0..PUTS {
        members.cluster.kv(leader).put(put("key".to_owned(), number.to_string())).await?;
    }
    let syncs = count().await? - before;
    let (name, version) = (program.name, members.cluster.status(leader).await?.version);
    let source = if can_trace { "strace" } else { "its own metrics: NO PROOF, which needs strace" };
    println!("{name}: {}, reports version {version}", program.path.display());
    println!("  {syncs} syncs for {PUTS} puts in a row, counted by {source}");
    ensure!(syncs >= (PUTS * MAJORITY) as f64, "{name} does not sync each put on a majority");
    Ok(())
}

fn trace(members: &Members, index: usize) -> PathBuf {
    members.cluster.directory().join(format!("m{index}.trace"))
}

fn traced(members: &Members) -> Result<f64> {
    let is_sync = |line: &&str| SIGNS_OF_A_SYNC.iter().any(|sign| line.contains(sign));
    let mut syncs = 0;
    for index in 0..MEMBERS {
        syncs += std::fs::read_to_string(trace(members, index))?.lines().filter(is_sync).count();
    }
    Ok(syncs as f64)
}
