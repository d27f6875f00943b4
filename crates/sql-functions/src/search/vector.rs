//! The functions that edit a `tsvector`, or take it apart.

use std::collections::BTreeSet;

use quorate_sql_search::vectors::{self, edit};
use quorate_sql_types::search::{Lexeme, Position, VectorBuilder, Weight, WeightSet};
use quorate_sql_types::{Result, SqlError, SqlState, Type, Value, work};

use crate::Rows;
use crate::call::Call;
use crate::sets::elements;

pub(super) fn concatenate(call: &mut Call<'_>) -> Result<Value> {
    vectors::concatenate(call.tsvector(0)?, call.tsvector(1)?).map(Value::from)
}

pub(super) fn strip(call: &mut Call<'_>) -> Result<Value> {
    edit(call.tsvector(0)?, |_| Some([])).map(Value::from)
}

pub(super) fn set_weight(call: &mut Call<'_>) -> Result<Value> {
    let (weight, chosen) = (weight(call.value(1)?)?, call.arguments.get(2).map(lexemes));
    let edited = edit(call.tsvector(0)?, |lexeme| {
        let is_chosen = chosen.as_ref().is_none_or(|chosen| chosen.contains(lexeme.bytes));
        Some(lexeme.positions().map(move |old| {
            if is_chosen { Position::new(old.place().into(), weight) } else { old }
        }))
    });
    edited.map(Value::from)
}

pub(super) fn delete(call: &mut Call<'_>) -> Result<Value> {
    let deleted = lexemes(call.value(1)?);
    edit(call.tsvector(0)?, |lexeme| (!deleted.contains(lexeme.bytes)).then(|| lexeme.positions()))
        .map(Value::from)
}

pub(super) fn filter(call: &mut Call<'_>) -> Result<Value> {
    let mut weights = WeightSet::default();
    for letter in work::stepping(call.array(1)?.elements()) {
        weights.insert(weight(letter)?);
    }
    let edited = edit(call.tsvector(0)?, |lexeme| {
        let kept = lexeme.positions().filter(move |position| weights.contains(position.weight()));
        kept.clone().next().map(|_| kept)
    });
    edited.map(Value::from)
}

pub(super) fn from_array(call: &mut Call<'_>) -> Result<Value> {
    for element in work::stepping(call.array(0)?.elements()) {
        if element.as_str().ok_or_else(|| null_in("lexeme"))?.is_empty() {
            let message = "lexeme array may not contain empty strings";
            return Err(SqlError::new(SqlState::ZERO_LENGTH_CHARACTER_STRING, message));
        }
    }
    let mut builder = VectorBuilder::default();
    lexemes(call.value(0)?).into_iter().for_each(|lexeme| builder.push(lexeme, []));
    builder.finish().map(Value::from)
}

pub(super) fn to_array(call: &mut Call<'_>) -> Result<Value> {
    Ok(Value::array(call.tsvector(0)?.lexemes().map(|lexeme| Value::text(lexeme.text())).collect()))
}

pub(super) fn unnest(call: &mut Call<'_>) -> Result<Rows> {
    let row = |lexeme: Lexeme<'_>| {
        let list = |part: fn(Position) -> Value| {
            lexeme
                .has_positions()
                .then(|| Value::array(work::stepping(lexeme.positions()).map(part).collect()))
        };
        let places = list(|position| i64::from(position.place()).into());
        let weights = list(|position| position.weight().letter().to_string().into());
        let values = vec![Value::text(lexeme.text()), places.into(), weights.into()];
        Value::record([Type::TEXT, Type::INT2_ARRAY, Type::TEXT_ARRAY], values)
    };
    Ok(elements(Value::array(call.tsvector(0)?.lexemes().map(row).collect())))
}

/// A text, or the texts of an array.
fn lexemes(value: &Value) -> BTreeSet<&[u8]> {
    let all = value.as_array().map_or(std::slice::from_ref(value), |array| array.elements());
    // Unlike `collect`, this passes checkpoints while it sorts.
    let mut set = BTreeSet::new();
    set.extend(work::stepping(all).filter_map(Value::as_str).map(str::as_bytes));
    set
}

fn weight(letter: &Value) -> Result<Weight> {
    let Value::Char(letter) = letter else { return Err(null_in("weight")) };
    Weight::from_letter(char::from(*letter)).ok_or_else(|| {
        SqlError::invalid_parameter(format!("unrecognized weight: \"{}\"", letter.escape_ascii()))
    })
}

fn null_in(noun: &str) -> SqlError {
    SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("{noun} array may not contain nulls"))
}
