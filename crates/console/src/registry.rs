//! Reads what Consul's API has stored, from this member's copy. `web/src/console/consul/api.ts` has
//! the same types.
//!
//! A list has up to 500 rows, and cuts texts to 200 characters.

use quorate_registry::{Entry, Health, Node, Placement, Registry, Session, Stored};
use quorate_store_service::{Backend, BackendError, Consistency};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::services::shortened;

/// Of each list in an answer.
const ITEMS_MAX: usize = 500;
/// Of the tags of an instance.
const TAGS_MAX: usize = 32;

#[derive(Debug, Deserialize)]
#[serde(tag = "read", rename_all = "snake_case")]
pub(crate) enum Query {
    /// The instances of a service.
    Service {
        name: String,
    },
    /// All nodes and sessions.
    Nodes,
    /// The keys and folders directly below a prefix, from the name `from` on.
    Folder {
        prefix: String,
        from: String,
    },
    Key {
        name: String,
    },
}

/// A key, or a folder with the number of its keys.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Child {
    name: String,
    count: Option<usize>,
}

pub(crate) async fn read(backend: &Backend, query: Query) -> Result<Value, BackendError> {
    match query {
        Query::Service { name } => {
            summarise(backend, move |it| it.placements(Some(&name)), |it| service(&it)).await
        }
        Query::Nodes => {
            let copy = |registry: &Registry| (registry.nodes(), registry.sessions(None));
            summarise(backend, copy, |(all, sessions)| nodes(&all, &sessions)).await
        }
        Query::Folder { prefix, from } => {
            let length = prefix.len();
            let list = move |entries: Vec<Stored<Entry>>| {
                let mut children = children(entries.iter().map(|it| &*it.key), length, &from);
                let next = (children.len() > ITEMS_MAX).then(|| children.remove(ITEMS_MAX).name);
                json!({ "count": entries.len(), "children": children, "next": next })
            };
            summarise(backend, move |registry| registry.entries(&prefix), list).await
        }
        Query::Key { name } => {
            let describe = |entry: Option<Stored<Entry>>| entry.as_ref().map_or(Value::Null, key);
            summarise(backend, move |registry| registry.entry(&name).cloned(), describe).await
        }
    }
}

/// Only `copy` holds the state machine. `summary` would hold the thread of all clients.
async fn summarise<T: Send + 'static>(
    backend: &Backend,
    copy: impl FnOnce(&Registry) -> T + Send + 'static,
    summary: impl FnOnce(T) -> Value + Send + 'static,
) -> Result<Value, BackendError> {
    let copy = backend.read_registry(Consistency::Stale, copy).await?;
    spawn_blocking(|| summary(copy)).await.map_err(|_| BackendError::Failed("the member stops"))
}

fn service(instances: &[Placement]) -> Value {
    let instance = |it: &Placement| {
        json!({
            "id": shortened(&it.service.id),
            "node": shortened(&it.node.name),
            "address": shortened(it.address()),
            "port": it.service.port,
            "tags": Vec::from_iter(it.service.tags.iter().take(TAGS_MAX).map(|it| shortened(it))),
            "health": match it.health() {
                Health::Passing => "passing",
                Health::Warning => "warning",
                Health::Critical => "critical",
            },
        })
    };
    listed(instances, instance)
}

fn nodes(nodes: &[Stored<Node>], sessions: &[Stored<Session>]) -> Value {
    let node = |it: &Stored<Node>| json!({ "name": shortened(&it.name), "address": shortened(&it.address) });
    let session = |it: &Stored<Session>| json!({ "id": it.id, "node": shortened(&it.node), "lifetime_ms": it.lifetime_ms });
    json!({ "nodes": listed(nodes, node), "sessions": listed(sessions, session) })
}

fn listed<T>(items: &[T], describe: impl Fn(&T) -> Value) -> Value {
    let listed = Vec::from_iter(items.iter().take(ITEMS_MAX).map(describe));
    json!({ "count": items.len(), "listed": listed })
}

fn key(entry: &Stored<Entry>) -> Value {
    json!({
        // One character for each byte.
        "value": String::from_iter(entry.value.iter().copied().map(char::from)),
        "flags": entry.flags.to_string(),
        "session": entry.session,
        "modify_index": entry.modify_index,
    })
}

/// Groups ordered keys by their next slash. Returns one more than the limit if there are more.
fn children<'a>(
    keys: impl Iterator<Item = &'a str>,
    prefix_bytes: usize,
    from: &str,
) -> Vec<Child> {
    let mut children = Vec::<Child>::new();
    for key in keys.skip_while(|key| *key < from) {
        let slash = key.get(prefix_bytes..).and_then(|rest| rest.find('/'));
        let name = slash.map_or(key, |at| &key[..=prefix_bytes + at]);
        if let Some(Child { name: last, count: Some(count) }) = children.last_mut()
            && last == name
        {
            *count += 1;
        } else if children.len() > ITEMS_MAX {
            break;
        } else {
            children.push(Child { name: name.to_owned(), count: slash.map(|_| 1) });
        }
    }
    children
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_grouped_into_folders_up_to_the_limit() {
        let keys = ["é/", "é/a", "é/a/", "é/a/b/c", "é/b"];
        let listed = |from| {
            let children = children(keys.into_iter(), "é/".len(), from).into_iter();
            Vec::from_iter(children.map(|it| format!("{} {:?}", it.name, it.count)))
        };
        assert_eq!(listed(""), ["é/ None", "é/a None", "é/a/ Some(2)", "é/b None"]);
        assert_eq!(listed("é/a/"), ["é/a/ Some(2)", "é/b None"]);
        let many = Vec::from_iter((1000..3000).map(|number| number.to_string()));
        assert_eq!(children(many.iter().map(String::as_str), 0, "").len(), ITEMS_MAX + 1);
    }
}
