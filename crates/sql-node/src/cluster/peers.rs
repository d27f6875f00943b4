//! Leads the commands for the peer port to the cluster that a URL names.

use std::process::ExitCode;

use quorate_range_node::{AdminCommand, ClusterFlags, InitFlags, PEER_ADDRESS, cluster_at};
use quorate_sql_client::{ClientError, Identity, Target};

use super::{Choice, ClusterError, Origin, Port, Result, Surroundings};
use crate::exit::{complain, finish};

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
    let is_implied = flags.url.is_none();
    let caller = match choice.origin {
        Origin::Default => return Ok(()),
        // `dev` founds its own cluster, so another one is meant.
        Origin::Dev { .. } if purpose == Purpose::Found && is_implied => return Ok(()),
        Origin::UrlVariable if !around.is_terminal => Caller::Script,
        _ if around.is_terminal && purpose == Purpose::Change && is_implied => Caller::Terminal,
        _ => return follow(flags, choice).await,
    };
    let local = cluster_at(flags).await;
    let followed = follow(flags, choice).await;
    if followed.is_ok() && flags.id.is_none() {
        flags.id = cluster_at(flags).await;
    }
    if route(purpose, caller, local, followed.map(|()| flags.id))? == Route::Default {
        flags.peer_address.clear();
    }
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
    named: Result<Option<u64>>,
) -> Result<Route> {
    match (named, purpose, caller) {
        // The script's flags may not suffice for the advertised address.
        (Ok(Some(id)), ..) if local == Some(id) => Ok(Route::Default),
        (Ok(_), Purpose::Change, _) if local.is_some() => Err(ClusterError::Ambiguous),
        (Ok(_), Purpose::Change, Caller::Script) => Err(ClusterError::Unconfirmed),
        (Ok(_), ..) => Ok(Route::Named),
        // A script runs `recover` just when hosts are down.
        (Err(error), _, Caller::Script) => {
            complain(format_args!("warning: using {PEER_ADDRESS} instead of the URL: {error}"));
            Ok(Route::Default)
        }
        (Err(error), ..) => Err(error),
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
        let change = |caller, local| route(Purpose::Change, caller, local, Ok(Some(1))).ok();
        assert_eq!(change(Caller::Script, Some(1)), Some(Route::Default));
        assert_eq!(change(Caller::Script, Some(2)), None);
        assert_eq!(change(Caller::Script, None), None);
        assert_eq!(change(Caller::Terminal, Some(2)), None);
        assert_eq!(change(Caller::Terminal, None), Some(Route::Named));
    }

    #[test]
    fn a_script_keeps_the_default_if_its_url_fails() {
        let failed = || Err(ClusterError::Client(ClientError::Protocol));
        let script = |purpose| route(purpose, Caller::Script, Some(1), failed()).ok();
        assert_eq!(script(Purpose::Examine), Some(Route::Default));
        assert_eq!(script(Purpose::Change), Some(Route::Default));
    }
}
