//! Prints answers as text, as one JSON object per line, or in a format of etcdctl.

mod access;
mod held;
mod hex;
mod leases;
mod maintenance;
mod members;
mod watched;

use std::io::{self, Write};
use std::ops::ControlFlow;

use crate::etcd_output::{At, Notation, Reply};
use quorate_api::proto::etcdserverpb as wire;
use quorate_api::proto::etcdserverpb::response_op::Response;
use quorate_api::proto::mvccpb::KeyValue;
use quorate_etcd_client::{ClientError, Endpoint, EndpointError, Result};
use quorate_process::units::format_size;
use serde_json::{Value, json};

use super::options::note;
use super::requests::Shape;
use super::{Dialect, OutputFormat};
use crate::printing;
use leases::id_text;
use watched::{watched_json, watched_text};

/// Prints to standard output.
pub(super) struct Output {
    pub(super) format: OutputFormat,
    notation: Notation,
    pub(super) dialect: Dialect,
    /// The endpoints as the user wrote them, if they are to be printed so.
    spellings: Vec<String>,
}

type Statuses = [(Endpoint, Result<wire::StatusResponse, EndpointError>)];

impl Output {
    pub(super) fn new(format: OutputFormat, notation: Notation, dialect: Dialect) -> Self {
        Self { format, notation, dialect, spellings: Vec::new() }
    }

    /// Prints endpoints as they are in this comma-separated list, and others as URLs.
    pub(super) fn spell_endpoints_as(&mut self, list: &str) {
        self.spellings = list.split(',').map(|text| text.trim().to_owned()).collect();
    }

    pub(super) fn range(&self, response: &wire::RangeResponse, shape: Shape) -> Result<()> {
        let reply = if shape == Shape::Value { Reply::Values } else { Reply::Range };
        self.show(
            reply(response),
            || range_text(&self.spelt(response), shape),
            || range_json(response),
        )
    }

    pub(super) fn put(&self, response: &wire::PutResponse) -> Result<()> {
        self.show(Reply::Put(response), || put_text(&self.spelt(response)), || put_json(response))
    }

    pub(super) fn deleted(&self, response: &wire::DeleteRangeResponse) -> Result<()> {
        let text = || deleted_text(&self.spelt(response));
        self.show(Reply::Delete(response), text, || deleted_json(response))
    }

    pub(super) fn transaction(&self, response: &wire::TxnResponse) -> Result<()> {
        let text = || transaction_text(&self.spelt(response));
        self.show(Reply::Txn(response), text, || transaction_json(response))
    }

    /// With `members`, also prints their names.
    pub(super) fn statuses(
        &self,
        statuses: &Statuses,
        members: Option<&[wire::Member]>,
    ) -> Result<()> {
        let json = || json!({ "members": statuses_json(statuses, members.unwrap_or_default()) });
        let answered = self.answered(statuses, "status");
        self.show(Reply::Statuses(&answered), || statuses_text(statuses, members), json)
    }

    /// Returns `Break` if standard output is closed.
    pub(super) fn watched(&self, response: &wire::WatchResponse) -> Result<ControlFlow<()>> {
        if self.dialect == Dialect::Etcdctl && response.events.is_empty() && !response.canceled {
            self.print(|| watched_text(response), || Value::Null)?;
        }
        let text = || watched_text(&self.spelt(response));
        self.write(Some(Reply::Watch(response)), text, || watched_json(response))
    }

    /// Prints an error that does not end the command at once.
    pub(super) fn complain(&self, text: &str) {
        match self.dialect {
            Dialect::Quorate => note(text),
            Dialect::Etcdctl => _ = writeln!(io::stderr(), "Error: {text}"),
        }
    }

    /// Whether the format is one of etcdctl, and not Quorate's own text or JSON.
    pub(super) fn is_of_etcdctl(&self) -> bool {
        let is_own = matches!(self.format, OutputFormat::Text | OutputFormat::Json);
        self.dialect == Dialect::Etcdctl || !is_own
    }

    fn spelling(&self, endpoint: &Endpoint) -> String {
        let is_it = |text: &&String| {
            Endpoint::from_argument(text, endpoint.is_secure())
                .is_ok_and(|parsed| parsed == *endpoint)
        };
        self.spellings.iter().find(is_it).cloned().unwrap_or_else(|| endpoint.to_string())
    }

    /// The answers for a format of etcdctl, which has errors on standard error.
    fn answered<T: Clone>(
        &self,
        answers: &[(Endpoint, Result<T, EndpointError>)],
        what: &str,
    ) -> Vec<At<T>> {
        let mut answered = Vec::new();
        for (endpoint, answer) in answers.iter().filter(|_| self.is_of_etcdctl()) {
            let endpoint = self.spelling(endpoint);
            match answer {
                Ok(answer) => answered.push(At { endpoint, answer: answer.clone() }),
                Err(EndpointError { text, .. }) => {
                    let failure =
                        format!("Failed to get the {what} of endpoint {endpoint} ({text})");
                    let _ = writeln!(io::stderr(), "{failure}");
                }
            }
        }
        answered
    }

