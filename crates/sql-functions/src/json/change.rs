//! Returns changed copies of documents.

use std::collections::BTreeSet;

use quorate_sql_types::json::{self, Draft, Escapes, Kind, Node, Parsed};
use quorate_sql_types::{Result, SqlError, SqlState, Value, check_size, work};

use super::{Document, finished, place, subscript};
use crate::call::Call;

pub(super) fn concatenate(call: &mut Call<'_>) -> Result<Value> {
    let elements = |side| if let Draft::Array(elements) = side { elements } else { vec![side] };
    finished(match (Draft::opened(call.jsonb(0)?), Draft::opened(call.jsonb(1)?)) {
        (Draft::Object(a), Draft::Object(b)) => Draft::Object([a, b].concat()),
        (a, b) => Draft::Array([elements(a), elements(b)].concat()),
    })
}

/// The elements of the second argument, if it has at most one dimension.
fn flat<'a>(call: &Call<'a>) -> Result<&'a [Value]> {
    match call.array(1)? {
        array if array.dimensions().len() <= 1 => Ok(array.elements()),
        _ => {
            Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts"))
        }
    }
}

pub(super) fn delete(call: &mut Call<'_>) -> Result<Value> {
    let keys = if matches!(call.from(1), [Value::Array(_)]) { flat(call)? } else { call.from(1) };
    let keys: BTreeSet<_> = work::collect(keys.iter().filter_map(Value::as_str));
    let (whole, index) = (call.jsonb(0)?, call.optional_int(1));
    let what = match Draft::opened(whole) {
        Draft::Array(_) => {
            let unwanted = index.and_then(|index| place(index, whole.count()));
            let kept = whole.elements().enumerate().filter(|(place, element)| {
                Some(*place) != unwanted && element.as_str().is_none_or(|it| !keys.contains(it))
            });
            return finished(Draft::Array(kept.map(|(_, it)| Draft::Node(it)).collect()));
        }
        Draft::Object(mut members) if index.is_none() => {
            members.retain(|(key, _)| !keys.contains(&**key));
            return finished(Draft::Object(members));
        }
        Draft::Object(_) => "object using integer index",
        _ => "scalar",
    };
    Err(SqlError::invalid_parameter(format!("cannot delete from {what}")))
}

/// What happens at the end of a path.
#[derive(Clone, Copy, PartialEq)]
enum Action {
    Delete,
    Replace,
    ReplaceOrAdd,
    InsertBefore,
    InsertAfter,
}

impl Action {
    fn adds(self) -> bool {
        !matches!(self, Self::Delete | Self::Replace)
    }
}

pub(super) fn delete_path(call: &mut Call<'_>) -> Result<Value> {
    edit(call, Action::Delete, Draft::Null)
}

pub(super) fn insert(call: &mut Call<'_>) -> Result<Value> {
    let action = if call.flag(3) { Action::InsertAfter } else { Action::InsertBefore };
    edit(call, action, Draft::Node(call.jsonb(2)?))
}

/// `jsonb_set`, and `jsonb_set_lax`, which also receives NULL.
pub(super) fn set(call: &mut Call<'_>) -> Result<Value> {
    let action = match call.arguments {
        [Value::Null, ..] | [_, Value::Null, ..] | [_, _, _, Value::Null, ..] => {
            return Ok(Value::Null);
        }
        [_, _, _, Value::Bool(false), ..] => Action::Replace,
        _ => Action::ReplaceOrAdd,
    };
    match (call.value(2)?, call.arguments.get(4).map_or(Some("use_json_null"), Value::as_str)) {
        (Value::Jsonb(new), Some(_)) => edit(call, action, Draft::Node(new.root())),
        (_, Some("use_json_null")) => edit(call, action, Draft::Null),
        (_, Some("delete_key")) => delete_path(call),
        (_, Some("return_target")) => call.value(0).cloned(),
        (_, Some("raise_exception")) => {
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "JSON value must not be null"))
        }
        _ => Err(SqlError::invalid_parameter(
            "null_value_treatment is one of use_json_null, delete_key, return_target and \
             raise_exception",
        )),
    }
}

fn open(draft: &mut Draft<'_>) {
    if let Draft::Node(node) = draft {
        *draft = Draft::opened(*node);
    }
}

fn bad_step(code: SqlState, level: usize, problem: &str) -> SqlError {
    SqlError::new(code, format!("path element at position {} is {problem}", level + 1))
}

fn index(step: &str, level: usize) -> Result<i64> {
    subscript(step).ok_or_else(|| {
        bad_step(
            SqlState::INVALID_TEXT_REPRESENTATION,
            level,
            &format!("not an integer: \"{step}\""),
        )
    })
}

fn occupied() -> SqlError {
    SqlError::invalid_parameter("cannot replace existing key")
}

/// Changes nothing if a step before the last finds nothing.
fn edit<'a>(call: &Call<'a>, action: Action, new: Draft<'a>) -> Result<Value> {
    let (root, path) = (call.jsonb(0)?, flat(call)?);
    if root.kind().is_scalar() {
        let verb = if action == Action::Delete { "delete" } else { "set" };
        return Err(SqlError::invalid_parameter(format!("cannot {verb} path in scalar")));
    }
    let mut whole = Draft::Node(root);
    let mut reached = (root.count() > 0 || action.adds()).then_some(&mut whole);
    for (level, step) in path.iter().enumerate() {
        let Some(parent) = reached else { break };
        let step = step
            .as_str()
            .ok_or_else(|| bad_step(SqlState::NULL_VALUE_NOT_ALLOWED, level, "null"))?;
        open(parent);
        if level + 1 == path.len() {
            edit_child(parent, step, level, action, new)?;
            break;
        }
        reached = match parent {
            Draft::Object(members) => {
                members.iter_mut().find(|(key, _)| key == step).map(|(_, it)| it)
            }
            Draft::Array(elements) => {
                place(index(step, level)?, elements.len()).and_then(|at| elements.get_mut(at))
            }
            _ => None,
        };
    }
    finished(whole)
}

