//! Converts the state in a snapshot of Consul to a registry.
//!
//! The state is MessagePack: a header, and then records, each after a byte that gives its type. Every
//! record becomes the operations that a client of the API would have caused.

use std::collections::BTreeMap;
use std::io::{self, Read};

use jiff::SignedDuration;
use jiff::civil::DateTime;
use quorate_registry::{Command, Entry, Health, Operation, Registry, Verb};
use rmpv::Value as Packed;
use rmpv::decode::read_value_with_max_depth;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::acl::policies::{self, Named, Policy, Role};
use crate::acl::tokens;
use crate::definitions::{
    AgentMark, CatalogCheck, CatalogNode, NODE_CHECK, SERVER_SERVICE, ServiceDefinition,
    agent_check,
};
use crate::formats::{json, now};
use crate::queries::Query;
use crate::refusal::Refusal;
use crate::sessions::Definition;

/// Seconds for which the nodes of a snapshot stay healthy without an agent of ours.
const AWAITED_SECONDS: i64 = 3600;
const RECORD_BYTES_MAX: u64 = 16 << 20;
/// Levels of nesting in a record, as the decoder counts them.
const DEPTH_MAX: usize = 64;
/// A later index would be inexact in JavaScript.
const INDEX_MAX: u64 = 1 << 52;

/// The types of Consul's records.
const REGISTRATION: u8 = 0;
const KEY: u8 = 2;
const SESSION: u8 = 3;
const QUERY: u8 = 7;
const TOKEN: u8 = 17;
const POLICY: u8 = 19;
const ROLE: u8 = 23;

/// What other types hold. `None` for Consul's own bookkeeping, whose loss costs nothing.
fn skipped_kind(kind: u8) -> Option<&'static str> {
    Some(match kind {
        5 | 6 | 16 | 29..=31 | 34 => return None,
        4 => "legacy tokens",
        9 => "settings of autopilot",
        13..=15 | 21 => "records of the certificate authority",
        32 | 33 => "virtual addresses",
        _ => "records of other features",
    })
}

/// The content of a snapshot of Consul.
pub struct Imported {
    /// All that was taken.
    pub registry: Registry,
    /// How many of each kind.
    pub skipped: BTreeMap<String, usize>,
}

/// Imports the records of a feature that a crate above this one defines.
pub trait Extension {
    /// Returns whether the record is one of its own. An error ends the import.
    fn take(&mut self, kind: u8, record: &Packed, imported: &mut Imported)
    -> Result<bool, Refusal>;

    /// Runs after the last record.
    fn finish(&mut self, _imported: &mut Imported) -> Result<(), Refusal> {
        Ok(())
    }
}

/// Fails unless it can take every key, token, policy and role.
pub fn import(state: &mut dyn Read, extensions: &mut [&mut dyn Extension]) -> io::Result<Imported> {
    let mut state = io::BufReader::new(state);
    let foreign = || io::Error::other("neither Consul nor Quorate wrote its state");
    let index = read(&mut state)
        .ok()
        .and_then(|header| header["LastIndex"].as_u64())
        .ok_or_else(foreign)?;
    let mut imported = Imported {
        registry: Registry::after_index(index.min(INDEX_MAX)),
        skipped: BTreeMap::new(),
    };
    let mut kind = [0];
    while state.read(&mut kind)? == 1 {
        let record = read(&mut state)?;
        imported.add(kind[0], &record, extensions).map_err(|error| {
            let name = ["Key", "Name", "AccessorID", "Node"]
                .into_iter()
                .find_map(|field| record[field].as_str());
            io::Error::other(format!("cannot take {:?}: {error}", name.unwrap_or_default()))
        })?;
    }
    for extension in extensions {
        extension.finish(&mut imported).map_err(io::Error::other)?;
    }
    imported.apply(tokens::builtins(&imported.registry));
    Ok(imported)
}

/// Reads one value of MessagePack, within the limits for a record.
pub fn read(state: &mut impl Read) -> io::Result<Packed> {
    let record = read_value_with_max_depth(&mut state.take(RECORD_BYTES_MAX), DEPTH_MAX);
    record.map_err(|error| io::Error::other(format!("a record is damaged or too large: {error}")))
}

