//! Attaches sort keys to the strings in a value, and removes them again.

use std::sync::Arc;

use super::{Collation, Equality};
use crate::base::collated::Collated;
use crate::base::json::put_document;
use crate::key::{KeyReader, put_string};
use crate::{Jsonb, Record, Result, SqlError, SqlState, Value, work};

/// No longer string gets a sort key from a query, because ICU4X cannot pause within one.
const SORTED_BYTES_MAX: usize = 2 << 20;

/// The collations of a value's strings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Collating {
    /// One for all.
    Whole(Collation),
    /// For a record or an array of records: one for each field.
    Fields(Arc<[Collating]>),
}

impl Collating {
    /// Whether [`apply`](Self::apply) changes nothing.
    pub fn is_bytewise(&self) -> bool {
        match self {
            Self::Whole(collation) => collation.is_bytewise(),
            Self::Fields(fields) => fields.iter().all(Self::is_bytewise),
        }
    }

    /// Like [`Collation::collate`].
    ///
    /// # Errors
    /// 54000 for a very long string.
    pub fn apply(&self, value: &Value) -> Result<Value> {
        match (self, value) {
            (Self::Fields(fields), Value::Record(record))
                if fields.len() == record.values.len() =>
            {
                let values =
                    fields.iter().zip(&record.values).map(|(field, value)| field.apply(value));
                Ok(with_values(record, values.collect::<Result<_>>()?))
            }
            (Self::Fields(_), Value::Array(array)) => {
                array.map(&|element| self.apply(element)).map(Value::from)
            }
            (Self::Fields(_), _) => Ok(value.clone()),
            (Self::Whole(collation), _) if collation.order.is_some() && has_long_string(value) => {
                let message = "string is too long to be compared in its collation";
                Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                    .with_detail(format!("It can have at most {SORTED_BYTES_MAX} bytes."))
                    .with_hint("COLLATE \"C\" compares strings of any length."))
            }
            (Self::Whole(collation), _) => Ok(collation.collate(value)),
        }
    }
}

impl Collation {
    /// Gives each string in the value its sort key, unless it has one. The result then compares,
    /// hashes and forms index keys by this collation. Only [`uncollate`] makes it text again.
    pub fn collate(self, value: &Value) -> Value {
        if self.is_bytewise() {
            return value.clone();
        }
        map_leaves(value, &|leaf| {
            let key = match leaf {
                Value::Text(text) => self.key(text),
                Value::Bpchar(padded) => self.key(padded.trim_end_matches(' ')),
                Value::Jsonb(document) => self.document_key(document),
                _ => return leaf.clone(),
            };
            Value::Collated(Arc::new(Collated { key: key.into(), string: leaf.clone() }))
        })
    }

    /// The form of a string in an index: see [`crate::key`].
    fn key(self, text: &str) -> Vec<u8> {
        let lower = (self.equality == Equality::LowerCase).then(|| self.lower(text));
        let text = lower.as_deref().unwrap_or(text);
        let mut key = Vec::with_capacity(2 * text.len() + 12);
        if let Some(rules) = self.order {
            work::spend(4 + text.len());
            let mut weights = Vec::with_capacity(text.len() + 8);
            let Ok(()) = rules.collator().write_sort_key_to(text, &mut weights);
            put_string(&weights, &mut key);
        }
        if self.equality != Equality::Order {
            put_string(text.as_bytes(), &mut key);
        }
        key
    }

    fn document_key(self, document: &Jsonb) -> Vec<u8> {
        let mut key = Vec::new();
        let put_text =
            |text: &[u8], out: &mut Vec<u8>| out.extend(self.key(&String::from_utf8_lossy(text)));
        put_document(document, &put_text, &mut key);
        key
    }

    /// Reads the key of a string. `None` if it is damaged, or has only weights.
    pub(crate) fn read_key(self, key: &mut KeyReader<'_, '_>) -> Option<String> {
        if self.order.is_some() {
            key.string()?;
        }
        key.text().filter(|_| self.keys_have_text())
    }

    /// Whether a key in an index can be read back as an equal string.
    pub fn keys_have_text(self) -> bool {
        self.equality != Equality::Order
    }
}

/// Removes the sort keys from a value.
pub fn uncollate(value: &Value) -> Value {
    map_leaves(value, &|leaf| match leaf {
        Value::Collated(collated) => collated.string.clone(),
        other => other.clone(),
    })
}

fn map_leaves(value: &Value, convert: &dyn Fn(&Value) -> Value) -> Value {
    match value {
        Value::Array(array) => {
            let elements = work::stepping(array.elements()).map(|leaf| map_leaves(leaf, convert));
            array.with_elements(elements.collect()).into()
        }
        Value::Record(record) => with_values(
            record,
            record.values.iter().map(|field| map_leaves(field, convert)).collect(),
        ),
        leaf => convert(leaf),
    }
}

fn with_values(record: &Record, values: Vec<Value>) -> Value {
    Value::Record(Arc::new(Record { values, ..record.clone() }))
}

/// Whether [`uncollate`] would change the value.
pub fn has_sort_keys(value: &Value) -> bool {
    has_leaf(value, &|leaf| matches!(leaf, Value::Collated(_)))
}

fn has_long_string(value: &Value) -> bool {
    has_leaf(value, &|leaf| match leaf {
        Value::Jsonb(_) => leaf.memory_size() > SORTED_BYTES_MAX,
        _ => leaf.as_str().is_some_and(|text| text.len() > SORTED_BYTES_MAX),
    })
}

fn has_leaf(value: &Value, test: &dyn Fn(&Value) -> bool) -> bool {
    match value {
        Value::Array(array) => array.elements().iter().any(|element| has_leaf(element, test)),
        Value::Record(record) => record.values.iter().any(|field| has_leaf(field, test)),
        leaf => test(leaf),
    }
}
