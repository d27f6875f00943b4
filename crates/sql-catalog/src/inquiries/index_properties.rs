//! `pg_index_has_property` and its kin. Tools rebuild definitions from the answers, so these follow
//! the declared method. `None` stands for an unknown object or property.

use quorate_sql_schema::{Index, IndexColumn, Relation};
use quorate_sql_types::Oid;

use crate::fixed::access_method_name;

pub(super) fn of_method(oid: Oid, property: &str) -> Option<bool> {
    let name = access_method_name(oid);
    let method = name.as_str().filter(|name| *name != "heap")?;
    Some(match property {
        "can_order" | "can_unique" => method == "btree",
        "can_multi_col" => !matches!(method, "hash" | "spgist" | "hnsw" | "ivfflat"),
        "can_exclude" => !matches!(method, "gin" | "brin"),
        "can_include" => matches!(method, "btree" | "gist" | "spgist"),
        _ => return None,
    })
}

fn index_and_method(relation: &Relation) -> Option<(&Index, &'static str)> {
    let Relation::Index(table, place) = relation else { return None };
    let index = &table.indexes[*place];
    Some((index, index.declared_method().name()))
}

pub(super) fn of_index(relation: &Relation, property: &str) -> Option<bool> {
    let (_, method) = index_and_method(relation)?;
    Some(match property {
        "clusterable" => matches!(method, "btree" | "gist"),
        "index_scan" => !matches!(method, "gin" | "brin"),
        "bitmap_scan" => !matches!(method, "hnsw" | "ivfflat"),
        "backward_scan" => matches!(method, "btree" | "hash"),
        _ => return None,
    })
}

pub(super) fn of_column(relation: &Relation, number: i64, property: &str) -> Option<bool> {
    let (index, method) = index_and_method(relation)?;
    let place = usize::try_from(number - 1)
        .ok()
        .filter(|place| *place < index.columns.len() + index.included.len())?;
    // An included column has no order.
    let (order, is_btree) = (index.columns.get(place).map(|key| key.order), method == "btree");
    match property {
        "asc" => order.map(|order| is_btree && !order.descending),
        "desc" => order.map(|order| is_btree && order.descending),
        "nulls_first" => order.map(|order| is_btree && order.nulls_first),
        "nulls_last" => order.map(|order| is_btree && !order.nulls_first),
        "orderable" => Some(is_btree && order.is_some()),
        "distance_orderable" => Some(false),
        "returnable" => Some(is_btree || order.is_none()),
        "search_array" => order.map(|_| is_btree),
        "search_nulls" => order.map(|_| !matches!(method, "hash" | "gin" | "hnsw" | "ivfflat")),
        _ => None,
    }
}

/// The place, from 1, at which an index has the table's column with this number.
pub(super) fn position(relation: &Relation, number: i64) -> Option<usize> {
    let Relation::Index(table, place) = relation else { return None };
    let index = &table.indexes[*place];
    let positions = index
        .columns
        .iter()
        .map(IndexColumn::position)
        .chain(index.included.iter().copied().map(Some));
    let mut numbers =
        positions.map(|position| position.map_or(0, |position| table.columns[position].id));
    Some(numbers.position(|own| i64::from(own) == number)? + 1)
}
