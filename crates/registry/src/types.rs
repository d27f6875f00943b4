//! The values in the registry. Their fields, in this order, are part of the data format.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A value with the indexes of the commands that wrote it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Indexed<T> {
    /// The index of its creation.
    pub create_index: u64,
    /// The index of its last change.
    pub modify_index: u64,
    /// The value.
    pub item: T,
}

/// A value in the registry. Cheap to clone.
pub type Stored<T> = Arc<Indexed<T>>;

impl<T> Deref for Indexed<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.item
    }
}

/// A key with its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The value.
    #[serde(with = "serde_bytes")]
    pub value: Vec<u8>,
    /// A number for the client's own use.
    pub flags: u64,
    /// The session that holds the lock; empty for none.
    pub session: String,
    /// How often the key was locked since its last plain write.
    pub lock_index: u64,
}

/// A session, which holds locks until it ends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// A unique ID.
    pub id: String,
    /// The session ends when this node is removed.
    pub node: String,
    /// It also ends when one of these checks of the node is critical or removed.
    pub checks: Vec<String>,
    /// It also ends this many milliseconds after its last renewal; 0 for never.
    pub lifetime_ms: u64,
    /// Milliseconds after its end during which its keys cannot be locked.
    pub lock_delay_ms: u64,
    /// Whether its end deletes its keys, instead of releasing them.
    pub deletes_keys: bool,
    /// Further fields, which only the API interprets.
    pub details: String,
}

/// A machine with services.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// A name that is unique regardless of letter case.
    pub name: String,
    /// An ID that survives a change of the name; may be empty.
    pub id: String,
    /// An IP address or a host name.
    pub address: String,
    /// Labels.
    pub meta: BTreeMap<String, String>,
    /// Further fields, which only the API interprets.
    pub details: String,
}

/// One instance of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// The name of its node.
    pub node: String,
    /// An ID that is unique on the node.
    pub id: String,
    /// The name that all instances share.
    pub name: String,
    /// Labels.
    pub tags: Vec<String>,
    /// An IP address or a host name; empty for the node's.
    pub address: String,
    /// The port.
    pub port: u16,
    /// Further fields, which only the API interprets.
    pub details: String,
}

/// The result of a check, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Health {
    /// Healthy.
    Passing,
    /// Usable, but impaired.
    Warning,
    /// Not usable.
    #[default]
    Critical,
}

/// A health check of a node or a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The name of its node.
    pub node: String,
    /// An ID that is unique on the node.
    pub id: String,
    /// The last result.
    pub health: Health,
    /// The text of the last result.
    pub output: String,
    /// The ID of its service; empty for a check of the node.
    pub service_id: String,
    /// The name of that service. Each write of the check copies it.
    pub service_name: String,
    /// The tags of that service, likewise.
    pub service_tags: Vec<String>,
    /// Further fields, which only the API interprets.
    pub details: String,
}

/// A text that only the API interprets, such as an access policy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Document {
    /// The documents of a collection share an index.
    pub collection: String,
    /// An ID that is unique in the collection.
    pub id: String,
    /// The text.
    pub body: String,
}

/// The replicated part of a timer. Only the leader knows its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timer {
    /// The index of the command that started it last.
    pub started: u64,
    /// Its duration in milliseconds.
    pub duration_ms: u64,
}
