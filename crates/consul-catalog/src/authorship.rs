//! Tells the writes of clients from what servers and agents write by themselves. Those write their
//! part again in any cluster that they join.

use std::collections::BTreeSet;

use quorate_registry::{Command, Operation, Verb};

use crate::acl::policies::{Named as _, Policy};
use crate::acl::{COLLECTION, READ_ONLY, document_id};
use crate::definitions::shows_life;

/// The collection of the mesh's certificate authority. A mere read of the roots creates it, with
/// [`Verb::Ensure`].
pub const AUTHORITY: &str = "authority";
/// The document of that collection that has the authority itself.
pub const AUTHORITY_STATE: &str = "state";
/// The collection of most configuration entries. Servers create the entries of their settings with
/// [`Verb::Ensure`], which no request of a client uses.
pub const MESH_COLLECTION: &str = "mesh";
/// The collection of the entries of gateways. Lists of instances depend on these, and must not wake
/// for every intention.
pub const GATEWAY_COLLECTION: &str = "gateways";

/// Reads the commands of a log, from its first.
#[derive(Default)]
pub struct Authorship {
    /// The nodes that have an agent. It keeps their services and checks in its own files.
    hosts: BTreeSet<String>,
}

impl Authorship {
    /// Whether a client may have caused the next command.
    pub fn is_of_client(&mut self, command: &Command) -> bool {
        let operations = match command {
            Command::Transaction(operations) => operations,
            Command::Mirror(_) | Command::Expire { .. } => return false,
            Command::Stage { .. } | Command::Restore { .. } => return true,
        };
        let builtin = document_id(Policy::KIND, READ_ONLY);
        let mut sets_up_acls = false;
        for operation in operations {
            match operation {
                Operation::Check(_, check) if shows_life(check) => {
                    self.hosts.insert(check.node.clone());
                }
                Operation::Document(_, document) => {
                    sets_up_acls |= document.collection == COLLECTION && document.id == builtin;
                }
                _ => {}
            }
        }
        operations.iter().any(|operation| match operation {
            Operation::Document(Verb::Ensure, entry)
                if [MESH_COLLECTION, GATEWAY_COLLECTION].contains(&&*entry.collection) =>
            {
                false
            }
            Operation::Node(_, node) => !self.hosts.contains(&node.name),
            Operation::Service(_, service) => !self.hosts.contains(&service.node),
            Operation::Check(_, check) => !self.hosts.contains(&check.node),
            Operation::Document(Verb::Ensure, new) if new.collection == AUTHORITY => false,
            Operation::Document(..) | Operation::ExpectCollection(..) => !sets_up_acls,
            _ => true,
        })
    }
}
