//! Decodes JSON into a type as Consul does, and names the place of each mistake.
//!
//! The names of fields ignore letter case and underscores, and `null` counts as missing. Consul has
//! several sets of rules for the rest: see [`Typing`].

use std::cell::RefCell;
use std::fmt::Write as _;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Error as _, Expected, IntoDeserializer, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};
use serde_json::{Error, Value};

use super::json::is_same_name;
use super::parse_bool;

/// Of a client's key or value in an error.
const QUOTED_CHARACTERS_MAX: usize = 64;
/// It quotes no value, because `tokens = "…"` in the settings would put a secret into the log.
const NOT_A_BLOCK: &str = "expected one block";
/// The fields that select a part of a divided cluster, each with its value for the only part here.
const DIVISIONS: [(&str, &str); 3] =
    [("Namespace", "default"), ("Partition", "default"), ("PeerName", "")];

/// Decodes a value with exact types. Also returns the names of the fields that `T` does not have.
pub fn decode<T: DeserializeOwned>(value: Value) -> Result<(T, Vec<String>), Error> {
    Decoding::run(Typing::Exact, value)
}

/// As [`decode`], for the body of a request. Refuses another namespace, partition or peer.
pub fn decode_request<T: DeserializeOwned>(value: Value) -> Result<(T, Vec<String>), Error> {
    Decoding::run(Typing::Request, value)
}

/// As [`decode`], for a value with secrets. An error about a type quotes nothing.
pub fn decode_discreetly<T: DeserializeOwned>(value: Value) -> Result<T, Error> {
    Decoding::run(Typing::Discreet, value).map(|(decoded, _)| decoded)
}

/// Decodes a configuration entry, in which `"90"` is a number and an unknown field is an error.
pub fn decode_weakly<T: DeserializeOwned>(value: Value) -> Result<T, Error> {
    Decoding::run(Typing::Weak, value).map(|(decoded, _)| decoded)
}

#[derive(Clone, Copy, PartialEq)]
enum Typing {
    /// For stored data. The caller decides about unknown fields.
    Exact,
    /// Likewise for most bodies. But to ignore their [`DIVISIONS`] would let two tenants overwrite
    /// each other.
    Request,
    /// As `Exact`, for settings. A value of a wrong type may be a secret, and errors reach the log.
    Discreet,
    /// For configuration entries. Templates and Terraform put numbers and booleans into quotes, so
    /// `"90"` is a number, `1` is a text, and a single value is a list. Conversions that would surprise
    /// are refused: Consul takes `"010"` for 8, `-1` for 4294967295, and `true` for the text `1`.
    ///
    /// An unknown field is an error: a misspelt restriction must not pass.
    Weak,
}

/// Leads from a value to one of its parts.
enum Step {
    Root,
    Field(&'static str),
    Index(usize),
    Key(String),
}

/// What all parts of one value share.
struct Decoding {
    typing: Typing,
    /// Leads to the value that was read last. A type may refuse a value after it has read it.
    path: RefCell<Vec<Step>>,
    unknown: RefCell<Vec<String>>,
}

impl Decoding {
    /// The error begins with a place such as `Splits[1].Weight`.
    fn run<T: DeserializeOwned>(typing: Typing, value: Value) -> Result<(T, Vec<String>), Error> {
        let decoding = Self { typing, path: RefCell::default(), unknown: RefCell::default() };
        let root = Decoder { value, step: Step::Root, depth: 0, decoding: &decoding };
        let decoded = T::deserialize(root).map_err(|error| match &*decoding.place() {
            "" => error,
            place => Error::custom(format!("{}: {error}", place.trim_start_matches('.'))),
        })?;
        Ok((decoded, decoding.unknown.into_inner()))
    }

    fn place(&self) -> String {
        let mut place = String::new();
        for step in self.path.borrow().iter() {
            _ = match step {
                Step::Root => Ok(()),
                Step::Field(name) => write!(place, ".{name}"),
                Step::Index(index) => write!(place, "[{index}]"),
                Step::Key(key) => write!(place, "[{key:?}]"),
            };
        }
        place
    }
}

struct Decoder<'a> {
    value: Value,
    /// From its parent.
    step: Step,
    /// The number of values that contain this one.
    depth: usize,
    decoding: &'a Decoding,
}

fn expected(what: &str, found: &Value) -> Error {
    let found = match found {
        Value::Array(_) => "a list".to_owned(),
        Value::Object(_) => "a block".to_owned(),
        single => single.to_string(),
    };
    Error::custom(format!("expected {what}, not {found:.QUOTED_CHARACTERS_MAX$}"))
}

fn is_other_division(name: &str, value: &Value) -> bool {
    DIVISIONS.iter().any(|&(field, own)| is_same_name(field, name) && *value != own && *value != "")
}

fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| serde_json::from_str(value.as_str()?).ok())
}

fn whole_number(value: &Value, max: u32) -> Result<Value, Error> {
    let is_fitting = |number: &f64| f64::from(max.min(*number as u32)) == *number;
    let number = number(value).filter(is_fitting).map(|number| Value::from(number as u32));
    number.ok_or_else(|| expected(&format!("a whole number from 0 to {max}"), value))
}

