//! Prints answers as text, or as one JSON object per line.

mod access;
mod held;
mod leases;
mod maintenance;
mod members;
mod watched;

use std::io::{self, Write};
use std::ops::ControlFlow;

use quorate_api::proto::etcdserverpb as wire;
use quorate_api::proto::etcdserverpb::response_op::Response;
use quorate_api::proto::mvccpb::KeyValue;
use quorate_client::{ClientError, Endpoint, EndpointError, Result};
use serde_json::{Value, json};

use super::OutputFormat;
use super::requests::Shape;
use leases::id_text;
use watched::{watched_json, watched_text};

/// Prints to standard output.
pub(super) struct Output {
    format: OutputFormat,
}

type Statuses = [(Endpoint, Result<wire::StatusResponse, EndpointError>)];

impl Output {
    pub(super) fn new(format: OutputFormat) -> Self {
        Self { format }
    }

    pub(super) fn range(&self, response: &wire::RangeResponse, shape: Shape) -> Result<()> {
        self.print(|| range_text(response, shape), || range_json(response))
    }

    pub(super) fn put(&self, response: &wire::PutResponse) -> Result<()> {
        self.print(|| put_text(response), || put_json(response))
    }

    pub(super) fn deleted(&self, response: &wire::DeleteRangeResponse) -> Result<()> {
        self.print(|| deleted_text(response), || deleted_json(response))
    }

    pub(super) fn transaction(&self, response: &wire::TxnResponse) -> Result<()> {
        self.print(|| transaction_text(response), || transaction_json(response))
    }

    pub(super) fn statuses(&self, statuses: &Statuses) -> Result<()> {
        self.print(|| statuses_text(statuses), || json!({ "members": statuses_json(statuses) }))
    }

    /// Returns `Break` if standard output is closed.
    pub(super) fn watched(&self, response: &wire::WatchResponse) -> Result<ControlFlow<()>> {
        self.write(|| watched_text(response), || watched_json(response))
    }

    fn print(&self, text: impl FnOnce() -> Vec<u8>, json: impl FnOnce() -> Value) -> Result<()> {
        self.write(text, json).map(|_| ())
    }

    /// Returns `Break` if standard output is closed.
    fn write(
        &self,
        text: impl FnOnce() -> Vec<u8>,
        json: impl FnOnce() -> Value,
    ) -> Result<ControlFlow<()>> {
        let bytes = match self.format {
            OutputFormat::Text => text(),
            OutputFormat::Json => format!("{}\n", json()).into_bytes(),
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

fn statuses_text(statuses: &Statuses) -> Vec<u8> {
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
    table(&rows)
}

/// Aligns the columns of a table.
fn table<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> Vec<u8> {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: Vec<usize> = (0..COLUMNS).filter_map(width).collect();
    let mut text = String::new();
    for row in rows {
        let cells = row.iter().zip(&widths).map(|(cell, &width)| format!("{cell:width$}"));
        text.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    }
    text.into_bytes()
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
        bytes_text(status.db_size),
        status.errors.join(", "),
    ]
}

/// Formats a size, for example as "1.5 MiB".
fn bytes_text(bytes: i64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    let mut amount = bytes as f64;
    let mut unit = "B";
    for larger in UNITS {
        if amount < 1024.0 {
            break;
        }
        amount /= 1024.0;
        unit = larger;
    }
    if unit == "B" { format!("{bytes} B") } else { format!("{amount:.1} {unit}") }
}

/// An object with these fields. Bytes that are not UTF-8 are in hexadecimal, in a field with the
/// suffix `_hex`.
fn bytes_json(fields: &[(&str, &[u8])]) -> Value {
    let each = fields.iter().map(|(name, bytes)| match std::str::from_utf8(bytes) {
        Ok(text) => ((*name).to_owned(), text.into()),
        Err(_) => {
            let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            (format!("{name}_hex"), hex.into())
        }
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
fn statuses_json(statuses: &Statuses) -> Vec<Value> {
    let each = statuses.iter().map(|(endpoint, status)| match status {
        Err(error) => json!({ "endpoint": endpoint.as_str(), "error": error.text }),
        Ok(status) => {
            let header = status.header.unwrap_or_default();
            json!({
                "endpoint": endpoint.as_str(),
                "cluster": format!("{:x}", header.cluster_id),
                "member": format!("{:x}", header.member_id),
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
