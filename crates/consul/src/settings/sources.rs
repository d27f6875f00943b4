//! Reads the sources of a configuration, and merges them into one value.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_consul_catalog::formats::json::{decode_discreetly, is_same_name};
use quorate_consul_catalog::formats::{decode_text, hcl};
use serde_json::{Map, Value, json};

use super::{Settings, SettingsError, Source, invalid, names};

/// Other names of lists. `start_join` differs from `retry_join` only in giving up.
const SYNONYMS: [(&str, &str); 3] =
    [("service", "services"), ("check", "checks"), ("start_join", "retry_join")];
/// Lists of blocks. Any other list of blocks is one block in parts.
const LISTS: [&str; 3] = ["services", "checks", "watches"];

/// The merged sources, and the paths of their settings that only tune.
pub(super) fn read(sources: &[Source]) -> Result<(Value, BTreeSet<String>), SettingsError> {
    let (mut merged, mut tuning) = (Value::Object(Map::new()), BTreeSet::new());
    for (place, text) in texts(sources)? {
        merge(&mut merged, parse(&place, &text, &mut tuning)?);
    }
    Ok((merged, tuning))
}

/// The place and the text of each source.
pub(crate) fn texts(sources: &[Source]) -> Result<Vec<(String, String)>, SettingsError> {
    let mut texts = Vec::new();
    for source in sources {
        match source {
            Source::Text(text) => texts.push(("the command line".to_owned(), text.clone())),
            Source::Path(path) => {
                for path in files(path)? {
                    let place = path.display().to_string();
                    let bytes = std::fs::read(&path);
                    let bytes = bytes.map_err(|error| SettingsError::Read { path, error })?;
                    let text =
                        decode_text(&bytes).ok_or_else(|| invalid(&place, "save it as UTF-8"))?;
                    texts.push((place, text.into_owned()));
                }
            }
        }
    }
    Ok(texts)
}

fn files(path: &Path) -> Result<Vec<PathBuf>, SettingsError> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let listed =
        path.read_dir().and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<PathBuf> =
        listed.map_err(|error| SettingsError::Read { path: path.to_owned(), error })?;
    files.retain(|file| {
        file.is_file() && file.extension().is_some_and(|it| it == "hcl" || it == "json")
    });
    files.sort();
    Ok(files)
}

/// Parses one source. It is also decoded alone, so that an error names its file.
fn parse(place: &str, text: &str, tuning: &mut BTreeSet<String>) -> Result<Value, SettingsError> {
    let parsed = hcl::parse_settings(text).map_err(|error| invalid(place, error))?;
    names::check(&parsed, tuning).map_err(|error| invalid(place, error))?;
    let settings = shaped(parsed);
    decode_discreetly::<Settings>(settings.clone()).map_err(|error| invalid(place, error))?;
    Ok(settings)
}

/// The top level of a source, in the form that is merged and decoded.
pub(super) fn shaped(fields: Map<String, Value>) -> Value {
    block(fields, Place::Top)
}

/// The kind of block in which a name stands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Top,
    /// An item of one of the [`LISTS`].
    Item,
    /// Its names may be labels.
    Other,
}

/// Gives a block one form, whichever of HCL's and JSON's it had, so that sources can be merged.
fn block(fields: Map<String, Value>, place: Place) -> Value {
    let mut merged = Value::Object(Map::new());
    for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_null()) {
        // In a watch, `service` is a name.
        let is_meant = |(one, usual): &(&str, &str)| {
            place != Place::Other
                && (place == Place::Top || !value.is_string())
                && [one, usual].iter().any(|it| is_same_name(it, &name))
        };
        let name = SYNONYMS.into_iter().find(is_meant).map_or(&*name, |(_, usual)| usual);
        let is_list = match place {
            Place::Top => LISTS.contains(&name),
            Place::Item => name == "checks" || is_same_name(name, "ports"),
            Place::Other => false,
        };
        let value = match (place, name) {
            (Place::Item, "proxy" | "connect") => joined(value, mesh_block),
            _ if is_list => parts(value).map(item).collect(),
            // Its entries, and their own lists, must not be merged.
            (Place::Top, _) if is_same_name(name, "config_entries") => parts(value).collect(),
            _ => joined(value, |fields| block(fields, Place::Other)),
        };
        merge(&mut merged, json!({ name: value }));
    }
    merged
}

/// As [`block`], for `proxy`, `connect` and upstreams. What only a proxy interprets keeps its form.
fn mesh_block(fields: Map<String, Value>) -> Value {
    let shaped = fields.into_iter().map(|(name, value)| {
        let value = match &*name {
            _ if value.is_null() => value,
            "sidecar_service" => joined(value, |fields| block(fields, Place::Item)),
            "upstreams" => parts(value).map(|upstream| joined(upstream, mesh_block)).collect(),
            "access_logs" | "config" | "expose" | "mesh_gateway" | "transparent_proxy" => {
                joined(value, Value::Object)
            }
            _ => value,
        };
        (name, value)
    });
    Value::Object(shaped.collect())
}

fn item(value: Value) -> Value {
    match value {
        Value::Object(fields) => block(fields, Place::Item),
        other => other,
    }
}

/// The items of a list, also of one that was repeated. Anything else is a list of one.
fn parts(value: Value) -> impl Iterator<Item = Value> {
    let listed = |value| match value {
        Value::Array(items) => items,
        single => vec![single],
    };
    listed(value).into_iter().flat_map(listed)
}

/// One block from a block or a list of blocks. Other values stay.
fn joined(value: Value, of_fields: impl Fn(Map<String, Value>) -> Value) -> Value {
    match value {
        Value::Object(fields) => of_fields(fields),
        Value::Array(items) if items.first().is_some_and(Value::is_object) => {
            let mut merged = Value::Null;
            for item in items {
                let Value::Object(fields) = item else { return item };
                merge(&mut merged, of_fields(fields));
            }
            merged
        }
        Value::Array(items) => parts(items.into()).collect(),
        simple => simple,
    }
}

fn merge(earlier: &mut Value, later: Value) {
    match (earlier, later) {
        (Value::Object(earlier), Value::Object(later)) => {
            later
                .into_iter()
                .for_each(|(name, value)| merge(earlier.entry(name).or_insert(Value::Null), value));
        }
        (Value::Array(earlier), Value::Array(later)) => earlier.extend(later),
        (_, Value::Null) => {}
        (earlier, later) => *earlier = later,
    }
}
