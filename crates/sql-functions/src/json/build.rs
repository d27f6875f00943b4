//! Turns SQL values into documents. A `jsonb` is built by parsing the text of the `json`.

use std::collections::BTreeSet;

use quorate_sql_types::json::clauses::Container;
use quorate_sql_types::json::quote;
use quorate_sql_types::{Dimension, FormatContext, FormatSettings, Result, SqlError, SqlState};
use quorate_sql_types::{Timestamp, Type, Value, check_size, datetime, text, work};

use super::typed;
use crate::call::Call;

/// What a function or aggregate makes of its values.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Recipe {
    is_object: bool,
    /// Aggregates put white space into other places.
    is_aggregate: bool,
    skips_nulls: bool,
    needs_unique_keys: bool,
}

impl Recipe {
    pub(super) const ARRAY: Self = Self {
        is_object: false,
        is_aggregate: false,
        skips_nulls: false,
        needs_unique_keys: false,
    };
    pub(super) const OBJECT: Self = Self { is_object: true, ..Self::ARRAY };

    pub(super) const fn of_aggregate(self) -> Self {
        Self { is_aggregate: true, ..self }
    }

    pub(super) const fn strict(self) -> Self {
        Self { skips_nulls: true, ..self }
    }

    pub(super) const fn unique(self) -> Self {
        Self { needs_unique_keys: true, ..self }
    }
}

/// An array or object that grows.
#[derive(Clone, Debug)]
pub(crate) struct Builder {
    recipe: Recipe,
    /// The type of the values, if they do not tell enough.
    value_type: Type,
    result: Type,
    items: String,
    keys: BTreeSet<String>,
    key_bytes: usize,
}

impl Builder {
    pub(crate) fn new(recipe: Recipe, first_argument: Type, result: Type) -> Self {
        let value_type = if recipe.is_object { Type::TEXT } else { first_argument };
        Self {
            recipe,
            value_type,
            result,
            items: String::new(),
            keys: BTreeSet::new(),
            key_bytes: 0,
        }
    }

    /// `JSON_ARRAY` or `JSON_OBJECT`.
    pub(super) fn construct(
        container: Container,
        values: &[Value],
        types: &[Type],
        result: Type,
        context: &dyn FormatContext,
    ) -> Result<Value> {
        let Container { is_object, skips_nulls, needs_unique_keys } = container;
        let recipe = Recipe { is_object, is_aggregate: false, skips_nulls, needs_unique_keys };
        let mut builder = Self::new(recipe, Type::TEXT, result);
        for (item, types) in values.chunks(container.width()).zip(types.chunks(container.width())) {
            builder.value_type = types[types.len() - 1];
            builder.add(item, context)?;
        }
        builder.finish()
    }

    /// Takes a value for an array, or a key and a value for an object.
    pub(crate) fn add(&mut self, item: &[Value], context: &dyn FormatContext) -> Result<()> {
        let (key, value) = match item {
            [key, value] => (Some(self.key(key, context)?), value),
            [value] if !self.recipe.is_object => (None, value),
            _ => {
                return Err(SqlError::invalid_parameter("keys and values must come in pairs"));
            }
        };
        if value.is_null() && self.recipe.skips_nulls {
            return Ok(());
        }
        if !self.items.is_empty() {
            let is_nested = matches!(item, [Value::Array(_) | Value::Record(_)]);
            self.items.push_str(if is_nested && self.recipe.is_aggregate { ", \n " } else { ", " });
        }
        if let Some(key) = key {
            work::read(key.len());
            self.items.push_str(&key);
            self.items.push_str(" : ");
        }
        Writer { context, out: &mut self.items }.value(value, self.value_type, ",")
    }

    fn key(&mut self, key: &Value, context: &dyn FormatContext) -> Result<String> {
        let mut text = String::new();
        match key {
            Value::Null if self.result == Type::JSONB => {
                return Err(SqlError::invalid_parameter("key must not be null"));
            }
            Value::Null => return Err(null_key()),
            Value::Array(_)
            | Value::Record(_)
            | Value::Json(_)
            | Value::Jsonb(_)
            | Value::Hstore(_) => {
                let message = "a key cannot be an array, a row or a JSON value";
                return Err(SqlError::invalid_parameter(message));
            }
            _ => Writer { context, out: &mut text }.value(key, Type::TEXT, ",")?,
        }
        if !text.starts_with('"') {
            text = format!("\"{text}\"");
        }
        if self.recipe.needs_unique_keys {
            self.key_bytes += 2 * size_of::<String>() + text.len();
            if !self.keys.insert(text.clone()) {
                let message = format!("duplicate JSON object key value: {text}");
                return Err(SqlError::new(SqlState::DUPLICATE_JSON_OBJECT_KEY_VALUE, message));
            }
        }
        Ok(text)
    }

    pub(crate) fn finish(&self) -> Result<Value> {
        let [open, close] = match self.recipe {
            Recipe { is_object: false, .. } => ["[", "]"],
            Recipe { is_aggregate: false, .. } => ["{", "}"],
            _ => ["{ ", " }"],
        };
        work::read(self.items.len());
        typed([open, &self.items, close].concat(), self.result)
    }

    pub(crate) fn memory_size(&self) -> usize {
        size_of::<Self>() + self.items.capacity() + self.key_bytes
    }
}

fn null_key() -> SqlError {
    SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "null value not allowed for object key")
}

fn build(call: &Call<'_>, recipe: Recipe, values: &[Value]) -> Result<Value> {
    let mut builder = Builder::new(recipe, Type::TEXT, call.function.result);
    for item in values.chunks(if recipe.is_object { 2 } else { 1 }) {
        builder.add(item, call.context)?;
    }
    builder.finish()
}

