//! A command's way to its cluster.

use std::fmt::Display;
use std::io::{self, Write as _};

use serde::de::DeserializeOwned;

use super::flags::ClusterFlags;
use super::{Order, Refusal, Reply};
use crate::address::Address;
use crate::error::NodeError;
use crate::hello::Dialer;

pub(super) struct Client {
    pub(super) dialer: Dialer,
    /// Those of the flags, and then those of the roster. The last one that has served comes first.
    pub(super) addresses: Vec<Address>,
    /// The cluster of the URL, or of the first node that has answered.
    pub(super) cluster: Option<u64>,
}

impl Client {
    pub(super) fn new(flags: &ClusterFlags) -> Result<Self, NodeError> {
        let addresses = flags.addresses();
        Ok(Self { dialer: flags.security.dialer(&addresses)?, addresses, cluster: flags.id })
    }

    /// Names the cluster that has answered. Standard output belongs to scripts.
    pub(super) fn announce(&self) {
        if let Some(cluster) = self.cluster {
            let _ =
                writeln!(io::stderr(), "reached cluster {cluster:016x} at {}", self.addresses[0]);
        }
    }

    /// Asks one node after the other, until one serves. The first may be the node that leaves.
    pub(super) async fn ask<T: DeserializeOwned>(&mut self, order: &Order) -> Result<T, NodeError> {
        let (mut position, mut first_error) = (0, None);
        while let Some(address) = self.addresses.get(position).cloned() {
            let reply = super::ask(&self.dialer, &address, self.cluster, order).await;
            first_error.get_or_insert(match reply.map(|reply| self.note(reply)) {
                Ok(Err(it @ (Refusal::Closed { .. } | Refusal::OtherCluster(_)))) => it.into(),
                Ok(result) => {
                    self.addresses.swap(0, position);
                    return Ok(result?);
                }
                Err(error) => NodeError::Unreachable { address, error },
            });
            position += 1;
        }
        Err(first_error.expect("the flags have an address"))
    }

    fn note<T>(&mut self, reply: Reply<T>) -> Result<T, Refusal> {
        if let Some(roster) = reply.from.roster()
            && *self.cluster.get_or_insert(roster.cluster) == roster.cluster
        {
            for address in roster.members().filter_map(|node| node.address.parse().ok()) {
                if !self.addresses.contains(&address) {
                    self.addresses.push(address);
                }
            }
        }
        reply.result
    }
}

/// Prints a line. A closed pipe does not stop the command.
pub(crate) fn say(line: impl Display) {
    let _ = writeln!(io::stdout(), "{line}");
}
