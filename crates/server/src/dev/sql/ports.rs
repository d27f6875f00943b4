//! Chooses the ports of nodes, and stores those by which they know each other.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::dev::DevError;
use crate::dev::layout::listen;
use crate::dev::state::{io_error, replace};

pub(super) const FOUNDERS: usize = 3;
/// With this port and offset, the first node has the default ports of `quorate sql start`.
pub(in crate::dev) const FIRST_PORT: u16 = 5432;
const PEER_OFFSET: usize = 48;
const INNER_OFFSET: usize = 68;
/// Leaves room for the ports of all nodes.
pub(in crate::dev) const FIRST_PORT_MAX: i64 = 65_400;
const PEERS_FILE: &str = "peers.json";
const FORMAT: u32 = 2;

#[derive(Serialize, Deserialize)]
struct Peers {
    format: u32,
    ports: [u16; FOUNDERS],
    /// Needs format 2, so that an older release does not start only a part of the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    added: Vec<u16>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ports {
    pub(super) sql: u16,
    pub(super) http: u16,
    /// The node advertises this port, and its relay listens on it.
    pub(super) peer: u16,
    /// The node listens on this port for its relay.
    pub(super) inner: u16,
}

/// Keeps the ports of a node bound, so that no port is chosen twice.
pub(super) struct Reserved {
    pub(super) ports: Ports,
    pub(super) relay: tokio::net::TcpListener,
    _held: [TcpListener; 3],
}

impl Reserved {
    /// Takes the usual ports where they are free.
    pub(super) fn choose(first: u16, node: usize, stored: Option<u16>) -> Result<Self, DevError> {
        let choose = |offset: usize| match first {
            0 => listen(0),
            _ => listen(first + offset as u16).or_else(|_| listen(0)),
        };
        let relay = match stored {
            Some(port) => listen(port).map_err(|_| DevError::SqlPortTaken(port))?,
            None => choose(PEER_OFFSET + 2 * node)?,
        };
        relay.set_nonblocking(true)?;
        let (sql, http) = (choose(node)?, choose(PEER_OFFSET + 2 * node + 1)?);
        let inner = choose(INNER_OFFSET + node)?;
        let port = |listener: &TcpListener| io::Result::Ok(listener.local_addr()?.port());
        let ports = Ports {
            sql: port(&sql)?,
            http: port(&http)?,
            peer: port(&relay)?,
            inner: port(&inner)?,
        };
        Ok(Self { ports, relay: relay.try_into()?, _held: [sql, http, inner] })
    }
}

pub(super) fn reserve_all(directory: &Path, first: u16) -> Result<Vec<Reserved>, DevError> {
    let stored = load(directory)?;
    let choose = |node: usize| Reserved::choose(first, node, stored.get(node).copied());
    let all = (0..stored.len().max(FOUNDERS)).map(choose).collect::<Result<Vec<_>, _>>()?;
    store(directory, &Vec::from_iter(all.iter().map(|node| node.ports.peer)))?;
    Ok(all)
}

pub(super) fn store(directory: &Path, peers: &[u16]) -> Result<(), DevError> {
    let (&ports, added) = peers.split_first_chunk().expect("the founders come first");
    let format = if added.is_empty() { 1 } else { FORMAT };
    let text = serde_json::to_vec(&Peers { format, ports, added: added.to_vec() });
    replace(&directory.join(PEERS_FILE), &text.expect("it has only numbers"))
}

/// Returns no ports for a new cluster.
fn load(directory: &Path) -> Result<Vec<u16>, DevError> {
    let path = directory.join(PEERS_FILE);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        read => read.map_err(|error| io_error(&path, error))?,
    };
    match serde_json::from_slice(&bytes) {
        Ok(Peers { format: ..=FORMAT, ports, added }) => Ok([&ports[..], &added].concat()),
        Ok(Peers { format, .. }) => Err(DevError::Newer { path, found: format, known: FORMAT }),
        Err(error) => Err(DevError::Damaged { path, error }),
    }
}

pub(super) fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_added_nodes_raise_the_format() {
        let directory = tempfile::tempdir().unwrap();
        let (directory, file) = (directory.path(), directory.path().join(PEERS_FILE));
        for (peers, text) in [
            (&[1, 2, 3][..], r#"{"format":1,"ports":[1,2,3]}"#),
            (&[1, 2, 3, 4][..], r#"{"format":2,"ports":[1,2,3],"added":[4]}"#),
        ] {
            store(directory, peers).unwrap();
            assert_eq!(fs::read_to_string(&file).unwrap(), text);
            assert_eq!(load(directory).unwrap(), peers);
        }
        fs::write(&file, r#"{"format":3,"ports":[1,2,3]}"#).unwrap();
        assert!(matches!(load(directory), Err(DevError::Newer { found: 3, .. })));
    }
}
