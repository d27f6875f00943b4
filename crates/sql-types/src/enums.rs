//! The values and names of enums.
//!
//! A value is the key of its label. Keys sort as the labels do, and never change. So comparisons
//! need no catalog, and neither a new label nor a new name rewrites a row.

use std::sync::Arc;

use crate::{FormatContext, Oid, Result, SqlError, SqlState, Type, Value};

/// One value of an enum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnumLabel {
    /// Its OID in `pg_enum`.
    pub oid: Oid,
    /// Its text form.
    pub name: String,
    /// A fraction in base 256 between 0 and 1, without zeros at its end.
    pub key: Vec<u8>,
}

impl EnumLabel {
    /// The value, as a member of `ty`.
    pub fn value(&self, ty: Type) -> Value {
        Value::Enum { ty, key: Arc::from(&self.key[..]) }
    }

    /// A key between two neighbours. Labels are mostly added at the end, so those keys stay short.
    pub fn key_between(before: Option<&[u8]>, mut after: Option<&[u8]>) -> Vec<u8> {
        let mut key = Vec::new();
        loop {
            let digit = |of: &[u8]| of.get(key.len()).copied().unwrap_or(0);
            let (low, high) = (before.map_or(0, digit), after.map(digit));
            let free = match high {
                None if low == 0 => Some(16),
                None => low.checked_add(1),
                Some(high) => Some(low.midpoint(high)).filter(|middle| *middle > low),
            };
            key.push(free.unwrap_or(low));
            if free.is_some() {
                return key;
            }
            after = after.filter(|_| high == Some(low));
        }
    }
}

/// The labels of an enum, in order.
///
/// # Errors
/// 42704 if the type no longer exists.
pub fn labels_of(ty: Type, context: &dyn FormatContext) -> Result<&[EnumLabel]> {
    context.enum_labels(ty).ok_or_else(|| {
        let message = format!("type with OID {} does not exist", ty.oid());
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

pub(crate) fn input(text: &str, ty: Type, context: &dyn FormatContext) -> Result<Value> {
    let label = labels_of(ty, context)?.iter().find(|label| label.name == text);
    label.map(|label| label.value(ty)).ok_or_else(|| {
        let message = format!("invalid input value for enum {ty}: \"{text}\"");
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
    })
}

pub(crate) fn output<'a>(key: &[u8], ty: Type, context: &'a dyn FormatContext) -> Result<&'a str> {
    let labels = labels_of(ty, context)?;
    let place = labels.binary_search_by(|label| label.key[..].cmp(key));
    place.map(|place| &*labels[place].name).map_err(|_| {
        let message = format!("enum {ty} has changed during the statement");
        SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
    })
}

/// Encloses the OID that an enum's type prints instead of its name. Unicode reserves this code for
/// internal use.
pub(crate) const MARKER: char = '\u{FDD0}';

/// Inserts the names of enums into a text that `Display` of [`Type`] has contributed to.
pub fn name_types(mut text: &str, context: &dyn FormatContext) -> String {
    let mut named = String::new();
    while let Some((before, rest)) = text.split_once(MARKER)
        && let Some((digits, after)) = rest.split_once(MARKER)
        && let Ok(oid) = digits.parse()
    {
        named
            .extend([before, context.object_name(Type::REGTYPE, oid).as_deref().unwrap_or(digits)]);
        text = after;
    }
    named + text
}

impl SqlError {
    /// Applies [`name_types`] to the texts. A session does so before it sends the error.
    #[must_use]
    pub fn name_types(mut self, context: &dyn FormatContext) -> Self {
        let report = &mut *self;
        let texts = [Some(&mut report.message), report.detail.as_mut(), report.hint.as_mut()];
        texts.into_iter().flatten().for_each(|text| *text = name_types(text, context));
        self
    }
}