/// Consul's encoder writes bytes as strings.
pub fn bytes(value: &Packed) -> &[u8] {
    match value {
        Packed::Ext(_, bytes) => bytes,
        value => value.as_slice().unwrap_or_default(),
    }
}

/// Bytes become text.
pub fn to_json(value: &Packed) -> Value {
    let text = |value| String::from_utf8_lossy(bytes(value)).into_owned();
    match value {
        Packed::Nil => Value::Null,
        Packed::Boolean(it) => (*it).into(),
        Packed::Integer(it) => it.as_u64().map_or_else(|| it.as_i64().into(), Value::from),
        // Go holds every number in a free-form map as a float, and prints a whole one without a point.
        Packed::F64(number) if *number as i64 as f64 == *number => (*number as i64).into(),
        Packed::F32(_) | Packed::F64(_) => value.as_f64().into(),
        Packed::String(_) | Packed::Binary(_) | Packed::Ext(..) => text(value).into(),
        Packed::Array(items) => items.iter().map(to_json).collect(),
        Packed::Map(fields) => {
            fields.iter().map(|(name, value)| (text(name), to_json(value))).collect()
        }
    }
}

/// Ignores unknown fields.
pub fn decode<T: DeserializeOwned>(value: Value) -> Result<T, Refusal> {
    Ok(json::decode(value).map_err(Refusal::failed)?.0)
}

/// Go's binary form of a time: a version, seconds since the year 1, nanoseconds and a zone. `None`
/// if the time is not set.
pub fn time(value: &Packed) -> Result<Option<String>, Refusal> {
    const GO_EPOCH: DateTime = DateTime::constant(1, 1, 1, 0, 0, 0, 0);
    let seconds = match bytes(value) {
        [] => return Ok(None),
        [1 | 2, rest @ ..] if rest.len() >= 14 => {
            rest.first_chunk().map(|it| i64::from_be_bytes(*it))
        }
        _ => None,
    };
    if seconds == Some(0) {
        return Ok(None);
    }
    let since_year_1 = seconds.filter(|&seconds| seconds > 0).map(SignedDuration::from_secs);
    let time = since_year_1.and_then(|since| GO_EPOCH.checked_add(since).ok());
    let time = time.ok_or_else(|| Refusal::failed("it has a time in an unknown form"))?;
    Ok(Some(format!("{time}Z")))
}

impl Imported {
    /// Lists a part that is left out.
    pub fn skip(&mut self, kind: &str) {
        *self.skipped.entry(kind.to_owned()).or_default() += 1;
    }

    /// Whether they have succeeded.
    fn apply(&mut self, operations: Vec<Operation>) -> bool {
        let is_done = operations.iter().all(Operation::has_valid_names)
            && self.registry.apply(0, Command::Transaction(operations)).0.is_ok();
        self.registry.take_flush();
        is_done
    }

    /// Applies operations that must succeed.
    pub fn require(&mut self, operations: Vec<Operation>) -> Result<(), Refusal> {
        Refusal::check_names(&operations)?;
        if self.apply(operations) {
            Ok(())
        } else {
            Err(Refusal::failed("it depends on a record that is missing"))
        }
    }

    fn add(
        &mut self,
        kind: u8,
        record: &Packed,
        extensions: &mut [&mut dyn Extension],
    ) -> Result<(), Refusal> {
        for extension in extensions {
            if extension.take(kind, record, self)? {
                return Ok(());
            }
        }
        match kind {
            REGISTRATION if !bytes(&record["PeerName"]).is_empty() => {
                self.skip("nodes, services and checks of peers");
            }
            REGISTRATION => match registration(to_json(record)) {
                Ok(operations) if self.apply(operations.clone()) => {}
                _ => self.skip("invalid nodes, services and checks"),
            },
            KEY => return self.add_key(record),
            SESSION => {
                let id = record["ID"].as_str().unwrap_or_default().to_owned();
                let session = decode::<Definition>(to_json(record))?.into_imported(id);
                if !session.is_ok_and(|session| self.apply(vec![Operation::CreateSession(session)]))
                {
                    self.skip("sessions without a healthy node");
                }
            }
            QUERY => match decode::<Query>(to_json(record))
                .and_then(|query| query.check().map(|()| query))
            {
                Ok(query) => return self.require(query.operations(Verb::Set)),
                Err(_) => self.skip("prepared queries for other features"),
            },
            TOKEN => return self.add_token(record),
            POLICY => return self.add_named::<Policy>(record),
            ROLE => return self.add_named::<Role>(record),
            other => skipped_kind(other).into_iter().for_each(|kind| self.skip(kind)),
        }
        Ok(())
    }