    /// Prints something that etcdctl has only as text.
    fn print(&self, text: impl FnOnce() -> Vec<u8>, json: impl FnOnce() -> Value) -> Result<()> {
        self.write(None, text, json).map(|_| ())
    }

    /// Prints the reply in a format of etcdctl, or in Quorate's own text or JSON.
    fn show(
        &self,
        reply: Reply<'_>,
        text: impl FnOnce() -> Vec<u8>,
        json: impl FnOnce() -> Value,
    ) -> Result<()> {
        self.write(Some(reply), text, json).map(|_| ())
    }

    /// Returns `Break` if standard output is closed.
    fn write(
        &self,
        reply: Option<Reply<'_>>,
        text: impl FnOnce() -> Vec<u8>,
        json: impl FnOnce() -> Value,
    ) -> Result<ControlFlow<()>> {
        let reply = reply.filter(|_| self.is_of_etcdctl());
        let rendered = reply.map(|reply| reply.render(self.format.of_etcd(), self.notation));
        let bytes = match (rendered, self.dialect, self.format) {
            (Some(Some(bytes)), ..) => bytes,
            (_, Dialect::Quorate, OutputFormat::Json) => format!("{}\n", json()).into_bytes(),
            (Some(None), Dialect::Etcdctl, format) if format != OutputFormat::Text => {
                return Err(format.unsupported());
            }
            _ => text(),
        };
        let mut out = io::stdout().lock();
        match out.write_all(&bytes).and_then(|()| out.flush()) {
            Ok(()) => Ok(ControlFlow::Continue(())),
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(ControlFlow::Break(())),
            Err(error) => Err(ClientError::Io { what: "cannot write to standard output", error }),
        }
    }
}

fn line(parts: &[&[u8]]) -> Vec<u8> {
    let mut line = parts.join(&b'\t');
    line.push(b'\n');
    line
}

fn key_value_line(key_value: &KeyValue) -> Vec<u8> {
    line(&[&key_value.key, &key_value.value])
}

fn range_text(response: &wire::RangeResponse, shape: Shape) -> Vec<u8> {
    let each = |print: fn(&KeyValue) -> Vec<u8>| response.kvs.iter().flat_map(print).collect();
    match shape {
        Shape::Count => format!("{}\n", response.count).into_bytes(),
        Shape::Keys => each(|key_value| line(&[&key_value.key])),
        Shape::Value => each(|key_value| line(&[&key_value.value])),
        Shape::KeyValues => each(key_value_line),
    }
}

fn put_text(response: &wire::PutResponse) -> Vec<u8> {
    let mut text = b"OK\n".to_vec();
    text.extend(response.prev_kv.iter().flat_map(key_value_line));
    text
}

fn deleted_text(response: &wire::DeleteRangeResponse) -> Vec<u8> {
    let mut text = format!("{}\n", response.deleted).into_bytes();
    text.extend(response.prev_kvs.iter().flat_map(key_value_line));
    text
}

/// Starts with SUCCESS or FAILURE, as in etcdctl: the result of the comparisons.
fn transaction_text(response: &wire::TxnResponse) -> Vec<u8> {
    let mut text = if response.succeeded { b"SUCCESS\n".to_vec() } else { b"FAILURE\n".to_vec() };
    for response in response.responses.iter().filter_map(|op| op.response.as_ref()) {
        text.push(b'\n');
        text.extend(match response {
            Response::ResponseRange(range) => range_text(range, Shape::KeyValues),
            Response::ResponsePut(put) => put_text(put),
            Response::ResponseDeleteRange(deleted) => deleted_text(deleted),
            Response::ResponseTxn(txn) => transaction_text(txn),
        });
    }
    text
}

fn statuses_text(statuses: &Statuses, members: Option<&[wire::Member]>) -> Vec<u8> {
    const HEADS: [&str; 8] =
        ["ENDPOINT", "MEMBER ID", "API VERSION", "LEADER", "TERM", "INDEX", "DB SIZE", "ERRORS"];
    let mut rows = vec![HEADS.map(str::to_owned)];
    for (endpoint, status) in statuses {
        rows.push(match status {
            Ok(status) => status_row(endpoint, status),
            Err(error) => {
                let mut row: [String; 8] = std::array::from_fn(|_| "-".to_owned());
                row[0] = endpoint.to_string();
                row[7].clone_from(&error.text);
                row
            }
        });
    }
    let Some(members) = members else { return table(&rows) };
    let names = statuses.iter().map(|(_, status)| name(status.as_ref().ok()?, members));
    let named = [Some("NAME")].into_iter().chain(names).zip(rows).map(|(name, row)| {
        [name.unwrap_or("-").to_owned()].into_iter().chain(row).collect::<Vec<_>>()
    });
    table(&named.collect::<Vec<_>>())
}

