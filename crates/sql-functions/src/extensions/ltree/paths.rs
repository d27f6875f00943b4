//! Cuts, joins and compares paths.

use quorate_sql_types::ltree::{LABELS_MAX, labels, parse_path};
use quorate_sql_types::{Result, SqlError, Value, work};

use super::{members, path};
use crate::call::Call;
use crate::scalar::{hash, integer};

fn labels_at<'a>(call: &Call<'a>, place: usize) -> Result<Vec<&'a str>> {
    Ok(labels(path(call.value(place)?)?).collect())
}

fn joined(labels: &[&str]) -> Value {
    Value::Ltree(labels.join(".").into())
}

pub(super) fn begins_with(path: &str, ancestor: &str) -> bool {
    ancestor.is_empty()
        || path.strip_prefix(ancestor).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

pub(super) fn concatenate(call: &mut Call<'_>) -> Result<Value> {
    let mut all = Vec::new();
    for side in call.arguments {
        all.extend(labels(match side {
            Value::Text(text) => parse_path(text).map(|_| &**text)?,
            other => path(other)?,
        }));
    }
    match all.len() {
        0..=LABELS_MAX => Ok(joined(&all)),
        count => Err(SqlError::shared_limit(
            format!("number of ltree levels ({count}) exceeds the maximum allowed ({LABELS_MAX})"),
        )),
    }
}

pub(super) fn between(path: &str, start: i64, end: i64) -> Result<Value> {
    let all = Vec::from_iter(labels(path));
    if !(0..all.len() as i64).contains(&start) || !(start..=i32::MAX.into()).contains(&end) {
        return Err(SqlError::invalid_parameter("invalid positions"));
    }
    Ok(joined(&all[start as usize..all.len().min(end as usize)]))
}

pub(super) fn subpath(call: &mut Call<'_>) -> Result<Value> {
    let whole = path(call.value(0)?)?;
    let count = labels(whole).count() as i64;
    let from_end = |place: i64| if place < 0 { place + count } else { place };
    // PostgreSQL 18 wraps around twice.
    let start = from_end(from_end(call.int(1)?));
    let end = call
        .optional_int(2)
        .map_or(count, |length| length + if length < 0 { count } else { start });
    between(whole, start, end)
}

pub(super) fn index(call: &mut Call<'_>) -> Result<Value> {
    let (all, wanted) = (labels_at(call, 0)?, labels_at(call, 1)?);
    let offset = call.optional_int(2).unwrap_or(0);
    let first = if offset < 0 { (offset + all.len() as i64).max(0) } else { offset };
    let found = (first as usize..all.len()).find(|place| {
        work::spend(wanted.len());
        !wanted.is_empty() && all[*place..].starts_with(&wanted)
    });
    Ok(Value::Int(found.map_or(-1, |place| place as i64)))
}

/// Here a path is not its own ancestor, so the empty path has none.
pub(super) fn common_ancestor(call: &mut Call<'_>) -> Result<Value> {
    let paths = if let [array] = call.arguments { members(array)? } else { call.arguments };
    let mut common: Option<Vec<&str>> = None;
    for value in paths {
        let mut own = Vec::from_iter(labels(path(value)?));
        if own.pop().is_none() {
            return Ok(Value::Null);
        }
        if let Some(earlier) = &common {
            own.truncate(shared_length(&own, earlier));
        }
        common = Some(own);
    }
    Ok(common.map_or(Value::Null, |labels| joined(&labels)))
}

fn shared_length(left: &[&str], right: &[&str]) -> usize {
    left.iter().zip(right).take_while(|(left, right)| left == right).count()
}

/// Only the sign has a meaning.
pub(super) fn compare(call: &mut Call<'_>) -> Result<Value> {
    Ok(Value::Int(call.value(0)?.cmp(call.value(1)?) as i64))
}

pub(super) fn hash(call: &mut Call<'_>) -> Result<Value> {
    let (all, seed) = (labels_at(call, 0)?, call.optional_int(1).unwrap_or(0) as u64);
    let add = |sum: u64, label: &&str| {
        sum.wrapping_mul(31).wrapping_add(hash::hash(label.as_bytes(), seed))
    };
    let bits = if all.is_empty() { seed.wrapping_add(1) } else { all.iter().fold(1, add) };
    Ok(integer::wrap(bits as i64, call.function.result))
}
