//! Decodes an entry weakly, as Consul does, and names the place of each mistake.
//!
//! Templates and Terraform put numbers and booleans into quotes, so `"90"` is a number, `1` is a text,
//! and a single value is a list. Conversions that would surprise are refused: Consul takes `"010"`
//! for 8, `-1` for 4294967295, and `true` for the text `1`.
//!
//! The names of fields ignore letter case and underscores, and `null` counts as missing. An unknown
//! field is an error: a misspelt restriction must not pass.

use std::cell::RefCell;

use quorate_consul_catalog::formats::json::is_same_name;
use quorate_consul_catalog::formats::parse_bool;
use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Error as _, IntoDeserializer, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};
use serde_json::{Error, Value};

/// Of a client's key or value in an error.
const QUOTED_CHARACTERS_MAX: usize = 64;

/// The error begins with a place such as `Splits[1].Weight`.
pub(crate) fn decode<T: DeserializeOwned>(value: Value) -> Result<T, String> {
    let latest = RefCell::default();
    let decoded = T::deserialize(Weak { value, place: String::new(), latest: &latest });
    decoded.map_err(|error| match &*latest.into_inner() {
        "" => error.to_string(),
        place => format!("{place}: {error}"),
    })
}

struct Weak<'a> {
    value: Value,
    place: String,
    /// The place of the value that was read last. A type may refuse a value after it has read it.
    latest: &'a RefCell<String>,
}

fn expected(what: &str, found: &Value) -> Error {
    let found = match found {
        Value::Array(_) => "a list".to_owned(),
        Value::Object(_) => "a block".to_owned(),
        single => single.to_string(),
    };
    Error::custom(format!("expected {what}, not {found:.QUOTED_CHARACTERS_MAX$}"))
}

impl Weak<'_> {
    fn enter(&self) {
        self.latest.borrow_mut().clone_from(&self.place);
    }

    fn number(&self) -> Option<f64> {
        self.enter();
        self.value.as_f64().or_else(|| serde_json::from_str(self.value.as_str()?).ok())
    }

    fn whole_number(&self, max: u32) -> Result<u32, Error> {
        let is_fitting = |number: &f64| f64::from(max.min(*number as u32)) == *number;
        let number = self.number().filter(is_fitting).map(|number| number as u32);
        number.ok_or_else(|| expected(&format!("a whole number from 0 to {max}"), &self.value))
    }
}

impl IntoDeserializer<'_, Error> for Weak<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Weak<'_> {
    type Error = Error;

    /// For a type that takes any JSON, such as a value in `Config`.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.enter();
        self.value.deserialize_any(visitor)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.enter();
        let is_on = match &self.value {
            Value::String(text) if text.is_empty() => Some(false),
            Value::String(text) => parse_bool(text),
            other => parse_bool(&other.to_string()),
        };
        visitor.visit_bool(is_on.ok_or_else(|| expected("true or false", &self.value))?)
    }

    fn deserialize_u16<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u32(self.whole_number(u16::MAX.into())?)
    }

    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u32(self.whole_number(u32::MAX)?)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_f64(self.number().ok_or_else(|| expected("a number", &self.value))?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.enter();
        match self.value {
            Value::String(text) => visitor.visit_string(text),
            // The version 1.10 would become 1.1.
            Value::Number(number) if !number.is_f64() => visitor.visit_string(number.to_string()),
            other => Err(expected("a text in quotes", &other)),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.value.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Self { value, place, latest } = self;
        let item = |(index, value)| Weak { value, place: format!("{place}[{index}]"), latest };
        let items = crate::fields::items(value).into_iter().enumerate();
        visitor.visit_seq(SeqDeserializer::new(items.map(item)))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.enter();
        let Self { value, place, latest } = self;
        let Value::Object(pairs) = value else { return Err(expected("one block", &value)) };
        visitor.visit_map(MapDeserializer::new(pairs.into_iter().map(|(key, value)| {
            let place = format!("{place}[{:?}]", format!("{key:.QUOTED_CHARACTERS_MAX$}"));
            (key, Weak { value, place, latest })
        })))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.enter();
        let Self { value, place, latest } = self;
        let Value::Object(pairs) = value else { return Err(expected("one block", &value)) };
        let (dot, mut known) = (if place.is_empty() { "" } else { "." }, Vec::new());
        for (name, value) in pairs.into_iter().filter(|(_, value)| !value.is_null()) {
            let Some(&field) = fields.iter().find(|field| is_same_name(field, &name)) else {
                return Err(Error::custom(format!("invalid config key {name:?}")));
            };
            if known.iter().any(|&(earlier, _)| earlier == field) {
                return Err(Error::custom(format!("{field} is set twice")));
            }
            known.push((field, Weak { value, place: format!("{place}{dot}{field}"), latest }));
        }
        // A missing field is a mistake of the block, and not of the field that was read last.
        let end = std::iter::from_fn(|| {
            latest.borrow_mut().clone_from(&place);
            None
        });
        visitor.visit_map(MapDeserializer::new(known.into_iter().chain(end)))
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u8 u64 u128 f32 char str bytes byte_buf unit unit_struct newtype_struct
        tuple tuple_struct enum identifier ignored_any
    }
}