pub(super) fn variadic(call: &Call<'_>, recipe: Recipe) -> Result<Value> {
    build(call, recipe, call.arguments)
}

/// Takes keys and values in one array, or in two.
pub(super) fn from_arrays(call: &mut Call<'_>) -> Result<Value> {
    let (first, second) = (call.array(0)?, call.array(1).ok());
    let pairs = match (first.dimensions(), second) {
        ([] | [_] | [_, Dimension { length: 2, .. }], None) if first.elements().len() % 2 == 0 => {
            first.elements().to_vec()
        }
        ([] | [_], Some(second))
            if second.dimensions().len() <= 1
                && first.elements().len() == second.elements().len() =>
        {
            first
                .elements()
                .iter()
                .zip(second.elements())
                .flat_map(<[_; 2]>::from)
                .cloned()
                .collect()
        }
        _ => {
            let message = "the arrays do not form pairs of keys and values";
            return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
        }
    };
    if pairs.iter().step_by(2).any(Value::is_null) {
        return Err(null_key());
    }
    build(call, Recipe { is_object: true, ..Recipe::default() }, &pairs)
}

pub(super) fn convert(call: &mut Call<'_>) -> Result<Value> {
    let (mut out, separator) = (String::new(), if call.flag(1) { ",\n " } else { "," });
    Writer { context: call.context, out: &mut out }.value(
        call.value(0)?,
        call.function.types[0],
        separator,
    )?;
    typed(out, call.function.result)
}

pub(super) fn json_text(value: &Value, ty: Type, context: &dyn FormatContext) -> Result<String> {
    let mut out = String::new();
    Writer { context, out: &mut out }.value(value, ty, ",")?;
    Ok(out)
}

/// A date or time in ISO 8601, whatever `DateStyle` is. `east` is the offset of a `timestamptz`.
pub(super) fn iso_text(value: &Value, east: i32) -> Result<String> {
    let plain = |value: &Value| text::to_string(value, Type::TEXT, &FormatSettings::default());
    let zone = |east: i32| {
        let (sign, seconds) = (if east < 0 { '-' } else { '+' }, east.unsigned_abs());
        let rest = if seconds % 60 == 0 { String::new() } else { format!(":{:02}", seconds % 60) };
        format!("{sign}{:02}:{:02}{rest}", seconds / 3600, seconds / 60 % 60)
    };
    Ok(match value {
        Value::Timestamp(_) => plain(value)?.replacen(' ', "T", 1),
        Value::TimestampTz(time) if time.is_finite() => {
            let local = Timestamp(time.0 + i64::from(east) * datetime::SECOND);
            let mut text = iso_text(&Value::Timestamp(local), 0)?;
            text.insert_str(text.trim_end_matches(" BC").len(), &zone(east));
            text
        }
        Value::TimeTz(time) => plain(&time.time.into())? + &zone(time.offset),
        _ => plain(value)?,
    })
}

struct Writer<'a> {
    context: &'a dyn FormatContext,
    out: &'a mut String,
}

impl Writer<'_> {
    /// `separator` stands between the outermost items.
    fn value(&mut self, value: &Value, ty: Type, separator: &str) -> Result<()> {
        let shown = || text::to_string(value, ty, self.context);
        match value {
            Value::Null => self.out.push_str("null"),
            Value::Bool(truth) => self.out.push_str(if *truth { "true" } else { "false" }),
            Value::Text(text) | Value::Bpchar(text) => quote(text, self.out),
            Value::Hstore(hstore) => hstore.write_json(quote, self.out),
            Value::Json(_) | Value::Jsonb(_) => self.out.push_str(&shown()?),
            Value::Int(_) | Value::Float4(_) | Value::Float8(_) | Value::Numeric(_) => {
                match shown()? {
                    digits if digits.ends_with(|c: char| c.is_ascii_digit()) => {
                        self.out.push_str(&digits);
                    }
                    word => quote(&word, self.out),
                }
            }
            Value::Date(_) | Value::Timestamp(_) => quote(&iso_text(value, 0)?, self.out),
            Value::TimestampTz(time) => {
                quote(
                    &iso_text(value, self.context.settings().time_zone.offset_at(*time))?,
                    self.out,
                );
            }
            Value::Array(array) => {
                self.array(array.elements(), array.dimensions(), ty.leaf(), separator)?;
            }
            Value::Record(record) => {
                self.out.push('{');
                let names = record.names(self.context)?;
                for (place, (field, ty)) in record.values.iter().zip(&*record.types).enumerate() {
                    self.out.extend((place > 0).then_some(separator));
                    quote(&names[place], self.out);
                    self.out.push(':');
                    self.value(field, *ty, ",")?;
                }
                self.out.push('}');
            }
            _ => quote(&shown()?, self.out),
        }
        check_size(self.out.len())
    }

    fn array(
        &mut self,
        elements: &[Value],
        dimensions: &[Dimension],
        ty: Type,
        separator: &str,
    ) -> Result<()> {
        self.out.push('[');
        if let [outer, inner @ ..] = dimensions {
            for (place, row) in elements.chunks(elements.len() / outer.length as usize).enumerate()
            {
                self.out.extend((place > 0).then_some(separator));
                match inner {
                    [] => self.value(&row[0], ty, ",")?,
                    _ => self.array(row, inner, ty, ",")?,
                }
            }
        }
        self.out.push(']');
        Ok(())
    }
}
