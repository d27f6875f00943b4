//! `hstore`: sets of keys with values. `quorate-sql-types` has the type.

pub(crate) mod convert;
mod signatures;

use std::cell::Cell;
use std::collections::BTreeSet;

use quorate_sql_types::hstore::{Hstore, Pair};
use quorate_sql_types::inverted::Operator::{Contains, HasAllKeys, HasAnyKey, HasKey};
use quorate_sql_types::{Array, Dimension, Result, SqlError, SqlState, Type, Value};
use quorate_sql_types::{check_size, json, work};

use super::Extension;
use crate::Comparison::{Eq, Ge, Gt, Le, Lt, Ne};
use crate::call::Call;
use crate::registry::Role::{ReadsFields, Search, SearchRight, TakesColumns};
use crate::registry::{Body, define, rows, scalar};
use crate::scalar::{format, hash};
use crate::sets::Rows;

pub(super) const EXTENSION: Extension = Extension {
    name: "hstore",
    version: "1.8",
    comment: "a type for sets of keys with text values",
    signatures: signatures::SIGNATURES,
    casts: &["_text|hstore|e|i", "hstore|json|e|i", "hstore|jsonb|e|i"],
    definitions: &[
        // Comparisons.
        define("=, hstore_eq", Body::Comparison(Eq)),
        define("<>, hstore_ne", Body::Comparison(Ne)),
        define("#<#, hstore_lt", Body::Comparison(Lt)),
        define("#<=#, hstore_le", Body::Comparison(Le)),
        define("#>#, hstore_gt", Body::Comparison(Gt)),
        define("#>=#, hstore_ge", Body::Comparison(Ge)),
        scalar("hstore_cmp", |c| Ok(Value::Int(c.value(0)?.cmp(c.value(1)?) as i64))),
        scalar("hstore_hash, hstore_hash_extended", |c| {
            hash::finish(c, &hashed_bytes(c.hstore(0)?))
        }),
        // Tests.
        scalar("?, exist, isexists", |c| Ok(c.hstore(0)?.find(c.text(1)?).is_some().into()))
            .cheap()
            .role(Search(HasKey)),
        scalar("?|, exists_any", |c| Ok(sought_pairs(c)?.any(|pair| pair.is_some()).into()))
            .cheap()
            .role(Search(HasAnyKey)),
        scalar("?&, exists_all", |c| Ok(sought_pairs(c)?.all(|pair| pair.is_some()).into()))
            .cheap()
            .role(Search(HasAllKeys)),
        scalar("defined, isdefined", |c| Ok(value_of(c.hstore(0)?, c.text(1)?).is_some().into()))
            .cheap(),
        scalar("@>, hs_contains", |c| contains(c.hstore(0)?, c.hstore(1)?))
            .cheap()
            .role(Search(Contains)),
        scalar("<@, hs_contained", |c| contains(c.hstore(1)?, c.hstore(0)?))
            .cheap()
            .role(SearchRight(Contains)),
        // Parts.
        scalar("->, [], fetchval(_, text)", |c| Ok(value_of(c.hstore(0)?, c.text(1)?).into()))
            .cheap(),
        scalar("->, slice_array(_, _text)", values_of_keys),
        scalar("slice", |c| Hstore::from_pairs(sought_pairs(c)?.flatten())),
        scalar("akeys", |c| Ok(Value::array(c.hstore(0)?.pairs().map(key).collect()))),
        scalar("avals", |c| Ok(Value::array(c.hstore(0)?.pairs().map(value).collect()))),
        scalar("%%, hstore_to_array", |c| Ok(Value::array(flattened(c.hstore(0)?)))),
        scalar("%#, hstore_to_matrix", matrix),
        rows("skeys", |c| row_for_each_pair(c, key)),
        rows("svals", |c| row_for_each_pair(c, value)),
        rows("each", |c| {
            row_for_each_pair(c, |pair| {
                Value::record([Type::TEXT; 2], vec![key(pair), value(pair)])
            })
        }),
        // Changes.
        scalar("||, hs_concat", |c| {
            Hstore::from_pairs(c.hstore(1)?.pairs().chain(c.hstore(0)?.pairs()))
        }),
        scalar("-, delete", delete),
        scalar("[]=", assign),
        // Conversions.
        scalar("hstore_send", format::send),
        scalar("hstore, tconvert(text, text)", |c| match c.optional_text(0) {
            Some(key) => Hstore::from_pairs([(key, c.optional_text(1))]),
            None => Ok(Value::Null),
        }),
        scalar("hstore(_text)", |c| convert::from_array(c.array(0)?)),
        scalar("hstore(_text, _text)", convert::from_keys_and_values),
        scalar("hstore(record)", convert::from_record).role(ReadsFields).reads_zone(),
        scalar("#=, populate_record", convert::populate_record).role(TakesColumns).reads_zone(),
        scalar("hstore_to_json, hstore_to_jsonb", |c| convert::to_json(c, json::quote)),
        scalar("hstore_to_json_loose, hstore_to_jsonb_loose", |c| {
            convert::to_json(c, convert::write_loosely)
        }),
    ],
    ..Extension::EMPTY
};

