//! `quorate sql rescue`: the shell, with a login that proves access to a node's data directory.
//!
//! The command writes the hash of a random secret to the file `rescue` in that directory, and
//! removes the file at its end. The node accepts the secret only from its own machine. So a copy of
//! the directory does not open a running cluster.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};

use clap::Args;
use quorate_range_node::Address;
use quorate_sql_client::{ClientError, Target};
use quorate_sql_wire::RescueKey;

use super::flags::ScriptFlags;
use super::{Result, ShellError, converse};
use crate::cluster::variable;
use crate::exit::finish;

const SESSION_VARIABLES: [&str; 4] = ["PGDATABASE", "PGDATESTYLE", "PGOPTIONS", "PGTZ"];
const ADDRESS_FILE: &str = "sql-address";

/// The flags of `quorate sql rescue`.
#[derive(Debug, Args)]
pub struct RescueFlags {
    /// Data directory of a node that runs on this machine.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    #[command(flatten)]
    script: ScriptFlags,
}

/// Lets the command find the node of a directory.
pub(crate) fn publish_address(directory: &Path, address: &Address) {
    let (path, line) = (directory.join(ADDRESS_FILE), format!("{address}\n"));
    if fs::read_to_string(&path).ok().as_ref() != Some(&line)
        && let Err(error) = fs::write(&path, line)
    {
        tracing::warn!(
            "cannot write {}, which `quorate sql rescue` needs: {error}",
            path.display()
        );
    }
}

pub(crate) fn run(RescueFlags { data_dir, script }: &RescueFlags) -> ExitCode {
    finish("rescue", async {
        let url = format!("postgres://postgres@{}", published_address(data_dir)?);
        // The other variables say how to reach a remote cluster, and must not block this login.
        let of_session = |name: &str| SESSION_VARIABLES.contains(&name).then(|| variable(name))?;
        let mut target = Target::parse(&url, of_session).map_err(ClientError::from)?;
        let key = RescueKey::create(data_dir).map_err(ShellError::of_file(data_dir))?;
        target.password = Some(key.secret.clone());
        target.parameters.insert(RescueKey::PARAMETER.into(), "on".into());
        target.parameters.insert("application_name".into(), "quorate rescue".into());
        converse(target, script).await
    })
}

fn published_address(directory: &Path) -> Result<String> {
    let text = match fs::read_to_string(directory.join(ADDRESS_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(io::Error::other(
            "no node of this release has served from here: check --data-dir, and start the node",
        )),
        read => read,
    };
    let text = text.map_err(ShellError::of_file(directory))?;
    Ok(match text.trim().parse() {
        Ok(SocketAddr::V4(any)) if any.ip().is_unspecified() => {
            format!("{}:{}", Ipv4Addr::LOCALHOST, any.port())
        }
        Ok(SocketAddr::V6(any)) if any.ip().is_unspecified() => {
            format!("[{}]:{}", Ipv6Addr::LOCALHOST, any.port())
        }
        _ => text.trim().into(),
    })
}