    fn add_key(&mut self, record: &Packed) -> Result<(), Refusal> {
        let key =
            record["Key"].as_str().ok_or_else(|| Refusal::failed("a key is not UTF-8"))?.to_owned();
        let (value, flags) =
            (bytes(&record["Value"]).to_vec(), record["Flags"].as_u64().unwrap_or(0));
        let entry = Entry { key, value, flags, ..Entry::default() };
        let session = record["Session"].as_str().unwrap_or_default().to_owned();
        if self.registry.session(&session).is_some() {
            return self.require(vec![Operation::Lock(Entry { session, ..entry })]);
        }
        self.require(vec![Operation::Key(Verb::Set, entry)])
    }

    fn add_token(&mut self, record: &Packed) -> Result<(), Refusal> {
        if ["Type", "Rules"].into_iter().any(|field| !bytes(&record[field]).is_empty())
            && record["Policies"].as_array().is_none_or(Vec::is_empty)
        {
            self.skip("legacy tokens");
            return Ok(());
        }
        let mut fields = to_json(record);
        let Some(all) = fields.as_object_mut() else {
            return Err(Refusal::failed("it has no fields"));
        };
        all.remove("ExpirationTTL");
        all.insert("ExpirationTime".to_owned(), time(&record["ExpirationTime"])?.into());
        let mut token = decode::<tokens::Body>(fields)?.into_token()?;
        token.created = time(&record["CreateTime"])?.unwrap_or(token.created);
        token.auth_method = record["AuthMethod"].as_str().unwrap_or_default().to_owned();
        // Otherwise any caller could make a new management token.
        let bootstrap = (token.accessor != tokens::ANONYMOUS_ACCESSOR).then(tokens::bootstrapped);
        self.require(token.operations(Verb::Set).into_iter().chain(bootstrap).collect())
    }

    /// A policy that is left out might have denied something, so an invalid one ends the import.
    fn add_named<T: Named>(&mut self, record: &Packed) -> Result<(), Refusal> {
        let mut object = T::of(decode(to_json(record))?);
        if Policy::builtins().iter().any(|builtin| builtin.link().id == object.link().id) {
            return Ok(());
        }
        object.check()?;
        self.require(policies::operations(Verb::Set, &object).into())
    }
}

/// A node, or one of its services or checks.
fn registration(record: Value) -> Result<Vec<Operation>, Refusal> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Parts {
        node_meta: BTreeMap<String, String>,
        service: Option<ServiceDefinition>,
        check: Option<CatalogCheck>,
    }
    let (node, Parts { node_meta, service, check }): (CatalogNode, _) =
        (decode(record.clone())?, decode(record)?);
    let name = node.node.clone();
    node.check()?;
    let mut operations =
        vec![Operation::Node(Verb::Ensure, CatalogNode { meta: node_meta, ..node }.into_node())];
    if let Some(mut service) = service {
        service.check_for_catalog()?;
        // The servers of this cluster register themselves.
        operations.extend(
            (service.id != SERVER_SERVICE)
                .then(|| Operation::Service(Verb::Set, service.to_service(&name))),
        );
    }
    if let Some(check) = check {
        let mut check = check.into_check()?;
        if check.id == NODE_CHECK {
            let (seconds, is_alive) = (now().as_second(), check.health == Health::Passing);
            let mark = AgentMark {
                awaited_until: seconds + AWAITED_SECONDS,
                failed_at: if is_alive { 0 } else { seconds },
                ..AgentMark::default()
            };
            check = agent_check(name, mark, check.health);
        }
        operations.push(Operation::Check(Verb::Set, check));
    }
    Ok(operations)
}
