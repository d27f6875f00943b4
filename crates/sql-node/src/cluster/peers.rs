//! Leads the commands for the peer port to the cluster that a URL names.

use std::process::ExitCode;

use quorate_range_node::{AdminCommand, ClusterFlags, InitFlags, PEER_ADDRESS, cluster_at};
use quorate_sql_client::{ClientError, Identity, Target};

use super::{ClusterError, Origin, Port, Result, Surroundings};
use crate::exit::{complain, finish};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Found,
    Examine,
    Change,
}

pub(crate) fn init(mut flags: InitFlags) -> ExitCode {
    let status = finish("init", aim(&mut flags.cluster, Purpose::Found));
    if status == ExitCode::SUCCESS { quorate_range_node::init(&flags) } else { status }
}

pub(crate) fn administer(mut command: AdminCommand) -> ExitCode {
    let purpose = match command {
        AdminCommand::Doctor(_) => Purpose::Examine,
        AdminCommand::Decommission(_) | AdminCommand::Recover(_) => Purpose::Change,
    };
    let status = finish(command.name(), aim(command.cluster_mut(), purpose));
    if status == ExitCode::SUCCESS { quorate_range_node::administer(&command) } else { status }
}

async fn aim(flags: &mut ClusterFlags, purpose: Purpose) -> Result {
    let around = Surroundings::real();
    // A script may export the URL long before a node answers there.
    let keeps_default = purpose == Purpose::Found && !around.is_terminal && flags.url.is_none();
    if keeps_default || !flags.peer_address.is_empty() {
        return Ok(());
    }
    let choice = around.choose(flags.url.as_deref(), Port::Peer)?;
    choice.warning.iter().for_each(complain);
    match choice.origin {
        Origin::Default => {}
        // `dev` founds its own cluster, so another one is meant.
        Origin::Dev { .. } if purpose == Purpose::Found && flags.url.is_none() => {}
        Origin::Dev { peers } => flags.peer_address = peers,
        Origin::UrlVariable if !around.is_terminal => {
            aim_script(flags, &choice.target, purpose).await?
        }
        _ => locate(flags, &choice.target).await?,
    }
    Ok(())
}

/// Earlier releases ignored the variable here. Their scripts must never change another cluster.
async fn aim_script(flags: &mut ClusterFlags, target: &Target, purpose: Purpose) -> Result {
    let Some(local) = cluster_at(flags).await else { return locate(flags, target).await };
    match locate(flags, target).await {
        // The script's flags may not suffice for the advertised address.
        Ok(()) if flags.id == Some(local) => flags.peer_address.clear(),
        Ok(()) if purpose == Purpose::Change => return Err(ClusterError::Ambiguous),
        Err(error @ ClusterError::NoPeerPort(_)) => {
            complain(format_args!("warning: using {PEER_ADDRESS}, since {error}"));
        }
        other => other?,
    }
    Ok(())
}

/// Also notes the cluster's ID: seen through a tunnel, the peer address can be another cluster's.
pub(crate) async fn locate(flags: &mut ClusterFlags, target: &Target) -> Result {
    let unknown = || ClusterError::NoPeerPort(target.addresses().join(","));
    let identity = match Identity::of(target).await {
        Err(error @ ClientError::Connect { .. }) => return Err(ClusterError::Silent(error)),
        answer => answer?.ok_or_else(unknown)?,
    };
    flags.peer_address = vec![identity.peer_address.parse().map_err(|_| unknown())?];
    flags.id = identity.cluster;
    Ok(())
}
