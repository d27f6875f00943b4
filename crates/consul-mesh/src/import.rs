//! Reads the intentions and configuration entries in a snapshot of Consul.
//!
//! Up to 1.8, each intention is a record. Later versions keep them in entries, as we do.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use quorate_consul_catalog::acl::WILDCARD;
use quorate_consul_catalog::import::{Extension, Imported, bytes, decode, read, time, to_json};
use quorate_consul_catalog::refusal::Refusal;
use rmpv::Value as Packed;
use serde::Deserialize;
use serde_json::Value;

use crate::callers::Action;
use crate::fields::Meta;
use crate::intentions::Source;
use crate::routing::Routing;
use crate::salvage::{Salvage, Salvaged};
use crate::stored;

/// The types of Consul's records.
const INTENTION: u8 = 12;
const ENTRY: u8 = 22;

/// An intention of Consul 1.8.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Row {
    id: String,
    source_ns: String,
    source_name: String,
    destination_ns: String,
    destination_name: String,
    action: String,
    description: String,
    meta: Meta,
    precedence: u8,
    created_at: String,
    updated_at: String,
}

/// The part of an import that concerns the mesh.
#[derive(Default)]
pub struct MeshImport {
    salvage: Salvage,
    rows: Vec<Row>,
    skips_unsupported: bool,
}

impl MeshImport {
    /// For a cluster in this datacenter.
    pub fn new(datacenter: &str) -> Self {
        Self { salvage: Salvage::new(datacenter), ..Self::default() }
    }

    /// Leaves out also the unsupported parts that limit calls or choose their target. By default,
    /// they end the import.
    pub fn skip_unsupported(&mut self) {
        self.skips_unsupported = true;
    }
}

impl Extension for MeshImport {
    fn take(&mut self, kind: u8, record: &Packed, _: &mut Imported) -> Result<bool, Refusal> {
        match kind {
            INTENTION => self.rows.push(decode(with_times(record, ["CreatedAt", "UpdatedAt"])?)?),
            ENTRY => self.salvage.add(unpack_entry(record)?),
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn finish(&mut self, imported: &mut Imported) -> Result<(), Refusal> {
        let Self { mut salvage, rows, skips_unsupported } = std::mem::take(self);
        add_rows(&mut salvage, rows);
        let Salvaged { mut entries, losses, mut binding_losses } = salvage.finish();
        let unfit = Routing::default().retain_fitting(&mut entries);
        binding_losses.extend_from_slice(&unfit);
        if !binding_losses.is_empty() && !skips_unsupported {
            return Err(Refusal::failed(format!(
                "calls would pass a limit or go elsewhere without {}. Change these entries in \
                 Consul, or restore without them with -skip-unsupported, or in the API ?skip-unsupported",
                binding_losses.join(", ")
            )));
        }
        for entry in &entries {
            // Namespaces of Consul Enterprise can repeat the name of defaults.
            if stored::find(&imported.registry, entry.kind(), entry.name()).is_none() {
                imported.require(stored::replacement(None, 0, Some(entry)))?;
            }
        }
        for loss in losses.into_iter().chain(unfit) {
            imported.skip(&loss);
        }
        Ok(())
    }
}

/// A record in JSON, with these fields converted from Go's binary form of a time.
fn with_times(record: &Packed, fields: [&str; 2]) -> Result<Value, Refusal> {
    let mut value = object(record)?;
    for field in fields {
        value[field] = time(&record[field])?.into();
    }
    Ok(value)
}

fn object(record: &Packed) -> Result<Value, Refusal> {
    let value = Some(to_json(record)).filter(Value::is_object);
    value.ok_or_else(|| Refusal::failed("a record of the mesh has no fields"))
}

/// The record is a string that holds MessagePack again: the kind, and then a request with the entry.
/// `proxy-defaults` are wrapped in this way once more.
fn unpack_entry(record: &Packed) -> Result<Value, Refusal> {
    let mut inner = bytes(record);
    let kind = read(&mut inner).map_err(Refusal::failed)?;
    let request = read(&mut inner).map_err(Refusal::failed)?;
    let packed = match &request["Entry"] {
        fields @ Packed::Map(_) => fields,
        wrapped => &read(&mut bytes(wrapped)).map_err(Refusal::failed)?,
    };
    let mut entry = object(packed)?;
    entry["Kind"] = to_json(&kind);
    if let Some(sources) = packed["Sources"].as_array() {
        let convert = |source| with_times(source, ["LegacyCreateTime", "LegacyUpdateTime"]);
        entry["Sources"] = sources.iter().map(convert).collect::<Result<_, _>>()?;
    }
    Ok(entry)
}

/// Consul 1.8 also has the namespace `*`, which ranks below `default`. Here both become one. That could
/// lift `web => */*` above `* => default/*`, so a row is dropped if an earlier one covers all its calls.
fn add_rows(salvage: &mut Salvage, mut rows: Vec<Row>) {
    rows.sort_by_key(|row| Reverse(row.precedence));
    let mut taken = BTreeSet::new();
    for row in rows {
        let title = format!(
            "the intention {:?} => {:?}",
            format!("{}/{}", row.source_ns, row.source_name),
            format!("{}/{}", row.destination_ns, row.destination_name),
        );
        let is_ours = |namespace: &str| ["", "default", WILDCARD].contains(&namespace);
        let pair = |source: &str| (source.to_owned(), row.destination_name.to_ascii_lowercase());
        if !is_ours(&row.source_ns) || !is_ours(&row.destination_ns.to_ascii_lowercase()) {
            salvage.lose(format!("{title} of another namespace"));
        } else if taken.contains(&pair(WILDCARD)) || !taken.insert(pair(&row.source_name)) {
            salvage.lose(format!("{title} without effect"));
        } else {
            // Consul, too, denies unless the action is `allow`.
            let action = Action::try_from(row.action).unwrap_or(Action::Deny);
            salvage.intentions_of(&row.destination_name).sources.push(Source {
                name: row.source_name,
                action,
                description: row.description,
                legacy_id: row.id.to_ascii_lowercase(),
                legacy_meta: row.meta,
                legacy_create_time: row.created_at,
                legacy_update_time: row.updated_at,
            });
        }
    }
}