fn table(rows: &[impl AsRef<[String]>]) -> Vec<u8> {
    printing::table(rows).into_bytes()
}

/// The name of the member that has sent a status.
fn name<'a>(status: &wire::StatusResponse, members: &'a [wire::Member]) -> Option<&'a str> {
    let id = status.header?.member_id;
    Some(members.iter().find(|member| member.id == id)?.name.as_str())
}

fn status_row(endpoint: &Endpoint, status: &wire::StatusResponse) -> [String; 8] {
    let member = status.header.map_or(0, |header| header.member_id);
    let leader = match status.leader {
        0 => "none".to_owned(),
        leader if leader == member => "this member".to_owned(),
        leader => format!("{leader:x}"),
    };
    [
        endpoint.to_string(),
        format!("{member:x}"),
        status.version.clone(),
        leader,
        status.raft_term.to_string(),
        status.raft_index.to_string(),
        format_size(status.db_size.try_into().unwrap_or(0)),
        status.errors.join(", "),
    ]
}

/// An object with these fields. Bytes that are not UTF-8 are in hexadecimal, in a field with the
/// suffix `_hex`.
fn bytes_json(fields: &[(&str, &[u8])]) -> Value {
    let each = fields.iter().map(|(name, bytes)| match std::str::from_utf8(bytes) {
        Ok(text) => ((*name).to_owned(), text.into()),
        Err(_) => (format!("{name}_hex"), ::hex::encode(bytes).into()),
    });
    Value::Object(each.collect())
}

fn key_value_json(key_value: &KeyValue) -> Value {
    let mut object = bytes_json(&[("key", &key_value.key), ("value", &key_value.value)]);
    object["create_revision"] = key_value.create_revision.into();
    object["mod_revision"] = key_value.mod_revision.into();
    object["version"] = key_value.version.into();
    // The form that the lease commands accept. Many JSON parsers would round a number of this size.
    object["lease"] = match key_value.lease {
        0 => Value::Null,
        lease => id_text(lease).into(),
    };
    object
}

fn key_values_json(key_values: &[KeyValue]) -> Vec<Value> {
    key_values.iter().map(key_value_json).collect()
}

fn revision(header: Option<wire::ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

fn range_json(response: &wire::RangeResponse) -> Value {
    json!({
        "revision": revision(response.header),
        "count": response.count,
        "more": response.more,
        "kvs": key_values_json(&response.kvs),
    })
}

fn put_json(response: &wire::PutResponse) -> Value {
    json!({
        "revision": revision(response.header),
        "prev_kv": response.prev_kv.as_ref().map(key_value_json),
    })
}

fn deleted_json(response: &wire::DeleteRangeResponse) -> Value {
    json!({
        "revision": revision(response.header),
        "deleted": response.deleted,
        "prev_kvs": key_values_json(&response.prev_kvs),
    })
}

fn transaction_json(response: &wire::TxnResponse) -> Value {
    let responses = response.responses.iter().filter_map(|op| op.response.as_ref());
    let responses = responses.map(|response| match response {
        Response::ResponseRange(range) => json!({ "get": range_json(range) }),
        Response::ResponsePut(put) => json!({ "put": put_json(put) }),
        Response::ResponseDeleteRange(deleted) => json!({ "del": deleted_json(deleted) }),
        Response::ResponseTxn(txn) => json!({ "txn": transaction_json(txn) }),
    });
    json!({
        "revision": revision(response.header),
        "succeeded": response.succeeded,
        "responses": responses.collect::<Vec<_>>(),
    })
}

/// IDs are in hexadecimal, as in etcd's tools. Many JSON parsers would round a number of this size.
fn statuses_json(statuses: &Statuses, members: &[wire::Member]) -> Vec<Value> {
    let each = statuses.iter().map(|(endpoint, status)| match status {
        Err(error) => json!({ "endpoint": endpoint.as_str(), "error": error.text }),
        Ok(status) => {
            let header = status.header.unwrap_or_default();
            json!({
                "endpoint": endpoint.as_str(),
                "cluster": format!("{:x}", header.cluster_id),
                "member": format!("{:x}", header.member_id),
                "name": name(status, members),
                "version": status.version,
                "leader": (status.leader != 0).then(|| format!("{:x}", status.leader)),
                "term": status.raft_term,
                "index": status.raft_index,
                "applied_index": status.raft_applied_index,
                "revision": header.revision,
                "db_size_bytes": status.db_size,
                "errors": status.errors,
            })
        }
    });
    each.collect()
}

#[cfg(test)]
mod tests;