fn edit_child<'a>(
    parent: &mut Draft<'a>,
    step: &'a str,
    level: usize,
    action: Action,
    new: Draft<'a>,
) -> Result<()> {
    match parent {
        Draft::Object(members) => match (members.iter().position(|(key, _)| key == step), action) {
            (None, _) => members.extend(action.adds().then_some((step.into(), new))),
            (Some(at), Action::Delete) => drop(members.remove(at)),
            (Some(at), Action::Replace | Action::ReplaceOrAdd) => members[at].1 = new,
            (Some(_), Action::InsertBefore | Action::InsertAfter) => return Err(occupied()),
        },
        Draft::Array(elements) => match place(index(step, level)?, elements.len()) {
            Some(at) if at < elements.len() => match action {
                Action::Delete => drop(elements.remove(at)),
                Action::Replace | Action::ReplaceOrAdd => elements[at] = new,
                Action::InsertBefore => elements.insert(at, new),
                Action::InsertAfter => elements.insert(at + 1, new),
            },
            _ if !action.adds() => {}
            Some(_) => elements.push(new),
            None => elements.insert(0, new),
        },
        _ => {}
    }
    Ok(())
}

/// `SET old[a][b] = new`, which creates what is missing on the way. It takes the subscripts last.
pub(super) fn assign(call: &mut Call<'_>) -> Result<Value> {
    let empty =
        |is_array| if is_array { Draft::Array(Vec::new()) } else { Draft::Object(Vec::new()) };
    let steps = call.from(2).iter().map(|step| match step {
        Value::Int(index) => Ok(index.to_string()),
        _ => step.as_str().map(String::from).ok_or_else(|| {
            let message = "jsonb subscript in assignment must not be null";
            SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message)
        }),
    });
    let steps: Vec<_> = steps.collect::<Result<_>>()?;
    let mut whole =
        call.jsonb(0).map_or_else(|_| empty(call.optional_int(2).is_some()), Draft::Node);
    let (mut target, mut added) = (&mut whole, 0);
    for (level, step) in steps.iter().enumerate() {
        // An existing `null` is a node, so this is a gap that the previous step has filled.
        let is_new = matches!(target, Draft::Null);
        if is_new {
            *target = empty(subscript(step).is_some());
        }
        open(target);
        target = match target {
            Draft::Object(members) => match members.iter().position(|(key, _)| key == step) {
                Some(at) => &mut members[at].1,
                None => &mut members.push_mut((step.into(), Draft::Null)).1,
            },
            Draft::Array(elements) => {
                let at = place(index(step, level)?, elements.len()).or(is_new.then_some(0));
                let at = at.ok_or_else(|| {
                    bad_step(
                        SqlState::INVALID_PARAMETER_VALUE,
                        level,
                        &format!("out of range: {step}"),
                    )
                })?;
                added += at.saturating_sub(elements.len());
                check_size(added * size_of::<Draft<'_>>())?;
                elements.resize(elements.len().max(at + 1), Draft::Null);
                &mut elements[at]
            }
            _ => return Err(occupied()),
        };
    }
    *target = call.jsonb(1).map_or(Draft::Null, Draft::Node);
    finished(whole)
}

pub(super) fn strip_nulls(call: &mut Call<'_>) -> Result<Value> {
    let stripper = Stripper { in_arrays: call.flag(1) };
    match Document::of(call, Escapes::Checked)? {
        Document::Binary(whole) => finished(stripper.binary(whole)),
        Document::Text(whole) => {
            let mut out = String::new();
            stripper.text(&whole, &mut out);
            Ok(Value::Json(out.into()))
        }
    }
}

struct Stripper {
    in_arrays: bool,
}

impl Stripper {
    fn binary<'a>(&self, node: Node<'a>) -> Draft<'a> {
        let elements = node.elements().filter(|it| !self.in_arrays || it.kind() != Kind::Null);
        let members = node.members().filter(|(_, it)| it.kind() != Kind::Null);
        match node.kind() {
            Kind::Array => Draft::Array(elements.map(|it| self.binary(it)).collect()),
            Kind::Object => {
                Draft::Object(members.map(|(key, it)| (key.into(), self.binary(it))).collect())
            }
            _ => Draft::Node(node),
        }
    }

    fn text(&self, part: &Parsed<'_>, out: &mut String) {
        let [open, close] = match part.kind() {
            Kind::Array => ['[', ']'],
            Kind::Object => ['{', '}'],
            Kind::String => return json::quote(&part.unquoted(), out),
            _ => return out.push_str(part.text),
        };
        out.push(open);
        for element in
            part.elements().iter().filter(|it| !self.in_arrays || it.kind() != Kind::Null)
        {
            self.text(element, out);
            out.push(',');
        }
        for (key, value) in part.members().filter(|(_, it)| it.kind() != Kind::Null) {
            json::quote(&key, out);
            out.push(':');
            self.text(value, out);
            out.push(',');
        }
        out.truncate(out.trim_end_matches(',').len());
        out.push(close);
    }
}
