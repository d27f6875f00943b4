//! `quorate raft-node`: one node of the RaftNode API.

use std::path::PathBuf;

use clap::Args;
use quorate_raft_node::RaftNodeConfig;
use quorate_store_group::runtime::StopReason;
use quorate_store_member::config::{LogFormat, LogOptions, LogOutput};
use quorate_store_member::describe_stop;

use super::{EXIT_DONE, EXIT_FAULT, EXIT_REFUSED, EXIT_USAGE, complain, counted, milliseconds};
use crate::logging::start_logging;
use crate::raft_node;

/// The API has 32-bit numbers.
const MS_MAX: u64 = i32::MAX as u64;

/// The arguments of `quorate raft-node`, in the order that its harnesses pass them.
#[derive(Debug, Args)]
#[command(allow_negative_numbers = true)]
pub(super) struct RaftNodeArguments {
    /// Port to listen on.
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    my_port: u16,
    /// Comma-separated ports of all nodes, in the order of their IDs.
    #[arg(value_name = "PORT0,PORT1,...", value_parser = parse_ports)]
    ports: Ports,
    /// ID of this node: its position in the list of ports, from 0.
    node_id: usize,
    /// Heartbeat interval in milliseconds.
    #[arg(value_parser = interval_ms)]
    heartbeat_ms: u64,
    /// Election timeout in milliseconds, not randomized; use more than HEARTBEAT_MS.
    #[arg(value_parser = interval_ms)]
    election_timeout_ms: u64,
    /// Directory for the log [default: keep the log in memory].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// A list of ports in one argument. clap would spread a plain vector over several.
#[derive(Clone, Debug)]
struct Ports(Vec<u16>);

fn interval_ms(text: &str) -> Result<u64, String> {
    let ms = Some(milliseconds(text)?).filter(|ms| (1..=MS_MAX).contains(ms));
    ms.ok_or_else(|| format!("{text} is not in 1..={MS_MAX}"))
}

fn parse_ports(text: &str) -> Result<Ports, String> {
    let mut ports = Vec::new();
    for part in text.split(',') {
        match part.parse() {
            Ok(port) if ports.contains(&port) => {
                return Err(format!("port {port} is listed twice: give each node its own port"));
            }
            Ok(port) if port > 0 => ports.push(port),
            _ => {
                let expected = "expected comma-separated numbers from 1 to 65535";
                return Err(format!("invalid port {part:?}: {expected}"));
            }
        }
    }
    Ok(Ports(ports))
}

/// Runs the node and returns the exit status.
pub(super) fn run(arguments: RaftNodeArguments) -> u8 {
    let RaftNodeArguments { my_port, ports, node_id, heartbeat_ms, election_timeout_ms, data_dir } =
        arguments;
    let Ports(ports) = ports;
    if node_id >= ports.len() {
        let (ports, last) = (counted(ports.len(), "port"), ports.len() - 1);
        let range = format_args!("with {ports}, use an ID from 0 to {last}");
        complain("raft-node", format_args!("invalid node ID {node_id}: {range}"));
        return EXIT_USAGE;
    }
    if election_timeout_ms <= heartbeat_ms {
        // Only a warning: a test harness may want endless elections.
        let problem = format_args!(
            "warning: the election timeout ({election_timeout_ms} ms) is not longer than the \
             heartbeat interval ({heartbeat_ms} ms): followers will keep starting elections"
        );
        complain("raft-node", problem);
    }
    let log = LogOptions {
        level: tracing::Level::INFO,
        format: LogFormat::Console,
        outputs: vec![LogOutput::Stderr],
    };
    if let Err(error) = start_logging(&log) {
        complain("raft-node", error);
        return EXIT_REFUSED;
    }
    let config = RaftNodeConfig { ports, node: node_id, heartbeat_ms, election_timeout_ms };
    match raft_node::run(my_port, data_dir.as_deref(), &config) {
        Ok(StopReason::Asked) => EXIT_DONE,
        Ok(reason) => {
            complain("raft-node", format_args!("stopped: {}", describe_stop(&reason)));
            EXIT_FAULT
        }
        Err(error) => {
            let status = if error.is_fault() { EXIT_FAULT } else { EXIT_REFUSED };
            complain("raft-node", error);
            status
        }
    }
}
