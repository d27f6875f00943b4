//! The rows of the view `quorate.ranges`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use quorate_range_placement::{Descriptor, KEY_END, NodeNumber, RangeId};
use quorate_sql_schema::{Catalog, Index, IndexMethod, Relation, StorageId, Table};
use quorate_sql_types::key::{self, Order};
use quorate_sql_types::{FormatSettings, Result, Type};
use serde::{Deserialize, Serialize};

use crate::format::keys;
use crate::message::{Answer, Question};
use crate::store::Shared;
use crate::{Store, errors};

/// A range, as its most current replica reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeRow {
    /// Its ID.
    pub id: u64,
    /// The first table that can have rows or index entries in it. Small tables share a range.
    pub table_name: Option<String>,
    /// Its first key, such as `/accounts/accounts_pkey/42`.
    pub start_key: String,
    /// The first key after it.
    pub end_key: String,
    /// The nodes that hold it.
    pub replicas: Vec<u32>,
    /// The node that leads it, if that answers.
    pub leader: Option<u32>,
    /// The size of one replica, with old versions.
    pub bytes: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Replica {
    descriptor: Arc<Descriptor>,
    /// Its node, if it leads.
    leader: Option<NodeNumber>,
    term: u64,
    bytes: Option<u64>,
}

impl Shared {
    pub(crate) fn replicas(&self) -> Vec<Replica> {
        let applied = self.node.states().all().into_iter();
        let sizes = BTreeMap::from_iter(applied.map(|it| (it.descriptor.id, it.state.bytes())));
        let replicas = self.node.status().replicas.into_iter().map(|status| Replica {
            leader: status.leader.filter(|_| status.serves),
            term: status.term,
            bytes: sizes.get(&status.descriptor.id).copied(),
            descriptor: status.descriptor,
        });
        replicas.collect()
    }
}

impl Store {
    /// The system range, and then the other ranges in the order of their keys. It asks the nodes
    /// directly, so it needs no quorum, and lacks a range whose nodes are all silent.
    pub async fn ranges(&self) -> Result<Vec<RangeRow>> {
        let (replicas, catalog) = (self.current_replicas().await, self.catalog());
        let owners = Owners::of(&catalog);
        Ok(replicas.iter().map(|replica| owners.row(replica)).collect())
    }

    /// Estimates the bytes of each table and index. If several share a range, their row counts divide
    /// its size.
    pub async fn sizes(&self) -> BTreeMap<StorageId, u64> {
        let (replicas, catalog) = (self.current_replicas().await, self.catalog());
        let (owners, mut sizes) = (Owners::of(&catalog), BTreeMap::new());
        for Replica { descriptor, bytes, .. } in replicas {
            let later = owners.0.range::<Bytes, _>(&descriptor.span.start..).map(|(_, it)| it);
            let within = later.take_while(|it| it.start < descriptor.span.end);
            let rows = |it: &Owner<'_>| catalog.row_count(it.table).unwrap_or(0) as f64;
            let bytes_per_row =
                bytes.unwrap_or(0) as f64 / within.clone().map(rows).sum::<f64>().max(1.0);
            for it in within {
                let storage = it.index.map_or(it.table.storage, |index| index.storage);
                *sizes.entry(storage).or_default() += (rows(it) * bytes_per_row) as u64;
            }
        }
        sizes
    }

    async fn current_replicas(&self) -> Vec<Replica> {
        let (nodes, question) = (self.node().status().nodes.into_keys(), Question::Replicas);
        let mut replicas = Vec::new();
        for answer in join_all(nodes.map(|node| self.shared.ask(node, &question))).await {
            if let Some(Answer::Replicas(more)) = answer {
                replicas.extend(more);
            }
        }
        replicas.sort_by_key(|Replica { descriptor, leader, term, .. }| {
            let currency = std::cmp::Reverse((descriptor.generation, leader.is_some(), *term));
            (descriptor.span.start.clone(), descriptor.id, currency)
        });
        replicas.dedup_by_key(|replica| replica.descriptor.id);
        replicas
    }
}

/// The tables and indexes, by the end of their keys.
struct Owners<'a>(BTreeMap<Bytes, Owner<'a>>);

struct Owner<'a> {
    start: Bytes,
    table: &'a Table,
    index: Option<&'a Index>,
}

impl<'a> Owners<'a> {
    fn of(catalog: &'a Catalog) -> Self {
        let owners = catalog.all_relations().filter_map(|relation| {
            let (table, index) = match relation {
                Relation::Table(table) => (table, table.primary_key()),
                Relation::Index(table, place) => (table, Some(&table.indexes[*place])),
                _ => return None,
            };
            let span = keys::all_of(index.map_or(table.storage, |index| index.storage));
            Some((span.end, Owner { start: span.start, table, index }))
        });
        Self(owners.collect())
    }

    fn first_from(&self, key: &Bytes) -> Option<&Owner<'a>> {
        self.0.range::<Bytes, _>(key..).next().map(|(_, owner)| owner)
    }

    fn row(&self, replica: &Replica) -> RangeRow {
        let Descriptor { id, span, .. } = &*replica.descriptor;
        let name = |key| if *id == RangeId::SYSTEM { "/system".to_owned() } else { self.name(key) };
        let owner = self.first_from(&span.start).filter(|owner| owner.start < span.end);
        RangeRow {
            id: id.0,
            table_name: owner.map(|owner| owner.table.name.clone()),
            start_key: name(&span.start),
            end_key: name(&span.end),
            replicas: replica.descriptor.nodes().map(|node| node.0).collect(),
            leader: replica.leader.map(|node| node.0),
            bytes: replica.bytes,
        }
    }

    fn name(&self, key: &Bytes) -> String {
        let owner = self.first_from(key).filter(|owner| owner.start <= key);
        match &key[..] {
            [] => "/min".to_owned(),
            KEY_END => "/max".to_owned(),
            _ => owner.and_then(|owner| owner.name(key)).unwrap_or_else(|| format!("/{key:x}")),
        }
    }
}

impl Owner<'_> {
    fn name(&self, key: &[u8]) -> Option<String> {
        let (table, (_, mut columns)) = (self.table, keys::split(key)?);
        let Some(index) = self.index else {
            let mut part = || key::decode(&mut columns, Type::INT8, Order::ASC).ok()?.as_int();
            return Some(format!("/{}/{}.{}", table.name, part()?, part()?));
        };
        let values = match index.method {
            IndexMethod::Btree => errors::key_text(
                table,
                index,
                &keys::decode(table, index, columns).ok()?,
                &FormatSettings::default(),
            ),
            IndexMethod::Hash | IndexMethod::Gin => {
                format!("{:x}", Bytes::copy_from_slice(columns))
            }
        };
        Some(format!("/{}/{}/{values}", table.name, index.name))
    }
}