fn key(pair: Pair<'_>) -> Value {
    pair.0.into()
}

fn value(pair: Pair<'_>) -> Value {
    pair.1.into()
}

fn value_of<'a>(hstore: &'a Hstore, key: &str) -> Option<&'a str> {
    hstore.find(key)?.1
}

/// The pair for each key in the second argument, except for NULL.
fn sought_pairs<'a>(call: &Call<'a>) -> Result<impl Iterator<Item = Option<Pair<'a>>> + use<'a>> {
    let (hstore, keys) = (call.hstore(0)?, call.array(1)?.elements());
    Ok(work::stepping(keys).filter_map(Value::as_str).map(|key| hstore.find(key)))
}

fn contains(whole: &Hstore, part: &Hstore) -> Result<Value> {
    Ok(part.pairs().all(|pair| whole.find(pair.0) == Some(pair)).into())
}

/// The result has the shape of the keys. A repeated key makes it larger than the arguments.
fn values_of_keys(call: &mut Call<'_>) -> Result<Value> {
    let (hstore, bytes) = (call.hstore(0)?, Cell::new(0));
    let values = call.array(1)?.map(&|key| {
        let found = key.as_str().and_then(|key| value_of(hstore, key));
        let length = found.map_or(0, str::len);
        bytes.set(bytes.get() + length);
        work::allocate(length);
        check_size(bytes.get()).map(|()| found.into())
    });
    values.map(Value::from)
}

fn flattened(hstore: &Hstore) -> Vec<Value> {
    hstore.pairs().flat_map(|pair| [key(pair), value(pair)]).collect()
}

fn matrix(call: &mut Call<'_>) -> Result<Value> {
    let hstore = call.hstore(0)?;
    let dimensions = [hstore.pair_count() as i32, 2].map(|length| Dimension { lower: 1, length });
    Array::new(dimensions.into(), flattened(hstore)).map(Value::from)
}

fn row_for_each_pair(call: &Call<'_>, row: fn(Pair<'_>) -> Value) -> Result<Rows> {
    let Value::Hstore(hstore) = call.value(0)?.clone() else { return Err(call.function.misused()) };
    Ok(Box::new((0..hstore.pair_count()).map(move |place| Ok(row(hstore.pair(place))))))
}

/// Removes a key, the keys of an array, or the pairs of another `hstore`.
fn delete(call: &mut Call<'_>) -> Result<Value> {
    let pairs = call.hstore(0)?.pairs();
    let keys = match call.value(1)? {
        Value::Hstore(other) => {
            return Hstore::from_pairs(pairs.filter(|pair| other.find(pair.0) != Some(*pair)));
        }
        Value::Array(keys) => keys.elements(),
        key => std::slice::from_ref(key),
    };
    let keys: BTreeSet<_> = work::collect(keys.iter().filter_map(Value::as_str));
    Hstore::from_pairs(pairs.filter(|pair| !keys.contains(pair.0)))
}

/// `whole[key] = value`, with the key last. A NULL counts as an empty set.
fn assign(call: &mut Call<'_>) -> Result<Value> {
    let key = call.optional_text(2).ok_or_else(|| {
        let message = "hstore subscript in assignment must not be null";
        SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message)
    })?;
    let old = call.hstore(0).into_iter().flat_map(Hstore::pairs);
    Hstore::from_pairs([(key, call.optional_text(1))].into_iter().chain(old))
}

/// PostgreSQL hashes its stored form, and the hash chooses a row's partition. That form has a word for
/// the number of pairs, one for each end, and then the text.
pub(crate) fn hashed_bytes(hstore: &Hstore) -> Vec<u8> {
    const FIRST: u32 = 1 << 31;
    const NULL: u32 = 1 << 30;
    let mut bytes = Vec::from((hstore.pair_count() as u32 | FIRST).to_le_bytes());
    for (place, end) in hstore.ends().iter().enumerate() {
        let flags = if place == 0 { FIRST } else { NULL * u32::from(end.is_null) };
        bytes.extend((end.offset | flags).to_le_bytes());
    }
    bytes.extend_from_slice(hstore.text().as_bytes());
    bytes
}
