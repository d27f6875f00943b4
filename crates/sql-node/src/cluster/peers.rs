//! Leads the commands for the peer port to the cluster that a URL names.

use std::process::ExitCode;
use std::time::Duration;

use quorate_range_node::{AdminCommand, ClusterFlags, InitFlags, cluster_at};
use quorate_sql_client::{ClientError, Identity, Target};
use tokio::time::{Instant, sleep};

use super::{Choice, ClusterError, Origin, Port, Result, Surroundings};
use crate::exit::{complain, finish};

const RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Found,
    Examine,
    Change,
}

#[derive(Clone, Copy)]
enum Caller {
    /// A person, or a script that has inherited the terminal.
    Terminal,
    Script,
}

#[derive(Debug, PartialEq, Eq)]
enum Route {
    Default,
    Named,
}

pub(crate) fn init(mut flags: InitFlags) -> ExitCode {
    let status = finish("init", async {
        // A script starts the nodes, and does not wait for their ports.
        let deadline = Instant::now() + flags.wait;
        loop {
            match aim(&mut flags.cluster, Purpose::Found).await {
                Err(ClusterError::Silent(_)) if Instant::now() < deadline => {
                    sleep(RETRY_PAUSE).await;
                }
                aimed => return aimed,
            }
        }
    });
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
    if !flags.peer_address.is_empty() {
        return Ok(());
    }
    let around = Surroundings::real(Port::Peer);
    let choice = around.choose(flags.url.as_deref())?;
    choice.warning.iter().for_each(complain);
    let is_implied = flags.url.is_none();
    let caller = match choice.origin {
        Origin::Default => return Ok(()),
        // `dev` founds its own cluster, so another one is meant.
        Origin::Dev { .. } if purpose == Purpose::Found && is_implied => return Ok(()),
        _ if purpose == Purpose::Found => return follow(flags, choice).await,
        Origin::UrlVariable | Origin::PostgresVariables if !around.is_terminal && is_implied => {
            Caller::Script
        }
        _ if around.is_terminal && purpose == Purpose::Change && is_implied => Caller::Terminal,
        _ => return follow(flags, choice).await,
    };
    follow(flags, choice).await?;
    let named = if flags.id.is_some() { flags.id.take() } else { cluster_at(flags).await };
    let addresses = std::mem::take(&mut flags.peer_address);
    let local = cluster_at(flags).await;
    if route(purpose, caller, local, named)? == Route::Named {
        flags.peer_address = addresses;
    }
    flags.id = named;
    Ok(())
}

async fn follow(flags: &mut ClusterFlags, choice: Choice) -> Result {
    let Origin::Dev { peers } = choice.origin else { return locate(flags, &choice.target).await };
    flags.peer_address = peers;
    Ok(())
}

/// Chooses between the `local` cluster at the default address, and the cluster that the surroundings have
/// `named`. A script that means the former must never change another.
fn route(
    purpose: Purpose,
    caller: Caller,
    local: Option<u64>,
    named: Option<u64>,
) -> Result<Route> {
    match (purpose, caller) {
        // The script's flags may not suffice for the advertised address.
        _ if named.is_some() && local == named => Ok(Route::Default),
        (Purpose::Change, _) if local.is_some() => Err(ClusterError::Ambiguous),
        (Purpose::Change, Caller::Script) => Err(ClusterError::Unconfirmed),
        _ => Ok(Route::Named),
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn surroundings_do_not_redirect_a_change() {
        let change = |caller, local| route(Purpose::Change, caller, local, Some(1)).ok();
        assert_eq!(change(Caller::Script, Some(1)), Some(Route::Default));
        assert_eq!(change(Caller::Script, Some(2)), None);
        assert_eq!(change(Caller::Script, None), None);
        assert_eq!(change(Caller::Terminal, Some(2)), None);
        assert_eq!(change(Caller::Terminal, None), Some(Route::Named));
    }
}
