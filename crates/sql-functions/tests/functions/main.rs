//! What SQL cannot easily show. `tests/sql/logic/functions` has answers recorded from PostgreSQL.

mod checkpoints; // long calls can be cancelled
mod handles; // serial forms and partial aggregates
mod manual; // the list of functions comes from the registry
mod regex; // the library against our matcher
mod robustness; // extreme arguments, and fuzzing of patterns and templates
mod searches; // an inverted index finds all that its operators accept

use quorate_sql_functions::Entry;
use quorate_sql_types::{FormatSettings, Type, Typmod, Value, text};

#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;

/// Reads values that `|` separates, and adds NULL.
fn values(texts: &str, ty: Type) -> Vec<Value> {
    let read = |text| text::input(text, ty, Typmod::NONE, &FormatSettings::default()).expect(text);
    texts.split('|').map(read).chain([Value::Null]).collect()
}

/// `element` stands for the polymorphic types. `None` if Quorate lacks a type.
fn parameter_types(entry: &Entry, element: Type) -> Option<Vec<Type>> {
    // `anyarray` and `anycompatiblearray`; `any`, `anyelement`, `anynonarray` and `anycompatible`.
    let actual = |oid: &u32| match oid {
        2277 | 5078 => element.array(),
        2276 | 2283 | 2776 | 5077 => Some(element),
        // `anyrange`
        3831 => Some(Type::INT4RANGE).filter(|range| range.subtype() == Some(element)),
        _ => Type::from_oid(*oid),
    };
    entry.parameters.iter().map(actual).collect()
}