impl<'a> Decoder<'a> {
    /// Makes this value the place of mistakes. Returns it, and a maker of decoders for its parts.
    fn enter(self) -> (Value, impl Fn(Step, Value) -> Decoder<'a>) {
        let Self { value, step, depth, decoding } = self;
        let mut path = decoding.path.borrow_mut();
        path.truncate(depth);
        path.push(step);
        (value, move |step, value| Decoder { value, step, depth: depth + 1, decoding })
    }

    /// Reads a single value, which weak typing converts first.
    fn single<'de, V: Visitor<'de>>(
        self,
        visitor: V,
        convert: fn(Value) -> Result<Value, Error>,
    ) -> Result<V::Value, Error> {
        let (typing, (value, _)) = (self.decoding.typing, self.enter());
        match typing {
            Typing::Exact | Typing::Request => value.deserialize_any(visitor),
            Typing::Discreet => {
                let problem =
                    format!("invalid type or value, expected {}", &visitor as &dyn Expected);
                value.deserialize_any(visitor).map_err(|_| Error::custom(problem))
            }
            Typing::Weak => convert(value)?.deserialize_any(visitor),
        }
    }
}

impl IntoDeserializer<'_, Error> for Decoder<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Decoder<'_> {
    type Error = Error;

    /// For a type that takes any JSON, such as a value in `Config`.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.single(visitor, Ok)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.single(visitor, |value| {
            let is_on = match &value {
                Value::String(text) if text.is_empty() => Some(false),
                Value::String(text) => parse_bool(text),
                other => parse_bool(&other.to_string()),
            };
            is_on.map(Value::from).ok_or_else(|| expected("true or false", &value))
        })
    }

    fn deserialize_u16<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.single(visitor, |value| whole_number(&value, u16::MAX.into()))
    }

    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.single(visitor, |value| whole_number(&value, u32::MAX))
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.single(visitor, |value| {
            number(&value).map(Value::from).ok_or_else(|| expected("a number", &value))
        })
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.single(visitor, |value| match value {
            Value::String(_) => Ok(value),
            // The version 1.10 would become 1.1.
            Value::Number(number) if !number.is_f64() => Ok(number.to_string().into()),
            other => Err(expected("a text in quotes", &other)),
        })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.value.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let (is_weak, is_part) = (self.decoding.typing == Typing::Weak, self.depth > 0);
        let is_discreet = self.decoding.typing == Typing::Discreet;
        let (value, part) = self.enter();
        let items = match value {
            Value::Array(items) => items,
            Value::Null if is_weak => Vec::new(),
            // In HCL, a list of one block looks like the block itself.
            single if is_weak || (is_part && single.is_object()) => vec![single],
            _ if is_discreet => return Err(Error::custom("expected a list")),
            other => return Err(expected("a list", &other)),
        };
        let items = items.into_iter().enumerate();
        let items = items.map(|(index, item)| part(Step::Index(index), item));
        visitor.visit_seq(SeqDeserializer::new(items))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let (value, part) = self.enter();
        let Value::Object(pairs) = value else { return Err(Error::custom(NOT_A_BLOCK)) };
        visitor.visit_map(MapDeserializer::new(pairs.into_iter().map(|(key, value)| {
            let step = Step::Key(format!("{key:.QUOTED_CHARACTERS_MAX$}"));
            (key, part(step, value))
        })))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let (decoding, depth) = (self.decoding, self.depth);
        let (value, part) = self.enter();
        let Value::Object(pairs) = value else { return Err(Error::custom(NOT_A_BLOCK)) };
        let mut known = Vec::with_capacity(pairs.len().min(fields.len()));
        for (name, value) in pairs.into_iter().filter(|(_, value)| !value.is_null()) {
            match fields.iter().copied().find(|field| is_same_name(field, &name)) {
                Some(field) if known.iter().any(|&(earlier, _)| earlier == field) => {
                    return Err(Error::custom(format!("{field} is set twice")));
                }
                Some(field) => known.push((field, part(Step::Field(field), value))),
                None if decoding.typing == Typing::Weak => {
                    return Err(Error::custom(format!("invalid config key {name:?}")));
                }
                None if decoding.typing == Typing::Request && is_other_division(&name, &value) => {
                    return Err(Error::custom(format!(
                        "Quorate does not support namespaces, partitions and peers: remove {name}"
                    )));
                }
                None => decoding.unknown.borrow_mut().push(name),
            }
        }
        // A missing field is a mistake of the block, and not of the field that was read last.
        let end = std::iter::from_fn(|| {
            decoding.path.borrow_mut().truncate(depth + 1);
            None
        });
        visitor.visit_map(MapDeserializer::new(known.into_iter().chain(end)))
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u8 u64 u128 f32 char str bytes byte_buf unit unit_struct newtype_struct
        tuple tuple_struct enum identifier ignored_any
    }
}
