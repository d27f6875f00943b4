//! Carries the settings of an extension as JSON, in an `xds.type.v3.TypedStruct`. Envoy converts
//! them to the named type itself, which also serves for the JSON that users supply.

use std::collections::BTreeMap;

use prost::Message as _;
use serde_json::Value;

use super::Any;

const TYPE_URL: &str = "type.googleapis.com/xds.type.v3.TypedStruct";

#[derive(Clone, PartialEq, prost::Message)]
struct TypedStruct {
    #[prost(string, tag = 1)]
    type_url: String,
    #[prost(message, tag = 2)]
    value: Option<Struct>,
}

/// A `google.protobuf.Struct`.
#[derive(Clone, PartialEq, prost::Message)]
struct Struct {
    #[prost(btree_map = "string, message", tag = 1)]
    fields: BTreeMap<String, Item>,
}

/// A `google.protobuf.Value`. Exactly one field is set.
#[derive(Clone, PartialEq, prost::Message)]
struct Item {
    #[prost(int32, optional, tag = 1)]
    null: Option<i32>,
    #[prost(double, optional, tag = 2)]
    number: Option<f64>,
    #[prost(string, optional, tag = 3)]
    text: Option<String>,
    #[prost(bool, optional, tag = 4)]
    switch: Option<bool>,
    #[prost(message, tag = 5)]
    object: Option<Struct>,
    #[prost(message, tag = 6)]
    list: Option<List>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct List {
    #[prost(message, repeated, tag = 1)]
    items: Vec<Item>,
}

/// `message` is the name of a type, without `envoy.`.
pub(crate) fn pack(message: &str, settings: Value) -> Any {
    let typed = TypedStruct { type_url: type_url(message), value: Item::from(settings).object };
    Any { type_url: TYPE_URL.to_owned(), value: typed.encode_to_vec().into() }
}

/// An extension within JSON, with its name.
pub(crate) fn extension(name: &str, message: &str, mut settings: Value) -> Value {
    settings["@type"] = type_url(message).into();
    Value::from_iter([("name", name.into()), ("typed_config", settings)])
}

fn type_url(message: &str) -> String {
    format!("type.googleapis.com/envoy.{message}")
}

impl From<Value> for Item {
    fn from(value: Value) -> Self {
        let mut item = Self::default();
        match value {
            Value::Null => item.null = Some(0),
            Value::Bool(switch) => item.switch = Some(switch),
            Value::Number(number) => item.number = number.as_f64(),
            Value::String(text) => item.text = Some(text),
            Value::Array(items) => {
                item.list = Some(List { items: items.into_iter().map(Self::from).collect() });
            }
            Value::Object(fields) => {
                let fields = fields.into_iter().map(|(name, field)| (name, field.into()));
                item.object = Some(Struct { fields: fields.collect() });
            }
        }
        item
    }
}

/// As Envoy shows it.
#[cfg(test)]
pub(crate) fn unpack(any: &Any) -> Value {
    fn show(item: Item) -> Value {
        match item {
            Item { object: Some(Struct { fields }), .. } => {
                fields.into_iter().map(|(name, field)| (name, show(field))).collect()
            }
            Item { list: Some(List { items }), .. } => items.into_iter().map(show).collect(),
            Item { text: Some(text), .. } => text.into(),
            Item { number: Some(number), .. } => number.into(),
            Item { switch, .. } => switch.into(),
        }
    }
    let TypedStruct { type_url, value } = TypedStruct::decode(&*any.value).unwrap();
    let value = show(Item { object: value, ..Item::default() });
    serde_json::json!({ "type_url": type_url, "value": value })
}
