//! `/v1/txn`: several operations on keys and the catalog, all or none.

use axum::http::StatusCode;
use quorate_registry::{Entry, Failure, Operation, Row, Verb};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::acl::{Level, Resource, Rights};
use crate::catalog::{self, CatalogCheck, CatalogNode, ServiceDefinition, render};
use crate::formats::{Base64, json};
use crate::http::{Answer, BODY_BYTES_MAX, Call, Refusal, with_leader_headers};
use crate::kv::Pair;

const OPERATIONS_MAX: usize = 64;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Step {
    #[serde(rename = "KV")]
    key: Option<KeyStep>,
    node: Option<NodeStep>,
    service: Option<ServiceStep>,
    check: Option<CheckStep>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct KeyStep {
    verb: String,
    key: String,
    value: Base64,
    flags: u64,
    index: u64,
    session: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct NodeStep {
    verb: String,
    node: CatalogNode,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ServiceStep {
    verb: String,
    node: String,
    service: ServiceDefinition,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct CheckStep {
    verb: String,
    check: CatalogCheck,
}

fn verb(kind: &str, name: &str, index: u64) -> Result<Verb, Refusal> {
    match name {
        "get" => Ok(Verb::Get),
        "set" => Ok(Verb::Set),
        "cas" => Ok(Verb::SetAt(index)),
        "delete" => Ok(Verb::Delete),
        "delete-cas" => Ok(Verb::DeleteAt(index)),
        _ => Err(Refusal::bad(format!("unknown {kind} verb {name:?}"))),
    }
}

impl KeyStep {
    fn into_operation(self, rights: &Rights) -> Result<Operation, Refusal> {
        let Self { verb: name, key, value: Base64(value), flags, index, session } = self;
        if key.is_empty() && !name.ends_with("-tree") {
            return Err(Refusal::bad("Must provide key"));
        }
        match &*name {
            // The results are filtered.
            "get" | "get-tree" => {}
            "delete-tree" => rights.require_tree(&key)?,
            "check-session" | "check-index" => rights.require(Resource::Key, &key, Level::Read)?,
            _ => rights.require(Resource::Key, &key, Level::Write)?,
        }
        let entry = Entry { key, value, flags, session, lock_index: 0 };
        Ok(match &*name {
            "lock" | "unlock" if entry.session.is_empty() => {
                return Err(Refusal::bad("missing session"));
            }
            "lock" => Operation::Lock(entry),
            "unlock" => Operation::Unlock(entry),
            "get-tree" => Operation::GetTree(entry.key),
            "delete-tree" => Operation::DeleteTree(entry.key),
            "check-index" => Operation::ExpectIndex(entry.key, index),
            "check-session" => Operation::ExpectSession(entry.key, entry.session),
            "check-not-exists" => Operation::ExpectAbsent(entry.key),
            _ => Operation::Key(verb("KV", &name, index)?, entry),
        })
    }
}

impl Step {
    fn into_operation(self, rights: &Rights) -> Result<Operation, Refusal> {
        match self {
            Self { key: Some(step), .. } => step.into_operation(rights),
            Self { node: Some(NodeStep { verb: name, node }), .. } => {
                let verb = verb("Node", &name, node.modify_index)?;
                if verb != Verb::Get {
                    node.check()?;
                }
                Ok(Operation::Node(verb, node.into_node()))
            }
            Self { service: Some(ServiceStep { verb: name, node, mut service }), .. } => {
                let verb = verb("Service", &name, service.modify_index)?;
                if matches!(verb, Verb::Set | Verb::SetAt(_)) {
                    service.check_for_catalog()?;
                }
                Ok(Operation::Service(verb, service.to_service(&node)))
            }
            Self { check: Some(CheckStep { verb: name, check }), .. } => {
                Ok(Operation::Check(verb("Check", &name, check.modify_index)?, check.into_check()?))
            }
            _ => Err(Refusal::bad("no operation specified")),
        }
    }
}

pub(crate) async fn run(call: &Call) -> Answer {
    let body = call.body(BODY_BYTES_MAX).await?;
    let decoded = serde_json::from_slice(&body).and_then(json::decode::<Vec<Step>>);
    let (steps, _) =
        decoded.map_err(|error| Refusal::bad(format!("Failed to parse body: {error}")))?;
    if steps.len() > OPERATIONS_MAX {
        let text = format!(
            "Transaction contains too many operations ({} > {OPERATIONS_MAX})",
            steps.len()
        );
        return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, text));
    }
    let (mut operations, mut errors) = (Vec::new(), Vec::new());
    for (place, step) in steps.into_iter().enumerate() {
        let checked = async {
            let operation = step.into_operation(&call.rights)?;
            catalog::authorize(call, std::slice::from_ref(&operation)).await.map(|()| operation)
        };
        match checked.await {
            Ok(operation) => operations.push(operation),
            Err(refusal) => errors.push((place, refusal.to_string())),
        }
    }
    Refusal::check_names(&operations)?;
    let is_read = errors.is_empty() && operations.iter().all(Operation::is_read);
    let outcome =
        if errors.is_empty() { execute(call, &operations, is_read).await? } else { Err(errors) };
    let (status, mut value) = match outcome {
        Ok(results) => (StatusCode::OK, json!({ "Results": results, "Errors": null })),
        Err(errors) => {
            let errors =
                errors.into_iter().map(|(place, what)| json!({ "OpIndex": place, "What": what }));
            (StatusCode::CONFLICT, json!({ "Results": null, "Errors": Value::from_iter(errors) }))
        }
    };
    if !is_read {
        return Ok(call.json(&value).status(status));
    }
    value["Index"] = 0.into();
    value["LastContact"] = 0.into();
    value["KnownLeader"] = call.consul.knows_leader().into();
    value["ConsistencyLevel"] = "".into();
    Ok(with_leader_headers(call, call.json(&value).status(status)))
}

/// The results that the client may read, or the places and texts of the failures.
async fn execute(
    call: &Call,
    operations: &[Operation],
    is_read: bool,
) -> Result<Result<Vec<Value>, Vec<(usize, String)>>, Refusal> {
    let sent = operations.to_vec();
    let outcome = match is_read {
        true => call.consul.backend.read(call.is_stale(), move |it| it.read(&sent)).await?,
        false => call.consul.write(sent).await?,
    };
    Ok(match outcome {
        Ok(results) => {
            let rows = operations
                .iter()
                .zip(&results)
                .flat_map(|(operation, rows)| rows.iter().map(move |row| (operation, row)));
            Ok(rows.filter_map(|(operation, row)| result(call, operation, row)).collect())
        }
        Err(failures) => Err(failures
            .iter()
            .map(|(place, why)| (*place, explain(&operations[*place], why)))
            .collect()),
    })
}

fn result(call: &Call, operation: &Operation, row: &Row) -> Option<Value> {
    let rights = &call.rights;
    match row {
        Row::Entry(entry) if rights.reads(Resource::Key, &entry.key) => {
            let mut pair = Pair::of(entry);
            if !matches!(operation, Operation::Key(Verb::Get, _) | Operation::GetTree(_)) {
                pair.value = Base64(&[]);
            }
            Some(json!({ "KV": pair }))
        }
        Row::Node(node) if rights.reads(Resource::Node, &node.name) => {
            Some(json!({ "Node": render::node(node, &call.consul.settings.datacenter) }))
        }
        Row::Service(service) if rights.reads_service(service) => {
            Some(json!({ "Service": render::service(service) }))
        }
        Row::Check(check) if rights.reads_check(check) => {
            Some(json!({ "Check": render::check(check) }))
        }
        _ => None,
    }
}

/// Consul's text for a failure.
fn explain(operation: &Operation, failure: &Failure) -> String {
    let (verb, item) = match operation {
        Operation::Key(verb, entry) => (*verb, format!("key {:?}", entry.key)),
        Operation::Node(verb, node) => (*verb, format!("node {:?}", node.name)),
        Operation::Service(verb, it) => {
            (*verb, format!("service {:?} on node {:?}", it.id, it.node))
        }
        Operation::Check(verb, it) => (*verb, format!("check {:?} on node {:?}", it.id, it.node)),
        _ => return explain_condition(operation, failure),
    };
    match (verb, failure) {
        (_, Failure::MissingNode) => "Missing node registration".to_owned(),
        (_, Failure::MissingService) => "Missing service registration".to_owned(),
        (Verb::Get, _) => format!("{item} doesn't exist"),
        (Verb::DeleteAt(_), _) => format!("failed to delete {item}, index is stale"),
        _ => format!("failed to set {item}, index is stale"),
    }
}

fn explain_condition(operation: &Operation, failure: &Failure) -> String {
    match (operation, failure) {
        (Operation::Lock(it), Failure::MissingSession) => {
            format!("invalid session {:?}", it.session)
        }
        (Operation::Lock(it), Failure::LockDelay(_)) => {
            format!("failed to lock key {:?} due to lock delay", it.key)
        }
        (Operation::Lock(it), _) => {
            format!("failed to lock key {:?}, lock is already held", it.key)
        }
        (Operation::Unlock(it), _) => format!(
            "failed to unlock key {:?}, lock isn't held, or is held by another session",
            it.key
        ),
        (Operation::ExpectIndex(key, wanted), Failure::OtherIndex(index)) => {
            format!("failed index check for key {key:?}, current modify index {index} != {wanted}")
        }
        (Operation::ExpectIndex(key, _), _) => {
            format!("failed to check index, key {key:?} doesn't exist")
        }
        (Operation::ExpectSession(key, wanted), Failure::OtherSession(holder)) => {
            format!(
                "failed session check for key {key:?}, current session {holder:?} != {wanted:?}"
            )
        }
        (Operation::ExpectSession(key, _), _) => {
            format!("failed to check session, key {key:?} doesn't exist")
        }
        (Operation::ExpectAbsent(key), _) => format!("key {key:?} exists"),
        _ => unreachable!("the other operations of transactions cannot fail"),
    }
}
